//! Reads a range of any length page by page, from a snapshot or from the live store.

use std::collections::VecDeque;

use types::limits::KV_SCAN_MAX_ENTRIES;

use crate::{Direction, Entry, Key, KeyRange, Kv, KvError, Page, Reader, RequestReader};

/// Entries per page unless the caller sets another size.
const PAGE_ENTRIES: usize = 256;

/// A position in a range of records. It fetches a page only when the caller needs an entry of it.
pub struct Cursor<'a> {
    source: Source<'a>,
    direction: Direction,
    page_entries: usize,
    /// The part of the range that is not fetched yet.
    rest: Option<KeyRange>,
    page: VecDeque<Entry>,
}

enum Source<'a> {
    Snapshot(&'a dyn Reader),
    Live(&'a dyn Kv),
    Request(&'a RequestReader<'a>),
}

impl<'a> Cursor<'a> {
    /// Reads `range` at the revision of a snapshot.
    pub fn new(reader: &'a dyn Reader, range: KeyRange) -> Self {
        Self::over(Source::Snapshot(reader), range)
    }

    /// Reads each page of `range` at the newest revision. The cursor never expires, and the caller may commit between
    /// entries, but two pages may show different revisions.
    pub fn live(kv: &'a dyn Kv, range: KeyRange) -> Self {
        Self::over(Source::Live(kv), range)
    }

    /// As [`Self::live`], but at any revision that `reader` allows.
    pub fn of_request(reader: &'a RequestReader<'a>, range: KeyRange) -> Self {
        Self::over(Source::Request(reader), range)
    }

    fn over(source: Source<'a>, range: KeyRange) -> Self {
        let (direction, page) = (Direction::Forward, VecDeque::new());
        Self { source, direction, page_entries: PAGE_ENTRIES, rest: Some(range), page }
    }

    /// Sets the order of the keys, before the first read. The default is ascending.
    #[must_use]
    pub fn direction(self, direction: Direction) -> Self {
        Self { direction, ..self }
    }

    /// Sets the page size: see [`Self::set_page_entries`].
    #[must_use]
    pub fn page_entries(mut self, entries: usize) -> Self {
        self.set_page_entries(entries);
        self
    }

    /// Sets the size of the pages that are not fetched yet, clamped to what one scan may return.
    pub fn set_page_entries(&mut self, entries: usize) {
        self.page_entries = entries.clamp(1, KV_SCAN_MAX_ENTRIES);
    }

    /// The next entry, without moving past it.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn peek(&mut self) -> Result<Option<&Entry>, KvError> {
        if self.page.is_empty()
            && let Some(range) = &self.rest
        {
            let (limit, direction) = (self.page_entries, self.direction);
            let page = match self.source {
                Source::Snapshot(reader) => reader.scan(range, limit, direction).await?,
                Source::Live(kv) => kv.scan(range, limit, direction).await?,
                Source::Request(reader) => reader.scan(range, limit, direction).await?,
            };
            self.rest = page.rest_of(range, direction);
            self.page = page.entries.into();
        }
        Ok(self.page.front())
    }

    /// The next entry.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn next(&mut self) -> Result<Option<Entry>, KvError> {
        if self.page.is_empty() {
            self.peek().await?;
        }
        Ok(self.page.pop_front())
    }

    /// Up to `max` entries, all from one page. Only an empty result means the end of the range.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn next_some(&mut self, max: usize) -> Result<Vec<Entry>, KvError> {
        self.peek().await?;
        Ok(self.page.drain(..max.min(self.page.len())).collect())
    }
}

impl Page {
    /// What is left of `range` after this page of it; `None` after the last page.
    pub fn rest_of(&self, range: &KeyRange, direction: Direction) -> Option<KeyRange> {
        range.beyond(&self.entries.last().filter(|_| self.more)?.key, direction)
    }
}

impl KeyRange {
    /// The part of the range that a scan in `direction` reaches after `key`.
    pub fn beyond(&self, key: &Key, direction: Direction) -> Option<Self> {
        match direction {
            Direction::Forward => self.starting_at(key.successor()),
            Direction::Backward => self.ending_before(key.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use types::{BatchId, SessionId, UnixMillis};

    use super::*;
    use crate::memory::Memory;
    use crate::{Batch, commit_known};

    const SESSION: SessionId = SessionId::new(1);

    async fn put(kv: &dyn Kv, sequence: u64, paths: &[&str]) {
        let mut batch = Batch::default();
        for path in paths {
            batch.put(Key::control(path).expect("a key"), path.replace('/', ""));
        }
        commit_known(kv, BatchId { session: SESSION, sequence }, batch).await.expect("commits");
    }

    async fn values(mut cursor: Cursor<'_>) -> String {
        let mut values = Vec::new();
        while let Some(entry) = cursor.next().await.expect("answers") {
            values.push(String::from_utf8_lossy(&entry.value).into_owned());
        }
        values.join(" ")
    }

    #[tokio::test]
    async fn pages_join_up_in_both_directions_and_only_a_live_cursor_sees_later_commits() {
        let kv = Memory::new();
        kv.open_session(SESSION, "test", UnixMillis(0)).await.expect("opens");
        put(&*kv, 1, &["/a/1", "/a/2", "/a/3", "/b/1"]).await;
        let range = KeyRange::prefix(&Key::control("/a/").expect("a key"));
        let snapshot = kv.snapshot().await.expect("a snapshot");
        let mut begun = Cursor::live(&*kv, range.clone()).page_entries(2);
        assert_eq!(begun.next_some(5).await.expect("answers").len(), 2);
        put(&*kv, 2, &["/a/4"]).await;
        assert_eq!(values(begun).await, "a3 a4");
        for entries in [0, 1, 2, 3, usize::MAX] {
            let old = Cursor::new(&*snapshot, range.clone()).page_entries(entries);
            assert_eq!(values(old).await, "a1 a2 a3");
            let live = Cursor::live(&*kv, range.clone()).page_entries(entries);
            assert_eq!(values(live.direction(Direction::Backward)).await, "a4 a3 a2 a1");
        }
    }
}
