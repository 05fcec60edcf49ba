//! Bytes that the standby's drives have lost.

use std::time::Duration;

use net::ShardTransport as _;
use object_records::object::Body;
use object_records::repair::{self, Reason, Repair};
use object_records::{Home, Record as _};
use objects::*;
use runtime::Clock as _;
use standby::{PartMode, Shortfall};
use tenancy::action::GetObject;
use tenancy::site::SiteRole;
use types::{BlobId, BucketId, DriveId, SessionId, UnixMillis};

use super::line::Weather;
use super::pair::Pair;
use super::site::{HOUR, LARGE, SMALL, Site, content};
use crate::wire;

/// Deletes all shards on the first `count` drives. The parity covers one.
pub(super) async fn wipe(site: &Site, count: u64) {
    for drive in (1..=count).map(DriveId::new) {
        for shard in site.drives.list(drive, None, 1000).await.expect("the shards") {
            site.drives.delete(drive, shard.id).await.expect("a deletion");
        }
    }
}

async fn file_task(site: &Site, home: BucketId, margin: u8, blob: BlobId) {
    let task = Repair {
        home,
        reason: Reason::Read,
        missed: vec![0],
        filed_at: UnixMillis(1),
        copies: Vec::new(),
    };
    site.write_record(repair::key(Home::of(home), margin, blob), task.encode()).await;
}

pub(super) async fn pair_with_object() -> Pair {
    let pair = Pair::new().await;
    pair.primary.create("photos", BucketSetup::default()).await;
    pair.primary.put("photos", "key", &content(SMALL, 1)).await;
    pair.catch_up().await;
    pair
}

/// Begins a switchover, and returns what keeps it from its end.
async fn obstacles(pair: &mut Pair) -> Vec<Shortfall> {
    pair.primary.take_role(SiteRole::HandingOver, PartMode::Frozen).await;
    pair.send_all().await.missing
}

#[tokio::test]
async fn lost_bytes_arrive_again_in_the_same_versions() {
    let mut pair = Pair::new().await;
    let first = &pair.primary;
    first.create("ledger", BucketSetup { has_lock: true, ..BucketSetup::default() }).await;
    let until = UnixMillis(pair.clock.now().0 + 86_400_000);
    let retention = Some(Retention::new(RetentionMode::Compliance, until));
    let lock = ObjectLock { retention, legal_hold: Some(true) };
    for len in [SMALL, LARGE] {
        let options = WriteOptions { lock, ..WriteOptions::default() };
        first.put_with("ledger", "locked", &content(len, 1), options).await.expect("a put");
    }
    for bucket in ["photos", "source"] {
        first.create(bucket, BucketSetup::default()).await;
    }
    // They are more than the window holds.
    for seed in 0..12 {
        first.put("photos", &seed.to_string(), &content(SMALL, seed)).await;
    }
    first.put_parts("photos", "parts", &[content(LARGE, 2)]).await;
    // The home of the copy's blob is a deleted bucket.
    first.put("source", "key", &content(SMALL, 3)).await;
    let request = CopyRequest {
        headers: CopyHeaders::Keep,
        class: None,
        source_conditions: Default::default(),
        conditions: Default::default(),
        checksum: None,
        joined_below_bytes: 0,
        options: Default::default(),
        source_key: None,
    };
    let source = first.on::<GetObject>("source", "key").await;
    let target = first.on("photos", "copy").await;
    first.engine.copy_object(source, target, request).await.expect("a copy");
    first.destroy("source").await;
    pair.switch_over().await;
    pair.catch_up().await;

    wipe(&pair.standby, 2).await;
    pair.standby.work(&["sweep"]).await;
    pair.clock.advance(HOUR);
    let missing = pair.send_until(|progress| !progress.missing.is_empty()).await.missing;
    assert!(missing.iter().all(|it| it.cause.contains("have lost them")), "{missing:?}");
    pair.catch_up_and_compare().await;
    assert_eq!(pair.kept().await, []);
    assert_eq!(pair.standby.collect_and_check().await.blobs, 16);
}

#[tokio::test]
async fn a_switchover_waits_for_a_loss_behind_many_tasks_and_with_a_stale_margin() {
    let mut pair = pair_with_object().await;
    wipe(&pair.standby, 2).await;
    let lost = pair.standby.engine.lost_versions(None, None).await.expect("a page").versions;
    let Body::Blob { home, blob } = &lost[0].object.body else { panic!("no blob") };
    file_task(&pair.standby, *home, 1, blob.id).await;
    for sequence in 0..300 {
        file_task(&pair.standby, *home, 0, BlobId { session: SessionId::new(1), sequence }).await;
    }
    let [missing] = obstacles(&mut pair).await.try_into().expect("one shortfall");
    assert!(missing.place.contains("photos") && missing.place.contains("\"key\""), "{missing:?}");
    pair.switch_over().await;
    assert_eq!(pair.primary.get("photos", "key").await, Some(content(SMALL, 1)));
}

#[tokio::test]
async fn neither_what_repair_can_rebuild_nor_what_was_set_aside_counts_as_lost() {
    let mut pair = pair_with_object().await;
    pair.primary.delete("photos", "key").await;
    pair.catch_up().await;
    wipe(&pair.standby, 2).await;
    pair.primary.put("photos", "degraded", &content(SMALL, 2)).await;
    pair.catch_up().await;
    wipe(&pair.standby, 1).await;
    pair.standby.work(&["sweep"]).await;
    assert_eq!(obstacles(&mut pair).await, []);
}

#[tokio::test]
async fn the_losses_are_unknown_while_too_many_drives_are_offline() {
    let mut pair = pair_with_object().await;
    let drives = pair.standby.drives.clone();
    let detached = [1, 2].map(DriveId::new).map(|id| (id, drives.detach(id).expect("a drive")));
    let [missing] = obstacles(&mut pair).await.try_into().expect("one shortfall");
    assert!(missing.cause.contains("offline"), "{missing:?}");
    let verdict = pair.send_all().await.verdict.expect("a verdict");
    assert_eq!(verdict.state(), copy_verdict::CopyState::Unknown);
    let [(id, store), _] = detached;
    drives.attach(id, store);
    pair.catch_up().await;
}

#[tokio::test]
async fn a_search_that_hangs_stalls_no_bucket_and_counts_as_unknown() {
    let mut pair = pair_with_object().await;
    pair.set_weather(Weather::Hangs(wire::LOSSES));
    pair.clock.advance(HOUR);
    pair.primary.put("photos", "next", &content(SMALL, 2)).await;
    let sent = runtime::timeout(&*pair.clock, Duration::from_secs(20), pair.catch_up()).await;
    sent.expect("the search has stalled the sender");
    pair.assert_equal().await;

    pair.primary.take_role(SiteRole::HandingOver, PartMode::Frozen).await;
    let progress = pair.step().await.expect("a step");
    assert!(progress.complete_at.is_none() || !progress.missing.is_empty());
    pair.clock.advance(HOUR);
    let [missing] = pair.send_all().await.missing.try_into().expect("one shortfall");
    assert!(missing.cause.contains("unknown"), "{missing:?}");
}
