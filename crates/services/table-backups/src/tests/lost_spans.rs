//! Point-in-time recovery across a restore of the metadata.

use std::sync::atomic::Ordering;

use feed::LostSpan;
use kv::Batch;
use runtime::Clock as _;
use types::UnixMillis;

use super::bed::TestBed;
use crate::BackupError;

/// The times in the life of the table `source`, which gets the item `kept`, is set back, and then gets `new`.
struct Times {
    before_kept: UnixMillis,
    backup: UnixMillis,
    lost: UnixMillis,
    restore: UnixMillis,
}

fn next_minute(bed: &TestBed) -> UnixMillis {
    bed.clock.now_ms.fetch_add(60_000, Ordering::Relaxed);
    bed.clock.now()
}

/// `date_of` gives what the restore knows of the backup's date.
async fn set_back(bed: &TestBed, date_of: fn(UnixMillis) -> Option<UnixMillis>) -> Times {
    bed.create_table("source", &["first"]).await;
    let before_kept = next_minute(bed);
    next_minute(bed);
    bed.put_item("source", "kept").await;
    let backup = next_minute(bed);
    let lost = next_minute(bed);
    let restore = next_minute(bed);
    let kv = &*bed.backups.kv;
    let kept = kv.revision().await.unwrap();
    let span = LostSpan { kept, from_ms: date_of(backup), until_ms: restore };
    let mut batch = Batch::default();
    feed::mark_restore(kv, &mut batch, span).await.unwrap();
    assert!(bed.backups.commit(batch).await.unwrap());
    next_minute(bed);
    bed.put_item("source", "new").await;
    Times { before_kept, backup, lost, restore }
}

async fn items_at(bed: &TestBed, time: UnixMillis) -> Vec<&'static str> {
    let target = format!("at-{}", time.0);
    bed.restore_to("source", time, &target).await.unwrap();
    bed.run_jobs().await;
    let mut found = Vec::new();
    for id in ["first", "kept", "new"] {
        if bed.serves(&target, id).await {
            found.push(id);
        }
    }
    found
}

#[tokio::test]
async fn a_time_between_a_backup_and_its_restore_is_refused_and_the_others_are_served() {
    let bed = TestBed::new().await;
    let times = set_back(&bed, Some).await;
    let refused = bed.restore_to("source", times.lost, "lost").await;
    assert!(matches!(refused, Err(BackupError::LostSpan { .. })));
    assert!(!bed.has_table("lost").await);
    assert_eq!(items_at(&bed, times.before_kept).await, ["first"]);
    assert_eq!(items_at(&bed, times.backup).await, ["first", "kept"]);
    assert_eq!(items_at(&bed, times.restore).await, ["first", "kept"]);
}

#[tokio::test]
async fn without_a_date_only_a_later_write_that_was_kept_proves_a_time() {
    let bed = TestBed::new().await;
    let times = set_back(&bed, |_| None).await;
    let target = bed.restore_to("source", times.lost, "lost").await.unwrap();
    bed.run_jobs().await;
    let restore = bed.backups.last_restore_into(target.owner, &target.name).await.unwrap().unwrap();
    assert_eq!(restore.final_failure().unwrap().code, "LostHistory");
    assert!(!bed.has_table("lost").await);
    assert_eq!(items_at(&bed, times.before_kept).await, ["first"]);
    assert_eq!(items_at(&bed, times.restore).await, ["first", "kept"]);
}
