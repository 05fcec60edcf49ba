//! Drives join and leave while the engine runs, and the copies follow: no more of them than must, and nobody notices.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use erasure::{BlobShape, Geometry};
use futures::future::join;
use net::ShardTransport as _;
use net::interpose::{Call, Interposed, Interposer};
use object_records::object::{self, Body, Object};
use object_records::rebalance as schema;
use object_records::{BlobLocation, Record as _};
use objects::*;
use placement::DriveRole;
use runtime::{Progress, SimClock, Worker};
use types::DriveId;

use crate::repair::{Crew, all_is_whole, blobs};
use crate::support::*;

fn shard_bytes(blob: &BlobLocation) -> u64 {
    BlobShape { geometry: blob.geometry, len: blob.len }.shard_len()
}

/// Bytes on each drive, as the records have them.
async fn load(world: &World) -> BTreeMap<DriveId, u64> {
    let mut load = BTreeMap::new();
    for blob in blobs(world).await {
        for copy in &blob.location.copies {
            *load.entry(copy.drive).or_default() += shard_bytes(&blob.location);
        }
    }
    load
}

fn rebalancer(engine: &Engine) -> Box<dyn Worker> {
    engine.workers().into_iter().find(|worker| worker.name() == "rebalance").expect("a worker")
}

async fn fill(world: &World, count: u64) {
    for n in 0..count {
        world.put(&format!("o{n}"), &content(n)).await;
    }
}

/// All lie on the drives, and have about the same length.
fn content(n: u64) -> Vec<u8> {
    bytes(20_000 + n as usize, n)
}

async fn all_are_there(world: &World, count: u64) {
    for n in 0..count {
        assert_eq!(world.get(&format!("o{n}")).await, Some(content(n)), "o{n}");
    }
}

/// Clients read what there is, and write, read and delete more, until `work` is done. No request fails.
async fn while_clients_go_on(world: &World, count: u64, work: impl Future<Output = ()>) {
    let is_over = AtomicBool::new(false);
    let work = async {
        work.await;
        is_over.store(true, Ordering::Release);
    };
    let clients = async {
        let mut n = 0;
        while !is_over.load(Ordering::Acquire) || n < 50 {
            let old = n * 7 % count;
            assert_eq!(world.get(&format!("o{old}")).await, Some(content(old)));
            let passing = format!("passing{}", n % 5);
            world.put(&passing, &content(1000 + n)).await;
            assert_eq!(world.get(&passing).await, Some(content(1000 + n)));
            assert!(world.delete(&passing).await);
            assert_eq!(world.get(&passing).await, None);
            n += 1;
        }
    };
    join(work, clients).await;
}

/// Objects say themselves where their copies are: no read has to look it up.
async fn hints_are_true(world: &World) {
    let truth: BTreeMap<_, _> =
        blobs(world).await.into_iter().map(|blob| (blob.location.id, blob.location)).collect();
    for (key, value) in world.records().await {
        if object::parse_key(&key).is_none() {
            continue;
        }
        if let Body::Blob { blob, .. } = Object::decode(&value).expect("an object").body {
            assert_eq!(Some(&blob), truth.get(&blob.id));
        }
    }
}

/// The records, the drives, and what an audit says of both.
async fn all_is_well(world: &World) {
    crate::collect::collect(&world.engine).await;
    all_is_whole(world).await;
    world.check_shards().await;
    let mut problems = Vec::new();
    world.engine.audit(&mut |problem| problems.push(problem)).await.expect("an audit");
    assert!(problems.is_empty(), "{problems:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_drive_that_joins_gets_its_share_while_clients_go_on() {
    const COUNT: u64 = 400;
    let mut world = World::sized(8, |kv| kv).await;
    fill(&world, COUNT).await;
    let mut worker = rebalancer(&world.engine);
    while worker.step().await.expect("a step") == Progress::More {}
    assert_eq!(worker.gauge().done, 0, "nothing has changed");
    let before: u64 = load(&world).await.values().sum();
    let new = world.add_drive(9);
    let geometry = Geometry::default_for(9);
    assert!(world.engine.set_layout(world.layout.clone(), geometry));
    let work = async { while worker.step().await.expect("a step") == Progress::More {} };
    while_clients_go_on(&world, COUNT, work).await;
    crate::collect::collect(&world.engine).await;
    let load = load(&world).await;
    let share = before as f64 / 9.0;
    let moved = worker.gauge().done as f64;
    assert!(moved <= 1.1 * share && moved > 0.8 * share, "{moved} moved for a share of {share}");
    assert_eq!(load.len(), 9);
    for (drive, bytes) in &load {
        let ratio = *bytes as f64 / share;
        assert!((0.9..1.1).contains(&ratio), "{drive} has {ratio} of its share: {load:?}");
    }
    hints_are_true(&world).await;
    all_are_there(&world, COUNT).await;
    all_is_well(&world).await;
    // An old layout does not count any more, and the same again changes nothing.
    let old =
        world.layout.without_drive(new).map(|layout| placement::Layout { epoch: 0, ..layout });
    assert!(!world.engine.set_layout(old.expect("there"), geometry));
    assert!(world.engine.set_layout(world.layout.clone(), geometry));
    worker.round_asked();
    while worker.step().await.expect("a step") == Progress::More {}
    assert_eq!(worker.gauge().done as f64, moved);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_drive_that_drains_is_emptied_and_can_be_taken_away() {
    const COUNT: u64 = 60;
    // With drives to spare shards move; without, objects are cut anew.
    for (drives, geometry, then) in [(7, "3+2", "3+2"), (5, "3+2", "3+1")] {
        let [geometry, then] = [geometry, then].map(|g| g.parse::<Geometry>().expect("a geometry"));
        let mut world = World::sized(drives, |kv| kv).await;
        assert!(world.engine.set_layout(world.layout.clone(), geometry));
        fill(&world, COUNT).await;
        world.put("huge", &bytes(crate::repair::HUGE, 1)).await;
        let drive = DriveId::new(2);
        let has = world.engine.remaining(drive).await.expect("counted");
        assert_eq!(has.bytes, load(&world).await[&drive]);
        let drain = |drive: &mut placement::Drive| drive.state = DriveRole::Draining;
        world.layout = world.layout.with_change(drive, drain).expect("there");
        assert!(world.engine.set_layout(world.layout.clone(), then));
        let mut crew = Crew::of(&world.engine);
        crew.sweep().await;
        assert!(world.engine.is_needed(drive).await.expect("a look"));
        while_clients_go_on(&world, COUNT, crew.run("rebalance")).await;
        // What still lies there is garbage.
        assert!(!world.engine.is_needed(drive).await.expect("a look"));
        crate::collect::collect(&world.engine).await;
        let left = world.engine.remaining(drive).await.expect("counted");
        assert_eq!(left, Remaining::default());
        assert_eq!(world.carrier.list(drive, None, 1).await.expect("a list"), []);
        all_is_well(&world).await;
        // It goes, and everything is read as if it had never been there.
        world.layout = world.layout.without_drive(drive).expect("there");
        assert!(world.engine.set_layout(world.layout.clone(), then));
        world.carrier.detach(drive).expect("a drive");
        all_are_there(&world, COUNT).await;
        assert_eq!(world.get("huge").await, Some(bytes(crate::repair::HUGE, 1)));
        crew.run("repair-filer").await;
        crew.sweep().await;
        all_is_well(&world).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_goes_on_where_it_was() {
    // About eight in nine blobs move, by their random ids. That must be well over the 256 of one step.
    const COUNT: u64 = 450;
    let mut world = World::sized(8, |kv| kv).await;
    fill(&world, COUNT).await;
    let all: u64 = load(&world).await.values().sum();
    world.add_drive(9);
    assert!(world.engine.set_layout(world.layout.clone(), Geometry::default_for(9)));
    let record = async |world: &World| {
        let found = world.kv.get(&schema::key()).await.expect("a look").expect("a record");
        schema::Progress::decode(&found.value).expect("a record")
    };
    let mut worker = rebalancer(&world.engine);
    while worker.gauge().done == 0 {
        assert_eq!(worker.step().await, Ok(Progress::More));
    }
    let first = worker.gauge().done;
    drop(worker);
    let before = record(&world).await;
    assert!(before.next.is_some() && before.moved_bytes == first, "{before:?}");
    // The next one knows the new layout from its start, and ends the session of the former.
    world.engine.stop().await;
    world.engine = world.second_engine().await;
    let mut worker = rebalancer(&world.engine);
    while worker.step().await.expect("a step") == Progress::More {}
    let after = record(&world).await;
    assert_eq!(after.began_at_ms, before.began_at_ms, "the same pass");
    assert_eq!((after.moved_bytes, after.left), (first + worker.gauge().done, 0));
    assert!(after.ended_at_ms.is_some());
    assert!(after.moved_bytes as f64 <= 1.1 * all as f64 / 9.0, "{after:?} of {all}");
    let load = load(&world).await;
    assert!(load[&DriveId::new(9)] as f64 >= 0.9 * all as f64 / 9.0, "{load:?}");
    all_are_there(&world, COUNT).await;
    all_is_well(&world).await;
}

/// Takes a drive away in the middle of a batch of moves.
struct LossAmidMoves {
    drives: Arc<net::LocalTransport>,
    lost: DriveId,
    begun: AtomicU64,
    away: parking_lot::Mutex<Option<Arc<shards::Store>>>,
}

#[async_trait::async_trait]
impl Interposer for LossAmidMoves {
    async fn before(&self, call: Call, _: DriveId) {
        if call == Call::Create && self.begun.fetch_add(1, Ordering::SeqCst) == 10 {
            *self.away.lock() = self.drives.detach(self.lost);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn drives_that_go_away_meanwhile_harm_nothing() {
    const COUNT: u64 = 100;
    let mut world = World::sized(8, |kv| kv).await;
    fill(&world, COUNT).await;
    let all: u64 = load(&world).await.values().sum();
    let new = world.add_drive(9);
    assert!(world.engine.set_layout(world.layout.clone(), Geometry::default_for(9)));
    // One that copies go to, and one that they come from.
    for lost in [new, DriveId::new(3)] {
        let (drives, begun, away) = (world.carrier.clone(), 0.into(), None.into());
        let loss = Arc::new(LossAmidMoves { drives, lost, begun, away });
        let carrier = Interposed::new(world.carrier.clone(), loss.clone());
        let engine = world.engine_with(|config| config.carrier = carrier).await;
        let mut worker = rebalancer(&engine);
        worker.round_asked();
        while worker.step().await.expect("a step") == Progress::More {}
        engine.stop().await;
        let away = loss.away.lock().take().expect("the moves have begun");
        all_are_there(&world, COUNT).await;
        world.carrier.attach(lost, away);
    }
    let mut crew = Crew::of(&world.engine);
    crew.repair().await;
    crew.sweep().await;
    // What was left, because of drives that were away, is looked after by the next pass.
    tokio::time::sleep(std::time::Duration::from_millis(1100)).await;
    crew.run("rebalance").await;
    let has = load(&world).await[&new] as f64 * 9.0 / all as f64;
    assert!(has > 0.8, "{has} of its share");
    all_are_there(&world, COUNT).await;
    all_is_well(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_goes_on_as_soon_as_a_drive_returns_that_it_waited_for() {
    const COUNT: u64 = 30;
    let geometry = "3+2".parse::<Geometry>().expect("a geometry");
    let mut world = World::sized(6, |kv| kv).await;
    assert!(world.engine.set_layout(world.layout.clone(), geometry));
    fill(&world, COUNT).await;
    // One blob has the first drive, and only the second one to go to.
    let copies = blobs(&world).await.remove(0).location.copies;
    let is_spare = |drive: &DriveId| copies.iter().all(|copy| copy.drive != *drive);
    let returns = world.layout.drives.iter().map(|drive| drive.id).find(is_spare).expect("a spare");
    let leaves = copies[0].drive;
    let drain = |drive: &mut placement::Drive| drive.state = DriveRole::Draining;
    world.layout = world.layout.with_change(leaves, drain).expect("there");
    assert!(world.engine.set_layout(world.layout.clone(), geometry));
    assert_eq!(world.engine.draining(), BTreeMap::from([(leaves, None)]), "no pass has run");
    let away = world.carrier.detach(returns).expect("a drive");
    let mut workers = world.engine.workers();
    let mut run = async |name: &str| {
        let worker = workers.iter_mut().find(|worker| worker.name() == name).expect("a worker");
        while worker.step().await.expect("a step") == Progress::More {}
    };
    run("repair").await;
    run("rebalance").await;
    let left = world.engine.draining()[&leaves].expect("it was looked at");
    assert!(left > 0, "nowhere to go");
    world.carrier.attach(returns, away);
    // Repair looks at the drives once a second. The test requests no other pass.
    tokio::time::sleep(std::time::Duration::from_millis(1100)).await;
    run("repair").await;
    run("rebalance").await;
    assert_eq!(world.engine.draining(), BTreeMap::from([(leaves, Some(0))]));
    assert!(!world.engine.is_needed(leaves).await.expect("a look"));
    all_are_there(&world, COUNT).await;
    all_is_well(&world).await;
}

/// Makes one scan wait for an hour.
struct MetadataOutage {
    clock: Arc<SimClock>,
    is_due: AtomicBool,
}

#[async_trait::async_trait]
impl kv::interpose::Interposer for MetadataOutage {
    async fn before(&self, call: kv::interpose::Call<'_>) -> Result<(), kv::KvError> {
        if matches!(call, kv::interpose::Call::Scan) && self.is_due.swap(false, Ordering::Relaxed) {
            self.clock.advance(Duration::from_secs(3600));
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_goes_on_soon_after_an_outage_has_slowed_its_pass() {
    let mut world = World::sized(6, |kv| kv).await;
    let geometry = "3+2".parse::<Geometry>().expect("a geometry");
    assert!(world.engine.set_layout(world.layout.clone(), geometry));
    fill(&world, 1).await;
    let copies = blobs(&world).await.remove(0).location.copies;
    let is_spare = |drive: &DriveId| copies.iter().all(|copy| copy.drive != *drive);
    let spare = world.layout.drives.iter().map(|drive| drive.id).find(is_spare).expect("a spare");
    let leaves = copies[0].drive;
    let drain = |drive: &mut placement::Drive| drive.state = DriveRole::Draining;
    world.layout = world.layout.with_change(leaves, drain).expect("there");

    let clock = Arc::new(SimClock::default());
    let outage = Arc::new(MetadataOutage { clock: clock.clone(), is_due: AtomicBool::new(false) });
    let engine = world.engine_with(|config| {
        config.kv = kv::interpose::Interposed::new(config.kv.clone(), outage.clone());
        config.runtime.clock = clock.clone();
        config.geometry = geometry;
    });
    let engine = engine.await;
    let mut worker = rebalancer(&engine);
    let mut run = async || while worker.step().await.expect("a step") == Progress::More {};
    let away = world.carrier.detach(spare).expect("a drive");
    outage.is_due.store(true, Ordering::Relaxed);
    run().await;
    assert!(!outage.is_due.load(Ordering::Relaxed), "the pass has met the outage");
    assert!(engine.is_needed(leaves).await.expect("a look"), "the shard has nowhere to go");

    world.carrier.attach(spare, away);
    clock.advance(Duration::from_secs(60));
    run().await;
    assert!(!engine.is_needed(leaves).await.expect("a look"));
}
