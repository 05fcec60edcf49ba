//! What a reader shows, as a number and a hash; and where two readers differ. In one pass, with one page in memory.

use std::collections::VecDeque;
use std::fmt;

use types::{Revision, limits};

use super::hash::Xxh3;
use super::{OnProgress, Progress, format};
use crate::{Direction, Entry, Key, KeyRange, KvError, Reader, Step};

/// Records between two reports of progress.
pub(super) const REPORT_EVERY: u64 = 8192;

/// All records of a store: keys, values and revisions, in the order of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    /// How many.
    pub count: u64,
    /// xxh3-64 over their form in a backup.
    pub hash: u64,
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} records with hash {:016x}", self.count, self.hash)
    }
}

/// Makes a [`Digest`] of records that come in the order of their keys.
pub(super) struct Digester {
    count: u64,
    hasher: Xxh3,
    /// A record's form, kept for its room.
    buffer: Vec<u8>,
}

impl Default for Digester {
    fn default() -> Self {
        Self { count: 0, hasher: Xxh3::new(0), buffer: Vec::new() }
    }
}

impl Digester {
    pub(super) fn add(&mut self, key: &[u8], value: &[u8], revision: Revision) {
        self.buffer.clear();
        format::put_record(key, value, revision, &mut self.buffer);
        self.hasher.add(&self.buffer);
        self.count += 1;
    }

    pub(super) fn digest(&self) -> Digest {
        Digest { count: self.count, hash: self.hasher.value() }
    }
}

/// Reads everything that `reader` shows.
///
/// # Errors
/// Those of the reader.
pub async fn digest(reader: &dyn Reader, on_progress: OnProgress<'_>) -> Result<Digest, KvError> {
    let mut digester = Digester::default();
    let mut progress = Progress::default();
    for space in Key::spaces() {
        let mut visit = |key: &[u8], value: &[u8], revision: Revision| {
            digester.add(key, value, revision);
            progress.records += 1;
            progress.bytes += (key.len() + value.len()) as u64;
            if progress.records.is_multiple_of(REPORT_EVERY) {
                on_progress(progress);
            }
            Step::Next
        };
        reader.visit(&KeyRange::prefix(&space), &mut visit).await?;
    }
    on_progress(progress);
    Ok(digester.digest())
}

/// A key at which two readers differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Where.
    pub key: Key,
    /// The revision that the left one shows; `None` when it has no such record.
    pub left: Option<Revision>,
    /// The same of the right one. With equal revisions, the values differ.
    pub right: Option<Revision>,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = self.key.as_bytes().escape_ascii();
        match (self.left, self.right) {
            (Some(left), Some(right)) if left == right => {
                write!(f, "{key} has other values at revision {left}")
            }
            (Some(left), Some(right)) => write!(f, "{key} has revision {left} and {right}"),
            (Some(left), None) => write!(f, "{key} (revision {left}) is missing on the right"),
            (None, Some(right)) => write!(f, "{key} (revision {right}) is missing on the left"),
            (None, None) => write!(f, "{key}"),
        }
    }
}

/// The first differences between what two readers show, at most `limit`; none when they show the same.
///
/// # Errors
/// Those of the readers.
pub async fn compare(
    left: &dyn Reader,
    right: &dyn Reader,
    limit: usize,
) -> Result<Vec<Difference>, KvError> {
    let (mut left, mut right) = (Entries::new(left), Entries::new(right));
    let (mut a, mut b) = (left.next().await?, right.next().await?);
    let mut differences = Vec::new();
    while differences.len() < limit {
        let order = match (&a, &b) {
            (None, None) => break,
            (Some(_), None) => std::cmp::Ordering::Less,
            (None, Some(_)) => std::cmp::Ordering::Greater,
            (Some(a), Some(b)) => a.key.cmp(&b.key),
        };
        let mine = if order.is_le() { std::mem::replace(&mut a, left.next().await?) } else { None };
        let other =
            if order.is_ge() { std::mem::replace(&mut b, right.next().await?) } else { None };
        if mine != other
            && let Some(Entry { key, .. }) = mine.as_ref().or(other.as_ref())
        {
            differences.push(Difference {
                key: key.clone(),
                left: mine.as_ref().map(|entry| entry.revision),
                right: other.as_ref().map(|entry| entry.revision),
            });
        }
    }
    Ok(differences)
}

/// All entries that a reader shows, in the order of keys.
pub(super) struct Entries<'a> {
    reader: &'a dyn Reader,
    /// What is still to be read.
    ranges: VecDeque<KeyRange>,
    page: std::vec::IntoIter<Entry>,
}

impl<'a> Entries<'a> {
    pub(super) fn new(reader: &'a dyn Reader) -> Self {
        let ranges = Key::spaces().iter().map(KeyRange::prefix).collect();
        Self { reader, ranges, page: Vec::new().into_iter() }
    }

    /// The next one; `None` behind the last.
    pub(super) async fn next(&mut self) -> Result<Option<Entry>, KvError> {
        loop {
            if let Some(entry) = self.page.next() {
                return Ok(Some(entry));
            }
            let Some(range) = self.ranges.pop_front() else { return Ok(None) };
            let limit = limits::KV_SCAN_MAX_ENTRIES;
            let page = self.reader.scan(&range, limit, Direction::Forward).await?;
            let last = page.entries.last().filter(|_| page.more);
            if let Some(rest) = last.and_then(|last| range.starting_at(last.key.successor())) {
                self.ranges.push_front(rest);
            }
            self.page = page.entries.into_iter();
        }
    }
}
