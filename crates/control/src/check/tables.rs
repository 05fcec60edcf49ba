//! Tables, for the document: their records are checked by `tables::check`.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use host::keyring::{COPY, KeyringPlaces};
use host::places::META_INSIDE;
use keys::Keyring;
use kv::Reader;
use runtime::Runtime;
use runtime::disk::Disk;

use super::KeyringFile;
use super::document::{Document, Problem, severity};

/// The keyrings of a store that is stopped: the one that was named, or all that are where a start looks for one.
///
/// # Errors
/// When the one that was named cannot be used.
pub(super) fn keyrings<'a>(
    file: KeyringFile<'_>,
    drives: impl Iterator<Item = &'a Path>,
    disk: &Arc<dyn Disk>,
) -> anyhow::Result<Vec<Keyring>> {
    let disk = disk.clone();
    let named = match file {
        KeyringFile::Named(named) => named,
        KeyringFile::Default(path) => {
            let copies = drives.map(|drive| drive.join(META_INSIDE).join(COPY)).collect();
            return Ok(KeyringPlaces { path: path.to_owned(), copies, disk }.usable());
        }
    };
    let places = KeyringPlaces { path: named.to_owned(), copies: Vec::new(), disk };
    match places.read().context("the keyring cannot be used")? {
        Some(keyring) => Ok(vec![keyring]),
        None => bail!("there is no keyring at {}", named.display()),
    }
}

/// Checks all tables.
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
    Ok(())
}

fn of_table(problem: tables::check::Problem) -> Problem {
    let (severity, rank) = severity(problem.kind.severity());
    Problem {
        kind: problem.kind.name().into(),
        severity,
        drive: None,
        path: None,
        object: None,
        table: problem.table.map(|table| format!("{}/{}", table.owner, table.name)),
        blob: None,
        margin: None,
        lost: Vec::new(),
        message: problem.message,
        remedy: problem.kind.remedy().to_owned(),
        rank,
    }
}
