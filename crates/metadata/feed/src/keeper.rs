//! Removes old entries, ended consumers and unused feeds.
//!
//! Age removes only entries that all consumers have read, so a wrong clock loses nothing. Only the bound removes others.

use std::collections::BTreeMap;
use std::time::Duration;

use kv::{Batch, Guard, KvError, Write, control};
use runtime::{Gauge, Progress, Worker};
use types::{Revision, UnixMillis};

use crate::edit::FeedEdit;
use crate::log::{Feed, FeedEntry};
use crate::records::{ConsumerState, FeedGap, FeedRecord, FeedRescan, news_key};
use crate::store::{FeedStore, FeedView};

const INTERVAL: Duration = Duration::from_secs(1);
const FEEDS_PER_STEP: usize = 32;
const PAGE_ENTRIES: usize = 2048;
/// Read entries stay this long for replays.
const HISTORY_MS: u64 = 24 * 3_600_000;
/// Without a consumer that can be replayed they stay this long, for readers that store no cursor.
const WATCHED_MS: u64 = 60_000;
/// A consumer without an owner or rules is removed after failing this long.
const ABANDONED_MS: u64 = 24 * 3_600_000;
/// The bound while the metadata's file system is nearly full.
const SHORT_ENTRIES_MAX: u64 = 10_000;

/// The engine that appends to feeds.
#[async_trait::async_trait]
pub trait FeedOwner: Send + Sync + 'static {
    /// Stops appending to `feed`, in one commit with `batch`. A conflict is no error.
    ///
    /// # Errors
    /// The cause, for operators.
    async fn close_feed(&self, feed: Feed, batch: Batch) -> Result<(), String>;
}

/// The worker `feed`.
pub struct FeedKeeper {
    store: FeedStore,
    owner: Box<dyn FeedOwner>,
    entries_max: u64,
    news: Option<Revision>,
    feeds: Vec<(FeedRecord, Revision)>,
    /// The revision of each record at which no removed consumer had parked entries.
    swept: BTreeMap<Feed, Revision>,
    next: usize,
    removed: u64,
}

impl FeedKeeper {
    /// Keeps at most `entries_max` entries in each feed.
    pub fn new(store: FeedStore, owner: impl FeedOwner, entries_max: u64) -> Self {
        let owner = Box::new(owner);
        Self {
            store,
            owner,
            entries_max,
            news: None,
            feeds: Vec::new(),
            swept: BTreeMap::new(),
            next: 0,
            removed: 0,
        }
    }

    async fn reload(&mut self) -> Result<(), KvError> {
        let news = self.store.kv.get(&news_key()?).await?.map(|news| news.revision);
        if news != self.news {
            (self.feeds, self.news) = (self.store.feeds().await?, news);
            let current = BTreeMap::from_iter(self.feeds.iter().map(|(it, read)| (it.feed, *read)));
            self.swept.retain(|feed, read| current.get(feed) == Some(&*read));
        }
        Ok(())
    }

    /// Returns the entries that it has removed, and the batch that closes the feed if it has no reader.
    async fn tend(
        &self,
        record: &FeedRecord,
        read: Revision,
    ) -> Result<(u64, Option<Batch>), KvError> {
        let (mut view, now) = (self.store.view(record).await?, self.store.runtime.clock.now());
        if self.remove_ended(record, &view, now).await? {
            return Ok((0, None));
        }
        let mut batch = Batch::default();
        if record.consumers.is_empty() && !record.is_closed && record.watched_until_ms < now {
            FeedRecord { is_closed: true, ..record.clone() }.put(&mut batch, Some(read))?;
            return Ok((0, Some(batch)));
        }
        let (first, surplus_end) = (view.start, self.surplus_end(&view).await);
        while self.trim(record, read, &view, surplus_end).await? {
            view = self.store.view(record).await?;
        }
        let is_swept = self.swept.contains_key(&record.feed);
        if is_swept
            && record.is_closed
            && record.consumers.is_empty()
            && view.head.count == view.start.count
        {
            let (feed, key) = (record.feed, FeedRecord::key(record.feed)?);
            batch.unchanged(key.clone(), Some(read)).put(news_key()?, Vec::new());
            batch.writes.extend([key, feed.head_key(), feed.start_key()].map(Write::Delete));
            self.store.commit(batch).await?;
        }
        Ok((view.start.entries_since(first), None))
    }

    /// Returns whether a consumer had ended.
    async fn remove_ended(
        &self,
        record: &FeedRecord,
        view: &FeedView,
        now: UnixMillis,
    ) -> Result<bool, KvError> {
        let has_ended = |(consumer, state, _): &&(String, ConsumerState, Revision)| {
            let ends_at = record.consumers.get(consumer).and_then(|it| it.ends_at);
            let Some(end) = ends_at.or(record.is_closed.then_some(view.head)) else { return false };
            let since = state.stalled_since().or(state.failure.as_ref().map(|it| it.since_ms));
            let failing = since.map_or(0, |since| now.0.saturating_sub(since.0));
            let is_done = end.entries_since(state.cursor) == 0 && state.stalled_since().is_none();
            is_done || failing > ABANDONED_MS
        };
        let ended = Vec::from_iter(view.states.iter().filter(has_ended));
        if ended.is_empty() {
            return Ok(false);
        }
        let edit = FeedEdit::find(&*self.store.kv, record.feed).await?;
        if let Some(mut edit) = edit.filter(|edit| edit.record == *record) {
            let mut batch = Batch::default();
            ended.iter().for_each(|(consumer, ..)| edit.remove(consumer));
            edit.finish(&mut batch)?;
            batch.frees_room();
            self.store.commit(batch).await?;
        }
        Ok(true)
    }

    /// The entries up to this count exceed the bound. A tenth more goes, so that consumers are moved rarely.
    async fn surplus_end(&self, view: &FeedView) -> u64 {
        let len = view.head.entries_since(view.start);
        let is_short = len > SHORT_ENTRIES_MAX
            && self.store.kv.status().await.is_ok_and(|status| status.is_short_of_room());
        let bound =
            if is_short { SHORT_ENTRIES_MAX.min(self.entries_max) } else { self.entries_max };
        if len > bound { view.head.count - (bound - bound / 10) } else { 0 }
    }

    /// Removes one page. Returns whether it has.
    async fn trim(
        &self,
        record: &FeedRecord,
        read: Revision,
        view: &FeedView,
        surplus_end: u64,
    ) -> Result<bool, KvError> {
        let (feed, kv, now) = (record.feed, &*self.store.kv, self.store.runtime.clock.now());
        let slowest = view.states.iter().map(|(_, state, _)| state.cursor.count).min();
        let slowest = slowest.unwrap_or(view.head.count);
        if slowest.max(surplus_end) <= view.start.count {
            return Ok(false);
        }
        let kept_ms = match record.consumers.values().any(|it| !it.rescans) {
            _ if record.is_closed => None,
            true => Some(HISTORY_MS),
            false => Some(WATCHED_MS),
        };
        let may_go = |entry: &FeedEntry, slack_ms: u64| {
            let is_old =
                kept_ms.is_none_or(|kept| now.0.saturating_sub(entry.time.0) > kept + slack_ms);
            entry.cursor.count <= surplus_end || (entry.cursor.count <= slowest && is_old)
        };
        // The slack gathers entries for one commit.
        if !feed.read(kv, view.start, 1).await?.iter().any(|first| may_go(first, WATCHED_MS / 4)) {
            return Ok(false);
        }
        let mut page = feed.read(kv, view.start, PAGE_ENTRIES).await?;
        page.truncate(page.iter().take_while(|entry| may_go(entry, 0)).count());
        let Some(last) = page.last().map(|entry| entry.cursor) else { return Ok(false) };
        let mut batch = Batch::default();
        batch.unchanged(FeedRecord::key(feed)?, Some(read));
        batch
            .unchanged(feed.start_key(), view.start_read)
            .put(feed.start_key(), control::encode(&last)?);
        batch.writes.extend(feed.between(view.start, last).map(Write::DeleteRange));
        for (consumer, state, read) in &view.states {
            let Some(subscription) = record.consumers.get(consumer) else { continue };
            let Some(lost) = page.iter().find(|it| it.cursor.count > state.cursor.count) else {
                continue;
            };
            let (key, mut state) = (ConsumerState::key(feed, consumer)?, state.clone());
            let entries = last.entries_since(state.cursor) + state.gap.map_or(0, |gap| gap.entries);
            if subscription.rescans {
                let after = Revision(lost.cursor.revision.0.saturating_sub(1));
                state.request_rescan(FeedRescan {
                    after,
                    since_ms: lost.time,
                    ..FeedRescan::default()
                });
            }
            (state.cursor, state.gap) = (last, Some(FeedGap { entries, at_ms: now }));
            // A full store takes a batch that adds no record.
            batch.guard(Guard::Exists(key.clone()));
            control::put(&mut batch, key, Some(*read), &state)?;
        }
        self.store.commit(batch).await
    }
}

#[async_trait::async_trait]
impl Worker for FeedKeeper {
    fn name(&self) -> &'static str {
        "feed"
    }

    fn about(&self) -> &'static str {
        "Removes the changes that events and replication have read, and bounds the others."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.reload().await.map_err(|error| error.to_string())?;
        for _ in 0..self.feeds.len().min(FEEDS_PER_STEP) {
            self.next = (self.next + 1) % self.feeds.len();
            let (record, read) = &self.feeds[self.next];
            if !self.swept.contains_key(&record.feed)
                && self.store.sweep_parked(record, *read).await.map_err(|it| it.to_string())?
            {
                self.swept.insert(record.feed, *read);
            }
            let (removed, closing) = self.tend(record, *read).await.map_err(|it| it.to_string())?;
            self.removed += removed;
            if let Some(batch) = closing {
                self.owner.close_feed(record.feed, batch).await?;
            }
        }
        Ok(Progress::Idle(INTERVAL))
    }

    fn gauge(&self) -> Gauge {
        Gauge { done: self.removed, round: None, unit: "changes" }
    }
}
