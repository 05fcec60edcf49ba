//! A store behind which another stands, and something in between that sees each call first: for tests that watch,
//! delay, lose or refuse calls. Every call is passed on as it is unless the [`Interposer`] says otherwise.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use types::{BatchId, Revision, SessionId, UnixMillis};

use crate::{
    Batch, Direction, Import, Key, KeyRange, Kv, KvError, KvStatus, Outcome, Page, Reader,
    SessionInfo, ShardStatus, Slices, Step, Versioned, Watcher,
};

/// A call that is about to be passed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each is the call of the same name")]
pub enum Call<'a> {
    Get(&'a Key),
    MultiGet(&'a [Key]),
    Scan,
    Snapshot,
    Import,
    Watch,
    OpenSession,
    ReportOldestRead,
    EndSession,
    Sessions,
    Revision,
    Status,
    Close,
}

/// What stands in between.
#[async_trait::async_trait]
pub trait Interposer: Send + Sync + 'static {
    /// Comes before every call but `commit`. An error is the answer to the call.
    async fn before(&self, call: Call<'_>) -> Result<(), KvError> {
        let _ = call;
        Ok(())
    }

    /// Sees the floor of each read that takes one, and returns the floor to pass on.
    fn floor(&self, floor: crate::ReadFloor) -> crate::ReadFloor {
        floor
    }

    /// Answers a commit.
    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        inner.commit(id, batch).await
    }

    /// Answers which sessions there are.
    async fn sessions(&self, inner: &dyn Kv) -> Result<Vec<SessionInfo>, KvError> {
        inner.sessions().await
    }

    /// Wraps a new snapshot.
    fn snapshot(&self, inner: Box<dyn Reader>) -> Box<dyn Reader> {
        inner
    }
}

/// Lets one read of a snapshot fail, as when its replica stops. A visit shows its entries first.
#[derive(Default)]
pub struct SnapshotLoss {
    /// Reads up to and including the one that fails; 0 when none will.
    countdown: Arc<AtomicU32>,
}

impl SnapshotLoss {
    /// Makes the read with this number fail. The next read of any snapshot has number 1.
    pub fn at_read(&self, number: u32) {
        self.countdown.store(number, Ordering::Relaxed);
    }

    /// Cancels the loss, and returns whether it has happened.
    pub fn finish(&self) -> bool {
        self.countdown.swap(0, Ordering::Relaxed) == 0
    }
}

impl Interposer for SnapshotLoss {
    fn snapshot(&self, inner: Box<dyn Reader>) -> Box<dyn Reader> {
        Box::new(LossySnapshot { inner, countdown: self.countdown.clone() })
    }
}

struct LossySnapshot {
    inner: Box<dyn Reader>,
    countdown: Arc<AtomicU32>,
}

impl LossySnapshot {
    fn count<T>(&self, result: Result<T, KvError>) -> Result<T, KvError> {
        let down = |left: u32| left.checked_sub(1);
        match self.countdown.try_update(Ordering::Relaxed, Ordering::Relaxed, down) {
            Ok(1) => Err(KvError::SnapshotExpired),
            _ => result,
        }
    }
}

#[async_trait::async_trait]
impl Reader for LossySnapshot {
    fn revision(&self) -> Revision {
        self.inner.revision()
    }

    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.count(self.inner.get(key).await)
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        self.count(self.inner.multi_get(keys).await)
    }

    async fn scan(&self, range: &KeyRange, limit: usize, way: Direction) -> Result<Page, KvError> {
        self.count(self.inner.scan(range, limit, way).await)
    }

    async fn visit(
        &self,
        range: &KeyRange,
        visit: &mut (dyn for<'a> FnMut(&'a [u8], &'a [u8], Revision) -> Step + Send),
    ) -> Result<(), KvError> {
        self.count(self.inner.visit(range, visit).await)
    }
}

/// Lets everything pass: for tests that only [`Interposed::exchange`].
pub struct Nothing;

impl Interposer for Nothing {}

/// A store with an interposer in front of it.
pub struct Interposed {
    inner: RwLock<Arc<dyn Kv>>,
    by: Arc<dyn Interposer>,
}

impl Interposed {
    /// `by` in front of `inner`.
    pub fn new(inner: Arc<dyn Kv>, by: Arc<dyn Interposer>) -> Arc<Self> {
        Arc::new(Self { inner: RwLock::new(inner), by })
    }

    /// From the next call on another store stands behind it, as after a restart of the process that had it.
    pub fn exchange(&self, inner: Arc<dyn Kv>) {
        *self.inner.write() = inner;
    }

    fn inner(&self) -> Arc<dyn Kv> {
        self.inner.read().clone()
    }
}

#[async_trait::async_trait]
impl Kv for Interposed {
    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.by.before(Call::Get(key)).await?;
        self.inner().get(key).await
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        self.by.before(Call::MultiGet(keys)).await?;
        self.inner().multi_get(keys).await
    }

    async fn multi_get_from(
        &self,
        keys: &[Key],
        floor: crate::ReadFloor,
    ) -> Result<(Vec<Option<Versioned>>, crate::ReadFloor), KvError> {
        self.by.before(Call::MultiGet(keys)).await?;
        self.inner().multi_get_from(keys, self.by.floor(floor)).await
    }

    async fn scan(&self, range: &KeyRange, limit: usize, way: Direction) -> Result<Page, KvError> {
        self.by.before(Call::Scan).await?;
        self.inner().scan(range, limit, way).await
    }

    async fn snapshot(&self) -> Result<Box<dyn Reader>, KvError> {
        self.by.before(Call::Snapshot).await?;
        Ok(self.by.snapshot(self.inner().snapshot().await?))
    }

    async fn scan_from(
        &self,
        range: &KeyRange,
        limit: usize,
        way: Direction,
        floor: crate::ReadFloor,
    ) -> Result<(Page, crate::ReadFloor), KvError> {
        self.by.before(Call::Scan).await?;
        self.inner().scan_from(range, limit, way, self.by.floor(floor)).await
    }

    async fn snapshot_from(&self, floor: crate::ReadFloor) -> Result<Box<dyn Reader>, KvError> {
        self.by.before(Call::Snapshot).await?;
        Ok(self.by.snapshot(self.inner().snapshot_from(self.by.floor(floor)).await?))
    }

    async fn snapshot_for(&self, life: Duration) -> Result<Box<dyn Reader>, KvError> {
        self.by.before(Call::Snapshot).await?;
        Ok(self.by.snapshot(self.inner().snapshot_for(life).await?))
    }

    async fn import(&self) -> Result<Box<dyn Import>, KvError> {
        self.by.before(Call::Import).await?;
        self.inner().import().await
    }

    async fn commit(&self, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        self.by.commit(&*self.inner(), id, batch).await
    }

    async fn watch(&self, prefix: &Key, after: Revision) -> Result<Box<dyn Watcher>, KvError> {
        self.by.before(Call::Watch).await?;
        self.inner().watch(prefix, after).await
    }

    async fn open_session(
        &self,
        id: SessionId,
        label: &str,
        now: UnixMillis,
    ) -> Result<(), KvError> {
        self.by.before(Call::OpenSession).await?;
        self.inner().open_session(id, label, now).await
    }

    async fn report_oldest_read(&self, id: SessionId, oldest: Revision) -> Result<(), KvError> {
        self.by.before(Call::ReportOldestRead).await?;
        self.inner().report_oldest_read(id, oldest).await
    }

    async fn end_session(&self, id: SessionId) -> Result<Revision, KvError> {
        self.by.before(Call::EndSession).await?;
        self.inner().end_session(id).await
    }

    async fn sessions(&self) -> Result<Vec<SessionInfo>, KvError> {
        self.by.before(Call::Sessions).await?;
        self.by.sessions(&*self.inner()).await
    }

    async fn revision(&self) -> Result<Revision, KvError> {
        self.by.before(Call::Revision).await?;
        self.inner().revision().await
    }

    async fn settled(&self, of: Slices) -> Result<Revision, KvError> {
        self.by.before(Call::Revision).await?;
        self.inner().settled(of).await
    }

    fn is_sliced(&self) -> bool {
        self.inner().is_sliced()
    }

    fn shards(&self) -> Vec<ShardStatus> {
        self.inner().shards()
    }

    async fn status(&self) -> Result<KvStatus, KvError> {
        self.by.before(Call::Status).await?;
        self.inner().status().await
    }

    async fn close(&self, deadline: Duration) -> Result<(), KvError> {
        self.by.before(Call::Close).await?;
        self.inner().close(deadline).await
    }
}
