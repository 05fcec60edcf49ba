//! The entries between a consumer's cursor and the last one that its lane has read. A slow key holds the cursor back,
//! and the other keys go on until the window is full.

use std::collections::{HashMap, VecDeque};

use crate::log::{FeedCursor, FeedEntry};

/// Bounds a lane's memory, and the repetitions after a crash.
const ENTRIES_MAX: usize = 4096;

/// An entry with its key.
pub(crate) type KeyedEntry = (String, FeedEntry);

pub(crate) struct DeliveryWindow {
    /// All entries up to here are done.
    pub(crate) cursor: FeedCursor,
    /// The position behind each later entry, and whether it is done.
    slots: VecDeque<(FeedCursor, bool)>,
    /// For each key with an entry that is ready or under way: its later entries.
    waiting: HashMap<String, VecDeque<FeedEntry>>,
    ready: VecDeque<KeyedEntry>,
}

impl DeliveryWindow {
    pub(crate) fn new(cursor: FeedCursor) -> Self {
        Self { cursor, slots: VecDeque::new(), waiting: HashMap::new(), ready: VecDeque::new() }
    }

    /// The position behind the last entry that was added.
    pub(crate) fn end(&self) -> FeedCursor {
        self.slots.back().map_or(self.cursor, |(cursor, _)| *cursor)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub(crate) fn wants_more(&self, concurrency: usize) -> bool {
        self.ready.len() < concurrency && self.slots.len() < ENTRIES_MAX
    }

    /// Adds the next entry. One without a key needs no delivery.
    pub(crate) fn add(&mut self, key: Option<String>, entry: FeedEntry) {
        self.slots.push_back((entry.cursor, key.is_none()));
        let Some(key) = key else { return self.advance() };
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
        self.slots[entry.cursor.entries_since(self.cursor) as usize - 1].1 = true;
        match self.waiting.get_mut(&key).and_then(VecDeque::pop_front) {
            // It is older than most ready entries, and the cursor waits for it.
            Some(next) => self.ready.push_front((key, next)),
            None => drop(self.waiting.remove(&key)),
        }
        self.advance();
    }

    fn advance(&mut self) {
        while let Some(&(cursor, true)) = self.slots.front() {
            self.cursor = cursor;
            self.slots.pop_front();
        }
    }
}
