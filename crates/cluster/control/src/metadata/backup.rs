//! Backups of the metadata. A hold keeps the shards that a backup names from garbage collection.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use host::cluster::{AtRest, require_mounted};
use host::records::commit_alone;
use kv::transfer::{OnProgress, Sink, Summary, backup_file, backup_stream};
use kv::{Batch, Kv, KvError};
use runtime::ProvenClock;
use runtime::disk::Disk;
use serde::{Deserialize, Serialize};
use types::{Revision, UnixMillis};

use super::error::{MetadataError, Outcome as _};
use super::{holds, record_progress, with_stopped};
use crate::backups::last::{self, Promise};
use crate::handles::Control;
use crate::hold_clock::HoldClock;
use crate::operation::{Operation, Progress};
use crate::place::StorePlace;
use crate::transport::client;

/// Stands for the file of a streamed backup in its hold and in health.
pub const STANDARD_OUTPUT: &str = "(standard output)";

/// The longest time that writing a backup may take. The hold of an interrupted backup expires this much later than requested.
const WRITING_MAX_S: u64 = 24 * 3600;

const NO_HOLD: &str =
    "no backup was made, because its hold cannot be recorded (--retain 0 makes one without a hold)";
const NO_BACKUP: &str = "no backup was made";
const NO_STREAM: &str = "no backup was made, so discard the output";
const HOLD_ENDS_LATE: &str =
    "the backup was made, but its hold may end up to a day late: see `undercroft meta holds`";

/// Writes a consistent copy of all metadata into a new file, and verifies it.
#[derive(Debug, Serialize, Deserialize)]
pub struct Backup {
    /// The absolute path of the file.
    pub file: PathBuf,
    /// Seconds for which the shards that the backup names are kept; 0 for no hold.
    pub retain_s: u64,
}

/// A verified backup.
#[derive(Debug, Serialize, Deserialize)]
pub struct BackupSummary {
    /// The cluster's id.
    pub cluster: String,
    /// The revision of its records.
    pub revision: Revision,
    /// The number of records.
    pub records: u64,
    /// The number of writer sessions.
    pub sessions: u64,
    /// The file's size.
    pub bytes: u64,
    /// The hash of the records, in hexadecimal.
    pub hash: String,
    /// The id of its hold, if it has one.
    pub hold: Option<String>,
    /// As requested.
    pub retain_s: u64,
}

/// One backup, of a running or a stopped store.
pub(super) struct BackupJob<'a> {
    target: BackupTarget<'a>,
    retain_s: u64,
}

enum BackupTarget<'a> {
    File(&'a Path),
    Stream(&'a mut dyn Sink),
}

/// Backs up a running or stopped store.
///
/// # Errors
/// [`MetadataError`]; its message says whether the file exists.
pub async fn backup(
    place: &StorePlace,
    request: Backup,
    progress: &Progress,
) -> Result<BackupSummary, MetadataError> {
    match client::call(&place.meta, &request, progress).await? {
        Some(summary) => Ok(summary),
        None => {
            let job = request.job();
            with_stopped(place, async |store| job.run_stopped(place, store, progress).await).await
        }
    }
}

/// Backs up a running or stopped store into the command's standard output, `sink`. It writes no file.
///
/// # Errors
/// [`MetadataError`]. If `sink` fails, the backup leaves no hold and no record.
pub async fn stream_backup(
    place: &StorePlace,
    retain_s: u64,
    sink: &mut dyn Sink,
    progress: &Progress,
) -> Result<BackupSummary, MetadataError> {
    match client::stream_backup(&place.meta, retain_s, sink, progress).await? {
        Some(summary) => Ok(summary),
        None => {
            let job = BackupJob::streamed(sink, retain_s);
            with_stopped(place, async |store| job.run_stopped(place, store, progress).await).await
        }
    }
}

impl Operation for Backup {
    const NAME: &'static str = "backup";
    type Reply = BackupSummary;
    type Error = MetadataError;

    async fn run(self, control: &Control, progress: &Progress) -> Result<Self::Reply, Self::Error> {
        self.job().run(control, progress).await
    }
}

impl Backup {
    fn job(&self) -> BackupJob<'_> {
        BackupJob { target: BackupTarget::File(&self.file), retain_s: self.retain_s }
    }
}

impl BackupTarget<'_> {
    async fn write(
        &mut self,
        kv: &dyn Kv,
        cluster: &str,
        now: UnixMillis,
        disk: &Arc<dyn Disk>,
        progress: OnProgress<'_>,
    ) -> Result<Summary, MetadataError> {
        match self {
            Self::File(path) => {
                let mounted = runtime::off_the_runtime(|| require_mounted(&**disk, path));
                mounted.map_err(anyhow::Error::from).or_outcome(NO_BACKUP)?;
                backup_file(kv, cluster, now, disk.clone(), path, progress)
                    .await
                    .or_outcome(NO_BACKUP)
            }
            Self::Stream(sink) => {
                backup_stream(kv, cluster, now, *sink, progress).await.or_outcome(NO_STREAM)
            }
        }
    }
}

impl<'a> BackupJob<'a> {
    pub(super) fn streamed(sink: &'a mut dyn Sink, retain_s: u64) -> Self {
        Self { target: BackupTarget::Stream(sink), retain_s }
    }

    pub(super) async fn run(
        mut self,
        control: &Control,
        progress: &Progress,
    ) -> Result<BackupSummary, MetadataError> {
        let Control { engine, runtime, store, .. } = control;
        if let Err(error) = engine.drop_ended_holds().await {
            tracing::warn!(%error, "holds that have ended stay listed");
        }
        let now = runtime.clock.now();
        let hold_clock = HoldClock::of(control);
        let hold = match first_expiry(self.retain_s, &hold_clock).await {
            Some(until) => {
                Some(engine.put_hold(&self.first_reason(), until).await.or_outcome(NO_HOLD)?)
            }
            None => None,
        };
        let mut progress = record_progress("backup", runtime, progress);
        let written =
            self.target.write(&*control.kv, &store.cluster, now, &store.disk, &mut progress).await;
        match (hold, &written) {
            (None, _) => {}
            // On failure the hold expires by itself.
            (Some(hold), Err(_)) => drop(engine.remove_hold(hold).await),
            (Some(hold), Ok(_)) => {
                let until = hold_clock.after(Duration::from_secs(self.retain_s)).await;
                let exists = engine.amend_hold(hold, self.reason(), until).await;
                if !exists.or_outcome(HOLD_ENDS_LATE)? {
                    return Err(MetadataError::HoldRemoved);
                }
            }
        }
        let written = written?;
        let location = self.location();
        let recorded = async {
            if let Some(batch) = recording(&*control.kv, location, now).await? {
                kv::commit_known(&*control.kv, (control.writer)(), batch).await?;
            }
            Ok(())
        };
        recorded.await.unwrap_or_else(warn_unrecorded);
        Ok(self.summary(written, hold))
    }

    /// The hold takes effect at the store's next start.
    async fn run_stopped(
        mut self,
        place: &StorePlace,
        store: &AtRest,
        progress: &Progress,
    ) -> Result<BackupSummary, MetadataError> {
        let (kv, runtime) = (store.kv(), &place.runtime);
        let cluster = &store.record.as_ref().ok_or(MetadataError::NoClusterRecord)?.id;
        let now = runtime.clock.now();
        // A damaged record of the last run must not prevent a backup.
        let last_run = host::clock::remembered(&*place.disk, &place.meta).ok().flatten();
        let clock = ProvenClock::new(runtime.clock.clone(), last_run);
        let hold_clock = HoldClock::without_peers(Arc::new(clock));
        let hold = match first_expiry(self.retain_s, &hold_clock).await {
            Some(until) => {
                let put = holds::put(&kv, self.first_reason(), until, runtime).await;
                Some(put.or_outcome(NO_HOLD)?)
            }
            None => None,
        };
        let mut progress = record_progress("backup", runtime, progress);
        let written = self.target.write(&*kv, cluster, now, &place.disk, &mut progress).await;
        match (hold, &written) {
            (None, _) => {}
            // On failure the hold expires by itself.
            (Some(hold), Err(_)) => {
                drop(holds::remove(&kv, &holds::hex(hold), None, runtime).await)
            }
            (Some(hold), Ok(_)) => {
                let until = hold_clock.after(Duration::from_secs(self.retain_s)).await;
                let amended = holds::amend(&kv, hold, self.reason(), until, runtime).await;
                amended.or_outcome(HOLD_ENDS_LATE)?;
            }
        }
        let written = written?;
        let location = self.location();
        let recorded = async {
            if let Some(batch) = recording(&*kv, location, now).await? {
                commit_alone(kv.clone(), runtime.clone(), batch).await?;
            }
            Ok(())
        };
        recorded.await.unwrap_or_else(warn_unrecorded);
        Ok(self.summary(written, hold))
    }

    fn location(&self) -> String {
        match &self.target {
            BackupTarget::File(path) => path.display().to_string(),
            BackupTarget::Stream(_) => STANDARD_OUTPUT.to_owned(),
        }
    }

    fn reason(&self) -> String {
        format!("backup {}", self.location())
    }

    /// The hold keeps this reason if the backup is killed. The backup's own copy of the hold has it too.
    fn first_reason(&self) -> String {
        format!("{} (begun, and not known to be complete)", self.reason())
    }

    fn summary(&self, written: Summary, hold: Option<u64>) -> BackupSummary {
        BackupSummary {
            cluster: written.header.cluster,
            revision: written.header.revision,
            records: written.digest.count,
            sessions: written.sessions,
            bytes: written.len_bytes,
            hash: format!("{:016x}", written.digest.hash),
            hold: hold.map(holds::hex),
            retain_s: self.retain_s,
        }
    }
}

async fn recording(
    kv: &dyn Kv,
    location: String,
    now: UnixMillis,
) -> Result<Option<Batch>, KvError> {
    last::recording(kv, location, now, Promise::EndedIfOverdue).await
}

/// The hold's expiry while the backup is written; `None` if the backup has no hold.
async fn first_expiry(retain_s: u64, clock: &HoldClock) -> Option<UnixMillis> {
    if retain_s == 0 {
        return None;
    }
    Some(clock.after(Duration::from_secs(retain_s.saturating_add(WRITING_MAX_S))).await)
}

/// The backup is good without its record, which a full store refuses.
fn warn_unrecorded(error: MetadataError) {
    tracing::warn!(%error, "the backup was made, but `status` will not show its age");
}
