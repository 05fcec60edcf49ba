//! A store that can be exchanged for another one while it is in use.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use runtime::Clock;
use tokio::sync::watch;
use types::{BatchId, Revision, SessionId, UnixMillis};

use crate::{
    Batch, Direction, Import, Key, KeyRange, Kv, KvError, KvStatus, Outcome, Page, Reader,
    SessionInfo, ShardStatus, Slices, Versioned, Watcher,
};

/// Where calls go.
#[derive(Clone)]
struct Inner {
    store: Arc<dyn Kv>,
    /// How often the store was exchanged.
    epoch: u64,
    /// Whether changes have to wait.
    fenced: bool,
    /// Whether somebody is about to exchange it.
    claimed: bool,
}

/// A [`Kv`] that passes every call to the store behind it, which [`Copy`](super::Copy) can exchange.
///
/// * While it is fenced, changes wait, for as long as `patience` says; then they are refused as unavailable, and
///   nothing of them was done. Reads go on, from the old store until the moment of the exchange.
/// * Watchers of the old store end with [`KvError::Compacted`]: their owners read afresh and watch the new one.
/// * Snapshots of the old store go on for their life, as long as it is not closed.
pub struct Switch {
    inner: RwLock<Inner>,
    /// The same again, for those who wait: its epoch, and whether it is fenced.
    bell: watch::Sender<(u64, bool)>,
    /// Changes under way in the store of this epoch.
    under_way: watch::Sender<usize>,
    clock: Arc<dyn Clock>,
    patience: Duration,
}

/// A change that is under way.
struct Change<'a> {
    store: Arc<dyn Kv>,
    under_way: &'a watch::Sender<usize>,
}

impl Drop for Change<'_> {
    fn drop(&mut self) {
        self.under_way.send_modify(|count| *count -= 1);
    }
}

impl Switch {
    /// In front of `store`.
    pub fn new(store: Arc<dyn Kv>, clock: Arc<dyn Clock>, patience: Duration) -> Arc<Self> {
        Arc::new(Self {
            inner: RwLock::new(Inner { store, epoch: 0, fenced: false, claimed: false }),
            bell: watch::Sender::new((0, false)),
            under_way: watch::Sender::new(0),
            clock,
            patience,
        })
    }

    /// The store behind it now.
    pub fn store(&self) -> Arc<dyn Kv> {
        self.inner.read().store.clone()
    }

    /// The store for a change, as soon as it may go on.
    async fn change(&self) -> Result<Change<'_>, KvError> {
        let mut deadline = None;
        loop {
            {
                let inner = self.inner.read();
                if !inner.fenced {
                    // Counted under the lock: whoever fences sees it.
                    self.under_way.send_modify(|count| *count += 1);
                    return Ok(Change { store: inner.store.clone(), under_way: &self.under_way });
                }
            }
            let now = self.clock.monotonic();
            let left = deadline.get_or_insert(now + self.patience).saturating_sub(now);
            let mut bell = self.bell.subscribe();
            tokio::select! {
                _ = runtime::until(&mut bell, |(_, fenced)| !fenced) => {}
                () = self.clock.sleep(left) => return Err(KvError::Unavailable(
                    "the metadata is being moved to another store, which takes longer than changes may wait; \
                     nothing was changed: try again".to_owned(),
                )),
            }
        }
    }

    /// Begins a move of the store behind it. There is one at a time, from its first record to its last: two would each
    /// copy the same store, and the second would take the place of the first without what was acknowledged there.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when one is under way, or nobody could say how the last one ended.
    pub fn claim(self: &Arc<Self>) -> Result<Claim, KvError> {
        let mut inner = self.inner.write();
        if inner.claimed {
            let why = "another move of the metadata is under way (it goes on when the command that asked for it is \
                       interrupted); nothing was changed: wait for it";
            return Err(KvError::Unavailable(why.to_owned()));
        }
        inner.claimed = true;
        let store = inner.store.clone();
        drop(inner);
        Ok(Claim { switch: self.clone(), store })
    }
}

/// The only move of a store that is under way. Dropping it lets others begin.
pub struct Claim {
    switch: Arc<Switch>,
    store: Arc<dyn Kv>,
}

impl Claim {
    /// The store that is moved.
    pub fn store(&self) -> &Arc<dyn Kv> {
        &self.store
    }

    /// Lets no change begin any more, and waits for those under way. Dropping what it returns lets them go on.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when it is fenced already, the store is another one than was claimed, or changes under
    /// way take longer than the switch's patience.
    pub async fn fence(&self) -> Result<Fence, KvError> {
        let switch = &self.switch;
        let epoch = {
            let mut inner = switch.inner.write();
            if inner.fenced || !Arc::ptr_eq(&inner.store, &self.store) {
                let why = "the metadata is being moved, or has been moved, by somebody else; nothing was changed";
                return Err(KvError::Unavailable(why.to_owned()));
            }
            inner.fenced = true;
            inner.epoch
        };
        switch.bell.send_replace((epoch, true));
        let fence = Fence { switch: switch.clone() };
        let mut under_way = switch.under_way.subscribe();
        tokio::select! {
            _ = runtime::until(&mut under_way, |count| *count == 0) => Ok(fence),
            () = switch.clock.sleep(switch.patience) => Err(KvError::Unavailable(
                "changes that are under way do not end".to_owned(),
            )),
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut inner = self.switch.inner.write();
        // Behind a fence that stands for ever nobody can say which store counts: no move begins any more either.
        inner.claimed = inner.fenced;
    }
}

/// While it stands, no change is made through the switch.
pub struct Fence {
    switch: Arc<Switch>,
}

impl Fence {
    /// No change is made any more until the process ends.
    pub fn for_ever(self) {
        std::mem::forget(self);
    }

    /// Exchanges the store, and gives the old one. Changes go on, in the new store.
    pub fn exchange(self, store: Arc<dyn Kv>) -> Arc<dyn Kv> {
        let mut inner = self.switch.inner.write();
        inner.epoch += 1;
        // The drop of `self` ends the fence, behind this.
        std::mem::replace(&mut inner.store, store)
    }
}

impl Drop for Fence {
    fn drop(&mut self) {
        let epoch = {
            let mut inner = self.switch.inner.write();
            inner.fenced = false;
            inner.epoch
        };
        self.switch.bell.send_replace((epoch, false));
    }
}

/// A watcher that ends with its store.
struct SwitchedWatcher {
    inner: Box<dyn Watcher>,
    bell: watch::Receiver<(u64, bool)>,
    epoch: u64,
    after: Revision,
}

#[async_trait::async_trait]
impl Watcher for SwitchedWatcher {
    async fn next(&mut self) -> Result<ControlFlow<(), Vec<crate::Event>>, KvError> {
        let epoch = self.epoch;
        tokio::select! {
            biased;
            _ = runtime::until(&mut self.bell, |(now, _)| *now != epoch) => Err(KvError::Compacted(self.after)),
            next = self.inner.next() => {
                if let Ok(ControlFlow::Continue(events)) = &next
                    && let Some(event) = events.last()
                {
                    self.after = event.revision;
                }
                next
            }
        }
    }
}

#[async_trait::async_trait]
impl Kv for Switch {
    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.store().get(key).await
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        self.store().multi_get(keys).await
    }

    async fn multi_get_from(
        &self,
        keys: &[Key],
        floor: crate::ReadFloor,
    ) -> Result<(Vec<Option<Versioned>>, crate::ReadFloor), KvError> {
        self.store().multi_get_from(keys, floor).await
    }

    async fn scan(&self, range: &KeyRange, limit: usize, way: Direction) -> Result<Page, KvError> {
        self.store().scan(range, limit, way).await
    }

    async fn snapshot(&self) -> Result<Box<dyn Reader>, KvError> {
        self.store().snapshot().await
    }

    async fn scan_from(
        &self,
        range: &KeyRange,
        limit: usize,
        way: Direction,
        floor: crate::ReadFloor,
    ) -> Result<(Page, crate::ReadFloor), KvError> {
        self.store().scan_from(range, limit, way, floor).await
    }

    async fn snapshot_from(&self, floor: crate::ReadFloor) -> Result<Box<dyn Reader>, KvError> {
        self.store().snapshot_from(floor).await
    }

    async fn snapshot_for(&self, life: Duration) -> Result<Box<dyn Reader>, KvError> {
        self.store().snapshot_for(life).await
    }

    async fn import(&self) -> Result<Box<dyn Import>, KvError> {
        self.store().import().await
    }

    async fn commit(&self, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        let change = self.change().await?;
        change.store.commit(id, batch).await
    }

    async fn watch(&self, prefix: &Key, after: Revision) -> Result<Box<dyn Watcher>, KvError> {
        let (store, epoch) = {
            let inner = self.inner.read();
            (inner.store.clone(), inner.epoch)
        };
        let bell = self.bell.subscribe();
        let inner = store.watch(prefix, after).await?;
        Ok(Box::new(SwitchedWatcher { inner, bell, epoch, after }))
    }

    async fn open_session(
        &self,
        id: SessionId,
        label: &str,
        now: UnixMillis,
    ) -> Result<(), KvError> {
        let change = self.change().await?;
        change.store.open_session(id, label, now).await
    }

    async fn report_oldest_read(&self, id: SessionId, oldest: Revision) -> Result<(), KvError> {
        let change = self.change().await?;
        change.store.report_oldest_read(id, oldest).await
    }

    async fn end_session(&self, id: SessionId) -> Result<Revision, KvError> {
        let change = self.change().await?;
        change.store.end_session(id).await
    }

    async fn sessions(&self) -> Result<Vec<SessionInfo>, KvError> {
        self.store().sessions().await
    }

    async fn revision(&self) -> Result<Revision, KvError> {
        self.store().revision().await
    }

    async fn settled(&self, of: Slices) -> Result<Revision, KvError> {
        self.store().settled(of).await
    }

    fn is_sliced(&self) -> bool {
        self.store().is_sliced()
    }

    fn shards(&self) -> Vec<ShardStatus> {
        self.store().shards()
    }

    async fn status(&self) -> Result<KvStatus, KvError> {
        self.store().status().await
    }

    async fn close(&self, deadline: Duration) -> Result<(), KvError> {
        self.store().close(deadline).await
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimClock;
    use types::Token;

    use super::*;
    use crate::memory::Memory;
    use crate::{Write, decode_counter};

    const SESSION: SessionId = SessionId::new(1);

    fn counter_key() -> Key {
        Key::data(Token(7), &[b"counter".as_slice()]).expect("a key")
    }

    fn add(by: i64) -> Batch {
        let mut batch = Batch::default();
        batch.write(Write::Add(counter_key(), by));
        batch
    }

    async fn counter(store: &dyn Kv) -> i64 {
        let found = store.get(&counter_key()).await.expect("reads");
        found.and_then(|found| decode_counter(&found.value)).unwrap_or(0)
    }

    #[tokio::test]
    async fn changes_wait_at_a_fence_for_as_long_as_said() {
        let clock = Arc::new(SimClock::default());
        let store: Arc<dyn Kv> = Memory::new();
        let front = Switch::new(store.clone(), clock.clone(), Duration::from_secs(5));
        front.open_session(SESSION, "x", UnixMillis(1)).await.expect("a session");
        let claim = front.claim().expect("the only move");
        let fence = claim.fence().await.expect("nothing is under way");
        assert!(claim.fence().await.is_err(), "one at a time");
        let waits = tokio::spawn({
            let front = front.clone();
            async move { front.commit(BatchId { session: SESSION, sequence: 1 }, add(1)).await }
        });
        for _ in 0..20 {
            tokio::task::yield_now().await;
        }
        assert!(!waits.is_finished());
        assert_eq!(counter(&*front).await, 0, "reads go on");
        clock.advance(Duration::from_secs(5));
        let refused = waits.await.expect("ends");
        assert!(matches!(refused, Err(KvError::Unavailable(ref why)) if why.contains("try again")));
        let waits = tokio::spawn({
            let front = front.clone();
            async move { front.commit(BatchId { session: SESSION, sequence: 2 }, add(1)).await }
        });
        for _ in 0..20 {
            tokio::task::yield_now().await;
        }
        drop(fence);
        let committed = waits.await.expect("ends").expect("answers");
        assert!(matches!(committed, Outcome::Committed(_)));
        assert_eq!(counter(&*store).await, 1, "what was refused was not done");
    }
}
