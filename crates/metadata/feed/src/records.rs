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

use crate::comparison::ComparisonState;
use crate::log::{Feed, FeedCursor, head_of};
use crate::parking::{ParkedEntry, ParkedStatus, ParkingClass};

const CAUSE_MAX_CHARS: usize = 500;
/// 0.3 reads no parked entries, and shows this among the deliveries that it has given up. The text is stored.
const PARKED_NOTICE: &str =
    "a change that a later release has parked, and retries once you upgrade again";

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
    /// All entries up to here are delivered or parked, or belong to the gap.
    pub cursor: FeedCursor,
    /// Set while deliveries fail.
    pub failure: Option<ConsumerFailure>,
    /// Entries that were removed unread.
    pub gap: Option<FeedGap>,
    /// The scan that is under way.
    pub rescan: Option<FeedRescan>,
    /// Deliveries that 0.3 has given up, or else the notice of parked entries.
    pub(crate) refused: Option<RefusedEntries>,
    /// The progress of the background comparison.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comparison: Option<ComparisonState>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) parking: Option<ParkingMark>,
    /// See [`crate::PullProgress::notes`].
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub(crate) notes: Value,
}

/// Sums up a consumer's parked entries while it has any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ParkingMark {
    /// Too high until the next retry if an entry was parked twice.
    count: u64,
    /// Set while entries are stalled.
    stalled_since_ms: Option<UnixMillis>,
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
        Self {
            v: FORMAT_VERSION,
            cursor,
            failure: None,
            gap: None,
            rescan: None,
            refused: None,
            comparison: None,
            parking: None,
            notes: Value::Null,
        }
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

    /// The time since which entries have been stalled without a break.
    pub(crate) fn stalled_since(&self) -> Option<UnixMillis> {
        self.parking?.stalled_since_ms
    }

    /// The deliveries that 0.3 has given up without parking them.
    pub fn given_up(&self) -> Option<&RefusedEntries> {
        self.refused.as_ref().filter(|refused| refused.cause != PARKED_NOTICE)
    }

    /// Lets 0.3 count the parked entries. It must not scan for them: its scan takes some refusals for successes.
    pub(crate) fn renew_parked_notice(&mut self) {
        if self.given_up().is_none() {
            let notice = |mark: ParkingMark| RefusedEntries {
                count: mark.count,
                cause: PARKED_NOTICE.to_owned(),
            };
            self.refused = self.parking.map(notice);
        }
    }
}

impl ParkingMark {
    /// The mark that also covers `entry`.
    pub(crate) fn with(former: Option<Self>, entry: &ParkedEntry) -> Self {
        let mut mark = former.unwrap_or_default();
        mark.count += 1;
        if entry.class == ParkingClass::Stalled {
            mark.stalled_since_ms.get_or_insert(entry.since_ms);
        }
        mark
    }

    /// The mark that agrees with these counts.
    pub(crate) fn fitted(
        former: Option<Self>,
        parked: &ParkedStatus,
        now: UnixMillis,
    ) -> Option<Self> {
        let count = parked.stalled + parked.refused;
        let since = former.and_then(|mark| mark.stalled_since_ms).unwrap_or(now);
        (count > 0)
            .then_some(Self { count, stalled_since_ms: (parked.stalled > 0).then_some(since) })
    }
}

/// A text that may quote a receiver, cut for a record.
pub(crate) fn shortened(text: &str) -> String {
    text.chars().take(CAUSE_MAX_CHARS).collect()
}

impl Feed {
    /// Whether one of the consumers `names` of `group` may still lack the record that was written at `revision`.
    /// Parked work does not count: the owner records it in [`crate::FeedSink::before_parking`].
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
