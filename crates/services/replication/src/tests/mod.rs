//! Links to a target in memory.

mod bed;
mod target;

use feed::{DeliveryOutcome, FeedTuning};
use objects::RetentionMode::{Compliance, Governance};
use objects::{ObjectLock, Retention, RetentionMode, Tags};
use runtime::{Entropy as _, Runtime, SimEntropy};
use types::UnixMillis;

use self::bed::{Bed, Written};
use self::target::{Quirk, is_locked};
use crate::fault::SendRefusal;
use crate::recovery::{CheckPass, LinkRecovery};
use crate::store::{CopyPlace, SettingChange, TargetStore as _};
use crate::task::TaskKind;
use crate::{TargetKind, TargetLimits};

async fn minio() -> Bed {
    Bed::new(TargetKind::Minio, TargetLimits::default()).await
}

async fn plain_backup() -> Bed {
    Bed::new(TargetKind::S3, TargetLimits { keeps_deleted: Some(true), ..TargetLimits::default() })
        .await
}

fn retention(mode: RetentionMode, days: u64) -> Retention {
    let today = Runtime::real().clock.now().0 / 86_400_000;
    Retention::new(mode, UnixMillis((today + 2 + days) * 86_400_000))
}

fn tags(value: u64) -> Tags {
    Tags::from([("stage".to_owned(), value.to_string())])
}

async fn sent(bed: &Bed, key: &str) -> Written {
    let version = bed.put(key, ObjectLock::default()).await;
    assert_eq!(bed.deliver(&version, TaskKind::Created).await, DeliveryOutcome::Done);
    version
}

fn refused(refusal: SendRefusal) -> DeliveryOutcome {
    DeliveryOutcome::Refused(refusal.to_string())
}

/// Whether `lock` forbids each deletion that `other` forbids.
fn protects_like(lock: ObjectLock, other: ObjectLock) -> bool {
    let has_retention = other.retention.is_none_or(|other| {
        let is_as_strict = |mode| mode == Compliance || other.mode == Governance;
        lock.retention.is_some_and(|own| own.until >= other.until && is_as_strict(own.mode))
    });
    has_retention && (lock.legal_hold == Some(true) || other.legal_hold != Some(true))
}

/// Makes a random change at the source, and returns its kind unless the lock there refuses it.
async fn change_source(
    bed: &Bed,
    version: &Written,
    roll: u64,
    new: Retention,
) -> Option<TaskKind> {
    let engine = &bed.engine;
    let is_locked = match roll % 4 {
        0 => {
            engine.put_object_tags(bed.on_version(version).await, tags(roll)).await.expect("tags");
            return Some(TaskKind::Changed);
        }
        1 => engine.put_legal_hold(bed.on_version(version).await, roll % 3 == 1).await,
        kind => {
            let bypass = Some(bed.on(&version.key).await);
            let new = (kind == 2).then_some(new);
            engine.put_retention(bed.on_version(version).await, new, bypass).await
        }
    };
    is_locked.ok().map(|()| TaskKind::Locked)
}

#[tokio::test]
async fn no_change_at_either_end_weakens_a_replica() {
    let bed = minio().await;
    for seed in 0..200 {
        let dice = SimEntropy::new(seed);
        let version = sent(&bed, &seed.to_string()).await;
        let replica = || bed.target.copy(&version.key).expect("a replica");
        for _ in 0..8 {
            let roll = dice.nonzero_u64() >> 8;
            let mode = if dice.nonzero_u64().is_multiple_of(4) { Compliance } else { Governance };
            let new = retention(mode, dice.nonzero_u64() % 9);
            if dice.nonzero_u64().is_multiple_of(3) {
                let place = CopyPlace::ours(&version.key, version.name);
                let change = match roll % 3 {
                    0 => SettingChange::Hold,
                    _ => SettingChange::Retention { retention: new, bypasses_governance: true },
                };
                // The target may refuse its own client.
                let _ = bed.target.change(place, change).await;
                continue;
            }
            let before = replica().lock;
            let Some(kind) = change_source(&bed, &version, roll, new).await else { continue };
            let outcome = bed.deliver(&version, kind).await;
            let source = bed.source(&version).await;
            assert!(protects_like(replica().lock, before), "seed {seed}");
            assert_eq!(replica().tags, source.tags, "seed {seed}");
            let is_complete = protects_like(replica().lock, source.lock);
            assert_eq!(outcome == DeliveryOutcome::Done, is_complete, "seed {seed}: {outcome:?}");
        }
        if bed.remove(&version).await {
            let was_locked = is_locked(replica().lock);
            let outcome = bed.deliver(&version, TaskKind::Removed).await;
            assert_eq!(bed.target.copy(&version.key).is_some(), was_locked, "seed {seed}");
            assert_eq!(matches!(outcome, DeliveryOutcome::Refused(_)), was_locked, "seed {seed}");
        }
    }
}

#[tokio::test]
async fn a_lock_or_tags_that_the_target_only_accepts_are_no_success() {
    let bed = minio().await;
    let tagged = sent(&bed, "tagged").await;
    *bed.target.quirk.lock() = Some(Quirk::IgnoresLocks);
    let lock = ObjectLock { retention: Some(retention(Compliance, 1)), legal_hold: None };
    let locked = bed.put("locked", lock).await;
    for kind in [TaskKind::Created, TaskKind::Scanned] {
        assert_eq!(bed.deliver(&locked, kind).await, refused(SendRefusal::WeakerLock));
    }
    *bed.target.quirk.lock() = Some(Quirk::IgnoresTags);
    bed.engine.put_object_tags(bed.on_version(&tagged).await, tags(1)).await.expect("tags");
    assert_eq!(bed.deliver(&tagged, TaskKind::Changed).await, refused(SendRefusal::OtherTags));
}

#[tokio::test]
async fn a_backup_does_not_count_on_a_copy_without_a_version_id() {
    let bed = plain_backup().await;
    sent(&bed, "kept").await;
    *bed.target.quirk.lock() = Some(Quirk::GivesNoIds);
    let version = bed.put("fragile", ObjectLock::default()).await;
    for kind in [TaskKind::Created, TaskKind::Scanned] {
        assert_ne!(bed.deliver(&version, kind).await, DeliveryOutcome::Done);
    }
}

#[tokio::test]
async fn a_backup_sends_a_copy_from_before_the_targets_versioning_again() {
    let bed = plain_backup().await;
    let version = sent(&bed, "early").await;
    bed.target.forget_id("early");
    assert_eq!(bed.verify().await[0].len(), 1);
    assert_eq!(bed.deliver(&version, TaskKind::Scanned).await, DeliveryOutcome::Done);
    assert_eq!(bed.target.versions("early").len(), 2);
    assert!(bed.verify().await[0].is_empty());
}

#[tokio::test]
async fn the_tags_of_a_noncurrent_version_reach_its_own_copy_on_a_plain_s3() {
    let bed = plain_backup().await;
    let former = sent(&bed, "key").await;
    sent(&bed, "key").await;
    bed.engine.put_object_tags(bed.on_version(&former).await, tags(1)).await.expect("tags");
    assert_eq!(bed.deliver(&former, TaskKind::Changed).await, DeliveryOutcome::Done);
    let found = Vec::from_iter(bed.target.versions("key").into_iter().map(|copy| copy.tags));
    assert_eq!(found, [tags(1), Tags::new()]);
}

#[tokio::test]
async fn a_copy_that_only_the_targets_records_have_is_not_verified() {
    for bed in [minio().await, plain_backup().await] {
        sent(&bed, "hollow").await;
        *bed.target.quirk.lock() = Some(Quirk::HasNoBytes);
        assert_eq!(bed.verify().await[0].len(), 1);
    }
}

#[tokio::test]
async fn a_last_copy_stays_even_if_the_target_calls_it_lost() {
    let bed = Bed::new(TargetKind::Undercroft, TargetLimits::default()).await;
    let version = bed.put("last", ObjectLock::default()).await;
    bed.target.keep("last", bed.source(&version).await);
    assert!(bed.remove(&version).await);
    bed.note_unreadable(&version).await;
    for quirk in [None, Some(Quirk::ReportsLoss)] {
        *bed.target.quirk.lock() = quirk;
        assert_eq!(bed.deliver(&version, TaskKind::Removed).await, refused(SendRefusal::LastCopy));
        assert!(bed.target.copy("last").is_some());
    }
}

#[tokio::test]
async fn a_foreign_etag_does_not_prove_that_a_plain_target_has_no_last_copy() {
    let bed = Bed::new(TargetKind::S3, TargetLimits::default()).await;
    let version = bed.put_with_foreign_etag("last").await;
    let etag = objects::Etag::of_md5([0x22; 16]);
    bed.target.keep("last", object_records::object::Object { etag, ..bed.source(&version).await });
    assert!(bed.remove(&version).await);
    bed.note_unreadable(&version).await;
    assert_eq!(bed.deliver(&version, TaskKind::Removed).await, refused(SendRefusal::LastCopy));
}

#[tokio::test]
async fn the_removal_of_a_version_under_sse_c_leaves_a_plain_target_alone() {
    let bed = Bed::new(TargetKind::S3, TargetLimits::default()).await;
    let version = bed.put_with_customer_key("unsent").await;
    // This ETag proves nothing, and the target refuses every DELETE.
    let etag = objects::Etag { md5: [0x22; 16], parts: 2 };
    let unrelated =
        object_records::object::Object { etag, seal: None, ..bed.source(&version).await };
    bed.target.keep("unsent", unrelated);
    assert!(bed.remove(&version).await);
    assert_eq!(bed.deliver(&version, TaskKind::Removed).await, DeliveryOutcome::Done);
    bed.note_unreadable(&version).await;
    assert_eq!(bed.deliver(&version, TaskKind::Removed).await, DeliveryOutcome::Done);
}

#[tokio::test]
async fn a_check_repeats_as_a_fetch_only_while_that_has_left_versions_at_the_target() {
    let bed = minio().await;
    let repeats_as_fetch = async |fetches, unfetched, too_old| {
        let mut last = CheckPass::default();
        last.fetches = fetches;
        last.unfetched = unfetched;
        last.too_old = too_old;
        last.missing = 1;
        let mut recovery = LinkRecovery { check: Some(last), ..LinkRecovery::default() };
        recovery.queue_check();
        let mut pass = recovery.check.expect("a check");
        bed.sink.advance_check(&mut pass).await.expect("no outage");
        assert!(pass.is_running());
        pass.fetches
    };
    assert!(repeats_as_fetch(true, 1, 0).await);
    assert!(repeats_as_fetch(true, 0, 1).await);
    assert!(!repeats_as_fetch(true, 0, 0).await);
    assert!(!repeats_as_fetch(false, 0, 1).await);
}

#[tokio::test]
async fn the_walk_names_each_version_that_is_not_known_to_be_whole() {
    let bed = minio().await;
    let count = 2 * FeedTuning::SMALL.page_entries + 1;
    for number in 0..count {
        sent(&bed, &format!("whole-{number}")).await;
    }
    let keys =
        async || bed.verify().await.map(|all| Vec::from_iter(all.into_iter().map(|it| it.key)));
    assert_eq!(keys().await, [[""; 0]; 2]);

    bed.put("unsent", ObjectLock::default()).await;
    *bed.target.quirk.lock() = Some(Quirk::DropsMetadata);
    sent(&bed, "bare").await;
    assert_eq!(keys().await, [["unsent"], ["bare"]]);
    *bed.target.quirk.lock() = Some(Quirk::HidesCopies);
    assert_eq!(keys().await[0].len(), count + 2);
}
