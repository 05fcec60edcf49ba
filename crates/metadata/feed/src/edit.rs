//! Changes a feed's record and its consumers within a batch of the owner.

use std::collections::BTreeMap;

use kv::control::{self, FORMAT_VERSION};
use kv::{Batch, Kv, KvError, Slices, Write};
use types::{AccountId, Revision, UnixMillis};

use crate::log::{Feed, FeedCursor};
use crate::records::{ConsumerState, FeedRecord, FeedRescan, FeedSubscription};

/// Removed consumers of one group that may still deliver. One batch must be able to move all cursors of a feed.
const ENDING_MAX: usize = 8;

/// A change in the making. Its batch guards what it has read.
pub struct FeedEdit<'a> {
    kv: &'a dyn Kv,
    /// The record as it will be.
    pub record: FeedRecord,
    read: Option<Revision>,
    head: FeedCursor,
    /// The states that change, each with the revision that was read; `None` removes one.
    states: BTreeMap<String, (Option<ConsumerState>, Option<Revision>)>,
}

impl<'a> FeedEdit<'a> {
    /// Begins to change a feed, or to make it. The owner must append from this batch on.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn open(
        kv: &'a dyn Kv,
        feed: Feed,
        name: &str,
        tenant: AccountId,
    ) -> Result<Self, KvError> {
        let (found, read) = control::read(kv, &FeedRecord::key(feed)?).await?.unzip();
        let record = found.unwrap_or_else(|| FeedRecord {
            v: FORMAT_VERSION,
            feed,
            name: name.to_owned(),
            tenant,
            is_closed: false,
            watched_until_ms: UnixMillis(0),
            consumers: BTreeMap::new(),
        });
        Self::of(kv, FeedRecord { is_closed: false, ..record }, read).await
    }

    /// Begins to change a feed that exists.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn find(kv: &'a dyn Kv, feed: Feed) -> Result<Option<Self>, KvError> {
        match control::read(kv, &FeedRecord::key(feed)?).await? {
            Some((record, read)) => Self::of(kv, record, Some(read)).await.map(Some),
            None => Ok(None),
        }
    }

    async fn of(
        kv: &'a dyn Kv,
        record: FeedRecord,
        read: Option<Revision>,
    ) -> Result<Self, KvError> {
        // Read first, so that no entry lies between the head and this revision.
        let now = kv.settled(Slices::one(Slices::slice_of(&record.feed.head_key()))).await?;
        let mut head = record.feed.head(kv).await?;
        head.revision = head.revision.max(now);
        Ok(Self { kv, record, read, head, states: BTreeMap::new() })
    }

    /// Makes `wanted` the consumers of `group`. A new one begins at the head. A removed one still gets the entries up
    /// to here, unless it fails or rescans.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn subscribe(
        &mut self,
        group: &str,
        mut wanted: BTreeMap<String, FeedSubscription>,
    ) -> Result<(), KvError> {
        let former = self.record.group(group).map(|(name, it)| (name.to_owned(), it.clone()));
        let mut ending = 0;
        for (name, old) in former.collect::<Vec<_>>() {
            let consumer = format!("{group}.{name}");
            let (state, read) = self.state(&consumer).await?;
            let has_backlog = old.end(self.head).entries_since(state.cursor) > 0;
            match wanted.remove(&name) {
                Some(new) => {
                    if old.ends_at.is_some() && !has_backlog {
                        self.set_state(&consumer, Some(ConsumerState::at(self.head)), read);
                    }
                    let new = FeedSubscription { restarts: old.restarts, ..new };
                    self.record.consumers.insert(consumer, new);
                }
                None if has_backlog
                    && state.failure.is_none()
                    && !old.rescans
                    && ending < ENDING_MAX =>
                {
                    ending += 1;
                    let ends_at = Some(old.end(self.head));
                    self.record.consumers.insert(consumer, FeedSubscription { ends_at, ..old });
                }
                None => self.remove(&consumer),
            }
        }
        for (name, new) in wanted {
            let consumer = format!("{group}.{name}");
            self.set_state(&consumer, Some(ConsumerState::at(self.head)), None);
            self.record.consumers.insert(consumer, new);
        }
        Ok(())
    }

    /// Adds a consumer that has no lane, and does not exist yet. It begins at the head, with these `notes`.
    pub fn subscribe_pulling(&mut self, group: &str, name: &str, notes: serde_json::Value) {
        let consumer = format!("{group}.{name}");
        let mut state = ConsumerState::at(self.head);
        state.notes = notes;
        self.set_state(&consumer, Some(state), None);
        self.record.consumers.insert(consumer, FeedSubscription::new(Default::default(), true));
    }

    /// Asks a consumer for a scan. Returns whether the consumer exists.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn rescan(
        &mut self,
        group: &str,
        name: &str,
        rescan: FeedRescan,
    ) -> Result<bool, KvError> {
        self.restart(&format!("{group}.{name}"), |state| {
            state.refused.take_if(|_| rescan.is_full);
            state.request_rescan(rescan);
        })
        .await
    }

    /// Changes a consumer's state, and restarts its lane. Returns whether the consumer exists.
    pub(crate) async fn restart(
        &mut self,
        consumer: &str,
        change: impl FnOnce(&mut ConsumerState),
    ) -> Result<bool, KvError> {
        let Some(subscription) = self.record.consumers.get_mut(consumer) else { return Ok(false) };
        subscription.restarts += 1;
        let (mut state, read) = self.state(consumer).await?;
        change(&mut state);
        self.set_state(consumer, Some(state), read);
        Ok(true)
    }

    /// Removes the consumers of `group` at once. They never get the entries that they have not read.
    pub fn remove_group(&mut self, group: &str) {
        let consumers = self.record.group(group).map(|(name, _)| format!("{group}.{name}"));
        for consumer in Vec::from_iter(consumers) {
            self.remove(&consumer);
        }
    }

    pub(crate) fn remove(&mut self, consumer: &str) {
        self.record.consumers.remove(consumer);
        self.set_state(consumer, None, None);
    }

    /// Adds the change to `batch`.
    ///
    /// # Errors
    /// When a name makes no key.
    pub fn finish(self, batch: &mut Batch) -> Result<(), KvError> {
        for (consumer, (state, read)) in &self.states {
            let key = ConsumerState::key(self.record.feed, consumer)?;
            match state {
                Some(state) => control::put(batch, key, *read, state)?,
                None => batch.writes.push(Write::Delete(key)),
            }
        }
        self.record.put(batch, self.read)
    }

    async fn state(&self, consumer: &str) -> Result<(ConsumerState, Option<Revision>), KvError> {
        if let Some((Some(state), read)) = self.states.get(consumer) {
            return Ok((state.clone(), *read));
        }
        let key = ConsumerState::key(self.record.feed, consumer)?;
        let (state, read) = control::read(self.kv, &key).await?.unzip();
        Ok((state.unwrap_or_else(|| ConsumerState::at(self.head)), read))
    }

    fn set_state(&mut self, consumer: &str, state: Option<ConsumerState>, read: Option<Revision>) {
        self.states.insert(consumer.to_owned(), (state, read));
    }
}
