//! The content of a message, and its encryption under the key of its queue.
//!
//! A queue gets a random key with its first sealed message. The key never changes: a rotation of the keyring only reseals it.

use bytes::Bytes;
use keys::{KeyId, Part};
use kv::{Batch, Versioned, control, transact};
use prost::Message as _;
use runtime::Entropy;
use types::limits;
use zeroize::Zeroizing;

use super::keys::{FoundMessage, PreparedMessage, StoredMessage};
use super::record::{EventQueue, MessageSenders};
use crate::error::EventError;
use crate::handle::Events;

/// A longer content gets records of its own, because each receipt rewrites the record of the message.
const INLINE_MAX_BYTES: usize = 2048;
const PART_BYTES: usize = 384 << 10;
const _: () = assert!(PART_BYTES <= limits::KV_VALUE_MAX_BYTES);
/// The sender of the events of buckets.
const EVENT_SENDER: &str = "s3.amazonaws.com";

/// The parts of a message that are encrypted.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MessageContent {
    /// The text.
    #[prost(string, tag = "1")]
    pub body: String,
    /// The sender's attributes, in the order of their names.
    #[prost(message, repeated, tag = "2")]
    pub attributes: Vec<MessageAttribute>,
    /// The system attribute `AWSTraceHeader`.
    #[prost(string, optional, tag = "3")]
    pub trace_header: Option<String>,
    /// The system attribute `SenderId`.
    #[prost(string, tag = "4")]
    pub sender_id: String,
    /// The system attribute `MessageGroupId`. It needs format 5, because release 0.4 would deliver the message without it.
    #[prost(string, optional, tag = "5")]
    pub group_id: Option<String>,
}

/// A message as it was read, and its content.
pub(super) struct OpenedMessage {
    pub(super) found: FoundMessage,
    /// `None` if it is damaged.
    pub(super) content: Option<MessageContent>,
}

/// An attribute that the sender has given to a message.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MessageAttribute {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// `String`, `Number` or `Binary`, perhaps with the sender's own label behind a dot.
    #[prost(string, tag = "2")]
    pub data_type: String,
    /// Its bytes, which are UTF-8 unless its type is binary.
    #[prost(bytes = "vec", tag = "3")]
    pub value: Vec<u8>,
}

impl MessageContent {
    pub(crate) fn of_event(body: String) -> Self {
        Self { body, sender_id: EVENT_SENDER.to_owned(), ..Self::default() }
    }

    /// Its size as SQS counts it: the body, and the name, type and value of each attribute.
    pub fn size_bytes(&self) -> u64 {
        let size = |it: &MessageAttribute| it.name.len() + it.data_type.len() + it.value.len();
        (self.body.len() + self.attributes.iter().map(size).sum::<usize>()) as u64
    }
}

/// The key of one queue's messages.
pub(super) struct QueueKey(Part);

impl QueueKey {
    /// From the opened field of the queue's record: the key's id, then the key.
    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (id, secret) = bytes.split_first_chunk()?;
        Some(Self(Part::new(KeyId::from_bytes(*id), Zeroizing::new(secret.try_into().ok()?))))
    }

    /// Completes `message` with `content`, which then opens only under that message's id.
    pub(super) fn seal(
        &self,
        mut message: StoredMessage,
        content: &MessageContent,
        entropy: &dyn Entropy,
    ) -> PreparedMessage {
        let system = [&content.trace_header, &content.group_id];
        let system_bytes = system.into_iter().flatten().map(String::len).sum::<usize>() as u64;
        message.counted_bytes =
            (content.size_bytes() + system_bytes).try_into().unwrap_or(u32::MAX);
        let sealed = self.0.seal(entropy, message.id.as_bytes(), &content.encode_to_vec());
        let sealed = Bytes::from(sealed);
        if sealed.len() <= INLINE_MAX_BYTES {
            message.sealed = sealed;
            return PreparedMessage { message, parts: Vec::new() };
        }
        let parts = Vec::from_iter(sealed.chunks(PART_BYTES).map(|part| sealed.slice_ref(part)));
        message.parts = parts.len() as u32;
        PreparedMessage { message, parts }
    }

    /// `None` if the message or one of its `parts` is damaged.
    pub(super) fn open(
        &self,
        message: &StoredMessage,
        parts: &[Option<Versioned>],
    ) -> Option<MessageContent> {
        let mut sealed = message.sealed.to_vec();
        for part in parts {
            sealed.extend_from_slice(&part.as_ref()?.value);
        }
        let plain = self.0.open(message.id.as_bytes(), &sealed).ok()?;
        MessageContent::decode(plain.as_slice()).ok()
    }
}

impl Events {
    /// Decrypts `messages`. `parts` has the records of all their parts, in the same order.
    pub(super) async fn open_messages(
        &self,
        queue: &EventQueue,
        messages: Vec<FoundMessage>,
        parts: Vec<Option<Versioned>>,
    ) -> Result<Vec<OpenedMessage>, EventError> {
        let key = match messages.iter().any(|found| found.message.is_sealed()) {
            true => Some(self.key_of(queue, queue.senders).await?),
            false => None,
        };
        let mut parts = parts.into_iter();
        let open = |found: FoundMessage| {
            let own = Vec::from_iter(parts.by_ref().take(found.message.parts as usize));
            let content = match &key {
                Some(key) if found.message.is_sealed() => key.open(&found.message, &own),
                _ => Some(MessageContent::of_event(found.message.plain_body.clone())),
            };
            OpenedMessage { found, content }
        };
        Ok(messages.into_iter().map(open).collect())
    }

    /// The key of a queue that is to hold the messages of `senders`. The first call for them records that, and makes the
    /// key if there is none. The cluster must use format 4.
    pub(super) async fn key_of(
        &self,
        queue: &EventQueue,
        senders: MessageSenders,
    ) -> Result<QueueKey, EventError> {
        let sealed = match &queue.sealed_secret {
            Some(sealed) if queue.senders >= senders => sealed.clone(),
            _ => self.prepare_for(queue, senders).await?,
        };
        let opened = self.keychain.open(&queue.record_key()?, &sealed);
        opened.and_then(|bytes| QueueKey::from_bytes(&bytes)).ok_or(EventError::NoKeyring)
    }

    /// Returns the sealed key, which another request may have made first.
    #[runtime::boxed]
    async fn prepare_for(
        &self,
        queue: &EventQueue,
        senders: MessageSenders,
    ) -> Result<String, EventError> {
        let runtime = &self.feeds.runtime;
        transact(runtime, || async {
            let (mut current, read) = self.reread(queue).await?;
            if current.sealed_secret.is_some() && current.senders >= senders {
                return Ok(current.sealed_secret);
            }
            let record_key = current.record_key()?;
            let mut batch = Batch::default();
            if current.sealed_secret.is_none() {
                let sealer = self.keychain.sealer().await?.ok_or(EventError::NoKeyring)?;
                let key = Part::random(&*runtime.entropy);
                let bytes = Zeroizing::new([&key.id().to_bytes()[..], key.expose()].concat());
                current.sealed_secret = Some(sealer.seal(&record_key, &bytes));
                batch.guard(sealer.guard());
            }
            current.senders = current.senders.max(senders);
            control::put(&mut batch, record_key, Some(read), &current)?;
            let is_stored = self.feeds.commit(batch).await?;
            Ok(current.sealed_secret.filter(|_| is_stored))
        })
        .await
    }
}
