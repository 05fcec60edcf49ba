//! Versions that lack too many shards are listed, and take only the bytes that their records prove.

use std::io::ErrorKind;
use std::sync::Arc;

use erasure::Geometry;
use object_records::object::{Body, Object};
use objects::*;
use runtime::Runtime;
use runtime::disk::{Call, Fault, SimDisk};
use types::{BucketName, DriveId};

use crate::repair::{Crew, Harm, all_is_whole, blobs};
use crate::sealing::{copy_request, finalize, named, put, record, write};
use crate::support::*;

/// Replaces all drives by three others, as a recovery on empty machines does.
fn replace_all_drives(world: &mut World) {
    for number in 11..=13 {
        world.add_drive(number);
    }
    for number in 1..=DRIVES {
        world.carrier.detach(DriveId::new(number));
    }
    world.layout.drives.retain(|drive| drive.id.get() > DRIVES);
    assert!(world.engine.set_layout(world.layout.clone(), Geometry::default_for(3)));
}

async fn lost(world: &World) -> Vec<LostVersion> {
    let mut versions = Vec::new();
    let mut from = None;
    loop {
        let page = world.engine.lost_versions(None, from.as_deref()).await.expect("a page");
        versions.extend(page.versions);
        from = page.next;
        if from.is_none() {
            versions.sort_by(|a, b| a.key.cmp(&b.key));
            return versions;
        }
    }
}

async fn refill(
    world: &World,
    version: &LostVersion,
    offset: u64,
    content: &[u8],
) -> Result<RefillOutcome, RefillError> {
    let bucket = BucketName::new(version.bucket.as_str()).expect("a name");
    let proof = world.gate.own_replication(bucket).await.expect("a proof");
    let len = content.len() as u64;
    world.engine.refill_version(&proof, &version.key, version.id, offset, len, body(content)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn sealed_objects_their_copies_and_parts_heal_on_new_drives() {
    let mut world = World::new().await;
    finalize(&world).await;
    let sealing = EncryptionRequest::Named(named("one"));
    let whole = bytes(LARGE, 1);
    put(&world, "whole", &whole, &sealing).await;
    let request = copy_request(&sealing, &sealing);
    let copied = world.engine.copy_object(world.on("whole").await, world.on("copy").await, request);
    copied.await.expect("a copy");
    let parts = [bytes(PART, 2), bytes(LARGE, 3)];
    let options = WriteOptions { encryption: sealing.clone(), ..WriteOptions::default() };
    let upload = world.begin_with("parts", NewUpload { options, ..NewUpload::default() }).await;
    let first = world.part("parts", upload, 2, &parts[0]).await.etag;
    world.part("parts", upload, 3, &whole).await;
    let second = world.part("parts", upload, 7, &parts[1]).await.etag;
    world.complete("parts", upload, &[(2, &first), (7, &second)]).await.expect("completed");
    world.put("inline", b"safe").await;
    let head = world.head("whole").await;
    let (_, before) = record(&world, "whole").await;
    assert!(lost(&world).await.is_empty());

    replace_all_drives(&mut world);
    let found = lost(&world).await;
    assert_eq!(Vec::from_iter(found.iter().map(|it| &*it.key)), ["copy", "parts", "whole"]);
    assert_eq!(found[1].loss.lost, [0..PART as u64, PART as u64..(PART + LARGE) as u64]);
    for wrong in [bytes(LARGE, 9), bytes(LARGE - 1, 1)] {
        let refused = refill(&world, &found[2], 0, &wrong).await;
        assert!(matches!(refused, Err(RefillError::OtherBytes)), "{refused:?}");
    }
    assert_eq!(lost(&world).await.len(), 3);
    Crew::of(&world.engine).sweep().await;
    assert_eq!(world.engine.repair_waits().repairs, 0, "no new drive would help these blobs");
    let refills = [(2, 0, &whole), (1, PART as u64, &parts[1]), (1, 0, &parts[0])];
    for (at, offset, content) in refills {
        let outcome = refill(&world, &found[at], offset, content).await.expect("a refill");
        assert_eq!(outcome, RefillOutcome::Refilled);
    }

    assert!(lost(&world).await.is_empty());
    assert_eq!(world.get("copy").await, Some(whole.clone()));
    assert_eq!(world.get("whole").await, Some(whole));
    assert_eq!(world.get("parts").await, Some(parts.concat()));
    assert_eq!(ObjectInfo { revision: head.revision, ..world.head("whole").await }, head);
    let (_, after) = record(&world, "whole").await;
    let seal_id = |object: &Object| object.seal.as_ref().expect("a seal").id;
    assert_ne!(seal_id(&after), seal_id(&before), "the wrong bytes were sealed too");
    crate::collect::collect(&world.engine).await;
    Crew::of(&world.engine).sweep().await;
    all_is_whole(&world).await;
    assert_eq!(world.check().await.blobs, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_replaced_while_the_shards_may_return() {
    let mut world = World::new().await;
    let content = bytes(LARGE, 1);
    world.put("a", &content).await;
    let (_, before) = record(&world, "a").await;
    let expect_offline = async |world: &World| {
        let found = lost(world).await.pop().expect("an unreadable version");
        assert!(found.is_offline() && found.loss.lost.is_empty());
        let outcome = refill(world, &found, 0, &content).await.expect("an answer");
        assert_eq!(outcome, RefillOutcome::Needless);
        assert_eq!(record(world, "a").await.1, before);
    };
    for number in 1..=3 {
        world.carrier.detach(DriveId::new(number));
    }
    expect_offline(&world).await;
    replace_all_drives(&mut world);
    world.engine.set_adopting(true);
    expect_offline(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_without_a_digest_takes_no_bytes() {
    let mut world = World::new().await;
    let content = bytes(LARGE, 1);
    world.put("a", &content).await;
    let (key, mut object) = record(&world, "a").await;
    assert!(matches!(object.body, Body::Blob { .. }));
    object.replication.has_foreign_etag = true;
    write(&world, key, object_records::Record::encode(&object)).await;
    replace_all_drives(&mut world);
    let found = lost(&world).await.pop().expect("a lost version");
    assert!(matches!(refill(&world, &found, 0, &content).await, Err(RefillError::NoEvidence)));
}

#[tokio::test(flavor = "multi_thread")]
async fn open_uploads_with_lost_parts_are_aborted_and_garbage_parts_are_no_loss() {
    let mut world = World::new().await;
    let content = bytes(LARGE, 1);
    let deleted = world.begin("deleted").await;
    let etag = world.part("deleted", deleted, 1, &content).await.etag;
    world.complete("deleted", deleted, &[(1, &etag)]).await.expect("completed");
    assert!(world.delete("deleted").await);
    let broken = world.begin("broken").await;
    let broken_etag = world.part("broken", broken, 1, &content).await.etag;
    let problems = async |world: &World| {
        let mut problems = Vec::new();
        world.engine.audit(&mut |problem| problems.push(problem)).await.expect("an audit");
        problems
    };

    replace_all_drives(&mut world);
    let whole = world.begin("whole").await;
    let whole_etag = world.part("whole", whole, 1, &content).await.etag;
    assert!(!problems(&world).await.is_empty(), "the open upload has lost its part");
    world.engine.set_adopting(true);
    assert_eq!(world.engine.abort_lost_uploads().await.expect("a count"), 0);
    world.engine.set_adopting(false);
    assert_eq!(world.engine.abort_lost_uploads().await.expect("a count"), 1);

    world.complete("broken", broken, &[(1, &broken_etag)]).await.expect_err("it was aborted");
    world.complete("whole", whole, &[(1, &whole_etag)]).await.expect("completed");
    let left = problems(&world).await;
    assert!(left.is_empty(), "{left:?}");
    Crew::of(&world.engine).run("rebalance").await;
    assert_eq!(world.engine.repair_waits().moves, 0, "a garbage part waits for re-encoding");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_outlasts_drives_that_fail_to_read_its_part() {
    let world = World::new().await;
    let disk = Arc::new(SimDisk::new(1 << 30, 1));
    for drive in (1..=DRIVES).map(DriveId::new) {
        let dir = world.drive_dir(drive);
        world.carrier.attach(drive, open_drive_on(disk.clone(), &dir, drive, &Runtime::real()));
    }
    let content = bytes(PART, 1);
    world.put("witness", &content).await;
    let upload = world.begin("open").await;
    let etag = world.part("open", upload, 1, &content).await.etag;

    disk.inject(Fault { call: Some(Call::Read), after: 0, error: ErrorKind::Other, forever: true });
    let verdict = lost(&world).await.pop().expect("the witness").loss.verdict;
    assert!(verdict.is_lost() && !verdict.is_proven_lost(), "{verdict:?}");
    assert_eq!(world.engine.abort_lost_uploads().await.expect("a count"), 0);

    disk.heal();
    world.complete("open", upload, &[(1, &etag)]).await.expect("completed");
    assert_eq!(world.get("open").await, Some(content));
}

/// Its only object has the same harm in three of its five shards.
async fn harmed(harm: Harm) -> World {
    let world = World::new().await;
    world.put("a", &bytes(LARGE, 1)).await;
    let blob = blobs(&world).await.remove(0);
    for index in 0..3 {
        harm.to(&world, &blob, index).await;
    }
    world
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_read_makes_the_loss_known_before_any_worker_runs() {
    let world = harmed(Harm::Flip).await;
    assert!(lost(&world).await.is_empty(), "no drive sees a flipped bit");
    let begun = world.engine.get_object(world.on("a").await, GetRequest::default()).await;
    if let Ok(found) = begun {
        assert!(read(found.body).await.is_err());
    }
    assert_eq!(lost(&world).await.len(), 1);

    let other = world.second_engine().await;
    let within = GetRequest { selection: Selection::Suffix(1), ..GetRequest::default() };
    assert!(world.engine.get_object(world.on("a").await, within).await.is_err());
    assert_eq!(other.lost_versions(None, None).await.expect("a page").versions.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spot_check_files_what_no_read_has_met() {
    let world = harmed(Harm::Cut).await;
    let tasks = async || {
        let records = world.records().await;
        records.iter().filter(|(key, _)| object_records::repair::parse_key(key).is_some()).count()
    };
    assert_eq!(tasks().await, 0);
    world.engine.spot_check(std::time::Duration::from_secs(60)).await.expect("a check");
    assert_eq!(tasks().await, 1);
}
