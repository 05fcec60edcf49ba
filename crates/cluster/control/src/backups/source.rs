//! Turns the source that an operator names into a plain, verified backup file.
//!
//! It needs no server and no store, and it only reads its source.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use bytes::Bytes;
use host::home::KEYRING;
use keys::Keyring;
use kv::transfer::{BackupFile, Summary, TransferError, verify_file};
use runtime::disk::{Disk, File};
use runtime::off_the_runtime;
use types::units::ByteSize;

use super::bucket::{BackupBucket, ObjectReader};
use super::choice::{self, Choice};
use super::encrypted::{self, BackupDecryptor, DecryptError};
use super::name::BackupForm;
use crate::operation::Progress;

const PIECE_BYTES: usize = 1 << 20;
const PROGRESS_EVERY_BYTES: u64 = 64 << 20;

/// Where a backup is to be found.
pub enum BackupSource {
    /// A plain or an encrypted file, a directory of backups, or a drive with default backups.
    Path(PathBuf),
    /// An object, or a folder that a schedule has filled.
    Bucket(BackupBucket),
}

/// A plain backup that was verified. Dropping it removes the file if that is a temporary copy.
pub struct FetchedBackup {
    /// The path or URL of the backup that was chosen.
    pub origin: String,
    /// What the backup holds.
    pub summary: Summary,
    path: PathBuf,
    /// The disk of a temporary copy.
    copy_on: Option<Arc<dyn Disk>>,
}

/// The means of one fetch.
struct Fetch<'a> {
    disk: &'a Arc<dyn Disk>,
    keyring: Option<&'a Keyring>,
    scratch: &'a Path,
    progress: &'a Progress,
}

enum BackupReader<'a> {
    File { file: Box<dyn File>, offset: u64, len_bytes: u64 },
    Object(Box<ObjectReader<'a>>),
}

impl BackupSource {
    /// Chooses the newest backup of the source and verifies it. A backup that is encrypted or remote is first copied, in
    /// plain, into the directory `scratch`, which is created then. Without a `keyring`, a default backup is opened with
    /// the keyring on its drive.
    ///
    /// # Errors
    /// When the source has no backup or those of several clusters, or the chosen backup cannot be used. The message
    /// then names the next older one.
    #[runtime::boxed]
    pub async fn fetch(
        &self,
        disk: &Arc<dyn Disk>,
        keyring: Option<&Keyring>,
        scratch: &Path,
        progress: &Progress,
    ) -> anyhow::Result<FetchedBackup> {
        let fetch = Fetch { disk, keyring, scratch, progress };
        match self {
            Self::Path(path) => fetch.path(path).await,
            Self::Bucket(bucket) => fetch.bucket(bucket).await,
        }
    }
}

impl BackupSource {
    /// Whether [`Self::fetch`] will write a copy. It writes none of a source that it cannot read. Blocks.
    pub fn needs_copy(&self, disk: &dyn Disk) -> bool {
        let Self::Path(path) = self else { return true };
        let file = match choice::in_directory(disk, path) {
            Ok(Some(choice)) => PathBuf::from(choice.newest),
            Ok(None) => path.clone(),
            Err(_) => return false,
        };
        choice::beginning(disk, &file).is_ok_and(|beginning| encrypted::is_encrypted(&beginning))
    }
}

impl FetchedBackup {
    /// The plain file.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for FetchedBackup {
    fn drop(&mut self) {
        if let Some(disk) = &self.copy_on
            && let Err(error) = off_the_runtime(|| disk.remove(&self.path))
        {
            tracing::warn!(file = %self.path.display(), %error, "a plain copy of the backup stays");
        }
    }
}

impl Fetch<'_> {
    async fn path(&self, path: &Path) -> anyhow::Result<FetchedBackup> {
        let Some(choice) = off_the_runtime(|| choice::in_directory(&**self.disk, path))? else {
            return self.file(path).await;
        };
        self.announce(&choice);
        choice.judge(self.file(Path::new(&choice.newest)).await)
    }

    async fn file(&self, path: &Path) -> anyhow::Result<FetchedBackup> {
        let origin = path.display().to_string();
        let beginning = off_the_runtime(|| choice::beginning(&**self.disk, path));
        if !encrypted::is_encrypted(&beginning.with_context(|| format!("cannot read {origin}"))?) {
            let summary = off_the_runtime(|| verify_file(&**self.disk, path))?;
            return Ok(FetchedBackup { origin, summary, path: path.to_owned(), copy_on: None });
        }
        let file = off_the_runtime(|| self.disk.open(path, false))?;
        let len_bytes = off_the_runtime(|| file.len())?;
        let reader = BackupReader::File { file, offset: 0, len_bytes };
        let on_drive = self.keyring.is_none().then(|| keyring_on_drive(path)).flatten();
        let fetch = Fetch { keyring: self.keyring.or(on_drive.as_ref()), ..*self };
        fetch.copy(reader, origin).await
    }

    async fn bucket(&self, bucket: &BackupBucket) -> anyhow::Result<FetchedBackup> {
        let url = &bucket.url;
        if BackupForm::of_name(url.path()).is_some() {
            return self.object(bucket, url.path(), url.to_string()).await;
        }
        let names = bucket.list().await.with_context(|| format!("cannot read {url}"))?;
        let choice = choice::in_bucket(url, names)?;
        self.announce(&choice);
        let name = choice.newest.rsplit('/').next().unwrap_or_default();
        choice.judge(self.object(bucket, &url.key_of(name), choice.newest.clone()).await)
    }

    async fn object(
        &self,
        bucket: &BackupBucket,
        key: &str,
        origin: String,
    ) -> anyhow::Result<FetchedBackup> {
        let reader = bucket.open(key).await.with_context(|| format!("cannot read {origin}"))?;
        self.copy(BackupReader::Object(Box::new(reader)), origin).await
    }

    fn announce(&self, choice: &Choice) {
        (self.progress)(&format!("the newest backup is {}", choice.newest));
    }

    async fn copy(
        &self,
        mut reader: BackupReader<'_>,
        origin: String,
    ) -> anyhow::Result<FetchedBackup> {
        let unusable = |error: DecryptError| anyhow!("{origin} cannot be used: {error}");
        let unreadable = || format!("cannot read {origin}");
        let mut piece = reader.beginning().await.with_context(unreadable)?;
        // A writer to the bucket must not pass off a plain file, which nothing authenticates.
        let is_encrypted = encrypted::is_encrypted(&piece)
            || BackupForm::of_name(&origin) == Some(BackupForm::Encrypted);
        let mut decryptor = is_encrypted.then(|| BackupDecryptor::new(self.keyring));
        let path = self.scratch.join("fetched-backup.plain");
        let mut copy = None;
        let mut read_bytes = 0;
        loop {
            self.report(read_bytes, read_bytes + piece.len() as u64, reader.len_bytes());
            read_bytes += piece.len() as u64;
            if let Some(decryptor) = &mut decryptor {
                piece = decryptor.decrypt(&piece).map_err(unusable)?.into();
            }
            // The copy begins only after the header was accepted, so a wrong keyring changes nothing.
            let file = match &mut copy {
                Some(file) => file,
                None => copy.insert(off_the_runtime(|| self.create_copy(&path))?),
            };
            off_the_runtime(|| file.append(&piece)).with_context(|| self.cannot_copy())?;
            match reader.next_piece().await.with_context(unreadable)? {
                Some(next) => piece = next,
                None => break,
            }
        }
        decryptor.map(BackupDecryptor::finish).transpose().map_err(unusable)?;
        let copy = copy.with_context(unreadable)?;
        let summary = match off_the_runtime(|| copy.finish(None)) {
            Err(TransferError::Damaged { damage, .. }) => {
                bail!("{origin} cannot be used: {damage}")
            }
            finished => finished?,
        };
        Ok(FetchedBackup { origin, summary, path, copy_on: Some(self.disk.clone()) })
    }

    /// Replaces the copy that a killed command has left.
    fn create_copy(&self, path: &Path) -> anyhow::Result<BackupFile> {
        let cannot = || self.cannot_copy();
        self.disk.create_dir_all(self.scratch).with_context(cannot)?;
        if self.disk.exists(path).with_context(cannot)? {
            self.disk.remove(path).with_context(cannot)?;
        }
        Ok(BackupFile::create(self.disk.clone(), path)?)
    }

    fn cannot_copy(&self) -> String {
        format!("cannot write a plain copy of the backup into {}", self.scratch.display())
    }

    fn report(&self, before: u64, now: u64, len_bytes: Option<u64>) {
        if before / PROGRESS_EVERY_BYTES < now / PROGRESS_EVERY_BYTES {
            let whole = len_bytes.map(|len| format!(" of {}", ByteSize(len))).unwrap_or_default();
            (self.progress)(&format!("backup: read {}{whole}", ByteSize(now)));
        }
    }
}

impl BackupReader<'_> {
    /// At least the header of an encrypted backup, unless the file is shorter.
    async fn beginning(&mut self) -> anyhow::Result<Bytes> {
        let mut bytes = Vec::new();
        while bytes.len() < encrypted::HEADER_MAX_BYTES
            && let Some(piece) = self.next_piece().await?
        {
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes.into())
    }

    async fn next_piece(&mut self) -> anyhow::Result<Option<Bytes>> {
        match self {
            Self::Object(reader) => Ok(reader.next_piece().await?),
            Self::File { file, offset, len_bytes } => {
                let len = (*len_bytes - *offset).min(PIECE_BYTES as u64) as usize;
                let piece = off_the_runtime(|| file.read_vec(len, *offset, true))?;
                *offset += len as u64;
                Ok((len > 0).then(|| piece.into()))
            }
        }
    }

    fn len_bytes(&self) -> Option<u64> {
        match self {
            Self::Object(reader) => reader.len_bytes,
            Self::File { len_bytes, .. } => Some(*len_bytes),
        }
    }
}

/// The keyring next to the directory of a default backup.
fn keyring_on_drive(backup: &Path) -> Option<Keyring> {
    let meta = backup.parent()?.parent()?;
    let copies = [meta.join(host::keyring::COPY)];
    host::keyring::usable(&meta.join(KEYRING), &copies).into_iter().next()
}
