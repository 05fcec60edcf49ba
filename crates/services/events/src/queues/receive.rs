//! Hands out the messages that are due, and moves dead letters.

use kv::{Attempt, Batch, KvError, Step, Versioned, Write, transact_with};
use types::UnixMillis;

use super::keys::{
    DELAYED, DueEntry, FoundMessage, MessageNumber, MessageOrigin, QueueEdit, QueueReads,
    StoredMessage,
};
use super::receipts::MessageReceipt;
use super::record::EventQueue;
use super::sealing::{MessageContent, OpenedMessage};
use super::search::{MessageClaim, SearchOrder};
use super::{BATCH_MAX_BYTES, BATCH_MAX_MESSAGES};
use crate::error::EventError;
use crate::handle::Events;

/// A receive that finds only dead letters tries this many commits before it answers that there is nothing.
const ROUNDS_MAX: usize = 16;
const DAMAGED_HIDDEN_MS: u64 = 3_600_000;
/// [`QueueLength`] counts further hidden messages as visible.
const HIDDEN_COUNTED_MAX: u64 = 200_000;

/// The wishes of one receive.
#[derive(Clone, Copy, Debug)]
pub struct ReceiveOptions {
    /// The most messages, from 1 to [`BATCH_MAX_MESSAGES`].
    pub max: usize,
    /// The time for which they are hidden.
    pub visibility_s: u64,
}

/// A received message.
#[derive(Clone, Debug)]
pub struct QueuedMessage {
    /// A UUID. An event that is queued twice has the same, and a dead letter keeps its own.
    pub id: String,
    /// What was sent.
    pub content: MessageContent,
    /// The handle for its deletion.
    pub receipt: MessageReceipt,
    /// The time at which it was sent.
    pub sent_at: UnixMillis,
    /// The time of its first receipt.
    pub first_received_at: UnixMillis,
    /// The name of the queue that a dead letter came from.
    pub source_queue: Option<String>,
}

/// The messages of a queue, by their state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueLength {
    /// Those that a receive can get.
    pub visible: u64,
    /// Those that were received and are still hidden.
    pub in_flight: u64,
    /// Those whose delay has not ended.
    pub delayed: u64,
}

/// Where an attempt gets its messages.
enum MessageSource {
    Claimed(MessageClaim),
    Search(SearchOrder),
}

impl Events {
    /// Takes messages that are due and hides them, without waiting for any. It tries those of `claim` first.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn receive(
        &self,
        queue: &EventQueue,
        options: ReceiveOptions,
        claim: Option<MessageClaim>,
    ) -> Result<Vec<QueuedMessage>, EventError> {
        let mut claim = claim.filter(|claim| claim.generation == queue.generation());
        for _ in 0..ROUNDS_MAX {
            let source = match claim.take() {
                Some(claim) => MessageSource::Claimed(claim),
                None => MessageSource::Search(SearchOrder::Oldest),
            };
            let attempt = |source| self.take(queue, options, source);
            match transact_with(&self.feeds.runtime, source, attempt).await? {
                None => break,
                Some(taken) if taken.is_empty() => {}
                Some(taken) => return Ok(taken),
            }
        }
        Ok(Vec::new())
    }

    /// One attempt. Its result is `None` if no message is due, and empty if all that it found were dead or damaged.
    async fn take(
        &self,
        queue: &EventQueue,
        options: ReceiveOptions,
        source: MessageSource,
    ) -> Result<Attempt<Option<Vec<QueuedMessage>>, MessageSource>, EventError> {
        let runtime = &self.feeds.runtime;
        let mut reads = QueueReads::new(&*self.feeds.kv, queue);
        let claim = match source {
            MessageSource::Claimed(claim) => claim,
            MessageSource::Search(order) => {
                let Some(counter) = reads.counter().await? else {
                    return self.after_purge(queue).await.map(|_| Attempt::Done(None));
                };
                if counter.messages == 0 {
                    return Ok(Attempt::Done(None));
                }
                let reader = self.queue_state.readers.of(queue);
                let max = options.max.min(BATCH_MAX_MESSAGES);
                reader.claim(&mut reads, runtime, max, order).await?
            }
        };
        if claim.entries.is_empty() {
            return Ok(Attempt::Done(None));
        }
        let opened = self.open_due(&mut reads, &claim.entries).await?;
        if opened.is_empty() {
            self.skip_broken(&mut reads, &claim.entries).await?;
            return Ok(Attempt::Retry(MessageSource::Search(SearchOrder::Spread)));
        }
        let due_ms = runtime.clock.now().0 + options.visibility_s * 1000;
        let Some(taken) = self.hide_or_move(queue, opened, due_ms).await? else {
            return Ok(Attempt::Retry(MessageSource::Search(SearchOrder::Spread)));
        };
        claim.reader.note_due_time(due_ms);
        self.queue_state.waiting.note_receipt(runtime.clock.monotonic());
        Ok(Attempt::Done(Some(taken)))
    }

    /// Reads those of the messages that are still due, as far as they fit one reply and one batch.
    async fn open_due(
        &self,
        reads: &mut QueueReads<'_>,
        entries: &[DueEntry],
    ) -> Result<Vec<OpenedMessage>, EventError> {
        let queue = reads.queue;
        let now = self.feeds.runtime.clock.now().0;
        let mut due = Vec::new();
        let mut total_bytes = 0;
        for found in reads.messages(entries).await? {
            if found.message.due_ms > now {
                continue;
            }
            total_bytes += found.message.size_bytes();
            if total_bytes > BATCH_MAX_BYTES && !due.is_empty() {
                break;
            }
            due.push(found);
        }
        let part_keys = Vec::from_iter(due.iter().flat_map(|found| queue.part_keys(found)));
        let parts = reads.get(&part_keys).await?;
        self.open_messages(queue, due, parts).await
    }

    /// Takes the entries whose messages are missing or cannot be decoded out of the order of receipt, where they would
    /// block the others. Usually there are none, and another reader was faster.
    async fn skip_broken(
        &self,
        reads: &mut QueueReads<'_>,
        entries: &[DueEntry],
    ) -> Result<(), KvError> {
        let queue = reads.queue;
        let keys_of =
            |it: &DueEntry| [queue.due_key(it.due_ms, it.number), queue.message_key(it.number)];
        let keys = Vec::from_iter(entries.iter().flat_map(keys_of));
        // One read has both records at one revision.
        let found = reads.get(&keys).await?;
        let mut batch = Batch::default();
        for (keys, found) in keys.chunks(2).zip(found.chunks(2)) {
            let ([due_key, message_key], [Some(_), message]) = (keys, found) else { continue };
            let decodes =
                |it: &Versioned| FoundMessage::new(message_key, it.revision, &it.value).is_ok();
            if !message.as_ref().is_some_and(decodes) {
                batch.write(Write::Delete(due_key.clone()));
            }
        }
        if !batch.writes.is_empty() {
            report_damage(queue, batch.writes.len());
            self.feeds.commit(batch).await?;
        }
        Ok(())
    }

    /// In one commit, moves the dead letters and hides the other messages until `due_ms`. Returns those for the reader, or
    /// `None` if another reader was faster.
    async fn hide_or_move(
        &self,
        queue: &EventQueue,
        opened: Vec<OpenedMessage>,
        due_ms: u64,
    ) -> Result<Option<Vec<QueuedMessage>>, EventError> {
        let runtime = &self.feeds.runtime;
        let now = runtime.clock.now().0;
        // Without a queue that takes it, a dead letter stays and is received again.
        let target = match opened.iter().any(|it| is_dead(queue, &it.found.message)) {
            true => self.dead_letter_queue(queue).await?,
            false => None,
        };
        let mut arrivals = match &target {
            Some(target) => {
                Some((QueueEdit::new(target), self.key_of(target, queue.senders).await?))
            }
            None => None,
        };
        let mut edit = QueueEdit::new(queue);
        let mut taken = Vec::new();
        let mut damaged = 0;
        for OpenedMessage { mut found, content } in opened {
            match (content, &mut arrivals) {
                (Some(content), Some((arrivals, key))) if is_dead(queue, &found.message) => {
                    let moved = dead_letter(queue, &found.message, now);
                    arrivals.add(&key.seal(moved, &content, &*runtime.entropy));
                    edit.remove(&found);
                }
                (Some(content), _) => {
                    if found.message.receipts == 0 {
                        found.message.first_received_at_ms = now;
                    }
                    found.message.receipts = found.message.receipts.saturating_add(1);
                    edit.hide(&mut found, due_ms);
                    taken.push(received(queue, found, content));
                }
                // A damaged message must not block those behind it. It is kept until its retention ends.
                (None, _) => {
                    edit.hide(&mut found, now + DAMAGED_HIDDEN_MS);
                    damaged += 1;
                }
            }
        }
        // A move ignores the target's limits: it adds nothing to the tenant's queues together.
        let batch = match arrivals {
            Some((arrivals, _)) => edit.finish_with_arrivals(arrivals),
            None => edit.finish_for_reader(),
        };
        if !self.feeds.commit(batch).await? {
            return Ok(None);
        }
        if let Some(target) = &target {
            self.queue_state.readers.wake(target);
        }
        if damaged > 0 {
            report_damage(queue, damaged);
        }
        Ok(Some(taken))
    }

    /// Counts the messages of a queue.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn queue_length(&self, queue: &EventQueue) -> Result<QueueLength, KvError> {
        let now = self.feeds.runtime.clock.now().0;
        let snapshot = self.feeds.kv.snapshot().await?;
        let messages = super::keys::counted(snapshot.get(&queue.count_key()).await?.as_ref());
        let mut length = QueueLength::default();
        let first_hidden = queue.due_key(now + 1, MessageNumber::default());
        let hidden = queue.all_due_times().starting_at(first_hidden);
        if let Some(range) = hidden.filter(|_| messages > 0) {
            let counted_max = messages.min(HIDDEN_COUNTED_MAX);
            let mut visit = |_: &[u8], value: &[u8], _| {
                if value == DELAYED {
                    length.delayed += 1;
                } else {
                    length.in_flight += 1;
                }
                if length.delayed + length.in_flight < counted_max {
                    Step::Next
                } else {
                    Step::Stop
                }
            };
            snapshot.visit(&range, &mut visit).await?;
        }
        length.visible = messages.saturating_sub(length.delayed + length.in_flight);
        Ok(length)
    }
}

fn report_damage(queue: &EventQueue, damaged: usize) {
    tracing::error!(
        tenant = %queue.tenant, queue = %queue.name, damaged,
        "messages cannot be read and were skipped: run `undercroft check`"
    );
}

fn is_dead(queue: &EventQueue, message: &StoredMessage) -> bool {
    let redrive = queue.settings.redrive.as_ref();
    redrive.is_some_and(|redrive| message.receipts_here() >= redrive.receipts_max)
}

/// The record, without content, that `message` has after its move out of `source`.
fn dead_letter(source: &EventQueue, message: &StoredMessage, now_ms: u64) -> StoredMessage {
    StoredMessage {
        id: message.id.clone(),
        sent_at_ms: message.sent_at_ms,
        receipts: message.receipts,
        first_received_at_ms: message.first_received_at_ms,
        origin: Some(MessageOrigin {
            queue: source.name.to_string(),
            moved_at_ms: now_ms,
            receipts: message.receipts,
        }),
        ..StoredMessage::default()
    }
}

fn received(queue: &EventQueue, found: FoundMessage, content: MessageContent) -> QueuedMessage {
    let FoundMessage { number, message, .. } = found;
    QueuedMessage {
        id: message.id,
        content,
        receipt: MessageReceipt { queue: queue.id, number, count: message.receipts },
        sent_at: UnixMillis(message.sent_at_ms),
        first_received_at: UnixMillis(message.first_received_at_ms),
        source_queue: message.origin.map(|origin| origin.queue),
    }
}
