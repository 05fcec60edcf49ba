//! The directory of `--backup-dir`. It may hang, so each call runs on a thread that the server can abandon.
//!
//! A file that is being written or deleted ends in `.part`, so a crash leaves no hold without a file that names it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use bytes::Bytes;
use host::cluster::require_mounted;
use kv::transfer::{BackupFile, PART_SUFFIX, Sink, read_header};
use runtime::Clock;
use runtime::disk::Lock;
use types::UnixMillis;

use super::name::{BackupForm, BackupName};
use super::schedule::{BackupFolder, BackupOrder, Written};
use super::state::KnownBackup;
use super::writer::{BackupWriter, WRITE_LIMIT, detached};

/// One cluster's backups in a directory. Machines that share the directory take turns through its lock.
pub(super) struct BackupDirectory {
    writer: BackupWriter,
    path: PathBuf,
    whole: Vec<BackupName>,
    /// The backups whose writing or deletion was interrupted.
    partial: Vec<BackupName>,
    lock: Box<dyn Lock>,
}

/// A backup that is being written.
struct DetachedFile {
    /// `None` after a failed write.
    file: Option<BackupFile>,
    clock: Arc<dyn Clock>,
}

impl BackupDirectory {
    /// Creates, locks and lists the directory; `None` while another machine has the lock.
    pub(super) async fn open(writer: BackupWriter, path: PathBuf) -> io::Result<Option<Self>> {
        detached(move || {
            let BackupWriter { disk, cluster, .. } = &writer;
            require_mounted(&**disk, &path)?;
            disk.create_dir_all(&path)?;
            let lock = match disk.lock(&path.join(format!(".undercroft-{cluster}-lock"))) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
                lock => lock?,
            };
            let own = |name: &str| BackupName::parse_own(name, cluster, BackupForm::Plain);
            let mut whole = Vec::new();
            let mut partial = Vec::new();
            for entry in disk.list(&path)?.iter().filter(|entry| !entry.is_dir) {
                match entry.name.strip_suffix(PART_SUFFIX) {
                    Some(name) => partial.extend(own(name)),
                    None => whole.extend(own(&entry.name)),
                }
            }
            whole.sort();
            // The part next to a whole file is another program's copy in progress.
            partial.retain(|name| !whole.contains(name));
            Ok(Some(Self { writer, path, whole, partial, lock }))
        })
        .await?
    }

    /// Releases the lock.
    pub(super) async fn close(self) -> io::Result<()> {
        detached(move || drop(self.lock)).await
    }

    fn file(&self, name: &BackupName) -> PathBuf {
        self.path.join(name.as_str())
    }

    fn part(&self, name: &BackupName) -> PathBuf {
        self.path.join(format!("{name}{PART_SUFFIX}"))
    }

    async fn write_file(&self, name: &BackupName, now: UnixMillis) -> anyhow::Result<()> {
        let disk = self.writer.disk.clone();
        let path = self.file(name);
        let dir = self.path.clone();
        let create = move || {
            let file = BackupFile::create(disk.clone(), &path)?;
            disk.sync_dir(&dir).context("cannot sync the directory").map(|()| file)
        };
        let clock = self.writer.runtime.clock.clone();
        let mut sink = DetachedFile { file: Some(detached(create).await??), clock };
        self.writer.put_hold(name, &self.location(name), None).await?;
        let sent = self.writer.send_plain(now, &mut sink).await?;
        let file = sink.file.context("a write has failed")?;
        detached(move || file.finish(Some(&sent))).await??;
        Ok(())
    }

    async fn is_surely_absent(&self, name: &BackupName) -> bool {
        let disk = self.writer.disk.clone();
        let path = self.file(name);
        matches!(detached(move || disk.exists(&path)).await, Ok(Ok(false)))
    }

    /// Deletes a partial backup with its hold.
    async fn discard(&self, name: &BackupName) -> anyhow::Result<()> {
        self.writer.release_hold(name).await?;
        let disk = self.writer.disk.clone();
        let part = self.part(name);
        let removed = detached(move || disk.remove(&part)).await?;
        removed.with_context(|| format!("cannot delete {}", self.part(name).display()))
    }
}

#[async_trait::async_trait]
impl BackupFolder for BackupDirectory {
    fn backups(&self) -> &[BackupName] {
        &self.whole
    }

    fn location(&self, name: &BackupName) -> String {
        self.file(name).display().to_string()
    }

    async fn made_at(&self, name: &BackupName) -> Option<UnixMillis> {
        let disk = self.writer.disk.clone();
        let path = self.file(name);
        Some(detached(move || read_header(&*disk, &path)).await.ok()?.ok()?.made_at)
    }

    async fn remove_leftovers(&self) -> anyhow::Result<()> {
        if self.partial.is_empty() || !self.writer.is_reconciled().await? {
            return Ok(());
        }
        let mut cleaned = Ok(());
        for name in &self.partial {
            cleaned = cleaned.and(self.discard(name).await);
        }
        cleaned
    }

    async fn write(&self, order: BackupOrder) -> anyhow::Result<Written> {
        let name = self.writer.held_name(order.number, order.now, BackupForm::Plain)?;
        if let Err(error) = self.write_file(&name, order.now).await {
            // After a failed sync the file may be whole. A hold that stays here ends with its term.
            if self.is_surely_absent(&name).await {
                let _ = self.writer.release_hold(&name).await;
            }
            return Err(error);
        }
        let location = self.location(&name);
        Ok(Written::Backup(KnownBackup { name, location, made_at: order.now }))
    }

    /// First makes the backup a partial one, durably.
    async fn delete(&self, name: &BackupName) -> anyhow::Result<()> {
        let disk = self.writer.disk.clone();
        let dir = self.path.clone();
        let from = self.file(name);
        let to = self.part(name);
        let renamed = detached(move || disk.rename(&from, &to).and_then(|()| disk.sync_dir(&dir)));
        renamed.await?.with_context(|| format!("cannot delete {}", self.location(name)))?;
        self.discard(name).await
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
