//! `/queues/ACCOUNT/NAME`: the record of a queue.

use std::collections::BTreeMap;

use kv::control::{self, DROPPED_QUEUE, FORMAT_VERSION, QUEUE};
use kv::{Batch, Key, KvError, Write};
use runtime::Runtime;
use serde::{Deserialize, Serialize};
use tenancy::identity::StoredPolicy;
use tenancy::{KeyGeneration, QueueAddress, QueueRef};
use types::{AccountId, QueueName, Revision, UnixMillis};

use super::BATCH_MAX_BYTES;
use super::kept::KeptQueue;
use crate::error::EventError;

/// The size limit that release 0.3 reported for each queue.
const FORMER_MESSAGE_MAX_BYTES: u64 = 256 << 10;

/// A stored queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventQueue {
    v: u32,
    /// Random. A later queue of the same name has another.
    pub(super) id: u64,
    /// Its tenant.
    pub tenant: AccountId,
    /// Its name within the tenant.
    pub name: QueueName,
    /// The time of its creation.
    pub created_at_ms: UnixMillis,
    /// The last change of its settings.
    pub changed_at_ms: UnixMillis,
    /// Its settings.
    pub settings: QueueSettings,
    /// Format 4: the random id under which its messages lie since the last purge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) generation: Option<u64>,
    /// Format 4: the keys of its messages. `host` reseals the field of this name in a rotation of the keyring.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) sealed_secret: Option<String>,
    /// Format 5: the generation of the newest of these keys.
    #[serde(default, skip_serializing_if = "KeyGeneration::is_first")]
    pub(super) key_generation: KeyGeneration,
    /// Format 4: whose messages it has taken so far.
    #[serde(default, skip_serializing_if = "MessageSenders::is_default")]
    pub(super) senders: MessageSenders,
    /// Format 4: the copy of a pair of sites in which the primary was seen to have this queue too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_in: Option<String>,
    /// Format 4: a random number that each purge in a pair of sites replaces, so that the standby purges too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) last_purge: Option<u64>,
    /// Format 4: set while the queue is set aside. `name` is then a hidden one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<KeptQueue>,
}

/// Whose messages a queue holds. Each value includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum MessageSenders {
    #[default]
    Buckets,
    Clients,
}

impl MessageSenders {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// The settings of a queue. The defaults are AWS's. The gate reads `policy` and `tags` from the stored form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueSettings {
    /// A received message returns after this time.
    pub visibility_s: u64,
    /// A message is deleted at this age.
    pub retention_s: u64,
    /// A receive waits this long for a message.
    pub wait_s: u64,
    /// The size limit of a client's message. A queue that was made in format 3 may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_max_bytes: Option<u64>,
    /// Format 4: a new message is hidden for this time.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub delay_s: u64,
    /// Format 4: the value of `SqsManagedSseEnabled`. It is only reported, because all messages are encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed_sse: Option<bool>,
    /// Format 4: the resource policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<StoredPolicy>,
    /// Format 4: the tags.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// Format 4: where its dead letters go.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redrive: Option<RedrivePolicy>,
    /// Format 4: the queues whose dead letters it takes; by default all of its tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letter_sources: Option<DeadLetterSources>,
}

/// Moves the messages that readers keep failing to delete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedrivePolicy {
    /// A queue of the same tenant.
    pub target: QueueName,
    /// A message that returns after this many receipts is moved.
    pub receipts_max: u32,
}

/// The queues that may move their dead letters into a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DeadLetterSources {
    /// Every queue of the tenant.
    All,
    /// No queue.
    None,
    /// The tenant's queues of these names.
    Only(Vec<QueueName>),
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl Default for QueueSettings {
    fn default() -> Self {
        Self {
            visibility_s: 30,
            retention_s: 4 * 24 * 3600,
            wait_s: 0,
            message_max_bytes: None,
            delay_s: 0,
            managed_sse: None,
            policy: None,
            tags: BTreeMap::new(),
            redrive: None,
            dead_letter_sources: None,
        }
    }
}

impl QueueSettings {
    /// The defaults of a queue that is made in format 4.
    pub(super) fn of_format_4() -> Self {
        Self {
            message_max_bytes: Some(BATCH_MAX_BYTES),
            managed_sse: Some(true),
            ..Self::default()
        }
    }

    /// The size of the largest message that a client may send.
    pub fn message_limit_bytes(&self) -> u64 {
        self.message_max_bytes.unwrap_or(FORMER_MESSAGE_MAX_BYTES)
    }

    /// A setting that release 0.3 would ignore and drop.
    pub fn setting_of_format_4(&self) -> Option<&'static str> {
        let used = [
            (self.delay_s > 0, "a delay"),
            (self.managed_sse.is_some(), "the encryption of messages"),
            (self.policy.is_some(), "the policy of a queue"),
            (!self.tags.is_empty(), "a tag on a queue"),
            (self.redrive.is_some() || self.dead_letter_sources.is_some(), "a dead-letter queue"),
        ];
        used.into_iter().find_map(|(is_used, name)| is_used.then_some(name))
    }

    /// Whether the queue `source` may name this one in its redrive policy.
    pub fn takes_dead_letters_of(&self, source: &QueueName) -> bool {
        match &self.dead_letter_sources {
            None | Some(DeadLetterSources::All) => true,
            Some(DeadLetterSources::None) => false,
            Some(DeadLetterSources::Only(names)) => names.contains(source),
        }
    }
}

impl EventQueue {
    pub(super) fn new(address: &QueueAddress, settings: QueueSettings, runtime: &Runtime) -> Self {
        let now = runtime.clock.now();
        Self {
            v: FORMAT_VERSION,
            id: runtime.entropy.nonzero_u64(),
            tenant: address.owner,
            name: address.name.clone(),
            created_at_ms: now,
            changed_at_ms: now,
            settings,
            generation: None,
            sealed_secret: None,
            key_generation: KeyGeneration::default(),
            senders: MessageSenders::default(),
            shared_in: None,
            last_purge: None,
            kept: None,
        }
    }

    /// The queue on which the gate has decided.
    ///
    /// # Errors
    /// There is no such queue, or its record is damaged.
    pub fn authorized(found: &QueueRef) -> Result<Self, EventError> {
        let QueueAddress { owner, name } = &found.address;
        let missing = || EventError::NoQueue(name.to_string());
        let record = found.record.as_ref().ok_or_else(missing)?;
        let key = QUEUE.key(&[owner, name]).map_err(KvError::from)?;
        let queue: Self = control::decode(&key, &record.value)?;
        if queue.kept.is_some() { Err(missing()) } else { Ok(queue) }
    }

    /// Whether it has ever taken a client's message. Unlike an event, such a message may be the only copy of its data.
    pub fn is_used_by_clients(&self) -> bool {
        self.senders == MessageSenders::Clients
    }

    /// Whether its redrive policy names `target`.
    pub fn sends_dead_letters_to(&self, target: &QueueName) -> bool {
        self.settings.redrive.as_ref().is_some_and(|redrive| redrive.target == *target)
    }

    pub(super) fn record_key(&self) -> Result<Key, KvError> {
        Ok(QUEUE.key(&[&self.tenant, &self.name])?)
    }

    /// The id under which its messages lie.
    pub(super) fn generation(&self) -> u64 {
        self.generation.unwrap_or(self.id)
    }

    /// The batch that deletes the queue, if its record at `key` is still as it was `read`.
    pub(crate) fn deletion(&self, key: Key, read: Revision) -> Result<Batch, KvError> {
        let mut batch = Batch::default();
        batch.unchanged(key.clone(), Some(read)).write(Write::Delete(key));
        self.drop_messages(&mut batch)?;
        Ok(batch)
    }

    /// Leaves the present messages to the sweeper. Without the counter, no batch changes them any more.
    pub(super) fn drop_messages(&self, batch: &mut Batch) -> Result<(), KvError> {
        // A rotation of the keyring would not find a key here, and a full store takes only a small record.
        let bare = Self { settings: QueueSettings::default(), sealed_secret: None, ..self.clone() };
        batch.write(Write::Delete(self.count_key()));
        batch.put(self.dropped_key()?, control::encode(&bare)?);
        Ok(())
    }

    pub(super) fn dropped_key(&self) -> Result<Key, KvError> {
        Ok(DROPPED_QUEUE.key(&[&format!("{:016x}", self.generation())])?)
    }
}
