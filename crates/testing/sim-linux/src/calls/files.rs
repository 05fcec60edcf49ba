//! The calls on open files and directories.

use std::ops::Bound;

use super::{Call, Reply, Stop, USER, fail};
use crate::cpu::{Plain as _, clock};
use crate::disk::{Disk, Inode, NodeKind};
use crate::kernel::TimedEvent;
use crate::object::{Errno, ObjectId, ObjectKind, OpenFile};
use crate::{DiskFault, DiskId};

const BLOCK_BYTES: u64 = 4096;
const EXT4_MAGIC: i64 = 0xef53;
/// The share of the reads that may not wait and find their bytes cached.
const CACHE_HIT_CHANCE: f64 = 0.8;

/// An open file whose disk answers.
#[derive(Clone, Copy)]
struct Usable {
    object: ObjectId,
    disk: DiskId,
    inode: Inode,
}

impl Call<'_> {
    /// Blocks while the disk hangs.
    pub(super) fn disk(&mut self, id: DiskId) -> Result<&mut Disk, Stop> {
        self.hang_on(id, DiskFault::Hangs)?;
        Ok(&mut self.kernel.disks[id.0])
    }

    /// As [`Self::disk`], for a call that changes the file system.
    pub(super) fn thawed_disk(&mut self, id: DiskId) -> Result<&mut Disk, Stop> {
        self.hang_on(id, DiskFault::Frozen)?;
        self.disk(id)
    }

    fn hang_on(&mut self, id: DiskId, fault: DiskFault) -> Result<(), Stop> {
        let disk = &mut self.kernel.disks[id.0];
        if disk.fault != Some(fault) {
            return Ok(());
        }
        disk.waiters.push(self.thread);
        // A sync whose end passes while its disk hangs begins again afterwards.
        self.state().deadline = None;
        Err(Stop::Blocked)
    }

    pub(super) fn open_file(&mut self, descriptor: u64) -> Result<&mut OpenFile, Errno> {
        let id = self.object(descriptor)?;
        match &mut self.kernel.objects[id].kind {
            ObjectKind::File(file) => Ok(file),
            _ => Err(Errno(libc::EINVAL)),
        }
    }

    fn usable(&mut self, descriptor: u64) -> Result<Usable, Stop> {
        let object = self.object(descriptor)?;
        let OpenFile { disk, generation, inode, .. } = *self.open_file(descriptor)?;
        if self.kernel.disks[disk.0].generation != generation {
            return fail(libc::EIO);
        }
        self.disk(disk)?;
        Ok(Usable { object, disk, inode })
    }

    /// As [`Self::usable`], for a call that changes the file.
    fn writable(&mut self, descriptor: u64) -> Result<Usable, Stop> {
        let file = self.usable(descriptor)?;
        if self.kernel.objects[file.object].flags & libc::O_ACCMODE == libc::O_RDONLY {
            return fail(libc::EBADF);
        }
        self.thawed_disk(file.disk)?.tree.node_mut(file.inode).modified = self.wall_time();
        Ok(file)
    }

    pub(super) fn read_file(
        &mut self,
        descriptor: u64,
        buffers: &mut [&mut [u8]],
        offset: Option<u64>,
    ) -> Reply {
        let file = self.usable(descriptor)?;
        let start = offset.unwrap_or(self.open_file(descriptor)?.position);
        let disk = &self.kernel.disks[file.disk.0];
        if disk.tree.node(file.inode).kind == NodeKind::Directory {
            return fail(libc::EISDIR);
        }
        let mut len = 0;
        for buffer in buffers {
            len += disk.read(file.inode, start + len, buffer, &self.kernel.dice)?;
        }
        if offset.is_none() {
            self.open_file(descriptor)?.position += len;
        }
        Ok(len)
    }

    /// `preadv2` with `RWF_NOWAIT`.
    pub(super) fn read_cached(
        &mut self,
        descriptor: u64,
        buffers: &mut [&mut [u8]],
        offset: u64,
    ) -> Reply {
        let disk = self.open_file(descriptor)?.disk;
        if self.kernel.disks[disk.0].fault.is_some() || !self.kernel.dice.happens(CACHE_HIT_CHANCE)
        {
            return fail(libc::EAGAIN);
        }
        self.read_file(descriptor, buffers, Some(offset))
    }

    pub(super) fn write_file(
        &mut self,
        descriptor: u64,
        buffers: &[&[u8]],
        offset: Option<u64>,
    ) -> Reply {
        let file = self.writable(descriptor)?;
        let position = self.open_file(descriptor)?.position;
        let disk = &mut self.kernel.disks[file.disk.0];
        let start = match self.kernel.objects[file.object].flags & libc::O_APPEND {
            0 => offset.unwrap_or(position),
            _ => disk.tree.node(file.inode).len(),
        };
        let mut len = 0;
        for buffer in buffers {
            disk.write(file.inode, start + len, buffer, &self.kernel.dice)?;
            len += buffer.len() as u64;
        }
        if offset.is_none() {
            self.open_file(descriptor)?.position = start + len;
        }
        Ok(len)
    }

    pub(super) fn seek(&mut self, descriptor: u64, distance: i64, origin: i32) -> Reply {
        let file = self.usable(descriptor)?;
        let len = self.kernel.disks[file.disk.0].tree.node(file.inode).len();
        let open = self.open_file(descriptor)?;
        let from = match origin {
            libc::SEEK_SET => 0,
            libc::SEEK_CUR => open.position,
            libc::SEEK_END => len,
            _ => return fail(libc::EINVAL),
        };
        open.position = from.checked_add_signed(distance).ok_or(Errno(libc::EINVAL))?;
        open.listed.clear();
        Ok(open.position)
    }

    pub(super) fn sync(&mut self, descriptor: u64) -> Reply {
        let file = self.usable(descriptor)?;
        match self.state().deadline {
            // Due timers fire before a thread repeats its call, so the sync has ended.
            Some(end) if clock::now() >= end => return Ok(0),
            Some(_) => return Err(Stop::Blocked),
            None => self.hang_on(file.disk, DiskFault::SyncsHang)?,
        }
        let disk = &mut self.kernel.disks[file.disk.0];
        let (end, sync) = disk.begin_sync(file.inode, clock::now(), &self.kernel.dice)?;
        let event = TimedEvent::EndSync { disk: file.disk, generation: disk.generation, sync };
        self.kernel.timers.set(end, event);
        self.state().deadline = Some(end);
        Err(Stop::Blocked)
    }

    pub(super) fn truncate(&mut self, descriptor: u64, len: u64) -> Reply {
        let file = self.writable(descriptor)?;
        self.disk(file.disk)?.set_len(file.inode, len);
        Ok(0)
    }

    /// Blocks take room only when they are written.
    pub(super) fn allocate(&mut self, descriptor: u64, mode: i32, offset: u64, len: u64) -> Reply {
        let file = self.writable(descriptor)?;
        let disk = self.disk(file.disk)?;
        if mode & libc::FALLOC_FL_PUNCH_HOLE != 0 {
            disk.punch_hole(file.inode, offset, len);
        } else if len > disk.free_bytes() {
            return fail(libc::ENOSPC);
        } else if mode & libc::FALLOC_FL_KEEP_SIZE == 0 {
            disk.set_len(file.inode, disk.tree.node(file.inode).len().max(offset + len));
        }
        Ok(0)
    }

    /// All locks are exclusive, and no caller waits for one.
    pub(super) fn lock(&mut self, descriptor: u64, operation: i32) -> Reply {
        let file = self.usable(descriptor)?;
        let locks = &mut self.disk(file.disk)?.locks;
        if operation & libc::LOCK_UN != 0 {
            locks.retain(|_, holder| *holder != file.object);
        } else if *locks.entry(file.inode).or_insert(file.object) != file.object {
            assert!(operation & libc::LOCK_NB != 0, "a wait for a lock has no model");
            return fail(libc::EWOULDBLOCK);
        }
        Ok(0)
    }

    pub(super) fn list(&mut self, descriptor: u64, buffer: &mut [u8]) -> Reply {
        const HEAD_BYTES: usize = 19;

        let file = self.usable(descriptor)?;
        let mut last = self.open_file(descriptor)?.listed.clone();
        let tree = &self.kernel.disks[file.disk.0].tree;
        let later = (Bound::Excluded(last.clone()), Bound::Unbounded);
        let mut filled = 0;
        for (name, inode) in tree.node(file.inode).names.range(later) {
            let len = (HEAD_BYTES + name.len() + 1).next_multiple_of(8);
            let Some(entry) = buffer.get_mut(filled..filled + len) else { break };
            entry.fill(0);
            entry[..8].copy_from_slice(&inode.to_ne_bytes());
            entry[16..18].copy_from_slice(&(len as u16).to_ne_bytes());
            entry[18] = (type_bits(tree.node(*inode).kind) >> 12) as u8;
            entry[HEAD_BYTES..][..name.len()].copy_from_slice(name.as_bytes());
            filled += len;
            last.clone_from(name);
        }
        self.open_file(descriptor)?.listed = last;
        Ok(filled as u64)
    }

    /// `futimens`, which sets the time of the last change.
    pub(super) fn set_times(&mut self, descriptor: u64, path: u64, times: u64) -> Reply {
        assert!(path == 0 && times != 0, "only futimens with times has a model");
        let file = self.usable(descriptor)?;
        let modified = self.time(times + size_of::<libc::timespec>() as u64).unwrap_or_default();
        self.disk(file.disk)?.tree.node_mut(file.inode).modified = modified;
        Ok(0)
    }

    pub(super) fn set_mode_of_open(&mut self, descriptor: u64, mode: u32) -> Reply {
        let file = self.usable(descriptor)?;
        self.disk(file.disk)?.tree.node_mut(file.inode).mode = mode & 0o7777;
        Ok(0)
    }

    pub(super) fn stat_open(&mut self, descriptor: u64, place: u64) -> Reply {
        let id = self.object(descriptor)?;
        let mut stat = libc::stat::zeroed();
        match &self.kernel.objects[id].kind {
            ObjectKind::File(_) => {
                let file = self.usable(descriptor)?;
                return self.write_stat(file.disk, file.inode, place);
            }
            ObjectKind::RealFile { file, .. } => {
                let real = file.metadata().map_err(|_| Errno(libc::EIO))?;
                stat.st_mode = libc::S_IFREG | 0o755;
                stat.st_size = real.len() as i64;
                // The dynamic linker tells libraries apart by this.
                stat.st_ino = real.len();
            }
            _ => stat.st_mode = libc::S_IFCHR | 0o600,
        }
        self.memory.write(place, stat);
        Ok(0)
    }

    pub(super) fn write_stat(&mut self, disk: DiskId, inode: Inode, place: u64) -> Reply {
        let node = self.disk(disk)?.tree.node(inode);
        let mut stat = libc::stat::zeroed();
        stat.st_dev = libc::makedev(8, disk.0 as u32);
        stat.st_ino = inode;
        stat.st_nlink = 1;
        stat.st_mode = type_bits(node.kind) | node.mode;
        stat.st_uid = USER;
        stat.st_gid = USER;
        stat.st_size = node.len() as i64;
        stat.st_blksize = BLOCK_BYTES as i64;
        stat.st_blocks = node.allocated_bytes() as i64 / 512;
        stat.st_mtime = node.modified.as_secs() as i64;
        stat.st_mtime_nsec = node.modified.subsec_nanos().into();
        stat.st_ctime = stat.st_mtime;
        stat.st_ctime_nsec = stat.st_mtime_nsec;
        self.memory.write(place, stat);
        Ok(0)
    }

    pub(super) fn space_of_open(&mut self, descriptor: u64, place: u64) -> Reply {
        let disk = self.usable(descriptor)?.disk;
        self.write_space(disk, place)
    }

    pub(super) fn write_space(&mut self, disk: DiskId, place: u64) -> Reply {
        let disk = self.disk(disk)?;
        let mut space = libc::statfs::zeroed();
        space.f_type = EXT4_MAGIC;
        space.f_bsize = BLOCK_BYTES as i64;
        space.f_frsize = BLOCK_BYTES as i64;
        space.f_blocks = disk.model.capacity_bytes / BLOCK_BYTES;
        space.f_bfree = disk.free_bytes() / BLOCK_BYTES;
        space.f_bavail = space.f_bfree;
        space.f_namelen = 255;
        self.memory.write(place, space);
        Ok(0)
    }
}

fn type_bits(kind: NodeKind) -> u32 {
    match kind {
        NodeKind::Directory => libc::S_IFDIR,
        NodeKind::File => libc::S_IFREG,
        NodeKind::Socket => libc::S_IFSOCK,
    }
}
