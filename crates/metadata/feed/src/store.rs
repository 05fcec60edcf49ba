//! Reads the state of all consumers, and moves a cursor back.

use std::sync::Arc;

use kv::lease::BatchIds;
use kv::{Batch, Cursor, KeyRange, Kv, KvError, commit_known, control, transact};
use runtime::Runtime;
use types::{AccountId, Revision, UnixMillis, limits};

use crate::edit::FeedEdit;
use crate::log::{Feed, FeedCursor, head_of, start_of};
use crate::parking::{ParkedStatus, ParkingClass};
use crate::records::{ConsumerFailure, ConsumerState, FeedRecord, FeedSubscription};
use crate::tuning::FeedTuning;

/// The feeds of a cluster.
#[derive(Clone)]
pub struct FeedStore {
    /// The cluster's records.
    pub kv: Arc<dyn Kv>,
    /// Batch ids of this process.
    pub writer: BatchIds,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// The sizes and pauses of lanes.
    pub tuning: FeedTuning,
}

/// A consumer and its backlog.
#[derive(Clone, Debug)]
pub struct ConsumerStatus {
    /// Its feed.
    pub feed: Feed,
    /// The name of the feed's owner.
    pub owner: String,
    /// The owner's tenant.
    pub tenant: AccountId,
    /// Its name within its group.
    pub name: String,
    /// Its rules.
    pub subscription: FeedSubscription,
    /// Its progress.
    pub state: ConsumerState,
    /// The entries behind its cursor, also those that it will skip, and the stalled ones.
    pub pending: u64,
    /// The age of the first of them in seconds.
    pub lag_s: u64,
    /// The entries that are retried apart.
    pub parked: ParkedStatus,
}

/// The ends of a feed and the states of its consumers, at one revision.
pub(crate) struct FeedView {
    pub(crate) head: FeedCursor,
    pub(crate) start: FeedCursor,
    pub(crate) start_read: Option<Revision>,
    pub(crate) states: Vec<(String, ConsumerState, Revision)>,
}

impl ConsumerStatus {
    /// The failure of the receiver, or else that of a stalled entry.
    pub fn failure(&self) -> Option<ConsumerFailure> {
        self.state.failure.clone().or_else(|| {
            let example = self.parked.example(ParkingClass::Stalled)?;
            let cause = format!(
                "changes are parked ({}) while the others go on, such as {example}",
                self.parked.stalled
            );
            Some(ConsumerFailure { since_ms: self.state.stalled_since()?, cause })
        })
    }
}

impl FeedStore {
    /// Returns whether the batch has committed.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn commit(&self, batch: Batch) -> Result<bool, KvError> {
        Ok(commit_known(&*self.kv, (self.writer)(), batch).await?.is_some())
    }

    /// Skips records that this release cannot read, so that they stop no other feed.
    pub(crate) async fn feeds(&self) -> Result<Vec<(FeedRecord, Revision)>, KvError> {
        let range = KeyRange::prefix(&control::FEED.prefix(&[])?);
        let (mut cursor, mut records) = (Cursor::live(&*self.kv, range), Vec::new());
        while let Some(entry) = cursor.next().await? {
            records.extend(control::parse(&entry.value).map(|record| (record, entry.revision)));
        }
        Ok(records)
    }

    pub(crate) async fn view(&self, record: &FeedRecord) -> Result<FeedView, KvError> {
        let mut keys = vec![record.feed.head_key(), record.feed.start_key()];
        for consumer in record.consumers.keys() {
            keys.push(ConsumerState::key(record.feed, consumer)?);
        }
        let mut found = self.kv.multi_get(&keys).await?.into_iter();
        let (head, start) = (found.next().flatten(), found.next().flatten());
        let mut states = Vec::new();
        for ((consumer, key), found) in record.consumers.keys().zip(&keys[2..]).zip(found) {
            let Some(found) = found else { continue };
            states.push((consumer.clone(), control::decode(key, &found.value)?, found.revision));
        }
        let (head, start_read) = (head_of(head.as_ref()), start.as_ref().map(|it| it.revision));
        Ok(FeedView { head, start: start_of(start.as_ref())?, start_read, states })
    }

    /// The consumers of `group` in the feeds that `is_wanted` accepts, by their owners' names.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn consumers(
        &self,
        group: &str,
        is_wanted: impl Fn(&FeedRecord) -> bool,
    ) -> Result<Vec<ConsumerStatus>, KvError> {
        let (mut all, now) = (Vec::new(), self.runtime.clock.now());
        for (record, _) in self.feeds().await? {
            if record.group(group).next().is_none() || !is_wanted(&record) {
                continue;
            }
            let FeedView { head, states, .. } = self.view(&record).await?;
            for (name, subscription) in record.group(group) {
                let consumer = format!("{group}.{name}");
                let Some((_, state, _)) = states.iter().find(|it| it.0 == consumer) else {
                    continue;
                };
                let pending = subscription.end(head).entries_since(state.cursor);
                let oldest = match pending {
                    0 => None,
                    _ => record.feed.read(&*self.kv, state.cursor, 1).await?.pop(),
                };
                // Read after the cursor, so that an entry on its way here is counted.
                let parked = self.parking_lot(record.feed, &consumer).status().await?;
                let stalled_since = state.stalled_since().filter(|_| parked.stalled > 0);
                let oldest = oldest.map(|entry| entry.time).into_iter().chain(stalled_since).min();
                all.push(ConsumerStatus {
                    feed: record.feed,
                    owner: record.name.clone(),
                    tenant: record.tenant,
                    name: name.to_owned(),
                    subscription: subscription.clone(),
                    state: state.clone(),
                    pending: pending + parked.stalled,
                    parked,
                    lag_s: oldest.map_or(0, |it| now.seconds().saturating_sub(it.seconds())),
                });
            }
        }
        all.sort_by(|a, b| (&a.owner, &a.name).cmp(&(&b.owner, &b.name)));
        Ok(all)
    }

    /// Moves a consumer back before the first kept entry of `since` or later. Returns the number of entries that it
    /// reads again, and the time of the oldest kept entry.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn replay(
        &self,
        feed: Feed,
        group: &str,
        name: &str,
        since: UnixMillis,
    ) -> Result<(u64, Option<UnixMillis>), KvError> {
        let (kv, consumer) = (&*self.kv, &format!("{group}.{name}"));
        let (wanted, oldest) = self.seek(feed, since).await?;
        transact(&self.runtime, || async {
            let Some(mut edit) = FeedEdit::find(kv, feed).await? else {
                return Ok(Some((0, None)));
            };
            let (start, mut batch) = (kv.get(&feed.start_key()).await?, Batch::default());
            batch.unchanged(feed.start_key(), start.as_ref().map(|start| start.revision));
            let wanted = std::cmp::max_by_key(wanted, start_of(start.as_ref())?, |it| it.count);
            let mut again = 0;
            edit.restart(consumer, |state| {
                again = state.cursor.entries_since(wanted);
                state.cursor = if again > 0 { wanted } else { state.cursor };
            })
            .await?;
            edit.finish(&mut batch)?;
            Ok(self.commit(batch).await?.then_some((again, oldest)))
        })
        .await
    }

    /// The position before the first entry of `since` or later, and the time of the oldest entry.
    async fn seek(
        &self,
        feed: Feed,
        since: UnixMillis,
    ) -> Result<(FeedCursor, Option<UnixMillis>), KvError> {
        let (mut cursor, mut oldest) = (feed.start(&*self.kv).await?, None);
        loop {
            let page = feed.read(&*self.kv, cursor, limits::KV_SCAN_MAX_ENTRIES).await?;
            let start = feed.start(&*self.kv).await?;
            // The keeper has passed the cursor, so the page's positions are wrong.
            if start.entries_since(cursor) > 0 {
                cursor = start;
                continue;
            }
            oldest = oldest.or(page.first().map(|entry| entry.time));
            let earlier = page.iter().take_while(|entry| entry.time < since).count();
            cursor = page[..earlier].last().map_or(cursor, |entry| entry.cursor);
            if page.is_empty() || earlier < page.len() {
                return Ok((cursor, oldest));
            }
        }
    }
}
