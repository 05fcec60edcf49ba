//! Transfers that meet a crash, a conflict, a panic or the end of their caller's key.

mod bed;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use jobs::JobState;
use runtime::Clock as _;
use tenancy::identity::{Session, SessionOrigin, SessionPolicies, SourceKey};
use tenancy::{CredentialKind, Refusal};
use types::{AccessKeyId, UnixMillis};

use crate::{BackupError, TransferStatus};
use bed::{POISON, TestBed, root};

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
    bed.create_file("secret").await;
    let policy = serde_json::json!({ "Version": "2012-10-17", "Statement": [
        { "Effect": "Allow", "Action": "*", "Resource": "*" },
        { "Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::files/secret*" },
    ] });
    let issued_at = bed.clock.now();
    let expires_at = UnixMillis(issued_at.0 + 900_000);
    bed.caller.access_key = AccessKeyId::new("TEMPORARY").unwrap();
    bed.caller.credential = CredentialKind::Temporary(Arc::new(Session {
        origin: SessionOrigin::Key(SourceKey::Configured(root().access_key)),
        key_generation: None,
        assumed_by: None,
        is_login: false,
        issued_at,
        expires_at,
        policies: Some(SessionPolicies { inline: Some(policy.to_string()), attached: Vec::new() }),
        tags: Vec::new(),
        claims: Vec::new(),
    }));
    let allowed =
        [bed.export("source", "exported").await, bed.import("one", "imported").await.unwrap()];
    let denied =
        [bed.export("source", "secret").await, bed.import("secret", "leaked").await.unwrap()];
    for (transfer, read) in bed.backups.read_unfinished(None).await.unwrap() {
        let stored = bed.backups.take_step(transfer, read).await.unwrap().unwrap();
        assert_eq!(stored.status(), TransferStatus::Running);
    }

    bed.clock.now_ms.store(expires_at.0 + 1, Ordering::Relaxed);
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
