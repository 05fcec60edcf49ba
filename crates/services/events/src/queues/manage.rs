//! Creates, reads, changes, purges and deletes queues.

use std::sync::atomic::Ordering;

use kv::control::{self, QUEUE};
use kv::{Batch, KvError, Write, transact};
use tenancy::QueueAddress;
use types::{AccountId, Revision};

use super::keys::QueueReads;
use super::record::{EventQueue, QueueSettings};
use crate::error::EventError;
use crate::handle::{Events, record_key};

/// The most queues of a tenant.
pub const QUEUES_MAX: usize = 1000;

/// A change of settings. It may run several times.
type SettingsEdit<'a> = &'a (dyn Fn(&mut QueueSettings) -> Result<(), EventError> + Sync);

impl Events {
    /// Creates a queue. One that exists is returned if `edit` leaves its settings as they are.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn create_queue<'a>(
        &'a self,
        address: &QueueAddress,
        edit: SettingsEdit<'a>,
    ) -> Result<EventQueue, EventError> {
        self.require_format_3().await?;
        transact(&self.feeds.runtime, || async {
            match self.read_queue(address.owner, address.name.as_str()).await {
                Ok((queue, read)) => self.create_again(queue, read, edit).await,
                Err(EventError::NoQueue(_)) => self.create_new(address, edit).await,
                Err(error) => Err(error),
            }
        })
        .await
    }

    /// `None` after a conflict.
    async fn create_new(
        &self,
        address: &QueueAddress,
        edit: SettingsEdit<'_>,
    ) -> Result<Option<EventQueue>, EventError> {
        if self.queues(Some(address.owner)).await?.len() >= QUEUES_MAX {
            return Err(EventError::TooMany(QUEUES_MAX, "queues"));
        }
        let defaults = match self.is_format_4().await? {
            true => QueueSettings::of_format_4(),
            false => QueueSettings::default(),
        };
        let mut queue = EventQueue::new(address, defaults.clone(), &self.feeds.runtime);
        edit(&mut queue.settings)?;
        self.check_settings(&queue, &defaults).await?;
        let mut batch = Batch::default();
        batch.write(Write::Add(queue.count_key(), 0));
        control::put(&mut batch, queue.record_key()?, None, &queue)?;
        Ok(self.commit_definition(queue.tenant, batch).await?.then_some(queue))
    }

    /// `None` after a conflict.
    async fn create_again(
        &self,
        queue: EventQueue,
        read: Revision,
        edit: SettingsEdit<'_>,
    ) -> Result<Option<EventQueue>, EventError> {
        let mut wanted = queue.settings.clone();
        edit(&mut wanted)?;
        // Version 0.3 did not store these two, and the request that made its queue must still succeed.
        let completed = QueueSettings {
            message_max_bytes: queue.settings.message_max_bytes.or(wanted.message_max_bytes),
            managed_sse: queue.settings.managed_sse.or(wanted.managed_sse),
            ..queue.settings.clone()
        };
        if wanted != completed {
            return Err(EventError::Exists(queue.name.to_string()));
        }
        self.store_settings(queue, read, wanted).await
    }

    /// The queues of one tenant, or of all, without those that were set aside.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn queues(&self, tenant: Option<AccountId>) -> Result<Vec<EventQueue>, KvError> {
        let mut queues: Vec<EventQueue> = self.read_all(QUEUE, tenant).await?;
        queues.retain(|queue| queue.kept.is_none());
        Ok(queues)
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
    #[runtime::boxed]
    pub async fn change_queue<'a>(
        &'a self,
        queue: &EventQueue,
        edit: SettingsEdit<'a>,
    ) -> Result<(), EventError> {
        transact(&self.feeds.runtime, || async {
            let (current, read) = self.reread(queue).await?;
            let mut settings = current.settings.clone();
            edit(&mut settings)?;
            Ok(self.store_settings(current, read, settings).await?.map(drop))
        })
        .await
    }

    /// Adds a change of a queue's settings to a batch that raises its tenant's identity revision.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn stage_queue_change<'a>(
        &'a self,
        address: &'a QueueAddress,
        batch: &'a mut Batch,
        edit: SettingsEdit<'a>,
    ) -> Result<(), EventError> {
        let (mut queue, read) = self.read_queue(address.owner, address.name.as_str()).await?;
        let mut settings = queue.settings.clone();
        edit(&mut settings)?;
        self.stage_settings(batch, &mut queue, read, settings).await
    }

    /// `None` after a conflict.
    async fn store_settings(
        &self,
        mut queue: EventQueue,
        read: Revision,
        settings: QueueSettings,
    ) -> Result<Option<EventQueue>, EventError> {
        if settings == queue.settings {
            return Ok(Some(queue));
        }
        let mut batch = Batch::default();
        self.stage_settings(&mut batch, &mut queue, read, settings).await?;
        Ok(self.commit_definition(queue.tenant, batch).await?.then_some(queue))
    }

    async fn stage_settings(
        &self,
        batch: &mut Batch,
        queue: &mut EventQueue,
        read: Revision,
        settings: QueueSettings,
    ) -> Result<(), EventError> {
        let former = std::mem::replace(&mut queue.settings, settings);
        self.check_settings(queue, &former).await?;
        queue.changed_at_ms = self.feeds.runtime.clock.now();
        Ok(control::put(batch, queue.record_key()?, Some(read), &*queue)?)
    }

    /// Refuses settings that the cluster's format lacks, and a new dead-letter queue that would take no message.
    async fn check_settings(
        &self,
        queue: &EventQueue,
        former: &QueueSettings,
    ) -> Result<(), EventError> {
        if let Some(setting) = queue.settings.setting_of_format_4() {
            self.require_format_4(setting).await?;
        }
        let Some(redrive) = &queue.settings.redrive else { return Ok(()) };
        if former.redrive.as_ref() == Some(redrive) {
            return Ok(());
        }
        if redrive.target == queue.name {
            // AWS takes this. Release 0.4 would try to move messages within the queue.
            return self.require_format_5("a queue as its own dead-letter queue").await;
        }
        match self.dead_letter_queue(queue).await? {
            Some(_) => Ok(()),
            None => Err(EventError::invalid(format!(
                "the dead-letter queue {} does not exist, or its RedriveAllowPolicy excludes {}",
                redrive.target, queue.name
            ))),
        }
    }

    /// The queue that takes the dead letters of `source` at present.
    pub(super) async fn dead_letter_queue(
        &self,
        source: &EventQueue,
    ) -> Result<Option<EventQueue>, EventError> {
        let redrive = source.settings.redrive.as_ref().filter(|it| it.target != source.name);
        let Some(redrive) = redrive else { return Ok(None) };
        match self.queue(source.tenant, redrive.target.as_str()).await {
            Ok(target) => Ok(target.settings.takes_dead_letters_of(&source.name).then_some(target)),
            Err(EventError::NoQueue(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Empties a queue in one commit: it gets a new generation, and the sweeper deletes the messages of the old one.
    /// The purge follows to a standby, which may hold messages from its time as the primary.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn purge_queue(&self, queue: &EventQueue) -> Result<(), EventError> {
        self.require_format_4("PurgeQueue").await?;
        let runtime = &self.feeds.runtime;
        transact(runtime, || async {
            let (mut current, read) = self.reread(queue).await?;
            let counter = QueueReads::new(&*self.feeds.kv, &current).counter().await?;
            let is_empty = counter.is_some_and(|counter| counter.messages == 0);
            let is_paired = tenancy::site::read(&*self.feeds.kv).await?.is_some();
            if is_empty && !is_paired {
                return Ok(Some(()));
            }
            let mut batch = Batch::default();
            batch.frees_room();
            // An empty queue keeps its generation, which bounds what repeated purges add to a full store.
            if !is_empty {
                current.drop_messages(&mut batch)?;
                current.generation = Some(runtime.entropy.nonzero_u64());
                batch.write(Write::Add(current.count_key(), 0));
            }
            if is_paired {
                current.last_purge = Some(runtime.entropy.nonzero_u64());
            }
            control::put(&mut batch, current.record_key()?, Some(read), &current)?;
            Ok(self.commit_definition(current.tenant, batch).await?.then_some(()))
        })
        .await
    }

    /// Deletes a queue. The [`super::QueueSweeper`] deletes its messages.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn delete_queue(&self, queue: &EventQueue) -> Result<(), EventError> {
        transact(&self.feeds.runtime, || async {
            let (current, read) = self.reread(queue).await?;
            let mut batch = current.deletion(current.record_key()?, read)?;
            batch.frees_room();
            Ok(self.commit_definition(current.tenant, batch).await?.then_some(()))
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
        let found = control::read::<EventQueue>(&*self.feeds.kv, &key).await?;
        found.filter(|(queue, _)| queue.kept.is_none()).ok_or_else(missing)
    }

    /// The present record of `queue`. A later queue of its name does not count, because it has another policy.
    pub(super) async fn reread(
        &self,
        queue: &EventQueue,
    ) -> Result<(EventQueue, Revision), EventError> {
        let (current, read) = self.read_queue(queue.tenant, queue.name.as_str()).await?;
        if current.id != queue.id {
            return Err(EventError::NoQueue(queue.name.to_string()));
        }
        Ok((current, read))
    }

    /// The present record of a queue whose counter is gone, which means that it was purged or deleted.
    pub(super) async fn after_purge(&self, queue: &EventQueue) -> Result<EventQueue, EventError> {
        let (current, _) = self.reread(queue).await?;
        if current.generation() == queue.generation() {
            let damage = format!("the queue {} has no counter: purge or delete it", queue.name);
            return Err(KvError::Corrupt(damage).into());
        }
        Ok(current)
    }

    /// Whether the cluster uses format 4 or a later one.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn is_format_4(&self) -> Result<bool, KvError> {
        let known = &self.queue_state.is_format_4;
        if !known.load(Ordering::Relaxed) && tenancy::formats::is_format_4(&*self.feeds.kv).await? {
            known.store(true, Ordering::Relaxed);
        }
        Ok(known.load(Ordering::Relaxed))
    }

    pub(super) async fn require_format_4(&self, feature: &'static str) -> Result<(), EventError> {
        if self.is_format_4().await? { Ok(()) } else { Err(EventError::NeedsFormat4(feature)) }
    }

    pub(super) async fn require_format_5(&self, feature: &'static str) -> Result<(), EventError> {
        let known = &self.queue_state.is_format_5;
        if known.load(Ordering::Relaxed) || tenancy::formats::is_format_5(&*self.feeds.kv).await? {
            known.store(true, Ordering::Relaxed);
            return Ok(());
        }
        Err(EventError::NeedsFormat5(feature))
    }
}
