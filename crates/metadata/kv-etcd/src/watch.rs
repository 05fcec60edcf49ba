//! Watchers: they follow the history of `PREFIX/engine/changes`, which has one version for each transaction that
//! changed records, in order, and says which keys. Values are read at the revision of etcd that put them.
//!
//! A watcher remembers nothing but the last revision of ours that it has passed on. Whenever its stream breaks, it
//! looks up where in etcd's history the first change behind that is, and goes on there: nothing is missed or
//! doubled, whichever member it ends up with.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use kv::engine::remote::AWAY_BACKOFF;
use kv::{Event, Key, KvError, Versioned, Watcher};
use runtime::Backoff;
use tonic::Streaming;
use types::Revision;

use super::Shared;
use super::client::{CallError, KeyValue, RangeRequest, WatchResponse};
use super::layout::damaged;
use super::record::{BatchChanges, Changes, Span};
use super::store::EtcdStore;

/// From how many breaks on without an event in between it is said aloud.
const BREAKS_TOLD: u32 = 8;

/// See [`Watcher`].
pub(super) struct EtcdWatcher {
    shared: Arc<Shared>,
    closed: tokio::sync::watch::Receiver<bool>,
    prefix: Key,
    after: Revision,
    stream: Option<Streaming<WatchResponse>>,
    breaks: Breaks,
    /// Versions that came and are not passed on. A caller may drop `next` at any time.
    pending: VecDeque<KeyValue>,
}

impl EtcdWatcher {
    /// Looks up where the watch begins, so that it is refused at once when that is no longer there.
    pub(super) async fn open(
        shared: Arc<Shared>,
        prefix: &Key,
        after: Revision,
    ) -> Result<Self, KvError> {
        let closed = shared.closed.subscribe();
        let (prefix, pending) = (prefix.clone(), VecDeque::new());
        let (stream, breaks) = (None, Breaks::default());
        let mut watcher = Self { shared, closed, prefix, after, stream, breaks, pending };
        watcher.connect().await?;
        Ok(watcher)
    }

    async fn connect(&mut self) -> Result<(), KvError> {
        let store = &self.shared.store;
        let start = store.first_behind(self.after).await?;
        let key = Changes::key(&store.layout);
        let stream = store.client.watch(key, start).await.map_err(CallError::of_read)?;
        self.stream = Some(stream);
        Ok(())
    }

    /// Takes what the stream brings next. Without a stream it makes one, as often as it takes.
    async fn receive(&mut self) -> Result<(), KvError> {
        loop {
            let Some(stream) = &mut self.stream else {
                match self.connect().await {
                    Ok(()) => {}
                    Err(KvError::Unavailable(why)) => self.pause(&why).await,
                    Err(error) => return Err(error),
                }
                continue;
            };
            let broken = match stream.message().await {
                Ok(Some(response)) if response.canceled => {
                    // What was found a moment ago may be gone; where to begin is looked up again, and refused if
                    // need be.
                    format!("it was cancelled: {}", response.cancel_reason)
                }
                Ok(Some(response)) if response.events.is_empty() => continue,
                Ok(Some(response)) => {
                    self.breaks = Breaks::default();
                    let versions = response.events.into_iter().filter_map(|event| event.kv);
                    self.pending.extend(versions);
                    return Ok(());
                }
                Ok(None) => "it ended".to_owned(),
                Err(status) => status.to_string(),
            };
            self.stream = None;
            self.pause(&broken).await;
        }
    }

    /// Waits before the next attempt, and says so when there were many without one event in between.
    async fn pause(&mut self, why: &str) {
        self.breaks.count += 1;
        let count = self.breaks.count;
        if count >= BREAKS_TOLD && count.is_power_of_two() {
            let after = self.after.0;
            tracing::warn!(count, why, after, "a watch of etcd breaks again and again");
        } else {
            tracing::debug!(why, "a watch of etcd broke; making it again");
        }
        let pause = self.breaks.backoff.next_pause();
        self.shared.store.client.clock().sleep(pause).await;
    }

    /// What the oldest pending version says that this watcher has not passed on.
    async fn read(&self, version: &KeyValue) -> Result<(Vec<Event>, Revision), KvError> {
        let changes = Changes::read(&version.value)?;
        let mut events = Vec::new();
        let mut newest = self.after;
        for batch in &changes.batches {
            if Revision(batch.revision) > self.after {
                newest = Revision(batch.revision);
                let store = &self.shared.store;
                events.extend(store.events(&self.prefix, batch, version.mod_revision).await?);
            }
        }
        Ok((events, newest))
    }
}

/// Breaks of a stream since the last event that it brought.
struct Breaks {
    count: u32,
    backoff: Backoff,
}

impl Default for Breaks {
    fn default() -> Self {
        Self { count: 0, backoff: AWAY_BACKOFF }
    }
}

#[async_trait::async_trait]
impl Watcher for EtcdWatcher {
    async fn next(&mut self) -> Result<ControlFlow<(), Vec<Event>>, KvError> {
        loop {
            let mut closed = self.closed.clone();
            if *closed.borrow() {
                return Ok(ControlFlow::Break(()));
            }
            if let Some(version) = self.pending.front() {
                let read = tokio::select! {
                    read = self.read(version) => read,
                    _ = runtime::until(&mut closed, |closed| *closed) => return Ok(ControlFlow::Break(())),
                };
                let (events, newest) = match read {
                    Err(KvError::SnapshotExpired) => return Err(KvError::Compacted(self.after)),
                    // As with the stream: a watcher waits for as long as nobody answers.
                    Err(KvError::Unavailable(why)) => {
                        tokio::select! {
                            () = self.pause(&why) => continue,
                            _ = runtime::until(&mut closed, |closed| *closed) => {
                                return Ok(ControlFlow::Break(()));
                            }
                        }
                    }
                    read => read?,
                };
                self.pending.pop_front();
                self.after = newest;
                if !events.is_empty() {
                    return Ok(ControlFlow::Continue(events));
                }
                continue;
            }
            tokio::select! {
                received = self.receive() => received?,
                _ = runtime::until(&mut closed, |closed| *closed) => return Ok(ControlFlow::Break(())),
            }
        }
    }
}

impl EtcdStore {
    /// A revision of etcd with nothing between it and the first transaction of ours behind `after`.
    ///
    /// # Errors
    /// [`KvError::Compacted`] when that transaction may lie in history that is gone.
    async fn first_behind(&self, after: Revision) -> Result<i64, KvError> {
        let (newest, put_by, now) = self.state().await?;
        if newest.revision <= after.0 {
            return Ok(now + 1);
        }
        if after.0 < newest.history_floor {
            return Err(KvError::Compacted(Revision(newest.history_floor)));
        }
        // The state as it was at `behind` is newer than `after`, at `before` it is not. `before` is looked for in
        // steps that double, then what lies between is halved.
        let (mut behind, mut oldest) = (put_by, Revision(newest.revision));
        let mut step = 1;
        let mut before = loop {
            let at = (behind - step).max(1);
            match self.revision_at(at).await? {
                At::Revision(revision) if revision <= after => break at,
                At::Revision(revision) => (behind, oldest) = (at, revision),
                At::Absent => break at,
                At::Gone if step == 1 => return Err(KvError::Compacted(oldest)),
                At::Gone => {
                    step = 1;
                    continue;
                }
            }
            if at == 1 {
                return Ok(1);
            }
            step *= 2;
        };
        while behind - before > 1 {
            let middle = before + (behind - before) / 2;
            match self.revision_at(middle).await? {
                At::Revision(revision) if revision > after => behind = middle,
                At::Gone => return Err(KvError::Compacted(oldest)),
                _ => before = middle,
            }
        }
        Ok(behind)
    }

    async fn revision_at(&self, at: i64) -> Result<At, KvError> {
        let key = super::record::State::key(&self.layout);
        let ask = RangeRequest { key, revision: at, ..RangeRequest::default() };
        let answer = match self.range(&ask).await {
            Ok(answer) => answer,
            Err(CallError::Compacted) => return Ok(At::Gone),
            Err(error) => return Err(error.of_read()),
        };
        let Some(kv) = answer.kvs.first() else { return Ok(At::Absent) };
        Ok(At::Revision(Revision(super::record::State::decode(&kv.value)?.revision)))
    }

    /// The events of a batch under a prefix, in order of their keys; `put_by` is the transaction that held it.
    async fn events(
        &self,
        prefix: &Key,
        batch: &BatchChanges,
        put_by: i64,
    ) -> Result<Vec<Event>, KvError> {
        let revision = Revision(batch.revision);
        let under = |key: &Key| key.as_bytes().starts_with(prefix.as_bytes());
        let mut events = Vec::new();
        let mut put = Vec::new();
        for key in &batch.put {
            put.extend(Some(parse(key)?).filter(|key| under(key)));
        }
        let values = self.multi_get(&put, put_by).await?;
        for (key, found) in put.into_iter().zip(values) {
            let at_revision = |found: &Versioned| found.revision == revision;
            let found = found.filter(at_revision).ok_or_else(|| {
                damaged(&format!("{key:?} is not what the record `changes` says"))
            })?;
            events.push(Event { key, value: Some(found.value), revision });
        }
        for passing in &batch.passing {
            let key = parse(&passing.key)?;
            events.push(Event { key, value: Some(passing.value.clone()), revision });
        }
        for key in &batch.removed {
            events.push(Event { key: parse(key)?, value: None, revision });
        }
        for span in &batch.ranges {
            let keys = self.keys_of(span, put_by - 1).await?;
            events.extend(keys.into_iter().map(|key| Event { key, value: None, revision }));
        }
        events.retain(|event| under(&event.key));
        events.sort_by(|a, b| a.key.cmp(&b.key));
        Ok(events)
    }

    async fn keys_of(&self, span: &Span, at: i64) -> Result<Vec<Key>, KvError> {
        let (first, last) = (parse(&span.first)?, parse(&span.last)?);
        let ask = RangeRequest {
            key: self.layout.key(&first),
            range_end: self.layout.key(&last.successor()),
            revision: at,
            keys_only: true,
            ..RangeRequest::default()
        };
        let answer = self.range(&ask).await.map_err(CallError::of_read)?;
        answer.kvs.iter().map(|kv| self.layout.parse(&kv.key)).collect()
    }
}

/// What the state was at a revision of etcd.
enum At {
    Revision(Revision),
    /// There was none.
    Absent,
    /// That history is gone.
    Gone,
}

fn parse(key: &bytes::Bytes) -> Result<Key, KvError> {
    Key::new(key.clone()).map_err(|_| damaged("the record `changes` names what is no key"))
}
