//! fjall, as `kv-local` and `kv-raft` use it: an embedded ordered store with little write amplification.
//!
//! [`Library`] opens a database, and either repairs or refuses what a power cut has left. One thread writes [`Batch`]es and
//! takes [`View`]s, because fjall does not group commits across threads. [`reads`] runs reads off the async runtime,
//! [`reader`] turns views into snapshots, and [`record`] has the stored forms that both engines share.
//!
//! No other crate of the product names fjall, so it can be replaced. Not here: what the records mean, and which of them an
//! engine keeps where.

mod cache;
mod flow;
mod journal;
mod journal_zeroes;
mod layout;
mod merger;
mod next_merge;
pub mod reader;
pub mod reads;
mod reclaim;
pub mod record;
mod room;
mod view;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fjall::compaction::Leveled;
use fjall::{Database, Keyspace, KeyspaceCreateOptions};
use kv::KvError;
use kv::engine::Headroom;
use parking_lot::{Condvar, Mutex};
use runtime::disk::Disk;
use types::Revision;

use cache::{KeyHash, PointCache};
use flow::{Change, Flow};
use record::damaged;
use room::Room;

pub use reclaim::Reclaimer;
pub use view::View;

/// The library's own lock, held until all its files are closed.
const LOCK_FILE: &str = "lock";

/// How often it is looked whether a library has closed, and how long between two looks.
const CLOSING_LOOKS: u32 = 200;
const CLOSING_PAUSE: Duration = Duration::from_millis(10);

/// Room with which a library surely opens, in bytes.
const OPEN_BYTES: u64 = 1 << 20;

/// Memtables of fewer bytes replay faster than they flush.
const FLUSH_MIN_BYTES: u64 = 4 << 20;

/// Flushed memtables that are merged together, in keyspaces that are made now. Twice the library's default writes a third less.
const MERGED_RUNS: u8 = 8;

/// The cache of point reads is this many times smaller than that of blocks. It fills only in a replica that serves reads.
const POINT_CACHE_DIVISOR: u64 = 2;

/// The index of the keyspace whose point reads are cached.
const CACHED_SPACE: usize = 0;

/// Bytes as the library gives them: a clone is cheap.
pub type Slice = fjall::Slice;

/// Turns the library's error into what the caller must do.
fn failure(what: &str, error: fjall::Error) -> KvError {
    use fjall::{Error, LsmError};
    let io = match &error {
        Error::Io(io) | Error::Storage(LsmError::Io(io)) => Some(io.kind()),
        _ => None,
    };
    match (io, &error) {
        (Some(std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded), _) => {
            KvError::Full(format!("{what}: {error}"))
        }
        (Some(std::io::ErrorKind::InvalidData | std::io::ErrorKind::UnexpectedEof), _) => {
            damaged(&format!("{what}: {error}"))
        }
        (Some(_), _) => KvError::Unavailable(format!("{what}: {error}")),
        (None, Error::Poisoned | Error::Locked | Error::KeyspaceDeleted) => {
            KvError::Unavailable(format!("{what}: {error}"))
        }
        (None, _) => damaged(&format!("{what}: {error}")),
    }
}

fn io_failure(what: &str, dir: &Path, error: &std::io::Error) -> KvError {
    let text = format!("cannot {what} {}: {error}", dir.display());
    match error.kind() {
        std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => KvError::Full(text),
        _ => KvError::Unavailable(text),
    }
}

/// What cannot be opened on a full file system is not taken for damaged: whatever it is, it can be looked at again when
/// there is room.
fn unless_full(disk: &dyn Disk, dir: &Path, error: KvError) -> KvError {
    match (disk.space(dir), error) {
        (Ok(space), KvError::Corrupt(why)) if space.available < OPEN_BYTES => {
            KvError::Full(format!("{why}, and the file system of {} is full", dir.display()))
        }
        (_, error) => error,
    }
}

/// Waits a moment for a library in this directory that is still being closed in this process, because a read still runs, and
/// refuses it then: it may write to its journal until it is closed.
fn check_closed(disk: &dyn Disk, dir: &Path) -> Result<(), KvError> {
    let (path, never, nothing) = (dir.join(LOCK_FILE), Condvar::new(), Mutex::new(()));
    for _ in 0..CLOSING_LOOKS {
        let locked = match disk.exists(&path) {
            Ok(true) => disk.lock(&path).map(drop),
            other => other.map(drop),
        };
        match locked {
            Ok(()) => return Ok(()),
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                never.wait_for(&mut nothing.lock(), CLOSING_PAUSE);
            }
            Err(error) => return Err(io_failure("lock", dir, &error)),
        }
    }
    Err(KvError::Unavailable(format!("{} is still being closed", dir.display())))
}

/// The moment at which a batch becomes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Its commit writes and syncs the journal.
    EachBatch,
    /// Its memtable becomes a table, at the latest in [`Library::persist`]. For an owner with a log of its own: there is no
    /// journal, so a crash or a close keeps of each keyspace a prefix of the batches.
    OnPersist,
}

/// What an opening does if it finds no database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfAbsent {
    /// It creates one.
    Create,
    /// It fails. For a database that is known to exist, whose unmounted drive would otherwise yield an empty one.
    Refuse,
}

/// How a database is opened.
pub struct Settings<'a> {
    /// What happens if there is none.
    pub if_absent: IfAbsent,
    /// Memory for cached blocks, in bytes. Cached point reads take half as much in addition.
    pub cache_bytes: u64,
    /// Threads that write tables out and merge them.
    pub threads: usize,
    /// When batches become durable.
    pub durability: Durability,
    /// Keyspaces, by name, and at which size the memtable of each is written out, in bytes. Point reads of the first one
    /// are cached.
    pub keyspaces: &'a [(&'a str, u64)],
    /// Size of the tables of keyspaces that are made now, in bytes; those that are there keep theirs.
    pub table_bytes: u64,
}

/// The usual size of tables, in bytes. A merge takes up to about sixteen of them, so a small size keeps small what has to
/// stay free for it.
pub const TABLE_BYTES: u64 = 16 << 20;

/// An open database.
#[derive(Clone)]
pub struct Library {
    database: Database,
    durability: Durability,
    flow: Arc<Flow>,
    room: Arc<Room>,
    cache: Arc<PointCache>,
    keep_open: Arc<KeepOpen>,
}

/// The last handle of a database, declared after the others in each owner. Closing syncs and waits for workers, and any
/// task may drop the last view, so this closes off the runtime.
struct KeepOpen(Option<Database>);

impl Drop for KeepOpen {
    fn drop(&mut self) {
        runtime::off_the_runtime(|| self.0 = None);
    }
}

/// One of its keyspaces.
#[derive(Clone)]
pub struct Space {
    keyspace: Keyspace,
    /// Its position in [`Settings::keyspaces`].
    index: usize,
}

impl Library {
    /// Opens or makes the library's files in `dir`, which the caller has locked, and its keyspaces in the order asked
    /// for. Blocks.
    pub fn open(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        settings: &Settings<'_>,
    ) -> Result<(Self, Vec<Space>), KvError> {
        match settings.if_absent {
            IfAbsent::Create => {
                disk.create_dir_all(dir).map_err(|e| io_failure("make", dir, &e))?
            }
            IfAbsent::Refuse => drop(disk.list(dir).map_err(|e| io_failure("open", dir, &e))?),
        }
        check_closed(&**disk, dir)?;
        journal::prepare(
            &**disk,
            dir,
            settings.durability,
            settings.keyspaces.len(),
            settings.if_absent,
        )?;
        // The library asserts in places where files are not as they should be.
        let open = std::panic::AssertUnwindSafe(|| Self::open_files(disk, dir, settings));
        let opened = std::panic::catch_unwind(open);
        let opened = opened
            .map_err(|_| damaged("the library cannot make sense of its files"))
            .and_then(|opened| opened.map_err(|e| failure("cannot open the metadata store", e)))
            .map_err(|error| unless_full(&**disk, dir, error))?;
        // The library makes a directory for each keyspace and does not sync the one that names it.
        disk.sync_dir(&dir.join(journal::KEYSPACES_DIR))
            .map_err(|e| io_failure("sync", dir, &e))?;
        // A killed process may have left a flush that is renamed and not synced. From here on the owner counts it as durable.
        for Space { keyspace, .. } in &opened.1 {
            disk.sync_dir(keyspace.path()).map_err(|e| io_failure("sync", dir, &e))?;
        }
        Ok(opened)
    }

    fn open_files(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        settings: &Settings<'_>,
    ) -> Result<(Self, Vec<Space>), fjall::Error> {
        let database = Database::builder(dir)
            .manual_journal_persist(true)
            .journal_compression(fjall::CompressionType::None)
            .cache_size(settings.cache_bytes)
            .worker_threads(settings.threads)
            // Out of reach, as are the limits of memtables: see `flow.rs`.
            .max_journaling_size(u64::MAX)
            .open()?;
        let strategy = Leveled::default().with_l0_threshold(MERGED_RUNS);
        let strategy = Arc::new(strategy.with_table_target_size(settings.table_bytes));
        let open = |(name, memtable_bytes): &(&str, u64)| {
            let options = || {
                KeyspaceCreateOptions::default()
                    .manual_journal_persist(true)
                    .max_memtable_size(memtable_bytes.saturating_add(flow::LIBRARY_SLACK_BYTES))
                    .compaction_strategy(strategy.clone())
            };
            database.keyspace(name, options).map(|keyspace| (keyspace, *memtable_bytes))
        };
        let opened = settings.keyspaces.iter().map(open).collect::<Result<Vec<_>, _>>()?;
        let spaces = (opened.iter().enumerate())
            .map(|(index, (keyspace, _))| Space { keyspace: keyspace.clone(), index })
            .collect();
        let cache =
            Arc::new(PointCache::new((settings.cache_bytes / POINT_CACHE_DIVISOR) as usize));
        let durability = settings.durability;
        let room =
            Room::new(database.clone(), opened.clone(), durability, disk.clone(), dir.to_owned());
        let room = Arc::new(room);
        let flow = Arc::new(Flow::new(database.clone(), opened, room.clone())?);
        let keep_open = Arc::new(KeepOpen(Some(database.clone())));
        Ok((Self { database, durability, flow, room, cache, keep_open }, spaces))
    }

    /// A batch, to be filled and committed by the one writing thread.
    pub fn batch(&self) -> Batch {
        Batch {
            changes: Vec::new(),
            durability: self.durability,
            flow: self.flow.clone(),
            cache: self.cache.clone(),
        }
    }

    /// Flushes the memtables, which makes all earlier batches durable. Blocks; the writing thread may go on.
    ///
    /// # Errors
    /// When a worker has failed: the library takes no more batches.
    pub fn persist(&self) -> Result<(), KvError> {
        self.flow.write_out()
    }

    /// Flushes large memtables, so that the next open need not rebuild them from the journal. Blocks.
    pub fn flush(&self) -> Result<(), KvError> {
        if self.database.write_buffer_size() < FLUSH_MIN_BYTES {
            return Ok(());
        }
        self.persist()
    }

    /// See [`Room::spare_bytes`].
    pub fn spare_bytes(&self) -> u64 {
        self.room.spare_bytes()
    }

    /// Writes out what is in memory and has what was deleted give its room back: see [`Room::reclaim`].
    ///
    /// # Errors
    /// Those of [`Room::reclaim`], and when a worker has failed.
    pub fn reclaim(&self, headroom: Headroom, refresh: &dyn Fn()) -> Result<(), KvError> {
        self.room.reclaim(headroom, &|| self.flow.write_out(), refresh)
    }

    /// What `space` holds now. Only for the writing thread, and only while it is not writing.
    pub fn view(&self, space: &Space, revision: Revision) -> Arc<View> {
        Arc::new(View::new(self, space, revision))
    }

    /// Bytes on disk.
    pub fn disk_bytes(&self) -> Result<u64, KvError> {
        self.database.disk_space().map_err(|e| failure("cannot tell the size", e))
    }
}

impl Space {
    fn is_cached(&self) -> bool {
        self.index == CACHED_SPACE
    }

    /// One of its values, the newest.
    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        let found = self.keyspace.get(key).map_err(|e| failure("cannot read", e))?;
        Ok(found.map(|value| value.to_vec()))
    }

    /// Whether it holds nothing.
    pub fn is_empty(&self) -> Result<bool, KvError> {
        self.keyspace.is_empty().map_err(|e| failure("cannot read", e))
    }

    /// Keys and values that begin with `prefix`, ascending.
    pub fn prefix(
        &self,
        prefix: &[u8],
    ) -> impl Iterator<Item = Result<(fjall::UserKey, fjall::UserValue), KvError>> + use<> {
        self.keyspace
            .prefix(prefix)
            .map(|item| item.into_inner().map_err(|e| failure("cannot read", e)))
    }
}

/// Writes that go into the library together.
pub struct Batch {
    changes: Vec<Change>,
    durability: Durability,
    flow: Arc<Flow>,
    cache: Arc<PointCache>,
}

impl Batch {
    /// Makes room for `count` more changes.
    pub fn reserve(&mut self, count: usize) {
        self.changes.reserve(count);
    }

    /// Puts a value.
    pub fn insert(&mut self, space: &Space, key: impl Into<Slice>, value: impl Into<Slice>) {
        let value = Some(value.into());
        self.changes.push(Change { space: space.index, key: key.into(), value });
    }

    /// Removes a key.
    pub fn remove(&mut self, space: &Space, key: impl Into<Slice>) {
        self.changes.push(Change { space: space.index, key: key.into(), value: None });
    }

    /// How many keys it changes.
    pub fn change_count(&self) -> usize {
        self.changes.len()
    }

    /// Makes all changes visible at once; with [`Durability::EachBatch`], only after syncing them. Waits first while too
    /// much is not in tables yet.
    ///
    /// # Errors
    /// After any error the batch may or may not be there at the next open.
    pub fn commit(self) -> Result<(), KvError> {
        self.flow.wait()?;
        let cached = self.changes.iter().filter(|change| change.space == CACHED_SPACE);
        let changed: Vec<KeyHash> = cached.map(|change| KeyHash::of(&change.key)).collect();
        let written = match self.durability {
            Durability::EachBatch => self.flow.write_journaled(self.changes),
            Durability::OnPersist => self.flow.write_memtables(self.changes),
        };
        // Also after a failure: the batch may be visible all the same.
        self.cache.commit(&changed);
        written.map_err(|e| self.flow.room.failure("cannot write", e))?;
        self.flow.rotate()
    }
}
