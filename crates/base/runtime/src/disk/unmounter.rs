//! Takes a real directory away during a test, as an unmount does.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};

use super::{Call, Disk, Interposer, RealDisk};

/// Moves a directory aside before one call on it, and leaves an empty mount point.
pub struct Unmounter {
    dir: PathBuf,
    calls_left: AtomicI64,
}

impl Unmounter {
    /// It does nothing until [`Self::unmount_after`].
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), calls_left: AtomicI64::new(-1) }
    }

    /// Lets so many calls on the directory pass first.
    pub fn unmount_after(&self, calls: i64) {
        self.calls_left.store(calls, Ordering::Relaxed);
    }

    /// Where the directory is afterwards.
    pub fn aside(&self) -> PathBuf {
        self.dir.with_added_extension("away")
    }

    /// Whether that call has come.
    pub fn has_unmounted(&self) -> bool {
        matches!(RealDisk.exists(&self.aside()), Ok(true))
    }
}

impl Interposer for Unmounter {
    fn intercept<T>(
        &self,
        _: Call,
        path: &Path,
        inner: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        if path.starts_with(&self.dir) && self.calls_left.fetch_sub(1, Ordering::Relaxed) == 0 {
            RealDisk.rename(&self.dir, &self.aside())?;
            RealDisk.create_dir_all(&self.dir)?;
        }
        inner()
    }
}
