//! The content of a message, and its encryption under the key of its queue.
//!
//! A queue gets a random key with its first sealed message. A routine rotation of the keyring only reseals it. After a theft, the
//! next message adds another key. The former ones stay, at 48 bytes each, for the messages that they have sealed.

use std::iter;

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
/// A key's id and its secret.
const KEY_BYTES: usize = 16 + 32;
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

/// The keys of one queue's messages.
pub(super) struct QueueKeys {
    newest: Part,
    former: Vec<Part>,
}

impl QueueKeys {
    /// From the opened field of the queue's record: for each key, oldest first, its id and then its secret.
    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let parse = |bytes: &[u8]| {
            let (id, secret) = bytes.split_first_chunk()?;
            Some(Part::new(KeyId::from_bytes(*id), Zeroizing::new(secret.try_into().ok()?)))
        };
        let mut former: Vec<Part> = bytes.chunks(KEY_BYTES).map(parse).collect::<Option<_>>()?;
        let newest = former.pop()?;
        Some(Self { newest, former })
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
        let sealed = self.newest.seal(entropy, message.id.as_bytes(), &content.encode_to_vec());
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
        let mut keys = iter::once(&self.newest).chain(&self.former);
        let plain = keys.find_map(|key| key.open(message.id.as_bytes(), &sealed).ok())?;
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
        let mut contents = self.open_contents(queue, &messages, &parts)?;
        // A reader that has waited holds an old record, which lacks the key that a later message has added.
        if contents.iter().any(Option::is_none) {
            let (current, _) = self.reread(queue).await?;
            contents = self.open_contents(&current, &messages, &parts)?;
        }
        let opened = iter::zip(messages, contents);
        Ok(opened.map(|(found, content)| OpenedMessage { found, content }).collect())
    }

    /// The content of each message; `None` for one that the keys in this record do not open.
    fn open_contents(
        &self,
        queue: &EventQueue,
        messages: &[FoundMessage],
        mut parts: &[Option<Versioned>],
    ) -> Result<Vec<Option<MessageContent>>, EventError> {
        let needs_keys = messages.iter().any(|found| found.message.is_sealed());
        let keys = match &queue.sealed_secret {
            Some(_) if needs_keys => Some(self.open_keys(queue)?),
            _ => None,
        };
        let open = |FoundMessage { message, .. }: &FoundMessage| {
            let own = parts.split_off(..message.parts as usize)?;
            if !message.is_sealed() {
                return Some(MessageContent::of_event(message.plain_body.clone()));
            }
            keys.as_ref()?.open(message, own)
        };
        Ok(messages.iter().map(open).collect())
    }

    /// The keys of a queue that is to hold new messages of `senders`. The first call for them records that, and makes a key if
    /// there is none, or only those from before a theft. The cluster must use format 4.
    pub(super) async fn key_of(
        &self,
        queue: &EventQueue,
        senders: MessageSenders,
    ) -> Result<QueueKeys, EventError> {
        if self.has_fresh_key(queue) && queue.senders >= senders {
            return self.open_keys(queue);
        }
        self.open_keys(&self.prepare_for(queue, senders).await?)
    }

    fn has_fresh_key(&self, queue: &EventQueue) -> bool {
        queue.sealed_secret.is_some() && queue.key_generation >= self.keychain.key_generation()
    }

    fn open_keys(&self, queue: &EventQueue) -> Result<QueueKeys, EventError> {
        QueueKeys::from_bytes(&self.open_secret(queue)?).ok_or(EventError::NoKeyring)
    }

    /// The bytes of the queue's keys; empty if it has none.
    fn open_secret(&self, queue: &EventQueue) -> Result<Zeroizing<Vec<u8>>, EventError> {
        let Some(sealed) = &queue.sealed_secret else { return Ok(Zeroizing::default()) };
        self.keychain.open(&queue.record_key()?, sealed).ok_or(EventError::NoKeyring)
    }

    /// Returns the record with a fresh key, which another request may have made first.
    #[runtime::boxed]
    async fn prepare_for(
        &self,
        queue: &EventQueue,
        senders: MessageSenders,
    ) -> Result<EventQueue, EventError> {
        let runtime = &self.feeds.runtime;
        transact(runtime, || async {
            let (mut current, read) = self.reread(queue).await?;
            let has_fresh_key = self.has_fresh_key(&current);
            if has_fresh_key && current.senders >= senders {
                return Ok(Some(current));
            }
            let record_key = current.record_key()?;
            let mut batch = Batch::default();
            if !has_fresh_key {
                let sealer = self.keychain.sealer().await?.ok_or(EventError::NoKeyring)?;
                let former = self.open_secret(&current)?;
                let key = Part::random(&*runtime.entropy);
                let all =
                    Zeroizing::new([&former[..], &key.id().to_bytes(), key.expose()].concat());
                current.sealed_secret = Some(sealer.seal(&record_key, &all));
                current.key_generation = sealer.key_generation();
                batch.guard(sealer.guard());
            }
            current.senders = current.senders.max(senders);
            control::put(&mut batch, record_key, Some(read), &current)?;
            Ok(self.feeds.commit(batch).await?.then_some(current))
        })
        .await
    }
}
