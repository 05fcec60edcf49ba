//! Finds the feeds that have grown, and starts the lanes of one group of consumers.
//!
//! Each step reads the news and a part of the heads in one look-up. A lane gets a head only while the news is unchanged,
//! so it never judges an entry by rules that were replaced before that entry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kv::KvError;
use runtime::{Gauge, Progress, Worker};
use tokio::sync::watch;
use tokio::task::JoinSet;
use types::Revision;

use crate::lane::{LaneContext, LaneOrder, LaneRest};
use crate::log::{Feed, FeedCursor, head_of};
use crate::records::{FeedRecord, FeedSubscription, news_key};
use crate::schedule::ChoreSchedule;
use crate::sink::ConsumerKind;
use crate::store::FeedStore;

/// The pause between two steps: while a lane runs, while none does, and without consumers.
const POLLS: [Duration; 3] =
    [Duration::from_millis(10), Duration::from_millis(50), Duration::from_millis(500)];
/// Feeds with a lane, and as many without, in one look-up.
const FEEDS_PER_STEP: usize = 47;
/// Lanes end this long after the worker was paused or its machine has lost the lease.
const LANE_TERM: Duration = Duration::from_secs(10);
/// The pause before a lane that could not work starts again.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// Delivers the entries of all feeds to one group of consumers.
pub struct FeedWorker {
    context: Arc<LaneContext>,
    /// `None` before the first step.
    news: Option<Option<Revision>>,
    feeds: BTreeMap<Feed, FollowedFeed>,
    /// Counts the steps, so that all feeds get their turn.
    turn: usize,
}

struct FollowedFeed {
    record: Arc<FeedRecord>,
    lanes: BTreeMap<String, LaneHandle>,
}

#[derive(Default)]
struct LaneHandle {
    subscription: FeedSubscription,
    /// At most one task, which ends when the handle is dropped.
    task: JoinSet<Result<Option<LaneRest>, KvError>>,
    head: Option<watch::Sender<FeedCursor>>,
    /// Set when the last lane has ended without work at this position.
    idle_at: Option<FeedCursor>,
    /// That lane's schedule.
    schedule: ChoreSchedule,
    /// On the monotonic clock.
    starts_at: Duration,
}

impl FeedWorker {
    /// For the consumers of `kind`.
    pub fn new(store: FeedStore, kind: impl ConsumerKind) -> Self {
        let (alive_until_ms, delivered) = (AtomicU64::new(0), AtomicU64::new(0));
        let context = LaneContext { store, kind: Box::new(kind), alive_until_ms, delivered };
        Self { context: Arc::new(context), news: None, feeds: BTreeMap::new(), turn: 0 }
    }

    async fn poll(&mut self) -> Result<Progress, KvError> {
        let (context, chosen) = (self.context.clone(), self.choose());
        let now = context.store.runtime.clock.monotonic();
        context.alive_until_ms.store((now + LANE_TERM).as_millis() as u64, Ordering::Relaxed);
        let keys = [news_key()?].into_iter().chain(chosen.iter().map(|feed| feed.head_key()));
        let mut found = context.store.kv.multi_get(&Vec::from_iter(keys)).await?.into_iter();
        let news = Some(found.next().flatten().map(|news| news.revision));
        if news != self.news {
            self.reload().await?;
            self.news = news;
            return Ok(Progress::More);
        }
        for (feed, counter) in chosen.iter().zip(found) {
            let Some(FollowedFeed { record, lanes }) = self.feeds.get_mut(feed) else { continue };
            for (name, lane) in lanes {
                let Some(head) = lane.advance(head_of(counter.as_ref()), now) else { continue };
                let (context, record, name) = (context.clone(), record.clone(), name.clone());
                let subscription = lane.subscription.clone();
                let schedule = std::mem::take(&mut lane.schedule);
                let order = LaneOrder { context, record, name, subscription, head, schedule };
                lane.task.spawn(order.run());
            }
        }
        let is_busy = self.feeds.values().any(FollowedFeed::is_busy);
        Ok(Progress::Idle(POLLS[usize::from(!is_busy) + usize::from(self.feeds.is_empty())]))
    }

    /// The feeds of this step.
    fn choose(&mut self) -> Vec<Feed> {
        self.turn = self.turn.wrapping_add(1);
        let mut chosen = Vec::new();
        for is_busy in [true, false] {
            let alike = self.feeds.iter().filter(|(_, feed)| feed.is_busy() == is_busy);
            let alike = Vec::from_iter(alike.map(|(feed, _)| *feed));
            let parts = alike.len().div_ceil(FEEDS_PER_STEP).max(1);
            chosen.extend(alike.chunks(FEEDS_PER_STEP).nth(self.turn % parts).unwrap_or_default());
        }
        chosen
    }

    async fn reload(&mut self) -> Result<(), KvError> {
        let (records, group) = (self.context.store.feeds().await?, self.context.kind.group());
        let mut former = std::mem::take(&mut self.feeds);
        for (record, _) in records {
            let mut known = former.remove(&record.feed).map(|it| it.lanes).unwrap_or_default();
            let mut lanes = BTreeMap::new();
            for (name, subscription) in record.group(group) {
                let mut lane = known.remove(name).unwrap_or_default();
                if lane.subscription != *subscription {
                    (lane.subscription, lane.head) = (subscription.clone(), None);
                    (lane.idle_at, lane.starts_at) = (None, Duration::ZERO);
                    lane.schedule = ChoreSchedule::default();
                }
                lanes.insert(name.to_owned(), lane);
            }
            if !lanes.is_empty() {
                self.feeds.insert(record.feed, FollowedFeed { record: Arc::new(record), lanes });
            }
        }
        Ok(())
    }
}

impl FollowedFeed {
    fn is_busy(&self) -> bool {
        self.lanes.values().any(|lane| !lane.task.is_empty())
    }
}

impl LaneHandle {
    /// Passes `head` to the running lane. Returns the channel of a new lane if one must start.
    fn advance(&mut self, head: FeedCursor, now: Duration) -> Option<watch::Receiver<FeedCursor>> {
        // The result of a lane that was told to end is that of a former subscription.
        if let Some(ended) = self.task.try_join_next()
            && self.head.take().is_some()
        {
            let rest = ended.ok().and_then(Result::ok).flatten();
            self.idle_at = rest.as_ref().map(|rest| rest.cursor);
            self.schedule = rest.map(|rest| rest.schedule).unwrap_or_default();
            self.starts_at = if self.idle_at.is_some() { now } else { now + RESTART_PAUSE };
        }
        if let Some(sender) = &self.head {
            sender.send_if_modified(|known| std::mem::replace(known, head) != head);
        }
        let has_work =
            self.idle_at.is_none_or(|at| self.subscription.end(head).entries_since(at) > 0)
                || self.schedule.is_due(now);
        if !self.task.is_empty() || !has_work || now < self.starts_at {
            return None;
        }
        let (sender, receiver) = watch::channel(head);
        self.head = Some(sender);
        Some(receiver)
    }
}

#[async_trait::async_trait]
impl Worker for FeedWorker {
    fn name(&self) -> &'static str {
        self.context.kind.group()
    }

    fn about(&self) -> &'static str {
        self.context.kind.about()
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.poll().await.map_err(|error| error.to_string())
    }

    fn gauge(&self) -> Gauge {
        Gauge { done: self.context.delivered.load(Ordering::Relaxed), round: None, unit: "changes" }
    }
}
