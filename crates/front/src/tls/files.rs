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

#[derive(Clone)]
pub(super) struct SmallFiles {
    disk: Arc<dyn Disk>,
    pool: BlockingPool,
}

impl SmallFiles {
    pub(super) fn new(disk: Arc<dyn Disk>, clock: Arc<dyn Clock>) -> Self {
        Self { disk, pool: BlockingPool::new(clock, THREADS) }
    }

    /// Opens the path each time, and so follows a symbolic link that was swapped.
    pub(super) async fn read(&self, path: &Path) -> Result<Vec<u8>, TlsError> {
        let (disk, owned) = (self.disk.clone(), path.to_owned());
        let bytes = self.run(move || read(&*disk, &owned)).await;
        bytes.map_err(|error| TlsError::Read(path.to_owned(), error))
    }

    pub(super) async fn read_if_exists(&self, path: &Path) -> Result<Option<Vec<u8>>, TlsError> {
        match self.read(path).await {
            Err(TlsError::Read(_, error)) if error.kind() == ErrorKind::NotFound => Ok(None),
            bytes => bytes.map(Some),
        }
    }

    /// After a crash the file has its old contents or its new ones.
    pub(super) async fn replace(&self, path: &Path, bytes: &[u8]) -> Result<(), TlsError> {
        let (disk, owned, bytes) = (self.disk.clone(), path.to_owned(), bytes.to_vec());
        let replaced = self.run(move || replace(&*disk, &owned, &bytes)).await;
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
