//! The records of a queue's messages. They lie under the token of the queue's id, behind [`Kind::Queue`] and that id:
//!
//! | rest of the key | value |
//! |---|---|
//! | `0` | a counter of the messages; it exists as long as the queue |
//! | `1`, number (8), `0` | a version byte and a [`StoredMessage`] |
//! | `2`, due time in milliseconds (8), number (8), `0` | nothing: the order of receipt |
//!
//! A message's number is the revision that stored it. A new message is due at 0, so no clock can hide it.

use bytes::Bytes;
use kv::{Batch, Guard, Key, KeyRange, KvError, Write};
use object_records::Kind;
use prost::Message as _;
use types::{Revision, Token};

use super::EventQueue;

const VERSION: u8 = 1;
const MESSAGES: u8 = 1;
const DUE: u8 = 2;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredMessage {
    #[prost(string, tag = "1")]
    pub(super) id: String,
    #[prost(string, tag = "2")]
    pub(super) body: String,
    #[prost(uint64, tag = "3")]
    pub(super) sent_at_ms: u64,
    #[prost(uint64, tag = "4")]
    pub(super) due_ms: u64,
    #[prost(uint32, tag = "5")]
    pub(super) receipts: u32,
    #[prost(uint64, tag = "6")]
    pub(super) first_received_at_ms: u64,
}

/// A message as it was read.
pub(super) struct FoundMessage {
    pub(super) number: u64,
    pub(super) revision: Revision,
    pub(super) message: StoredMessage,
}

impl StoredMessage {
    fn to_value(&self) -> Bytes {
        [&[VERSION][..], &self.encode_to_vec()].concat().into()
    }
}

impl FoundMessage {
    pub(super) fn new(number: u64, revision: Revision, value: &[u8]) -> Result<Self, KvError> {
        let message = value.strip_prefix(&[VERSION]).and_then(|it| StoredMessage::decode(it).ok());
        let message = message
            .ok_or_else(|| KvError::Corrupt("a queue's message cannot be read".to_owned()))?;
        Ok(Self { number, revision, message })
    }
}

/// The number at the end of the key of a message or of its place.
pub(super) fn number_in(key: &Key) -> u64 {
    key.as_bytes()
        .last_chunk::<9>()
        .and_then(|it| it.first_chunk())
        .map_or(0, |it| u64::from_be_bytes(*it))
}

impl EventQueue {
    pub(super) fn count_key(&self) -> Key {
        self.key(&[&[0]])
    }

    pub(super) fn message_key(&self, number: u64) -> Key {
        self.key(&[&[MESSAGES], &number.to_be_bytes(), &[0]])
    }

    pub(super) fn due_key(&self, due_ms: u64, number: u64) -> Key {
        self.key(&[&[DUE], &due_ms.to_be_bytes(), &number.to_be_bytes(), &[0]])
    }

    pub(super) fn all_messages(&self) -> KeyRange {
        KeyRange::prefix(&self.key(&[&[MESSAGES]]))
    }

    pub(super) fn all_records(&self) -> KeyRange {
        KeyRange::prefix(&self.key(&[]))
    }

    /// A batch adds at most one message. The caller guards the counter.
    pub(super) fn add(&self, batch: &mut Batch, message: &StoredMessage) {
        let suffix = Bytes::from_static(&[0]);
        batch.write(Write::PutStamped(
            self.key(&[&[MESSAGES]]),
            suffix.clone(),
            message.to_value(),
        ));
        batch.write(Write::PutStamped(
            self.key(&[&[DUE], &0_u64.to_be_bytes()]),
            suffix,
            Bytes::new(),
        ));
        batch.write(Write::Add(self.count_key(), 1));
    }

    /// Stores `found`, which may have changed, with a new due time.
    pub(super) fn hide(&self, batch: &mut Batch, found: &mut FoundMessage, due_ms: u64) {
        let key = self.message_key(found.number);
        if found.message.due_ms != due_ms {
            batch.write(Write::Delete(self.due_key(found.message.due_ms, found.number)));
            batch.put(self.due_key(due_ms, found.number), Bytes::new());
        }
        found.message.due_ms = due_ms;
        batch
            .guard(Guard::Revision(key.clone(), found.revision))
            .put(key, found.message.to_value());
    }

    pub(super) fn remove(&self, batch: &mut Batch, found: &FoundMessage) {
        let key = self.message_key(found.number);
        batch.guard(Guard::Revision(key.clone(), found.revision)).write(Write::Delete(key));
        batch.write(Write::Delete(self.due_key(found.message.due_ms, found.number)));
        batch.write(Write::Add(self.count_key(), -1));
    }

    /// A batch that commits only while the queue exists, and that a full store takes: readers add no message.
    pub(super) fn batch_for_readers(&self) -> Batch {
        let mut batch = Batch::default();
        batch.guard(Guard::Exists(self.count_key())).frees_room();
        batch
    }

    #[allow(clippy::expect_used, reason = "a short key under a token is valid")]
    fn key(&self, rest: &[&[u8]]) -> Key {
        let id = self.id.to_be_bytes();
        Key::data(Token::of(&id), &[&[Kind::Queue.byte()], &id, &rest.concat()])
            .expect("a short key")
    }
}
