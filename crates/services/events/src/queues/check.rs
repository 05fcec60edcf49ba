//! Verifies the records of all queues against each other, and decrypts every message.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use keys::Keyring;
use kv::control::{self, QUEUE, QUEUE_MOVES};
use kv::{Cursor, Key, KeyRange, KvError, Reader, decode_counter};
use tenancy::policy::{Policy, PolicyKind};
use types::hex;

use super::keys::FoundMessage;
use super::moves::QueueMoves;
use super::record::EventQueue;
use super::sealing::QueueKeys;

/// A problem of a queue, as a sentence that names the queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueueFault {
    /// None of the keyrings opens the key of its messages.
    KeyringMissing(String),
    /// Its records are damaged or disagree.
    Damaged(String),
}

/// The faults of all queues.
///
/// # Errors
/// When the records cannot be read to their end.
#[runtime::boxed]
pub async fn check_queues(
    reader: &dyn Reader,
    keyrings: &[Keyring],
) -> Result<Vec<QueueFault>, KvError> {
    let mut faults = Vec::new();
    let mut records = Cursor::new(reader, KeyRange::prefix(&QUEUE.prefix(&[])?));
    while let Some(entry) = records.next().await? {
        let Some(queue) = control::parse::<EventQueue>(&entry.value) else {
            faults.push(unreadable(&entry.key));
            continue;
        };
        let subject = format!("queue {}/{}", queue.tenant, queue.name);
        let key = open_key(&queue, &entry.key, keyrings);
        if queue.sealed_secret.is_some() && key.is_none() {
            faults.push(QueueFault::KeyringMissing(format!(
                "no keyring opens the key of {subject}: its messages cannot be read"
            )));
        }
        let tally = tally_messages(reader, &queue, key.as_ref()).await?;
        for fault in disagreements(reader, &queue, &tally).await? {
            faults.push(QueueFault::Damaged(format!("{subject}: {fault}")));
        }
    }
    let mut records = Cursor::new(reader, KeyRange::prefix(&QUEUE_MOVES.prefix(&[])?));
    while let Some(entry) = records.next().await? {
        if control::parse::<QueueMoves>(&entry.value).is_none() {
            faults.push(unreadable(&entry.key));
        }
    }
    Ok(faults)
}

fn unreadable(record: &Key) -> QueueFault {
    QueueFault::Damaged(format!("the record {} cannot be read", record.as_bytes().escape_ascii()))
}

fn open_key(queue: &EventQueue, record_key: &Key, keyrings: &[Keyring]) -> Option<QueueKeys> {
    let sealed = hex::decode(queue.sealed_secret.as_ref()?)?;
    let mut opened = keyrings.iter().filter_map(|it| it.open(record_key.as_bytes(), &sealed).ok());
    QueueKeys::from_bytes(&opened.next()?)
}

/// A digest of a set of keys that does not depend on their order, so that a large queue takes no memory.
#[derive(Default, PartialEq, Eq)]
struct KeySetDigest(u64);

impl KeySetDigest {
    fn add(&mut self, key: &Key) {
        let mut hasher = DefaultHasher::new();
        key.as_bytes().hash(&mut hasher);
        self.0 = self.0.wrapping_add(hasher.finish());
    }

    async fn of_range(reader: &dyn Reader, range: KeyRange) -> Result<Self, KvError> {
        let mut digest = Self::default();
        let mut entries = Cursor::new(reader, range);
        while let Some(entry) = entries.next().await? {
            digest.add(&entry.key);
        }
        Ok(digest)
    }
}

/// What the records of the messages say about the other records.
#[derive(Default)]
struct MessageTally {
    messages: i64,
    bytes: i64,
    unreadable: u64,
    due_times: KeySetDigest,
    parts: KeySetDigest,
}

async fn tally_messages(
    reader: &dyn Reader,
    queue: &EventQueue,
    key: Option<&QueueKeys>,
) -> Result<MessageTally, KvError> {
    let mut tally = MessageTally::default();
    let mut messages = Cursor::new(reader, queue.all_messages());
    while let Some(entry) = messages.next().await? {
        tally.messages += 1;
        let Ok(found) = FoundMessage::new(&entry.key, entry.revision, &entry.value) else {
            tally.unreadable += 1;
            continue;
        };
        tally.bytes += i64::from(found.message.counted_bytes);
        tally.due_times.add(&queue.due_key(found.message.due_ms, found.number));
        let part_keys = queue.part_keys(&found);
        part_keys.iter().for_each(|part| tally.parts.add(part));
        let is_readable = match key {
            _ if !found.message.is_sealed() => true,
            Some(key) if part_keys.is_empty() => key.open(&found.message, &[]).is_some(),
            Some(key) => key.open(&found.message, &reader.multi_get(&part_keys).await?).is_some(),
            // A key that no keyring opens is reported by itself.
            None => queue.sealed_secret.is_some(),
        };
        tally.unreadable += u64::from(!is_readable);
    }
    Ok(tally)
}

async fn disagreements(
    reader: &dyn Reader,
    queue: &EventQueue,
    tally: &MessageTally,
) -> Result<Vec<String>, KvError> {
    let mut faults = Vec::new();
    let policy = queue.settings.policy.as_ref();
    if policy.is_some_and(|policy| Policy::parse(&policy.text, PolicyKind::Queue).is_err()) {
        faults.push("its policy cannot be parsed, and denies everything".to_owned());
    }
    if tally.unreadable > 0 {
        faults.push(format!("{} of its messages cannot be read", tally.unreadable));
    }
    let count = reader.get(&queue.count_key()).await?;
    if count.and_then(|it| decode_counter(&it.value)) != Some(tally.messages) {
        faults.push(format!("its counter disagrees with its {} messages", tally.messages));
    }
    let bytes = reader.get(&queue.bytes_key()).await?;
    if bytes.map_or(Some(0), |it| decode_counter(&it.value)) != Some(tally.bytes) {
        faults.push(format!("its counter disagrees with its {} bytes", tally.bytes));
    }
    if KeySetDigest::of_range(reader, queue.all_due_times()).await? != tally.due_times {
        faults.push("its order of receipt disagrees with its messages".to_owned());
    }
    if KeySetDigest::of_range(reader, queue.all_parts()).await? != tally.parts {
        faults.push("the parts of its long messages are incomplete or surplus".to_owned());
    }
    Ok(faults)
}
