//! Keeps the payloads of committed entries in the log until the state machine takes them.
//!
//! The library reads all entries that wait to be applied into memory, and bounds only the number that it reads ahead. A
//! replica that lags behind an import would hold gigabytes. So the library gets these entries with empty payloads, which
//! no proposal has, and the machine reads the payloads a part at a time.

use std::collections::VecDeque;
use std::io;

use bytes::Bytes;
use openraft::EntryPayload;

use super::LogStore;
use crate::types::{Entry, Payload};

/// The most that one read takes from the log, unless a single entry is longer.
const PART_BYTES: u64 = 4 << 20;

/// The entries from `from` up to `end`, without the payloads of proposals.
pub(super) async fn read(store: &LogStore, mut from: u64, end: u64) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    while from < end {
        let part = store.read(from, end, PART_BYTES).await?;
        let Some(last) = part.last() else { break };
        from = last.log_id.index + 1;
        entries.extend(part.into_iter().map(withhold));
    }
    Ok(entries)
}

fn withhold(entry: Entry) -> Entry {
    match entry.payload {
        EntryPayload::Normal(_) => {
            Entry { log_id: entry.log_id, payload: EntryPayload::Normal(Payload(Bytes::new())) }
        }
        EntryPayload::Blank | EntryPayload::Membership(_) => entry,
    }
}

/// Gives ascending entries their payloads back.
pub(crate) struct PayloadReader<'a> {
    store: &'a LogStore,
    /// The index behind the last entry that it will get. Later ones may be uncommitted.
    end: u64,
    part: VecDeque<Entry>,
}

impl<'a> PayloadReader<'a> {
    pub(crate) fn new(store: &'a LogStore, end: u64) -> Self {
        Self { store, end, part: VecDeque::new() }
    }

    pub(crate) async fn complete(&mut self, entry: Entry) -> io::Result<Entry> {
        if !matches!(&entry.payload, EntryPayload::Normal(payload) if payload.0.is_empty()) {
            return Ok(entry);
        }
        let index = entry.log_id.index;
        while self.part.pop_front_if(|it| it.log_id.index < index).is_some() {}
        if self.part.is_empty() {
            self.part = self.store.read(index, self.end, PART_BYTES).await?.into();
        }
        let whole = self.part.pop_front().filter(|it| it.log_id == entry.log_id);
        whole.ok_or_else(|| {
            io::Error::other(format!("the committed entry {index} has left the raft log"))
        })
    }
}
