//! Adds, receives and deletes the messages of a queue. Each change guards the message, so any machine may serve it.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kv::{Batch, Direction, Guard, Key, KeyRange, KvError, Step, decode_counter, transact};
use types::UnixMillis;

use super::EventQueue;
use super::keys::{FoundMessage, StoredMessage, number_in};
use crate::error::EventError;
use crate::handle::Events;
use crate::message;

/// Further events wait in their buckets' feeds.
const MESSAGES_MAX: i64 = 100_000;
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// A message that another machine has made due earlier is found after at most this time.
const HINT_LIFE: Duration = Duration::from_secs(5);
/// The search for returned messages begins this long before the last search.
const HINT_SLACK_MS: u64 = 2000;
const READERS_MAX: usize = 4096;

/// A received message.
#[derive(Clone, Debug)]
pub struct QueuedMessage {
    /// A UUID. An event that is queued twice has the same.
    pub id: String,
    /// The event.
    pub body: String,
    /// The handle for its deletion.
    pub receipt: MessageReceipt,
    /// The time at which it was queued.
    pub sent_at: UnixMillis,
    /// The time of its first receipt.
    pub first_received_at: UnixMillis,
}

/// Names one receipt of one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageReceipt {
    queue: u64,
    number: u64,
    /// The number of receipts up to this one.
    pub count: u32,
}

/// This machine's readers, by the queue's id.
#[derive(Default)]
pub(crate) struct QueueReaders(parking_lot::Mutex<HashMap<u64, Arc<QueueReader>>>);

#[derive(Default)]
struct QueueReader {
    /// Only one of the waiting clients polls.
    polling: tokio::sync::Mutex<()>,
    /// Receives take turns, or they would conflict over the first messages.
    hints: tokio::sync::Mutex<SearchHints>,
}

/// Deleted records slow a scan until a merge removes them, so a search begins where the last one found its first message.
#[derive(Default)]
struct SearchHints {
    first_number: u64,
    first_due_ms: u64,
    /// On the monotonic clock.
    due_hint_until: Duration,
}

impl fmt::Display for MessageReceipt {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:016x}{:016x}{:08x}", self.queue, self.number, self.count)
    }
}

impl EventQueue {
    /// Reads a receipt of this queue.
    pub fn parse_receipt(&self, text: &str) -> Option<MessageReceipt> {
        let hex = |range| u64::from_str_radix(text.get(range)?, 16).ok();
        let receipt =
            MessageReceipt { queue: self.id, number: hex(16..32)?, count: hex(32..40)? as u32 };
        (receipt.to_string() == text).then_some(receipt)
    }
}

impl QueueReaders {
    fn of(&self, queue: &EventQueue) -> Arc<QueueReader> {
        let mut readers = self.0.lock();
        if readers.len() >= READERS_MAX {
            readers.retain(|_, reader| Arc::strong_count(reader) > 1);
        }
        readers.entry(queue.id).or_default().clone()
    }
}

impl Events {
    pub(crate) async fn enqueue(
        &self,
        queue: &EventQueue,
        id: String,
        body: String,
    ) -> Result<(), EventError> {
        let sent_at_ms = self.feeds.runtime.clock.now().0;
        let mut batch = Batch::default();
        batch
            .guard(Guard::Exists(queue.count_key()))
            .guard(Guard::AtMost(queue.count_key(), MESSAGES_MAX));
        queue.add(&mut batch, &StoredMessage { id, body, sent_at_ms, ..StoredMessage::default() });
        if self.feeds.commit(batch).await? {
            return Ok(());
        }
        self.count_of(queue).await?;
        let name = &queue.name;
        Err(EventError::invalid(format!(
            "the queue {name} is full: receive and delete its {MESSAGES_MAX} messages"
        )))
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
        self.enqueue(queue, message::uuid(runtime.entropy.u128()), body).await
    }

    /// The numbers of visible and of hidden messages.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn queue_length(&self, queue: &EventQueue) -> Result<(u64, u64), EventError> {
        let (now, mut hidden) = (self.feeds.runtime.clock.now().0, 0);
        if let Some(range) = queue.all_records().starting_at(queue.due_key(now + 1, 0)) {
            let mut visit = |_: &[u8], _: &[u8], _| {
                hidden += 1;
                Step::Next
            };
            self.feeds.kv.snapshot().await?.visit(&range, &mut visit).await?;
        }
        Ok((self.count_of(queue).await?.saturating_sub(hidden), hidden))
    }

    async fn count_of(&self, queue: &EventQueue) -> Result<u64, EventError> {
        let found = self.feeds.kv.get(&queue.count_key()).await?;
        let found = found.ok_or_else(|| EventError::NoQueue(queue.name.clone()))?;
        Ok(decode_counter(&found.value).unwrap_or_default().try_into().unwrap_or_default())
    }

    /// Takes at most `max` messages and hides them for `visibility_s`. Without any, it waits for one until `give_up`.
    ///
    /// # Errors
    /// [`EventError`].
    pub async fn receive(
        &self,
        queue: &EventQueue,
        max: usize,
        visibility_s: u64,
        give_up: impl Future<Output = ()>,
    ) -> Result<Vec<QueuedMessage>, EventError> {
        let (reader, mut give_up) = (self.readers.of(queue), std::pin::pin!(give_up));
        let mut turn = None;
        loop {
            // A receive is never abandoned halfway: its messages would stay hidden.
            let taken =
                transact(&self.feeds.runtime, || self.take(queue, &reader, max, visibility_s))
                    .await?;
            if !taken.is_empty() {
                return Ok(taken);
            }
            tokio::select! {
                biased;
                () = &mut give_up => return Ok(taken),
                guard = reader.polling.lock(), if turn.is_none() => turn = Some(guard),
                () = self.feeds.runtime.clock.sleep(POLL_INTERVAL), if turn.is_some() => {}
            }
        }
    }

    /// `None` after a conflict.
    async fn take(
        &self,
        queue: &EventQueue,
        reader: &QueueReader,
        max: usize,
        visibility_s: u64,
    ) -> Result<Option<Vec<QueuedMessage>>, EventError> {
        if self.count_of(queue).await? == 0 {
            return Ok(Some(Vec::new()));
        }
        let mut hints = reader.hints.lock().await;
        let now = self.feeds.runtime.clock.now().0;
        let numbers = self.find_due(queue, &mut hints, now, max).await?;
        let (mut batch, mut taken) = (queue.batch_for_readers(), Vec::new());
        for mut found in self.read_messages(queue, &numbers).await?.into_iter().flatten() {
            if found.message.due_ms > now {
                continue;
            }
            found.message.receipts = found.message.receipts.saturating_add(1);
            if found.message.receipts == 1 {
                found.message.first_received_at_ms = now;
            }
            queue.hide(&mut batch, &mut found, now + visibility_s * 1000);
            let StoredMessage { id, body, sent_at_ms, receipts, first_received_at_ms, .. } =
                found.message;
            let receipt = MessageReceipt { queue: queue.id, number: found.number, count: receipts };
            let (sent_at, first_received_at) =
                (UnixMillis(sent_at_ms), UnixMillis(first_received_at_ms));
            taken.push(QueuedMessage { id, body, receipt, sent_at, first_received_at });
        }
        let is_done = numbers.is_empty() || (!taken.is_empty() && self.feeds.commit(batch).await?);
        Ok(is_done.then_some(taken))
    }

    /// The numbers of messages that have returned, then of new ones.
    async fn find_due(
        &self,
        queue: &EventQueue,
        hints: &mut SearchHints,
        now: u64,
        max: usize,
    ) -> Result<Vec<u64>, KvError> {
        let elapsed = self.feeds.runtime.clock.monotonic();
        if elapsed >= hints.due_hint_until {
            (hints.first_due_ms, hints.due_hint_until) = (1, elapsed + HINT_LIFE);
        }
        let returned = self
            .numbers(queue.due_key(hints.first_due_ms, 0), queue.due_key(now + 1, 0), max)
            .await?;
        if returned.is_empty() {
            hints.first_due_ms = now.saturating_sub(HINT_SLACK_MS).max(1);
        }
        let new =
            self.numbers(queue.due_key(0, hints.first_number), queue.due_key(1, 0), max).await?;
        hints.first_number = new.first().copied().unwrap_or(hints.first_number);
        Ok(returned.into_iter().chain(new).take(max).collect())
    }

    async fn numbers(&self, start: Key, end: Key, max: usize) -> Result<Vec<u64>, KvError> {
        let Some(range) = KeyRange::new(start, end) else { return Ok(Vec::new()) };
        let page = self.feeds.kv.scan(&range, max, Direction::Forward).await?;
        Ok(page.entries.iter().map(|entry| number_in(&entry.key)).collect())
    }

    async fn read_messages(
        &self,
        queue: &EventQueue,
        numbers: &[u64],
    ) -> Result<Vec<Option<FoundMessage>>, KvError> {
        if numbers.is_empty() {
            return Ok(Vec::new());
        }
        let keys = Vec::from_iter(numbers.iter().map(|number| queue.message_key(*number)));
        let found = self.feeds.kv.multi_get(&keys).await?.into_iter().zip(numbers);
        found
            .map(|(it, number)| {
                it.map(|it| FoundMessage::new(*number, it.revision, &it.value)).transpose()
            })
            .collect()
    }

    /// Deletes a message by any of its receipts. One that is gone is no error.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn delete_message(
        &self,
        queue: &EventQueue,
        receipt: MessageReceipt,
    ) -> Result<(), EventError> {
        transact(&self.feeds.runtime, || async {
            let found = self.read_messages(queue, &[receipt.number]).await?.pop().flatten();
            let Some(found) = found.filter(|it| it.message.receipts > 0) else {
                return Ok(Some(()));
            };
            let mut batch = queue.batch_for_readers();
            queue.remove(&mut batch, &found);
            self.commit_to(queue, batch).await
        })
        .await
    }

    /// Lets a hidden message return in `visibility_s` from now.
    ///
    /// # Errors
    /// [`EventError::StaleReceipt`], or another [`EventError`].
    #[runtime::boxed]
    pub async fn change_visibility(
        &self,
        queue: &EventQueue,
        receipt: MessageReceipt,
        visibility_s: u64,
    ) -> Result<(), EventError> {
        transact(&self.feeds.runtime, || async {
            let now = self.feeds.runtime.clock.now().0;
            let found = self.read_messages(queue, &[receipt.number]).await?.pop().flatten();
            let found =
                found.filter(|it| it.message.receipts == receipt.count && it.message.due_ms > now);
            let mut batch = queue.batch_for_readers();
            queue.hide(
                &mut batch,
                &mut found.ok_or(EventError::StaleReceipt)?,
                now + visibility_s * 1000,
            );
            self.commit_to(queue, batch).await
        })
        .await
    }

    /// `None` after a conflict over a message.
    async fn commit_to(&self, queue: &EventQueue, batch: Batch) -> Result<Option<()>, EventError> {
        if self.feeds.commit(batch).await? {
            Ok(Some(()))
        } else {
            self.count_of(queue).await.map(|_| None)
        }
    }
}
