//! Transfers that meet a crash, a conflict, a panic or the end of their caller's key.

mod bed;
mod kept;
mod losses;
mod lost_spans;

use std::sync::atomic::Ordering;

use jobs::JobState;
use runtime::{Clock as _, Worker as _};
use serde_json::json;
use tenancy::Refusal;

use crate::{BackupError, LogArchiver, TransferStatus};
use bed::{POISON, SESSION_MS, TestBed, line, root};

/// More than one step of an import stores.
const MANY_ITEMS: usize = 2100;

#[tokio::test]
async fn a_crash_in_a_request_leaves_no_table_or_one_that_is_completed() {
    let bed = TestBed::new().await;
    bed.create_table("source", &["one"]).await;
    bed.create_file("one").await;
    let backup = bed.backups.create_backup(bed.may("source").await, "backup").await.unwrap();
    bed.run_jobs().await;
    for kind in ["time", "backup", "import"] {
        for commits in [0, 1] {
            let target = format!("{kind}-{commits}");
            bed.commits_left.0.store(commits, Ordering::Relaxed);
            let is_accepted = match kind {
                "time" => bed.restore("source", None, &target).await.is_ok(),
                "backup" => bed.restore("source", Some(&backup), &target).await.is_ok(),
                _ => bed.import("one", &target).await.is_ok(),
            };
            bed.commits_left.0.store(u64::MAX, Ordering::Relaxed);
            bed.run_jobs().await;
            assert_eq!(bed.has_table(&target).await, is_accepted, "{target}");
            assert_eq!(bed.serves(&target, "one").await, is_accepted, "{target}");
            assert_eq!(is_accepted, commits == 1, "{target}");
        }
    }
}

#[tokio::test]
async fn racing_restores_of_one_table_each_get_a_cut_and_a_refused_one_leaves_none() {
    let bed = TestBed::new().await;
    bed.create_table("source", &["one"]).await;
    let requests = ["first", "second", "source"].map(|target| bed.restore("source", None, target));
    let answers = futures::future::join_all(requests).await;
    assert!(matches!(answers[2], Err(BackupError::Create(tables::CreateError::Exists(_)))));
    bed.run_jobs().await;
    assert!(bed.serves("first", "one").await);
    assert!(bed.serves("second", "one").await);
    bed.backups.delete_table(bed.may("source").await).await.expect("no cut holds the table");
}

#[tokio::test]
async fn a_restore_without_items_fails_when_its_new_table_is_deleted() {
    let bed = TestBed::new().await;
    bed.create_table("source", &[]).await;
    let target = bed.restore("source", None, "target").await.unwrap();
    bed.backups.tables.delete_table(bed.may("target").await).await.unwrap();
    bed.run_jobs().await;
    let restore = bed.backups.last_restore_into(target.owner, &target.name).await.unwrap().unwrap();
    assert_eq!(restore.final_failure().unwrap().code, "TableNotFound");
}

#[tokio::test]
async fn a_log_waits_until_a_clock_that_was_set_back_is_confirmed() {
    const DAY_MS: u64 = 24 * 3600 * 1000;
    let bed = TestBed::new().await;
    let mut archiver = LogArchiver::new(bed.backups.clone(), usize::MAX);
    let mut archive = async || {
        archiver.round_asked();
        archiver.step().await.unwrap();
        bed.backups.logged_tables().await.unwrap().remove(0).failure
    };
    bed.create_table("source", &["first"]).await;
    bed.clock.lag_ms.store(365 * DAY_MS, Ordering::Relaxed);
    bed.put_item("source", "second").await;
    bed.clock.now_ms.fetch_add(DAY_MS / 24, Ordering::Relaxed);
    assert!(archive().await.is_some_and(|why| why.contains("clock confirm")));

    bed.clock.lag_ms.store(0, Ordering::Relaxed);
    assert_eq!(archive().await, None);
    let confirmed = bed.clock.now();
    bed.clock.now_ms.fetch_add(DAY_MS / 24, Ordering::Relaxed);
    bed.restore_to("source", confirmed, "copy").await.unwrap();
    bed.run_jobs().await;
    assert!(bed.serves("copy", "second").await);
}

#[tokio::test]
async fn a_clock_that_is_ahead_expires_no_backup_of_a_deleted_table() {
    const YEAR_MS: u64 = 365 * 24 * 3600 * 1000;
    let bed = TestBed::new().await;
    bed.create_table("source", &["one"]).await;
    bed.backups.delete_table(bed.may("source").await).await.unwrap();
    bed.run_jobs().await;
    bed.clock.now_ms.fetch_add(YEAR_MS, Ordering::Relaxed);
    for (unproven_ms, backups) in [(YEAR_MS, 1), (0, 0)] {
        bed.clock.unproven_ms.store(unproven_ms, Ordering::Relaxed);
        bed.backups.expire().await.unwrap();
        assert_eq!(bed.backups.list(None).await.unwrap().len(), backups);
    }
}

#[tokio::test]
async fn a_panic_fails_its_transfer_at_once_and_no_other() {
    let bed = TestBed::new().await;
    bed.create_table("source", &[POISON]).await;
    bed.create_file(POISON).await;
    bed.create_file("one").await;
    // An export panics in its job's step, and an import on the thread that reads its file.
    let export = bed.export("source", "exported").await;
    let import = bed.import(POISON, "broken").await.unwrap();
    bed.import("one", "whole").await.unwrap();
    bed.run_jobs().await;
    let jobs = bed.jobs.list().await.unwrap();
    for begun in [export, import] {
        let ended = bed.current(&begun).await;
        let message = &ended.final_failure().unwrap().message;
        assert!(message.contains("a fault of this program"), "{message}");
        let subject = format!("{}.{}", begun.id, begun.table.owner);
        let job = jobs.iter().find(|job| job.subject == subject).unwrap();
        assert_eq!(job.state, JobState::Failed);
        assert_eq!(job.failures, 1);
        assert!(!job.is_refused, "health must not blame the tenant");
    }
    assert!(!bed.has_table("broken").await);
    assert!(bed.serves("whole", "one").await);
    bed.backups.delete_table(bed.may("source").await).await.expect("no cut holds the table");
}

#[tokio::test]
async fn a_transfer_outlives_its_temporary_key_but_not_the_limits_of_that_session() {
    let mut bed = TestBed::new().await;
    bed.create_table("source", &["one"]).await;
    bed.create_file("one").await;
    bed.create_file("secret-in").await;
    let secrets = "arn:aws:s3:::files/secret*";
    bed.begin_session(&json!({ "Effect": "Deny", "Action": "s3:*", "Resource": secrets }));
    let allowed =
        [bed.export("source", "exported").await, bed.import("one", "imported").await.unwrap()];
    let denied =
        [bed.export("source", "secret").await, bed.import("secret-in", "leaked").await.unwrap()];
    for begun in allowed.iter().chain(&denied) {
        assert_eq!(bed.step(begun).await.status(), TransferStatus::Running);
    }

    bed.clock.now_ms.fetch_add(SESSION_MS + 1, Ordering::Relaxed);
    assert!(matches!(bed.bucket().await, Err(Refusal::AccessDenied)), "the key has expired");
    bed.run_jobs().await;
    for begun in &allowed {
        assert_eq!(bed.current(begun).await.status(), TransferStatus::Complete);
    }
    for begun in &denied {
        assert_eq!(bed.current(begun).await.final_failure().unwrap().code, "S3AccessDenied");
    }
    bed.caller = root();
    bed.import("exported", "returned").await.unwrap();
    bed.run_jobs().await;
    assert!(bed.serves("imported", "one").await);
    assert!(bed.serves("returned", "one").await);
    assert!(!bed.has_table("leaked").await);
}

#[tokio::test]
async fn a_deny_by_the_tags_of_an_open_file_stops_its_import() {
    let mut bed = TestBed::new().await;
    bed.put("long", line("one").repeat(MANY_ITEMS)).await;
    bed.begin_session(&json!({
        "Effect": "Deny", "Action": "s3:GetObject", "Resource": "*",
        "Condition": {
            "StringNotEquals": { "s3:ExistingObjectTag/class": "public" },
            "DateGreaterThan": { "aws:CurrentTime": bed.clock.now().to_rfc3339() },
        },
    }));
    let import = bed.import("long", "target").await.unwrap();
    bed.step(&import).await;
    assert!(bed.step(&import).await.items > 0);
    bed.clock.now_ms.fetch_add(60_000, Ordering::Relaxed);
    let ended = bed.step(&import).await;
    let failure = ended.final_failure().unwrap();
    assert_eq!(failure.code, "S3AccessDenied");
    assert!(failure.message.starts_with("long: "), "{failure:?}");
}

#[tokio::test]
async fn after_a_restart_an_import_continues_within_a_line() {
    let bed = TestBed::new().await;
    bed.put("long", line("one").repeat(MANY_ITEMS) + &line("last")).await;
    let import = bed.import("long", "target").await.unwrap();
    bed.step(&import).await;
    let stored = serde_json::to_value(bed.step(&import).await).unwrap();
    assert_eq!(stored["stage"]["import"]["rows"], 0, "release 0.3 skips so many lines");
    bed.backups.open_files.lock().clear();
    bed.run_jobs().await;
    assert_eq!(bed.current(&import).await.items, MANY_ITEMS as u64 + 1);
    assert!(bed.serves("target", "last").await);
}

#[tokio::test]
async fn an_export_that_has_no_file_yet_is_not_imported_as_an_empty_table() {
    let bed = TestBed::new().await;
    bed.create_table("source", &["one"]).await;
    let export = bed.export("source", "out").await;
    let data = format!("out/AWSDynamoDB/{}/data/0", export.id);
    for _ in ["running", "failed"] {
        for prefix in ["out/", data.as_str()] {
            let ended = bed.step(&bed.import(prefix, "target").await.unwrap()).await;
            assert_eq!(ended.final_failure().unwrap().code, "IncompleteExport");
        }
        bed.backups.abort(export.table.owner, &export.id, "Aborted", "a test").await.unwrap();
    }
    let ended = bed.step(&bed.import("elsewhere/", "target").await.unwrap()).await;
    assert_eq!(ended.status(), TransferStatus::Complete);

    // Older files under the prefix do not stand in for those of a running export.
    bed.create_file("out/older").await;
    bed.export("source", "out").await;
    let ended = bed.step(&bed.import("out/", "stale").await.unwrap()).await;
    assert_eq!(ended.final_failure().unwrap().code, "IncompleteExport");
}

#[tokio::test]
async fn an_import_needs_each_file_that_the_manifest_of_its_export_names() {
    let bed = TestBed::new().await;
    let file = |name: &str| format!("copy/AWSDynamoDB/1/{name}");
    let manifest = ["a", "b"].map(|name| {
        format!(r#"{{"itemCount":1,"dataFileS3Key":"out/AWSDynamoDB/1/data/{name}"}}"#)
    });
    bed.put(&file("manifest-files.json"), manifest.join("\n")).await;
    let assert_lacks = |ended: crate::Transfer, name: &str| {
        let failure = ended.final_failure().unwrap();
        assert_eq!(failure.code, "IncompleteExport");
        assert!(failure.message.contains(&file(name)), "{failure:?}");
    };
    for name in ["data/a", "data/b"] {
        for prefix in ["copy/", &file("data/")] {
            assert_lacks(bed.step(&bed.import(prefix, "target").await.unwrap()).await, name);
        }
        bed.create_file(&file(name)).await;
    }
    let whole = bed.import("copy/", "whole").await.unwrap();
    bed.run_jobs().await;
    assert_eq!(bed.current(&whole).await.status(), TransferStatus::Complete);

    let overtaken = bed.import("copy/", "overtaken").await.unwrap();
    bed.step(&overtaken).await;
    bed.put(&file("data/b"), String::new()).await;
    let one_file = bed.import(&file("data/a"), "one-file").await.unwrap();
    bed.run_jobs().await;
    assert_lacks(bed.current(&overtaken).await, "data/b");
    assert_eq!(bed.current(&one_file).await.status(), TransferStatus::Complete);
}
