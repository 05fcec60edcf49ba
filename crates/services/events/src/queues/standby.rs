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
}

/// The definition in the record of a queue, as JSON; `None` if the record is damaged.
pub fn queue_definition(record: &[u8]) -> Option<Vec<u8>> {
    control::encode(&control::parse::<QueueDefinition>(record)?).ok()
}

impl Events {
    /// Adds to `batch` what gives the queue at `key`, whose record is `stored`, this [`queue_definition`]. Its messages stay.
    ///
    /// # Errors
    /// The definition or the record is damaged.
    pub fn stage_definition(
        &self,
        batch: &mut Batch,
        key: &Key,
        stored: Option<&Versioned>,
        definition: &[u8],
    ) -> Result<(), KvError> {
        let wanted: QueueDefinition = control::decode(key, definition)?;
        let mut queue = match stored {
            Some(stored) => control::decode(key, &stored.value)?,
            None => {
                let address = QueueAddress { owner: wanted.tenant, name: wanted.name };
                let queue =
                    EventQueue::new(&address, QueueSettings::default(), &self.feeds.runtime);
                batch.write(Write::Add(queue.count_key(), 0));
                queue
            }
        };
        queue.created_at_ms = wanted.created_at_ms;
        queue.changed_at_ms = wanted.changed_at_ms;
        queue.settings = wanted.settings;
        control::put(batch, key.clone(), stored.map(|stored| stored.revision), &queue)
    }

    /// Adds the deletion of a queue that the primary lacks to `batch`.
    ///
    /// A queue that holds messages of clients only loses its policy. This site took them while it was the primary, so they
    /// exist nowhere else, and the primary may never have known the queue.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn stage_removal<'a>(
        &'a self,
        batch: &'a mut Batch,
        key: &'a Key,
        stored: &'a Versioned,
    ) -> Result<(), KvError> {
        let mut queue: EventQueue = control::decode(key, &stored.value)?;
        let counter = QueueReads::new(&*self.feeds.kv, &queue).counter().await?;
        let has_messages = counter.is_some_and(|counter| counter.messages > 0);
        if !(has_messages && queue.is_used_by_clients()) {
            let deletion = queue.deletion(key.clone(), stored.revision)?;
            batch.guards.extend(deletion.guards);
            batch.writes.extend(deletion.writes);
        } else if queue.settings.policy.take().is_some() {
            control::put(batch, key.clone(), Some(stored.revision), &queue)?;
        }
        Ok(())
    }
}
