//! A store whose first reply to each call is lost, and which is then asked again.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kv::{
    Batch, Direction, Event, Import, Key, KeyRange, Kv, KvError, KvStatus, Outcome, Page, Reader,
    SessionInfo, ShardStatus, Slices, Step, Versioned, Watcher,
};
use types::{BatchId, Revision, SessionId, UnixMillis};

/// See the module.
///
/// Batches are repeated under the same id: alternately after the first call has ended and while it is
/// under way. What a snapshot answers must be the same both times. Of a watcher each page is lost: it is
/// dropped, and another one watches from the last event that did arrive. A session whose opening is repeated
/// is still that of the first call, and the repetition an error.
pub struct Lossy {
    inner: Arc<dyn Kv>,
    calls: AtomicU64,
}

impl Lossy {
    /// Loses the replies of `inner`.
    pub fn new(inner: Arc<dyn Kv>) -> Self {
        Self { inner, calls: AtomicU64::new(0) }
    }
}

#[async_trait::async_trait]
impl Kv for Lossy {
    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        let _ = self.inner.get(key).await;
        self.inner.get(key).await
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        let _ = self.inner.multi_get(keys).await;
        self.inner.multi_get(keys).await
    }

    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError> {
        let _ = self.inner.scan(range, limit, direction).await;
        self.inner.scan(range, limit, direction).await
    }

    async fn snapshot(&self) -> Result<Box<dyn Reader>, KvError> {
        let _ = self.inner.snapshot().await;
        let inner = self.inner.snapshot().await?;
        Ok(Box::new(LossyReader { inner }))
    }

    async fn snapshot_for(&self, life: Duration) -> Result<Box<dyn Reader>, KvError> {
        let _ = self.inner.snapshot_for(life).await;
        let inner = self.inner.snapshot_for(life).await?;
        Ok(Box::new(LossyReader { inner }))
    }

    async fn import(&self) -> Result<Box<dyn Import>, KvError> {
        self.inner.import().await
    }

    async fn commit(&self, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        let first = self.inner.commit(id, batch.clone());
        if self.calls.fetch_add(1, Ordering::Relaxed).is_multiple_of(2) {
            let first = first.await;
            let second = self.inner.commit(id, batch).await;
            assert!(same(&first, &second), "repeated: {first:?}, then {second:?}");
            second
        } else {
            let (first, second) = futures::join!(first, self.inner.commit(id, batch));
            assert!(same(&first, &second), "at once: {first:?} and {second:?}");
            second
        }
    }

    async fn watch(&self, prefix: &Key, after: Revision) -> Result<Box<dyn Watcher>, KvError> {
        let _ = self.inner.watch(prefix, after).await;
        let inner = self.inner.watch(prefix, after).await?;
        let store = self.inner.clone();
        Ok(Box::new(LossyWatcher { store, inner, prefix: prefix.clone(), after }))
    }

    async fn open_session(
        &self,
        id: SessionId,
        label: &str,
        now: UnixMillis,
    ) -> Result<(), KvError> {
        let first = self.inner.open_session(id, label, now).await;
        let second = self.inner.open_session(id, label, now).await;
        assert!(first.is_err() || second.is_err(), "the session {id} was opened twice");
        first
    }

    async fn report_oldest_read(&self, id: SessionId, oldest: Revision) -> Result<(), KvError> {
        let _ = self.inner.report_oldest_read(id, oldest).await;
        self.inner.report_oldest_read(id, oldest).await
    }

    async fn end_session(&self, id: SessionId) -> Result<Revision, KvError> {
        let _ = self.inner.end_session(id).await;
        self.inner.end_session(id).await
    }

    async fn sessions(&self) -> Result<Vec<SessionInfo>, KvError> {
        let _ = self.inner.sessions().await;
        self.inner.sessions().await
    }

    async fn revision(&self) -> Result<Revision, KvError> {
        let _ = self.inner.revision().await;
        self.inner.revision().await
    }

    async fn settled(&self, of: Slices) -> Result<Revision, KvError> {
        self.inner.settled(of).await
    }

    fn is_sliced(&self) -> bool {
        self.inner.is_sliced()
    }

    fn shards(&self) -> Vec<ShardStatus> {
        self.inner.shards()
    }

    async fn status(&self) -> Result<KvStatus, KvError> {
        let _ = self.inner.status().await;
        self.inner.status().await
    }

    async fn close(&self, deadline: Duration) -> Result<(), KvError> {
        let _ = self.inner.close(deadline).await;
        self.inner.close(deadline).await
    }
}

/// Whether two answers to one batch agree. One that was fenced by an end in between does not count.
fn same(first: &Result<Outcome, KvError>, second: &Result<Outcome, KvError>) -> bool {
    match (first, second) {
        (Ok(first), Ok(second)) => first == second || *first == Outcome::Unknown,
        (Err(first), Err(second)) => first.kind() == second.kind(),
        _ => false,
    }
}

/// Reads everything twice, and sees that nothing moves.
struct LossyReader {
    inner: Box<dyn Reader>,
}

#[async_trait::async_trait]
impl Reader for LossyReader {
    fn revision(&self) -> Revision {
        self.inner.revision()
    }

    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        let first = self.inner.get(key).await?;
        let second = self.inner.get(key).await?;
        assert_eq!(first, second, "a snapshot has moved");
        Ok(second)
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        let first = self.inner.multi_get(keys).await?;
        let second = self.inner.multi_get(keys).await?;
        assert_eq!(first, second, "a snapshot has moved");
        Ok(second)
    }

    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError> {
        let first = self.inner.scan(range, limit, direction).await?;
        let second = self.inner.scan(range, limit, direction).await?;
        assert_eq!(first, second, "a snapshot has moved");
        Ok(second)
    }

    /// Of the first visit the caller sees nothing; it is broken off somewhere.
    async fn visit(
        &self,
        range: &KeyRange,
        visit: &mut (dyn for<'a> FnMut(&'a [u8], &'a [u8], Revision) -> Step + Send),
    ) -> Result<(), KvError> {
        let mut left = 20;
        let lost = &mut |_: &[u8], _: &[u8], _| {
            left -= 1;
            if left == 0 { Step::Stop } else { Step::Next }
        };
        self.inner.visit(range, lost).await?;
        self.inner.visit(range, visit).await
    }
}

/// Loses every page and watches again from the last event that arrived.
struct LossyWatcher {
    store: Arc<dyn Kv>,
    inner: Box<dyn Watcher>,
    prefix: Key,
    after: Revision,
}

#[async_trait::async_trait]
impl Watcher for LossyWatcher {
    async fn next(&mut self) -> Result<ControlFlow<(), Vec<Event>>, KvError> {
        if self.inner.next().await?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
        self.inner = self.store.watch(&self.prefix, self.after).await?;
        let page = self.inner.next().await?;
        if let ControlFlow::Continue(events) = &page {
            self.after = events.last().map_or(self.after, |event| event.revision);
        }
        Ok(page)
    }
}
