//! Writes one encrypted backup onto a drive. The file gets its name only when it is durable and was read back.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use keys::Keyring;
use kv::transfer::{PART_SUFFIX, Sink};
use runtime::Clock;
use runtime::disk::{Disk, File};
use shards::Store;
use types::DriveId;
use types::units::ByteSize;

use super::drives::{NoRoom, folder_on};
use super::encrypted::BackupDecryptor;
use super::name::BackupName;
use super::writer::{BackupWriter, SentBackup, WRITE_LIMIT, detached};

const PIECE_BYTES: u64 = 1 << 20;
/// Unsynced bytes would delay the syncs of shards and metadata on the same drive.
const SYNC_EVERY_BYTES: u64 = 32 << 20;

/// A backup that is being written.
pub(super) struct DriveFile {
    part: Arc<PartFile>,
    len_bytes: u64,
    clock: Arc<dyn Clock>,
}

/// Every call blocks.
struct PartFile {
    disk: Arc<dyn Disk>,
    file: Box<dyn File>,
    folder: PathBuf,
    path: PathBuf,
    final_path: PathBuf,
    /// The space that must stay available.
    floor_bytes: u64,
}

/// Decrypts a whole file, and so checks every byte. Blocks.
pub(super) fn verify(
    disk: &dyn Disk,
    path: &Path,
    keyring: Option<&Keyring>,
) -> anyhow::Result<()> {
    let mut decryptor = BackupDecryptor::new(keyring);
    read_pieces(disk, path, |piece| Ok(decryptor.decrypt(piece).map(drop)?))?;
    decryptor.finish()?;
    Ok(())
}

fn read_pieces(
    disk: &dyn Disk,
    path: &Path,
    mut take: impl FnMut(&[u8]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let file = disk.open(path, false)?;
    let len = file.len()?;
    for offset in (0..len).step_by(PIECE_BYTES as usize) {
        take(&file.read_vec((len - offset).min(PIECE_BYTES) as usize, offset, true)?)?;
    }
    Ok(())
}

impl DriveFile {
    pub(super) async fn create(
        writer: &BackupWriter,
        drive: &Path,
        id: DriveId,
        name: &BackupName,
        floor_bytes: u64,
    ) -> anyhow::Result<Self> {
        let disk = writer.disk.clone();
        let drive = drive.to_owned();
        let folder = folder_on(&drive);
        let path = folder.join(format!("{name}{PART_SUFFIX}"));
        let final_path = folder.join(name.as_str());
        let create = move || {
            // The listing is minutes old for a large store. Writing must not fill the mount point of a disk that has gone.
            let identity = Store::identity(disk.clone(), &drive)?;
            ensure!(identity.is_some_and(|it| it.drive == id), "the drive has gone");
            disk.create_dir_all(&folder)?;
            let file = disk.create(&path)?;
            Ok(PartFile { disk, file, folder, path, final_path, floor_bytes })
        };
        let clock = writer.runtime.clock.clone();
        let created = runtime::timeout(&*clock, WRITE_LIMIT, detached(create)).await;
        let part = Arc::new(created.context("the drive hangs")???);
        Ok(Self { part, len_bytes: 0, clock })
    }

    /// Publishes the backup that was `sent`. After any failure it removes the part.
    pub(super) async fn finish(self, sent: anyhow::Result<SentBackup>) -> anyhow::Result<()> {
        let part = self.part.clone();
        let published = async { detached(move || part.publish(&sent?)).await? }.await;
        if published.is_err() {
            let part = self.part;
            // A part that stays here goes in a later round.
            let removed = detached(move || part.disk.remove(&part.path));
            let _ = runtime::timeout(&*self.clock, WRITE_LIMIT, removed).await;
        }
        published
    }
}

impl PartFile {
    fn append(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let end = offset + bytes.len() as u64;
        // Clients fill the drive meanwhile.
        if self.disk.space(&self.folder)?.available < self.floor_bytes + bytes.len() as u64 {
            return Err(io::Error::new(io::ErrorKind::StorageFull, NoRoom(ByteSize(end))));
        }
        self.file.write_at(&[IoSlice::new(bytes)], offset)?;
        if offset / SYNC_EVERY_BYTES < end / SYNC_EVERY_BYTES {
            self.file.sync()?;
        }
        Ok(())
    }

    fn publish(&self, sent: &SentBackup) -> anyhow::Result<()> {
        self.file.sync()?;
        let mut read_back = sent.read_back();
        let read = read_pieces(&*self.disk, &self.path, |piece| read_back.take(piece));
        read.and_then(|()| read_back.finish()).context("it cannot be read back")?;
        self.disk.rename(&self.path, &self.final_path)?;
        Ok(self.disk.sync_dir(&self.folder)?)
    }
}

#[async_trait::async_trait]
impl Sink for DriveFile {
    async fn put(&mut self, bytes: Bytes) -> io::Result<()> {
        let part = self.part.clone();
        let offset = self.len_bytes;
        self.len_bytes += bytes.len() as u64;
        let write = detached(move || part.append(&bytes, offset));
        let written = runtime::timeout(&*self.clock, WRITE_LIMIT, write).await;
        written.ok_or(io::ErrorKind::TimedOut)??
    }
}
