//! Files and directories, as the formats of this project need them.
//!
//! Calls block; they are made from dedicated threads (see [`crate::spawn_thread`]). The contract is the
//! weakest that real disks keep: a write is durable only after `sync` of its file, a new name only after
//! `sync_dir` of its directory, and after a failed `sync` nothing is known of any byte written since the
//! last good one.

pub mod conformance;
mod interpose;
mod real;
mod sim;
mod unmounter;

use std::io;
use std::path::Path;

pub use interpose::{Interposed, Interposer, SkipSyncs};
pub use real::RealDisk;
pub use sim::{Call, Fault, SimDisk};
pub use unmounter::Unmounter;

/// What direct writes are aligned to: the block size of every common file system and device.
pub const DIRECT_ALIGN_BYTES: usize = 4096;

/// A name in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The bare name; names that are not UTF-8 are not ours and are left out.
    pub name: String,
    /// Whether it is a directory.
    pub is_dir: bool,
}

/// Room on the file system that holds a path, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Size of the file system.
    pub total: u64,
    /// What may still be written.
    pub available: u64,
}

/// The length and modification time of a file or directory. Compare stamps for equality only: clocks jump.
///
/// A write to a file, or a change of the names in a directory, changes the stamp. Bit rot does not, and neither may a
/// change within one tick of the file system's clock after the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// Length in bytes.
    pub len: u64,
    /// Nanoseconds since 1970-01-01 UTC, modulo 2^64.
    pub modified_ns: u64,
}

/// One of the buffers of [`File::read_parts`].
#[derive(Debug)]
pub struct ReadPart {
    /// The bytes that were read so far.
    pub buffer: Vec<u8>,
    /// The length that it is to have.
    pub len: usize,
}

/// A disk: a tree of files. Paths are as the operating system takes them.
pub trait Disk: Send + Sync + 'static {
    /// Makes a new file for reading and writing; an existing one is `AlreadyExists`.
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Opens an existing file for reading, or for reading and writing.
    fn open(&self, path: &Path, writable: bool) -> io::Result<Box<dyn File>>;

    /// Renames within one directory tree, replacing an existing file.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes a directory and its parents; each new name is durable when this returns, and so is that of the
    /// deepest one that was there.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Removes an empty directory; `DirectoryNotEmpty` when it is not.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;

    /// What is in a directory, sorted by name.
    fn list(&self, path: &Path) -> io::Result<Vec<Entry>>;

    /// Makes the names in a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;

    /// Room left.
    fn space(&self, path: &Path) -> io::Result<Space>;

    /// Tells file systems apart: the same number for paths on one. `None` where the disk does not know.
    fn device(&self, path: &Path) -> io::Result<Option<u64>> {
        self.exists(path).map(|_| None)
    }

    /// Whether the device under `path` reports that it rotates; `None` if unknown, as for ZFS, Btrfs or NFS.
    /// Virtual disks often report it wrongly, so only speed may depend on the answer.
    fn rotates(&self, path: &Path) -> Option<bool> {
        let _ = path;
        None
    }

    /// Tests the file system of `file` and writes nothing. Waits while it is frozen; fails if it is dead, read-only or out of inodes.
    fn probe(&self, file: &Path) -> io::Result<()> {
        let _ = file;
        Ok(())
    }

    /// The stamp of a file or directory. Reads its inode and none of its contents.
    fn stamp(&self, path: &Path) -> io::Result<Stamp>;

    /// Bytes that a file takes up: its holes take up none, where the disk knows of them.
    fn allocated(&self, path: &Path) -> io::Result<u64> {
        self.open(path, false)?.len()
    }

    /// Bytes that all files in a directory and below it take up. One that goes meanwhile takes up none.
    fn used(&self, path: &Path) -> io::Result<u64> {
        let mut bytes = 0;
        for entry in self.list(path)? {
            let path = path.join(&entry.name);
            match if entry.is_dir { self.used(&path) } else { self.allocated(&path) } {
                Ok(more) => bytes += more,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(bytes)
    }

    /// Takes an exclusive advisory lock on the file at `path` (made if absent), held until the returned
    /// value is dropped; `WouldBlock` when another process or holder has it.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>>;

    /// Whether a file or directory exists at `path`.
    fn exists(&self, path: &Path) -> io::Result<bool>;
}

/// An exclusive lock; dropping it lets go.
pub trait Lock: Send + Sync {
    /// Whether the name `path` still stands for the locked file: not when it, or a directory above it, was
    /// removed, renamed or replaced, or the file system was unmounted.
    fn is_at(&self, path: &Path) -> io::Result<bool>;
}

/// An open file. Reads and writes name their offset, so that one handle serves many threads.
pub trait File: Send + Sync + 'static {
    /// Reads up to `buffer.len()` bytes at `offset`; 0 at the end.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes all buffers, one behind the other, at `offset`.
    fn write_at(&self, buffers: &[io::IoSlice<'_>], offset: u64) -> io::Result<()>;

    /// Writes `len` zeroes at `offset`, for small synced writes to overwrite.
    fn write_zeroes(&self, offset: u64, len: usize) -> io::Result<()> {
        self.write_at(&[io::IoSlice::new(&vec![0; len])], offset)
    }

    /// Makes all written bytes and the length durable (`fdatasync`).
    fn sync(&self) -> io::Result<()>;

    /// Has reads and writes go past the page cache from here on, or not any more; whether they do now. While
    /// they do, the addresses and lengths of buffers and the offsets are multiples of [`DIRECT_ALIGN_BYTES`]; a
    /// file system that wants more answers with `InvalidInput` and has done nothing.
    fn set_direct(&self, on: bool) -> io::Result<bool>;

    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Whether the name `path` still stands for this file: see [`Lock::is_at`].
    fn is_at(&self, path: &Path) -> io::Result<bool>;

    /// Whether it has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Cuts or extends (with zeroes) to `len`.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Allocates the blocks of a range, so that later writes fill one extent. The length and the bytes stay as they are.
    /// File systems that cannot do this answer `Unsupported`.
    fn preallocate(&self, offset: u64, len: u64) -> io::Result<()>;

    /// Gives the blocks of a range back to the file system; it reads as zeroes afterwards. The file keeps its
    /// [`Stamp`] where the system allows that.
    /// File systems that cannot do this answer `Unsupported`.
    fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()>;

    /// The `len` bytes at `offset` in a buffer of their own, which is not filled with zeroes first where that
    /// can be avoided. With `wait` false it fails with `WouldBlock` rather than wait for a device, and may do so every time.
    /// Recent Linux kernels then still start to read ahead, which can block on a hanging disk: ask only for bytes that are likely cached.
    ///
    /// # Errors
    /// `UnexpectedEof` when the file ends before.
    fn read_vec(&self, len: usize, offset: u64, wait: bool) -> io::Result<Vec<u8>> {
        if !wait {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let mut buffer = vec![0; len];
        self.read_exact_at(&mut buffer, offset)?;
        Ok(buffer)
    }

    /// Like [`File::read_vec`], into consecutive `parts`, of which the first begins at `offset`. After `WouldBlock` they may
    /// have some of their bytes, and another call with the same arguments reads the rest.
    ///
    /// # Errors
    /// `UnexpectedEof` when the file ends before.
    fn read_parts(&self, parts: &mut [ReadPart], offset: u64, wait: bool) -> io::Result<()> {
        let bytes = self.read_vec(parts.iter().map(|part| part.len).sum(), offset, wait)?;
        let mut rest = bytes.as_slice();
        for part in parts {
            let (own, later) = rest.split_at(part.len);
            part.buffer.clear();
            part.buffer.extend_from_slice(own);
            rest = later;
        }
        Ok(())
    }

    /// Reads exactly `buffer.len()` bytes at `offset`.
    ///
    /// # Errors
    /// `UnexpectedEof` when the file ends before.
    fn read_exact_at(&self, mut buffer: &mut [u8], mut offset: u64) -> io::Result<()> {
        while !buffer.is_empty() {
            match self.read_at(buffer, offset) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(n) => {
                    buffer = &mut buffer[n..];
                    offset += n as u64;
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }
}
