//! The records of a queue's messages. They lie under the token of the queue's id, behind [`Kind::Queue`] and the queue's
//! generation:
//!
//! | rest of the key | value |
//! |---|---|
//! | `0` | a counter of the messages; it exists as long as the generation, and each change of a message raises its revision |
//! | `1`, number (9) | a version byte and a [`StoredMessage`] |
//! | `2`, due time in milliseconds (8), number (9) | the order of receipt: nothing, or `1` during a delay |
//! | `3` | a counter of the bytes of sealed messages |
//! | `4`, number (9), part (1) | a part of a long sealed message, which a receipt then does not rewrite |
//!
//! A message's number is the revision that stored it, and its index in that batch. A new message without a delay is due
//! at 0, so no clock can hide it.

use bytes::Bytes;
use kv::{
    Batch, Direction, Guard, Key, KeyRange, Kv, KvError, ReadFloor, Versioned, Write,
    decode_counter,
};
use object_records::Kind;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use types::{Revision, Token};

use super::record::EventQueue;

const PLAIN_VERSION: u8 = 1;
const SEALED_VERSION: u8 = 2;
const COUNT: u8 = 0;
const MESSAGES: u8 = 1;
const DUE: u8 = 2;
const BYTES: u8 = 3;
const PARTS: u8 = 4;
/// The value of a due time that ends a delay.
pub(super) const DELAYED: &[u8] = &[1];

/// Identifies a message within its queue, and orders the messages by their arrival.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct MessageNumber {
    pub(super) revision: u64,
    pub(super) index: u8,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredMessage {
    #[prost(string, tag = "1")]
    pub(super) id: String,
    /// The event of a message of format 3. The fields from 7 on are those of format 4.
    #[prost(string, tag = "2")]
    pub(super) plain_body: String,
    #[prost(uint64, tag = "3")]
    pub(super) sent_at_ms: u64,
    #[prost(uint64, tag = "4")]
    pub(super) due_ms: u64,
    #[prost(uint32, tag = "5")]
    pub(super) receipts: u32,
    #[prost(uint64, tag = "6")]
    pub(super) first_received_at_ms: u64,
    /// The sealed content, unless it lies in parts.
    #[prost(bytes = "bytes", tag = "7")]
    pub(super) sealed: Bytes,
    #[prost(uint32, tag = "8")]
    pub(super) parts: u32,
    /// Its share in the counter of bytes.
    #[prost(uint32, tag = "9")]
    pub(super) counted_bytes: u32,
    /// Set for a dead letter.
    #[prost(message, optional, tag = "10")]
    pub(super) origin: Option<MessageOrigin>,
}

/// The last move of a dead letter.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct MessageOrigin {
    #[prost(string, tag = "1")]
    pub(super) queue: String,
    #[prost(uint64, tag = "2")]
    pub(super) moved_at_ms: u64,
    #[prost(uint32, tag = "3")]
    pub(super) receipts: u32,
}

/// A message that is ready to be stored.
pub(super) struct PreparedMessage {
    pub(super) message: StoredMessage,
    pub(super) parts: Vec<Bytes>,
}

/// A message as it was read.
pub(super) struct FoundMessage {
    pub(super) number: MessageNumber,
    pub(super) revision: Revision,
    pub(super) message: StoredMessage,
}

/// An entry in the order of receipt.
#[derive(Clone, Copy)]
pub(super) struct DueEntry {
    pub(super) due_ms: u64,
    pub(super) number: MessageNumber,
}

/// The counter of messages as it was read.
#[derive(Clone, Copy)]
pub(super) struct MessageCounter {
    pub(super) messages: u64,
    pub(super) revision: Revision,
}

impl MessageNumber {
    /// The number at the end of the key of a message or of its due time.
    pub(super) fn in_key(key: &Key) -> Self {
        let [revision @ .., index] = key.as_bytes().last_chunk::<9>().copied().unwrap_or_default();
        Self { revision: u64::from_be_bytes(revision), index }
    }

    /// Its form in the token of a page.
    pub(super) fn to_token(self) -> String {
        format!("{:016x}{:02x}", self.revision, self.index)
    }

    pub(super) fn from_token(token: &str) -> Option<Self> {
        let revision = u64::from_str_radix(token.get(..16)?, 16).ok()?;
        let index = u8::from_str_radix(token.get(16..)?, 16).ok()?;
        Some(Self { revision, index })
    }

    fn to_bytes(self) -> [u8; 9] {
        let mut bytes = [self.index; 9];
        bytes[..8].copy_from_slice(&self.revision.to_be_bytes());
        bytes
    }
}

impl StoredMessage {
    pub(super) fn is_sealed(&self) -> bool {
        self.parts > 0 || !self.sealed.is_empty()
    }

    /// Its share in the limit of a reply or a batch.
    pub(super) fn size_bytes(&self) -> u64 {
        u64::from(self.counted_bytes) + self.plain_body.len() as u64
    }

    /// The start of its retention in this queue.
    pub(super) fn arrived_at_ms(&self) -> u64 {
        self.origin.as_ref().map_or(self.sent_at_ms, |origin| origin.moved_at_ms)
    }

    /// Its receipts since it arrived in this queue.
    pub(super) fn receipts_here(&self) -> u32 {
        self.receipts.saturating_sub(self.origin.as_ref().map_or(0, |origin| origin.receipts))
    }

    fn to_value(&self) -> Bytes {
        let version = if self.is_sealed() { SEALED_VERSION } else { PLAIN_VERSION };
        [&[version][..], &self.encode_to_vec()].concat().into()
    }
}

impl FoundMessage {
    pub(super) fn new(key: &Key, revision: Revision, value: &[u8]) -> Result<Self, KvError> {
        let message = match value {
            [PLAIN_VERSION | SEALED_VERSION, fields @ ..] => StoredMessage::decode(fields).ok(),
            _ => None,
        };
        let message = message
            .filter(|message| u8::try_from(message.parts).is_ok())
            .ok_or_else(|| KvError::Corrupt("a queue's message cannot be read".to_owned()))?;
        Ok(Self { number: MessageNumber::in_key(key), revision, message })
    }
}

/// The value of a counter; 0 if it is absent.
pub(super) fn counted(counter: Option<&Versioned>) -> u64 {
    let value = counter.and_then(|counter| decode_counter(&counter.value));
    value.and_then(|value| value.try_into().ok()).unwrap_or_default()
}

impl EventQueue {
    pub(super) fn count_key(&self) -> Key {
        self.key(&[&[COUNT]])
    }

    pub(super) fn bytes_key(&self) -> Key {
        self.key(&[&[BYTES]])
    }

    pub(super) fn message_key(&self, number: MessageNumber) -> Key {
        self.key(&[&[MESSAGES], &number.to_bytes()])
    }

    pub(super) fn due_key(&self, due_ms: u64, number: MessageNumber) -> Key {
        self.key(&[&[DUE], &due_ms.to_be_bytes(), &number.to_bytes()])
    }

    pub(super) fn part_keys(&self, found: &FoundMessage) -> Vec<Key> {
        let number = found.number.to_bytes();
        (0..found.message.parts).map(|part| self.key(&[&[PARTS], &number, &[part as u8]])).collect()
    }

    pub(super) fn all_messages(&self) -> KeyRange {
        KeyRange::prefix(&self.key(&[&[MESSAGES]]))
    }

    pub(super) fn all_due_times(&self) -> KeyRange {
        KeyRange::prefix(&self.key(&[&[DUE]]))
    }

    pub(super) fn all_parts(&self) -> KeyRange {
        KeyRange::prefix(&self.key(&[&[PARTS]]))
    }

    pub(super) fn all_records(&self) -> KeyRange {
        KeyRange::prefix(&self.key(&[]))
    }

    /// All generations share a token, and so a slice: the numbers of their messages never repeat.
    #[allow(clippy::expect_used, reason = "a short key under a token is valid")]
    fn key(&self, rest: &[&[u8]]) -> Key {
        let token = Token::of(&self.id.to_be_bytes());
        let generation = self.generation().to_be_bytes();
        Key::data(token, &[&[Kind::Queue.byte()], &generation, &rest.concat()])
            .expect("a short key")
    }
}

/// The changes that one batch makes to the messages of one queue.
pub(super) struct QueueEdit<'a> {
    queue: &'a EventQueue,
    batch: Batch,
    added: u8,
    messages: i64,
    bytes: i64,
}

impl<'a> QueueEdit<'a> {
    pub(super) fn new(queue: &'a EventQueue) -> Self {
        Self { queue, batch: Batch::default(), added: 0, messages: 0, bytes: 0 }
    }

    /// The number of its guards and writes, without the three that [`Self::finish`] adds.
    pub(super) fn operations(&self) -> usize {
        self.batch.guards.len() + self.batch.writes.len()
    }

    pub(super) fn add(&mut self, PreparedMessage { message, parts }: &PreparedMessage) {
        let index = Bytes::from(vec![self.added]);
        let messages = self.queue.key(&[&[MESSAGES]]);
        self.batch.write(Write::PutStamped(messages, index.clone(), message.to_value()));
        let due = self.queue.key(&[&[DUE], &message.due_ms.to_be_bytes()]);
        let mark = if message.due_ms > 0 { Bytes::from_static(DELAYED) } else { Bytes::new() };
        self.batch.write(Write::PutStamped(due, index, mark));
        for (part, bytes) in (0..=u8::MAX).zip(parts) {
            let suffix = Bytes::from(vec![self.added, part]);
            self.batch.write(Write::PutStamped(self.queue.key(&[&[PARTS]]), suffix, bytes.clone()));
        }
        self.added += 1;
        self.messages += 1;
        self.bytes += i64::from(message.counted_bytes);
    }

    /// Stores `found`, which may have changed, with a new due time.
    pub(super) fn hide(&mut self, found: &mut FoundMessage, due_ms: u64) {
        if found.message.due_ms != due_ms {
            self.batch.write(Write::Delete(self.queue.due_key(found.message.due_ms, found.number)));
            self.batch.put(self.queue.due_key(due_ms, found.number), Bytes::new());
        }
        found.message.due_ms = due_ms;
        let key = self.queue.message_key(found.number);
        self.batch.guard(Guard::Revision(key.clone(), found.revision));
        self.batch.put(key, found.message.to_value());
    }

    pub(super) fn remove(&mut self, found: &FoundMessage) {
        let key = self.queue.message_key(found.number);
        self.batch.guard(Guard::Revision(key.clone(), found.revision)).write(Write::Delete(key));
        self.batch.write(Write::Delete(self.queue.due_key(found.message.due_ms, found.number)));
        self.batch.writes.extend(self.queue.part_keys(found).into_iter().map(Write::Delete));
        self.messages -= 1;
        self.bytes -= i64::from(found.message.counted_bytes);
    }

    /// The batch, which commits only while the queue is neither purged nor deleted.
    pub(super) fn finish(mut self) -> Batch {
        let count = self.queue.count_key();
        self.batch.guard(Guard::Exists(count.clone())).write(Write::Add(count, self.messages));
        // Format 3 has no such counter.
        if self.bytes != 0 {
            self.batch.write(Write::Add(self.queue.bytes_key(), self.bytes));
        }
        self.batch
    }

    /// [`Self::finish`] for readers, whose batches a full store takes: they add no message to a tenant's queues.
    pub(super) fn finish_for_reader(self) -> Batch {
        let mut batch = self.finish();
        batch.frees_room();
        batch
    }

    /// [`Self::finish_for_reader`] for messages that leave this queue and arrive in another of its tenant.
    pub(super) fn finish_with_arrivals(self, arrivals: QueueEdit<'_>) -> Batch {
        let mut batch = self.finish_for_reader();
        let arrivals = arrivals.finish();
        batch.guards.extend(arrivals.guards);
        batch.writes.extend(arrivals.writes);
        batch
    }
}

/// The reads of one attempt. Only the first needs a round among the replicas.
pub(super) struct QueueReads<'a> {
    kv: &'a dyn Kv,
    pub(super) queue: &'a EventQueue,
    floor: ReadFloor,
}

impl<'a> QueueReads<'a> {
    pub(super) fn new(kv: &'a dyn Kv, queue: &'a EventQueue) -> Self {
        Self { kv, queue, floor: ReadFloor::default() }
    }

    pub(super) async fn get(&mut self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let (found, floor) = self.kv.multi_get_from(keys, self.floor).await?;
        self.floor = floor;
        Ok(found)
    }

    /// `None` if the queue was purged or deleted.
    pub(super) async fn counter(&mut self) -> Result<Option<MessageCounter>, KvError> {
        let found = self.get(&[self.queue.count_key()]).await?.pop().flatten();
        Ok(found.map(|it| MessageCounter { messages: counted(Some(&it)), revision: it.revision }))
    }

    /// Those of the messages that exist and can be decoded.
    pub(super) async fn messages(
        &mut self,
        entries: &[DueEntry],
    ) -> Result<Vec<FoundMessage>, KvError> {
        let keys = Vec::from_iter(entries.iter().map(|entry| self.queue.message_key(entry.number)));
        let mut messages = Vec::new();
        for (key, found) in keys.iter().zip(self.get(&keys).await?) {
            let Some(found) = found else { continue };
            messages.extend(FoundMessage::new(key, found.revision, &found.value).ok());
        }
        Ok(messages)
    }

    /// The first entries from `start` on that are due at `last_ms` or earlier.
    pub(super) async fn due_entries(
        &mut self,
        start: DueEntry,
        last_ms: u64,
        limit: usize,
    ) -> Result<Vec<DueEntry>, KvError> {
        let start = self.queue.due_key(start.due_ms, start.number);
        let end = self.queue.due_key(last_ms + 1, MessageNumber::default());
        let Some(range) = KeyRange::new(start, end) else { return Ok(Vec::new()) };
        let (page, floor) =
            self.kv.scan_from(&range, limit, Direction::Forward, self.floor).await?;
        self.floor = floor;
        Ok(page.entries.iter().map(|entry| DueEntry::in_key(&entry.key)).collect())
    }
}

impl DueEntry {
    /// The place before all entries of this time.
    pub(super) fn first_at(due_ms: u64) -> Self {
        Self { due_ms, number: MessageNumber::default() }
    }

    fn in_key(key: &Key) -> Self {
        let due = key.as_bytes().last_chunk::<17>().and_then(|end| end.first_chunk());
        let due_ms = due.map_or(0, |due| u64::from_be_bytes(*due));
        Self { due_ms, number: MessageNumber::in_key(key) }
    }
}
