//! The records, as a node among others has them: its own replica answers when there is one that votes, and other nodes
//! otherwise. Replicas come, go and stall while the process runs; a call that waits for the local one then moves on.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use kv::engine::remote::Recent;
use kv::remote::Client;
use kv::{
    Batch, Direction, Event, Import, Key, KeyRange, Kv, KvError, KvStatus, Outcome, Page, Reader,
    SessionInfo, Versioned, Watcher,
};
use parking_lot::Mutex;
use runtime::Clock;
use types::{BatchId, Revision, SessionId, UnixMillis};

use crate::Raft;

/// How often a watcher looks whether this node's replica came or left.
const LOOK: Duration = Duration::from_secs(1);

/// How often a waiting call does the same.
const RECHECK: Duration = Duration::from_millis(200);

/// See the module.
pub struct Nearest {
    here: Arc<Raft>,
    others: Arc<Client>,
    /// Batches and what became of them: one that was heard by either may be repeated to the other.
    recent: Mutex<Recent>,
}

impl Nearest {
    /// The replicas of this process, and the way to those of others.
    pub fn new(here: Arc<Raft>, others: Arc<Client>) -> Arc<Self> {
        Arc::new(Self { here, others, recent: Mutex::default() })
    }

    fn now(&self) -> &dyn Kv {
        if is_here(&self.here, &self.others) { &*self.here } else { &*self.others }
    }

    /// The result of a call to the local replica; `None` when that leaves or stalls first.
    async fn while_here<T>(&self, mut call: BoxFuture<'_, T>) -> Option<T> {
        while is_here(&self.here, &self.others) {
            if let Some(result) = runtime::timeout(&**self.here.clock(), RECHECK, &mut call).await {
                return Some(result);
            }
        }
        None
    }

    /// Makes a call that is safe to repeat on another node, and repeats it there if the local replica stops during it.
    async fn ask<'a, T>(
        &'a self,
        call: impl Fn(&'a dyn Kv) -> BoxFuture<'a, Result<T, KvError>>,
    ) -> Result<T, KvError> {
        match self.while_here(call(&*self.here)).await {
            Some(result) if result.is_ok() || is_here(&self.here, &self.others) => result,
            _ => call(&*self.others).await,
        }
    }

    async fn commit_nearest(&self, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        if is_here(&self.here, &self.others) {
            if let Some(outcome) = self.while_here(self.here.commit(id, batch.clone())).await {
                return outcome;
            }
            // The abandoned attempt may still commit, whatever error the next one gets.
            self.recent.lock().note(id, Outcome::Unknown);
        }
        self.others.commit(id, batch).await
    }
}

fn is_here(here: &Raft, others: &Client) -> bool {
    here.answers() || !others.knows_nodes()
}

/// A watcher that goes on elsewhere when this node's replica comes or leaves.
struct Following<N> {
    /// Who answers now.
    now: N,
    clock: Arc<dyn Clock>,
    prefix: Key,
    /// Everything up to it was given: events of one revision come together.
    after: Revision,
    /// Who is watched.
    store: Arc<dyn Kv>,
    inner: Box<dyn Watcher>,
}

#[async_trait::async_trait]
impl<N: Fn() -> Arc<dyn Kv> + Send + Sync> Watcher for Following<N> {
    async fn next(&mut self) -> Result<ControlFlow<(), Vec<Event>>, KvError> {
        loop {
            let store = (self.now)();
            if !Arc::ptr_eq(&store, &self.store) {
                self.inner = store.watch(&self.prefix, self.after).await?;
                self.store = store;
            }
            tokio::select! {
                next = self.inner.next() => {
                    if let Ok(ControlFlow::Continue(events)) = &next
                        && let Some(last) = events.last()
                    {
                        self.after = last.revision;
                    }
                    return next;
                }
                () = self.clock.sleep(LOOK) => {}
            }
        }
    }
}

/// A batch whose caller may give up waiting: then nobody knows what became of it.
struct UnderWay<'a> {
    recent: &'a Mutex<Recent>,
    id: Option<BatchId>,
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.recent.lock().note(id, Outcome::Unknown);
        }
    }
}

#[async_trait::async_trait]
impl Kv for Nearest {
    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.ask(|kv| kv.get(key)).await
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        self.ask(|kv| kv.multi_get(keys)).await
    }

    async fn multi_get_from(
        &self,
        keys: &[Key],
        floor: kv::ReadFloor,
    ) -> Result<(Vec<Option<Versioned>>, kv::ReadFloor), KvError> {
        self.ask(|kv| kv.multi_get_from(keys, floor)).await
    }

    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError> {
        self.ask(|kv| kv.scan(range, limit, direction)).await
    }

    async fn snapshot(&self) -> Result<Box<dyn Reader>, KvError> {
        self.ask(|kv| kv.snapshot()).await
    }

    async fn scan_from(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
        floor: kv::ReadFloor,
    ) -> Result<(Page, kv::ReadFloor), KvError> {
        self.ask(|kv| kv.scan_from(range, limit, direction, floor)).await
    }

    async fn snapshot_from(&self, floor: kv::ReadFloor) -> Result<Box<dyn Reader>, KvError> {
        self.ask(|kv| kv.snapshot_from(floor)).await
    }

    async fn snapshot_for(&self, life: Duration) -> Result<Box<dyn Reader>, KvError> {
        self.ask(|kv| kv.snapshot_for(life)).await
    }

    async fn import(&self) -> Result<Box<dyn Import>, KvError> {
        self.now().import().await
    }

    async fn commit(&self, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        let mut under_way = UnderWay { recent: &self.recent, id: Some(id) };
        let outcome = self.commit_nearest(id, batch).await;
        under_way.id = None;
        let mut recent = self.recent.lock();
        match outcome {
            Ok(outcome) => {
                recent.note(id, outcome);
                Ok(outcome)
            }
            Err(error) => recent.known(id, error),
        }
    }

    async fn watch(&self, prefix: &Key, after: Revision) -> Result<Box<dyn Watcher>, KvError> {
        let (here, others) = (self.here.clone(), self.others.clone());
        let now = move || -> Arc<dyn Kv> {
            if is_here(&here, &others) { here.clone() } else { others.clone() }
        };
        let (store, clock, prefix) = (now(), self.here.clock().clone(), prefix.clone());
        let inner = store.watch(&prefix, after).await?;
        Ok(Box::new(Following { now, clock, prefix, after, store, inner }))
    }

    async fn open_session(
        &self,
        id: SessionId,
        label: &str,
        now: UnixMillis,
    ) -> Result<(), KvError> {
        self.now().open_session(id, label, now).await
    }

    async fn report_oldest_read(&self, id: SessionId, oldest: Revision) -> Result<(), KvError> {
        self.ask(|kv| kv.report_oldest_read(id, oldest)).await
    }

    async fn end_session(&self, id: SessionId) -> Result<Revision, KvError> {
        self.ask(|kv| kv.end_session(id)).await
    }

    async fn sessions(&self) -> Result<Vec<SessionInfo>, KvError> {
        self.ask(|kv| kv.sessions()).await
    }

    async fn revision(&self) -> Result<Revision, KvError> {
        self.ask(|kv| kv.revision()).await
    }

    async fn status(&self) -> Result<KvStatus, KvError> {
        self.now().status().await
    }

    async fn close(&self, deadline: Duration) -> Result<(), KvError> {
        self.others.close(deadline).await?;
        self.here.close(deadline).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use kv::memory::Memory;
    use runtime::SimClock;

    use super::*;

    async fn put(store: &Memory, sequence: u64, value: &'static [u8]) {
        let (session, mut batch) = (SessionId::new(1), Batch::default());
        batch.put(Key::control("/a").expect("a key"), value.to_vec());
        let done = store.commit(BatchId { session, sequence }, batch).await;
        assert!(matches!(done, Ok(Outcome::Committed(_))), "{done:?}");
    }

    #[tokio::test]
    async fn a_watcher_goes_on_where_the_records_are() {
        let stores = [Memory::new(), Memory::new()];
        for store in &stores {
            store.open_session(SessionId::new(1), "test", UnixMillis(0)).await.expect("it opens");
            put(store, 1, b"both").await;
        }
        let (is_other, clock) = (Arc::new(AtomicBool::new(false)), Arc::new(SimClock::default()));
        let (which, [one, other]) = (is_other.clone(), stores.clone());
        let now = move || -> Arc<dyn Kv> {
            if which.load(Ordering::Relaxed) { other.clone() } else { one.clone() }
        };
        let (store, prefix) = (now(), Key::control("/a").expect("a key"));
        let after = Revision(0);
        let inner = store.watch(&prefix, after).await.expect("it watches");
        let mut watcher = Following { now, clock: clock.clone(), prefix, after, store, inner };
        let mut next = async || match watcher.next().await {
            Ok(ControlFlow::Continue(events)) => {
                events.last().and_then(|event| event.value.clone())
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(next().await.as_deref(), Some(&b"both"[..]));
        // Nothing more happens here, and nobody says so.
        put(&stores[1], 2, b"there").await;
        is_other.store(true, Ordering::Relaxed);
        assert_eq!(next().await.as_deref(), Some(&b"there"[..]));
        // While it waits for news.
        let tick = async {
            tokio::task::yield_now().await;
            is_other.store(false, Ordering::Relaxed);
            loop {
                clock.advance(LOOK);
                tokio::task::yield_now().await;
            }
        };
        put(&stores[0], 2, b"ignored: as old as what was seen").await;
        put(&stores[0], 3, b"here").await;
        tokio::select! {
            value = next() => assert_eq!(value.as_deref(), Some(&b"here"[..])),
            () = tick => {}
        }
    }
}
