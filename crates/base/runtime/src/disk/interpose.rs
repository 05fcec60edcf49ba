//! A disk in front of another one, for tests that watch, delay or fail calls.
//!
//! An [`Interposer`] sees the calls that can wait for a device. So that it sees every read, reads never take the inner
//! file's fast paths; for the same reason the provided methods of [`Disk`] go through the required ones.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Call, Disk, Entry, File, Lock, Space, Stamp};

/// Intercepts the calls to a disk and to its open files. By default every call passes unchanged.
pub trait Interposer: Send + Sync + 'static {
    /// Answers a call on `path`, which for a rename is the old name. `inner` makes the call on the inner disk.
    fn intercept<T>(
        &self,
        call: Call,
        path: &Path,
        inner: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        let _ = (call, path);
        inner()
    }

    /// Answers [`Disk::space`].
    fn space(&self, inner: &dyn Disk, path: &Path) -> io::Result<Space> {
        self.intercept(Call::Space, path, || inner.space(path))
    }

    /// Answers [`Disk::probe`].
    fn probe(&self, inner: &dyn Disk, file: &Path) -> io::Result<()> {
        inner.probe(file)
    }

    /// Answers [`File::sync`] for the file that was opened as `path`.
    fn sync(&self, inner: &dyn File, path: &Path) -> io::Result<()> {
        self.intercept(Call::Sync, path, || inner.sync())
    }
}

/// Reports each sync of a file as done and skips it: shows that a test notices lost writes.
pub struct SkipSyncs;

impl Interposer for SkipSyncs {
    fn sync(&self, _: &dyn File, _: &Path) -> io::Result<()> {
        Ok(())
    }
}

/// A disk with an interposer in front of it.
pub struct Interposed<I> {
    inner: Box<dyn Disk>,
    by: Arc<I>,
}

impl<I: Interposer> Interposed<I> {
    /// Puts `by` in front of `inner`.
    pub fn new(inner: impl Disk, by: Arc<I>) -> Arc<Self> {
        Arc::new(Self { inner: Box::new(inner), by })
    }

    fn file(&self, inner: Box<dyn File>, path: &Path) -> Box<dyn File> {
        Box::new(InterposedFile { inner, path: path.to_owned(), by: self.by.clone() })
    }
}

impl<I: Interposer> Disk for Interposed<I> {
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(self.file(self.by.intercept(Call::Create, path, || self.inner.create(path))?, path))
    }

    fn open(&self, path: &Path, writable: bool) -> io::Result<Box<dyn File>> {
        let open = || self.inner.open(path, writable);
        Ok(self.file(self.by.intercept(Call::Open, path, open)?, path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.by.intercept(Call::Rename, from, || self.inner.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.by.intercept(Call::Remove, path, || self.inner.remove(path))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.by.intercept(Call::MakeDir, path, || self.inner.create_dir_all(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.by.intercept(Call::Remove, path, || self.inner.remove_dir(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.by.intercept(Call::List, path, || self.inner.list(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.by.intercept(Call::SyncDir, path, || self.inner.sync_dir(path))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.by.space(&*self.inner, path)
    }

    fn probe(&self, file: &Path) -> io::Result<()> {
        self.by.probe(&*self.inner, file)
    }

    fn stamp(&self, path: &Path) -> io::Result<Stamp> {
        self.by.intercept(Call::Stamp, path, || self.inner.stamp(path))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.by.intercept(Call::Lock, path, || self.inner.lock(path))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.by.intercept(Call::Exists, path, || self.inner.exists(path))
    }
}

struct InterposedFile<I> {
    inner: Box<dyn File>,
    path: PathBuf,
    by: Arc<I>,
}

impl<I: Interposer> File for InterposedFile<I> {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.by.intercept(Call::Read, &self.path, || self.inner.read_at(buffer, offset))
    }

    fn write_at(&self, buffers: &[io::IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.by.intercept(Call::Write, &self.path, || self.inner.write_at(buffers, offset))
    }

    fn sync(&self) -> io::Result<()> {
        self.by.sync(&*self.inner, &self.path)
    }

    fn set_direct(&self, on: bool) -> io::Result<bool> {
        self.inner.set_direct(on)
    }

    fn len(&self) -> io::Result<u64> {
        self.by.intercept(Call::Len, &self.path, || self.inner.len())
    }

    fn is_at(&self, path: &Path) -> io::Result<bool> {
        self.by.intercept(Call::IsAt, path, || self.inner.is_at(path))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.by.intercept(Call::SetLen, &self.path, || self.inner.set_len(len))
    }

    fn preallocate(&self, offset: u64, len: u64) -> io::Result<()> {
        self.by.intercept(Call::Preallocate, &self.path, || self.inner.preallocate(offset, len))
    }

    fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()> {
        self.by.intercept(Call::Punch, &self.path, || self.inner.punch_hole(offset, len))
    }
}
