//! A rehearsal of a recovery, in a spare directory.
//!
//! It restores the backup into a store of its own, and starts an engine without drives, workers or peers on it. So nothing
//! can reach the living cluster or its database, and only this file's reads reach a target.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use bucket_keys::KeySources;
use feed::{FeedStore, FeedTuning};
use host::cluster::{CLOSE_DEADLINE, Found, Remake, Target, look_at};
use host::places::Mode;
use keys::Keyring;
use kv::{Kv, control};
use net::LocalTransport;
use object_check::Subject;
use objects::{Engine, EngineConfig, LostVersion, UpkeepOptions};
use outbound::OutboundClient;
use replication::{Replication, TargetReader};
use runtime::disk::Disk;
use runtime::{Runtime, Throttle};
use serde::Serialize;
use tenancy::Gate;
use types::UnixMillis;

use super::backup::BackupFile;
use super::keyring::Keyrings;
use super::lost::{MissingVersion, OnMissing};
use super::plan::fill;
use crate::check::{BackupContents, DriveProgress, OldShards, check_restored};
use crate::metadata::outbound as targets;
use crate::operation::Progress;

/// The engine moves no bytes.
const ENGINE_MEMORY_BYTES: usize = 64 << 20;
/// Versions that the targets are asked for at once.
const AT_ONCE: usize = 16;

/// A rehearsal.
pub struct Drill<'a> {
    /// The plain backup.
    pub file: &'a Path,
    /// An empty directory for the restored store. The caller removes it.
    pub spare: &'a Path,
    /// Drives of the former cluster, which are only read.
    pub old_drives: &'a [PathBuf],
    /// The way to the replication targets.
    pub outbound: OutboundClient,
    /// The disk of these directories.
    pub disk: Arc<dyn Disk>,
    /// Clock and entropy.
    pub runtime: Runtime,
}

/// What a recovery would bring back.
#[derive(Debug, Default, Serialize)]
pub struct DrillReport {
    /// The cluster's id.
    pub cluster: String,
    /// When the backup was made.
    pub made_at_ms: Option<UnixMillis>,
    /// Its tables and buckets.
    #[serde(flatten)]
    pub contents: BackupContents,
    /// Its tenants.
    pub tenants: usize,
    /// Its users, groups, roles, policies and providers.
    pub identities: usize,
    /// Its access keys, apart from root's.
    pub access_keys: usize,
    /// Whether it has root's access keys.
    pub has_root_keys: bool,
    /// Versions whose shards on the old drives suffice.
    pub from_old_drives: u64,
    /// Other versions that a target holds.
    pub from_targets: u64,
    /// Versions and delete markers from after the backup that targets hold.
    pub later_versions: u64,
    /// Versions that neither has, as far as could be found out.
    pub missing_versions: u64,
    /// Their size.
    pub missing_bytes: u64,
    /// Targets that could not be read, with the reason.
    pub obstacles: Vec<String>,
    /// The outside addresses to which the recovered cluster would send data.
    pub targets: Vec<String>,
}

impl DrillReport {
    /// Whether everything would return.
    pub fn is_complete(&self) -> bool {
        self.missing_versions == 0 && self.obstacles.is_empty() && self.contents.problems.is_empty()
    }
}

/// A target that has answered so far.
struct AskedTarget {
    title: String,
    bucket: String,
    reader: TargetReader,
}

/// A version, as both the check and the engine name it.
#[derive(PartialEq, Eq, Hash)]
struct VersionAddress {
    bucket: String,
    key: String,
    version: String,
}

impl Drill<'_> {
    /// Refuses a place for the spare directory that is, or lies in, a drive.
    ///
    /// # Errors
    /// Names the drive.
    pub fn check_spare(disk: &Arc<dyn Disk>, dir: &Path) -> anyhow::Result<()> {
        match dir.ancestors().find(|dir| matches!(look_at(disk, dir), Found::Drive(_))) {
            Some(drive) => {
                bail!("{} is a drive: give --drill a spare directory elsewhere", drive.display())
            }
            None => Ok(()),
        }
    }

    /// Rehearses, and tells `on_missing` of each version that would not return.
    ///
    /// # Errors
    /// When the backup, the keyring or an old drive cannot be used.
    pub async fn run(
        &self,
        keyrings: Keyrings,
        progress: &Progress,
        on_missing: OnMissing<'_>,
    ) -> anyhow::Result<DrillReport> {
        let backup = BackupFile::verify(&*self.disk, self.file)?;
        let keyring = keyrings.of(&backup, &self.runtime).await?;
        let record = backup.cluster_record()?;
        let mut report = DrillReport {
            cluster: backup.cluster().to_owned(),
            made_at_ms: Some(backup.summary.header.made_at),
            tenants: backup.records(control::TENANT)?.len(),
            identities: backup.records(control::IDENTITY)?.len(),
            access_keys: backup.records(control::ACCESS_KEY)?.len(),
            has_root_keys: keyring.as_ref().is_some_and(|found| found.root_keys(&record).is_some()),
            targets: targets::in_backup(&*self.disk, self.file)?,
            ..DrillReport::default()
        };
        let shards = self.read_old_drives(backup.cluster(), progress)?;

        let mode = Mode::Serve { data: Vec::new(), accept_empty: Vec::new() };
        let remake = Remake::begin(&self.disk, &mode, self.spare)?;
        let target = Target::Local { places: Vec::new(), wanted: 1, is_shared: false };
        let store = remake.make(backup.cluster(), target, &self.runtime).await?;
        let kv = store.kv();
        let keyring = keyring.map(|found| found.keyring);
        let rehearsed = async {
            fill(&*self.disk, &self.runtime, &backup, &kv, progress).await?;
            let unreadable =
                self.check(&*kv, keyring.as_slice(), shards, progress, &mut report).await?;
            let engine = self.start_engine(&kv, &backup, keyring).await?;
            let asked =
                self.ask_targets(&engine, &kv, unreadable, progress, on_missing, &mut report).await;
            engine.stop().await;
            asked
        }
        .await;
        let closed = store.close(CLOSE_DEADLINE).await;
        rehearsed?;
        closed?;
        Ok(report)
    }

    fn read_old_drives(
        &self,
        cluster: &str,
        progress: &Progress,
    ) -> anyhow::Result<Option<OldShards>> {
        if self.old_drives.is_empty() {
            return Ok(None);
        }
        let report = |read: DriveProgress<'_>| {
            progress(&format!(
                "old drive {} of {}: {} bytes read",
                read.number, read.total, read.bytes
            ));
        };
        let read = || OldShards::read(&self.disk, self.old_drives, cluster, &report);
        runtime::off_the_runtime(read).map(Some)
    }

    /// Checks the records. Returns the versions that the old drives lack; `None` without old drives.
    async fn check(
        &self,
        kv: &dyn Kv,
        keyrings: &[Keyring],
        shards: Option<OldShards>,
        progress: &Progress,
        report: &mut DrillReport,
    ) -> anyhow::Result<Option<HashSet<VersionAddress>>> {
        progress("checking the records");
        let mut unreadable = shards.is_some().then(HashSet::new);
        let mut on_lost = |Subject { bucket, key, version }| {
            let version = version.unwrap_or_else(|| "null".to_owned());
            if let Some(unreadable) = &mut unreadable {
                unreadable.insert(VersionAddress { bucket, key, version });
            }
        };
        report.contents = check_restored(kv, keyrings, &self.runtime, shards, &mut on_lost).await?;
        Ok(unreadable)
    }

    /// An engine for which every drive is away, so that it lists each version that needs shards.
    async fn start_engine(
        &self,
        kv: &Arc<dyn Kv>,
        backup: &BackupFile<'_>,
        keyring: Option<Keyring>,
    ) -> anyhow::Result<Engine> {
        let layout = backup.layout()?;
        let config = EngineConfig {
            kv: kv.clone(),
            carrier: Arc::new(LocalTransport::new(HashMap::new())),
            geometry: objects::default_geometry(&layout),
            layout,
            runtime: self.runtime.clone(),
            region: String::new(),
            label: "recovery drill".to_owned(),
            memory_budget_bytes: ENGINE_MEMORY_BYTES,
            cache_bytes: 0,
            throttle: Arc::new(Throttle::new(self.runtime.clock.clone(), 1.0)),
            keys: KeySources { keyring, service: None },
            upkeep: UpkeepOptions::default(),
        };
        Engine::start(config).await.context("the restored records cannot be opened")
    }

    async fn ask_targets(
        &self,
        engine: &Engine,
        kv: &Arc<dyn Kv>,
        unreadable: Option<HashSet<VersionAddress>>,
        progress: &Progress,
        on_missing: OnMissing<'_>,
        report: &mut DrillReport,
    ) -> anyhow::Result<()> {
        let mut targets = self.open_targets(engine, kv, progress, report).await?;
        let mut from = None;
        loop {
            let page = engine.lost_versions(None, from.as_deref()).await?;
            let (on_drives, wanted): (Vec<_>, Vec<_>) =
                page.versions.into_iter().partition(|version| {
                    unreadable
                        .as_ref()
                        .is_some_and(|all| !all.contains(&VersionAddress::of(version)))
                });
            report.from_old_drives += on_drives.len() as u64;
            for versions in wanted.chunks(AT_ONCE) {
                let are_held = find_at_targets(&mut targets, versions, &mut report.obstacles).await;
                for (version, is_held) in versions.iter().zip(are_held) {
                    if is_held {
                        report.from_targets += 1;
                    } else {
                        report.missing_versions += 1;
                        report.missing_bytes += version.len;
                        on_missing(MissingVersion::from(version))?;
                    }
                }
            }
            if !wanted.is_empty() {
                progress(&format!("{} versions found at targets", report.from_targets));
            }
            from = page.next;
            if from.is_none() {
                return Ok(());
            }
        }
    }

    /// The targets that answer. Counts their later versions.
    async fn open_targets(
        &self,
        engine: &Engine,
        kv: &Arc<dyn Kv>,
        progress: &Progress,
        report: &mut DrillReport,
    ) -> anyhow::Result<Vec<AskedTarget>> {
        let ids = engine.clone();
        let replication = Replication {
            feeds: FeedStore {
                kv: kv.clone(),
                writer: Arc::new(move || ids.next_batch_id()),
                runtime: self.runtime.clone(),
                tuning: FeedTuning::STANDARD,
            },
            engine: engine.clone(),
            gate: Gate::new(kv.clone()),
            keychain: engine.bucket_keys().keychain().clone(),
            outbound: self.outbound.clone(),
        };
        let mut targets = Vec::new();
        for link in replication.links().await?.iter().filter(|link| link.progress.is_some()) {
            let title = format!("bucket {}, target {}", link.target.bucket, link.target.name);
            progress(&format!("{title}: looking for versions from after the backup"));
            let opened = async {
                let reader = replication.read_target(link).await?;
                report.later_versions += reader.count_later().await?;
                anyhow::Ok(reader)
            };
            match opened.await {
                Ok(reader) => {
                    targets.push(AskedTarget { title, bucket: link.target.bucket.clone(), reader });
                }
                Err(error) => report.obstacles.push(format!("{title} cannot be read: {error:#}")),
            }
        }
        Ok(targets)
    }
}

impl VersionAddress {
    fn of(version: &LostVersion) -> Self {
        Self {
            bucket: version.bucket.clone(),
            key: version.key.clone(),
            version: version.name.to_string(),
        }
    }
}

/// For each version, whether a target holds it. A target that fails is not asked again, and becomes an obstacle.
async fn find_at_targets(
    targets: &mut Vec<AskedTarget>,
    versions: &[LostVersion],
    obstacles: &mut Vec<String>,
) -> Vec<bool> {
    let mut are_held = vec![false; versions.len()];
    for target in std::mem::take(targets) {
        let ask = async |(version, is_held): (&LostVersion, &bool)| {
            if *is_held || version.bucket != target.bucket {
                return Ok(*is_held);
            }
            target.reader.holds(version).await
        };
        match futures::future::try_join_all(versions.iter().zip(&are_held).map(ask)).await {
            Ok(answers) => {
                are_held = answers;
                targets.push(target);
            }
            Err(error) => obstacles.push(format!("{} cannot be read: {error}", target.title)),
        }
    }
    are_held
}
