//! A lost blob that only a backup hold keeps delays no drain, and is reported.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use kv::KvError;
use kv::interpose::{Call, Interposed, Interposer};
use object_records::Record as _;
use object_records::blob::Blob;
use object_records::hold::{self, Adoption, Orphans, Switch};
use objects::{GetRequest, Leaving};
use parking_lot::Mutex;
use placement::{DriveRole, Layout};
use types::{DriveId, UnixMillis};

use crate::collect::collect;
use crate::removal::store;
use crate::repair::{Crew, Harm, blobs};
use crate::sealing::write;
use crate::spreading::publish;
use crate::support::*;

/// More shards than the parity of 3+2 covers.
const TOO_MANY: [u8; 3] = [0, 1, 2];

/// An object, and a backup's hold. A drive counts as lost as soon as it is offline.
async fn backed_up() -> (World, Blob) {
    let mut world = World::new().await;
    world.engine.stop().await;
    world.engine = world.engine_with(|config| config.upkeep.out_after = Duration::ZERO).await;
    world.put("key", &bytes(LARGE, 0)).await;
    world.engine.put_hold("backup", UnixMillis(u64::MAX)).await.expect("a hold");
    let blob = blobs(&world).await.pop().expect("a blob");
    assert_eq!(blob.location.geometry.to_string(), "3+2");
    (world, blob)
}

fn drive_of(blob: &Blob, index: u8) -> DriveId {
    blob.location.copies.iter().find(|place| place.index == index).expect("a copy").drive
}

/// Drains the drive of the first shard of `blob`, and returns it after one pass.
async fn drain(world: &mut World, blob: &Blob) -> DriveId {
    let leaving = drive_of(blob, 0);
    world.add_drive(6);
    let drain = |drive: &mut placement::Drive| drive.state = DriveRole::Draining;
    world.layout = world.layout.with_change(leaving, drain).expect("listed");
    publish(world);
    Crew::of(&world.engine).run("rebalance").await;
    leaving
}

async fn is_needed(world: &World, drive: DriveId) -> bool {
    world.engine.is_needed(drive).await.expect("an answer")
}

fn is_reported(world: &World) -> bool {
    world.engine.repair_waits().held_loss_at.is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_ends_without_a_blob_whose_shards_are_missing() {
    let (mut world, blob) = backed_up().await;
    world.delete("key").await;
    for index in TOO_MANY {
        Harm::Delete.to(&world, &blob, index).await;
    }
    let leaving = drain(&mut world, &blob).await;
    assert!(is_reported(&world));
    assert_eq!(world.engine.draining()[&leaving], Some(0));
    store(&world, &world.layout).await;
    let removal = world.engine.judge_removal(Leaving::Drive(leaving)).await.expect("not needed");
    assert!(!removal.may_be_read().await.expect("an answer"), "the hold is no download");
    assert!(removal.commit().await.expect("a commit").is_some());
    assert_eq!(blobs(&world).await, [blob], "only the operator gives up its shards");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_ends_without_a_blob_whose_shards_have_rotted() {
    let (mut world, blob) = backed_up().await;
    for index in TOO_MANY {
        Harm::Flip.to(&world, &blob, index).await;
    }
    world.delete("key").await;
    let leaving = drain(&mut world, &blob).await;
    assert!(is_reported(&world), "before any scrub");
    assert_eq!(world.engine.draining()[&leaving], Some(0));
    assert!(!is_needed(&world, leaving).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn rot_loses_a_blob_once_the_offline_drive_that_would_help_is_removed() {
    let (mut world, blob) = backed_up().await;
    for index in [0, 1] {
        Harm::Flip.to(&world, &blob, index).await;
    }
    world.delete("key").await;
    let offline = drive_of(&blob, 2);
    world.carrier.detach(offline).expect("attached");
    let mut crew = Crew::of(&world.engine);
    crew.run("scrub").await;
    crew.repair().await;
    assert!(is_needed(&world, drive_of(&blob, 0)).await);
    assert!(!is_reported(&world));

    world.layout = world.layout.without_drive(offline).expect("listed");
    publish(&world);
    crew.repair().await;
    assert!(is_reported(&world));
    assert!(!is_needed(&world, drive_of(&blob, 0)).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sweep_reports_the_loss_without_a_drain() {
    let (world, blob) = backed_up().await;
    world.delete("key").await;
    let mut crew = Crew::of(&world.engine);
    crew.sweep().await;
    assert!(!is_reported(&world));
    for index in TOO_MANY {
        Harm::Delete.to(&world, &blob, index).await;
    }
    crew.sweep().await;
    assert!(is_reported(&world));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_object_keeps_its_drive_until_it_is_deleted() {
    let (mut world, blob) = backed_up().await;
    for index in TOO_MANY {
        Harm::Delete.to(&world, &blob, index).await;
    }
    let leaving = drain(&mut world, &blob).await;
    assert!(is_needed(&world, leaving).await);
    assert!(!is_reported(&world));
    world.delete("key").await;
    assert!(!is_needed(&world, leaving).await);
    assert!(is_reported(&world));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blob_is_not_lost_while_an_offline_drive_may_complete_it() {
    let (mut world, blob) = backed_up().await;
    world.delete("key").await;
    for index in [0, 1] {
        Harm::Delete.to(&world, &blob, index).await;
    }
    let offline = drive_of(&blob, 2);
    world.carrier.detach(offline).expect("attached");
    Crew::of(&world.engine).sweep().await;
    let leaving = drain(&mut world, &blob).await;
    assert!(is_needed(&world, leaving).await);
    assert!(!is_reported(&world));

    world.layout = world.layout.without_drive(offline).expect("listed");
    publish(&world);
    assert!(!is_needed(&world, leaving).await);
    assert!(is_reported(&world));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_blob_is_lost_while_a_restore_searches_the_drives() {
    let (world, blob) = backed_up().await;
    world.delete("key").await;
    for index in TOO_MANY {
        Harm::Delete.to(&world, &blob, index).await;
    }
    world.engine.set_adopting(true);
    assert!(is_needed(&world, drive_of(&blob, 4)).await);
    world.engine.set_adopting(false);
    let adoption = Some(Adoption::default());
    let switch = Switch { v: 1, orphans: Orphans::On, reason: String::new(), adoption };
    write(&world, hold::switch_key(), switch.encode()).await;
    assert!(is_needed(&world, drive_of(&blob, 4)).await, "an offline drive is not searched yet");
    assert!(!is_reported(&world));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_with_an_older_layout_calls_no_blob_lost() {
    let (mut world, blob) = backed_up().await;
    world.delete("key").await;
    let without = |layout: Layout, index| layout.without_drive(drive_of(&blob, index));
    let older = TOO_MANY.into_iter().try_fold(world.layout.clone(), without).expect("listed");
    world.layout.epoch = older.epoch + 1;
    store(&world, &world.layout).await;
    assert!(world.engine.set_layout(older, world.engine.geometry()));
    assert!(is_needed(&world, drive_of(&blob, 4)).await);
    assert!(!is_reported(&world));
}

/// Runs a task once, just before a proof asks the drives.
#[derive(Default)]
struct BeforeProof(Mutex<Option<BoxFuture<'static, ()>>>);

#[async_trait::async_trait]
impl Interposer for BeforeProof {
    async fn before(&self, call: Call<'_>) -> Result<(), KvError> {
        let is_due = matches!(call, Call::Get(key) if *key == hold::switch_key());
        let task = self.0.lock().take_if(|_| is_due);
        if let Some(task) = task {
            task.await;
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blob_that_is_collected_meanwhile_is_no_loss() {
    let hook = Arc::new(BeforeProof::default());
    let world = World::over(|kv| Interposed::new(kv, hook.clone())).await;
    world.put("key", &bytes(LARGE, 0)).await;
    let hold = world.engine.put_hold("backup", UnixMillis(u64::MAX)).await.expect("a hold");
    world.delete("key").await;
    let engine = world.engine.clone();
    let release = async move {
        engine.remove_hold(hold).await.expect("removed");
        collect(&engine).await;
    };
    *hook.0.lock() = Some(release.boxed());
    is_needed(&world, DriveId::new(1)).await;
    assert_eq!(blobs(&world).await, []);
    assert!(!is_reported(&world));
}

/// Holds the only blob, deletes its object "film" and loses it. Returns a draining drive with an intact shard of it.
pub async fn lose_film(world: &World) -> Leaving {
    world.engine.put_hold("backup", UnixMillis(u64::MAX)).await.expect("a hold");
    let blob = blobs(world).await.pop().expect("a blob");
    assert!(world.delete("film").await);
    for index in TOO_MANY {
        Harm::Delete.to(world, &blob, index).await;
    }
    let leaving = drive_of(&blob, 4);
    let draining = world.layout.with_change(leaving, |drive| drive.state = DriveRole::Draining);
    let draining = draining.expect("listed");
    store(world, &draining).await;
    assert!(world.engine.set_layout(draining, erasure::Geometry::default_for(4)));
    Leaving::Drive(leaving)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_waits_for_a_download_of_a_lost_blob() {
    let world = World::new().await;
    world.put("film", &bytes(6 << 20, 1)).await;
    let download = world.engine.get_object(world.on("film").await, GetRequest::default()).await;
    let download = download.expect("an object");
    let leaving = lose_film(&world).await;
    let removal = world.engine.judge_removal(leaving).await.expect("not needed");
    assert!(removal.may_be_read().await.expect("an answer"));
    drop(download);
    assert!(!removal.may_be_read().await.expect("an answer"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_download_that_began_after_the_loss_was_found_delays_no_removal() {
    let world = World::new().await;
    world.put("film", &bytes(6 << 20, 1)).await;
    let leaving = lose_film(&world).await;
    drop(world.engine.judge_removal(leaving).await.expect("not needed"));
    world.put("other", &bytes(6 << 20, 2)).await;
    Crew::of(&world.engine).run("oldest-read").await;
    let download = world.engine.get_object(world.on("other").await, GetRequest::default()).await;
    let _download = download.expect("an object");
    let removal = world.engine.judge_removal(leaving).await.expect("not needed");
    assert!(!removal.may_be_read().await.expect("an answer"));
}
