//! A rehearsal of a recovery, in a spare directory.
//!
//! It restores the backup into a store of its own, and starts an engine without workers or peers on it. So nothing can reach
//! the living cluster or its database. The engine searches the old drives, and replication reads the targets, each by the
//! steps of a real recovery.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use bucket_keys::KeySources;
use feed::{FeedStore, FeedTuning};
use host::cluster::{CLOSE_DEADLINE, Found, Remake, Target, look_at};
use host::places::Mode;
use keys::Keyring;
use kv::{Kv, control};
use objects::{Engine, EngineConfig, LostVersion, UpkeepOptions};
use outbound::OutboundClient;
use replication::{LinkRehearsal, RehearsalDepth, RehearsedRefill, Replication};
use runtime::disk::Disk;
use runtime::{Runtime, Throttle};
use serde::Serialize;
use tenancy::Gate;
use types::UnixMillis;

use super::backup::BackupFile;
use super::finish::{DoubtfulVersions, UNASKED_TARGET, unfetched_versions};
use super::keyring::Keyrings;
use super::lost::{MissingVersion, OnMissing};
use super::old_drives::OldDrives;
use super::pair::OtherSiteOfPair;
use super::plan::fill;
use crate::buckets::link_recovery::LinkCheckResult;
use crate::check::{BackupContents, check_restored};
use crate::metadata::outbound as targets;
use crate::operation::Progress;

/// The engine moves no bytes.
const ENGINE_MEMORY_BYTES: usize = 64 << 20;
/// Versions that the targets are asked for at once.
const AT_ONCE: usize = 16;
/// The most versions whose unknown fate the report explains.
const DOUBTS_MAX: usize = 20;

/// A rehearsal.
pub struct Drill<'a> {
    /// The plain backup.
    pub file: &'a Path,
    /// An empty directory for the restored store. The caller removes it.
    pub spare: &'a Path,
    /// Drives of the former cluster, which are only read.
    pub old_drives: &'a [PathBuf],
    /// How much it reads of the targets' bytes.
    pub depth: RehearsalDepth,
    /// Whether versions that this site may have deleted make it incomplete.
    pub doubtful: DoubtfulVersions,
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
    /// Other versions whose bytes a target has supplied.
    pub from_targets: u64,
    /// Versions and delete markers from after the backup that targets have supplied.
    pub later_versions: u64,
    /// Versions that neither has, as far as could be found out.
    pub missing_versions: u64,
    /// Their size.
    pub missing_bytes: u64,
    /// Targets and versions that could not be read, with the reason.
    pub obstacles: Vec<String>,
    /// The outside addresses to which the recovered cluster would send data.
    pub targets: Vec<String>,
    /// Whether only samples of the targets' bytes were read.
    pub is_sample: bool,
    /// Set if the cluster was paired. The drill does not ask that site.
    pub other_site: Option<OtherSiteOfPair>,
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
    rehearsal: LinkRehearsal,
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
            is_sample: self.depth == RehearsalDepth::Sample,
            other_site: backup.other_site()?,
            ..DrillReport::default()
        };
        let read = || OldDrives::read(&self.disk, self.old_drives, backup.cluster(), progress);
        let old_drives = runtime::off_the_runtime(read)?;

        let mode = Mode::Serve { data: Vec::new(), accept_empty: Vec::new() };
        let remake = Remake::begin(&self.disk, &mode, self.spare)?;
        let target = Target::Local { places: Vec::new(), wanted: 1, is_shared: false };
        let store = remake.make(backup.cluster(), target, &self.runtime).await?;
        let kv = store.kv();
        let keyring = keyring.map(|found| found.keyring);
        let rehearsed = async {
            fill(&*self.disk, &self.runtime, &backup, &kv, progress).await?;
            progress("checking the records");
            report.contents = check_restored(&*kv, keyring.as_slice(), &self.runtime).await?;
            let engine = self.start_engine(&kv, &backup, old_drives, keyring).await?;
            let asked = self.find_versions(&engine, &kv, progress, on_missing, &mut report).await;
            engine.stop().await;
            asked
        }
        .await;
        let closed = store.close(CLOSE_DEADLINE).await;
        rehearsed?;
        closed?;
        Ok(report)
    }

    /// An engine that is in the search for shards which follows each restore.
    async fn start_engine(
        &self,
        kv: &Arc<dyn Kv>,
        backup: &BackupFile<'_>,
        old_drives: OldDrives,
        keyring: Option<Keyring>,
    ) -> anyhow::Result<Engine> {
        let layout = old_drives.join(backup.layout()?)?;
        let config = EngineConfig {
            kv: kv.clone(),
            carrier: Arc::new(old_drives),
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
        let engine =
            Engine::start(config).await.context("the restored records cannot be opened")?;
        engine.set_adopting(true);
        Ok(engine)
    }

    async fn find_versions(
        &self,
        engine: &Engine,
        kv: &Arc<dyn Kv>,
        progress: &Progress,
        on_missing: OnMissing<'_>,
        report: &mut DrillReport,
    ) -> anyhow::Result<()> {
        let mut targets = self.open_targets(engine, kv, progress, report).await?;
        let mut from = None;
        loop {
            let page = engine.lost_versions(None, from.as_deref()).await?;
            report.from_old_drives += page.readable;
            for versions in page.versions.chunks(AT_ONCE) {
                let are_read = read_at_targets(&mut targets, versions, &mut report.obstacles).await;
                for (version, is_read) in versions.iter().zip(are_read) {
                    if is_read {
                        report.from_targets += 1;
                    } else {
                        report.missing_versions += 1;
                        report.missing_bytes += version.len;
                        on_missing(MissingVersion::from(version))?;
                    }
                }
            }
            if !page.versions.is_empty() {
                progress(&format!("{} versions found at targets", report.from_targets));
            }
            from = page.next;
            if from.is_none() {
                return Ok(());
            }
        }
    }

    /// The targets that answer. Reads their later versions.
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
        for link in &replication.links().await? {
            let title = format!("bucket {}, target {}", link.target.bucket, link.target.name);
            if link.progress.is_none() {
                let is_reported = self.doubtful == DoubtfulVersions::Report;
                report.obstacles.extend(is_reported.then(|| format!("{title}: {UNASKED_TARGET}")));
                continue;
            }
            progress(&format!("{title}: looking for versions from after the backup"));
            let opened = async {
                let rehearsal = replication.rehearse(link, self.depth).await?;
                let pass = LinkCheckResult::new(&rehearsal.fetch().await?);
                report.later_versions += pass.fetched;
                let unfetched = unfetched_versions(&pass, self.doubtful);
                report.obstacles.extend(unfetched.iter().map(|what| format!("{title}: {what}")));
                anyhow::Ok(rehearsal)
            };
            match opened.await {
                Ok(rehearsal) => {
                    let bucket = link.target.bucket.clone();
                    targets.push(AskedTarget { title, bucket, rehearsal });
                }
                Err(error) => report.obstacles.push(format!("{title} cannot be read: {error:#}")),
            }
        }
        Ok(targets)
    }
}

/// For each version, whether a target has supplied its bytes. A target that fails is not asked again, and becomes an
/// obstacle.
async fn read_at_targets(
    targets: &mut Vec<AskedTarget>,
    versions: &[LostVersion],
    obstacles: &mut Vec<String>,
) -> Vec<bool> {
    let mut are_read = vec![false; versions.len()];
    let mut doubts = vec![None; versions.len()];
    for target in std::mem::take(targets) {
        let is_wanted = |at: &usize| !are_read[*at] && versions[*at].bucket == target.bucket;
        let wanted = Vec::from_iter((0..versions.len()).filter(is_wanted));
        let refills = wanted.iter().map(|at| target.rehearsal.refill(&versions[*at]));
        let answers = match futures::future::try_join_all(refills).await {
            Ok(answers) => answers,
            Err(error) => {
                obstacles.push(format!("{} cannot be read: {error}", target.title));
                continue;
            }
        };
        for (at, answer) in wanted.into_iter().zip(answers) {
            match answer {
                RehearsedRefill::Readable(_) => are_read[at] = true,
                RehearsedRefill::Lost => {}
                RehearsedRefill::Unknown(cause) => {
                    let key = &versions[at].key;
                    doubts[at] =
                        Some(format!("{} has not supplied {key:?}: {cause}", target.title));
                }
            }
        }
        targets.push(target);
    }
    let open = doubts.into_iter().zip(&are_read).filter(|(_, is_read)| !**is_read);
    let room = DOUBTS_MAX.saturating_sub(obstacles.len());
    obstacles.extend(open.filter_map(|(doubt, _)| doubt).take(room));
    are_read
}
