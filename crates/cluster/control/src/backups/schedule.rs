//! The worker that writes the backups of one schedule, and deletes the oldest.
//!
//! Every machine with a schedule runs it, so the backups do not depend on the upkeep lease. The wall clock gives the
//! age of the newest backup once, at the start; from then on the monotonic clock counts.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use kv::KvError;
use outbound::OutboundClient;
use runtime::{Progress, Worker};
use types::UnixMillis;

use super::directory::BackupDirectory;
use super::drives::{DriveFolders, DriveView, NoRoom};
use super::last::{self, NextBackup, Promise};
use super::name::BackupName;
use super::remote::RemoteFolder;
use super::state::{BackupDestination, DriveBackups, KnownBackup, RoundFailure, ScheduleState};
use super::writer::BackupWriter;
use crate::handles::Control;
use crate::hold_clock::HoldClock;

pub(super) const WORKER: &str = "backup";
/// The longest time between two rounds, and the pause after a failure.
const LOOK: Duration = Duration::from_secs(300);
/// The pause after a lack of room, which rarely passes soon. Each attempt reads all records.
const NO_ROOM_PAUSE: Duration = Duration::from_secs(3600);
/// The pause while another machine has the directory's lock.
const LOCKED_PAUSE: Duration = Duration::from_secs(1);
/// The pause while another machine writes into the bucket.
const BUSY_PAUSE: Duration = Duration::from_secs(10);

/// The backups of one cluster at a destination, as one round has listed them.
#[async_trait::async_trait]
pub(super) trait BackupFolder: Send + Sync {
    /// The whole backups, the oldest first.
    fn backups(&self) -> &[BackupName];

    /// The path or URL of one of them.
    fn location(&self, name: &BackupName) -> String;

    /// The date of one of them; `None` if it must not postpone the next backup.
    async fn made_at(&self, name: &BackupName) -> Option<UnixMillis>;

    /// Removes what an interrupted write or deletion has left.
    async fn remove_leftovers(&self) -> anyhow::Result<()>;

    /// Writes a backup and verifies it.
    async fn write(&self, order: BackupOrder) -> anyhow::Result<Written>;

    /// Deletes a backup, and ends its hold.
    async fn delete(&self, name: &BackupName) -> anyhow::Result<()>;
}

/// The next backup.
#[derive(Clone, Copy)]
pub(super) struct BackupOrder {
    pub(super) number: u32,
    pub(super) now: UnixMillis,
    /// Set if an operator asked for it.
    pub(super) is_asked: bool,
}

/// The result of [`BackupFolder::write`].
pub(super) enum Written {
    Backup(KnownBackup),
    /// The newest backup has the same records.
    Unchanged,
    /// Another machine writes this backup.
    ByAnother,
}

/// The worker of one schedule.
pub struct BackupWorker {
    pub(super) writer: BackupWriter,
    pub(super) outbound: OutboundClient,
    pub(super) machine: String,
    pub(super) drives: Box<dyn Fn() -> DriveView + Send + Sync>,
    /// The drives at the last round that listed them.
    pub(super) listed_drives: Option<DriveView>,
    pub(super) state: Option<Arc<ScheduleState>>,
    /// Set on a machine that promises no backups, so that the cluster stops expecting them.
    pub(super) withdraws: bool,
}

impl BackupWorker {
    /// The worker for this machine's directory or drives, which exists also without a schedule, and that for its bucket.
    pub fn all(control: &Control) -> Vec<Self> {
        let local = control.backups.iter().find(|state| !state.is_in_bucket());
        let remote = control.backups.iter().filter(|state| state.is_in_bucket());
        let states = [local].into_iter().chain(remote.map(Some));
        states.map(|state| Self::new(control, state.cloned())).collect()
    }

    fn new(control: &Control, state: Option<Arc<ScheduleState>>) -> Self {
        let writer = BackupWriter {
            kv: control.kv.clone(),
            batch_ids: control.writer.clone(),
            hold_clock: Arc::new(HoldClock::of(control)),
            runtime: control.runtime.clone(),
            disk: control.store.disk.clone(),
            keychain: control.keyring.keychain.clone(),
            cluster: control.store.cluster.clone(),
        };
        let engine = control.engine.clone();
        let files = control.keyring.files.clone();
        let home = control.store.dir.clone();
        let drives = move || DriveView::new(files.drive_dirs(), home.clone(), &engine.layout());
        Self {
            writer,
            outbound: control.outbound.clone(),
            machine: control.owner.label("backup"),
            drives: Box::new(drives),
            listed_drives: None,
            state,
            withdraws: control.backups.iter().all(|state| state.is_on_drives()),
        }
    }

    /// Returns the pause until the next round.
    async fn round(&mut self, state: &ScheduleState) -> anyhow::Result<Duration> {
        match &state.schedule.destination {
            BackupDestination::Directory(path) => {
                let dir = BackupDirectory::open(self.writer.clone(), path.clone()).await;
                let Some(dir) = dir.context("cannot open the directory")? else {
                    return Ok(LOCKED_PAUSE);
                };
                let tended = self.tend(state, &dir).await;
                dir.close().await?;
                tended
            }
            BackupDestination::Bucket(url, key) => {
                let folder = RemoteFolder::open(&self.writer, url, key, &self.outbound).await?;
                self.tend(state, &folder).await
            }
            BackupDestination::Drives(settings) => self.round_on_drives(state, *settings).await,
        }
    }

    /// Touches the drives only when a backup is due or they have changed, so that idle disks stay idle.
    async fn round_on_drives(
        &mut self,
        state: &ScheduleState,
        settings: DriveBackups,
    ) -> anyhow::Result<Duration> {
        let view = (self.drives)();
        let now = self.writer.runtime.clock.monotonic();
        let is_due = state.is_active() && state.is_due(now);
        if !is_due && self.listed_drives.as_ref() == Some(&view) {
            return Ok(self.pause(state));
        }
        self.listed_drives = None;
        let folders = DriveFolders::open(&self.writer, &view, settings).await;
        let was_active = state.is_active();
        state.progress().is_resting = !folders.is_in_charge();
        let known = state.progress().newest.as_ref().map(|newest| newest.name.clone());
        // The newest backup may have left with its drive.
        if !was_active || known.is_some_and(|name| !folders.backups().contains(&name)) {
            state.note(None, now);
        }
        let pause = self.tend(state, &folders).await?;
        self.listed_drives = Some(view);
        Ok(pause)
    }

    async fn tend(
        &self,
        state: &ScheduleState,
        folder: &dyn BackupFolder,
    ) -> anyhow::Result<Duration> {
        let clock = &self.writer.runtime.clock;
        let backups = folder.backups();
        state.progress().oldest = backups.iter().map(|name| name.made_at).min();
        // A file that cannot be deleted must not stop new backups, so its error comes last.
        let cleaned = folder.remove_leftovers().await;
        if !state.is_on_drives() {
            for name in backups {
                self.writer.renew_hold(name).await?;
            }
        }
        self.notice_newest(state, folder).await;
        if !state.is_active() || !state.is_due(clock.monotonic()) {
            // The failure stays in health while the backups, and the data that they hold, pile up.
            let displacing = state.progress().displacing.clone();
            if let Some(verified) = displacing.filter(|name| backups.contains(name)) {
                self.delete_surplus(state, folder, &verified).await?;
            }
            return cleaned.map(|()| self.pause(state));
        }
        let last = state.newest_number().max(backups.last().map(|name| name.number));
        let number = last.unwrap_or(0).saturating_add(1);
        let is_asked = state.progress().is_asked;
        match folder.write(BackupOrder { number, now: clock.now(), is_asked }).await? {
            Written::ByAnother => return Ok(BUSY_PAUSE.min(state.schedule.every)),
            Written::Unchanged => state.progress().due = clock.monotonic() + state.schedule.every,
            Written::Backup(backup) => {
                state.progress().is_asked &= !is_asked;
                let name = backup.name.clone();
                self.record(state, backup).await?;
                self.delete_surplus(state, folder, &name).await?;
            }
        }
        cleaned.map(|()| self.pause(state))
    }

    fn pause(&self, state: &ScheduleState) -> Duration {
        if !state.is_active() {
            return LOOK;
        }
        state.progress().due.saturating_sub(self.writer.runtime.clock.monotonic()).min(LOOK)
    }

    /// Counts the backup of an earlier process or of another machine.
    async fn notice_newest(&self, state: &ScheduleState, folder: &dyn BackupFolder) {
        let clock = &self.writer.runtime.clock;
        let known = state.newest_number();
        let newer = folder.backups().last().filter(|name| Some(name.number) > known);
        let Some(name) = newer.cloned() else { return };
        let Some(made_at) = folder.made_at(&name).await else { return };
        // A backup from the future postpones nothing for longer than one interval.
        let age_ms = if known.is_none() { clock.now().0.abs_diff(made_at.0) } else { 0 };
        let left = state.schedule.every.saturating_sub(Duration::from_millis(age_ms));
        let location = folder.location(&name);
        state.note(Some(KnownBackup { name, location, made_at }), clock.monotonic() + left);
    }

    async fn record(&self, state: &ScheduleState, backup: KnownBackup) -> Result<(), KvError> {
        let writer = &self.writer;
        let every = state.schedule.every;
        tracing::info!(file = %backup.location, "wrote a backup of the metadata");
        state.note(Some(backup.clone()), writer.runtime.clock.monotonic() + every);
        state.progress().oldest.get_or_insert(backup.name.made_at);
        let promise = if state.is_on_drives() {
            Promise::Unchanged
        } else {
            let overdue_at_ms = writer.after(every + state.grace());
            Promise::Made(NextBackup { machine: self.machine.clone(), overdue_at_ms })
        };
        match last::recording(&*writer.kv, backup.location, backup.made_at, promise).await? {
            Some(batch) => writer.commit(batch).await,
            None => Ok(()),
        }
    }

    /// Only a backup that this process has `verified` displaces older ones.
    async fn delete_surplus(
        &self,
        state: &ScheduleState,
        folder: &dyn BackupFolder,
        verified: &BackupName,
    ) -> anyhow::Result<()> {
        let backups = folder.backups();
        let older = backups.iter().filter(|name| name.number < verified.number).count();
        let mut surplus = (older + 1).saturating_sub(state.schedule.keep);
        state.progress().displacing = Some(verified.clone());
        if surplus > 0 && !self.writer.is_reconciled().await? {
            tracing::info!("older backups stay until `undercroft meta reconcile` ends the restore");
            surplus = 0;
        }
        for name in backups.iter().take(surplus) {
            folder.delete(name).await?;
        }
        let kept = backups.iter().skip(surplus).chain([verified]);
        let mut progress = state.progress();
        progress.oldest = kept.map(|name| name.made_at).min();
        progress.displacing = None;
        Ok(())
    }

    async fn withdraw(&self) -> Result<(), KvError> {
        match last::withdrawal(&*self.writer.kv, &self.machine).await? {
            Some(batch) => self.writer.commit(batch).await,
            None => Ok(()),
        }
    }

    async fn follow(&mut self, state: &ScheduleState) -> Result<Duration, String> {
        let clock = self.writer.runtime.clock.clone();
        let retry_at = state.progress().failure.as_ref().map(|failure| failure.retry_at);
        let waiting = retry_at.unwrap_or_default().saturating_sub(clock.monotonic());
        if !waiting.is_zero() {
            return Ok(waiting);
        }
        let result = self.round(state).await;
        state.progress().failure = result.as_ref().err().map(|error| {
            let lacks_room = NoRoom::is_cause_of(error);
            let pause = if lacks_room { NO_ROOM_PAUSE } else { LOOK };
            let retry_at = clock.monotonic() + pause.min(state.schedule.every);
            RoundFailure { error: format!("{error:#}"), retry_at, lacks_room }
        });
        result.map_err(|error| format!("{error:#}"))
    }
}

#[async_trait::async_trait]
impl Worker for BackupWorker {
    fn name(&self) -> &'static str {
        self.state.as_ref().map_or(WORKER, |state| state.worker_name())
    }

    fn about(&self) -> &'static str {
        if self.state.as_ref().is_some_and(|state| state.is_in_bucket()) {
            "Writes encrypted backups of the metadata to --backup-to, and deletes the oldest."
        } else {
            "Writes backups of the metadata onto the drives or into --backup-dir, and deletes the oldest."
        }
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let pause = match self.state.clone() {
            Some(state) => self.follow(&state).await?,
            None => LOOK,
        };
        if self.withdraws {
            self.withdraw().await.map_err(|error| error.to_string())?;
        }
        Ok(Progress::Idle(pause))
    }

    /// Retries at once, but writes no extra backup: the route needs no token, and each backup displaces an older one.
    fn round_asked(&mut self) {
        if let Some(state) = &self.state
            && let Some(failure) = &mut state.progress().failure
        {
            failure.retry_at = Duration::ZERO;
        }
    }
}
