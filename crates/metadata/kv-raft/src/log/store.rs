//! The log as the consensus library wants it. Not here: anything about files.
//!
//! An entry's payload is written as it is, and read back as a part of what was read: nothing is copied or encoded
//! again on the way.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use bytes::Bytes;
use futures::Stream;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{EntryPayload, OptionalSend, RaftLogReader};
use tokio::sync::oneshot;
use twox_hash::XxHash3_64;

use super::{Done, Entry, EntryId, Log, LogError, Stamp, Vote};
use crate::ids::ReplicaId;
use crate::membership;
use crate::types::{self, LeaderId, Payload, TypeConfig};

/// How much is read for one message to a follower.
const MESSAGE_BYTES: u64 = 4 << 20;

const BLANK: u8 = 0;
const NORMAL: u8 = 1;
/// The kind of entries that hold a membership.
pub(crate) const MEMBERSHIP: u8 = 2;

/// A log in the library's hands. Clones are the same log.
#[derive(Clone)]
pub(crate) struct LogStore {
    log: Arc<Log>,
}

impl LogStore {
    /// Of an open log.
    pub(crate) fn new(log: Arc<Log>) -> Self {
        Self { log }
    }

    /// Reads the entries of a range, at least one if there is any, from memory or, on a thread that may block, from
    /// files.
    pub(super) async fn read(
        &self,
        from: u64,
        end: u64,
        max_bytes: u64,
    ) -> io::Result<Vec<types::Entry>> {
        let entries = match self.log.read_now(from..end, max_bytes) {
            Some(entries) => entries,
            None => {
                let log = self.log.clone();
                let read = tokio::task::spawn_blocking(move || log.read(from..end, max_bytes));
                read.await.map_err(io::Error::other)?.map_err(LogError::into_io)?
            }
        };
        entries.into_iter().map(decode_entry).collect()
    }

    /// Waits until all that the log has queued is durable.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        self.answered(|log, done| log.append(Vec::new(), done)).await
    }

    /// Asks for something, and waits until it is durable.
    async fn answered(
        &self,
        ask: impl FnOnce(&Log, Done) -> Result<(), LogError>,
    ) -> io::Result<()> {
        let (sender, answer) = oneshot::channel();
        ask(&self.log, Box::new(move |outcome| drop(sender.send(outcome))))
            .map_err(LogError::into_io)?;
        answer.await.unwrap_or(Err(LogError::Closed)).map_err(LogError::into_io)
    }
}

/// The stamp of a replica's log.
pub(crate) fn stamp(cluster: &str, replica: ReplicaId) -> Stamp {
    let mut name = [0; 16];
    let (first, second) = name.split_at_mut(8);
    first.copy_from_slice(&XxHash3_64::oneshot(cluster.as_bytes()).to_be_bytes());
    second.copy_from_slice(&XxHash3_64::oneshot_with_seed(1, cluster.as_bytes()).to_be_bytes());
    Stamp { cluster: name, replica: replica.to_bytes() }
}

/// As the log keeps it.
pub(crate) fn entry_id(id: &types::LogId) -> EntryId {
    EntryId { index: id.index, term: id.leader_id.term, leader: id.leader_id.node_id.to_bytes() }
}

fn decode_id(id: EntryId) -> types::LogId {
    let node_id = ReplicaId::from_bytes(id.leader);
    types::LogId { leader_id: LeaderId { term: id.term, node_id }, index: id.index }
}

fn encode_vote(vote: &types::Vote) -> Vote {
    Vote {
        term: vote.leader_id.term,
        leader: vote.leader_id.node_id.to_bytes(),
        committed: vote.committed,
    }
}

fn decode_vote(vote: Vote) -> types::Vote {
    let node_id = ReplicaId::from_bytes(vote.leader);
    types::Vote { leader_id: LeaderId { term: vote.term, node_id }, committed: vote.committed }
}

/// As the log keeps it.
pub(crate) fn encode_entry(entry: types::Entry) -> Entry {
    let (kind, payload) = match entry.payload {
        EntryPayload::Blank => (BLANK, Bytes::new()),
        EntryPayload::Normal(payload) => (NORMAL, payload.0),
        EntryPayload::Membership(members) => (MEMBERSHIP, membership::encode(&members)),
    };
    Entry { id: entry_id(&entry.log_id), kind, payload }
}

/// Reads [`encode_entry`]'s form.
///
/// # Errors
/// When it is of a kind or version that is not known.
pub(crate) fn decode_entry(entry: Entry) -> io::Result<types::Entry> {
    let payload = match entry.kind {
        BLANK if entry.payload.is_empty() => Some(EntryPayload::Blank),
        NORMAL => Some(EntryPayload::Normal(Payload(entry.payload))),
        MEMBERSHIP => membership::decode(&entry.payload).map(EntryPayload::Membership),
        _ => None,
    };
    let payload = payload.ok_or_else(|| {
        let what = format!(
            "entry {} of the raft log is of a kind or version that this program does not know",
            entry.id.index
        );
        io::Error::new(io::ErrorKind::InvalidData, what)
    })?;
    Ok(types::Entry { log_id: decode_id(entry.id), payload })
}

/// The first index of a range, and the one behind its last.
fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(index) => index.saturating_add(1),
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    (from, end)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<types::Entry>, io::Error> {
        let (from, end) = bounds(&range);
        self.read(from, end, u64::MAX).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<types::Entry>, io::Error> {
        self.read(start, end, MESSAGE_BYTES).await
    }

    /// The library reads through this only what it will apply: see `withheld.rs`.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<types::Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, end) = bounds(&range);
        futures::stream::iter(match super::withheld::read(self, from, end).await {
            Ok(entries) => entries.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        })
    }

    async fn read_vote(&mut self) -> Result<Option<types::Vote>, io::Error> {
        Ok(self.log.state().vote.map(decode_vote))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.log.state();
        Ok(LogState {
            last_purged_log_id: state.purged.map(decode_id),
            last_log_id: state.last.map(decode_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &types::Vote) -> Result<(), io::Error> {
        let vote = encode_vote(vote);
        self.answered(|log, done| log.save_vote(vote, done)).await
    }

    async fn save_committed(&mut self, committed: Option<types::LogId>) -> Result<(), io::Error> {
        match committed {
            Some(id) => self.log.save_committed(entry_id(&id)).map_err(LogError::into_io),
            None => Ok(()),
        }
    }

    async fn read_committed(&mut self) -> Result<Option<types::LogId>, io::Error> {
        Ok(self.log.state().committed.map(decode_id))
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = types::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().map(encode_entry).collect();
        let done = move |outcome: Result<(), LogError>| {
            callback.io_completed(outcome.map_err(LogError::into_io));
        };
        self.log.append(entries, Box::new(done)).map_err(LogError::into_io)
    }

    /// Waits until it is durable. The library applies entries as soon as they are handed to [`Self::append`], for a
    /// majority has them: a power cut may find them applied and not in the log, which then goes on behind them. But
    /// were what they replace still in the log, it would contradict what was applied.
    async fn truncate_after(&mut self, last_log_id: Option<types::LogId>) -> Result<(), io::Error> {
        let last = last_log_id.as_ref().map(entry_id);
        self.log.truncate(last).map_err(LogError::into_io)?;
        self.flush().await
    }

    /// Nothing has to be waited for: it stands in the file before what is asked for later.
    async fn purge(&mut self, log_id: types::LogId) -> Result<(), io::Error> {
        self.log.purge(entry_id(&log_id)).map_err(LogError::into_io)
    }
}
