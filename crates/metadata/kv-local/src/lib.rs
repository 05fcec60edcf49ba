//! The embedded engine of one replica: fjall underneath, one commit thread in front.
//!
//! It is in-process and has no peers; what is not here is replication. fjall batches no commits across
//! threads and its backpressure busy-waits, so that exactly one thread writes:
//!
//! 1. Callers put batches into a bounded queue (beyond its bounds they get [`KvError::Unavailable`]).
//! 2. The commit thread takes what is there, evaluates guards in order (each batch sees those before it in
//!    the group), and fills one batch of the library: changed keys, outcomes, sessions, newest revision.
//! 3. The library writes it to its journal and syncs that; only then does it enter the memtable.
//! 4. The thread takes a new view, shows it to readers, and answers all.
//!
//! So a read never sees what could still be lost, and never misses what was acknowledged.
//!
//! **Files**: `lock`, and the library's directory `fjall` with the keyspaces `data` (owners' records) and
//! `meta` (the engine's own, see `kv-fjall/src/record.rs`). A store of a newer format is refused.
//!
//! **Repeated batches**: outcomes are stored with the batch, in a window of 65,536 sequences per session. A
//! batch that lags that far behind its session's newest is answered [`Outcome::Unknown`], whether or not it
//! was ever seen: that is true, and it has no second effect. A conflict is stored with the next commit;
//! until then only memory knows it, and nothing was written that could be doubled. At an open, the windows
//! of all but the two sessions that ended last are dropped; their batches are then `Fenced`, or `Unknown`
//! when they may have committed.
//!
//! **Failure**: when a write or sync fails, the group is [`Outcome::Unknown`] and the store is read-only
//! until it is opened again; a sync is never retried. Long before the file system is full
//! ([`LsmOptions::reserve_bytes`]) batches that do not make the store smaller are refused as [`KvError::Full`]. Should a
//! write find no room all the same, the library is opened again in place (`full.rs`).

mod committer;
mod full;
mod import;
#[cfg(all(test, target_os = "linux", target_arch = "x86_64"))]
mod powercut;
mod store;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kv::engine::queue::{Bounds, Queue, Request, Shut};
use kv::engine::{self, Demand, Done, History, Seen, SessionTable};
use kv::{
    Batch, Direction, Import, Key, KeyRange, Kv, KvError, KvStatus, Outcome, Page, Reader,
    SessionInfo, Versioned, Watcher,
};
use kv_fjall::reader::{Shown as _, Snapshots};
use kv_fjall::reads::{Extent, ReadPool, disk_hangs};
use kv_fjall::{IfAbsent, Reclaimer, View};
use parking_lot::{Mutex, RwLock};
use runtime::disk::{Disk, RealDisk};
use runtime::{BlockingPool, Clock, Runtime, Thread, spawn_essential, timeout};
use tokio::sync::watch;
use types::{BatchId, Revision, SessionId, UnixMillis};

use committer::Committer;
use full::Reopening;
use import::{LsmImport, Phase, Room};
use store::{Store, StoreBatch};

/// How long [`Kv::status`] waits for new figures before it reports the last ones.
const MEASURE_TIMEOUT: Duration = Duration::from_millis(500);
/// [`Kv::status`] fails once a call to the disk has taken this long.
const HANGS_AFTER: Duration = Duration::from_secs(5);
/// How long a caller waits for the commit thread.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// How an [`Lsm`] is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LsmOptions {
    /// Memory for cached blocks, in bytes. Cached point reads take half as much in addition.
    pub cache_bytes: u64,
    /// Size at which a memtable is written out, in bytes; at most four of them are in memory at once.
    pub memtable_bytes: u64,
    /// Commits that may wait at once; more are refused as unavailable.
    pub queue_batches: usize,
    /// Bytes of commits that may wait at once.
    pub queue_bytes: usize,
    /// Least room on the file system, in bytes, below which only batches that make the store smaller are taken; below a
    /// quarter of it none are. A large store keeps more: what a merge of its tables may need. 0: none is kept.
    pub reserve_bytes: u64,
    /// Size of the tables of a store that is made now, in bytes. A merge takes up to about sixteen of them.
    pub table_bytes: u64,
    /// Life of a snapshot on the monotonic clock.
    pub snapshot_life: Duration,
}

impl Default for LsmOptions {
    fn default() -> Self {
        Self {
            cache_bytes: 64 << 20,
            memtable_bytes: 32 << 20,
            queue_batches: 4096,
            queue_bytes: 64 << 20,
            reserve_bytes: 256 << 20,
            table_bytes: kv_fjall::TABLE_BYTES,
            snapshot_life: Duration::from_secs(300),
        }
    }
}

/// What the commit thread and the callers share.
struct Shared {
    clock: Arc<dyn Clock>,
    queue: Queue,
    /// What readers read; `None` once closed.
    view: RwLock<Option<Arc<View>>>,
    /// Locked for writing only between groups, so that readers wait for no disk.
    sessions: RwLock<SessionTable>,
    /// Batches whose write failed.
    doubtful: Mutex<HashSet<BatchId>>,
    reads: ReadPool,
    snapshots: Snapshots<View>,
    history: Arc<History>,
    /// Held by who writes: the commit thread for a group, an import for a chunk.
    writing: Mutex<()>,
    /// Whether an import is the one who writes.
    phase: Phase,
    /// For figures and imports; `None` once closed.
    store: Mutex<Option<Store>>,
    commits: AtomicU64,
    syncs: AtomicU64,
    #[cfg(test)]
    fail_next_write: Mutex<Option<tests::WriteFault>>,
}

impl Shared {
    #[cfg(not(test))]
    #[allow(clippy::unused_self, reason = "the tests' twin uses it")]
    fn write(&self, batch: StoreBatch) -> Result<(), KvError> {
        batch.commit()
    }

    fn view(&self) -> Result<Arc<View>, KvError> {
        match self.view.read().clone() {
            Some(view) => Ok(view),
            None => self.phase.check().and_then(|()| Err(self.why_unread())),
        }
    }

    /// Runs a lookup that does not block on the newest view, if there is one.
    fn cached<T>(&self, lookup: impl FnOnce(&View) -> Option<T>) -> Option<T> {
        self.view.read().as_deref().and_then(lookup)
    }

    /// Drops all shared handles of the store. The last one closes files, so no lock that readers take is held meanwhile.
    fn release_store(&self) {
        let handles = (self.store.lock().take(), self.view.write().take());
        self.snapshots.clear();
        drop(handles);
    }

    /// Why there is nothing to read.
    fn why_unread(&self) -> KvError {
        match self.queue.why_shut() {
            Some(Shut::Full(why)) => KvError::Unavailable(format!(
                "the store is opened again after it found no room: {why}"
            )),
            _ => Shut::Closed.error(),
        }
    }

    fn is_decided(&self, id: BatchId) -> bool {
        matches!(self.sessions.read().seen(id), Seen::Decided(_))
    }

    /// What became of a batch that is not being committed, or else that nothing did and why.
    fn known(&self, id: BatchId, error: KvError) -> Result<Outcome, KvError> {
        match self.sessions.read().seen(id) {
            Seen::Decided(memo) => return Ok(memo.outcome()),
            Seen::TooOld => return Ok(Outcome::Unknown),
            Seen::Never => {}
        }
        if self.doubtful.lock().contains(&id) { Ok(Outcome::Unknown) } else { Err(error) }
    }
}

/// One measurement of a store and its file system.
#[derive(Clone, Default)]
struct DiskUse {
    disk_bytes: u64,
    warning: Option<String>,
    is_out_of_room: bool,
}

/// The engine. Dropping it commits what is queued and closes it.
pub struct Lsm {
    shared: Arc<Shared>,
    snapshot_life: Duration,
    room: Arc<Room>,
    measurer: BlockingPool,
    /// The last measurement: bytes on disk, and the warning about room.
    measured: Mutex<DiskUse>,
    stopped: watch::Receiver<bool>,
    // Joined when dropped.
    _thread: Thread,
}

impl Lsm {
    /// Opens or makes the store in `dir`. Blocks: seconds when there is much to recover.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when another process (or this one) has it open or the disk fails,
    /// [`KvError::Corrupt`] when what is there does not verify or is of a newer format.
    pub fn open(dir: &Path, runtime: Runtime, options: LsmOptions) -> Result<Arc<Self>, KvError> {
        Self::open_on(Arc::new(RealDisk), dir, runtime, options, IfAbsent::Create)
    }

    /// Opens a store that is known to exist. It creates none, as [`Self::open`] would in an empty mount point.
    ///
    /// # Errors
    /// As [`Self::open`], and when there is no store.
    pub fn open_existing(
        dir: &Path,
        runtime: Runtime,
        options: LsmOptions,
    ) -> Result<Arc<Self>, KvError> {
        Self::open_on(Arc::new(RealDisk), dir, runtime, options, IfAbsent::Refuse)
    }

    fn open_on(
        disk: Arc<dyn Disk>,
        dir: &Path,
        runtime: Runtime,
        options: LsmOptions,
        if_absent: IfAbsent,
    ) -> Result<Arc<Self>, KvError> {
        let failed = |what: &str, e: std::io::Error| {
            KvError::Unavailable(format!("cannot {what} {}: {e}", dir.display()))
        };
        if if_absent == IfAbsent::Create {
            disk.create_dir_all(dir).map_err(|e| failed("make", e))?;
        }
        let lock = disk.lock(&dir.join("lock")).map_err(|e| match e.kind() {
            std::io::ErrorKind::WouldBlock => KvError::Unavailable(format!(
                "{} is in use by another process. Only one process may have it open: stop that one, or use another \
                 directory",
                dir.display()
            )),
            _ => failed("lock", e),
        })?;
        let (store, recovered) = Store::open(&disk, &dir.join("fjall"), &options, if_absent)?;
        let reads = ReadPool::new(runtime.clock.clone());
        let shared = Arc::new(Shared {
            clock: runtime.clock.clone(),
            queue: Queue::new(Bounds {
                requests: options.queue_batches,
                bytes: options.queue_bytes,
            }),
            view: RwLock::new(Some(store.view(recovered.revision))),
            sessions: RwLock::new(recovered.sessions),
            doubtful: Mutex::default(),
            snapshots: Snapshots::new(reads.clone()),
            reads,
            history: History::new(recovered.revision),
            writing: Mutex::new(()),
            phase: Phase::default(),
            store: Mutex::new(Some(store.clone())),
            commits: AtomicU64::new(0),
            syncs: AtomicU64::new(0),
            #[cfg(test)]
            fail_next_write: Mutex::new(None),
        });
        let room =
            Arc::new(Room { disk, dir: dir.to_owned(), reserve_bytes: options.reserve_bytes });
        let committer = Committer {
            shared: shared.clone(),
            store: Some(store),
            room: room.clone(),
            carried: HashMap::new(),
            reclaimer: Reclaimer::new(runtime.clock.clone()),
            reclaiming: None,
            reopening: Reopening::new(options.clone()),
            _lock: lock,
        };
        let (stopping, stopped) = watch::channel(false);
        let thread = spawn_essential("kv-commit", move || {
            committer.run();
            stopping.send_replace(true);
        })
        .map_err(|e| failed("start the commit thread of", e))?;
        Ok(Arc::new(Self {
            shared,
            snapshot_life: options.snapshot_life,
            room,
            measurer: BlockingPool::new(runtime.clock, 1),
            measured: Mutex::default(),
            stopped,
            _thread: thread,
        }))
    }

    /// Ends every session that still lives. The binary does so at its start: the directory's lock says that
    /// no other process can be committing under them.
    pub async fn end_all_sessions(&self) -> Result<(), KvError> {
        engine::end_all_sessions(self).await
    }

    async fn ask(&self, demand: Demand) -> Result<Done, KvError> {
        let done = timeout(&*self.shared.clock, COMMIT_TIMEOUT, self.shared.queue.ask(demand));
        done.await.ok_or_else(disk_hangs)?
    }
}

impl Drop for Lsm {
    fn drop(&mut self) {
        self.shared.queue.shut(Shut::Closed);
    }
}

#[async_trait::async_trait]
impl Kv for Lsm {
    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        if let Some(found) = self.shared.cached(|view| view.cached(key)) {
            return Ok(found);
        }
        let (view, key) = (self.shared.view()?, key.clone());
        self.shared.reads.read(Extent::Keys, move || view.get(&key)).await
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        if let Some(found) = self.shared.cached(|view| view.all_cached(keys)) {
            return Ok(found);
        }
        let (view, keys) = (self.shared.view()?, keys.to_vec());
        self.shared
            .reads
            .read(Extent::Keys, move || keys.iter().map(|key| view.get(key)).collect())
            .await
    }

    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError> {
        let (view, range) = (self.shared.view()?, range.clone());
        self.shared.reads.read(Extent::Range, move || view.scan(&range, limit, direction)).await
    }

    async fn snapshot(&self) -> Result<Box<dyn Reader>, KvError> {
        self.snapshot_for(self.snapshot_life).await
    }

    async fn snapshot_for(&self, life: Duration) -> Result<Box<dyn Reader>, KvError> {
        let (view, clock) = (self.shared.view()?, self.shared.clock.clone());
        Ok(Box::new(self.shared.snapshots.open(view, clock, life)))
    }

    async fn import(&self) -> Result<Box<dyn Import>, KvError> {
        Ok(Box::new(LsmImport::begin(self.shared.clone(), self.room.clone())?))
    }

    async fn commit(&self, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        batch.check_limits()?;
        let (request, answer) = Request::new(Demand::Commit { id, batch });
        match self.shared.queue.push(request) {
            // A commit thread that hangs or is gone may have written this batch.
            Ok(()) => match timeout(&*self.shared.clock, COMMIT_TIMEOUT, answer).await {
                Some(Ok(done)) => done.and_then(Done::outcome),
                Some(Err(_)) | None => Ok(Outcome::Unknown),
            },
            // What is pending is looked at first: it is settled only after its outcome is known.
            Err(_) if self.shared.queue.is_pending(id) => Ok(Outcome::Unknown),
            Err((_, error)) => self.shared.known(id, error),
        }
    }

    async fn watch(&self, prefix: &Key, after: Revision) -> Result<Box<dyn Watcher>, KvError> {
        self.shared.view()?;
        Ok(Box::new(self.shared.history.watch(prefix, after)?))
    }

    async fn open_session(
        &self,
        id: SessionId,
        label: &str,
        now: UnixMillis,
    ) -> Result<(), KvError> {
        let label = label.to_owned();
        self.ask(Demand::OpenSession { id, label, now }).await?.unit()
    }

    async fn report_oldest_read(&self, id: SessionId, oldest: Revision) -> Result<(), KvError> {
        self.ask(Demand::ReportOldestRead { id, oldest }).await?.unit()
    }

    async fn end_session(&self, id: SessionId) -> Result<Revision, KvError> {
        self.ask(Demand::EndSession { id }).await?.revision()
    }

    async fn sessions(&self) -> Result<Vec<SessionInfo>, KvError> {
        self.shared.view()?;
        Ok(self.shared.sessions.read().infos())
    }

    async fn revision(&self) -> Result<Revision, KvError> {
        Ok(self.shared.view()?.revision())
    }

    async fn status(&self) -> Result<KvStatus, KvError> {
        let store = self.shared.store.lock().clone().ok_or_else(|| self.shared.why_unread())?;
        let room = self.room.clone();
        let measure = move || {
            let space = room.space(&store);
            let warning = room.warning(space);
            let is_out_of_room = room.headroom(space) < kv::engine::Headroom::Enough;
            store.disk_bytes().map(|disk_bytes| DiskUse { disk_bytes, warning, is_out_of_room })
        };
        if self.measurer.is_late(HANGS_AFTER) || self.shared.reads.is_late(HANGS_AFTER) {
            return Err(disk_hangs());
        }
        // Measuring waits for a batch that is being synced.
        let measuring = timeout(&*self.shared.clock, MEASURE_TIMEOUT, self.measurer.run(measure));
        let measured = measuring.await;
        let failure = match self.shared.queue.why_shut() {
            Some(shut @ (Shut::Failed(_) | Shut::Full(_))) => Some(shut.error().to_string()),
            _ => None,
        };
        match measured {
            Some(Ok(Ok(measured))) => *self.measured.lock() = measured,
            // A disk that has failed a write often fails this too, and only the first failure tells the operator what to do.
            Some(Ok(Err(error))) if failure.is_none() => return Err(error),
            _ => {}
        }
        let DiskUse { disk_bytes, warning, is_out_of_room } = self.measured.lock().clone();
        Ok(KvStatus {
            engine: "lsm",
            replicas: 1,
            disk_bytes,
            commits: self.shared.commits.load(Ordering::Relaxed),
            syncs: self.shared.syncs.load(Ordering::Relaxed),
            refuses_writes: is_out_of_room || failure.is_some(),
            trouble: failure.or(warning),
            ..KvStatus::default()
        })
    }

    async fn close(&self, deadline: Duration) -> Result<(), KvError> {
        self.shared.queue.shut(Shut::Closed);
        let mut stopped = self.stopped.clone();
        tokio::select! {
            // Also when the thread has panicked: then its sender is gone.
            _ = runtime::until(&mut stopped, |stopped| *stopped) => Ok(()),
            () = self.shared.clock.sleep(deadline) => Err(KvError::Unavailable(
                "still writing what was queued when the deadline passed".to_owned(),
            )),
        }
    }
}
