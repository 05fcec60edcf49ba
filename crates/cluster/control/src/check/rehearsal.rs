//! The check of a recovery drill: restored records against the old drives that an operator has at hand.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use host::cluster::SNAPSHOT_LIFE;
use keys::Keyring;
use kv::Kv;
use object_check::{Copies, ProblemKind, Severity, Subject};
use runtime::Runtime;
use runtime::disk::Disk;
use serde::Serialize;
use shards::check::DriveCheck;

use super::document::{Document, severity};
use super::drives::{self, DriveProgress};
use super::{identities, tables};

/// The most problems that a drill names.
const PROBLEMS_MAX: usize = 20;

/// The shards on old drives. Every byte of them has been verified.
pub(crate) struct OldShards(Copies);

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

impl OldShards {
    /// Reads the `drives` of `cluster`, and writes nothing to them. Blocks.
    ///
    /// # Errors
    /// When one is no drive of that cluster, or a server uses it.
    pub(crate) fn read(
        disk: &Arc<dyn Disk>,
        drives: &[PathBuf],
        cluster: &str,
        progress: &dyn Fn(DriveProgress<'_>),
    ) -> anyhow::Result<Self> {
        let mut checks: Vec<DriveCheck> = Vec::new();
        for path in drives {
            let shown = path.display();
            let check = DriveCheck::open(disk.clone(), path)
                .with_context(|| format!("{shown} cannot be read as an old drive"))?;
            let identity = check.identity();
            ensure!(identity.cluster == cluster, "{shown} is a drive of another cluster");
            let is_repeated = checks.iter().any(|known| known.identity().drive == identity.drive);
            ensure!(!is_repeated, "{shown} is drive {} for the second time", identity.drive);
            checks.push(check);
        }
        let mut copies = Copies::default();
        // Damage to an old drive matters only where it costs an object, which the records tell.
        let mut ignored = Document::default();
        for (index, (check, path)) in checks.iter().zip(drives).enumerate() {
            let drive = check.identity().drive;
            let report = |bytes, is_done| {
                progress(DriveProgress {
                    number: index + 1,
                    total: drives.len(),
                    path,
                    bytes,
                    is_done,
                })
            };
            copies.add_drive(drive);
            let mut observer =
                drives::Collector::new(drive, path, &mut copies, &mut ignored, &report, false);
            check.run(&mut observer);
            observer.finish();
        }
        Ok(Self(copies))
    }
}

/// Checks all records of `kv`. With `shards`, it calls `on_lost` for each version that they do not suffice for, at least once.
pub(crate) async fn check_restored(
    kv: &dyn Kv,
    keyrings: &[Keyring],
    runtime: &Runtime,
    shards: Option<OldShards>,
    on_lost: &mut (dyn FnMut(Subject) + Send),
) -> anyhow::Result<BackupContents> {
    let reader = kv.snapshot_for(SNAPSHOT_LIFE).await?;
    let sessions = kv.sessions().await?;
    let mut document = Document::default();
    let mut copies = shards.map(|shards| shards.0);
    let mut report = |problem: object_check::Problem| {
        let is_about_shards = problem.blob.is_some() || problem.drive.is_some();
        match problem.object.clone() {
            Some(version) if problem.kind == ProblemKind::ObjectLost && is_about_shards => {
                on_lost(version);
            }
            _ if is_about_shards => {}
            _ => document.problems.push(drives::of_record(problem)),
        }
    };
    let counts = object_check::check(&*reader, &sessions, copies.as_mut(), &mut report).await?;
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
