//! Blobs follow the machines and drives that the cluster has, also those that only a backup needs.

use std::time::Duration;

use objects::*;
use placement::DriveRole;
use types::{DriveId, NodeId, StorageClass, UnixMillis};

use crate::collect::collect;
use crate::reencode::geometries;
use crate::repair::{Crew, all_is_whole, blobs};
use crate::support::*;

const KEYS: [&str; 3] = ["a", "b", "parts"];

fn drives_of(machine: u64) -> impl Iterator<Item = DriveId> {
    (1..=4).map(move |drive| DriveId::new(machine * 4 + drive))
}

/// Three machines of four drives, with the geometry of an older release: 8+2.
pub async fn three_machines() -> World {
    let mut world = World::sized(12, |kv| kv).await;
    for drive in &mut world.layout.drives {
        drive.node = NodeId::new(drive.id.get().div_ceil(4));
    }
    assert!(world.engine.set_layout(world.layout.clone(), world.engine.geometry()));
    world
}

pub fn publish(world: &World) {
    assert!(world.engine.set_layout(world.layout.clone(), default_geometry(&world.layout)));
}

fn remove(world: &mut World, drive: u64) {
    world.layout = world.layout.without_drive(DriveId::new(drive)).expect("listed");
    world.carrier.detach(DriveId::new(drive));
    publish(world);
}

async fn without_patience(world: &mut World) {
    world.engine.stop().await;
    world.engine = world.engine_with(|config| config.upkeep.out_after = Duration::ZERO).await;
    publish(world);
}

async fn fill(world: &World) {
    world.put("a", &bytes(LARGE, 0)).await;
    world.put("b", &bytes(LARGE, 1)).await;
    let upload = world.begin("parts").await;
    let etag = world.part("parts", upload, 1, &bytes(LARGE, 2)).await.etag;
    world.complete("parts", upload, &[(1, &etag)]).await.expect("completed");
}

async fn assert_readable(world: &World) {
    for (seed, key) in (0..).zip(KEYS) {
        assert!(world.get(key).await == Some(bytes(LARGE, seed)), "{key}");
    }
}

pub async fn without_machine(world: &World, machine: u64, work: impl Future<Output = ()>) {
    let detach = |drive| (drive, world.carrier.detach(drive).expect("attached"));
    let away = drives_of(machine).map(detach).collect();
    work.await;
    crate::reencode::grow(world, away);
}

async fn assert_survives_each_machine(world: &World) {
    for machine in 0..3 {
        without_machine(world, machine, assert_readable(world)).await;
    }
}

/// What the workers do after a start. It requests no pass of rebalancing.
async fn upkeep(world: &World) {
    Crew::of(&world.engine).sweep().await;
    let mut workers = world.engine.workers();
    let worker = workers.iter_mut().find(|worker| worker.name() == "rebalance").expect("a worker");
    while worker.step().await.expect("a step") == runtime::Progress::More {}
    collect(&world.engine).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_of_an_older_default_are_encoded_again_once_all_machines_are_up() {
    let world = three_machines().await;
    fill(&world).await;
    upkeep(&world).await;
    assert_eq!(geometries(&world).await, ["8+2"; 3]);
    publish(&world);
    without_machine(&world, 1, Box::pin(upkeep(&world))).await;
    assert_eq!(world.engine.repair_waits().moves, 3);
    upkeep(&world).await;
    assert_eq!(geometries(&world).await, ["6+3"; 3]);
    assert_eq!(world.engine.repair_waits(), RepairWaits::default());
    all_is_whole(&world).await;
    assert_survives_each_machine(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_written_without_a_machine_is_spread_when_it_returns() {
    for (chosen, meanwhile, afterwards) in [(false, "3+3", "6+3"), (true, "4+2", "4+2")] {
        let world = three_machines().await;
        publish(&world);
        if chosen {
            let (class, geometry) = (StorageClass::STANDARD, afterwards.parse().expect("valid"));
            world.engine.set_storage_class(&class, geometry, None).await.expect("set");
        }
        upkeep(&world).await;
        without_machine(&world, 0, Box::pin(fill(&world))).await;
        assert_eq!(geometries(&world).await, [meanwhile; 3]);
        upkeep(&world).await;
        assert_eq!(geometries(&world).await, [afterwards; 3]);
        all_is_whole(&world).await;
        assert_survives_each_machine(&world).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_repaired_without_a_machine_is_spread_when_it_returns() {
    let mut world = three_machines().await;
    without_patience(&mut world).await;
    fill(&world).await;
    let outage = async {
        Crew::of(&world.engine).run("repair").await;
        upkeep(&world).await;
    };
    without_machine(&world, 2, Box::pin(outage)).await;
    assert!(world.engine.metrics_snapshot().repaired_bytes > 0);
    assert_eq!(world.engine.repair_waits().repairs, 3, "eight drives cannot hold nine shards");
    upkeep(&world).await;
    all_is_whole(&world).await;
    assert_survives_each_machine(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_forced_removal_blobs_are_encoded_for_the_drives_that_are_left() {
    let mut world = World::new().await;
    fill(&world).await;
    remove(&mut world, 5);
    upkeep(&world).await;
    assert_eq!(geometries(&world).await, ["3+2"; 3], "3+1 is no safer, and a drive may come");
    assert_eq!(world.engine.repair_waits().postponed, 3);
    without_patience(&mut world).await;
    upkeep(&world).await;
    assert_eq!(geometries(&world).await, ["3+1"; 3]);

    world.engine.stop().await;
    world.engine = world.second_engine().await;
    remove(&mut world, 4);
    upkeep(&world).await;
    assert_eq!(geometries(&world).await, ["2+1"; 3], "no margin was left, so nothing waits");
    assert_eq!(world.engine.repair_waits(), RepairWaits::default());
    all_is_whole(&world).await;
    world.carrier.detach(DriveId::new(1));
    assert_readable(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn blobs_of_a_backup_keep_all_shards_through_drains_and_forced_removals() {
    for is_forced in [false, true] {
        let mut world = World::sized(4, |kv| kv).await;
        fill(&world).await;
        let before = blobs(&world).await;
        world.engine.put_hold("backup", UnixMillis(u64::MAX)).await.expect("a hold");
        if is_forced {
            remove(&mut world, 4);
            upkeep(&world).await;
        }
        for drive in world.layout.drives.clone().into_iter().skip(2) {
            let drain = |drive: &mut placement::Drive| drive.state = DriveRole::Draining;
            world.layout = world.layout.with_change(drive.id, drain).expect("listed");
            publish(&world);
            upkeep(&world).await;
            assert!(!world.engine.is_needed(drive.id).await.expect("an answer"));
            remove(&mut world, drive.id.get());
            upkeep(&world).await;
        }
        assert!(world.check().await.repairs.is_empty());
        let waits = world.engine.repair_waits();
        assert_eq!((waits.repairs, waits.moves, waits.held.is_some()), (0, 0, true));
        world.check_copies().await;
        let after = blobs(&world).await;
        for old in before {
            let kept = after.iter().find(|blob| blob.location.id == old.location.id);
            assert_eq!(kept.expect("held").location.copies.len(), 4);
        }
        assert_readable(&world).await;
    }
}
