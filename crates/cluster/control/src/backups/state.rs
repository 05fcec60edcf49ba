//! A schedule's settings, and its progress, which health and the operations read.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aws_keys::FoundKey;
use types::UnixMillis;
use types::units::TimeSpan;

use super::bucket::BackupUrl;
use super::name::BackupName;
use super::operations::ScheduleInfo;
use super::schedule::WORKER;

/// A backup may be one interval late, within these limits, before it is overdue.
const GRACE_MIN: Duration = Duration::from_secs(60);
const GRACE_MAX: Duration = Duration::from_secs(2 * 3600);
/// A default backup waits this long after a start. By then a new store has its first buckets and keys, and a restarted
/// machine has caught up.
const SETTLING: Duration = Duration::from_secs(600);

/// The settings of scheduled backups.
#[derive(Clone, Debug)]
pub struct BackupSchedule {
    /// Where the backups go.
    pub destination: BackupDestination,
    /// The time between two backups.
    pub every: Duration,
    /// The number of backups to keep, at least 1.
    pub keep: usize,
}

/// Where a schedule writes.
#[derive(Clone, Debug)]
pub enum BackupDestination {
    /// Plain backups with holds, into this absolute path.
    Directory(PathBuf),
    /// Encrypted backups without holds, onto this machine's drives.
    Drives(DriveBackups),
    /// Encrypted backups with holds, into a folder on an S3 server.
    Bucket(BackupUrl, BucketKeyFinder),
}

/// The settings of backups on the drives.
#[derive(Clone, Copy, Debug)]
pub struct DriveBackups {
    /// Set if the operator asked for them. Otherwise only the cluster's first machines write them.
    pub is_requested: bool,
    /// The share of each drive that stays free, from 0 to 1.
    pub free_share: f64,
    /// The bytes of each drive that stay free.
    pub free_bytes: u64,
}

/// Finds the key for each round, so that the operator can replace it without a restart.
#[derive(Clone)]
pub enum BucketKeyFinder {
    /// Reads a key file, and may block.
    File(Arc<dyn Fn() -> anyhow::Result<FoundKey> + Send + Sync>),
    /// Searches as the AWS CLI does.
    Aws,
}

/// A schedule and its progress.
pub struct ScheduleState {
    pub(super) schedule: BackupSchedule,
    /// No backup is due before this time.
    earliest: Duration,
    progress: Mutex<ScheduleProgress>,
}

/// Times are on the monotonic clock.
#[derive(Default)]
pub(super) struct ScheduleProgress {
    pub(super) newest: Option<KnownBackup>,
    /// The earliest date of a backup that is kept. It is 0 until the destination was listed.
    pub(super) oldest: Option<UnixMillis>,
    pub(super) due: Duration,
    /// Set from an operator's request until a backup that began after it is written.
    pub(super) is_asked: bool,
    /// Set while other machines write the default backups.
    pub(super) is_resting: bool,
    /// A backup that this process has verified, and whose predecessors it has failed to delete.
    pub(super) displacing: Option<BackupName>,
    pub(super) failure: Option<RoundFailure>,
}

/// The newest backup that this process has seen.
#[derive(Clone)]
pub(super) struct KnownBackup {
    pub(super) name: BackupName,
    /// Its path or URL.
    pub(super) location: String,
    pub(super) made_at: UnixMillis,
}

/// The failure of the last round.
pub(super) struct RoundFailure {
    pub(super) error: String,
    pub(super) retry_at: Duration,
    /// Set if the drives lack the room for a default backup.
    pub(super) lacks_room: bool,
}

impl fmt::Debug for BucketKeyFinder {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("BucketKeyFinder")
    }
}

impl fmt::Display for BackupDestination {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(dir) => dir.display().fmt(out),
            Self::Drives(_) => out.write_str("meta/backups on this machine's drives"),
            Self::Bucket(url, _) => url.fmt(out),
        }
    }
}

impl ScheduleState {
    /// A schedule that begins at `now` on the monotonic clock.
    pub fn new(schedule: BackupSchedule, now: Duration) -> Arc<Self> {
        let earliest = match schedule.destination {
            BackupDestination::Drives(_) => now + SETTLING.min(schedule.every),
            _ => now,
        };
        let oldest = Some(UnixMillis(0));
        let progress = Mutex::new(ScheduleProgress { due: earliest, oldest, ..Default::default() });
        Arc::new(Self { schedule, earliest, progress })
    }

    /// The date of the oldest backup that the schedule keeps, or 0 while that is unknown.
    pub fn oldest_backup(&self) -> Option<UnixMillis> {
        self.progress().oldest
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, ScheduleProgress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_on_drives(&self) -> bool {
        matches!(self.schedule.destination, BackupDestination::Drives(_))
    }

    pub(super) fn is_in_bucket(&self) -> bool {
        matches!(self.schedule.destination, BackupDestination::Bucket(..))
    }

    pub(super) fn is_active(&self) -> bool {
        !self.progress().is_resting
    }

    pub(super) fn is_due(&self, now: Duration) -> bool {
        let progress = self.progress();
        progress.is_asked || now >= progress.due
    }

    pub(super) fn problem(&self, now: Duration) -> Option<String> {
        let destination = &self.schedule.destination;
        let progress = self.progress();
        if let Some(RoundFailure { error, lacks_room, .. }) = &progress.failure {
            return (!lacks_room).then(|| format!(
                "the scheduled backup into {destination} fails: {error}. Earlier backups are kept, and the server tries \
                 again"
            ));
        }
        let late = now.saturating_sub(progress.due);
        (late > self.grace() && !progress.is_resting).then(|| format!(
            "the scheduled backup into {destination} is overdue by {}: the destination hangs or is slow, or the worker \
             `{}` is paused",
            TimeSpan(late),
            self.worker_name()
        ))
    }

    /// Full drives are a problem of their own, and small ones must not degrade a store that asked for no backups.
    pub(super) fn lack_of_room(&self) -> Option<String> {
        let progress = self.progress();
        let failure = progress.failure.as_ref().filter(|failure| failure.lacks_room)?;
        Some(format!(
            "the default backup is left out, because {}: make room, or set --backup-dir",
            failure.error
        ))
    }

    pub(super) fn worker_name(&self) -> &'static str {
        if self.is_in_bucket() { "backup-to-s3" } else { WORKER }
    }

    pub(super) fn ask(&self) {
        self.progress().is_asked = true;
    }

    pub(super) fn info(&self, now: Duration) -> ScheduleInfo {
        let BackupSchedule { destination, every, keep } = &self.schedule;
        let progress = self.progress();
        let next_in =
            if progress.is_asked { Duration::ZERO } else { progress.due.saturating_sub(now) };
        ScheduleInfo {
            dir: destination.to_string(),
            every_s: every.as_secs(),
            keep: *keep,
            next_in_s: next_in.as_secs(),
            error: progress.failure.as_ref().map(|failure| failure.error.clone()),
            has_holds: !self.is_on_drives(),
            newest: progress.newest.as_ref().map(|newest| newest.location.clone()),
        }
    }

    pub(super) fn grace(&self) -> Duration {
        self.schedule.every.clamp(GRACE_MIN, GRACE_MAX)
    }

    pub(super) fn newest_number(&self) -> Option<u32> {
        self.progress().newest.as_ref().map(|newest| newest.name.number)
    }

    pub(super) fn note(&self, newest: Option<KnownBackup>, due: Duration) {
        let mut progress = self.progress();
        progress.newest = newest;
        progress.due = due.max(self.earliest);
    }
}
