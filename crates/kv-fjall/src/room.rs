//! Room on the file system under the library.
//!
//! A merge writes its tables before those that it merged can go, so a store needs room to become smaller. What it may
//! need is worked out here ([`Room::spare_bytes`]), and the engines refuse writes before less than that is left.
//!
//! What was deleted gives its room back when a merge brings the deletion down to the last level. The library's own
//! merges do that when a level is full, which can take as many deletes again; [`Room::reclaim`] does it now.
//!
//! When there is no room all the same, the library's only worker ends, and the library remembers that something
//! failed, but not what: [`Room::failure`] tells a full file system from a broken one.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fjall::compaction::Leveled;
use fjall::{AbstractTree as _, Database, Keyspace};
use kv::KvError;
use runtime::disk::Disk;

use super::{Durability, failure};

/// Memtables whose tables one merge of the first level may take.
const MERGED_MEMTABLES: u64 = 8;
/// Tables of the levels below that one merge may take.
const MERGED_TABLES: u64 = 16;
/// What deletes may write before merges make up for it, in memtables: journals, and what they become.
const DELETED_MEMTABLES: u64 = 4;
/// The library finds unread versions of its tables each time this many snapshots were closed.
const SNAPSHOTS_PER_ROUND: usize = 10_000;
/// The size of tables in a store whose configuration does not say it, in bytes: the library's own default.
const USUAL_TABLE_BYTES: u64 = 64 << 20;
const LEVELS: usize = 7;

/// See the module.
pub(super) struct Room {
    database: Database,
    /// Keyspaces, and the size at which the memtable of each is written out, in bytes.
    spaces: Vec<(Keyspace, u64)>,
    durability: Durability,
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// What merges and deletes may need, in bytes, as of the last [`Self::measure`].
    merges: AtomicU64,
}

/// What changes when tables are merged or moved.
#[derive(PartialEq, Eq)]
struct Shape {
    bytes: u64,
    tombstones: u64,
    levels: Vec<Option<usize>>,
}

/// The size that the tables of a keyspace are to have, in bytes. It is chosen when the keyspace is made.
fn table_bytes(space: &Keyspace) -> u64 {
    let config = space.config.compaction_strategy.get_config();
    let size = config.iter().find(|(name, _)| **name == *b"leveled_target_size");
    let bytes = size.and_then(|(_, value)| <[u8; 8]>::try_from(&**value).ok());
    bytes.map_or(USUAL_TABLE_BYTES, u64::from_le_bytes)
}

fn shape(space: &Keyspace) -> Shape {
    let tree = &space.tree;
    Shape {
        bytes: tree.disk_space(),
        tombstones: tree.tombstone_count(),
        levels: (0..LEVELS).map(|level| tree.level_table_count(level)).collect(),
    }
}

/// The most that one merge of a keyspace writes, in bytes.
fn merge_bytes(space: &Keyspace, memtable_bytes: u64) -> u64 {
    let merged = MERGED_MEMTABLES * memtable_bytes + MERGED_TABLES * table_bytes(space);
    merged.min(space.tree.disk_space())
}

impl Room {
    pub(super) fn new(
        database: Database,
        spaces: Vec<(Keyspace, u64)>,
        durability: Durability,
        disk: Arc<dyn Disk>,
        dir: PathBuf,
    ) -> Self {
        let room = Self { database, spaces, durability, disk, dir, merges: AtomicU64::new(0) };
        room.measure();
        room
    }

    /// Works out again what merges and deletes may need. To be called when tables have changed.
    pub(super) fn measure(&self) {
        let needs = |(space, memtable_bytes): &(Keyspace, u64)| {
            let deletes = space.tree.disk_space().min(DELETED_MEMTABLES * memtable_bytes);
            merge_bytes(space, *memtable_bytes) + deletes
        };
        self.merges.store(self.spaces.iter().map(needs).sum(), Ordering::Relaxed);
    }

    /// Bytes that are to stay free, so that everything in memory can be written out, and merged, and deletes go on
    /// meanwhile. Never much more than twice what is stored.
    pub(super) fn spare_bytes(&self) -> u64 {
        self.unflushed_bytes() + self.merges.load(Ordering::Relaxed)
    }

    /// The library counts only what has passed its journal. Without that, a sealed memtable counts as a full one.
    fn unflushed_bytes(&self) -> u64 {
        let estimate = |(space, memtable_bytes): &(Keyspace, u64)| {
            let sealed = space.tree.sealed_memtable_count() as u64;
            space.tree.active_memtable().size() + sealed * memtable_bytes
        };
        match self.durability {
            Durability::EachBatch => self.database.write_buffer_size(),
            Durability::OnPersist => self.spaces.iter().map(estimate).sum(),
        }
    }

    /// What the caller must do about an error of a write. The library says of everything behind the first failure of
    /// its worker that it is poisoned; with less room than a merge may need, the worker has found none.
    pub(super) fn failure(&self, what: &str, error: fjall::Error) -> KvError {
        if matches!(error, fjall::Error::Poisoned) && self.is_short() {
            return KvError::Full(format!(
                "{what}: the file system of {} has no room to merge tables",
                self.dir.display()
            ));
        }
        failure(what, error)
    }

    fn is_short(&self) -> bool {
        let space = self.disk.space(&self.dir);
        space.is_ok_and(|space| space.available < self.spare_bytes())
    }

    /// Brings deletions down to the last level, in steps, so that what was deleted gives its room back. Tables that were
    /// merged go with their last reader: `refresh` is to take a new view where there is a standing one. Blocks,
    /// for seconds; not for the thread that writes, which may go on meanwhile.
    ///
    /// # Errors
    /// [`KvError::Full`] when a step finds no room. The store is then to be opened again: that removes what the step
    /// has left.
    pub(super) fn reclaim(&self, refresh: &dyn Fn()) -> Result<(), KvError> {
        self.forget_versions(refresh)?;
        for (space, memtable_bytes) in &self.spaces {
            // Every level above the last one is too large for it, and goes down.
            let sinking =
                Leveled::default().with_l0_threshold(0).with_table_target_size(table_bytes(space));
            loop {
                let available = self.disk.space(&self.dir).map_or(0, |space| space.available);
                if available < merge_bytes(space, *memtable_bytes) {
                    break;
                }
                let before = shape(space);
                let watermark = self.database.supervisor.snapshot_tracker.get_seqno_safe_to_gc();
                let merged = space.tree.compact(Arc::new(sinking.clone()), watermark);
                merged.map_err(|e| failure("cannot merge tables", e.into()))?;
                self.forget_versions(refresh)?;
                if shape(space) == before {
                    self.merge_whole(space, refresh)?;
                    break;
                }
            }
        }
        self.measure();
        Ok(())
    }

    /// Merges all tables of a keyspace that still has deletions, if there is room for it. The library's steps leave a table
    /// where it is whose first or last key lies beyond those of the level below.
    fn merge_whole(&self, space: &Keyspace, refresh: &dyn Fn()) -> Result<(), KvError> {
        let available = self.disk.space(&self.dir).map_or(0, |space| space.available);
        if space.tree.tombstone_count() == 0 || available < space.tree.disk_space() {
            return Ok(());
        }
        let watermark = self.database.supervisor.snapshot_tracker.get_seqno_safe_to_gc();
        let merged = space.tree.major_compact(table_bytes(space), watermark);
        merged.map_err(|e| failure("cannot merge tables", e.into()))?;
        self.forget_versions(refresh)
    }

    /// Removes the tables that only earlier versions of the store have, unless a reader still uses them.
    fn forget_versions(&self, refresh: &dyn Fn()) -> Result<(), KvError> {
        let supervisor = &self.database.supervisor;
        // As a write that changes nothing would: later reads see the newest version.
        supervisor.snapshot_tracker.publish(supervisor.seqno.next());
        refresh();
        (0..SNAPSHOTS_PER_ROUND).for_each(|_| drop(self.database.snapshot()));
        let watermark = supervisor.snapshot_tracker.get_seqno_safe_to_gc();
        for (space, _) in &self.spaces {
            let mut versions = space.tree.get_version_history_lock();
            let removed = versions.maintenance(space.path(), watermark);
            removed.map_err(|e| failure("cannot remove tables", e.into()))?;
        }
        Ok(())
    }
}
