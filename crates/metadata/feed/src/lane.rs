//! The task of one consumer: reads its entries, delivers them with retries, and stores its progress.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kv::{Batch, KvError, control};
use runtime::Backoff;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::log::FeedCursor;
use crate::records::{
    ConsumerFailure, ConsumerState, FeedRecord, FeedSubscription, RefusedEntries,
};
use crate::sink::{ConsumerKind, DeliveryOutcome, FeedSink, RescanStep};
use crate::store::FeedStore;
use crate::window::{DeliveryWindow, KeyedEntry};

const PAGE_ENTRIES: usize = 256;
/// The time between two commits of progress.
const SAVE_INTERVAL: Duration = Duration::from_millis(400);
/// The time between two looks for changes by others.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A lane without work ends after this time, and closes its connections.
const LINGER: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(10));
/// A delivery counts as failing from this attempt on.
const ATTEMPTS_UNREPORTED: u32 = 3;
const CAUSE_MAX_CHARS: usize = 500;
/// Stands for the scan among the positions of failing entries.
const SCAN: u64 = 0;

/// The state that all lanes of a worker share.
pub(crate) struct LaneContext {
    pub(crate) store: FeedStore,
    pub(crate) kind: Box<dyn ConsumerKind>,
    /// The lanes end at this monotonic millisecond, unless the worker steps again.
    pub(crate) alive_until_ms: AtomicU64,
    pub(crate) delivered: AtomicU64,
}

/// The consumer of a lane.
pub(crate) struct LaneOrder {
    pub(crate) context: Arc<LaneContext>,
    pub(crate) record: Arc<FeedRecord>,
    pub(crate) name: String,
    pub(crate) subscription: FeedSubscription,
    /// The position up to which the subscription is known to hold. The worker drops the sender to end the lane.
    pub(crate) head: watch::Receiver<FeedCursor>,
}

enum LaneWork {
    Entry(KeyedEntry, Result<DeliveryOutcome, String>),
    Scan(Result<RescanStep, String>),
}

struct RunningLane {
    order: LaneOrder,
    sink: Arc<dyn FeedSink>,
    /// The record as this lane has last read or written it.
    saved: ConsumerState,
    state: ConsumerState,
    refused: RefusedEntries,
    window: DeliveryWindow,
    tasks: JoinSet<LaneWork>,
    is_scanning: bool,
    /// The failed attempts of each delivery under way, by its position.
    attempts: BTreeMap<u64, u32>,
}

impl LaneOrder {
    /// Returns the cursor if the consumer has nothing left to do there.
    pub(crate) async fn run(self) -> Result<Option<FeedCursor>, KvError> {
        let (store, key) = (&self.context.store, self.state_key()?);
        let Some((mut saved, read)) = control::read::<ConsumerState>(&*store.kv, &key).await?
        else {
            return Ok(None);
        };
        if self.end().entries_since(saved.cursor) == 0 && saved.rescan.is_none() {
            return Ok(Some(saved.cursor));
        }
        let cause = match self.context.kind.open(&self.record, &self.name, &self.subscription).await
        {
            Ok(sink) => return RunningLane::new(self, sink, saved).run().await,
            Err(cause) => cause,
        };
        if self.note_failure(&mut saved, &cause) {
            let mut batch = Batch::default();
            control::put(&mut batch, key, Some(read), &saved)?;
            store.commit(batch).await?;
        }
        Ok(None)
    }

    fn state_key(&self) -> Result<kv::Key, KvError> {
        let consumer = format!("{}.{}", self.context.kind.group(), self.name);
        ConsumerState::key(self.record.feed, &consumer)
    }

    fn end(&self) -> FeedCursor {
        self.subscription.end(*self.head.borrow())
    }

    /// Returns whether `state` has changed.
    fn note_failure(&self, state: &mut ConsumerState, cause: &str) -> bool {
        let cause: String = cause.chars().take(CAUSE_MAX_CHARS).collect();
        let since_ms =
            state.failure.as_ref().map(|failure| failure.since_ms).unwrap_or_else(|| {
                let (group, owner) = (self.context.kind.group(), &self.record.name);
                tracing::warn!(
                    group,
                    owner,
                    to = self.name,
                    cause,
                    "deliveries fail; they are retried"
                );
                self.context.store.runtime.clock.now()
            });
        let failure = ConsumerFailure { since_ms, cause };
        state.failure.replace(failure) != state.failure
    }
}

impl RunningLane {
    fn new(order: LaneOrder, sink: Arc<dyn FeedSink>, saved: ConsumerState) -> Self {
        Self {
            order,
            sink,
            state: saved.clone(),
            refused: RefusedEntries::default(),
            window: DeliveryWindow::new(saved.cursor),
            saved,
            tasks: JoinSet::new(),
            is_scanning: false,
            attempts: BTreeMap::new(),
        }
    }

    async fn run(mut self) -> Result<Option<FeedCursor>, KvError> {
        let context = self.order.context.clone();
        let clock = &*context.store.runtime.clock;
        let [mut saved_at, mut checked_at, mut worked_at] = [clock.monotonic(); 3];
        loop {
            // A read that fails is repeated: the deliveries under way may be long.
            let has_read = self.read_more().await.unwrap_or(false);
            self.start_ready();
            let pause = (saved_at + SAVE_INTERVAL).saturating_sub(clock.monotonic());
            let is_ended = tokio::select! {
                biased;
                changed = self.order.head.changed() => changed.is_err(),
                Some(work) = self.tasks.join_next() => work.map(|work| self.finish(work)).is_err(),
                () = std::future::ready(()), if has_read => false,
                () = clock.sleep(pause) => false,
            };
            let now = clock.monotonic();
            if has_read || !self.window.is_empty() || self.state.rescan.is_some() {
                worked_at = now;
            }
            let is_idle = now > worked_at + LINGER;
            let is_orphan = now.as_millis() > context.alive_until_ms.load(Ordering::Relaxed).into();
            if is_ended || is_idle || is_orphan {
                let is_own = self.save(true).await?;
                return Ok((is_own && is_idle).then_some(self.window.cursor));
            }
            if now >= saved_at + SAVE_INTERVAL {
                let is_due = now >= checked_at + CHECK_INTERVAL;
                if !self.save(is_due).await.unwrap_or(true)
                    || (is_due && self.sink.is_stale().await)
                {
                    return Ok(None);
                }
                (saved_at, checked_at) = (clock.monotonic(), if is_due { now } else { checked_at });
            }
        }
    }

    /// Returns whether it has read an entry.
    async fn read_more(&mut self) -> Result<bool, KvError> {
        let unread = self.order.end().entries_since(self.window.end());
        if unread == 0 || !self.window.wants_more(self.sink.concurrency()) {
            return Ok(false);
        }
        let (kv, limit) = (&*self.order.context.store.kv, unread.min(PAGE_ENTRIES as u64) as usize);
        let entries = self.order.record.feed.read(kv, self.window.end(), limit).await?;
        let has_read = !entries.is_empty();
        for entry in entries {
            self.window.add(self.sink.key_of(&entry), entry);
        }
        Ok(has_read)
    }

    fn start_ready(&mut self) {
        if !self.is_scanning
            && let Some(rescan) = self.state.rescan.clone()
        {
            self.is_scanning = true;
            let sink = self.sink.clone();
            self.spawn(SCAN, async move { LaneWork::Scan(sink.rescan(&rescan).await) });
        }
        while self.tasks.len() < self.sink.concurrency()
            && let Some(entry) = self.window.take_ready()
        {
            self.start(entry);
        }
    }

    fn start(&mut self, entry: KeyedEntry) {
        let sink = self.sink.clone();
        self.spawn(entry.1.cursor.count, async move {
            let outcome = sink.deliver(&entry.1).await;
            LaneWork::Entry(entry, outcome)
        });
    }

    /// A retry keeps its place while it waits, so a dead receiver gets few calls.
    fn spawn(&mut self, position: u64, work: impl Future<Output = LaneWork> + Send + 'static) {
        let clock = self.order.context.store.runtime.clock.clone();
        let failed = self.attempts.get(&position).copied();
        self.tasks.spawn(async move {
            if let Some(failed) = failed {
                clock.sleep(RETRY_BACKOFF.nth_pause(failed - 1)).await;
            }
            work.await
        });
    }

    fn finish(&mut self, work: LaneWork) {
        match work {
            LaneWork::Entry(entry, Ok(outcome)) => {
                self.succeed(entry.1.cursor.count);
                self.refused.note(outcome);
                self.window.finish(entry);
                self.order.context.delivered.fetch_add(1, Ordering::Relaxed);
            }
            LaneWork::Entry(entry, Err(cause)) => {
                self.fail(entry.1.cursor.count, &cause);
                self.start(entry);
            }
            LaneWork::Scan(Ok(RescanStep { next, scanned, refused })) => {
                self.succeed(SCAN);
                self.is_scanning = false;
                if refused.count > 0 {
                    self.refused =
                        RefusedEntries { count: self.refused.count + refused.count, ..refused };
                }
                self.state.rescan = self.state.rescan.take().zip(next).map(|(mut rescan, next)| {
                    (rescan.position, rescan.done) = (next, rescan.done + scanned);
                    rescan
                });
            }
            LaneWork::Scan(Err(cause)) => {
                self.fail(SCAN, &cause);
                self.is_scanning = false;
            }
        }
    }

    fn succeed(&mut self, position: u64) {
        self.attempts.remove(&position);
        if self.attempts.values().all(|attempts| *attempts < ATTEMPTS_UNREPORTED) {
            self.state.failure = None;
        }
    }

    fn fail(&mut self, position: u64, cause: &str) {
        let attempts = self.attempts.entry(position).or_default();
        *attempts = attempts.saturating_add(1);
        // Only the oldest delivery reports, so that the record does not change with each attempt.
        let is_reported = *attempts >= ATTEMPTS_UNREPORTED;
        let oldest = self.attempts.iter().find(|(_, attempts)| **attempts >= ATTEMPTS_UNREPORTED);
        if is_reported && oldest.is_some_and(|(oldest, _)| *oldest == position) {
            self.order.note_failure(&mut self.state, cause);
        }
    }

    /// Stores the progress. Returns `false` if another machine, the keeper or an operator has moved it.
    async fn save(&mut self, must_check: bool) -> Result<bool, KvError> {
        self.state.cursor = self.window.cursor;
        if self.window.is_empty() && self.state.rescan.is_none() {
            self.state.failure = None;
        }
        if !must_check && self.state == self.saved && self.refused.count == 0 {
            return Ok(true);
        }
        let (store, key) = (&self.order.context.store, self.order.state_key()?);
        let Some((stored, read)) = control::read::<ConsumerState>(&*store.kv, &key).await? else {
            return Ok(false);
        };
        let owns_scan = stored.rescan == self.saved.rescan;
        if stored.cursor != self.saved.cursor {
            return Ok(false);
        }
        let mut new = stored.clone();
        (new.cursor, new.failure) = (self.state.cursor, self.state.failure.clone());
        new.add_refusals(&self.refused);
        if owns_scan {
            new.rescan.clone_from(&self.state.rescan);
        }
        if new != stored {
            let mut batch = Batch::default();
            control::put(&mut batch, key, Some(read), &new)?;
            if !store.commit(batch).await? {
                return Ok(false);
            }
        }
        (self.saved, self.state, self.refused) = (new.clone(), new, RefusedEntries::default());
        Ok(owns_scan)
    }
}
