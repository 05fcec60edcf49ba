//! The checks that need the keyring: tables (`tables::check`) and the keys of buckets.

use std::path::Path;

use anyhow::{Context as _, bail};
use bucket_keys::KeyFault;
use host::keyring::{self, COPY};
use host::places::META_INSIDE;
use keys::Keyring;
use kv::Reader;
use runtime::Runtime;
use tables::check::ProblemKind;

use super::KeyringFile;
use super::document::{Document, Problem, severity};

/// The keyrings of a store that is stopped: the one that was named, or all that are where a start looks for one.
///
/// # Errors
/// When the one that was named cannot be used.
pub(super) fn keyrings<'a>(
    file: KeyringFile<'_>,
    drives: impl Iterator<Item = &'a Path>,
) -> anyhow::Result<Vec<Keyring>> {
    let named = match file {
        KeyringFile::Named(named) => named,
        KeyringFile::Default(path) => {
            let copies: Vec<_> = drives.map(|drive| drive.join(META_INSIDE).join(COPY)).collect();
            return Ok(keyring::usable(path, &copies));
        }
    };
    match keyring::read(named).context("the keyring cannot be used")? {
        Some(keyring) => Ok(vec![keyring]),
        None => bail!("there is no keyring at {}", named.display()),
    }
}

/// Checks all tables, and the keys of all buckets.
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
    Ok(bucket_keys::verify(reader, keyrings, &mut report).await?)
}

/// The keys of a bucket have the problems and remedies of a tenant's keys.
fn of_bucket_keys(fault: KeyFault) -> tables::check::Problem {
    let (kind, message) = match fault {
        KeyFault::KeyringMissing(bucket) => (
            ProblemKind::KeyringMissing,
            format!(
                "no keyring opens the keys of bucket {bucket}: its sealed objects cannot be read"
            ),
        ),
        KeyFault::Damaged(key) => {
            let record = key.as_bytes().escape_ascii();
            (ProblemKind::KeysLost, format!("the bucket keys in {record} are damaged"))
        }
    };
    tables::check::Problem { kind, table: None, message }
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
