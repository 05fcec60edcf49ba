//! Queues that a rejoin has set aside, because they hold messages that the primary may never have heard of.
//!
//! Each stays a queue's record under a hidden name, so that checks, rotations of the keyring and backups cover it. Clients
//! do not find it, and its messages do not expire.

use kv::control::{self, QUEUE};
use kv::{Batch, KvError, Write, transact};
use serde::{Deserialize, Serialize};
use types::{AccountId, QueueName, Revision, UnixMillis};

use super::record::EventQueue;
use crate::error::EventError;
use crate::handle::{Events, record_key};

/// The mark of a queue that was set aside.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptQueue {
    /// The name that it had.
    pub name: QueueName,
    /// When it was set aside.
    pub kept_at_ms: UnixMillis,
}

impl Events {
    /// The queues that were set aside. Each has its hidden name, and a mark in [`EventQueue::kept`].
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn kept_queues(&self) -> Result<Vec<EventQueue>, KvError> {
        let mut queues: Vec<EventQueue> = self.read_all(QUEUE, None).await?;
        queues.retain(|queue| queue.kept.is_some());
        Ok(queues)
    }

    /// Gives a kept queue back to its tenant as `name`. Only a site that takes writes can do that.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn recover_queue(
        &self,
        tenant: AccountId,
        hidden_name: &str,
        name: &QueueName,
    ) -> Result<(), EventError> {
        transact(&self.feeds.runtime, || async {
            let (hidden, read) = self.read_kept(tenant, hidden_name).await?;
            let key = record_key(QUEUE, tenant, name.as_str())?;
            if self.feeds.kv.get(&key).await?.is_some() {
                return Err(EventError::Exists(name.to_string()));
            }
            let mut batch = Batch::default();
            let mut queue = self.renamed(&mut batch, &hidden, name.clone()).await?;
            // A policy names its queue, so its Deny statements would miss another name.
            if queue.kept.take().is_some_and(|kept| kept.name != *name) {
                queue.settings.policy = None;
            }
            let hidden_key = hidden.record_key()?;
            batch.unchanged(hidden_key.clone(), Some(read)).write(Write::Delete(hidden_key));
            control::put(&mut batch, key, None, &queue)?;
            Ok(self.commit_definition(tenant, batch).await?.then_some(()))
        })
        .await
    }

    /// Deletes a kept queue, in any role of the site.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn discard_queue(
        &self,
        tenant: AccountId,
        hidden_name: &str,
    ) -> Result<(), EventError> {
        transact(&self.feeds.runtime, || async {
            let (queue, read) = self.read_kept(tenant, hidden_name).await?;
            let mut batch = queue.deletion(queue.record_key()?, read)?;
            batch.frees_room();
            Ok(self.feeds.commit(batch).await?.then_some(()))
        })
        .await
    }

    /// Adds a hidden record of `queue` to `batch`, which must replace or delete its present record.
    pub(super) async fn set_aside(
        &self,
        batch: &mut Batch,
        queue: &EventQueue,
    ) -> Result<(), KvError> {
        let runtime = &self.feeds.runtime;
        // Random, so that no tenant can take the name first.
        let name = QueueName::new(&format!("kept-{:016x}", runtime.entropy.nonzero_u64()));
        let name = name.map_err(|error| KvError::Corrupt(error.to_string()))?;
        let mut hidden = self.renamed(batch, queue, name).await?;
        let kept_at_ms = runtime.clock.timestamp();
        hidden.kept.get_or_insert_with(|| KeptQueue { name: queue.name.clone(), kept_at_ms });
        batch.put(hidden.record_key()?, control::encode(&hidden)?);
        Ok(())
    }

    /// `queue` under `name`. The key of its messages is sealed for its record's path, so this reseals it.
    async fn renamed(
        &self,
        batch: &mut Batch,
        queue: &EventQueue,
        name: QueueName,
    ) -> Result<EventQueue, KvError> {
        let mut renamed = queue.clone();
        renamed.name = name;
        renamed.shared_in = None;
        let Some(sealed) = &queue.sealed_secret else { return Ok(renamed) };
        let locked =
            || KvError::Corrupt(format!("the keyring does not open the queue {}", queue.name));
        let sealer = self.keychain.sealer().await?.ok_or_else(locked)?;
        let secret = self.keychain.open(&queue.record_key()?, sealed).ok_or_else(locked)?;
        renamed.sealed_secret = Some(sealer.seal(&renamed.record_key()?, &secret));
        if !batch.guards.contains(&sealer.guard()) {
            batch.guard(sealer.guard());
        }
        Ok(renamed)
    }

    async fn read_kept(
        &self,
        tenant: AccountId,
        hidden_name: &str,
    ) -> Result<(EventQueue, Revision), EventError> {
        let key = record_key(QUEUE, tenant, hidden_name)?;
        let found = control::read::<EventQueue>(&*self.feeds.kv, &key).await?;
        let kept = found.filter(|(queue, _)| queue.kept.is_some());
        kept.ok_or_else(|| EventError::NoQueue(hidden_name.to_owned()))
    }
}
