//! An engine in memory, for tests and simulation.
//!
//! **Nothing is durable**: the content lives as long as the [`Memory`]. Not here: threads, tasks, files,
//! randomness, and any clock but the one handed in, so that equal calls in equal order give equal answers.
//! A commit lets the executor's other tasks go first, once; nothing else ever waits. Making an instance costs
//! a few allocations.
//!
//! [`Memory::sliced`] lets the heads of [`Slices`] drift as far apart as the contract allows.
//!
//! A restart of the process around it is simulated by closing it (or just dropping what used it) and
//! [`Memory::reopen`], which keeps the content as a disk would, then [`Memory::end_all_sessions`].

mod import;
mod records;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use runtime::Clock;
use types::{BatchId, Revision, SessionId, UnixMillis};

use crate::engine::{self, Decided, Group, History, Seen, SessionTable, closed};
use crate::{
    Batch, Direction, Import, Key, KeyRange, Kv, KvError, KvStatus, Outcome, Page, Reader,
    SessionInfo, Slices, Versioned, Watcher,
};
use records::{Locked, Moment, Records};

/// The engine.
pub struct Memory {
    state: Arc<Mutex<State>>,
    /// A clock and the life of snapshots on it; without it they live as long as they are held.
    life: Option<(Arc<dyn Clock>, Duration)>,
}

struct State {
    records: Records,
    is_sliced: bool,
    /// All equal, unless it is sliced.
    heads: [Revision; Slices::COUNT],
    /// The newest head at the last call of [`Kv::settled`].
    lagged: Revision,
    sessions: SessionTable,
    history: Arc<History>,
    commits: u64,
    open: bool,
    /// Whether an import was begun that has not finished.
    half_filled: bool,
    /// How often it was closed or opened again: snapshots do not outlive that.
    epoch: u64,
}

impl State {
    fn check_open(&self) -> Result<(), KvError> {
        if !self.open {
            return Err(closed());
        }
        if self.half_filled {
            let why = "the store is being filled, or its filling was given up and it holds only a part: begin again with a new one";
            return Err(KvError::Unavailable(why.to_owned()));
        }
        Ok(())
    }

    fn newest(&self, of: Slices) -> Revision {
        of.iter().map(|slice| self.heads[slice]).max().unwrap_or_default()
    }

    fn raise(&mut self, slices: Slices, revision: Revision) {
        slices.iter().for_each(|slice| self.heads[slice] = revision.max(self.heads[slice]));
    }

    fn apply(&mut self, slices: Slices, decided: Decided) {
        for (key, record) in decided.records {
            self.records.put(key, record.map(|record| record.value), decided.revision);
        }
        self.raise(slices, decided.revision);
        decided.sessions.into_values().for_each(|record| self.sessions.put(record));
        decided.forgotten.into_iter().for_each(|id| self.sessions.remove(id));
        for (id, memo) in decided.outcomes {
            self.sessions.remember(id, memo);
        }
        self.commits += decided.commits;
        if slices.meets(Slices::CONTROL) {
            self.history.push(decided.changes);
        }
    }

    /// Ends what does not outlive a process: snapshots and watchers.
    fn forget_readers(&mut self) {
        self.epoch += 1;
        self.records.release_all();
        self.history.close();
    }
}

impl Memory {
    /// An empty store whose snapshots never expire.
    pub fn new() -> Arc<Self> {
        Arc::new(Self::with_life(None))
    }

    /// An empty sliced store. Only its control records can be watched.
    pub fn sliced() -> Arc<Self> {
        let store = Self::new();
        store.state.lock().is_sliced = true;
        store
    }

    /// An empty store whose snapshots expire after `snapshot_life` on `clock`'s monotonic time.
    pub fn with_clock(clock: Arc<dyn Clock>, snapshot_life: Duration) -> Arc<Self> {
        Arc::new(Self::with_life(Some((clock, snapshot_life))))
    }

    fn with_life(life: Option<(Arc<dyn Clock>, Duration)>) -> Self {
        let state = State {
            records: Records::default(),
            is_sliced: false,
            heads: Default::default(),
            lagged: Revision(0),
            sessions: SessionTable::default(),
            history: History::new(Revision(0)),
            commits: 0,
            open: true,
            half_filled: false,
            epoch: 0,
        };
        Self { state: Arc::new(Mutex::new(state)), life }
    }

    /// Serves again after a close, with all that was committed, as if the process had been started anew:
    /// snapshots and watchers of before are over, and the history begins here. Sessions live on; end them
    /// with [`Self::end_all_sessions`].
    pub fn reopen(&self) {
        let mut state = self.state.lock();
        state.forget_readers();
        state.history = History::new(state.newest(Slices::CONTROL));
        state.open = true;
    }

    /// Ends every session that still lives, as a process does at its start.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when the store is closed.
    pub async fn end_all_sessions(&self) -> Result<(), KvError> {
        engine::end_all_sessions(self).await
    }

    /// Runs `read` on what is stored.
    fn read<T>(&self, read: impl FnOnce(&State) -> T) -> Result<T, KvError> {
        let state = self.state.lock();
        state.check_open()?;
        Ok(read(&state))
    }

    /// Runs `work` as a group of its own and makes what comes of it visible.
    fn decide<T>(
        &self,
        slices: Slices,
        work: impl FnOnce(&mut Group<'_, Locked<'_>>) -> Result<T, KvError>,
    ) -> Result<T, KvError> {
        let mut state = self.state.lock();
        state.check_open()?;
        let own = state.is_sliced.then_some(slices);
        let slices = own.unwrap_or(Slices::ALL);
        let locked = Locked { records: &state.records, head: state.newest(slices), slices: own };
        let mut group = Group::new(&locked, &state.sessions);
        let result = work(&mut group)?;
        let decided = group.decide();
        state.apply(slices, decided);
        Ok(result)
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        state.open = false;
        state.forget_readers();
    }
}

#[async_trait::async_trait]
impl Kv for Memory {
    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.read(|state| state.records.get(key, state.records.now()))
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        self.read(|state| {
            let at = state.records.now();
            keys.iter().map(|key| state.records.get(key, at)).collect()
        })
    }

    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError> {
        self.read(|state| state.records.scan(range, limit, direction, state.records.now()))
    }

    async fn snapshot(&self) -> Result<Box<dyn Reader>, KvError> {
        let mut state = self.state.lock();
        state.check_open()?;
        let (moment, revision) = (state.records.hold(), state.newest(Slices::ALL));
        let deadline = self.life.as_ref().map(|(clock, life)| {
            let deadline = clock.monotonic() + *life;
            (clock.clone(), deadline)
        });
        let (epoch, state) = (state.epoch, self.state.clone());
        Ok(Box::new(Snapshot { state, moment, revision, epoch, deadline }))
    }

    async fn snapshot_for(&self, _life: Duration) -> Result<Box<dyn Reader>, KvError> {
        self.snapshot().await
    }

    async fn import(&self) -> Result<Box<dyn Import>, KvError> {
        Ok(Box::new(import::MemoryImport::begin(self.state.clone())?))
    }

    async fn commit(&self, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        batch.check_limits()?;
        // A task that only commits must not keep its thread for ever.
        tokio::task::yield_now().await;
        let slices = Slices::of_batch(&batch);
        if batch.is_ordered {
            let mut state = self.state.lock();
            let newest = state.newest(Slices::ALL);
            state.raise(slices, newest);
        }
        let answer = self.decide(slices, |group| match group.decided(id) {
            Some(outcome) => Ok(outcome),
            None => Ok(group.commit(id, batch)?),
        });
        // Closed or not: what has an outcome keeps it.
        answer.or_else(|error| match self.state.lock().sessions.seen(id) {
            Seen::Decided(memo) => Ok(memo.outcome()),
            Seen::TooOld => Ok(Outcome::Unknown),
            Seen::Never => Err(error),
        })
    }

    async fn watch(&self, prefix: &Key, after: Revision) -> Result<Box<dyn Watcher>, KvError> {
        if self.is_sliced() && Slices::slice_of(prefix) != Slices::DATA {
            let why = "watching data in a sliced store in memory is not implemented";
            return Err(KvError::Unavailable(why.to_owned()));
        }
        let watcher = self.read(|state| state.history.watch(prefix, after))??;
        Ok(Box::new(watcher))
    }

    async fn open_session(
        &self,
        id: SessionId,
        label: &str,
        now: UnixMillis,
    ) -> Result<(), KvError> {
        self.decide(Slices::ALL, |group| Ok(group.open_session(id, label.to_owned(), now)?))
    }

    async fn report_oldest_read(&self, id: SessionId, oldest: Revision) -> Result<(), KvError> {
        self.decide(Slices::CONTROL, |group| group.report_oldest_read(id, oldest))
    }

    async fn end_session(&self, id: SessionId) -> Result<Revision, KvError> {
        self.decide(Slices::ALL, |group| group.end_session(id))
    }

    async fn sessions(&self) -> Result<Vec<SessionInfo>, KvError> {
        self.read(|state| state.sessions.infos())
    }

    async fn revision(&self) -> Result<Revision, KvError> {
        let mut state = self.state.lock();
        state.check_open()?;
        let newest = state.newest(Slices::ALL);
        state.raise(Slices::ALL, newest);
        Ok(newest)
    }

    async fn settled(&self, of: Slices) -> Result<Revision, KvError> {
        let mut state = self.state.lock();
        state.check_open()?;
        if of.iter().count() > 1 {
            let newest = state.newest(Slices::ALL);
            let lagged = std::mem::replace(&mut state.lagged, newest);
            state.raise(of, lagged);
        }
        Ok(of.iter().map(|slice| state.heads[slice]).min().unwrap_or_default())
    }

    fn is_sliced(&self) -> bool {
        self.state.lock().is_sliced
    }

    async fn status(&self) -> Result<KvStatus, KvError> {
        self.read(|state| KvStatus {
            engine: "memory",
            replicas: 1,
            disk_bytes: 0,
            commits: state.commits,
            syncs: 0,
            ..KvStatus::default()
        })
    }

    async fn close(&self, _deadline: Duration) -> Result<(), KvError> {
        let mut state = self.state.lock();
        state.open = false;
        state.forget_readers();
        Ok(())
    }
}

/// See [`Reader`].
struct Snapshot {
    state: Arc<Mutex<State>>,
    moment: Moment,
    revision: Revision,
    epoch: u64,
    deadline: Option<(Arc<dyn Clock>, Duration)>,
}

impl Snapshot {
    fn read<T>(&self, read: impl FnOnce(&Records) -> T) -> Result<T, KvError> {
        let over = self.deadline.as_ref();
        if over.is_some_and(|(clock, deadline)| clock.monotonic() >= *deadline) {
            return Err(KvError::SnapshotExpired);
        }
        let state = self.state.lock();
        if state.epoch == self.epoch {
            Ok(read(&state.records))
        } else {
            Err(KvError::SnapshotExpired)
        }
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        if state.epoch == self.epoch {
            state.records.release(self.moment);
        }
    }
}

#[async_trait::async_trait]
impl Reader for Snapshot {
    fn revision(&self) -> Revision {
        self.revision
    }

    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.read(|records| records.get(key, self.moment))
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        self.read(|records| keys.iter().map(|key| records.get(key, self.moment)).collect())
    }

    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError> {
        self.read(|records| records.scan(range, limit, direction, self.moment))
    }
}
