//! Reads entries back: the newest from memory, older ones from their files.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::Inner;
use super::error::LogError;
use super::format::{Op, RECORD_BYTES, decode_record};
use super::memory::{Entry, Place, Segment};
use super::scan::body_verifies;

/// How much is read from a file at once, unless a single entry needs more.
const CHUNK_BYTES: u64 = 256 << 10;

/// What of a range is read where; made in a moment, under the lock, so that it is of one moment.
pub(super) struct Plan {
    /// Files, each with a place to begin at and the indexes to take.
    old: Vec<(Arc<Segment>, Place, Range<u64>)>,
    recent: Vec<Entry>,
    /// Index of the next entry, and one past the last.
    next: u64,
    end: u64,
    /// How many bytes of payload may still be added to a list that is not empty.
    room: u64,
}

impl Inner {
    /// Plans to read the entries of `range` that are there.
    pub(super) fn plan(&self, range: Range<u64>, max_bytes: u64) -> Plan {
        let next = self.state.next_index().unwrap_or(0);
        let (from, end) = (range.start.max(self.begin), range.end.min(next));
        let (old, newest) = (Vec::new(), Vec::new());
        let mut plan = Plan { old, recent: newest, next: from, end, room: max_bytes };
        if from >= end {
            return plan;
        }
        let recent = self.recent.first().unwrap_or(next);
        if from < recent {
            plan.old = self.old(from, recent.min(end));
        }
        let mut bytes = 0u64;
        for entry in self.recent.from(from.max(recent)) {
            if entry.id.index >= end || (bytes >= max_bytes && !plan.recent.is_empty()) {
                break;
            }
            bytes = bytes.saturating_add(entry.payload.len() as u64);
            plan.recent.push(entry.clone());
        }
        plan
    }

    fn old(&self, from: u64, end: u64) -> Vec<(Arc<Segment>, Place, Range<u64>)> {
        let segments: &BTreeMap<u64, Arc<Segment>> = &self.segments;
        let found = self.index.look_up(from, end).into_iter();
        found
            .filter_map(|(place, from, until)| {
                let segment = segments.get(&place.segment)?;
                Some((segment.clone(), place, from..until.min(end)))
            })
            .collect()
    }
}

impl Plan {
    /// Whether no file has to be read.
    pub(super) fn is_in_memory(&self) -> bool {
        self.old.is_empty()
    }

    /// Reads. At least one entry, if there is any; then no more than the bytes that the plan was made for, and the
    /// one that exceeds them. Blocks unless all is in memory.
    pub(super) fn run(mut self, dir: &Path) -> Result<Vec<Entry>, LogError> {
        let mut entries = Vec::new();
        for (segment, place, range) in std::mem::take(&mut self.old) {
            if !self.read(&segment, place, range, &mut entries)? {
                return Ok(entries);
            }
        }
        for entry in std::mem::take(&mut self.recent) {
            if !self.add(entry, &mut entries) {
                return Ok(entries);
            }
        }
        if self.next < self.end {
            let message = format!("entry {} is not where it should be", self.next);
            return Err(LogError::Unreadable { path: dir.to_owned(), message });
        }
        Ok(entries)
    }

    /// Adds an entry; whether there is room for more. One behind a gap is left out.
    fn add(&mut self, entry: Entry, entries: &mut Vec<Entry>) -> bool {
        if entry.id.index == self.next {
            self.next += 1;
            self.room = self.room.saturating_sub(entry.payload.len() as u64);
            entries.push(entry);
        }
        self.room > 0
    }

    /// Adds the entries of `range` from the file; whether there is room for more.
    fn read(
        &mut self,
        segment: &Segment,
        place: Place,
        range: Range<u64>,
        entries: &mut Vec<Entry>,
    ) -> Result<bool, LogError> {
        let mut chunk = Chunk::new(segment, place.offset)?;
        let mut next = range.start;
        while next < range.end {
            let Some(entry) = chunk.next()? else { continue };
            if entry.id.index < next {
                continue;
            }
            if entry.id.index > next {
                return Err(chunk.damaged());
            }
            next += 1;
            if !self.add(entry, entries) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// A part of a segment's file.
struct Chunk<'a> {
    segment: &'a Segment,
    len: u64,
    /// Where in the file `bytes` begins, and where the next record does.
    begin: u64,
    at: u64,
    bytes: Bytes,
}

impl<'a> Chunk<'a> {
    fn new(segment: &'a Segment, at: u64) -> Result<Self, LogError> {
        let len = segment.file.len().map_err(|error| unreadable(&segment.path, &error))?;
        Ok(Self { segment, len, begin: at, at, bytes: Bytes::new() })
    }

    /// The next record, if it is an entry. Payloads are parts of what was read at once, not copies.
    fn next(&mut self) -> Result<Option<Entry>, LogError> {
        let head = self.get(RECORD_BYTES as u64)?;
        let decoded = decode_record(&head, self.segment.salt, self.at);
        let (record, _) = decoded.map_err(|_| self.damaged())?;
        let bytes = self.get(record.disk_len())?;
        let body = bytes.slice(RECORD_BYTES..);
        if !body_verifies(&record, &body) {
            return Err(self.damaged());
        }
        self.at += record.disk_len();
        let Op::Entry { id, kind } = record.op else { return Ok(None) };
        Ok(Some(Entry { id, kind, payload: body.slice(..record.len as usize) }))
    }

    /// The `len` bytes from here on.
    fn get(&mut self, len: u64) -> Result<Bytes, LogError> {
        if self.at + len > self.begin + self.bytes.len() as u64 {
            let left = self.len.saturating_sub(self.at);
            if len > left {
                return Err(self.damaged());
            }
            let read =
                self.segment.file.read_vec(len.max(CHUNK_BYTES).min(left) as usize, self.at, true);
            self.bytes = read.map_err(|error| unreadable(&self.segment.path, &error))?.into();
            self.begin = self.at;
        }
        let begin = (self.at - self.begin) as usize;
        Ok(self.bytes.slice(begin..begin + len as usize))
    }

    fn damaged(&self) -> LogError {
        LogError::Damaged { path: self.segment.path.clone(), at: self.at }
    }
}

fn unreadable(path: &Path, error: &std::io::Error) -> LogError {
    LogError::Unreadable { path: path.to_owned(), message: error.to_string() }
}
