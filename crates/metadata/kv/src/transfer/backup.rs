//! Making a backup: one snapshot, streamed, and into a file that has its name only when it is whole and was read
//! back.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use runtime::disk::{Disk, File, Lock};
use runtime::off_the_runtime;
use types::{Revision, UnixMillis};

use super::digest::{Digester, Entries, REPORT_EVERY};
use super::format::{Encoder, FRAME_FILL_BYTES, Kind, put_record, put_session};
use super::restore::verify_file;
use super::{Damage, Header, OnProgress, Progress, StreamVerifier, Summary, TransferError};
use crate::{Kv, SessionInfo};

/// How long a snapshot may take to be read. What it shows is kept on disk so long, and no longer.
pub(super) const SNAPSHOT_LIFE: Duration = Duration::from_secs(24 * 3600);
/// What is behind the name of a backup that is not whole yet.
pub const PART_SUFFIX: &str = ".part";

/// Takes the bytes of a backup, in order.
#[async_trait::async_trait]
pub trait Sink: Send {
    /// Takes the next bytes, all of them.
    ///
    /// # Errors
    /// Whatever keeps it from doing so; the backup then ends.
    async fn put(&mut self, bytes: Bytes) -> io::Result<()>;

    /// Confirms that all bytes have arrived. Only [`backup_stream`] calls it, after the last of them.
    ///
    /// # Errors
    /// When some may be lost.
    async fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Streams everything that `kv` holds now into `sink`: a consistent snapshot, with one page and one frame in memory.
/// It says nothing about whether the bytes have arrived: their receiver verifies them.
///
/// # Errors
/// [`TransferError::Store`], [`TransferError::Sink`].
pub async fn backup(
    kv: &dyn Kv,
    cluster: &str,
    made_at: UnixMillis,
    sink: &mut dyn Sink,
    on_progress: OnProgress<'_>,
) -> Result<Summary, TransferError> {
    let engine = kv.status().await?.engine.to_owned();
    let snapshot = kv.snapshot_for(SNAPSHOT_LIFE).await?;
    // Asked for behind the snapshot, so that none is missing whose batches it shows.
    let sessions = as_of(snapshot.revision(), kv.sessions().await?);
    let cluster = cluster.to_owned();
    let header = Header { cluster, made_at, revision: snapshot.revision(), engine };
    let (mut encoder, first) = Encoder::begin(&header);
    sink.put(first.into()).await.map_err(TransferError::Sink)?;

    let mut entries = Entries::new(&*snapshot);
    let mut digester = Digester::default();
    let mut progress = Progress::default();
    let mut payload = Vec::new();
    while let Some(entry) = entries.next().await? {
        let (key, value) = (entry.key.as_bytes(), &entry.value);
        digester.add(key, value, entry.revision);
        put_record(key, value, entry.revision, &mut payload);
        progress.records += 1;
        progress.bytes += (key.len() + value.len()) as u64;
        if payload.len() >= FRAME_FILL_BYTES {
            send(&mut encoder, Kind::Records, &mut payload, sink).await?;
        }
        if progress.records.is_multiple_of(REPORT_EVERY) {
            on_progress(progress);
        }
    }
    send(&mut encoder, Kind::Records, &mut payload, sink).await?;
    for session in &sessions {
        put_session(session, &mut payload);
        if payload.len() >= FRAME_FILL_BYTES {
            send(&mut encoder, Kind::Sessions, &mut payload, sink).await?;
        }
    }
    send(&mut encoder, Kind::Sessions, &mut payload, sink).await?;
    let (digest, count) = (digester.digest(), sessions.len() as u64);
    let (last, len_bytes) = encoder.end(digest, count);
    sink.put(last.into()).await.map_err(TransferError::Sink)?;
    on_progress(progress);
    Ok(Summary { header, digest, sessions: count, len_bytes })
}

/// Sends a frame, unless there is nothing in it.
async fn send(
    encoder: &mut Encoder,
    kind: Kind,
    payload: &mut Vec<u8>,
    sink: &mut dyn Sink,
) -> Result<(), TransferError> {
    if payload.is_empty() {
        return Ok(());
    }
    let frame = encoder.frame(kind, payload);
    payload.clear();
    sink.put(frame.into()).await.map_err(TransferError::Sink)
}

/// Sessions as they were at a revision, as far as that can be told: an end behind it had not happened. That a batch
/// behind it counts as seen does no harm.
fn as_of(revision: Revision, mut sessions: Vec<SessionInfo>) -> Vec<SessionInfo> {
    sessions.sort_by_key(|session| session.id);
    for session in &mut sessions {
        session.ended = session.ended.filter(|ended| *ended <= revision);
        session.oldest_read = session.oldest_read.min(revision);
    }
    sessions
}

/// Makes a backup of `kv` in the file `path`: streamed, synced, read back whole and compared with what was sent, and
/// only then given its name. Whatever goes wrong, there is no file of that name.
///
/// # Errors
/// [`TransferError`]; nothing is left behind.
pub async fn backup_file(
    kv: &dyn Kv,
    cluster: &str,
    made_at: UnixMillis,
    disk: Arc<dyn Disk>,
    path: &Path,
    on_progress: OnProgress<'_>,
) -> Result<Summary, TransferError> {
    let mut file = off_the_runtime(|| BackupFile::create(disk, path))?;
    let sent = match backup(kv, cluster, made_at, &mut file, on_progress).await {
        // The sink is the file: say which.
        Err(TransferError::Sink(source)) => return Err(file.failed("write", source)),
        sent => sent?,
    };
    off_the_runtime(|| file.finish(Some(&sent)))
}

/// Makes a backup of `kv` in a sink that cannot be read back, and verifies the bytes on their way. Damaged bytes never
/// reach the sink, so what it has after such an error lacks its end.
///
/// # Errors
/// [`TransferError`].
pub async fn backup_stream(
    kv: &dyn Kv,
    cluster: &str,
    made_at: UnixMillis,
    sink: &mut dyn Sink,
    on_progress: OnProgress<'_>,
) -> Result<Summary, TransferError> {
    let mut verifying = VerifyingSink { verifier: StreamVerifier::default(), inner: sink };
    backup(kv, cluster, made_at, &mut verifying, on_progress).await?;
    let found = verifying.verifier.finish();
    let found = found.map_err(|damage| TransferError::Differs(damage.to_string()))?;
    sink.flush().await.map_err(TransferError::Sink)?;
    Ok(found)
}

struct VerifyingSink<'a> {
    verifier: StreamVerifier,
    inner: &'a mut dyn Sink,
}

#[async_trait::async_trait]
impl Sink for VerifyingSink<'_> {
    async fn put(&mut self, bytes: Bytes) -> io::Result<()> {
        self.verifier.feed(&bytes).map_err(io::Error::other)?;
        self.inner.put(bytes).await
    }
}

/// A backup on its way into a file.
pub struct BackupFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    part: PathBuf,
    file: Box<dyn File>,
    at: u64,
    /// Whether `part` is still to be removed.
    unfinished: bool,
    // Says to other processes that the part is being written.
    _lock: Box<dyn Lock>,
}

impl BackupFile {
    /// Begins one that will have the name `path`, which must be free.
    ///
    /// # Errors
    /// [`TransferError::Exists`], or the disk's.
    pub fn create(disk: Arc<dyn Disk>, path: &Path) -> Result<Self, TransferError> {
        let fails = |doing, path: &Path, source| TransferError::File {
            doing,
            path: path.to_owned(),
            source,
        };
        if disk.exists(path).map_err(|e| fails("look for", path, e))? {
            return Err(TransferError::Exists(path.to_owned()));
        }
        let mut part = path.as_os_str().to_owned();
        part.push(PART_SUFFIX);
        let part = PathBuf::from(part);
        // A part that a process left behind when it was killed is begun again, one that is being written is not.
        let lock = disk.lock(&part).map_err(|e| fails("make", &part, e))?;
        let file = disk.open(&part, true).map_err(|e| fails("open", &part, e))?;
        let path = path.to_owned();
        let this = Self { disk, path, part, file, at: 0, unfinished: true, _lock: lock };
        match this.file.set_len(0) {
            Ok(()) => Ok(this),
            Err(e) => Err(this.failed("empty", e)),
        }
    }

    /// Writes the next bytes. Blocks.
    ///
    /// # Errors
    /// The disk's.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_at(&[io::IoSlice::new(bytes)], self.at)?;
        self.at += bytes.len() as u64;
        Ok(())
    }

    fn failed(&self, doing: &'static str, source: io::Error) -> TransferError {
        TransferError::File { doing, path: self.part.clone(), source }
    }

    /// Makes it durable, reads it back, checks it (against what was sent, when that is known) and gives it its name.
    ///
    /// # Errors
    /// [`TransferError`]; then nothing is left behind.
    pub fn finish(mut self, sent: Option<&Summary>) -> Result<Summary, TransferError> {
        self.file.sync().map_err(|e| self.failed("sync", e))?;
        let found = verify_file(&*self.disk, &self.part)?;
        if let Some(sent) = sent.filter(|sent| **sent != found) {
            let what = format!("{}, and was {}", found.digest, sent.digest);
            return Err(TransferError::Differs(what));
        }
        if found.len_bytes != self.at {
            let damage = Damage::Longer { at: found.len_bytes };
            return Err(TransferError::Damaged { path: self.part.clone(), damage });
        }
        if self.disk.exists(&self.path).map_err(|e| self.failed("look for", e))? {
            return Err(TransferError::Exists(self.path.clone()));
        }
        self.disk.rename(&self.part, &self.path).map_err(|e| self.failed("rename", e))?;
        self.unfinished = false;
        let parent = self.path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let parent = parent.unwrap_or(Path::new("."));
        if let Err(source) = self.disk.sync_dir(parent) {
            // Nobody knows whether the name is durable, so there is to be none.
            let _ = self.disk.remove(&self.path);
            let path = parent.to_owned();
            return Err(TransferError::File { doing: "sync the directory", path, source });
        }
        Ok(found)
    }
}

impl Drop for BackupFile {
    fn drop(&mut self) {
        if self.unfinished
            && let Err(error) = off_the_runtime(|| self.disk.remove(&self.part))
        {
            tracing::warn!(file = %self.part.display(), %error, "a part of a backup stays");
        }
    }
}

#[async_trait::async_trait]
impl Sink for BackupFile {
    async fn put(&mut self, bytes: Bytes) -> io::Result<()> {
        off_the_runtime(|| self.append(&bytes))
    }
}
