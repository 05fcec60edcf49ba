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
use fjall::{AbstractTree as _, Database, Keyspace, Readable as _};
use kv::KvError;
use kv::engine::Headroom;
use runtime::disk::Disk;

use super::{Durability, failure, next_merge};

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
/// While all writes are taken, a reclaim merges only if one record in so many is a deletion: its merges cost room at first.
const RECORDS_PER_DELETION: u64 = 100;
/// What a table spends on a record apart from its key and value, in bytes.
const RECORD_OVERHEAD_BYTES: u64 = 16;
const LEVELS: usize = 7;
/// Merges that can wait begin only with so many times the spare bytes free: readers may keep the tables that they replace.
const SPARES_FOR_MERGES: u64 = 4;
/// With so many runs in the first level a merge cannot wait, because the writer soon would.
const URGENT_RUNS: usize = 12;

/// See the module.
pub(super) struct Room {
    database: Database,
    /// Keyspaces, and the size at which the memtable of each is written out, in bytes.
    spaces: Vec<(Keyspace, u64)>,
    durability: Durability,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    /// What merges and deletes may need, in bytes, as of the last [`Self::measure`].
    merges: AtomicU64,
    /// The library's sequence number at the start of the last reclaim that was not put off.
    reclaimed_at: AtomicU64,
}

/// The outcome of [`Room::merge_step`].
pub(super) enum MergeStep {
    Merged,
    /// Its worker writes or merges tables now.
    LibraryWorks,
    /// Readers keep merged tables, or room is short.
    HeldBack,
    Done,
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

fn unmerged(error: fjall::LsmError) -> KvError {
    failure("cannot merge tables", error.into())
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
        let (merges, reclaimed_at) = (AtomicU64::new(0), AtomicU64::new(0));
        let room = Self { database, spaces, durability, disk, dir, merges, reclaimed_at };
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
    pub(super) fn reclaim(
        &self,
        headroom: Headroom,
        flush: &dyn Fn() -> Result<(), KvError>,
        refresh: &dyn Fn(),
    ) -> Result<(), KvError> {
        flush()?;
        let now = self.database.snapshot().seqno();
        self.forget_versions(refresh)?;
        // A reader keeps all tables that were merged since it began, so more merges would only take room.
        if self.watermark() < self.reclaimed_at.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.reclaimed_at.store(now, Ordering::Relaxed);
        let is_short = headroom < Headroom::Enough;
        for (space, memtable_bytes) in &self.spaces {
            let (deletions, records) = (space.tree.tombstone_count(), space.tree.approximate_len());
            let is_worthwhile = is_short || deletions * RECORDS_PER_DELETION > records as u64;
            if !is_worthwhile || !self.sink_until_stuck(space, *memtable_bytes, refresh)? {
                continue;
            }
            // The library's steps skip a table whose first or last key lies beyond those of the level below.
            if space.tree.tombstone_count() > 0
                && (self.available() >= space.tree.disk_space()
                    || (is_short && self.live_records_fit(space, flush, refresh)?))
            {
                space.tree.major_compact(table_bytes(space), self.watermark()).map_err(unmerged)?;
                self.forget_versions(refresh)?;
            }
        }
        self.measure();
        Ok(())
    }

    /// Takes the step that the library would take next in each keyspace, and removes the tables that no reader needs. Blocks.
    pub(super) fn merge_step(&self) -> Result<MergeStep, KvError> {
        let trees = || self.spaces.iter().map(|(space, _)| &space.tree);
        if self.database.active_compactions() > 0
            || trees().any(|it| it.sealed_memtable_count() > 0)
        {
            return Ok(MergeStep::LibraryWorks);
        }
        let has_room = self.available() >= SPARES_FOR_MERGES * self.spare_bytes();
        let mut has_merged = false;
        for (space, _) in &self.spaces {
            if has_room || space.tree.l0_run_count() >= URGENT_RUNS {
                let (before, strategy) = (shape(space), space.config.compaction_strategy.clone());
                space.tree.compact(strategy, self.watermark()).map_err(unmerged)?;
                // A merge that the library has begun meanwhile hides its tables from ours, and may leave work.
                has_merged |= self.database.active_compactions() > 0 || shape(space) != before;
            }
        }
        let keeps_versions = || trees().any(|tree| tree.version_free_list_len() > 0);
        if keeps_versions() {
            self.remove_versions()?;
        }
        self.measure();
        Ok(match has_merged {
            true => MergeStep::Merged,
            false if keeps_versions() || !has_room => MergeStep::HeldBack,
            false => MergeStep::Done,
        })
    }

    /// Sinks tables step by step. Returns true when a step changes nothing, false when room or the steps run out.
    fn sink_until_stuck(
        &self,
        space: &Keyspace,
        memtable_bytes: u64,
        refresh: &dyn Fn(),
    ) -> Result<bool, KvError> {
        // Steady writes would keep an unbounded loop busy, and other replicas wait for their turn.
        for _ in 0..LEVELS * space.tree.table_count() {
            let reserved = merge_bytes(space, memtable_bytes);
            if self.available() < reserved {
                break;
            }
            if !self.sink(space, reserved, refresh)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn available(&self) -> u64 {
        self.disk.space(&self.dir).map_or(0, |space| space.available)
    }

    /// No reader needs a version that was replaced before this sequence number.
    fn watermark(&self) -> u64 {
        self.database.supervisor.snapshot_tracker.get_seqno_safe_to_gc()
    }

    /// Merges or moves tables one level down, if that writes at most the `reserved` bytes or half of the free room.
    /// Returns whether anything changed.
    fn sink(&self, space: &Keyspace, reserved: u64, refresh: &dyn Fn()) -> Result<bool, KvError> {
        let (limit, watermark) = (reserved.max(self.available() / 2), self.watermark());
        let least = next_merge::table_bytes_within(space, limit, watermark).map_err(unmerged)?;
        let Some(least) = least else { return Ok(false) };
        // With this threshold, every level above the last one is too large.
        let sinking = Leveled::default().with_l0_threshold(0);
        let sinking = sinking.with_table_target_size(least.max(table_bytes(space)));
        let before = shape(space);
        space.tree.compact(Arc::new(sinking), watermark).map_err(unmerged)?;
        self.forget_versions(refresh)?;
        Ok(shape(space) != before)
    }

    /// Whether a merge of all tables would write at most half of the free room; deletes need the other half meanwhile.
    /// Reads the records, up to that size.
    fn live_records_fit(
        &self,
        space: &Keyspace,
        flush: &dyn Fn() -> Result<(), KvError>,
        refresh: &dyn Fn(),
    ) -> Result<bool, KvError> {
        let snapshot = self.database.snapshot();
        let (counted_at, mut left) = (snapshot.seqno(), self.available() / 2);
        for record in snapshot.iter(space) {
            let (key, value) = record.into_inner().map_err(|e| failure("cannot read", e))?;
            let bytes = (key.len() + value.len()) as u64 + RECORD_OVERHEAD_BYTES;
            let Some(rest) = left.checked_sub(bytes) else { return Ok(false) };
            left = rest;
        }
        drop(snapshot);
        // The merge drops what the count skipped only if the deletions are in tables, and no reader is older.
        flush()?;
        self.forget_versions(refresh)?;
        Ok(self.watermark() >= counted_at)
    }

    /// Removes the tables that only earlier versions of the store have, unless a reader still uses them.
    fn forget_versions(&self, refresh: &dyn Fn()) -> Result<(), KvError> {
        let supervisor = &self.database.supervisor;
        // As a write that changes nothing would: later reads see the newest version.
        supervisor.snapshot_tracker.publish(supervisor.seqno.next());
        refresh();
        self.remove_versions()
    }

    fn remove_versions(&self) -> Result<(), KvError> {
        (0..SNAPSHOTS_PER_ROUND).for_each(|_| drop(self.database.snapshot()));
        let watermark = self.watermark();
        for (space, _) in &self.spaces {
            let mut versions = space.tree.get_version_history_lock();
            let removed = versions.maintenance(space.path(), watermark);
            removed.map_err(|e| failure("cannot remove tables", e.into()))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::path::Path;

    use runtime::disk::{Interposed, Interposer, RealDisk};
    use runtime::{Entropy as _, SimEntropy};

    use super::*;
    use crate::{Library, Settings, Space};

    const MIB: u64 = 1 << 20;
    /// 256 records take one MiB.
    const VALUE_BYTES: usize = 4096;

    /// Reports 4 MiB of free room, whatever is stored.
    struct TightDisk;

    impl Interposer for TightDisk {
        fn space(&self, _: &dyn Disk, _: &Path) -> std::io::Result<runtime::disk::Space> {
            Ok(runtime::disk::Space { total: 1 << 30, available: 4 * MIB })
        }
    }

    /// A store whose last level holds the records `1..=count`. The library merges at most 3.1 MiB of it at a time.
    struct Bed {
        library: Library,
        space: Space,
        _dir: tempfile::TempDir,
    }

    impl Bed {
        fn new(count: u32) -> Self {
            let dir = tempfile::tempdir().expect("a directory");
            let settings = Settings {
                if_absent: crate::IfAbsent::Create,
                cache_bytes: MIB,
                threads: 1,
                durability: Durability::OnPersist,
                keyspaces: &[("records", MIB / 4)],
                table_bytes: MIB / 16,
            };
            let disk: Arc<dyn Disk> = Interposed::new(RealDisk, Arc::new(TightDisk));
            let (library, mut spaces) = Library::open(&disk, dir.path(), &settings).expect("opens");
            let bed = Self { library, space: spaces.remove(0), _dir: dir };
            let (noise, mut value) = (SimEntropy::new(7), [0; VALUE_BYTES]);
            for number in 1..=count {
                noise.fill(&mut value);
                let mut batch = bed.library.batch();
                batch.insert(&bed.space, number.to_be_bytes(), value);
                batch.commit().expect("commits");
            }
            assert!(bed.reclaim() >= u64::from(count / 256));
            bed
        }

        fn delete(&self, numbers: Range<u32>) {
            let mut batch = self.library.batch();
            numbers.for_each(|number| batch.remove(&self.space, number.to_be_bytes()));
            batch.commit().expect("commits");
        }

        /// Reclaims, and returns the size of the tables in MiB.
        fn reclaim(&self) -> u64 {
            self.reclaim_with(Headroom::Low)
        }

        fn reclaim_with(&self, headroom: Headroom) -> u64 {
            self.library.reclaim(headroom, &|| {}).expect("reclaims");
            self.space.keyspace.tree.disk_space() / MIB
        }
    }

    #[test]
    fn deletions_that_cover_many_tables_free_them() {
        let bed = Bed::new(3072);
        bed.delete(10..1546);
        assert_eq!(bed.reclaim(), 6);
        assert_eq!(bed.space.prefix(&[]).count(), 1536);
    }

    #[test]
    fn deletions_beyond_the_last_level_free_a_store_that_exceeds_the_free_room() {
        let bed = Bed::new(2048);
        bed.delete(0..1793);
        assert_eq!(bed.reclaim(), 1);
        assert_eq!(bed.space.prefix(&[]).count(), 256);
    }

    #[test]
    fn a_merge_waits_until_its_result_fits() {
        let bed = Bed::new(3072);
        // One table of deletions covers 10 MiB, and frees 2 of them.
        let mut batch = bed.library.batch();
        (10..2570_u32).step_by(5).for_each(|number| batch.remove(&bed.space, number.to_be_bytes()));
        batch.commit().expect("commits");
        assert_eq!(bed.reclaim(), 12);
        // These lie in another level, so that merge would still write 8 MiB; one of all tables writes 2.4.
        bed.delete(10..2470);
        assert_eq!(bed.reclaim(), 12);
        bed.delete(2470..2900);
        assert_eq!(bed.reclaim(), 0);
    }

    #[test]
    fn an_old_reader_puts_reclaims_off() {
        let bed = Bed::new(1024);
        let reader = bed.library.database.snapshot();
        bed.reclaim();
        bed.delete(10..1000);
        assert_eq!(bed.reclaim(), 4);
        drop(reader);
        // The library's worker may be merging these tables, or still read them. The engines also try again.
        assert!((0..10_000).any(|_| bed.reclaim() == 0));
    }

    #[test]
    fn few_deletions_start_no_merge_while_all_writes_are_taken() {
        let bed = Bed::new(1024);
        let deletions = || bed.space.keyspace.tree.tombstone_count();
        bed.delete(10..15);
        bed.reclaim_with(Headroom::Enough);
        assert_eq!(deletions(), 5);
        bed.delete(15..500);
        assert_eq!((bed.reclaim_with(Headroom::Enough), deletions()), (2, 0));
    }
}
