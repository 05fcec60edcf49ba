//! Drives that were lost and made again empty: each waits for its refill until one whole sweep has found nothing missing on
//! it.

use std::sync::Arc;
use std::time::Duration;

use net::ShardTransport as _;
use objects::{CompleteError, CopyError, Engine};
use runtime::disk::RealDisk;
use runtime::{Runtime, SimClock};
use shards::{Identity, Store, StoreOptions};
use types::{DriveId, NodeId, RefillId};

use crate::copies::copy;
use crate::hooked::{Fate, Hook, hooked};
use crate::repair::Crew;
use crate::support::*;

const DRIVE: DriveId = DriveId::new(3);
const REFILL: RefillId = RefillId::new(7);

/// Loses a drive, and makes it again empty in its place.
async fn make_again(world: &World, drive: DriveId) {
    let dir = world.drive_dir(drive);
    let disk = Arc::new(RealDisk);
    world.carrier.detach(drive).expect("a drive").close().await;
    std::fs::remove_dir_all(&dir).expect("removed");
    let cluster = "00".to_owned();
    let node = NodeId::new(drive.get());
    let identity = Identity { v: 1, cluster, drive, node, created_at_ms: 1 };
    Store::format_for_refill(disk, &dir, &identity, REFILL).expect("made again");
    open(world, drive);
}

fn open(world: &World, drive: DriveId) {
    let options =
        StoreOptions { high_watermark: 1.0, min_free_bytes: 0, ..StoreOptions::default() };
    let dir = world.drive_dir(drive);
    let store = Store::open(Arc::new(RealDisk), Runtime::real(), &dir, options);
    world.carrier.attach(drive, store.expect("opened"));
}

async fn refill(world: &World) -> Option<RefillId> {
    world.carrier.status(DRIVE).await.refill
}

async fn filled() -> World {
    let world = World::new().await;
    for number in 0..4 {
        world.put(&number.to_string(), &bytes(LARGE, number)).await;
    }
    world
}

async fn sweep(engine: &Engine, crew: &mut Crew) {
    engine.sweep();
    crew.run("sweep").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refill_ends_with_the_first_sweep_that_finds_nothing_missing() {
    let world = filled().await;
    make_again(&world, DRIVE).await;
    world.engine.stop().await;
    let engine = world.second_engine().await;
    let mut crew = Crew::of(&engine);
    sweep(&engine, &mut crew).await;
    assert_eq!(refill(&world).await, Some(REFILL), "it is empty");
    crew.run("repair").await;
    // The mark survives a reopen.
    world.carrier.detach(DRIVE).expect("a drive").close().await;
    open(&world, DRIVE);
    assert_eq!(refill(&world).await, Some(REFILL), "no sweep has looked since");
    sweep(&engine, &mut crew).await;
    assert_eq!(refill(&world).await, None);
    world.carrier.detach(DRIVE).expect("a drive").close().await;
    open(&world, DRIVE);
    assert_eq!(refill(&world).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sweep_does_not_count_while_former_writes_may_still_commit() {
    let world = filled().await;
    let mut crew = Crew::of(&world.engine);
    make_again(&world, DRIVE).await;
    for _ in 0..3 {
        crew.run("repair").await;
        sweep(&world.engine, &mut crew).await;
    }
    let status = world.carrier.status(DRIVE).await;
    assert!(status.shards >= 4, "all is there again: {status:?}");
    assert_eq!(status.refill, Some(REFILL), "what was under way may count on what was lost");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_write_files_the_copy_that_vanished_before_its_commit() {
    let (world, clock) = (World::new().await, Arc::new(SimClock::default()));
    let empty = open_drive(&world.drive_dir(DriveId::new(9)), DRIVE, &Runtime::real());
    let (carrier, late) = (world.carrier.clone(), clock.clone());
    let replace_drive: Hook = Box::new(move |_| {
        carrier.attach(DRIVE, empty.clone());
        late.advance(Duration::from_secs(60));
        Box::pin(async { Fate::Go })
    });
    let _former = world.carrier.store_of(DRIVE);
    let engine = world.engine_with(|config| {
        config.kv = hooked(world.kv.clone(), replace_drive);
        config.runtime.clock = clock;
    });
    let engine = engine.await;
    engine.put_object(world.on("slow").await, request(&bytes(LARGE, 1))).await.expect("a put");
    Crew::of(&engine).run("repair-census").await;
    assert_eq!(engine.metrics_snapshot().smallest_margin, Some(Some(1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_that_lost_a_part_with_replaced_drives_replaces_no_object() {
    let world = World::new().await;
    world.put("a", b"old").await;
    let first = world.begin("b").await;
    let second = world.begin("a").await;
    let etag = world.part("b", first, 1, &bytes(LARGE, 1)).await.etag;
    world.part("a", second, 1, &bytes(LARGE, 1)).await;
    make_again(&world, DriveId::new(1)).await;
    make_again(&world, DriveId::new(2)).await;
    world.complete("b", first, &[(1, &etag)]).await.expect("three shards remain");
    make_again(&world, DriveId::new(3)).await;
    let completed = world.complete("a", second, &[(1, &etag)]).await;
    assert!(matches!(completed, Err(CompleteError::InvalidPart { number: 1 })), "{completed:?}");
    assert_eq!(world.get("a").await.as_deref(), Some(&b"old"[..]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_an_unreadable_object_replaces_no_object() {
    let world = World::new().await;
    let content = bytes(LARGE, 1);
    world.put("a", b"old").await;
    world.put("whole", &content).await;
    let upload = world.begin("parts").await;
    let etag = world.part("parts", upload, 1, &content).await.etag;
    world.complete("parts", upload, &[(1, &etag)]).await.expect("completed");
    let check_refused = async || {
        for source in ["whole", "parts"] {
            let copied = copy(&world, source, "a").await;
            assert!(matches!(copied, Err(CopyError::Source(_))), "{source}: {copied:?}");
            assert_eq!(world.get("a").await.as_deref(), Some(&b"old"[..]));
            let copied = copy(&world, source, "new").await;
            assert!(matches!(copied, Err(CopyError::Source(_))), "{source}: {copied:?}");
        }
    };
    make_again(&world, DriveId::new(1)).await;
    make_again(&world, DriveId::new(2)).await;
    let offline = world.carrier.detach(DRIVE).expect("a drive");
    check_refused().await;
    world.carrier.attach(DRIVE, offline);
    for source in ["whole", "parts"] {
        copy(&world, source, "b").await.expect("three shards remain");
        assert_eq!(world.get("b").await.as_deref(), Some(&content[..]));
    }
    make_again(&world, DRIVE).await;
    check_refused().await;
}
