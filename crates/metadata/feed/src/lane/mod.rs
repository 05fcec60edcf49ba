//! The task of one consumer: reads its entries, delivers them with retries, and stores its progress.

mod chores;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kv::{Batch, KvError, control};
use runtime::{Backoff, Clock};
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::chores::ChoreEnd;
use crate::courier::{AttemptEnd, Courier};
use crate::log::FeedCursor;
use crate::parking::ParkingClass;
use crate::records::{ConsumerFailure, ConsumerState, FeedRecord, FeedSubscription, shortened};
use crate::schedule::ChoreSchedule;
use crate::sink::ConsumerKind;
use crate::store::FeedStore;
use crate::tuning::FeedTuning;
use crate::window::{DeliveryWindow, KeyedEntry};

/// The time between two commits of progress.
const SAVE_INTERVAL: Duration = Duration::from_millis(400);
/// The time between two looks for changes by others.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A lane ends this long after its last entry, and closes its connections.
const LINGER: Duration = Duration::from_secs(10);
const FIRST_RETRY_PAUSE: Duration = Duration::from_millis(50);
/// A delivery counts as failing from this attempt on.
const ATTEMPTS_UNREPORTED: u32 = 3;
/// An entry is parked when it has failed this often in a row while the receiver worked.
const STALLS_MAX: u32 = 3;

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
    pub(crate) schedule: ChoreSchedule,
}

/// The result of a lane that has ended without work.
pub(crate) struct LaneRest {
    pub(crate) cursor: FeedCursor,
    pub(crate) schedule: ChoreSchedule,
}

enum LaneWork {
    Entry(KeyedEntry, Result<AttemptEnd, String>),
    Chore(ChoreEnd),
}

/// Work whose failure is that of the consumer. The least one names the cause.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum AttemptId {
    Rescan,
    /// By its count.
    Entry(u64),
    Probe,
}

#[derive(Default)]
struct FailedAttempts {
    count: u32,
    /// The latest of them in a row during which the receiver worked.
    stalls: u32,
    /// The value of [`RunningLane::deliveries`] at the last of them.
    deliveries: Option<u64>,
}

struct RunningLane {
    order: LaneOrder,
    courier: Arc<Courier>,
    clock: Arc<dyn Clock>,
    tuning: FeedTuning,
    /// The record as this lane has last read or written it.
    saved: ConsumerState,
    state: ConsumerState,
    window: DeliveryWindow,
    tasks: JoinSet<LaneWork>,
    attempts: BTreeMap<AttemptId, FailedAttempts>,
    /// Counts the entries that this lane has delivered.
    deliveries: u64,
    /// Counts those that it has parked.
    parkings: u64,
}

impl LaneOrder {
    /// Returns `None` if another lane must follow at once.
    pub(crate) async fn run(mut self) -> Result<Option<LaneRest>, KvError> {
        let store = self.context.store.clone();
        let key = self.state_key()?;
        let Some((mut saved, read)) = control::read::<ConsumerState>(&*store.kv, &key).await?
        else {
            return Ok(None);
        };
        let lot = store.parking_lot(self.record.feed, &self.consumer());
        let parked = lot.counts().await?;
        let mut state = saved.clone();
        self.plan_chores(&mut state, &parked);
        let is_due = self.schedule.is_due(store.runtime.clock.monotonic());
        if self.end().entries_since(saved.cursor) == 0 && !is_due && state == saved {
            return Ok(Some(LaneRest { cursor: saved.cursor, schedule: self.schedule }));
        }
        let cause = match self.context.kind.open(&self.record, &self.name, &self.subscription).await
        {
            Ok(sink) => {
                return Box::pin(RunningLane::new(self, Courier { sink, lot }, saved, state).run())
                    .await;
            }
            Err(cause) => cause,
        };
        if self.note_failure(&mut saved, &cause) {
            let mut batch = Batch::default();
            control::put(&mut batch, key, Some(read), &saved)?;
            store.commit(batch).await?;
        }
        Ok(None)
    }

    fn consumer(&self) -> String {
        format!("{}.{}", self.context.kind.group(), self.name)
    }

    fn state_key(&self) -> Result<kv::Key, KvError> {
        ConsumerState::key(self.record.feed, &self.consumer())
    }

    fn end(&self) -> FeedCursor {
        self.subscription.end(*self.head.borrow())
    }

    /// Returns whether `state` has changed.
    fn note_failure(&self, state: &mut ConsumerState, cause: &str) -> bool {
        let cause = shortened(cause);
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
    fn new(order: LaneOrder, courier: Courier, saved: ConsumerState, state: ConsumerState) -> Self {
        Self {
            courier: Arc::new(courier),
            clock: order.context.store.runtime.clock.clone(),
            tuning: order.context.store.tuning,
            order,
            window: DeliveryWindow::new(saved.cursor),
            saved,
            state,
            tasks: JoinSet::new(),
            attempts: BTreeMap::new(),
            deliveries: 0,
            parkings: 0,
        }
    }

    async fn run(mut self) -> Result<Option<LaneRest>, KvError> {
        let context = self.order.context.clone();
        let clock = &*context.store.runtime.clock;
        let mut saved_at = clock.monotonic();
        let mut checked_at = saved_at;
        let mut lingers_until = saved_at;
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
            if has_read || self.has_backlog() {
                lingers_until = now + LINGER;
            }
            let is_idle =
                now >= lingers_until && self.tasks.is_empty() && !self.order.schedule.is_due(now);
            let is_orphan = now.as_millis() > context.alive_until_ms.load(Ordering::Relaxed).into();
            if is_ended || is_idle || is_orphan {
                let is_own = self.save(true).await?;
                let rest = LaneRest { cursor: self.window.cursor(), schedule: self.order.schedule };
                return Ok((is_own && is_idle).then_some(rest));
            }
            if now >= saved_at + SAVE_INTERVAL {
                let is_due = now >= checked_at + CHECK_INTERVAL;
                if !self.save(is_due).await.unwrap_or(true)
                    || (is_due && self.courier.sink.is_stale().await)
                {
                    return Ok(None);
                }
                (saved_at, checked_at) = (clock.monotonic(), if is_due { now } else { checked_at });
            }
        }
    }

    fn has_backlog(&self) -> bool {
        !self.window.is_empty() || self.state.rescan.is_some()
    }

    /// Returns whether it has read an entry.
    async fn read_more(&mut self) -> Result<bool, KvError> {
        let unread = self.order.end().entries_since(self.window.end);
        if unread == 0
            || !self.window.wants_more(self.courier.concurrency(), self.tuning.window_entries)
        {
            return Ok(false);
        }
        let kv = &*self.order.context.store.kv;
        let limit = unread.min(self.tuning.page_entries as u64) as usize;
        let entries = self.order.record.feed.read(kv, self.window.end, limit).await?;
        let has_read = !entries.is_empty();
        for entry in entries {
            self.window.add(self.courier.sink.key_of(&entry), entry);
        }
        Ok(has_read)
    }

    fn start_ready(&mut self) {
        let now = self.clock.monotonic();
        while let Some(chore) = self.order.schedule.take_due(now) {
            self.start_chore(chore);
        }
        while self.window.under_way() < self.courier.concurrency()
            && let Some(entry) = self.window.take_ready()
        {
            self.start(entry);
        }
    }

    fn start(&mut self, (key, entry): KeyedEntry) {
        let courier = self.courier.clone();
        let may_overtake = self.state.stalled_since().is_some() && courier.sink.needs_order();
        self.spawn(AttemptId::Entry(entry.cursor.count), async move {
            let end = if may_overtake {
                courier.deliver_in_order(&key, &entry).await
            } else {
                courier.deliver(&key, &entry).await
            };
            LaneWork::Entry((key, entry), end)
        });
    }

    /// A retry keeps its place while it waits, so a dead receiver gets few calls.
    fn spawn(&mut self, id: AttemptId, work: impl Future<Output = LaneWork> + Send + 'static) {
        let clock = self.clock.clone();
        let backoff = Backoff::new(FIRST_RETRY_PAUSE, self.tuning.retry_pause_max);
        let doublings = self.attempts.get(&id).and_then(|failed| failed.count.checked_sub(1));
        self.tasks.spawn(async move {
            if let Some(doublings) = doublings {
                clock.sleep(backoff.nth_pause(doublings)).await;
            }
            work.await
        });
    }

    fn finish(&mut self, work: LaneWork) {
        match work {
            LaneWork::Entry(entry, end) => self.finish_attempt(entry, end),
            LaneWork::Chore(end) => self.finish_chore(end),
        }
    }

    fn finish_attempt(&mut self, entry: KeyedEntry, end: Result<AttemptEnd, String>) {
        let id = AttemptId::Entry(entry.1.cursor.count);
        match end {
            Ok(AttemptEnd::Delivered) => {
                self.deliveries += 1;
                self.order.context.delivered.fetch_add(1, Ordering::Relaxed);
            }
            Ok(AttemptEnd::Parked(parked)) => self.note_parked(&parked),
            Ok(AttemptEnd::Stalled(cause)) => {
                self.attempts.entry(id).or_default().stalls += 1;
                return self.retry_or_park(entry, cause);
            }
            Err(cause) => {
                // Whatever the sink concludes, a receiver that takes other entries works.
                let failed = self.attempts.entry(id).or_default();
                let others_pass = failed.deliveries.is_some_and(|then| then < self.deliveries);
                failed.stalls = if others_pass { failed.stalls + 1 } else { 0 };
                return self.retry_or_park(entry, cause);
            }
        }
        self.succeed(id);
        self.window.finish(entry);
    }

    fn retry_or_park(&mut self, (key, entry): KeyedEntry, cause: String) {
        let id = AttemptId::Entry(entry.cursor.count);
        let failed = self.attempts.entry(id).or_default();
        failed.deliveries = Some(self.deliveries);
        if failed.stalls < STALLS_MAX {
            self.fail(id, &cause);
            return self.start((key, entry));
        }
        // If the parking fails, the deliveries resume.
        failed.stalls = 0;
        let courier = self.courier.clone();
        self.tasks.spawn(async move {
            let end = courier.park(&key, &entry, ParkingClass::Stalled, Some(cause)).await;
            LaneWork::Entry((key, entry), end)
        });
    }

    fn succeed(&mut self, id: AttemptId) {
        self.attempts.remove(&id);
        if self.attempts.values().all(|failed| failed.count < ATTEMPTS_UNREPORTED)
            && self.state.failure.take().is_some()
        {
            // A receiver that was down may have been restored from a backup.
            self.compare_soon();
        }
    }

    fn fail(&mut self, id: AttemptId, cause: &str) {
        let failed = self.attempts.entry(id).or_default();
        failed.count = failed.count.saturating_add(1);
        // Only the oldest delivery reports, so that the record does not change with each attempt.
        let oldest = self.attempts.iter().find(|(_, failed)| failed.count >= ATTEMPTS_UNREPORTED);
        if oldest.is_some_and(|(oldest, _)| *oldest == id) {
            self.order.note_failure(&mut self.state, cause);
        }
    }

    /// Stores the progress. Returns `false` if another machine, the keeper or an operator has moved it.
    async fn save(&mut self, must_check: bool) -> Result<bool, KvError> {
        self.state.cursor = self.window.cursor();
        if !self.has_backlog() && self.attempts.is_empty() {
            self.state.failure = None;
        }
        if !must_check && self.state == self.saved {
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
        let mut new = self.state.clone();
        new.gap = stored.gap;
        new.refused.clone_from(&stored.refused);
        new.renew_parked_notice();
        if !owns_scan {
            new.rescan.clone_from(&stored.rescan);
        }
        if new != stored {
            let mut batch = Batch::default();
            control::put(&mut batch, key, Some(read), &new)?;
            if !store.commit(batch).await? {
                return Ok(false);
            }
        }
        self.saved = new.clone();
        self.state = new;
        Ok(owns_scan)
    }
}
