//! `undercroft recover`: the flags, the questions to the operator and the exit code. The work is in `control::metadata`.

mod drill_folder;
mod text;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use clap::Args;
use control::StorePlace;
use control::backups::FetchedBackup;
use control::metadata::{
    self, DoubtfulVersions, Drill, KeyringSources, Keyrings, LaterVersions, MissingVersion,
    RecoveryNote, RecoveryPlan, RecoveryStatus, RehearsalDepth,
};
use host::places::Mode;
use outbound::{OutboundClient, OutboundOptions};
use runtime::Runtime;
use runtime::disk::{Disk, RealDisk};
use serde::Serialize;

use self::drill_folder::DrillFolder;
use crate::backup_source::BackupSourceArgs;
use crate::fetched_backup::copy_dirs;
use crate::meta::confirmed;
use crate::output::{self, Render, WithText, print, progress};
use crate::pipes;
use crate::places::absolute;
use crate::store::{RequestScope, StoreArgs};

/// The most missing versions that `--json` names. The text names all.
const JSON_VERSIONS_MAX: usize = 10_000;

/// `recover`.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// Backup: a file, a directory, drive or bucket URL with backups, or - for standard input.
    ///
    /// Give it on the first machine while that is stopped. Once the cluster runs, repeat the command without it.
    #[arg(value_name = "BACKUP")]
    backup: Option<PathBuf>,
    /// Copy of the keyring that `key save` wrote. [default: that of --keyring, or of an old drive]
    #[arg(long, value_name = "FILE", requires = "backup")]
    saved_keyring: Option<PathBuf>,
    /// Keyring file, if `serve` uses --keyring.
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_KEYRING")]
    keyring: Option<PathBuf>,
    /// Only rehearse, in this spare directory.
    ///
    /// The drill reports what would come back. It reads the replication targets and writes nowhere else. It ignores the store of the settings.
    #[arg(long, value_name = "DIR", requires = "backup")]
    drill: Option<PathBuf>,
    /// Old drive for the drill to read; repeat it for each drive.
    #[arg(long = "old-drive", value_name = "DIR", requires = "drill")]
    old_drives: Vec<PathBuf>,
    /// Read only the headers and the last bytes of the objects at replication targets.
    ///
    /// Without it the drill downloads and verifies all that a recovery would.
    #[arg(long, requires = "drill", hide_short_help = true)]
    sample: bool,
    /// Do without the versions that only a target has, and that this site may have deleted.
    #[arg(long, conflicts_with = "no_fetch", hide_short_help = true)]
    skip_doubtful: bool,
    /// Do not fetch the versions from after the backup.
    ///
    /// The command then does not wait for the replication targets. Lost bytes are still refilled in the background.
    #[arg(long, conflicts_with = "drill")]
    no_fetch: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    source: BackupSourceArgs,
    #[command(flatten)]
    outbound: OutboundOptions,
    #[command(flatten)]
    store: StoreArgs,
}

/// A verified backup, and the keyrings that may open its records.
struct OpenedBackup {
    fetched: FetchedBackup,
    keyrings: Keyrings,
}

/// Prints each missing version at once, or keeps the first ones for the JSON document.
struct MissingList {
    is_json: bool,
    kept: Vec<MissingVersion>,
}

#[derive(Serialize)]
struct WithMissing<'a, R> {
    #[serde(flatten)]
    report: &'a R,
    missing: Vec<MissingVersion>,
}

impl MissingList {
    fn new(is_json: bool) -> Self {
        Self { is_json, kept: Vec::new() }
    }

    fn add(&mut self, version: MissingVersion) -> anyhow::Result<()> {
        if !self.is_json {
            return output::write(format!("missing: {version}\n").as_bytes());
        }
        if self.kept.len() < JSON_VERSIONS_MAX {
            self.kept.push(version);
        }
        Ok(())
    }

    fn end(self, report: &impl Render) -> anyhow::Result<()> {
        let mut text = String::new();
        report.render(&mut text)?;
        let reply = WithMissing { report, missing: self.kept };
        print(&WithText { reply: &reply, text }, self.is_json)
    }
}

impl RecoverArgs {
    /// Does the step that is due. Exits with 1 if something has not come back, or would not.
    ///
    /// # Errors
    /// With what happened, what was kept and what to do, for a person.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        crate::process::private_files();
        let executor = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .context("cannot start threads")?;
        let is_complete = executor.block_on(self.next_step())?;
        Ok(if is_complete { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    async fn next_step(&self) -> anyhow::Result<bool> {
        let Some(backup) = &self.backup else {
            let place = self.store.clone().resolve_running(RequestScope::Cluster)?;
            let status = metadata::recovery_status(&place).await?.context(
                "this machine is not running. Nothing was changed. To begin a recovery, name the backup. To finish one, \
                 start the machines first",
            )?;
            return self.finish(&place, &status).await;
        };
        if let Some(spare) = &self.drill {
            return self.rehearse(backup, spare).await;
        }
        let place = self.store.clone().resolve()?;
        // Only its content tells one stream from another, so a stream is read before all else.
        let piped = match pipes::is_dash(backup) {
            true => Some(self.open(&place, backup).await?),
            false => None,
        };
        let source = match &piped {
            Some(opened) => stream_name(&opened.fetched),
            None => source_name(backup)?,
        };
        let note = RecoveryNote::read(&place)?.filter(|note| note.source == source);
        match (metadata::recovery_status(&place).await?, note) {
            (Some(status), Some(_)) => self.finish(&place, &status).await,
            (Some(_), None) => bail!(
                "this machine is running. Nothing was changed. To finish a recovery, leave the backup out. To rehearse \
                 one, add --drill DIR"
            ),
            (None, Some(_)) => {
                eprintln!("{}", text::already_founded(&place, &self.store));
                Ok(true)
            }
            (None, None) => {
                let opened = match piped {
                    Some(opened) => opened,
                    None => self.open(&place, backup).await?,
                };
                self.found(&place, opened, source).await.map(|()| true)
            }
        }
    }

    fn keyring_sources(&self) -> anyhow::Result<KeyringSources> {
        let saved = self.saved_keyring.as_deref().map(absolute).transpose()?;
        let own = self.keyring.as_deref().map(absolute).transpose()?;
        Ok(KeyringSources { saved, own })
    }

    async fn open(&self, place: &StorePlace, backup: &Path) -> anyhow::Result<OpenedBackup> {
        let drives = match &place.mode {
            Mode::Serve { data, .. } => data.as_slice(),
            Mode::Dev { .. } => &[],
        };
        let keyrings = Keyrings::read(&*place.disk, &self.keyring_sources()?, drives)?;
        let dirs = copy_dirs(&place.meta);
        let fetched = self.source.fetch(backup, keyrings.first(), &dirs, &place.runtime).await?;
        Ok(OpenedBackup { fetched, keyrings })
    }

    async fn found(
        &self,
        place: &StorePlace,
        OpenedBackup { fetched, keyrings }: OpenedBackup,
        source: String,
    ) -> anyhow::Result<()> {
        let sources = self.keyring_sources()?;
        let plan = RecoveryPlan::new(place, fetched.path(), &sources, keyrings).await?;
        eprintln!("{}", plan.notice());
        plan.warnings.iter().for_each(|warning| eprintln!("{warning}"));
        if !self.yes && !confirmed("Recover?")? {
            bail!("nothing was changed");
        }
        let founded = plan.execute(self.store.node(), source, &progress).await?;
        let text = text::founded(&founded, &self.store, sources.own.as_deref());
        print(&WithText { reply: &founded, text }, self.json)
    }

    async fn finish(&self, place: &StorePlace, status: &RecoveryStatus) -> anyhow::Result<bool> {
        if !status.is_unreconciled {
            bail!(
                "there is no recovery to finish: the metadata was not restored, or has been reconciled since. Nothing was \
                 changed. `undercroft meta verify` lists damaged objects. For a drive that has turned up, first run \
                 `undercroft meta reconcile --hold-back`"
            );
        }
        eprintln!("{}", text::before_finishing(status, self.later_versions()));
        if !self.yes && !confirmed("Go on?")? {
            bail!("nothing was changed");
        }
        let mut missing = MissingList::new(self.json);
        let on_missing = &mut |version| missing.add(version);
        let recovered =
            metadata::finish_recovery(place, self.later_versions(), &progress, on_missing).await?;
        missing.end(&recovered)?;
        Ok(recovered.is_complete())
    }

    fn later_versions(&self) -> LaterVersions {
        if self.no_fetch {
            LaterVersions::Leave
        } else {
            LaterVersions::Fetch(self.doubtful_versions())
        }
    }

    fn doubtful_versions(&self) -> DoubtfulVersions {
        if self.skip_doubtful { DoubtfulVersions::Skip } else { DoubtfulVersions::Report }
    }

    async fn rehearse(&self, backup: &Path, spare: &Path) -> anyhow::Result<bool> {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let runtime = Runtime::real();
        let spare = absolute(spare)?;
        Drill::check_spare(&disk, &spare)?;
        let keyrings = Keyrings::read(&*disk, &self.keyring_sources()?, &self.old_drives)?;
        let dirs = std::slice::from_ref(&spare);
        let fetched = self.source.fetch(backup, keyrings.first(), dirs, &runtime).await?;
        let store = DrillFolder::create(&spare)?;
        let drill = Drill {
            file: fetched.path(),
            spare: store.path(),
            old_drives: &self.old_drives,
            depth: if self.sample { RehearsalDepth::Sample } else { RehearsalDepth::Whole },
            doubtful: self.doubtful_versions(),
            outbound: OutboundClient::new(&self.outbound, &*disk, runtime.clock.clone())?,
            disk,
            runtime,
        };
        let mut missing = MissingList::new(self.json);
        let report = drill.run(keyrings, &progress, &mut |version| missing.add(version)).await?;
        missing.end(&report)?;
        Ok(report.is_complete())
    }
}

fn stream_name(backup: &FetchedBackup) -> String {
    let header = &backup.summary.header;
    format!("{}: cluster {}, made at {} ms", backup.origin, header.cluster, header.made_at.0)
}

/// The backup in one spelling, wherever the command runs.
fn source_name(backup: &Path) -> anyhow::Result<String> {
    let text = backup.to_string_lossy();
    if text.contains("://") {
        return Ok(text.into_owned());
    }
    Ok(absolute(backup)?.display().to_string())
}
