//! The entries that a consumer's cursor has passed without delivering them. They lie with the feed's entries:
//!
//! | rest of the key | value |
//! |---|---|
//! | `3`, consumer, class (1), key, subject | a [`ParkedEntry`] as JSON |
//! | `4`, consumer, class (1) | a counter of those records |
//!
//! A record commits before the cursor or the scan passes its entry, so a crash at worst parks the entry again.

use kv::{
    Batch, Direction, Entry, Guard, Key, KeyRange, KvError, Page, Write, control, decode_counter,
    encode_text,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::{Revision, UnixMillis};

use crate::log::{Feed, PARKED, PARKED_COUNTS};
use crate::records::{ConsumerState, FeedRecord, shortened};
use crate::store::FeedStore;

/// The entries of each class that a status names.
const NAMED_MAX: usize = 10;
const SWEPT_PER_BATCH: usize = 2048;

/// The reason for which an entry is parked. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ParkingClass {
    /// It keeps failing although the receiver works. It still belongs to the backlog.
    Stalled = 0,
    /// The receiver has rejected it, and a retry succeeds only after a remedy.
    Refused = 1,
}

/// A delivery that a sink can repeat without the feed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParkedWork {
    /// See [`crate::FeedSink::key_of`].
    pub key: String,
    /// Identifies and orders the work of one key.
    pub subject: String,
    /// The revision of the change that has caused it.
    pub revision: Revision,
    /// Only the sink interprets it.
    pub details: Value,
}

/// A delivery that is retried apart from the feed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParkedEntry {
    /// The delivery.
    pub work: ParkedWork,
    /// Its class.
    pub class: ParkingClass,
    /// The last failure; `None` if it only waits for an earlier entry of its key.
    pub cause: Option<String>,
    /// The time at which it was parked.
    pub since_ms: UnixMillis,
}

/// The parked entries of a consumer.
#[derive(Clone, Debug, Default)]
pub struct ParkedStatus {
    /// The number of stalled entries.
    pub stalled: u64,
    /// The number of refused entries.
    pub refused: u64,
    /// The first ten of each class, in the order of their keys.
    pub first: Vec<ParkedEntry>,
}

impl ParkingClass {
    pub(crate) const ALL: [Self; 2] = [Self::Stalled, Self::Refused];
}

impl ParkedEntry {
    pub(crate) fn decode(stored: &[u8]) -> Option<Self> {
        serde_json::from_slice(stored).ok()
    }
}

impl ParkedStatus {
    /// The key and the cause of a failed entry of this class.
    pub fn example(&self, class: ParkingClass) -> Option<String> {
        let mut entries = self.first.iter().filter(|entry| entry.class == class);
        entries.find_map(|entry| Some(format!("{:?}: {}", entry.work.key, entry.cause.as_ref()?)))
    }

    pub(crate) fn count(&self, class: ParkingClass) -> u64 {
        match class {
            ParkingClass::Stalled => self.stalled,
            ParkingClass::Refused => self.refused,
        }
    }
}

/// Reads and changes the parked entries of one consumer.
pub(crate) struct ParkingLot {
    pub(crate) store: FeedStore,
    pub(crate) feed: Feed,
    /// `GROUP.NAME`.
    pub(crate) consumer: String,
}

impl ParkingLot {
    /// The status without its names.
    pub(crate) async fn counts(&self) -> Result<ParkedStatus, KvError> {
        let keys = ParkingClass::ALL.map(|class| self.counter_key(class));
        let found = self.store.kv.multi_get(&keys).await?;
        let count = |class: ParkingClass| {
            let counter = found.get(class as usize)?.as_ref()?;
            u64::try_from(decode_counter(&counter.value)?).ok()
        };
        Ok(ParkedStatus {
            stalled: count(ParkingClass::Stalled).unwrap_or_default(),
            refused: count(ParkingClass::Refused).unwrap_or_default(),
            first: Vec::new(),
        })
    }

    pub(crate) async fn status(&self) -> Result<ParkedStatus, KvError> {
        let mut status = self.counts().await?;
        for class in ParkingClass::ALL {
            if status.count(class) > 0 {
                let entries = self.page(&self.range(class), NAMED_MAX).await?.entries;
                status.first.extend(entries.iter().filter_map(|it| ParkedEntry::decode(&it.value)));
            }
        }
        Ok(status)
    }

    pub(crate) async fn page(&self, range: &KeyRange, limit: usize) -> Result<Page, KvError> {
        self.store.kv.scan(range, limit, Direction::Forward).await
    }

    pub(crate) async fn has_stalled(&self, key: &str) -> Result<bool, KvError> {
        let range = self.range_of_key(ParkingClass::Stalled, key);
        Ok(!self.page(&range, 1).await?.entries.is_empty())
    }

    /// Stores `new`. An entry of the same subject keeps its work and its class, and gets a new revision, so that a retry
    /// which has begun earlier cannot release it. Returns the entry as it is stored.
    pub(crate) async fn park(&self, new: ParkedEntry) -> Result<ParkedEntry, KvError> {
        let keys = ParkingClass::ALL.map(|class| self.key_of(class, &new.work));
        let found = self.store.kv.multi_get(&keys).await?;
        let mut batch = self.batch()?;
        for (key, found) in keys.into_iter().zip(&found) {
            batch.unchanged(key, found.as_ref().map(|found| found.revision));
        }
        let former = found.iter().flatten().find_map(|found| ParkedEntry::decode(&found.value));
        if former.is_none() {
            batch.write(Write::Add(self.counter_key(new.class), 1));
        }
        let cause = new.cause.as_deref().map(shortened);
        let mut entry = former.unwrap_or(new);
        entry.cause = cause.or(entry.cause);
        batch.put(self.key_of(entry.class, &entry.work), control::encode(&entry)?);
        if !self.store.commit(batch).await? {
            return Err(KvError::Unavailable("a parked change was changed meanwhile".to_owned()));
        }
        Ok(entry)
    }

    /// Replaces the `stored` entry of `class`, or releases it. Returns `false` if it has changed since it was read.
    pub(crate) async fn replace(
        &self,
        class: ParkingClass,
        stored: &Entry,
        new: Option<&ParkedEntry>,
    ) -> Result<bool, KvError> {
        let mut batch = self.batch()?;
        batch.unchanged(stored.key.clone(), Some(stored.revision));
        if new.is_none_or(|new| new.class != class) {
            batch.write(Write::Delete(stored.key.clone()));
            batch.write(Write::Add(self.counter_key(class), -1));
            batch.writes.extend(new.map(|new| Write::Add(self.counter_key(new.class), 1)));
        }
        if let Some(new) = new {
            batch.put(self.key_of(new.class, &new.work), control::encode(new)?);
        }
        self.store.commit(batch).await
    }

    pub(crate) fn range(&self, class: ParkingClass) -> KeyRange {
        KeyRange::prefix(&self.feed.key(&self.stem(PARKED, class)))
    }

    pub(crate) fn range_of_key(&self, class: ParkingClass, key: &str) -> KeyRange {
        let mut rest = self.stem(PARKED, class);
        encode_text(key, &mut rest);
        KeyRange::prefix(&self.feed.key(&rest))
    }

    /// A late lane of a removed consumer must leave no record behind.
    fn batch(&self) -> Result<Batch, KvError> {
        let mut batch = Batch::default();
        batch.guard(Guard::Exists(ConsumerState::key(self.feed, &self.consumer)?)).use_reserve();
        Ok(batch)
    }

    fn key_of(&self, class: ParkingClass, work: &ParkedWork) -> Key {
        let mut rest = self.stem(PARKED, class);
        encode_text(&work.key, &mut rest);
        rest.extend(work.subject.as_bytes());
        self.feed.key(&rest)
    }

    fn counter_key(&self, class: ParkingClass) -> Key {
        self.feed.key(&self.stem(PARKED_COUNTS, class))
    }

    fn stem(&self, section: u8, class: ParkingClass) -> Vec<u8> {
        let mut stem = vec![section];
        encode_text(&self.consumer, &mut stem);
        stem.push(class as u8);
        stem
    }

    /// Adds the removal of one page to `batch`, or that of the counter after the last.
    async fn clear_page(&self, class: ParkingClass, batch: &mut Batch) -> Result<(), KvError> {
        let range = self.range(class);
        let entries = self.page(&range, SWEPT_PER_BATCH).await?.entries;
        match entries.last().and_then(|last| range.ending_before(last.key.successor())) {
            Some(page) => batch
                .write(Write::DeleteRange(page))
                .write(Write::Add(self.counter_key(class), -(entries.len() as i64))),
            None => batch.write(Write::Delete(self.counter_key(class))),
        };
        Ok(())
    }
}

impl FeedStore {
    pub(crate) fn parking_lot(&self, feed: Feed, consumer: &str) -> ParkingLot {
        ParkingLot { store: self.clone(), feed, consumer: consumer.to_owned() }
    }

    /// Removes a page of the entries that removed consumers have parked. Returns whether none were left.
    pub(crate) async fn sweep_parked(
        &self,
        record: &FeedRecord,
        read: Revision,
    ) -> Result<bool, KvError> {
        let prefix = record.feed.key(&[PARKED_COUNTS]);
        let mut counters = kv::Cursor::live(&*self.kv, KeyRange::prefix(&prefix));
        while let Some(counter) = counters.next().await? {
            let rest = &counter.key.as_bytes()[prefix.as_bytes().len()..];
            let Some((consumer, &[class])) = kv::decode_text(rest) else { continue };
            let Some(class) = ParkingClass::ALL.get(usize::from(class)).copied() else { continue };
            if record.consumers.contains_key(&consumer) {
                continue;
            }
            let mut batch = Batch::default();
            batch.unchanged(FeedRecord::key(record.feed)?, Some(read)).use_reserve();
            batch.unchanged(counter.key.clone(), Some(counter.revision));
            self.parking_lot(record.feed, &consumer).clear_page(class, &mut batch).await?;
            self.commit(batch).await?;
            return Ok(false);
        }
        Ok(true)
    }
}
