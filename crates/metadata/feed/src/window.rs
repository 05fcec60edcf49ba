//! The undelivered entries between a consumer's cursor and the last one that its lane has read. A slow entry holds the
//! cursor back, but no other key: delivered entries take no room.

use std::collections::{BTreeMap, HashMap, VecDeque};

use crate::log::{FeedCursor, FeedEntry};

/// An entry with its key.
pub(crate) type KeyedEntry = (String, FeedEntry);

pub(crate) struct DeliveryWindow {
    /// The position behind the last entry that was added.
    pub(crate) end: FeedCursor,
    /// The position before each undelivered entry, by the entry's count.
    open: BTreeMap<u64, FeedCursor>,
    /// For each key with an entry that is ready or under way: its later entries.
    waiting: HashMap<String, VecDeque<FeedEntry>>,
    ready: VecDeque<KeyedEntry>,
}

impl DeliveryWindow {
    pub(crate) fn new(cursor: FeedCursor) -> Self {
        Self { end: cursor, open: BTreeMap::new(), waiting: HashMap::new(), ready: VecDeque::new() }
    }

    /// All entries up to here are done.
    pub(crate) fn cursor(&self) -> FeedCursor {
        self.open.values().next().copied().unwrap_or(self.end)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// The entries that were taken and are not finished.
    pub(crate) fn under_way(&self) -> usize {
        self.waiting.len() - self.ready.len()
    }

    pub(crate) fn wants_more(&self, concurrency: usize, entries_max: usize) -> bool {
        self.ready.len() < concurrency && self.open.len() < entries_max
    }

    /// Adds the next entry. One without a key needs no delivery.
    pub(crate) fn add(&mut self, key: Option<String>, entry: FeedEntry) {
        let before = std::mem::replace(&mut self.end, entry.cursor);
        let Some(key) = key else { return };
        self.open.insert(entry.cursor.count, before);
        match self.waiting.get_mut(&key) {
            Some(later) => later.push_back(entry),
            None => {
                self.waiting.insert(key.clone(), VecDeque::new());
                self.ready.push_back((key, entry));
            }
        }
    }

    pub(crate) fn take_ready(&mut self) -> Option<KeyedEntry> {
        self.ready.pop_front()
    }

    /// Ends an entry that was taken, which makes the next of its key ready.
    pub(crate) fn finish(&mut self, (key, entry): KeyedEntry) {
        self.open.remove(&entry.cursor.count);
        match self.waiting.get_mut(&key).and_then(VecDeque::pop_front) {
            // It is older than most ready entries, and the cursor waits for it.
            Some(next) => self.ready.push_front((key, next)),
            None => drop(self.waiting.remove(&key)),
        }
    }
}
