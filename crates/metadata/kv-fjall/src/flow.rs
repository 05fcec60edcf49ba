//! Writes batches, and keeps what is not yet in tables within bounds. The one thread that writes does both.
//!
//! The library on its own asks its workers to take a memtable away with each batch that comes while it is full. The
//! mailbox for that is bounded, and the worker that takes the memtable away puts a message into the same mailbox and
//! waits for room: one worker alone then waits for itself, for ever, and all that is written stays in memory. So the
//! library's own limits are out of reach, and who writes takes memtables away.
//!
//! The library also halts a writer that is far ahead, but never looks whether the worker that it waits for has died.
//! So who writes waits here, before the library would, and gives up when a worker has failed or nothing gets on.

use std::sync::Arc;
use std::time::Duration;

use fjall::{AbstractTree as _, Database, Keyspace, PersistMode};
use kv::KvError;
use parking_lot::{Condvar, Mutex};
use runtime::off_the_runtime;

use super::Slice;
use super::journal::batch_len;
use super::journal_zeroes::JournalZeroes;
use super::merger::Merger;
use super::room::Room;

/// Beyond a memtable of ours, where the library would take it away itself: never reached, for a batch is smaller, and
/// a bound all the same for a program that does not rotate.
pub(super) const LIBRARY_SLACK_BYTES: u64 = 256 << 20;
/// Memtables of a keyspace that may wait to be written out when a batch begins; the library halts at four, and a batch
/// adds one.
const SEALED_MAX: usize = 2;
/// Runs of tables in the first level of a keyspace when a batch begins; the library halts at thirty, and what waits
/// to be written out adds a few.
const RUNS_MAX: usize = 20;
/// Journals beyond which the memtables of all keyspaces are taken away, for the oldest journal goes when all that it
/// holds is in tables: a keyspace with few writes would keep all journals.
const JOURNALS_MAX: usize = 4;
/// Between two looks at whether the workers have got on.
const PAUSE: Duration = Duration::from_millis(2);
/// How long nothing may get on: a merge of many tables on a slow disk takes its time.
const PATIENCE: Duration = Duration::from_secs(300);

/// One key of a batch.
pub(super) struct Change {
    /// The index of its keyspace.
    pub(super) space: usize,
    pub(super) key: Slice,
    /// `None` removes the key.
    pub(super) value: Option<Slice>,
}

/// See the module.
pub(super) struct Flow {
    merger: Merger,
    database: Database,
    /// Keyspaces, and the size at which the memtable of each is taken away.
    spaces: Vec<(Keyspace, u64)>,
    /// Keeps a rotation out of a batch that bypasses the journal, whose lock does that for the others.
    whole_batch: Mutex<()>,
    zeroes: Mutex<JournalZeroes>,
    journals_max: usize,
    patience: Duration,
    pub(super) room: Arc<Room>,
}

/// What changes when a worker gets something done.
#[derive(PartialEq, Eq)]
struct Progress {
    compactions: usize,
    /// The versions of the keyspaces, added up: our own merges raise them too.
    versions: u64,
    /// Memtables that wait, and runs of the first level, of each keyspace.
    spaces: Vec<(usize, usize)>,
}

impl Flow {
    pub(super) fn new(
        database: Database,
        spaces: Vec<(Keyspace, u64)>,
        room: Arc<Room>,
    ) -> std::io::Result<Self> {
        Ok(Self {
            merger: Merger::start(room.clone())?,
            database,
            spaces,
            whole_batch: Mutex::new(()),
            zeroes: Mutex::new(JournalZeroes::new(room.disk.clone(), room.dir.clone())),
            journals_max: JOURNALS_MAX,
            patience: PATIENCE,
            room,
        })
    }

    /// Writes a batch to the journal, syncs that, and then puts the batch into the memtables.
    pub(super) fn write_journaled(&self, changes: Vec<Change>) -> Result<(), fjall::Error> {
        self.check_merger()?;
        // Held until the batch is written, so that no zeroes can land on it.
        let mut zeroes = self.zeroes.lock();
        zeroes.before_batch(batch_len(&changes));
        let mut batch = self.database.batch().durability(Some(PersistMode::SyncData));
        for Change { space, key, value } in changes {
            let (space, _) = &self.spaces[space];
            match value {
                Some(value) => batch.insert(space, key, value),
                None => batch.remove(space, key),
            }
        }
        batch.commit()
    }

    /// Puts a batch into the memtables only. The library has no such call, so this takes the steps of its commit.
    pub(super) fn write_memtables(&self, changes: Vec<Change>) -> Result<(), fjall::Error> {
        self.check_workers()?;
        let (_whole, supervisor) = (self.whole_batch.lock(), &self.database.supervisor);
        let seqno = supervisor.seqno.next();
        for Change { space, key, value } in changes {
            let (space, _) = &self.spaces[space];
            match value {
                Some(value) => space.tree.insert(key, value, seqno),
                None => space.tree.remove(key, seqno),
            };
        }
        supervisor.snapshot_tracker.publish(seqno);
        Ok(())
    }

    /// Fails when a worker has failed. The library tells that only through a call that writes.
    fn check_workers(&self) -> Result<(), fjall::Error> {
        self.check_merger()?;
        self.database.persist(PersistMode::Buffer)
    }

    fn check_merger(&self) -> Result<(), fjall::Error> {
        if self.merger.has_failed() { Err(fjall::Error::Poisoned) } else { Ok(()) }
    }

    /// Waits until a batch may be written.
    ///
    /// # Errors
    /// When a worker has failed, or none gets on: nothing is written any more.
    pub(super) fn wait(&self) -> Result<(), KvError> {
        if !self.is_behind() {
            return Ok(());
        }
        self.merger.wake();
        off_the_runtime(|| self.wait_for_workers(|| !self.is_behind()))
    }

    /// Has all that is in memory written out, and waits for that. Beside writes, from any thread.
    ///
    /// # Errors
    /// As [`Self::wait`].
    pub(super) fn write_out(&self) -> Result<(), KvError> {
        let mut newest = Vec::with_capacity(self.spaces.len());
        for (space, _) in &self.spaces {
            newest.push((&space.tree, space.tree.get_highest_memtable_seqno()));
            self.rotate_one(space)?;
        }
        // Memtables are flushed in order, so later ones need not be waited for.
        self.wait_for_workers(|| {
            newest.iter().all(|(tree, seqno)| {
                tree.sealed_memtable_count() == 0 || tree.get_highest_persisted_seqno() >= *seqno
            })
        })
    }

    /// Takes away what is full. Only for the thread that writes, behind each batch.
    ///
    /// # Errors
    /// When a journal that is no longer needed cannot be removed.
    pub(super) fn rotate(&self) -> Result<(), KvError> {
        let mut some = false;
        for (space, limit) in &self.spaces {
            if space.tree.active_memtable().size() > *limit {
                some |= self.rotate_one(space)?;
            }
        }
        if some && self.database.journal_count() > self.journals_max {
            for (space, _) in &self.spaces {
                self.rotate_one(space)?;
            }
        }
        if some {
            self.room.measure();
        }
        Ok(())
    }

    fn rotate_one(&self, space: &Keyspace) -> Result<bool, KvError> {
        let _whole = self.whole_batch.lock();
        let rotated = space.rotate_memtable();
        self.merger.wake();
        rotated.map_err(|e| self.room.failure("cannot take a memtable away", e))
    }

    fn is_behind(&self) -> bool {
        self.spaces.iter().any(|(space, _)| {
            space.tree.sealed_memtable_count() > SEALED_MAX || space.tree.l0_run_count() > RUNS_MAX
        })
    }

    fn progress(&self) -> Progress {
        let count = |(space, _): &(Keyspace, u64)| {
            (space.tree.sealed_memtable_count(), space.tree.l0_run_count())
        };
        Progress {
            compactions: self.database.compactions_completed(),
            versions: self.spaces.iter().map(|(space, _)| space.tree.current_version().id()).sum(),
            spaces: self.spaces.iter().map(count).collect(),
        }
    }

    fn wait_for_workers(&self, is_done: impl Fn() -> bool) -> Result<(), KvError> {
        let (lock, never) = (Mutex::new(()), Condvar::new());
        let (mut seen, mut idle) = (self.progress(), Duration::ZERO);
        while !is_done() {
            self.check_workers().map_err(|e| {
                self.room.failure("a table cannot be written out or merged, see the log for why", e)
            })?;
            never.wait_for(&mut lock.lock(), PAUSE);
            let now = self.progress();
            idle = if now == seen { idle + PAUSE } else { Duration::ZERO };
            seen = now;
            if idle >= self.patience {
                return Err(KvError::Unavailable(format!(
                    "what was written is not in tables yet, and nothing has got on for {} seconds: is the disk stuck?",
                    self.patience.as_secs()
                )));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::mpsc;

    use runtime::disk::RealDisk;
    use runtime::{Thread, spawn_thread};

    use super::super::{Durability, Library, Settings, Space};
    use super::*;

    const MEMTABLE_BYTES: u64 = 16 << 10;
    const VALUE_BYTES: usize = 200;
    /// More than any batch of these tests makes of a memtable.
    const BATCH_BYTES: u64 = 1 << 10;

    fn open(dir: &Path, names: &[&str]) -> (Library, Vec<Space>) {
        open_with(dir, names, Durability::OnPersist)
    }

    fn open_with(dir: &Path, names: &[&str], durability: Durability) -> (Library, Vec<Space>) {
        let keyspaces: Vec<_> = names.iter().map(|name| (*name, MEMTABLE_BYTES)).collect();
        let settings = Settings {
            if_absent: crate::IfAbsent::Create,
            cache_bytes: 1 << 20,
            threads: 1,
            durability,
            keyspaces: &keyspaces,
            table_bytes: super::super::TABLE_BYTES,
        };
        let disk: Arc<dyn runtime::disk::Disk> = Arc::new(RealDisk);
        Library::open(&disk, dir, &settings).expect("opens")
    }

    fn write(library: &Library, space: &Space, number: u64) -> Result<(), KvError> {
        let mut batch = library.batch();
        batch.insert(space, number.to_be_bytes(), [number as u8; VALUE_BYTES]);
        batch.commit()
    }

    /// Writes in a thread of its own; what came of it comes when it ends.
    fn writer(
        library: &Library,
        space: &Space,
        batches: u64,
    ) -> (Thread, mpsc::Receiver<Result<(), KvError>>) {
        let (library, space) = (library.clone(), space.clone());
        let (tell, told) = mpsc::channel();
        let thread = spawn_thread("writer", move || {
            let written = (0..batches).try_for_each(|number| write(&library, &space, number));
            drop((library, space));
            let _ = tell.send(written);
        });
        (thread.expect("starts"), told)
    }

    fn pause() {
        Condvar::new().wait_for(&mut Mutex::new(()).lock(), Duration::from_millis(1));
    }

    /// Waits for something that comes by itself; a minute without it is a failure.
    fn until(what: &str, is: impl Fn() -> bool) {
        for _ in 0..60_000 {
            if is() {
                return;
            }
            pause();
        }
        panic!("{what} has not come");
    }

    #[test]
    fn persisted_batches_survive_over_an_older_journal() {
        let dir = tempfile::tempdir().expect("a directory");
        let (library, spaces) = open_with(dir.path(), &["state"], Durability::EachBatch);
        (0..3).try_for_each(|number| write(&library, &spaces[0], number)).expect("writes");
        drop((spaces, library));
        for round in 1..=2u8 {
            let (library, spaces) = open(dir.path(), &["state"]);
            let mut batch = library.batch();
            batch.remove(&spaces[0], 0u64.to_be_bytes());
            batch.insert(&spaces[0], 1u64.to_be_bytes(), [round]);
            batch.commit().expect("writes");
            library.persist().expect("flushes");
            write(&library, &spaces[0], 3).expect("writes");
            drop((spaces, library));
            let (_library, spaces) = open(dir.path(), &["state"]);
            let found =
                [0u64, 1, 2, 3].map(|key| spaces[0].get(&key.to_be_bytes()).expect("reads"));
            assert_eq!(found, [None, Some(vec![round]), Some(vec![2; VALUE_BYTES]), None]);
        }
    }

    #[test]
    fn a_worker_that_is_behind_holds_the_writer_back_and_then_gets_on() {
        let dir = tempfile::tempdir().expect("a directory");
        let (library, spaces) = open(dir.path(), &["state"]);
        let tree = spaces[0].keyspace.tree.clone();
        let bounded = || {
            let active = tree.active_memtable().size();
            assert!(active <= MEMTABLE_BYTES + BATCH_BYTES, "{active} bytes in one memtable");
            let sealed = tree.sealed_memtable_count();
            assert!(sealed <= SEALED_MAX + 1, "{sealed} memtables wait to be written out");
        };
        // The only worker stands still.
        let standing = tree.get_flush_lock();
        let (_writing, told) = writer(&library, &spaces[0], 20_000);
        until("a writer that waits", || {
            bounded();
            tree.sealed_memtable_count() > SEALED_MAX
        });
        for _ in 0..50 {
            bounded();
            pause();
        }
        assert!(told.try_recv().is_err(), "all was written");
        drop(standing);
        until("the writer's end", || {
            bounded();
            match told.try_recv() {
                Ok(written) => {
                    written.expect("writes");
                    true
                }
                Err(_) => false,
            }
        });
        until("the last flush", || tree.sealed_memtable_count() == 0);
        assert!(tree.table_count() > 0);
        for number in [0u64, 9_999, 19_999] {
            let found = spaces[0].get(&number.to_be_bytes()).expect("reads");
            assert_eq!(found, Some(vec![number as u8; VALUE_BYTES]));
        }
    }

    #[test]
    #[allow(clippy::disallowed_methods, reason = "the test breaks a directory")]
    fn a_writer_that_waits_hears_that_the_worker_has_died() {
        let dir = tempfile::tempdir().expect("a directory");
        let (library, spaces) = open(dir.path(), &["state"]);
        let tree = spaces[0].keyspace.tree.clone();
        let standing = tree.get_flush_lock();
        let (_writing, told) = writer(&library, &spaces[0], 20_000);
        until("a writer that waits", || tree.sealed_memtable_count() > SEALED_MAX);
        std::fs::remove_dir_all(dir.path().join("keyspaces/1/tables")).expect("removes");
        drop(standing);
        let written =
            told.recv_timeout(Duration::from_secs(60)).expect("it does not wait for ever");
        let Err(KvError::Unavailable(why)) = written else { panic!("{written:?}") };
        assert!(why.contains("cannot be written out"), "{why}");
    }

    #[test]
    fn a_writer_gives_up_when_nothing_gets_on() {
        let dir = tempfile::tempdir().expect("a directory");
        let (library, spaces) = open(dir.path(), &["state"]);
        let space = spaces[0].keyspace.clone();
        let flow = Flow {
            patience: Duration::from_millis(20),
            ..Flow::new(
                library.database.clone(),
                vec![(space.clone(), MEMTABLE_BYTES)],
                library.room.clone(),
            )
            .expect("starts")
        };
        let tree = space.tree.clone();
        let standing = tree.get_flush_lock();
        for number in 0..=SEALED_MAX as u64 {
            flow.wait().expect("there is room");
            write(&library, &spaces[0], number).expect("writes");
            assert!(flow.rotate_one(&space).expect("rotates"));
        }
        let Err(KvError::Unavailable(why)) = flow.wait() else { panic!("it did not wait") };
        assert!(why.contains("nothing has got on"), "{why}");
        drop(standing);
        until("room", || flow.wait().is_ok());
    }

    #[test]
    fn with_many_journals_a_quiet_keyspace_is_written_out_too() {
        let dir = tempfile::tempdir().expect("a directory");
        let (library, spaces) = open(dir.path(), &["busy", "quiet"]);
        let limits = spaces.iter().map(|space| (space.keyspace.clone(), MEMTABLE_BYTES)).collect();
        let mut flow =
            Flow::new(library.database.clone(), limits, library.room.clone()).expect("starts");
        write(&library, &spaces[1], 1).expect("writes");
        let quiet = || spaces[1].keyspace.tree.active_memtable().size();
        let fill = |flow: &Flow| {
            let before = spaces[0].keyspace.tree.active_memtable().id();
            for number in 0.. {
                // Past the library's own batch, for that one rotates.
                spaces[0]
                    .keyspace
                    .insert(u64::to_be_bytes(number), [0; VALUE_BYTES])
                    .expect("writes");
                flow.rotate().expect("rotates");
                if spaces[0].keyspace.tree.active_memtable().id() != before {
                    return;
                }
            }
        };
        fill(&flow);
        assert!(quiet() > 0, "with one journal nothing asks for it");
        flow.journals_max = 0;
        fill(&flow);
        assert_eq!(quiet(), 0);
    }
}
