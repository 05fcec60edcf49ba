//! The check of a recovery drill: the restored records, without any drive.

use host::cluster::SNAPSHOT_LIFE;
use keys::Keyring;
use kv::Kv;
use object_check::Severity;
use runtime::Runtime;
use serde::Serialize;

use super::document::{Document, severity};
use super::{drives, identities, tables};

/// The most problems that a drill names.
const PROBLEMS_MAX: usize = 20;

/// What a backup holds.
#[derive(Debug, Default, Serialize)]
pub struct BackupContents {
    /// Its tables.
    pub tables: u64,
    /// Their items.
    pub items: u64,
    /// Its buckets.
    pub buckets: u64,
    /// Their versions, without delete markers.
    pub versions: u64,
    /// The first records that are damaged, or that the keyring does not open.
    pub problems: Vec<String>,
}

/// Checks all records of `kv`.
pub(crate) async fn check_restored(
    kv: &dyn Kv,
    keyrings: &[Keyring],
    runtime: &Runtime,
) -> anyhow::Result<BackupContents> {
    let reader = kv.snapshot_for(SNAPSHOT_LIFE).await?;
    let sessions = kv.sessions().await?;
    let mut document = Document::default();
    let mut report = |problem: object_check::Problem| {
        // The drill's engine judges the shards.
        if problem.blob.is_none() && problem.drive.is_none() {
            document.problems.push(drives::of_record(problem));
        }
    };
    let counts = object_check::check(&*reader, &sessions, None, &mut report).await?;
    document.count(&counts);
    tables::check(&*reader, keyrings, runtime, &mut document).await?;
    identities::check(&*reader, &mut document).await?;

    let (_, harmless) = severity(Severity::Note);
    let problems = document.problems.iter().filter(|problem| problem.rank > harmless);
    let total = document.counts();
    Ok(BackupContents {
        tables: total.tables,
        items: total.items,
        buckets: total.buckets,
        versions: total.objects + total.noncurrent_versions,
        problems: problems.take(PROBLEMS_MAX).map(|problem| problem.message.clone()).collect(),
    })
}
