//! Reads, watches and figures of a machine, for everybody but openraft. A read sees the newest entry that this replica
//! has applied: whoever needs what a leader has committed waits for it first ([`MachineHandle::applied_at_least`]).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kv::engine::{Headroom, History, Seen, closed};
use kv::{Key, KvError, Reader, SessionInfo, Versioned};
use kv_fjall::reader::Shown;
use kv_fjall::reads::Extent;
use runtime::off_the_runtime;
use tokio::sync::{oneshot, watch};
use types::{BatchId, Revision};

use super::hashes::{self, Hashes};
use super::pins::Pin;
use super::record::Applied;
use super::snapshot::Receiving;
use super::{Face, Failure, Shared};

/// Cheap to clone. It keeps no file open once the machine has closed.
#[derive(Clone)]
pub(in super::super) struct MachineHandle {
    pub(super) shared: Arc<Shared>,
    applied: watch::Receiver<Applied>,
}

/// Why something was not read.
#[derive(Debug)]
pub(in super::super) enum NotRead {
    /// The machine shows nothing now.
    NotOpen(KvError),
    /// What it shows could not be read.
    Failed(KvError),
}

impl From<NotRead> for KvError {
    fn from(not_read: NotRead) -> Self {
        match not_read {
            NotRead::NotOpen(error) | NotRead::Failed(error) => error,
        }
    }
}

/// A machine's figures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in super::super) struct MachineStatus {
    /// How far it is.
    pub(in super::super) applied: Applied,
    /// Up to which log index it is durable, as far as known since it was opened.
    pub(in super::super) persisted: Option<u64>,
    /// Batches committed since it was opened.
    pub(in super::super) commits: u64,
    /// Syncs since it was opened.
    pub(in super::super) syncs: u64,
}

impl MachineHandle {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        let applied = shared.applied.subscribe();
        Self { shared, applied }
    }

    /// Reads what is applied now, without a timeout. The caller may abandon the read.
    ///
    /// # Errors
    /// See [`NotRead`].
    pub(in super::super) async fn read<T: Send + 'static>(
        &self,
        extent: Extent,
        read: impl FnOnce(&dyn Shown) -> Result<T, KvError> + Send + 'static,
    ) -> Result<T, NotRead> {
        let view = self.shared.view().map_err(NotRead::NotOpen)?;
        self.shared.reads.run(extent, move || read(&*view)).await.map_err(NotRead::Failed)
    }

    /// Runs a lookup that does not block on what is applied now, if the machine is open.
    pub(in super::super) fn cached<T>(
        &self,
        lookup: impl FnOnce(&dyn Shown) -> Option<T>,
    ) -> Option<T> {
        match &*self.shared.face.read() {
            Face::Open(view) => lookup(&**view),
            Face::Importing | Face::Closed | Face::Failed(_) => None,
        }
    }

    /// Whether a read of single keys has been running for at least `limit`.
    pub(in super::super) fn is_read_late(&self, limit: Duration) -> bool {
        self.shared.reads.is_late(limit)
    }

    /// Whether a group of entries has been applying for at least `limit`.
    pub(in super::super) fn is_apply_late(&self, limit: Duration) -> bool {
        self.shared.applier.is_late(limit)
    }

    /// Reads one record on the caller's thread.
    pub(in super::super) fn get_blocking(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.shared.view()?.get(key)
    }

    /// A reader of what is applied now.
    pub(in super::super) fn snapshot(&self, life: Duration) -> Result<Box<dyn Reader>, KvError> {
        let (view, clock) = (self.shared.view()?, self.shared.clock.clone());
        Ok(Box::new(self.shared.snapshots.open(view, clock, life)))
    }

    /// Lets go of snapshots whose life is over: to be called now and then.
    pub(in super::super) fn expire_snapshots(&self) {
        self.shared.snapshots.expire(self.shared.clock.monotonic());
    }

    /// The changes that watchers see, as this replica applies them.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when the machine has closed or stopped.
    pub(in super::super) fn history(&self) -> Result<Arc<History>, KvError> {
        self.shared.view()?;
        Ok(self.shared.history.clone())
    }

    /// See [`kv::Kv::sessions`].
    pub(in super::super) fn sessions(&self) -> Result<Vec<SessionInfo>, KvError> {
        self.shared.view()?;
        Ok(self.shared.sessions.read().infos())
    }

    /// The newest revision that is applied.
    pub(in super::super) fn revision(&self) -> Result<Revision, KvError> {
        Ok(self.shared.view()?.revision())
    }

    /// What is known here of a batch.
    pub(in super::super) fn seen(&self, id: BatchId) -> Seen {
        self.shared.sessions.read().seen(id)
    }

    /// How far the machine is; changes with every call that applies.
    pub(in super::super) fn applied(&self) -> Applied {
        self.applied.borrow().clone()
    }

    /// Waits until the entry at `index` is applied, and shown to reads.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when the machine closes or stops before.
    pub(in super::super) async fn applied_at_least(&self, index: u64) -> Result<(), KvError> {
        let mut applied = self.applied.clone();
        loop {
            if applied.borrow_and_update().index() >= Some(index) {
                return Ok(());
            }
            match &*self.shared.face.read() {
                Face::Closed => return Err(closed()),
                Face::Failed(failure) => return Err(failure.error()),
                Face::Open(_) | Face::Importing => {}
            }
            applied.changed().await.map_err(|_| closed())?;
        }
    }

    /// Why it has stopped, when it has.
    pub(in super::super) fn failure(&self) -> Option<Failure> {
        match &*self.shared.face.read() {
            Face::Failed(failure) => Some(failure.clone()),
            _ => None,
        }
    }

    /// Stops the replica: something of what it holds cannot be read, and others can.
    pub(in super::super) fn give_up(&self, error: &KvError) {
        self.shared.fail(error);
    }

    /// Whether the machine has closed or stopped.
    pub(in super::super) fn is_over(&self) -> bool {
        matches!(&*self.shared.face.read(), Face::Closed | Face::Failed(_))
    }

    /// Waits until the machine has closed or stopped.
    pub(in super::super) async fn over(&self) {
        // The sender lives as long as this handle.
        let _ = runtime::until(&mut self.shared.over.subscribe(), |over| *over).await;
    }

    /// Whether its files are open. Does not wait for an entry that is being applied.
    pub(in super::super) fn is_open(&self) -> bool {
        self.shared.state.try_lock().is_none_or(|state| state.is_some())
    }

    /// Bytes of entries since the last snapshot, which the log cannot let go.
    pub(in super::super) fn backlog_bytes(&self) -> u64 {
        self.shared.since_snapshot.bytes()
    }

    /// How long a proposal is to wait, for a follower that could not catch up otherwise.
    pub(in super::super) fn brake(&self) -> Duration {
        self.shared.brake()
    }

    /// Says whether its file system has less room than is to stay free: then the log keeps no more than it must.
    pub(in super::super) fn set_short(&self, is_short: bool) {
        self.shared.set_short(is_short);
    }

    /// Bytes that must stay free on its file system. Does not wait for an entry that is being applied.
    pub(in super::super) fn spare_bytes(&self) -> u64 {
        match self.shared.state.try_lock().as_deref() {
            Some(Some(state)) => state.store.spare_bytes(),
            _ => self.shared.spare_bytes.load(Ordering::Relaxed),
        }
    }

    /// Has what was deleted give its room back. Blocks for seconds. When there is no room for that either, the replica
    /// stops, and is opened again.
    pub(in super::super) fn reclaim(&self, headroom: Headroom) {
        let store = self.shared.state.lock().as_ref().map(|state| state.store.clone());
        let Some(store) = store else { return };
        if let Err(error) = store.reclaim(headroom, &|| self.shared.refresh()) {
            tracing::warn!(%error, "deleted metadata did not give its room back");
            self.shared.fail(&error);
        }
    }

    /// Flushes memtables to shorten the next open. The caller may abandon the call.
    pub(in super::super) async fn flush(&self) -> Result<(), KvError> {
        let shared = self.shared.clone();
        let flush = move || {
            let store = shared.state.lock().as_ref().map(|state| state.store.clone());
            store.map_or(Ok(()), |store| store.flush())
        };
        self.shared.reads.run(Extent::Range, flush).await
    }

    /// Figures.
    pub(in super::super) fn status(&self) -> MachineStatus {
        MachineStatus {
            applied: self.applied(),
            persisted: *self.shared.durable.lock(),
            commits: self.shared.commits.load(Ordering::Relaxed),
            syncs: self.shared.persists.load(Ordering::Relaxed),
        }
    }

    /// Makes durable all that is applied; gives how far that is. Blocks, off the runtime's threads.
    ///
    /// # Errors
    /// The replica has stopped then.
    pub(in super::super) fn persist(&self) -> Result<Applied, KvError> {
        off_the_runtime(|| self.shared.persist()).map(|(point, _)| point.applied)
    }

    /// Waits until enough was applied since the last snapshot that another one is due, which lets the log be purged;
    /// false when the machine closes.
    pub(in super::super) async fn snapshot_due(&self) -> bool {
        loop {
            if self.shared.is_over() {
                return false;
            }
            if self.shared.since_snapshot.is_due() {
                return true;
            }
            self.shared.since_snapshot.bell.notified().await;
        }
    }

    /// What is applied now, to be hashed.
    ///
    /// # Errors
    /// When the machine has closed.
    pub(in super::super) fn pin(&self) -> Result<Pin, KvError> {
        off_the_runtime(|| self.shared.pin())
    }

    /// The same as of the entry `index`, as soon as that is applied; `None` when it is already. The answer is lost when
    /// the machine never shows just that entry.
    ///
    /// # Errors
    /// As [`Self::pin`].
    pub(in super::super) fn pin_at(
        &self,
        index: u64,
    ) -> Result<Option<oneshot::Receiver<Pin>>, KvError> {
        off_the_runtime(|| self.shared.pin_at(index))
    }

    /// Hashes of all that is stored, with the entry that they are of: equal on all replicas that have applied the same.
    /// Reads everything, off the runtime's threads, until `is_over` says so or the machine closes.
    ///
    /// # Errors
    /// When something cannot be read, and when it was ended.
    pub(in super::super) fn hash(
        &self,
        pin: &Pin,
        is_over: &dyn Fn() -> bool,
    ) -> Result<Hashes, KvError> {
        let view = pin.view()?;
        let is_over = || is_over() || self.shared.is_over();
        off_the_runtime(|| hashes::of(&*view, pin.applied.clone(), &is_over))
    }

    /// Begins to receive a snapshot.
    ///
    /// # Errors
    /// When no store can be made for it.
    pub(in super::super) fn receive(&self) -> Result<Receiving, KvError> {
        let shared = &self.shared;
        let store = off_the_runtime(|| shared.place.stage())?;
        Ok(Receiving::new(store, shared.options.cluster.clone()))
    }
}
