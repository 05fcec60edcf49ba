//! Turns the source that an operator names into a plain, verified backup file.
//!
//! It needs no server and no store, and it only reads its source.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use host::home::KEYRING;
use keys::Keyring;
use kv::transfer::{Damage, StreamVerifier, Summary, verify_file};
use runtime::disk::{Disk, File};
use runtime::off_the_runtime;
use types::units::ByteSize;

use super::bucket::{BackupBucket, ObjectReader};
use super::choice::{self, Choice};
use super::encrypted::{self, BackupDecryptor, DecryptError};
use super::name::BackupForm;
use super::plain_copy::PlainCopy;
use crate::operation::Progress;

const PIECE_BYTES: usize = 1 << 20;
const PROGRESS_EVERY_BYTES: u64 = 64 << 20;

/// Where a backup is to be found.
pub enum BackupSource {
    /// A plain or an encrypted file, a directory of backups, or a drive with default backups.
    Path(PathBuf),
    /// An object, or a folder that a schedule has filled.
    Bucket(BackupBucket),
    /// The command's standard input, with a plain or an encrypted backup.
    Stdin(Box<dyn Read + Send>),
}

/// A plain backup that was verified. Dropping it frees the file if that is a temporary copy.
pub struct FetchedBackup {
    /// The path or URL of the backup that was chosen.
    pub origin: String,
    /// What the backup holds.
    pub summary: Summary,
    path: PathBuf,
    /// Keeps `path` valid.
    _copy: Option<PlainCopy>,
}

/// The means of one fetch.
struct Fetch<'a> {
    disk: &'a Arc<dyn Disk>,
    keyring: Option<&'a Keyring>,
    copy_dirs: &'a [PathBuf],
    progress: &'a Progress,
}

enum BackupReader<'a> {
    File { file: Box<dyn File>, offset: u64, len_bytes: u64 },
    Object(Box<ObjectReader<'a>>),
    Stream(Box<dyn Read + Send>),
}

impl BackupSource {
    /// Chooses the newest backup of the source and verifies it. Any but a plain file is first copied, in plain, to the
    /// first of `copy_dirs` that has room; the copy is on the real disk. Without a `keyring`, a default backup is opened
    /// with the keyring on its drive.
    ///
    /// # Errors
    /// When the source has no backup or those of several clusters, or the chosen backup cannot be used. The message
    /// then names the next older one.
    #[runtime::boxed]
    pub async fn fetch(
        self,
        disk: &Arc<dyn Disk>,
        keyring: Option<&Keyring>,
        copy_dirs: &[PathBuf],
        progress: &Progress,
    ) -> anyhow::Result<FetchedBackup> {
        let fetch = Fetch { disk, keyring, copy_dirs, progress };
        match self {
            Self::Path(path) => fetch.path(&path).await,
            Self::Bucket(bucket) => fetch.bucket(&bucket).await,
            Self::Stdin(stream) => {
                fetch.copy(BackupReader::Stream(stream), "standard input".to_owned()).await
            }
        }
    }
}

impl FetchedBackup {
    /// The plain file.
    pub fn path(&self) -> &Path {
        &self.path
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
            return Ok(FetchedBackup { origin, summary, path: path.to_owned(), _copy: None });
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
        let damaged = |damage: Damage| anyhow!("{origin} cannot be used: {damage}");
        let mut piece = reader.beginning().await.with_context(unreadable)?;
        ensure!(!piece.is_empty(), "{origin} cannot be used: it is empty");
        // A writer to the bucket must not pass off a plain file, which nothing authenticates.
        let is_encrypted = encrypted::is_encrypted(&piece)
            || BackupForm::of_name(&origin) == Some(BackupForm::Encrypted);
        let mut decryptor = is_encrypted.then(|| BackupDecryptor::new(self.keyring));
        let mut verifier = StreamVerifier::default();
        let mut copy = off_the_runtime(|| PlainCopy::create(self.copy_dirs))?;
        let mut read_bytes = 0;
        loop {
            self.report(read_bytes, read_bytes + piece.len() as u64, reader.len_bytes());
            read_bytes += piece.len() as u64;
            if let Some(decryptor) = &mut decryptor {
                piece = decryptor.decrypt(&piece).map_err(unusable)?.into();
            }
            // First, so that a stream of something else cannot fill the disk.
            verifier.feed(&piece).map_err(damaged)?;
            off_the_runtime(|| copy.append(&piece))?;
            match reader.next_piece().await.with_context(unreadable)? {
                Some(next) => piece = next,
                None => break,
            }
        }
        decryptor.map(BackupDecryptor::finish).transpose().map_err(unusable)?;
        let summary = verifier.finish().map_err(damaged)?;
        Ok(FetchedBackup { origin, summary, path: copy.path(), _copy: Some(copy) })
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
            Self::Stream(stream) => {
                let mut piece = Vec::with_capacity(PIECE_BYTES);
                let len =
                    off_the_runtime(|| stream.take(PIECE_BYTES as u64).read_to_end(&mut piece))?;
                Ok((len > 0).then(|| piece.into()))
            }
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
            Self::Stream(_) => None,
        }
    }
}

/// The keyring next to the directory of a default backup.
fn keyring_on_drive(backup: &Path) -> Option<Keyring> {
    let meta = backup.parent()?.parent()?;
    let copies = [meta.join(host::keyring::COPY)];
    host::keyring::usable(&meta.join(KEYRING), &copies).into_iter().next()
}
