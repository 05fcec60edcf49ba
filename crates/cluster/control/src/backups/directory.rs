//! The directory of scheduled backups. It may hang, so each call runs on a thread that the server can abandon.
//!
//! The names are the schedule's only state. A name has the id of the backup's hold, and a number that orders the files
//! whatever the clock said. A file that is being written or deleted ends in `.part`, so a crash leaves no hold without
//! a file that names it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use host::cluster::on_thread;
use kv::transfer::{BackupFile, PART_SUFFIX, Sink, Summary, read_header};
use runtime::Clock;
use runtime::disk::{Disk, Lock};
use types::UnixMillis;

/// A write that takes longer ends the backup, whose snapshot keeps the metadata store from freeing space.
const WRITE_LIMIT: Duration = Duration::from_secs(120);
const SUFFIX: &str = ".backup";

/// One cluster's backups in a directory. Machines that share the directory take turns through its lock.
pub(super) struct BackupDirectory {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    prefix: String,
    /// The whole backups, the oldest first.
    pub(super) whole: Vec<ScheduledFile>,
    /// The backups whose writing or deletion was interrupted.
    pub(super) partial: Vec<ScheduledFile>,
    lock: Box<dyn Lock>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ScheduledFile {
    pub(super) number: u32,
    pub(super) hold: u64,
    /// Its path when it is whole.
    pub(super) path: PathBuf,
}

impl BackupDirectory {
    /// Creates, locks and lists the directory; `None` while another machine has the lock.
    pub(super) async fn open(
        disk: Arc<dyn Disk>,
        path: PathBuf,
        cluster: &str,
    ) -> io::Result<Option<Self>> {
        let prefix = format!("undercroft-{cluster}-");
        detached(move || {
            disk.create_dir_all(&path)?;
            let lock = match disk.lock(&path.join(format!(".{prefix}lock"))) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
                lock => lock?,
            };
            let entries = disk.list(&path)?;
            let mut this =
                Self { disk, path, prefix, whole: Vec::new(), partial: Vec::new(), lock };
            for entry in entries.iter().filter(|entry| !entry.is_dir) {
                match entry.name.strip_suffix(PART_SUFFIX) {
                    Some(name) => this.partial.extend(this.parse(name)),
                    None => this.whole.extend(this.parse(&entry.name)),
                }
            }
            this.whole.sort();
            // The part next to a whole file is another program's copy in progress.
            this.partial.retain(|file| !this.whole.contains(file));
            Ok(Some(this))
        })
        .await?
    }

    /// Releases the lock.
    pub(super) async fn close(self) -> io::Result<()> {
        detached(move || drop(self.lock)).await
    }

    fn parse(&self, name: &str) -> Option<ScheduledFile> {
        let fields: Vec<_> =
            name.strip_prefix(&self.prefix)?.strip_suffix(SUFFIX)?.split('-').collect();
        let [number, _date, hold] = fields[..] else { return None };
        let hold = u64::from_str_radix(hold, 16).ok().filter(|_| hold.len() == 16)?;
        Some(ScheduledFile { number: number.parse().ok()?, hold, path: self.path.join(name) })
    }

    /// Names a new backup. The date is for people only.
    pub(super) fn name(
        &self,
        number: u32,
        now: UnixMillis,
        hold: u64,
    ) -> anyhow::Result<ScheduledFile> {
        let date = now.to_iso8601_basic().context("the clock is past the year 9999")?;
        let name = format!("{}{number:06}-{date}-{hold:016x}{SUFFIX}", self.prefix);
        Ok(ScheduledFile { number, hold, path: self.path.join(name) })
    }

    /// The time in a backup's header; `None` if that is unreadable.
    pub(super) async fn made_at(&self, file: &ScheduledFile) -> Option<UnixMillis> {
        let (disk, path) = (self.disk.clone(), file.path.clone());
        Some(detached(move || read_header(&*disk, &path)).await.ok()?.ok()?.made_at)
    }

    pub(super) async fn create(
        &self,
        file: &ScheduledFile,
        clock: Arc<dyn Clock>,
    ) -> anyhow::Result<DetachedFile> {
        let (disk, path) = (self.disk.clone(), file.path.clone());
        let dir = self.path.clone();
        let create = move || {
            let file = BackupFile::create(disk.clone(), &path)?;
            disk.sync_dir(&dir).context("cannot sync the directory").map(|()| file)
        };
        Ok(DetachedFile { file: Some(detached(create).await??), clock })
    }

    pub(super) async fn is_surely_absent(&self, file: &ScheduledFile) -> bool {
        let (disk, path) = (self.disk.clone(), file.path.clone());
        matches!(detached(move || disk.exists(&path)).await, Ok(Ok(false)))
    }

    /// Makes a whole backup a partial one, durably.
    pub(super) async fn retire(&self, file: &ScheduledFile) -> anyhow::Result<()> {
        let (disk, dir, from, to) =
            (self.disk.clone(), self.path.clone(), file.path.clone(), part_of(file));
        let renamed = detached(move || disk.rename(&from, &to).and_then(|()| disk.sync_dir(&dir)));
        renamed.await?.with_context(|| format!("cannot delete {}", file.path.display()))
    }

    /// Deletes a partial backup.
    pub(super) async fn remove(&self, file: &ScheduledFile) -> anyhow::Result<()> {
        let (disk, part) = (self.disk.clone(), part_of(file));
        let removed = detached(move || disk.remove(&part)).await?;
        removed.with_context(|| format!("cannot delete {}", part_of(file).display()))
    }
}

/// A backup that is being written.
pub(super) struct DetachedFile {
    /// `None` after a failed write.
    file: Option<BackupFile>,
    clock: Arc<dyn Clock>,
}

impl DetachedFile {
    /// Syncs the file, compares it with what was `sent`, and gives it its name.
    pub(super) async fn finish(self, sent: Summary) -> anyhow::Result<()> {
        let file = self.file.context("a write has failed")?;
        detached(move || file.finish(Some(&sent))).await??;
        Ok(())
    }
}

#[async_trait::async_trait]
impl Sink for DetachedFile {
    async fn put(&mut self, bytes: Bytes) -> io::Result<()> {
        let mut file = self.file.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let write = detached(move || file.append(&bytes).map(|()| file));
        let written = runtime::timeout(&*self.clock, WRITE_LIMIT, write).await;
        self.file = Some(written.ok_or(io::ErrorKind::TimedOut)???);
        Ok(())
    }
}

fn part_of(file: &ScheduledFile) -> PathBuf {
    let mut part = file.path.clone().into_os_string();
    part.push(PART_SUFFIX);
    part.into()
}

async fn detached<T: Send + 'static>(call: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    on_thread("backup", call).await.map_err(|_| io::Error::other("the system gives no threads"))
}
