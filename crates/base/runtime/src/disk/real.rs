//! The operating system's disk.

use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::FlockOperation;

use super::{Disk, Entry, File, Lock, ReadPart, Space, Stamp};

/// Files of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

struct RealFile(fs::File);

struct RealLock {
    file: fs::File,
}

/// Closing the file would do, were it not open in children of this process too, from their fork on until they are
/// another program.
impl Drop for RealLock {
    fn drop(&mut self) {
        let _ = rustix::fs::flock(&self.file, FlockOperation::Unlock);
    }
}

impl Lock for RealLock {
    fn is_at(&self, path: &Path) -> io::Result<bool> {
        is_at(&self.file, path)
    }
}

/// A file that is open keeps its number: no other can have it.
fn is_at(file: &fs::File, path: &Path) -> io::Result<bool> {
    let named = match fs::metadata(path) {
        Ok(named) => named,
        Err(error) => {
            let is_gone = [io::ErrorKind::NotFound, io::ErrorKind::NotADirectory];
            return if is_gone.contains(&error.kind()) { Ok(false) } else { Err(error) };
        }
    };
    // After a disk is pulled, XFS fails `fstat` on its open files. The path still resolves, so it is on a newer mount.
    let Ok(held) = file.metadata() else { return Ok(false) };
    Ok((held.dev(), held.ino()) == (named.dev(), named.ino()))
}

/// The modes are explicit because the umask does not apply in a directory with a default ACL.
const FILE_MODE: u32 = 0o600;
const DIRECTORY_MODE: u32 = 0o700;

/// Most buffers that one `preadv` or `pwritev` takes on Linux.
const IOV_MAX: usize = 1024;

#[allow(clippy::disallowed_methods, reason = "this is the door")]
impl Disk for RealDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(FILE_MODE)
            .open(path)?;
        Ok(Box::new(RealFile(file)))
    }

    fn open(&self, path: &Path, writable: bool) -> io::Result<Box<dyn File>> {
        let file = fs::OpenOptions::new().read(true).write(writable).open(path)?;
        Ok(Box::new(RealFile(file)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut missing: Vec<PathBuf> = Vec::new();
        let mut at = path;
        while !at.as_os_str().is_empty() && !at.try_exists()? {
            missing.push(at.to_owned());
            match at.parent() {
                Some(parent) => at = parent,
                None => break,
            }
        }
        // The last name that is there may be of a process that was killed before it had synced it.
        if !at.as_os_str().is_empty() {
            sync_if_allowed(self.sync_dir(parent_of(at)))?;
        }
        for dir in missing.iter().rev() {
            match fs::DirBuilder::new().mode(DIRECTORY_MODE).create(dir) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error),
            }
            // Also when another thread made it: its own sync may still be under way.
            self.sync_dir(parent_of(dir))?;
        }
        if path.as_os_str().is_empty() || path.is_dir() {
            Ok(())
        } else {
            Err(io::ErrorKind::NotADirectory.into())
        }
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            if let Ok(name) = entry.file_name().into_string() {
                entries.push(Entry { name, is_dir: entry.file_type()?.is_dir() });
            }
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        fs::File::open(path)?.sync_all()
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(Space {
            total: stat.f_blocks.saturating_mul(stat.f_frsize),
            available: stat.f_bavail.saturating_mul(stat.f_frsize),
        })
    }

    fn device(&self, path: &Path) -> io::Result<Option<u64>> {
        Ok(Some(fs::metadata(path)?.dev()))
    }

    fn rotates(&self, path: &Path) -> Option<bool> {
        let device = fs::metadata(path).ok()?.dev();
        let number = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
        rotates_in_sysfs(&Path::new("/sys/dev/block").join(number))
    }

    fn probe(&self, file: &Path) -> io::Result<()> {
        use rustix::io::Errno;

        /// Left for the metadata, without which no object could be deleted.
        const SPARE_INODES: u64 = 64;
        // Other errors concern the file or this process, such as its limit of descriptors.
        let of_file_system = |error: io::Error| match Errno::from_io_error(&error) {
            Some(Errno::IO | Errno::NODEV | Errno::NOTCONN | Errno::ROFS | Errno::STALE) => {
                Err(error)
            }
            _ => Ok(()),
        };
        let read = fs::File::open(file).and_then(|file| file.read_at(&mut [0], 0));
        read.map(drop).or_else(of_file_system)?;
        // Linux asks the file system for write access before it looks for the name.
        fs::remove_file(file.with_extension("never-exists")).or_else(of_file_system)?;
        match rustix::fs::statvfs(file) {
            // A file system without a fixed number of inodes reports none.
            Ok(stat) if stat.f_files > 0 && stat.f_favail < SPARE_INODES => Err(io::Error::new(
                io::ErrorKind::StorageFull,
                "the file system has no free inodes",
            )),
            _ => Ok(()),
        }
    }

    fn stamp(&self, path: &Path) -> io::Result<Stamp> {
        let metadata = fs::metadata(path)?;
        // A copy tool restores the mtime of a directory even if it left files out. It cannot set the ctime.
        let (seconds, nanoseconds) = if metadata.is_dir() {
            (metadata.ctime(), metadata.ctime_nsec())
        } else {
            (metadata.mtime(), metadata.mtime_nsec())
        };
        let modified_ns = seconds.wrapping_mul(1_000_000_000).wrapping_add(nanoseconds) as u64;
        Ok(Stamp { len: metadata.len(), modified_ns })
    }

    fn allocated(&self, path: &Path) -> io::Result<u64> {
        // In units of 512 bytes, whatever the file system's own are.
        Ok(fs::symlink_metadata(path)?.blocks().saturating_mul(512))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(FILE_MODE)
            .open(path)?;
        rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        Ok(Box::new(RealLock { file }))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }
}

/// Reads the flag of the block device at `entry`. A partition has no queue of its own: its parent is the disk.
fn rotates_in_sysfs(entry: &Path) -> Option<bool> {
    let read = |name| fs::read_to_string(entry.join(name));
    let flag = read("queue/rotational").or_else(|_| read("../queue/rotational")).ok()?;
    Some(flag.trim() == "1")
}

/// The directory of a name that somebody else made may not be ours to open.
fn sync_if_allowed(outcome: io::Result<()>) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
    match outcome {
        Err(error)
            if [InvalidInput, PermissionDenied, ReadOnlyFilesystem].contains(&error.kind()) =>
        {
            Ok(())
        }
        outcome => outcome,
    }
}

/// The directory that holds the name of `path`.
fn parent_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        Some(_) => Path::new("."),
        None => path,
    }
}

impl File for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn read_vec(&self, len: usize, offset: u64, wait: bool) -> io::Result<Vec<u8>> {
        let mut parts = [ReadPart { buffer: Vec::new(), len }];
        self.read_parts(&mut parts, offset, wait)?;
        let [part] = parts;
        Ok(part.buffer)
    }

    fn read_parts(&self, parts: &mut [ReadPart], offset: u64, wait: bool) -> io::Result<()> {
        let len: usize = parts.iter().map(|part| part.len).sum();
        let mut done: usize = parts.iter().map(|part| part.buffer.len()).sum();
        while done < len {
            match read_more(&self.0, parts, offset.saturating_add(done as u64), wait) {
                Ok(read) if done + read == len => return Ok(()),
                // The caller reads again with waiting, and that read reports the cause.
                _ if !wait => return Err(io::ErrorKind::WouldBlock.into()),
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(read) => done += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn write_at(&self, buffers: &[io::IoSlice<'_>], mut offset: u64) -> io::Result<()> {
        for chunk in buffers.chunks(IOV_MAX) {
            offset = write_chunk(&self.0, chunk, offset)?;
        }
        Ok(())
    }

    /// One call for each page. A longer write makes a large folio in the page cache, and Linux would then charge the whole folio
    /// to this process for each small write into it, and scan all of it in each sync.
    fn write_zeroes(&self, offset: u64, len: usize) -> io::Result<()> {
        const PAGE: [u8; 4096] = [0; 4096];
        let page_bytes = PAGE.len() as u64;
        let mut end = offset.saturating_add(len as u64);
        // From the end, so that a process that is killed meanwhile leaves the whole length.
        while end > offset {
            let start = ((end - 1) / page_bytes * page_bytes).max(offset);
            self.0.write_all_at(&PAGE[..(end - start) as usize], start)?;
            end = start;
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn set_direct(&self, on: bool) -> io::Result<bool> {
        #[cfg(target_os = "linux")]
        {
            use rustix::fs::OFlags;
            let flags = rustix::fs::fcntl_getfl(&self.0)? - OFlags::DIRECT;
            let flags = if on { flags | OFlags::DIRECT } else { flags };
            match rustix::fs::fcntl_setfl(&self.0, flags) {
                Ok(()) => Ok(on),
                Err(rustix::io::Errno::INVAL) if on => Ok(false),
                Err(error) => Err(error.into()),
            }
        }
        #[cfg(not(target_os = "linux"))]
        {
            let _ = on;
            Ok(false)
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn is_at(&self, path: &Path) -> io::Result<bool> {
        is_at(&self.0, path)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn preallocate(&self, offset: u64, len: u64) -> io::Result<()> {
        if len == 0 {
            return Ok(());
        }
        #[cfg(target_os = "linux")]
        {
            let flags = rustix::fs::FallocateFlags::KEEP_SIZE;
            rustix::fs::fallocate(&self.0, flags, offset, len).map_err(Into::into)
        }
        #[cfg(not(target_os = "linux"))]
        {
            let _ = offset;
            Err(io::ErrorKind::Unsupported.into())
        }
    }

    fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()> {
        if len == 0 {
            return Ok(());
        }
        #[cfg(target_os = "linux")]
        {
            let flags =
                rustix::fs::FallocateFlags::PUNCH_HOLE | rustix::fs::FallocateFlags::KEEP_SIZE;
            let modified = self.0.metadata()?.modified()?;
            rustix::fs::fallocate(&self.0, flags, offset, len)?;
            // Only the file's owner may set the time. The hole is there in any case.
            let _ = self.0.set_modified(modified);
            Ok(())
        }
        #[cfg(not(target_os = "linux"))]
        {
            let _ = offset;
            Err(io::ErrorKind::Unsupported.into())
        }
    }
}

/// Makes one system call that appends to the parts that are not full yet, and returns the number of its bytes.
#[allow(unsafe_code, reason = "rustix wraps these calls only for buffers that were filled before")]
fn read_more(
    file: &fs::File,
    parts: &mut [ReadPart],
    offset: u64,
    wait: bool,
) -> io::Result<usize> {
    use std::os::fd::AsRawFd as _;

    let offset = libc::off_t::try_from(offset).map_err(|_| io::ErrorKind::InvalidInput)?;
    let is_open = |part: &&mut ReadPart| part.buffer.len() < part.len;
    let mut open: Vec<&mut ReadPart> = parts.iter_mut().filter(is_open).take(IOV_MAX).collect();
    let mut targets = Vec::with_capacity(open.len());
    for part in &mut open {
        let iov_len = part.len - part.buffer.len();
        part.buffer.reserve_exact(iov_len);
        let iov_base = part.buffer.spare_capacity_mut().as_mut_ptr().cast();
        targets.push(libc::iovec { iov_base, iov_len });
    }
    let descriptor = file.as_raw_fd();
    let count = targets.len() as libc::c_int;
    // SAFETY: the file is open, and each `iovec` names spare capacity that one of the buffers owns throughout the call.
    let read = unsafe {
        match wait {
            true => libc::preadv(descriptor, targets.as_ptr(), count, offset),
            #[cfg(target_os = "linux")]
            false => libc::preadv2(descriptor, targets.as_ptr(), count, offset, libc::RWF_NOWAIT),
            #[cfg(not(target_os = "linux"))]
            false => return Err(io::ErrorKind::WouldBlock.into()),
        }
    };
    let read = usize::try_from(read).map_err(|_| io::Error::last_os_error())?;
    let mut left = read;
    for (part, target) in open.into_iter().zip(&targets) {
        let written = left.min(target.iov_len);
        // SAFETY: the kernel fills the targets in order, so it has written this many bytes behind the buffer's end.
        unsafe { part.buffer.set_len(part.buffer.len() + written) };
        left -= written;
    }
    Ok(read)
}

/// Writes all of at most [`IOV_MAX`] buffers; the offset behind them.
fn write_chunk(file: &fs::File, buffers: &[io::IoSlice<'_>], offset: u64) -> io::Result<u64> {
    let total: usize = buffers.iter().map(|b| b.len()).sum();
    let mut done = 0;
    while done < total {
        let at = offset.saturating_add(done as u64);
        let outcome = if done == 0 {
            rustix::io::pwritev(file, buffers, at)
        } else {
            rustix::io::pwritev(file, &rest_of(buffers, done), at)
        };
        match outcome {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(n) => done += n,
            Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(offset.saturating_add(total as u64))
}

/// What is left of `buffers` behind their first `skip` bytes.
fn rest_of<'a>(buffers: &'a [io::IoSlice<'_>], mut skip: usize) -> Vec<io::IoSlice<'a>> {
    let mut rest = Vec::with_capacity(buffers.len());
    for buffer in buffers {
        let cut = skip.min(buffer.len());
        skip -= cut;
        if cut < buffer.len() {
            rest.push(io::IoSlice::new(&buffer[cut..]));
        }
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_conforms() {
        let dir = tempfile::tempdir().expect("a directory");
        crate::disk::conformance::run(&RealDisk, dir.path());
    }

    #[test]
    fn holes_take_up_nothing() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("file");
        RealDisk.create(&path).expect("made").set_len(64 << 20).expect("a hole");
        assert!(RealDisk.allocated(&path).expect("known") < 1 << 20);
        assert!(RealDisk.used(dir.path()).expect("known") < 1 << 20);
    }

    #[test]
    fn a_partition_rotates_if_its_disk_does() {
        let sys = tempfile::tempdir().expect("a directory");
        for (disk, flag) in [("sda", "1\n"), ("nvme0n1", "0\n")] {
            let disk = sys.path().join(disk);
            RealDisk.create_dir_all(&disk.join("queue")).expect("made");
            RealDisk.create_dir_all(&disk.join("part")).expect("made");
            let file = RealDisk.create(&disk.join("queue/rotational")).expect("made");
            file.write_at(&[io::IoSlice::new(flag.as_bytes())], 0).expect("written");
        }
        std::os::unix::fs::symlink("sda/part", sys.path().join("8:1")).expect("a link");
        let entries = ["sda", "8:1", "nvme0n1/part", "0:41"];
        let found = entries.map(|entry| rotates_in_sysfs(&sys.path().join(entry)));
        assert_eq!(found, [Some(true), Some(true), Some(false), None]);
    }

    #[test]
    fn the_rest_of_a_short_write_begins_where_it_stopped() {
        let (a, b, c) = ([1u8, 2, 3], [4u8, 5], [6u8]);
        let buffers = [io::IoSlice::new(&a), io::IoSlice::new(&b), io::IoSlice::new(&c)];
        for skip in 0..=6 {
            let rest: Vec<u8> =
                rest_of(&buffers, skip).iter().flat_map(|b| b.iter().copied()).collect();
            assert_eq!(rest, [1, 2, 3, 4, 5, 6][skip..]);
        }
    }
}
