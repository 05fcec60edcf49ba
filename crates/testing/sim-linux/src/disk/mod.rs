//! A disk with its file system. A power cut drops, reorders and tears what was not synced.

mod file;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) use tree::{FileTree, Inode, NodeKind, PendingSync};

use crate::Dice;
use crate::object::{Errno, ObjectId};
use crate::process::ThreadId;

/// Names a disk of a [`World`](crate::World).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DiskId(pub(crate) usize);

/// The fixed properties of a disk.
#[derive(Clone, Copy, Debug)]
pub struct DiskModel {
    /// The size of its file system. Only written blocks take real memory.
    pub capacity_bytes: u64,
    /// A sync takes up to this long.
    pub sync_time: Duration,
    /// Which names survive a power cut.
    pub names: NameOrder,
}

/// The order in which new, removed and changed names become durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameOrder {
    /// In the order of their making, and any sync commits all of them, as on ext4 and XFS.
    Journal,
    /// In any order until their directory is synced, which is all that POSIX promises.
    Any,
}

/// A fault that lasts until it is cleared.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum DiskFault {
    /// No call returns.
    Hangs,
    /// Syncs do not return; the page cache serves the other calls.
    SyncsHang,
    /// Calls that would change the file system do not return, as after `fsfreeze`.
    Frozen,
    /// Each sync takes up to this much longer.
    Slow(Duration),
    /// Reads fail with this probability.
    ReadsFail(f64),
    /// Writes fail with this probability, after they have written a part.
    WritesFail(f64),
    /// Syncs fail with this probability, and lose a part of their data.
    SyncsFail(f64),
}

/// The contents of a disk at one moment.
#[derive(Clone)]
pub struct DiskImage(FileTree);

/// A file of a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileSummary {
    /// Its path from the root of the disk.
    pub path: String,
    /// The room that it takes.
    pub allocated_bytes: u64,
}

pub(crate) struct Disk {
    pub(crate) model: DiskModel,
    pub(crate) tree: FileTree,
    pub(crate) fault: Option<DiskFault>,
    /// Rises when the contents are exchanged. Open files of an earlier generation fail.
    pub(crate) generation: u64,
    /// The room that other programs' files take.
    pub(crate) ballast_bytes: u64,
    pub(crate) locks: BTreeMap<Inode, ObjectId>,
    /// The threads that hang in a call.
    pub(crate) waiters: Vec<ThreadId>,
    /// Syncs end in order, so that an older one never undoes a newer one.
    busy_until: Duration,
}

impl Disk {
    pub(crate) fn new(model: DiskModel) -> Self {
        Self {
            model,
            tree: FileTree::new(),
            fault: None,
            generation: 0,
            ballast_bytes: 0,
            locks: BTreeMap::new(),
            waiters: Vec::new(),
            busy_until: Duration::ZERO,
        }
    }

    pub(crate) fn free_bytes(&self) -> u64 {
        self.model.capacity_bytes.saturating_sub(self.tree.used_bytes() + self.ballast_bytes)
    }

    pub(crate) fn read(
        &self,
        inode: Inode,
        offset: u64,
        buffer: &mut [u8],
        dice: &Dice,
    ) -> Result<u64, Errno> {
        match self.fault {
            Some(DiskFault::ReadsFail(chance)) if dice.happens(chance) => Err(Errno(libc::EIO)),
            _ => Ok(self.tree.node(inode).read(offset, buffer)),
        }
    }

    pub(crate) fn write(
        &mut self,
        inode: Inode,
        offset: u64,
        bytes: &[u8],
        dice: &Dice,
    ) -> Result<(), Errno> {
        let missing = self.tree.node(inode).file.missing_bytes(offset, bytes.len() as u64);
        if missing > self.free_bytes() {
            return Err(Errno(libc::ENOSPC));
        }
        let fails = matches!(self.fault, Some(DiskFault::WritesFail(it)) if dice.happens(it));
        let len = if fails { dice.index(bytes.len() + 1) } else { bytes.len() };
        self.tree.edit(inode, |file| file.write(offset, &bytes[..len]));
        if fails { Err(Errno(libc::EIO)) } else { Ok(()) }
    }

    pub(crate) fn set_len(&mut self, inode: Inode, len: u64) {
        self.tree.edit(inode, |file| file.set_len(len));
    }

    pub(crate) fn punch_hole(&mut self, inode: Inode, offset: u64, len: u64) {
        self.tree.edit(inode, |file| file.punch_hole(offset, len));
    }

    /// Returns the time at which the caller passes the sync to [`Self::end_sync`].
    pub(crate) fn begin_sync(
        &mut self,
        inode: Inode,
        now: Duration,
        dice: &Dice,
    ) -> Result<(Duration, PendingSync), Errno> {
        let mut time = dice.up_to(self.model.sync_time);
        match self.fault {
            Some(DiskFault::Slow(more)) => time += dice.up_to(more),
            Some(DiskFault::SyncsFail(chance)) if dice.happens(chance) => {
                self.tree.edit(inode, |file| file.fail_sync(dice));
                return Err(Errno(libc::EIO));
            }
            _ => {}
        }
        self.busy_until = self.busy_until.max(now + time);
        Ok((self.busy_until, self.tree.begin_sync(inode)))
    }

    pub(crate) fn is_syncing(&self, now: Duration) -> bool {
        now < self.busy_until
    }

    pub(crate) fn end_sync(&mut self, sync: PendingSync) {
        self.tree.end_sync(sync, self.model.names);
    }

    /// What a power cut would leave now. It often keeps all or none of the unsynced changes.
    pub(crate) fn image(&self, dice: &Dice) -> DiskImage {
        self.image_keeping(dice.one_of(&[0.0, 0.2, 0.5, 0.8, 1.0]), dice)
    }

    /// An image that has each unsynced change with the probability `chance`.
    pub(crate) fn image_keeping(&self, chance: f64, dice: &Dice) -> DiskImage {
        DiskImage(self.tree.after_power_cut(self.model.names, chance, dice))
    }

    pub(crate) fn restore(&mut self, image: DiskImage) {
        self.tree = image.0;
        self.generation += 1;
        self.locks.clear();
    }

    /// Creates a durable file and its directories, or only the directories if `path` ends with a slash.
    pub(crate) fn install(&mut self, path: &str, bytes: &[u8]) {
        let ends = path.match_indices('/').map(|(at, _)| at).filter(|at| *at > 0);
        for end in ends {
            // It may exist.
            let _ = self.tree.create(&path[..end], NodeKind::Directory, 0o700, Duration::ZERO);
        }
        if !path.ends_with('/') {
            let _ = self.tree.create(path, NodeKind::File, 0o600, Duration::ZERO);
        }
        let inode = self.tree.find(path).expect("it was just created");
        self.set_len(inode, 0);
        self.tree.edit(inode, |file| file.write(0, bytes));
        self.tree.end_sync(self.tree.begin_sync(inode), NameOrder::Journal);
    }

    pub(crate) fn files(&self) -> Vec<FileSummary> {
        let summary = |(path, inode)| FileSummary {
            path,
            allocated_bytes: self.tree.node(inode).allocated_bytes(),
        };
        self.tree.files().into_iter().map(summary).collect()
    }

    /// Flips a bit of a file, and returns its offset.
    pub(crate) fn rot(&mut self, path: &str, dice: &Dice) -> Option<u64> {
        let inode = self.tree.find(path).ok()?;
        self.tree.edit(inode, |file| file.rot(dice))
    }
}
