//! What of the log is kept in memory: the newest entries, and for older ones where in which file to look.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;

use bytes::Bytes;
use runtime::disk::File;

use super::format::{EntryId, RECORD_BYTES};

/// An entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its name.
    pub id: EntryId,
    /// What is in the payload; opaque here.
    pub kind: u8,
    /// The payload.
    pub payload: Bytes,
}

impl Entry {
    /// Bytes of memory that it takes, about.
    pub(super) fn weight(&self) -> usize {
        self.payload.len() + RECORD_BYTES + std::mem::size_of::<Self>()
    }
}

/// A segment file that is open.
pub(super) struct Segment {
    pub(super) number: u64,
    pub(super) salt: u64,
    /// Index of the last entry when it was made.
    pub(super) after: Option<u64>,
    pub(super) path: PathBuf,
    pub(super) file: Box<dyn File>,
}

/// The newest entries, without a gap up to the last. Those that are not written are always among them.
#[derive(Default)]
pub(super) struct Recent {
    entries: VecDeque<(u64, Entry)>,
    bytes: usize,
}

impl Recent {
    /// Adds the newest entry, which the writer will write as a part of task `task`.
    pub(super) fn push(&mut self, task: u64, entry: Entry) {
        self.bytes += entry.weight();
        self.entries.push_back((task, entry));
    }

    /// Forgets the entries at `from` and behind.
    pub(super) fn cut(&mut self, from: u64) {
        while self.entries.back().is_some_and(|(_, entry)| entry.id.index >= from) {
            self.forget(VecDeque::pop_back);
        }
    }

    /// Forgets the entries up to `upto`.
    pub(super) fn purge(&mut self, upto: u64) {
        while self.entries.front().is_some_and(|(_, entry)| entry.id.index <= upto) {
            self.forget(VecDeque::pop_front);
        }
    }

    /// Forgets the oldest that are written, which all tasks up to `written` are, while there are too many bytes.
    pub(super) fn shrink(&mut self, written: u64, limit: usize) {
        while self.bytes > limit && self.entries.front().is_some_and(|(task, _)| *task <= written) {
            self.forget(VecDeque::pop_front);
        }
    }

    fn forget(&mut self, pop: impl Fn(&mut VecDeque<(u64, Entry)>) -> Option<(u64, Entry)>) {
        if let Some((_, entry)) = pop(&mut self.entries) {
            self.bytes -= entry.weight();
        }
    }

    /// Index of the oldest one.
    pub(super) fn first(&self) -> Option<u64> {
        self.entries.front().map(|(_, entry)| entry.id.index)
    }

    /// Entries from `from` on, of which the first is known to be here.
    pub(super) fn from(&self, from: u64) -> impl Iterator<Item = &Entry> {
        let skip = self.first().map_or(0, |first| from.saturating_sub(first));
        let skip = usize::try_from(skip).unwrap_or(usize::MAX).min(self.entries.len());
        self.entries.range(skip..).map(|(_, entry)| entry)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Where an entry stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    /// Number of the segment.
    pub(super) segment: u64,
    /// Where in its file the record begins.
    pub(super) offset: u64,
}

/// Where some of the written entries stand. Between two of them the entries follow each other in one file, with
/// only records of other kinds in between.
#[derive(Default)]
pub(super) struct Index {
    places: BTreeMap<u64, Place>,
    /// The place that was noted last and the entry that was written last, as long as there is no break.
    newest: Option<(Place, u64)>,
}

impl Index {
    /// Takes note that an entry was written: at the latest every `sparse` bytes its place is kept.
    pub(super) fn note(&mut self, index: u64, place: Place, sparse: u64) {
        let is_near = |(near, last): (Place, u64)| {
            near.segment == place.segment
                && place.offset.saturating_sub(near.offset) < sparse
                && last.checked_add(1) == Some(index)
        };
        match self.newest {
            Some(newest) if is_near(newest) => self.newest = Some((newest.0, index)),
            _ => {
                self.places.insert(index, place);
                self.newest = Some((place, index));
            }
        }
    }

    /// Entries at `from` and behind are gone.
    pub(super) fn cut(&mut self, from: u64) {
        self.places.split_off(&from);
        // What is written next does not follow the last entry in the file.
        self.newest = None;
    }

    /// Segments before this one are gone.
    pub(super) fn drop_before(&mut self, segment: u64) {
        self.places.retain(|_, place| place.segment >= segment);
    }

    /// Where to look for the entries of a range: for each place the first index that may be there and the one
    /// that is not there any more.
    pub(super) fn look_up(&self, from: u64, end: u64) -> Vec<(Place, u64, u64)> {
        let begin = self.places.range(..=from).next_back().map_or(from, |(index, _)| *index);
        let mut found: Vec<(Place, u64, u64)> = Vec::new();
        for (index, place) in self.places.range(begin..end.max(begin)) {
            if let Some((_, _, until)) = found.last_mut() {
                *until = *index;
            }
            found.push((*place, (*index).max(from), end));
        }
        found
    }
}
