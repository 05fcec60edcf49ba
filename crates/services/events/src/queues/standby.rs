//! The queues of a standby site. Their definitions follow the primary's; their ids, keys and messages are each site's own.

use kv::{Batch, Key, KvError, Versioned, Write, control};
use serde::{Deserialize, Serialize};
use tenancy::QueueAddress;
use types::{AccountId, QueueName, UnixMillis};

use super::keys::QueueReads;
use super::record::{EventQueue, QueueSettings};
use crate::handle::Events;

/// The fields of an [`EventQueue`] that both sites share.
#[derive(Serialize, Deserialize)]
struct QueueDefinition {
    v: u32,
    tenant: AccountId,
    name: QueueName,
    created_at_ms: UnixMillis,
    changed_at_ms: UnixMillis,
    settings: QueueSettings,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_purge: Option<u64>,
}

/// The definition in the record of a queue, as JSON; `None` if the record is damaged.
pub fn queue_definition(record: &[u8]) -> Option<Vec<u8>> {
    control::encode(&control::parse::<QueueDefinition>(record)?).ok()
}

impl Events {
    /// Adds to `batch` what gives the queue at `key`, whose record is `stored`, this [`queue_definition`]. Its messages stay,
    /// unless the queue was purged, or the definition is that of another queue of the same name. They then fare as in
    /// [`Self::stage_removal`].
    ///
    /// # Errors
    /// Those of the store, or the definition or the record is damaged.
    #[runtime::boxed]
    pub async fn stage_definition<'a>(
        &'a self,
        batch: &'a mut Batch,
        key: &'a Key,
        stored: Option<&'a Versioned>,
        definition: &'a [u8],
        new_copy: Option<&'a str>,
    ) -> Result<(), KvError> {
        let wanted: QueueDefinition = control::decode(key, definition)?;
        let mut own: Option<EventQueue> =
            stored.map(|stored| control::decode(key, &stored.value)).transpose()?;
        // The messages of a former queue must not come under the policy of its successor.
        let is_former = |own: &mut EventQueue| {
            own.kept.is_some()
                || own.created_at_ms != wanted.created_at_ms
                || own.last_purge != wanted.last_purge
        };
        if let Some(former) = own.take_if(is_former) {
            self.retire(batch, &former, new_copy).await?;
        }
        let mut queue = own.unwrap_or_else(|| {
            let address = QueueAddress { owner: wanted.tenant, name: wanted.name };
            let queue = EventQueue::new(&address, QueueSettings::default(), &self.feeds.runtime);
            batch.write(Write::Add(queue.count_key(), 0));
            queue
        });
        queue.created_at_ms = wanted.created_at_ms;
        queue.changed_at_ms = wanted.changed_at_ms;
        queue.settings = wanted.settings;
        queue.last_purge = wanted.last_purge;
        queue.shared_in = new_copy.map(str::to_owned);
        control::put(batch, key.clone(), stored.map(|stored| stored.revision), &queue)?;
        Ok(())
    }

    /// Adds the deletion of a queue that the primary lacks to `batch`.
    ///
    /// `new_copy` names the pair's copy if it began after this site last led. The primary may then never have known the
    /// queue. So one with messages of clients is set aside, with its policy, unless the primary had it in that copy.
    ///
    /// # Errors
    /// Those of the store, or the record is damaged.
    #[runtime::boxed]
    pub async fn stage_removal<'a>(
        &'a self,
        batch: &'a mut Batch,
        key: &'a Key,
        stored: &'a Versioned,
        new_copy: Option<&'a str>,
    ) -> Result<(), KvError> {
        let queue: EventQueue = control::decode(key, &stored.value)?;
        if queue.kept.is_none() {
            self.retire(batch, &queue, new_copy).await?;
            batch.unchanged(key.clone(), Some(stored.revision)).write(Write::Delete(key.clone()));
        }
        Ok(())
    }

    /// Sets the messages of `queue` aside, or drops them. The caller replaces or deletes its record.
    async fn retire(
        &self,
        batch: &mut Batch,
        queue: &EventQueue,
        new_copy: Option<&str>,
    ) -> Result<(), KvError> {
        if queue.kept.is_some() || self.must_stay(queue, new_copy).await? {
            self.set_aside(batch, queue).await
        } else {
            queue.drop_messages(batch)
        }
    }

    async fn must_stay(&self, queue: &EventQueue, new_copy: Option<&str>) -> Result<bool, KvError> {
        let was_shared = new_copy.is_none() || queue.shared_in.as_deref() == new_copy;
        if was_shared || !queue.is_used_by_clients() {
            return Ok(false);
        }
        let counter = QueueReads::new(&*self.feeds.kv, queue).counter().await?;
        Ok(counter.is_some_and(|counter| counter.messages > 0))
    }
}
