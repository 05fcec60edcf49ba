//! Adds the messages of clients and the events of buckets to a queue.

use std::borrow::Cow;

use kv::Guard;
use tenancy::metering::Growth;

use super::keys::{PreparedMessage, QueueEdit, QueueReads, StoredMessage};
use super::record::{EventQueue, MessageSenders};
use super::sealing::MessageContent;
use super::{BATCH_MAX_BYTES, BATCH_MAX_MESSAGES};
use crate::error::EventError;
use crate::handle::Events;
use crate::message;

/// A client cannot fill a queue beyond this number.
pub(super) const MESSAGES_MAX: i64 = 1_000_000;
/// Further events wait in their buckets' feeds, where they take less room.
pub(super) const EVENTS_MAX: i64 = 100_000;

/// A message of a client.
#[derive(Clone, Debug)]
pub struct NewMessage {
    /// What its reader gets.
    pub content: MessageContent,
    /// The time for which it is hidden; by default that of the queue.
    pub delay_s: Option<u64>,
}

impl Events {
    /// Stores all `messages` in one commit, or none. Returns their ids.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn send(
        &self,
        queue: &EventQueue,
        messages: &[NewMessage],
    ) -> Result<Vec<String>, EventError> {
        let size_bytes: u64 = messages.iter().map(|it| it.content.size_bytes()).sum();
        if messages.len() > BATCH_MAX_MESSAGES || size_bytes > BATCH_MAX_BYTES {
            return Err(EventError::invalid("one call sends at most 10 messages and 1 MiB"));
        }
        self.require_format_4("SendMessage").await?;
        if messages.iter().any(|it| it.content.group_id.is_some()) {
            self.require_format_5("MessageGroupId").await?;
        }
        let key = self.key_of(queue, MessageSenders::Clients).await?;
        let entropy = &*self.feeds.runtime.entropy;
        let mut prepared = Vec::new();
        for NewMessage { content, delay_s } in messages {
            let id = message::uuid(entropy.u128());
            let message = self.new_record(id, delay_s.unwrap_or(queue.settings.delay_s));
            prepared.push(key.seal(message, content, entropy));
        }

        let growth = Growth { bytes: counted_bytes(&prepared), objects: 0 };
        let quota = self.queue_state.quota.get();
        if let Some(quota) = quota {
            quota.take(queue.tenant, growth)?;
        }
        let appended = self.append(queue, &prepared, MESSAGES_MAX).await;
        // After an error of the store the messages may exist, so their bytes stay taken.
        if let Some(quota) = quota
            && appended.as_ref().is_err_and(|error| !matches!(error, EventError::Kv(_)))
        {
            quota.give_back(queue.tenant, growth);
        }
        appended?;
        Ok(prepared.into_iter().map(|it| it.message.id).collect())
    }

    /// Stores an event of `bucket`, which belongs to the queue's tenant. Neither a quota nor the queue's limit on the size
    /// of messages refuses it.
    #[runtime::boxed]
    pub(crate) async fn enqueue_event(
        &self,
        queue: &EventQueue,
        bucket: &str,
        id: String,
        content: MessageContent,
    ) -> Result<(), EventError> {
        // The caller keeps `queue` for many events, but a new policy holds at once.
        let (queue, _) = self.reread(queue).await?;
        self.require_events_admitted(&queue, bucket).await?;
        let message = self.new_record(id, queue.settings.delay_s);
        let prepared = if self.is_format_4().await? {
            let key = self.key_of(&queue, MessageSenders::Buckets).await?;
            key.seal(message, &content, &*self.feeds.runtime.entropy)
        } else {
            let message = StoredMessage { plain_body: content.body, ..message };
            PreparedMessage { message, parts: Vec::new() }
        };
        self.append(&queue, &[prepared], EVENTS_MAX).await
    }

    /// Queues AWS's `s3:TestEvent`.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn send_test(
        &self,
        queue: &EventQueue,
        bucket: &str,
        request: u64,
    ) -> Result<(), EventError> {
        let runtime = &self.feeds.runtime;
        let body = message::test_event(bucket, runtime.clock.now(), request);
        let id = message::uuid(runtime.entropy.u128());
        self.enqueue_event(queue, bucket, id, MessageContent::of_event(body)).await
    }

    pub(super) fn new_record(&self, id: String, delay_s: u64) -> StoredMessage {
        let sent_at_ms = self.feeds.runtime.clock.now().0;
        let due_ms = if delay_s > 0 { sent_at_ms + delay_s * 1000 } else { 0 };
        StoredMessage { id, sent_at_ms, due_ms, ..StoredMessage::default() }
    }

    /// Commits without a read: the guards alone keep the queue within its limits.
    async fn append(
        &self,
        queue: &EventQueue,
        messages: &[PreparedMessage],
        messages_max: i64,
    ) -> Result<(), EventError> {
        let room_bytes = super::room::room_bytes(messages.len() as u64, counted_bytes(messages));
        self.require_room(queue.tenant, room_bytes).await?;
        let limit = self.queue_limit();
        let bytes_max = limit.0.try_into().unwrap_or(i64::MAX);
        let mut queue = Cow::Borrowed(queue);
        // Only a purge leads to another round.
        loop {
            let mut edit = QueueEdit::new(&queue);
            messages.iter().for_each(|message| edit.add(message));
            let mut batch = edit.finish();
            batch.guard(Guard::AtMost(queue.count_key(), messages_max));
            batch.guard(Guard::AtMost(queue.bytes_key(), bytes_max));
            if self.feeds.commit(batch).await? {
                self.queue_state.rooms.count_growth(queue.tenant, room_bytes);
                self.queue_state.readers.wake(&queue);
                return Ok(());
            }
            if QueueReads::new(&*self.feeds.kv, &queue).counter().await?.is_some() {
                let name = queue.name.clone();
                return Err(EventError::QueueFull { name, messages_max, limit });
            }
            queue = Cow::Owned(self.after_purge(&queue).await?);
        }
    }
}

fn counted_bytes(messages: &[PreparedMessage]) -> u64 {
    messages.iter().map(|it| u64::from(it.message.counted_bytes)).sum()
}
