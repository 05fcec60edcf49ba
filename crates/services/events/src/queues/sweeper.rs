//! The worker `queues`: deletes expired messages, and what purged and deleted queues have left.
//!
//! [`Sightings`] decides which messages are old enough. After a restore none expires until the operator has reconciled:
//! their readers had no chance to take them, and their retention may have been raised since the backup.

use std::collections::HashMap;
use std::time::Duration;

use kv::control::DROPPED_QUEUE;
use kv::{Batch, Cursor, Direction, Guard, KvError, Write};
use object_records::Record as _;
use object_records::hold::{self, Orphans, Switch};
use runtime::{Gauge, Progress, Worker};
use types::limits;

use super::keys::{DueEntry, FoundMessage, MessageNumber, QueueEdit, QueueReads};
use super::record::EventQueue;
use super::sightings::{ExpiryBound, Sightings};
use crate::error::EventError;
use crate::handle::Events;

const INTERVAL: Duration = Duration::from_secs(30);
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
    /// By the queue's generation. `None` until the queues were listed once.
    sightings: Option<HashMap<u64, Sightings>>,
}

/// Whether a sweep deletes the messages whose retention has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ExpiryState {
    Running,
    HeldAfterRestore,
}

impl Events {
    /// Whether the metadata was restored, and no operator has run `meta reconcile` since. A switch that cannot be decoded
    /// counts as such.
    pub(super) async fn awaits_reconcile(&self) -> Result<bool, KvError> {
        let found = self.feeds.kv.get(&hold::switch_key()).await?;
        let switch = found.map(|found| Switch::decode(&found.value));
        Ok(!matches!(switch, None | Some(Ok(Switch { orphans: Orphans::On, .. }))))
    }
}

impl QueueSweeper {
    /// For the queues of a cluster.
    pub fn new(events: Events) -> Self {
        Self { events, deleted: 0, sightings: None }
    }

    /// One queue that fails keeps no other from being swept.
    async fn sweep(&mut self) -> Result<(), EventError> {
        let mut outcome = self.events.forget_moves().await;
        for queue in self.events.read_all::<EventQueue>(DROPPED_QUEUE, None).await? {
            outcome = outcome.and(self.purge(&queue).await.map_err(EventError::from));
        }
        let mut queues = self.events.queues(None).await?;
        // No client can receive on a standby, so its messages wait until it is the primary again.
        if !queues.is_empty() && tenancy::site::refusal(&*self.events.feeds.kv).await?.is_some() {
            queues.clear();
        }
        let expiry = self.expiry_state().await?;
        let mut former = self.sightings.take();
        let mut present = HashMap::new();
        for queue in queues {
            let mut sightings = match &mut former {
                Some(former) => former.remove(&queue.generation()).unwrap_or_default(),
                None => Sightings::of_older_queue(),
            };
            outcome = outcome.and(self.sweep_queue(&queue, &mut sightings, expiry).await);
            present.insert(queue.generation(), sightings);
        }
        self.sightings = Some(present);
        outcome
    }

    async fn expiry_state(&self) -> Result<ExpiryState, KvError> {
        Ok(match self.events.awaits_reconcile().await? {
            true => ExpiryState::HeldAfterRestore,
            false => ExpiryState::Running,
        })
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
        expiry: ExpiryState,
    ) -> Result<(), EventError> {
        let feeds = &self.events.feeds;
        let counter = QueueReads::new(&*feeds.kv, listed).counter().await?;
        let Some(counter) = counter else { return Ok(()) };
        // The time is read after the counter, so no message counts as older than it is.
        let now = feeds.runtime.clock.monotonic();
        sightings.note(counter.revision, now, Duration::from_secs(listed.settings.retention_s));
        if counter.messages == 0 {
            return Ok(());
        }
        let (queue, read) = match self.events.reread(listed).await {
            Ok((queue, read)) if queue.generation() == listed.generation() => (queue, read),
            Ok(_) | Err(EventError::NoQueue(_)) => return Ok(()),
            Err(error) => return Err(error),
        };
        self.return_stranded(&queue).await?;
        let bound = sightings.bound(now, Duration::from_secs(queue.settings.retention_s));
        let Some(bound) = bound.filter(|_| expiry == ExpiryState::Running) else { return Ok(()) };
        // A retention that is raised meanwhile stops the deletion.
        let unchanged = Guard::Revision(queue.record_key()?, read);
        let before = self.deleted;
        let outcome = self.expire(&queue, &unchanged, bound).await;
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

    /// Deletes the messages within `bound`. Messages lie in the order of their arrival, so this ends at the first page
    /// without an expired one.
    async fn expire(
        &mut self,
        queue: &EventQueue,
        unchanged: &Guard,
        bound: ExpiryBound,
    ) -> Result<(), KvError> {
        let feeds = &self.events.feeds;
        let now = feeds.runtime.clock.certain().0;
        let limit = now.saturating_sub(bound.stamped_age.as_secs() * 1000);
        let end = queue.message_key(MessageNumber { revision: bound.last.0 + 1, index: 0 });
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
