//! Reads and replaces the small files of keys and certificates, off the runtime: a hanging disk stops only the caller.

use std::io::{self, ErrorKind, IoSlice};
use std::path::Path;
use std::sync::Arc;

use runtime::disk::Disk;
use runtime::{BlockingPool, Clock};

use super::TlsError;

/// No chain comes near this size; a longer file is a mistake.
const MAX_BYTES: u64 = 1 << 20;

/// One for each source of certificates.
const THREADS: usize = 3;

/// Stores the keys and certificates that this process makes. Calls may block.
pub trait OwnFiles: Send + Sync + 'static {
    /// The bytes of a file; `NotFound` for an absent one.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Replaces a file durably and in one step.
    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()>;
}

impl OwnFiles for Arc<dyn Disk> {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        read(&**self, path)
    }

    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        replace(&**self, path, bytes)
    }
}

#[derive(Clone)]
pub(super) struct SmallFiles {
    pub(super) disk: Arc<dyn Disk>,
    own: Arc<dyn OwnFiles>,
    pool: BlockingPool,
}

impl SmallFiles {
    pub(super) fn new(disk: Arc<dyn Disk>, own: Arc<dyn OwnFiles>, clock: Arc<dyn Clock>) -> Self {
        Self { disk, own, pool: BlockingPool::new(clock, THREADS) }
    }

    /// Opens the path each time, and so follows a symbolic link that was swapped.
    pub(super) async fn read(&self, path: &Path) -> Result<Vec<u8>, TlsError> {
        let (disk, owned) = (self.disk.clone(), path.to_owned());
        let bytes = self.run(move || read(&*disk, &owned)).await;
        bytes.map_err(|error| TlsError::Read(path.to_owned(), error))
    }

    /// Reads a file that [`Self::replace`] wrote.
    pub(super) async fn read_if_exists(&self, path: &Path) -> Result<Option<Vec<u8>>, TlsError> {
        let (own, owned) = (self.own.clone(), path.to_owned());
        match self.run(move || own.read(&owned)).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            bytes => bytes.map(Some).map_err(|error| TlsError::Read(path.to_owned(), error)),
        }
    }

    /// After a crash the file has its old contents or its new ones.
    pub(super) async fn replace(&self, path: &Path, bytes: &[u8]) -> Result<(), TlsError> {
        let (own, owned, bytes) = (self.own.clone(), path.to_owned(), bytes.to_vec());
        let replaced = self.run(move || own.replace(&owned, &bytes)).await;
        replaced.map_err(|error| TlsError::Write(path.to_owned(), error))
    }

    /// Runs a call that waits for the disk.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.pool.run(call).await.map_err(io::Error::other)?
    }
}

fn read(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path, false)?;
    match file.len()? {
        len @ ..=MAX_BYTES => file.read_vec(len as usize, 0, true),
        _ => Err(ErrorKind::FileTooLarge.into()),
    }
}

fn replace(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let directory = path.parent().ok_or(ErrorKind::InvalidInput)?;
    let unfinished = path.with_added_extension("new");
    disk.create_dir_all(directory)?;
    if disk.exists(&unfinished)? {
        disk.remove(&unfinished)?;
    }
    let file = disk.create(&unfinished)?;
    file.write_at(&[IoSlice::new(bytes)], 0)?;
    file.sync()?;
    disk.rename(&unfinished, path)?;
    disk.sync_dir(directory)
}
