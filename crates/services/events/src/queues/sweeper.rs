//! The worker `queues`: deletes expired messages, and those of purged and deleted queues.
//!
//! A wall clock alone expires nothing, because it may be wrong here or on the machine that took the message. The sweeper
//! must also have seen the message for its whole retention, or for an hour, on its own monotonic clock.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use kv::control::DROPPED_QUEUE;
use kv::{Batch, Cursor, Direction, Guard, KvError, Write};
use runtime::{Gauge, Progress, Worker};
use types::{Revision, limits};

use super::keys::{DueEntry, FoundMessage, MessageNumber, QueueEdit, QueueReads};
use super::record::EventQueue;
use crate::error::EventError;
use crate::handle::Events;

const INTERVAL: Duration = Duration::from_secs(30);
/// A longer time would let frequent restarts stop the expiry.
const SEEN_MAX: Duration = Duration::from_secs(3600);
/// No visibility timeout or delay ends this far ahead, so a wrong clock has made such a time.
const IMPOSSIBLE_FUTURE_MS: u64 = 13 * 3_600_000;
/// Leaves room for the longest message, which takes six operations, and for the six of the whole batch.
const OPERATIONS_PER_BATCH: usize = limits::SMALL_BATCH_MAX_OPS - 12;
/// Each takes four operations.
const RETURNS_PER_BATCH: usize = OPERATIONS_PER_BATCH / 4;
const MESSAGES_PER_PAGE: usize = 32;
const RECORDS_PER_BATCH: usize = 1024;

/// Sweeps all queues.
pub struct QueueSweeper {
    events: Events,
    deleted: u64,
    /// By the queue's generation.
    sightings: HashMap<u64, Sightings>,
}

/// The revisions of a queue's counter, oldest first, each with the monotonic time at which it was first read.
#[derive(Default)]
struct Sightings(VecDeque<(Revision, Duration)>);

impl Sightings {
    /// Adds a reading. Returns the newest revision that has been known for `age`.
    fn known_for(&mut self, age: Duration, read: Revision, now: Duration) -> Option<Revision> {
        if self.0.back().is_none_or(|(last, _)| *last != read) {
            self.0.push_back((read, now));
        }
        let is_old = |(_, seen_at): &&(Revision, Duration)| *seen_at + age <= now;
        while self.0.get(1).filter(is_old).is_some() {
            self.0.pop_front();
        }
        self.0.front().filter(is_old).map(|(revision, _)| *revision)
    }
}

impl QueueSweeper {
    /// For the queues of a cluster.
    pub fn new(events: Events) -> Self {
        Self { events, deleted: 0, sightings: HashMap::new() }
    }

    /// One queue that fails keeps no other from being swept.
    async fn sweep(&mut self) -> Result<(), EventError> {
        let mut outcome = Ok(());
        for queue in self.events.read_all::<EventQueue>(DROPPED_QUEUE, None).await? {
            outcome = outcome.and(self.purge(&queue).await.map_err(EventError::from));
        }
        let mut queues = self.events.queues(None).await?;
        // No client can receive on a standby, so its messages wait until it is the primary again.
        if !queues.is_empty() && tenancy::site::refusal(&*self.events.feeds.kv).await?.is_some() {
            queues.clear();
        }
        let mut former = std::mem::take(&mut self.sightings);
        for queue in queues {
            let mut sightings = former.remove(&queue.generation()).unwrap_or_default();
            outcome = outcome.and(self.sweep_queue(&queue, &mut sightings).await);
            self.sightings.insert(queue.generation(), sightings);
        }
        outcome
    }

    async fn purge(&self, queue: &EventQueue) -> Result<(), KvError> {
        let (feeds, mut rest) = (&self.events.feeds, Some(queue.all_records()));
        while let Some(range) = rest {
            let (page, mut batch) = (
                feeds.kv.scan(&range, RECORDS_PER_BATCH, Direction::Forward).await?,
                Batch::default(),
            );
            let read =
                page.entries.last().and_then(|last| range.ending_before(last.key.successor()));
            batch.writes.extend(read.map(Write::DeleteRange));
            rest = page.rest_of(&range, Direction::Forward);
            if rest.is_none() {
                batch.write(Write::Delete(queue.dropped_key()?));
            }
            feeds.commit(batch).await?;
        }
        Ok(())
    }

    async fn sweep_queue(
        &mut self,
        listed: &EventQueue,
        sightings: &mut Sightings,
    ) -> Result<(), EventError> {
        let feeds = &self.events.feeds;
        let counter = QueueReads::new(&*feeds.kv, listed).counter().await?;
        let Some(counter) = counter.filter(|counter| counter.messages > 0) else { return Ok(()) };
        let (queue, read) = match self.events.reread(listed).await {
            Ok((queue, read)) if queue.generation() == listed.generation() => (queue, read),
            Ok(_) | Err(EventError::NoQueue(_)) => return Ok(()),
            Err(error) => return Err(error),
        };
        self.return_stranded(&queue).await?;
        let age = Duration::from_secs(queue.settings.retention_s).min(SEEN_MAX);
        let now = feeds.runtime.clock.monotonic();
        let Some(last) = sightings.known_for(age, counter.revision, now) else { return Ok(()) };
        // A retention that is raised meanwhile stops the deletion.
        let unchanged = Guard::Revision(queue.record_key()?, read);
        let before = self.deleted;
        let outcome = self.expire(&queue, &unchanged, last).await;
        if self.deleted > before {
            tracing::warn!(
                tenant = %queue.tenant, queue = %queue.name, expired = self.deleted - before,
                "messages were deleted at the end of their retention"
            );
        }
        Ok(outcome?)
    }

    /// Makes the messages due that a clock has hidden while it was far ahead.
    async fn return_stranded(&self, queue: &EventQueue) -> Result<(), KvError> {
        let feeds = &self.events.feeds;
        loop {
            let now = feeds.runtime.clock.now().0;
            let mut reads = QueueReads::new(&*feeds.kv, queue);
            let first = DueEntry::first_at(now + IMPOSSIBLE_FUTURE_MS);
            let entries = reads.due_entries(first, u64::MAX - 1, RETURNS_PER_BATCH).await?;
            let mut edit = QueueEdit::new(queue);
            for mut found in reads.messages(&entries).await? {
                if found.message.due_ms >= first.due_ms {
                    edit.hide(&mut found, now);
                }
            }
            if edit.operations() == 0 || !feeds.commit(edit.finish_for_reader()).await? {
                return Ok(());
            }
        }
    }

    /// Deletes the expired messages that were stored up to the revision `last`. Messages lie in the order of their arrival,
    /// so this ends at the first page without an expired one.
    async fn expire(
        &mut self,
        queue: &EventQueue,
        unchanged: &Guard,
        last: Revision,
    ) -> Result<(), KvError> {
        let feeds = &self.events.feeds;
        let now = feeds.runtime.clock.certain().0;
        let limit = now.saturating_sub(queue.settings.retention_s * 1000);
        let end = queue.message_key(MessageNumber { revision: last.0 + 1, index: 0 });
        let Some(range) = queue.all_messages().ending_before(end) else { return Ok(()) };
        let mut messages = Cursor::live(&*feeds.kv, range).page_entries(MESSAGES_PER_PAGE);
        let mut kept = 0;
        while kept < MESSAGES_PER_PAGE {
            let mut edit = QueueEdit::new(queue);
            let mut expired = 0;
            while kept < MESSAGES_PER_PAGE && edit.operations() <= OPERATIONS_PER_BATCH {
                let Some(entry) = messages.next().await? else { break };
                // `undercroft check` reports a damaged message.
                let found = FoundMessage::new(&entry.key, entry.revision, &entry.value);
                let Ok(found) = found else { continue };
                let arrived_at_ms = found.message.arrived_at_ms();
                if arrived_at_ms < limit {
                    edit.remove(&found);
                    expired += 1;
                    kept = 0;
                } else if arrived_at_ms < now + IMPOSSIBLE_FUTURE_MS {
                    kept += 1;
                }
            }
            let mut batch = edit.finish_for_reader();
            batch.guard(unchanged.clone());
            // After a conflict, the next round goes on.
            if expired == 0 || !feeds.commit(batch).await? {
                break;
            }
            self.deleted += expired;
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Worker for QueueSweeper {
    fn name(&self) -> &'static str {
        "queues"
    }

    fn about(&self) -> &'static str {
        "Deletes the messages of queues at the end of their retention."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.sweep().await.map(|()| Progress::Idle(INTERVAL)).map_err(|error| error.to_string())
    }

    fn gauge(&self) -> Gauge {
        Gauge { done: self.deleted, round: None, unit: "messages" }
    }
}
