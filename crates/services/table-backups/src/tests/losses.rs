//! Drives that lose the files of a backup, or have no room for them.

use std::io::ErrorKind;

use net::ShardTransport as _;
use runtime::disk::{Call, Fault};
use runtime::{Entropy as _, SimEntropy};

use super::bed::{DRIVE, DRIVE_BYTES, TestBed};
use crate::error::NO_ROOM_FOR_LAST_BACKUP;
use crate::{BackupError, LOST_FILES, Transfer};

/// Makes the table `large`, whose backup needs the drive.
async fn create_large_table(bed: &TestBed) {
    let dice = SimEntropy::new(1);
    let ids = Vec::from_iter((0..400).map(|_| dice.nonzero_u64().to_string()));
    let mut ids = Vec::from_iter(ids.iter().map(String::as_str));
    ids.push("one");
    bed.create_table("large", &ids).await;
}

async fn back_up(bed: &TestBed, table: &str) -> Transfer {
    let backup = bed.backups.create_backup(bed.may(table).await, "backup").await.unwrap();
    bed.run_jobs().await;
    backup
}

async fn wipe_drive(bed: &TestBed) {
    for shard in bed.drive.list(DRIVE, None, 1000).await.unwrap() {
        bed.drive.delete(DRIVE, shard.id).await.unwrap();
    }
}

#[tokio::test]
async fn only_the_backup_that_has_lost_a_file_is_marked_and_refused() {
    let bed = TestBed::new().await;
    create_large_table(&bed).await;
    let lost = back_up(&bed, "large").await;
    wipe_drive(&bed).await;
    let whole = back_up(&bed, "large").await;
    bed.backups.examine_backups().await.unwrap();
    assert!(bed.current(&lost).await.is_lost);
    assert!(!bed.current(&whole).await.is_lost);
    let refused = bed.restore("large", Some(&lost), "copy").await;
    assert!(matches!(refused, Err(BackupError::Failed(_, why)) if why == LOST_FILES));
    bed.restore("large", Some(&whole), "copy").await.unwrap();
    bed.run_jobs().await;
    assert!(bed.serves("copy", "one").await);
}

#[tokio::test]
async fn a_restore_that_meets_a_lost_file_ends() {
    let bed = TestBed::new().await;
    create_large_table(&bed).await;
    let backup = back_up(&bed, "large").await;
    wipe_drive(&bed).await;
    let target = bed.restore("large", Some(&backup), "copy").await.unwrap();
    bed.run_jobs().await;
    let restore = bed.backups.last_restore_into(target.owner, &target.name).await.unwrap().unwrap();
    assert!(restore.final_failure().is_some());
    assert!(!bed.serves("copy", "one").await);
}

#[tokio::test]
async fn a_drive_that_fails_to_read_condemns_no_backup() {
    let bed = TestBed::new().await;
    // The backup must be large: a presence check reads a large shard's header, but finds a small one in the index.
    let dice = SimEntropy::new(1);
    let long_id = |_| String::from_iter((0..100).map(|_| dice.nonzero_u64().to_string()));
    let ids = Vec::from_iter((0..800).map(long_id));
    bed.create_table("huge", &Vec::from_iter(ids.iter().map(String::as_str))).await;
    let backup = back_up(&bed, "huge").await;
    let error = ErrorKind::Other;
    bed.disk.inject(Fault { call: Some(Call::Read), after: 0, error, forever: true });

    let store = bed.backups.find_store(backup.table.owner).await.unwrap().unwrap();
    let file = store.unreadable_files().await.unwrap().pop().unwrap();
    assert!(file.loss.verdict.is_lost());
    assert!(store.read(&file.key).await.unwrap_err().permanent().is_none());
    bed.backups.examine_backups().await.unwrap();
    assert!(!bed.current(&backup).await.is_lost);

    bed.disk.heal();
    bed.restore("huge", Some(&backup), "copy").await.unwrap();
    bed.run_jobs().await;
    assert!(bed.serves("copy", &ids[0]).await);
}

#[tokio::test]
async fn full_drives_refuse_only_the_deletion_whose_last_backup_needs_them() {
    let bed = TestBed::keeping_free(DRIVE_BYTES).await;
    create_large_table(&bed).await;
    bed.create_table("small", &["one"]).await;
    let refused = bed.backups.delete_table(bed.may("large").await).await;
    assert!(
        matches!(refused, Err(BackupError::Failed(_, why)) if why.contains(NO_ROOM_FOR_LAST_BACKUP))
    );
    bed.backups.delete_table(bed.may("small").await).await.unwrap();
    bed.run_jobs().await;
    assert!(bed.serves("large", "one").await);
    assert!(!bed.has_table("small").await);
}

#[tokio::test]
async fn a_table_opens_again_when_the_drives_fill_up_during_its_last_backup() {
    let bed = TestBed::new().await;
    create_large_table(&bed).await;
    bed.backups.delete_table(bed.may("large").await).await.unwrap();
    assert!(!bed.serves("large", "one").await);
    for call in [Call::Write, Call::Preallocate] {
        let error = ErrorKind::StorageFull;
        bed.disk.inject(Fault { call: Some(call), after: 0, error, forever: true });
    }
    bed.run_jobs().await;
    assert!(bed.serves("large", "one").await);
}
