//! The control records of feeds. They need format 3.
//!
//! A feed's record changes rarely, and each change renews `/feed-news`. Progress has a record of its own for each
//! consumer, so that consumers never conflict with each other.

use std::collections::BTreeMap;

use kv::control::{self, FORMAT_VERSION};
use kv::{Batch, Key, Kv, KvError};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::{AccountId, Revision, UnixMillis};

use crate::log::{Feed, FeedCursor, head_of};

/// `/feeds/ID`. It outlives the feed's owner until all consumers have read all entries.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FeedRecord {
    pub(crate) v: u32,
    /// The feed.
    pub feed: Feed,
    /// The owner's name.
    pub name: String,
    /// The owner's tenant.
    pub tenant: AccountId,
    /// Set when the owner appends nothing more.
    pub is_closed: bool,
    /// The feed stays open until then for readers that store no cursor.
    pub watched_until_ms: UnixMillis,
    /// By `GROUP.NAME`.
    pub consumers: BTreeMap<String, FeedSubscription>,
}

/// One consumer of a feed. Any change restarts its lane.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FeedSubscription {
    /// The consumer's rules. Only its [`crate::ConsumerKind`] interprets them.
    pub spec: Value,
    /// Set if it catches up after a gap by a scan of the owner. The others may be replayed, so they keep history.
    pub rescans: bool,
    /// Set once its rules are removed: the position at which it ends.
    pub ends_at: Option<FeedCursor>,
    pub(crate) restarts: u64,
}

/// `/feed-consumers/ID/NAME`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConsumerState {
    v: u32,
    /// All entries up to here are delivered, or belong to the gap.
    pub cursor: FeedCursor,
    /// Set while deliveries fail.
    pub failure: Option<ConsumerFailure>,
    /// Entries that were removed unread.
    pub gap: Option<FeedGap>,
    /// The scan that is under way.
    pub rescan: Option<FeedRescan>,
    /// Deliveries that the sink has given up.
    pub refused: Option<RefusedEntries>,
}

/// The failure of a consumer's current deliveries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsumerFailure {
    /// The time of the first failure.
    pub since_ms: UnixMillis,
    /// The last cause.
    pub cause: String,
}

/// Entries that a consumer will never read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedGap {
    /// Their number in all gaps.
    pub entries: u64,
    /// The time of the last removal.
    pub at_ms: UnixMillis,
}

/// Deliveries that no retry could mend.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedEntries {
    /// Their number since the last full scan began.
    pub count: u64,
    /// The last cause.
    pub cause: String,
}

/// A scan of the owner's records, in place of entries that the feed lacks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FeedRescan {
    /// Records that have not changed since this revision are delivered.
    pub after: Revision,
    /// The time of the oldest lost entry, or of the request.
    pub since_ms: UnixMillis,
    /// Set by an operator: the scan also takes records that are older than the consumer's rules.
    pub is_full: bool,
    /// Set by an operator: the scan also sends what the receiver has deleted.
    pub revives: bool,
    /// The sink's own position; null at the start.
    pub position: Value,
    /// Records scanned.
    pub done: u64,
}

impl FeedRecord {
    pub(crate) fn key(feed: Feed) -> Result<Key, KvError> {
        Ok(control::FEED.key(&[&feed])?)
    }

    /// Replaces the record that was `read`, and notifies the workers.
    pub(crate) fn put(&self, batch: &mut Batch, read: Option<Revision>) -> Result<(), KvError> {
        control::put(batch, Self::key(self.feed)?, read, self)?;
        batch.put(news_key()?, Vec::new());
        Ok(())
    }

    /// The consumers of a group, by their names within it.
    pub fn group<'a>(
        &'a self,
        group: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a FeedSubscription)> {
        self.consumers.iter().filter_map(move |(name, subscription)| {
            Some((name.strip_prefix(group)?.strip_prefix('.')?, subscription))
        })
    }
}

impl FeedSubscription {
    /// A consumer with these rules.
    pub fn new(spec: Value, rescans: bool) -> Self {
        Self { spec, rescans, ..Self::default() }
    }

    /// The position up to which it reads, given the feed's `head`.
    pub(crate) fn end(&self, head: FeedCursor) -> FeedCursor {
        self.ends_at.unwrap_or(head)
    }
}

impl ConsumerState {
    pub(crate) fn at(cursor: FeedCursor) -> Self {
        Self { v: FORMAT_VERSION, cursor, failure: None, gap: None, rescan: None, refused: None }
    }

    pub(crate) fn key(feed: Feed, consumer: &str) -> Result<Key, KvError> {
        Ok(control::FEED_CONSUMER.key(&[&feed, &consumer])?)
    }

    /// Asks for a scan. It covers the scan under way, which ends.
    pub(crate) fn request_rescan(&mut self, mut new: FeedRescan) {
        if let Some(old) = &self.rescan {
            (new.is_full, new.revives) = (new.is_full || old.is_full, new.revives || old.revives);
            new.after = new.after.min(old.after);
            if !new.is_full {
                new.since_ms = new.since_ms.min(old.since_ms);
            }
        }
        self.rescan = Some(new);
    }

    pub(crate) fn add_refusals(&mut self, more: &RefusedEntries) {
        if more.count > 0 {
            let count = self.refused.as_ref().map_or(0, |old| old.count) + more.count;
            self.refused = Some(RefusedEntries { count, cause: more.cause.clone() });
        }
    }
}

impl Feed {
    /// Whether one of the consumers `names` of `group` may still lack the record that was written at `revision`.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn is_pending(
        self,
        kv: &dyn Kv,
        group: &str,
        names: &[&str],
        revision: Revision,
    ) -> Result<bool, KvError> {
        let mut keys = vec![self.head_key()];
        for name in names {
            keys.push(ConsumerState::key(self, &format!("{group}.{name}"))?);
        }
        let mut found = kv.multi_get(&keys).await?.into_iter();
        let head = head_of(found.next().flatten().as_ref());
        Ok(found.map(|it| control::parse::<ConsumerState>(&it?.value)).any(|state| {
            state.is_none_or(|ConsumerState { cursor, rescan, .. }| {
                (cursor.count < head.count && cursor.revision < revision)
                    || rescan.is_some_and(|rescan| rescan.after < revision)
            })
        }))
    }
}

pub(crate) fn news_key() -> Result<Key, KvError> {
    Ok(control::FEED_NEWS.key(&[])?)
}

/// `/feed-epoch`.
#[derive(Serialize, Deserialize)]
struct FeedEpoch {
    v: u32,
    epoch: u64,
}

/// The epoch for [`FeedCursor::sequencer`].
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn read_epoch(kv: &dyn Kv) -> Result<u64, KvError> {
    let found = control::read::<FeedEpoch>(kv, &control::FEED_EPOCH.key(&[])?).await?;
    Ok(found.map_or(0, |(record, _)| record.epoch))
}

/// Adds a new epoch to `batch`. A restored store repeats revisions, and two restores of one backup repeat its epoch, so
/// the new one is the time in seconds.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn mark_restore(kv: &dyn Kv, batch: &mut Batch, now: UnixMillis) -> Result<(), KvError> {
    let epoch = now.seconds().max(read_epoch(kv).await? + 1);
    let record = control::encode(&FeedEpoch { v: FORMAT_VERSION, epoch })?;
    batch.put(control::FEED_EPOCH.key(&[])?, record);
    Ok(())
}
