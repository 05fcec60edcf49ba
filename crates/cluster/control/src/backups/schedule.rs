//! The worker that writes backups into a directory, and deletes the oldest.
//!
//! Every machine with a schedule runs it, so the backups do not depend on the upkeep lease. The wall clock gives the
//! age of the newest file once, at the start; from then on the monotonic clock counts.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use kv::lease::BatchIds;
use kv::{Batch, Kv, KvError, Write, commit_known};
use object_records::Record as _;
use object_records::hold::{self, Hold};
use runtime::disk::Disk;
use runtime::{Progress, Runtime, Worker};
use types::UnixMillis;
use types::units::TimeSpan;

use super::directory::{BackupDirectory, ScheduledFile};
use super::last::{self, NextBackup};
use super::operations::ScheduleInfo;
use crate::handles::Control;

pub(super) const WORKER: &str = "backup";
const DAY: Duration = Duration::from_secs(24 * 3600);
/// A hold ends so long after its last renewal, so that a lost machine or a removed file does not keep data for good.
const HOLD_TERM: Duration = Duration::from_secs(8 * 24 * 3600);
/// The longest time between two looks at the directory, and the pause after a failure.
const LOOK: Duration = Duration::from_secs(300);
/// The pause while another machine has the directory's lock.
const BUSY_PAUSE: Duration = Duration::from_secs(1);
/// A backup may be one interval late, within these limits, before it is overdue.
const GRACE_MIN: Duration = Duration::from_secs(60);
const GRACE_MAX: Duration = Duration::from_secs(2 * 3600);

/// The settings of scheduled backups.
#[derive(Clone, Debug)]
pub struct BackupSchedule {
    /// The directory, as an absolute path.
    pub dir: PathBuf,
    /// The time between two backups.
    pub every: Duration,
    /// The number of backups to keep, at least 1.
    pub keep: usize,
}

/// The worker.
pub struct BackupWorker {
    pub(super) kv: Arc<dyn Kv>,
    pub(super) writer: BatchIds,
    pub(super) runtime: Runtime,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) cluster: String,
    pub(super) machine: String,
    pub(super) state: Option<Arc<ScheduleState>>,
}

/// A schedule and its progress, which health reads.
pub struct ScheduleState {
    pub(super) schedule: BackupSchedule,
    progress: Mutex<ScheduleProgress>,
}

/// Times are on the monotonic clock.
#[derive(Default)]
pub(super) struct ScheduleProgress {
    /// The newest backup that this process has seen, and the time in its header.
    pub(super) newest: Option<(ScheduledFile, UnixMillis)>,
    due: Duration,
    /// Set from an operator's request until a backup that began after it is written.
    is_asked: bool,
    /// The last round's error, and the time of the next attempt.
    failure: Option<(String, Duration)>,
}

impl ScheduleState {
    /// A schedule that begins at `now` on the monotonic clock.
    pub fn new(schedule: BackupSchedule, now: Duration) -> Arc<Self> {
        let progress = Mutex::new(ScheduleProgress { due: now, ..Default::default() });
        Arc::new(Self { schedule, progress })
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, ScheduleProgress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn problem(&self, now: Duration) -> Option<String> {
        let (progress, dir) = (self.progress(), self.schedule.dir.display());
        if let Some((error, _)) = &progress.failure {
            return Some(format!(
                "the scheduled backup into {dir} fails: {error}. Earlier backups are kept, and the server tries again"
            ));
        }
        let late = now.saturating_sub(progress.due);
        (late > self.grace()).then(|| format!(
            "the scheduled backup into {dir} is overdue by {}: the directory hangs or is slow, or the worker `backup` \
             is paused",
            TimeSpan(late)
        ))
    }

    pub(super) fn ask(&self) {
        self.progress().is_asked = true;
    }

    pub(super) fn info(&self, now: Duration) -> ScheduleInfo {
        let (BackupSchedule { dir, every, keep }, progress) = (&self.schedule, self.progress());
        let next_in =
            if progress.is_asked { Duration::ZERO } else { progress.due.saturating_sub(now) };
        ScheduleInfo {
            dir: dir.display().to_string(),
            every_s: every.as_secs(),
            keep: *keep,
            next_in_s: next_in.as_secs(),
            error: progress.failure.as_ref().map(|(error, _)| error.clone()),
        }
    }

    fn grace(&self) -> Duration {
        self.schedule.every.clamp(GRACE_MIN, GRACE_MAX)
    }

    fn newest_number(&self) -> Option<u32> {
        self.progress().newest.as_ref().map(|(file, _)| file.number)
    }

    fn note(&self, file: ScheduledFile, made_at: UnixMillis, due: Duration) {
        let mut progress = self.progress();
        (progress.newest, progress.due) = (Some((file, made_at)), due);
    }
}

impl BackupWorker {
    /// Without a schedule it only tells the cluster to expect no further backups from this machine.
    pub fn new(control: &Control) -> Self {
        Self {
            kv: control.kv.clone(),
            writer: control.writer.clone(),
            runtime: control.runtime.clone(),
            disk: control.store.disk.clone(),
            cluster: control.store.cluster.clone(),
            machine: control.owner.label("backup"),
            state: control.backups.clone(),
        }
    }

    /// Returns the pause until the next round.
    async fn round(&self, state: &ScheduleState) -> anyhow::Result<Duration> {
        let dir =
            BackupDirectory::open(self.disk.clone(), state.schedule.dir.clone(), &self.cluster);
        let Some(dir) = dir.await.context("cannot open the directory")? else {
            return Ok(BUSY_PAUSE);
        };
        let tended = self.tend(state, &dir).await;
        dir.close().await?;
        tended?;
        Ok(state.progress().due.saturating_sub(self.runtime.clock.monotonic()).min(LOOK))
    }

    async fn tend(&self, state: &ScheduleState, dir: &BackupDirectory) -> anyhow::Result<()> {
        // A file that cannot be deleted must not stop new backups, so its error comes last.
        let mut cleaned = Ok(());
        for file in &dir.partial {
            cleaned = cleaned.and(self.discard(dir, file).await);
        }
        for file in &dir.whole {
            self.renew_hold(file).await?;
        }
        self.notice_newest(state, dir).await;
        let was_asked = state.progress().is_asked;
        if !was_asked && self.runtime.clock.monotonic() < state.progress().due {
            return cleaned;
        }
        self.back_up(state, dir).await?;
        state.progress().is_asked &= !was_asked;
        // Only a backup that was verified just now displaces older ones.
        let surplus = (dir.whole.len() + 1).saturating_sub(state.schedule.keep);
        for file in dir.whole.iter().take(surplus) {
            dir.retire(file).await?;
            self.discard(dir, file).await?;
        }
        cleaned
    }

    /// Counts the backup of an earlier process or of another machine.
    async fn notice_newest(&self, state: &ScheduleState, dir: &BackupDirectory) {
        let (known, clock) = (state.newest_number(), &self.runtime.clock);
        let Some(file) = dir.whole.last().filter(|file| Some(file.number) > known) else { return };
        let Some(made_at) = dir.made_at(file).await else { return };
        // A file from the future postpones nothing for longer than one interval.
        let age_ms = if known.is_none() { clock.now().0.abs_diff(made_at.0) } else { 0 };
        let left = state.schedule.every.saturating_sub(Duration::from_millis(age_ms));
        state.note(file.clone(), made_at, clock.monotonic() + left);
    }

    async fn back_up(&self, state: &ScheduleState, dir: &BackupDirectory) -> anyhow::Result<()> {
        let (clock, every) = (&self.runtime.clock, state.schedule.every);
        let last = state.newest_number().max(dir.whole.last().map(|file| file.number));
        let (number, now) = (last.unwrap_or(0).saturating_add(1), clock.now());
        let file = dir.name(number, now, self.runtime.entropy.nonzero_u64())?;
        if let Err(error) = self.write(dir, &file, now).await {
            // After a failed sync the file may be whole. A hold that stays here ends with its term.
            if dir.is_surely_absent(&file).await {
                let _ = self.release_hold(&file).await;
            }
            return Err(error);
        }
        tracing::info!(file = %file.path.display(), "wrote a backup of the metadata");
        state.note(file.clone(), now, clock.monotonic() + every);
        let next = NextBackup {
            machine: self.machine.clone(),
            overdue_at_ms: self.after(every + state.grace()),
        };
        if let Some(batch) = last::recording(&*self.kv, &file.path, now, Some(next)).await? {
            self.commit(batch).await?;
        }
        Ok(())
    }

    async fn write(
        &self,
        dir: &BackupDirectory,
        file: &ScheduledFile,
        now: UnixMillis,
    ) -> anyhow::Result<()> {
        let mut sink = dir.create(file, self.runtime.clock.clone()).await?;
        let hold = Hold {
            v: 1,
            revision: self.kv.revision().await?,
            reason: format!("scheduled backup {}", file.path.display()),
            created_at_ms: now,
            until_ms: self.after(HOLD_TERM),
            session: None,
        };
        let mut batch = Batch::default();
        batch.put(hold::key(file.hold), hold.encode());
        self.commit(batch).await?;
        let sent =
            kv::transfer::backup(&*self.kv, &self.cluster, now, &mut sink, &mut |_| {}).await?;
        sink.finish(sent).await
    }

    /// Extends a hold once a day. It never shortens one, and never brings back one that an operator removed.
    async fn renew_hold(&self, file: &ScheduledFile) -> Result<(), KvError> {
        let key = hold::key(file.hold);
        let Some(found) = self.kv.get(&key).await? else { return Ok(()) };
        let hold = Hold::decode(&found.value).ok();
        let Some(hold) = hold.filter(|hold| hold.until_ms < self.after(HOLD_TERM - DAY)) else {
            return Ok(());
        };
        let (mut batch, hold) =
            (Batch::default(), Hold { until_ms: self.after(HOLD_TERM), ..hold });
        batch.unchanged(key.clone(), Some(found.revision)).put(key, hold.encode());
        self.commit(batch).await
    }

    async fn discard(&self, dir: &BackupDirectory, file: &ScheduledFile) -> anyhow::Result<()> {
        self.release_hold(file).await?;
        dir.remove(file).await
    }

    async fn release_hold(&self, file: &ScheduledFile) -> Result<(), KvError> {
        let mut batch = Batch::default();
        batch.write(Write::Delete(hold::key(file.hold)));
        self.commit(batch).await
    }

    async fn withdraw(&self) -> Result<(), KvError> {
        match last::withdrawal(&*self.kv, &self.machine).await? {
            Some(batch) => self.commit(batch).await,
            None => Ok(()),
        }
    }

    async fn commit(&self, batch: Batch) -> Result<(), KvError> {
        commit_known(&*self.kv, (self.writer)(), batch).await.map(drop)
    }

    fn after(&self, time: Duration) -> UnixMillis {
        UnixMillis(self.runtime.clock.now().0.saturating_add(time.as_millis() as u64))
    }
}

#[async_trait::async_trait]
impl Worker for BackupWorker {
    fn name(&self) -> &'static str {
        WORKER
    }

    fn about(&self) -> &'static str {
        "Writes backups of the metadata into --backup-dir, and deletes the oldest."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let Some(state) = &self.state else {
            self.withdraw().await.map_err(|error| error.to_string())?;
            return Ok(Progress::Idle(LOOK));
        };
        let clock = &self.runtime.clock;
        let retry_at = state.progress().failure.as_ref().map_or(Duration::ZERO, |(_, at)| *at);
        let began = clock.monotonic();
        if began < retry_at {
            return Ok(Progress::Idle(retry_at - began));
        }
        let result = self.round(state).await.map_err(|error| format!("{error:#}"));
        let retry_at = clock.monotonic() + state.schedule.every.min(LOOK);
        state.progress().failure = result.clone().err().map(|error| (error, retry_at));
        result.map(Progress::Idle)
    }

    /// Retries at once, but writes no extra backup: the route needs no token, and each backup displaces an older one.
    fn round_asked(&mut self) {
        if let Some(state) = &self.state
            && let Some((_, retry_at)) = &mut state.progress().failure
        {
            *retry_at = Duration::ZERO;
        }
    }
}
