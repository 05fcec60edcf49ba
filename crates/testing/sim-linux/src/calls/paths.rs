//! The calls that take paths. A path comes as the descriptor of a directory and the address of a string.

use std::path::PathBuf;

use super::{Call, Reply, Stop, fail};
use crate::PROGRAM_PATH;
use crate::cpu::Plain as _;
use crate::disk::{Inode, NodeKind};
use crate::machine::{DiskPath, normalize};
use crate::object::{Errno, ObjectKind, OpenFile};

/// Guests read the real files below these paths.
const LIBRARIES: [&str; 5] = ["/lib/", "/lib64/", "/usr/lib/", "/usr/lib64/", "/etc/ld.so.cache"];

fn named_descriptor(path: &str) -> Option<u64> {
    path.strip_prefix("/proc/self/fd/")?.parse().ok()
}

/// With `/dev/sysgenid`, which is all zeros here, aws-lc seeds itself from `getrandom` and not from the processor's jitter.
fn device(path: &str) -> Option<ObjectKind> {
    match path {
        "/dev/null" | "/dev/sysgenid" => Some(ObjectKind::Null),
        "/dev/random" | "/dev/urandom" => Some(ObjectKind::Random),
        _ => None,
    }
}

impl Call<'_> {
    pub(super) fn absolute(&mut self, directory: u64, text: u64) -> Result<String, Errno> {
        let path = self.memory.text(text);
        if path.is_empty() {
            return Err(Errno(libc::ENOENT));
        }
        let is_relative = !path.starts_with('/') && directory as i32 != libc::AT_FDCWD;
        let base = if is_relative { self.open_file(directory)?.path.as_str() } else { "" };
        Ok(normalize(base, &path))
    }

    fn locate(&mut self, directory: u64, text: u64) -> Result<DiskPath, Errno> {
        let path = self.absolute(directory, text)?;
        Ok(self.kernel.machines[self.machine.0].locate(&path))
    }

    pub(super) fn find(&mut self, place: &DiskPath) -> Result<Inode, Stop> {
        Ok(self.disk(place.disk)?.tree.find(&place.path)?)
    }

    pub(super) fn create(
        &mut self,
        place: &DiskPath,
        kind: NodeKind,
        mode: u32,
    ) -> Result<Inode, Stop> {
        let mode = mode & 0o7777 & !self.image().umask;
        let now = self.wall_time();
        Ok(self.thawed_disk(place.disk)?.tree.create(&place.path, kind, mode, now)?)
    }

    fn real_path(&self, path: &str) -> Option<PathBuf> {
        if path == PROGRAM_PATH {
            return Some(self.kernel.machines[self.machine.0].program.clone());
        }
        LIBRARIES.iter().any(|prefix| path.starts_with(prefix)).then(|| path.into())
    }

    #[allow(clippy::disallowed_methods, reason = "programs are no part of the simulation")]
    pub(super) fn open(&mut self, directory: u64, text: u64, flags: i32, mode: u32) -> Reply {
        let path = self.absolute(directory, text)?;
        if let Some(kind) = device(&path) {
            return self.add(kind, flags);
        }
        if let Some(real) = self.real_path(&path) {
            let file = std::fs::File::open(real).map_err(|_| Errno(libc::ENOENT))?;
            return self.add(ObjectKind::RealFile { file, position: 0 }, libc::O_RDONLY);
        }
        if let Some(descriptor) = named_descriptor(&path) {
            return self.reopen(descriptor, flags);
        }
        let has = |flag: i32| flags & flag == flag;
        if has(libc::O_TMPFILE) {
            return fail(libc::EOPNOTSUPP);
        }
        let place = self.kernel.machines[self.machine.0].locate(&path);
        let inode = match self.find(&place) {
            Ok(_) if has(libc::O_CREAT | libc::O_EXCL) => return fail(libc::EEXIST),
            Err(Stop::Failed(Errno(libc::ENOENT))) if has(libc::O_CREAT) => {
                self.create(&place, NodeKind::File, mode)?
            }
            found => found?,
        };
        let disk = self.disk(place.disk)?;
        match disk.tree.node(inode).kind {
            NodeKind::Socket => return fail(libc::ENXIO),
            NodeKind::Directory if flags & libc::O_ACCMODE != libc::O_RDONLY => {
                return fail(libc::EISDIR);
            }
            NodeKind::File if has(libc::O_DIRECTORY) => return fail(libc::ENOTDIR),
            NodeKind::File if has(libc::O_TRUNC) => disk.set_len(inode, 0),
            _ => {}
        }
        disk.tree.hold(inode);
        let generation = disk.generation;
        let listed = String::new();
        let file = OpenFile { disk: place.disk, generation, inode, path, position: 0, listed };
        self.add(ObjectKind::File(file), flags)
    }

    /// Opens the file of `descriptor` a second time, even if it has no name.
    fn reopen(&mut self, descriptor: u64, flags: i32) -> Reply {
        let open = self.open_file(descriptor)?;
        let file =
            OpenFile { path: open.path.clone(), position: 0, listed: String::new(), ..*open };
        if self.disk(file.disk)?.generation != file.generation {
            return fail(libc::EIO);
        }
        self.disk(file.disk)?.tree.hold(file.inode);
        self.add(ObjectKind::File(file), flags)
    }

    pub(super) fn stat(&mut self, directory: u64, text: u64, place: u64) -> Reply {
        // Rust probes for `statx` in this way.
        if text == 0 {
            return fail(libc::EFAULT);
        }
        if self.memory.read::<u8>(text) == 0 && directory as i32 != libc::AT_FDCWD {
            return self.stat_open(directory, place);
        }
        let absolute = self.absolute(directory, text)?;
        if let Some(descriptor) = named_descriptor(&absolute) {
            return self.stat_open(descriptor, place);
        }
        if device(&absolute).is_some() {
            let mut stat = libc::stat::zeroed();
            stat.st_mode = libc::S_IFCHR | 0o666;
            self.memory.write(place, stat);
            return Ok(0);
        }
        let path = self.locate(directory, text)?;
        let inode = self.find(&path)?;
        self.write_stat(path.disk, inode, place)
    }

    pub(super) fn space(&mut self, text: u64, place: u64) -> Reply {
        let path = self.locate(super::HERE, text)?;
        self.find(&path)?;
        self.write_space(path.disk, place)
    }

    pub(super) fn check_access(&mut self, directory: u64, text: u64) -> Reply {
        let path = self.locate(directory, text)?;
        self.find(&path).map(|_| 0)
    }

    pub(super) fn read_link(&mut self, directory: u64, text: u64, buffer: &mut [u8]) -> Reply {
        if self.absolute(directory, text)? == "/proc/self/exe" {
            buffer[..PROGRAM_PATH.len()].copy_from_slice(PROGRAM_PATH.as_bytes());
            return Ok(PROGRAM_PATH.len() as u64);
        }
        self.check_access(directory, text)?;
        fail(libc::EINVAL)
    }

    pub(super) fn make_directory(&mut self, directory: u64, text: u64, mode: u32) -> Reply {
        let path = self.locate(directory, text)?;
        self.create(&path, NodeKind::Directory, mode).map(|_| 0)
    }

    pub(super) fn remove(&mut self, directory: u64, text: u64, flags: i32) -> Reply {
        let path = self.locate(directory, text)?;
        self.thawed_disk(path.disk)?;
        let inode = self.find(&path)?;
        let now = self.wall_time();
        let tree = &mut self.disk(path.disk)?.tree;
        match (tree.node(inode).kind, flags & libc::AT_REMOVEDIR) {
            (NodeKind::Directory, 0) => return fail(libc::EISDIR),
            (NodeKind::Directory, _) | (_, 0) => tree.remove(&path.path, now)?,
            _ => return fail(libc::ENOTDIR),
        }
        Ok(0)
    }

    pub(super) fn rename(&mut self, from: [u64; 2], to: [u64; 2]) -> Reply {
        let from = self.locate(from[0], from[1])?;
        let to = self.locate(to[0], to[1])?;
        if from.disk != to.disk {
            return fail(libc::EXDEV);
        }
        let now = self.wall_time();
        self.thawed_disk(from.disk)?.tree.rename(&from.path, &to.path, now)?;
        Ok(0)
    }

    pub(super) fn set_mode(&mut self, directory: u64, text: u64, mode: u32) -> Reply {
        let path = self.locate(directory, text)?;
        let inode = self.find(&path)?;
        self.disk(path.disk)?.tree.node_mut(inode).mode = mode & 0o7777;
        Ok(0)
    }
}
