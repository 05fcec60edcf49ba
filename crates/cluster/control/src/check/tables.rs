//! The checks that need the keyring: tables (`tables::check`), the keys of buckets, queues, and sealed control records.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use bucket_keys::KeyFault;
use events::QueueFault;
use host::keyring::{self, FoundShares, SHARES};
use host::places::META_INSIDE;
use keys::{Keyring, sealing_key};
use kv::{Cursor, KeyRange, KvError, Reader, control};
use runtime::Runtime;
use runtime::disk::RealDisk;
use tables::check::ProblemKind;
use types::{Severity, hex};

use super::KeyringFile;
use super::document::{Document, Problem, severity};
use crate::words::counted;

const QUEUE_REMEDY: &str = "Receive the messages that can be read, then delete the queue and create it again. Or restore the metadata from a backup.";

/// The keyrings of a store that is stopped: the one that was named, or all that are where a start looks for one.
///
/// # Errors
/// When the one that was named cannot be used, or the shares here are too few.
pub(super) fn keyrings<'a>(
    file: KeyringFile<'_>,
    drives: impl Iterator<Item = &'a Path>,
) -> anyhow::Result<Vec<Keyring>> {
    let named = match file {
        KeyringFile::Named(named) => named,
        KeyringFile::Default(path) => {
            let drives: Vec<_> = drives.map(Path::to_owned).collect();
            let keyrings = keyring::at_rest(&RealDisk, path, &drives);
            let has_share = |drive: &PathBuf| drive.join(META_INSIDE).join(SHARES).exists();
            // The other share may be on another machine or in Vault, so nothing is known to be lost.
            ensure!(
                !keyrings.is_empty() || !drives.iter().any(has_share),
                "these drives have only one share of the keyring, so nothing was checked: name your saved keyring with --keyring"
            );
            return Ok(keyrings);
        }
    };
    match keyring::read(named).context("the keyring cannot be used")? {
        Some(keyring) => Ok(vec![keyring]),
        None => bail!("there is no keyring at {}", named.display()),
    }
}

/// Names the share files on these drives that cannot be used.
pub(super) fn check_shares<'a>(drives: impl Iterator<Item = &'a Path>, document: &mut Document) {
    let dirs: Vec<_> = drives.map(|drive| drive.join(META_INSIDE)).collect();
    for fault in FoundShares::read(&RealDisk, &dirs).faults {
        let (severity, rank) = severity(Severity::Damaged);
        document.problems.push(Problem {
            kind: "share_unusable".into(),
            severity,
            drive: None,
            path: None,
            object: None,
            version: None,
            table: None,
            blob: None,
            margin: None,
            lost: Vec::new(),
            message: format!("{fault}."),
            remedy: "Start the server, which replaces it. If it stays locked, run `undercroft key unlock FILE`.".to_owned(),
            rank,
        });
    }
}

/// Checks everything that the keyring seals.
///
/// # Errors
/// When the records cannot be read to their end.
pub(super) async fn check(
    reader: &dyn Reader,
    keyrings: &[Keyring],
    runtime: &Runtime,
    document: &mut Document,
) -> anyhow::Result<()> {
    let mut report = |problem| document.problems.push(of_table(problem));
    let counts = tables::check::check(reader, keyrings, runtime, &mut report).await?;
    document.count_tables(&counts);
    let mut report = |fault| document.problems.push(of_table(of_bucket_keys(fault)));
    bucket_keys::verify(reader, keyrings, &mut report).await?;
    for fault in events::check_queues(reader, keyrings).await? {
        document.problems.push(of_queue(fault));
    }
    for message in unopened_secrets(reader, keyrings).await? {
        let kind = ProblemKind::KeyringMissing;
        document.problems.push(of_table(tables::check::Problem { kind, table: None, message }));
    }
    Ok(())
}

/// One sentence for each kind of control record that needs a key which none of the `keyrings` has.
async fn unopened_secrets(
    reader: &dyn Reader,
    keyrings: &[Keyring],
) -> Result<Vec<String>, KvError> {
    let lacks_key = |sealed: Option<String>| {
        let key = sealed.and_then(|sealed| sealing_key(&hex::decode(&sealed)?).ok());
        key.is_some_and(|key| keyrings.iter().all(|keyring| keyring.find(key).is_none()))
    };
    let mut access_keys = Cursor::new(reader, KeyRange::prefix(&control::ACCESS_KEY.prefix(&[])?));
    let (mut count, mut messages) = (0, Vec::new());
    while let Some(entry) = access_keys.next().await? {
        count += u64::from(lacks_key(tenancy::access_keys::sealed_secret(&entry.value)));
    }
    if count > 0 {
        messages.push(format!(
            "no keyring opens the secrets of {}, so requests with such a key fail",
            counted(count, "access key", "access keys")
        ));
    }
    let authority = reader.get(&control::AUTHORITY.key(&[])?).await?;
    if lacks_key(authority.and_then(|found| membership::authority::sealed_key(&found.value))) {
        let message = "no keyring opens the certificate authority: machines cannot join or renew their certificates";
        messages.push(message.to_owned());
    }
    Ok(messages)
}

/// The keys of a bucket have the problems and remedies of a tenant's keys.
fn of_bucket_keys(fault: KeyFault) -> tables::check::Problem {
    let (kind, message) = match fault {
        KeyFault::KeyringMissing(bucket) => (
            ProblemKind::KeyringMissing,
            format!(
                "no keyring opens the keys of bucket {bucket}: its encrypted objects cannot be read"
            ),
        ),
        KeyFault::Damaged(key) => {
            let record = key.as_bytes().escape_ascii();
            (ProblemKind::KeysLost, format!("the bucket keys in {record} are damaged"))
        }
    };
    tables::check::Problem { kind, table: None, message }
}

fn of_queue(fault: QueueFault) -> Problem {
    let (QueueFault::KeyringMissing(message) | QueueFault::Damaged(message)) = fault.clone();
    let kind = ProblemKind::KeyringMissing;
    let problem = of_table(tables::check::Problem { kind, table: None, message });
    if matches!(fault, QueueFault::KeyringMissing(_)) {
        return problem;
    }
    let (severity, rank) = severity(Severity::Record);
    Problem { kind: "queue".into(), severity, rank, remedy: QUEUE_REMEDY.to_owned(), ..problem }
}

fn of_table(problem: tables::check::Problem) -> Problem {
    let (severity, rank) = severity(problem.kind.severity());
    Problem {
        kind: problem.kind.name().into(),
        severity,
        drive: None,
        path: None,
        object: None,
        version: None,
        table: problem.table.map(|table| format!("{}/{}", table.owner, table.name)),
        blob: None,
        margin: None,
        lost: Vec::new(),
        message: problem.message,
        remedy: problem.kind.remedy().to_owned(),
        rank,
    }
}
