//! The worker `queues`: deletes expired messages, and those of deleted queues.

use std::time::Duration;

use kv::control::DROPPED_QUEUE;
use kv::{Batch, Direction, KvError, Write};
use runtime::{Gauge, Progress, Worker};
use types::limits;

use super::EventQueue;
use super::keys::{FoundMessage, number_in};
use crate::handle::Events;

const INTERVAL: Duration = Duration::from_secs(30);
/// Each takes four operations.
const MESSAGES_PER_BATCH: usize = (limits::SMALL_BATCH_MAX_OPS - 3) / 4;
const RECORDS_PER_BATCH: usize = 1024;

/// Sweeps all queues.
pub struct QueueSweeper {
    events: Events,
    deleted: u64,
}

impl QueueSweeper {
    /// For the queues of a cluster.
    pub fn new(events: Events) -> Self {
        Self { events, deleted: 0 }
    }

    async fn sweep(&mut self) -> Result<(), KvError> {
        for queue in self.events.read_all::<EventQueue>(DROPPED_QUEUE, None).await? {
            self.purge(&queue).await?;
        }
        for queue in self.events.queues(None).await? {
            self.expire(&queue).await?;
        }
        Ok(())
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

    async fn expire(&mut self, queue: &EventQueue) -> Result<(), KvError> {
        let (feeds, mut rest) = (&self.events.feeds, Some(queue.all_messages()));
        let limit = feeds.runtime.clock.now().0.saturating_sub(queue.settings.retention_s * 1000);
        while let Some(range) = rest.take() {
            let page = feeds.kv.scan(&range, MESSAGES_PER_BATCH, Direction::Forward).await?;
            let (mut batch, mut expired) = (queue.batch_for_readers(), 0);
            for entry in &page.entries {
                let found = FoundMessage::new(number_in(&entry.key), entry.revision, &entry.value)?;
                if found.message.sent_at_ms < limit {
                    queue.remove(&mut batch, &found);
                    expired += 1;
                }
            }
            if expired > 0 && feeds.commit(batch).await? {
                self.deleted += expired;
                rest = page.rest_of(&range, Direction::Forward);
            }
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
