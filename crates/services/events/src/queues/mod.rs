//! `/queues/ACCOUNT/NAME`: a queue that keeps events until a client deletes them. It needs format 3.

mod keys;
mod messages;
mod sweeper;

use kv::control::{self, DROPPED_QUEUE, FORMAT_VERSION, QUEUE};
use kv::{Batch, KvError, Write, transact};
use serde::{Deserialize, Serialize};
use types::{AccountId, Revision, UnixMillis};

pub(crate) use self::messages::QueueReaders;
pub use self::messages::{MessageReceipt, QueuedMessage};
pub use self::sweeper::QueueSweeper;
use crate::error::EventError;
use crate::handle::{Events, record_key};

const QUEUES_MAX: usize = 100;

/// A stored queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventQueue {
    v: u32,
    /// Random. A later queue of the same name has other messages.
    id: u64,
    /// Its tenant.
    pub tenant: AccountId,
    /// Its name within the tenant.
    pub name: String,
    /// The time of its creation.
    pub created_at_ms: UnixMillis,
    /// The last change of its settings.
    pub changed_at_ms: UnixMillis,
    /// Its settings.
    pub settings: QueueSettings,
}

/// The settings of a queue. The defaults are AWS's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueSettings {
    /// A received message returns after this time.
    pub visibility_s: u64,
    /// A message is deleted at this age.
    pub retention_s: u64,
    /// A receive waits this long for a message.
    pub wait_s: u64,
    /// The size limit of a message, if a client has set one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_max_bytes: Option<u64>,
}

impl Default for QueueSettings {
    fn default() -> Self {
        Self { visibility_s: 30, retention_s: 4 * 24 * 3600, wait_s: 0, message_max_bytes: None }
    }
}

impl Events {
    /// Creates a queue. One that exists is returned if `adjust` leaves its settings as they are.
    ///
    /// # Errors
    /// [`EventError`].
    pub async fn create_queue(
        &self,
        tenant: AccountId,
        name: &str,
        adjust: impl Fn(QueueSettings) -> QueueSettings,
    ) -> Result<EventQueue, EventError> {
        let (key, runtime) = (record_key(QUEUE, tenant, name)?, &self.feeds.runtime);
        self.require_format_3().await?;
        transact(runtime, || async {
            match self.queue(tenant, name).await {
                Ok(queue) if adjust(queue.settings) == queue.settings => return Ok(Some(queue)),
                Ok(queue) => {
                    let settings = adjust(queue.settings);
                    let without_limit = QueueSettings { message_max_bytes: None, ..settings };
                    if without_limit != queue.settings {
                        return Err(EventError::Exists(queue.name));
                    }
                    // Version 0.3 did not store the limit, and the request that made its queue must still succeed.
                    let message_max_bytes = settings.message_max_bytes;
                    let add_limit =
                        move |old: QueueSettings| QueueSettings { message_max_bytes, ..old };
                    self.change_queue(tenant, name, add_limit).await?;
                    return Ok(Some(EventQueue { settings, ..queue }));
                }
                Err(EventError::NoQueue(_)) => {}
                Err(error) => return Err(error),
            }
            if self.queues(Some(tenant)).await?.len() >= QUEUES_MAX {
                return Err(EventError::TooMany(QUEUES_MAX, "queues"));
            }
            let queue = EventQueue {
                v: FORMAT_VERSION,
                id: runtime.entropy.nonzero_u64(),
                tenant,
                name: name.to_owned(),
                created_at_ms: runtime.clock.now(),
                changed_at_ms: runtime.clock.now(),
                settings: adjust(QueueSettings::default()),
            };
            let mut batch = Batch::default();
            control::put(batch.write(Write::Add(queue.count_key(), 0)), key.clone(), None, &queue)?;
            Ok(self.feeds.commit(batch).await?.then_some(queue))
        })
        .await
    }

    /// The queues of one tenant, or of all.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn queues(&self, tenant: Option<AccountId>) -> Result<Vec<EventQueue>, KvError> {
        self.read_all(QUEUE, tenant).await
    }

    /// One queue.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn queue(&self, tenant: AccountId, name: &str) -> Result<EventQueue, EventError> {
        Ok(self.read_queue(tenant, name).await?.0)
    }

    /// Changes the settings of a queue.
    ///
    /// # Errors
    /// [`EventError`].
    pub async fn change_queue(
        &self,
        tenant: AccountId,
        name: &str,
        adjust: impl Fn(QueueSettings) -> QueueSettings,
    ) -> Result<(), EventError> {
        transact(&self.feeds.runtime, || async {
            let ((mut queue, read), mut batch) =
                (self.read_queue(tenant, name).await?, Batch::default());
            (queue.settings, queue.changed_at_ms) =
                (adjust(queue.settings), self.feeds.runtime.clock.now());
            control::put(&mut batch, record_key(QUEUE, tenant, name)?, Some(read), &queue)?;
            Ok(self.feeds.commit(batch).await?.then_some(()))
        })
        .await
    }

    /// Deletes a queue. The [`QueueSweeper`] deletes its messages.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn delete_queue(&self, tenant: AccountId, name: &str) -> Result<(), EventError> {
        transact(&self.feeds.runtime, || async {
            let (queue, read) = self.read_queue(tenant, name).await?;
            let batch = queue.deletion(record_key(QUEUE, tenant, name)?, read)?;
            Ok(self.feeds.commit(batch).await?.then_some(()))
        })
        .await
    }

    pub(crate) async fn read_queue(
        &self,
        tenant: AccountId,
        name: &str,
    ) -> Result<(EventQueue, Revision), EventError> {
        let missing = || EventError::NoQueue(name.chars().take(80).collect());
        let key = record_key(QUEUE, tenant, name).map_err(|_| missing())?;
        control::read(&*self.feeds.kv, &key).await?.ok_or_else(missing)
    }
}

impl EventQueue {
    /// The batch that deletes the queue, if its record at `key` is still as it was `read`.
    pub(crate) fn deletion(&self, key: kv::Key, read: Revision) -> Result<Batch, KvError> {
        let mut batch = Batch::default();
        batch.unchanged(key.clone(), Some(read));
        batch.writes.extend([key, self.count_key()].map(Write::Delete));
        batch.put(self.dropped_key()?, control::encode(self)?);
        Ok(batch)
    }

    fn dropped_key(&self) -> Result<kv::Key, KvError> {
        Ok(DROPPED_QUEUE.key(&[&format!("{:016x}", self.id)])?)
    }
}
