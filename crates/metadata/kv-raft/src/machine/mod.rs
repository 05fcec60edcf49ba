//! The replicated state machine of one replica: what the entries of the log, applied in order, have come to.
//!
//! **A function of the entries.** What an entry makes of the state depends on the two and on nothing else: not on the
//! clock, the disk, how many entries are applied in one call, or when the process was started. So every replica that
//! has applied the same entry holds the same bytes ([`MachineHandle::hash`]), whatever they are stored in. An error
//! of *evaluation* (a limit, a counter that is none) is an answer, and the same everywhere; an error of *reading or
//! writing* stops this replica ([`MachineHandle::failure`]) and is never an answer.
//!
//! **Not synced when applied.** The log is what makes an entry durable. The machine is written in memory and, after a crash,
//! comes back as some prefix of what it had applied (`disk.rs`); the log has the rest. It is persisted before each snapshot,
//! and the log is purged only below that.
//!
//! **Snapshots cost nothing to take**: one is a view, and persisted when the log is to be purged by it. They travel as
//! chunks (`stream.rs`), are written into a store of their own as they come ([`MachineHandle::receive`]), and replace
//! the one in use by one renamed file. While one travels, the log keeps the entries behind it (`sending.rs`).
//!
//! **Files**: `disk.rs`; **records**: `record.rs`. Not here: the log, elections, the network, and who proposes.
//!
//! **The machine may be ahead of its own log**, because a replica applies an entry once a majority has it. Those entries
//! are committed, so after a power cut the log continues behind them, as after a snapshot, once the machine is synced. The
//! machine must never contradict the log: a truncation by a new leader is durable before anything else happens.

mod adapter;
mod disk;
mod handle;
mod hashes;
mod memory;
mod pins;
mod record;
mod sending;
mod snapshot;
mod state;
mod store;
mod stream;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kv::KvError;
use kv::engine::{History, SessionTable};
use kv_fjall::reader::Snapshots;
use kv_fjall::reads::ReadPool;
use parking_lot::{Mutex, RwLock};
use runtime::disk::Disk;
use runtime::{BlockingPool, Clock, Runtime, off_the_runtime};
use tokio::sync::{Notify, watch};

use super::log::LogStore;
use disk::{DiskPlace, DiskSettings};

pub(super) use disk::remove_tree;
pub(super) use handle::{MachineHandle, NotRead};

#[cfg(test)]
pub(super) use hashes::Hashes;
pub(super) use hashes::RangeHash;
#[cfg(test)]
pub(super) use memory::Faults;
pub(super) use memory::MemoryPlace;
pub(super) use pins::Pin;
pub(super) use record::{Applied, decode_membership, encode_membership, log_id, put_log_id};
pub(super) use snapshot::SnapshotData;

use state::State;
use store::{MachinePlace, MachineView};

/// Entries since the last snapshot after which openraft is to take another one: it persists the machine and lets the
/// log be purged. For `openraft::Config::snapshot_policy`, as the backstop of [`MachineHandle::snapshot_due`].
pub(super) const SNAPSHOT_EVERY_ENTRIES: u64 = 10_000;
/// Bytes of entries since the last snapshot after which another one is due: what the log holds beyond what is kept.
pub(super) const SNAPSHOT_EVERY_BYTES: u64 = 64 << 20;
/// Entries below a snapshot that the log keeps, so that a follower that lags a little needs none. For
/// `openraft::Config::max_in_snapshot_log_to_keep`.
pub(super) const fn log_kept_entries(snapshot_entries: u64) -> u64 {
    snapshot_entries / 10
}
/// The usual [`MachineOptions::held_bytes`].
pub(super) const HELD_BYTES: u64 = 1 << 30;
/// Newest ended sessions whose outcomes are kept when another one ends.
const ENDED_WINDOWS_KEPT: usize = 2;

/// How a machine is opened.
#[derive(Clone, Debug)]
pub(super) struct MachineOptions {
    /// The cluster's id: snapshots of another one are refused.
    pub(super) cluster: String,
    /// Memory for cached blocks, in bytes.
    pub(super) cache_bytes: u64,
    /// Size at which a memtable is written out, in bytes; at most four of them are in memory at once.
    pub(super) memtable_bytes: u64,
    /// Threads that write tables out and merge them.
    pub(super) threads: usize,
    /// Size of the tables of a machine that is made now, in bytes.
    pub(super) table_bytes: u64,
    /// Entries since the last snapshot after which another one is due.
    pub(super) snapshot_entries: u64,
    /// Least bytes of entries that the log keeps for a follower that is being sent a snapshot: see `sending.rs`.
    pub(super) held_bytes: u64,
}

impl MachineOptions {
    /// Small enough for five in one process.
    pub(super) fn new(cluster: impl Into<String>) -> Self {
        Self {
            cluster: cluster.into(),
            cache_bytes: 32 << 20,
            memtable_bytes: 16 << 20,
            threads: 1,
            table_bytes: kv_fjall::TABLE_BYTES,
            snapshot_entries: SNAPSHOT_EVERY_ENTRIES,
            held_bytes: HELD_BYTES,
        }
    }
}

/// What readers see.
enum Face {
    /// The newest view.
    Open(Arc<dyn MachineView>),
    /// Nothing: the machine is being filled from another store.
    Importing,
    /// Nothing any more.
    Closed,
    /// Nothing any more, since a read or a write failed.
    Failed(Failure),
}

/// Why a machine has stopped.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    /// For people.
    pub(super) why: String,
    pub(super) cause: Cause,
}

/// What kind of failure it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// There is no room: nothing is lost.
    Full,
    /// What was stored does not verify.
    Damaged,
    /// Its directory is not where it was: nothing is known of it.
    Away,
    /// A call failed, or nobody can say.
    Other,
}

impl Failure {
    fn error(&self) -> KvError {
        KvError::Unavailable(self.why.clone())
    }
}

/// What the adapter, the handles and the snapshots share.
struct Shared {
    place: Box<dyn MachinePlace>,
    clock: Arc<dyn Clock>,
    options: MachineOptions,
    /// The writer's; `None` once it has closed.
    state: Mutex<Option<State>>,
    /// Locked for writing only between groups, so that readers wait for no disk.
    sessions: RwLock<SessionTable>,
    face: RwLock<Face>,
    /// Set when it has closed or stopped.
    over: watch::Sender<bool>,
    history: Arc<History>,
    reads: ReadPool,
    /// The thread that applies entries.
    applier: BlockingPool,
    /// The store's `spare_bytes` after the last apply.
    spare_bytes: AtomicU64,
    snapshots: Snapshots<dyn MachineView>,
    applied: watch::Sender<Applied>,
    /// What is known to be durable; locked while it is made so.
    persisted: Mutex<Persisted>,
    /// The same index, for readers that must not wait.
    durable: Mutex<Option<u64>>,
    since_snapshot: Backlog,
    wanted: pins::Wanted,
    /// Shared with all who are being sent a snapshot.
    sending: sending::Hold,
    commits: AtomicU64,
    persists: AtomicU64,
}

/// What was applied since the last snapshot that lets the log be purged.
struct Backlog {
    /// Entries after which a snapshot is due.
    most_entries: u64,
    entries: AtomicU64,
    bytes: AtomicU64,
    bell: Notify,
}

impl Backlog {
    fn new(most_entries: u64) -> Self {
        Self {
            most_entries,
            entries: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            bell: Notify::new(),
        }
    }

    fn add(&self, entries: u64, bytes: u64) {
        self.entries.fetch_add(entries, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if self.is_due() {
            self.bell.notify_one();
        }
    }

    fn is_due(&self) -> bool {
        self.entries.load(Ordering::Relaxed) >= self.most_entries
            || self.bytes.load(Ordering::Relaxed) >= SNAPSHOT_EVERY_BYTES
    }

    fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    fn clear(&self) {
        self.entries.store(0, Ordering::Relaxed);
        self.bytes.store(0, Ordering::Relaxed);
    }
}

/// What is durable of which store.
#[derive(Clone, Copy, Default)]
struct Persisted {
    store: u64,
    index: Option<u64>,
}

/// The machine, as openraft drives it: see `adapter.rs`. Everybody else has a [`MachineHandle`].
pub(super) struct Machine {
    shared: Arc<Shared>,
    /// Has the payloads that the library's entries lack. Without it, the caller passes whole entries.
    log: Option<LogStore>,
}

impl Machine {
    /// Takes withheld payloads from `log`.
    pub(super) fn read_payloads_from(&mut self, log: LogStore) {
        self.log = Some(log);
    }

    /// Opens or makes the machine in a replica's directory, which the caller has locked. Blocks: seconds when there is
    /// much to recover.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when the disk fails or what is there is of a newer format, [`KvError::Corrupt`] when it
    /// does not verify or lacks what was durable.
    pub(super) fn open_fjall(
        disk: Arc<dyn Disk>,
        dir: &Path,
        runtime: &Runtime,
        options: MachineOptions,
    ) -> Result<Self, KvError> {
        let settings = DiskSettings {
            cache_bytes: options.cache_bytes,
            memtable_bytes: options.memtable_bytes,
            threads: options.threads,
            table_bytes: options.table_bytes,
        };
        let place = DiskPlace { disk, dir: dir.to_owned(), settings };
        Self::open(Box::new(place), runtime, options)
    }

    /// Opens or makes the machine at a place in memory.
    ///
    /// # Errors
    /// As [`Self::open_fjall`].
    pub(super) fn memory(
        place: &MemoryPlace,
        runtime: &Runtime,
        options: MachineOptions,
    ) -> Result<Self, KvError> {
        Self::open(Box::new(place.clone()), runtime, options)
    }

    fn open(
        place: Box<dyn MachinePlace>,
        runtime: &Runtime,
        options: MachineOptions,
    ) -> Result<Self, KvError> {
        let (state, sessions) = State::load(place.open()?)?;
        let applied = state.applied.clone();
        let (face, reads) = (face(&state), ReadPool::new(runtime.clock.clone()));
        let since_snapshot = Backlog::new(options.snapshot_entries);
        let shared = Shared {
            place,
            clock: runtime.clock.clone(),
            options,
            state: Mutex::new(Some(state)),
            sessions: RwLock::new(sessions),
            face: RwLock::new(face),
            over: watch::Sender::new(false),
            history: History::new(applied.revision),
            snapshots: Snapshots::new(reads.clone()),
            reads,
            applier: BlockingPool::new(runtime.clock.clone(), 1),
            spare_bytes: AtomicU64::new(0),
            applied: watch::channel(applied).0,
            persisted: Mutex::default(),
            durable: Mutex::default(),
            since_snapshot,
            wanted: pins::Wanted::default(),
            sending: sending::Hold::default(),
            commits: AtomicU64::new(0),
            persists: AtomicU64::new(0),
        };
        Ok(Self { shared: Arc::new(shared), log: None })
    }

    /// The membership that it has applied.
    pub(super) fn membership(&self) -> super::types::StoredMembership {
        self.shared.state.lock().as_ref().map(|state| state.membership.clone()).unwrap_or_default()
    }

    /// For everybody else.
    pub(super) fn handle(&self) -> MachineHandle {
        MachineHandle::new(self.shared.clone())
    }
}

/// openraft has let go of it: its files are closed as soon as nobody reads them.
impl Drop for Machine {
    fn drop(&mut self) {
        off_the_runtime(|| self.shared.close());
    }
}

fn face(state: &State) -> Face {
    if state.applied.importing { Face::Importing } else { Face::Open(state.view()) }
}

impl Shared {
    fn view(&self) -> Result<Arc<dyn MachineView>, KvError> {
        match &*self.face.read() {
            Face::Open(view) => Ok(view.clone()),
            Face::Importing => Err(importing()),
            Face::Closed => Err(kv::engine::closed()),
            Face::Failed(failure) => Err(failure.error()),
        }
    }

    /// Whether it has closed or stopped.
    fn is_over(&self) -> bool {
        *self.over.borrow()
    }

    /// Wakes whoever waits for it.
    fn wake(&self) {
        self.over.send_replace(true);
        self.applied.send_modify(|_| {});
        self.since_snapshot.bell.notify_one();
    }

    /// Replaces the face, unless the machine has closed or failed.
    fn set_face(&self, new: Face) {
        let mut face = self.face.write();
        let is_last = matches!(&*face, Face::Closed | Face::Failed(_));
        // Dropping the former view may close files, so the lock goes first.
        let former = if is_last { new } else { std::mem::replace(&mut *face, new) };
        drop(face);
        drop(former);
    }

    /// Ends reads, watches and snapshots, and closes the files as soon as no read is running. Blocks.
    fn close(&self) {
        self.set_face(Face::Closed);
        self.history.close();
        self.wake();
        self.snapshots.clear();
        // Last: whoever sees that it is gone may open the files again.
        *self.state.lock() = None;
    }

    /// Stops the replica: nobody can say what is stored any more.
    fn fail(&self, error: &KvError) {
        let why = format!("this replica has stopped since its disk failed: {error}");
        let cause = match error {
            KvError::Full(_) => Cause::Full,
            KvError::Corrupt(_) => Cause::Damaged,
            _ => Cause::Other,
        };
        // Operators need the first cause.
        if matches!(&*self.face.read(), Face::Closed | Face::Failed(_)) {
            return;
        }
        self.set_face(Face::Failed(Failure { why, cause }));
        tracing::error!(%error, "a replica of the metadata has stopped");
        self.history.close();
        self.wake();
    }

    /// Has readers see the newest tables, so that those before can go. Nothing else changes.
    fn refresh(&self) {
        if let Some(state) = self.state.lock().as_ref() {
            let mut face = self.face.write();
            if matches!(&*face, Face::Open(_)) {
                *face = self::face(state);
            }
        }
    }

    fn check(&self) -> Result<(), KvError> {
        match &*self.face.read() {
            Face::Failed(failure) => Err(failure.error()),
            _ => Ok(()),
        }
    }

    /// What is applied now, with a view of it that is durable when this returns. Blocks.
    fn persist(&self) -> Result<(Point, Arc<dyn MachineView>), KvError> {
        let mut persisted = self.persisted.lock();
        self.check()?;
        let (store, point, view) = {
            let state = self.state.lock();
            let state = state.as_ref().ok_or_else(kv::engine::closed)?;
            (state.store.clone(), state.point(), state.view())
        };
        let now = Persisted { store: store.number(), index: point.applied.index() };
        if (persisted.store, persisted.index) != (now.store, now.index) {
            store.persist(&point.applied).inspect_err(|error| self.fail(error))?;
            self.persists.fetch_add(1, Ordering::Relaxed);
            *persisted = now;
            *self.durable.lock() = now.index;
        }
        Ok((point, view))
    }
}

/// A point of the machine's history.
#[derive(Clone)]
struct Point {
    applied: Applied,
    membership: super::types::StoredMembership,
}

fn importing() -> KvError {
    KvError::Unavailable("the store is being filled and answers when that is done".to_owned())
}
