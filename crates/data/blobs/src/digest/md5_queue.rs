//! The bytes that wait for MD5, and the choice of the streams that advance together. It has no lock and no thread.
//!
//! Lanes only save time when several streams have bytes at the same moment, so bytes rest here until one of these holds:
//!
//! * Every stream has a batch, or enough streams to fill the lanes. A lone stream therefore waits for no other.
//! * One stream has [`DUE_BYTES`]. A slow client therefore delays another only until that has sent this much.
//! * A request waits for its stream, or has received a large body to its end.
//! * A stream had no turn between two sweeps. Resting bytes pin buffers, which a slow client must not keep.
//!
//! The other streams then come along with the bytes that they have.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::task::Waker;

use bytes::Bytes;
use md5_lanes::Md5State;

/// The most bytes of one stream in a round: about half a millisecond.
pub(super) const ROUND_BYTES: usize = 256 << 10;
/// The backlog at which a stream stops waiting for others. It then advances until half is left.
pub(super) const DUE_BYTES: usize = 2 << 20;

pub(super) type StreamId = u64;

/// The streams of all bodies under way.
pub(super) struct Md5Queue {
    streams: HashMap<StreamId, QueuedStream>,
    lanes: usize,
    full_speed_lanes: usize,
    /// Source of ids and turns.
    counter: u64,
    /// The counter at the last sweep.
    swept: u64,
}

#[derive(Default)]
struct QueuedStream {
    /// `None` while a round has it.
    state: Option<Md5State>,
    pieces: VecDeque<Bytes>,
    /// Includes the bytes in a round.
    backlog_bytes: usize,
    priority: StreamPriority,
    /// Among equal priorities the lowest goes first.
    turn: u64,
    /// A task, and the backlog in bytes at which it continues.
    waiter: Option<(Waker, usize)>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum StreamPriority {
    #[default]
    Resting,
    Due,
    /// Lasts until the backlog is empty.
    Urgent,
}

/// Streams that left the queue to be hashed together.
pub(super) struct Md5Round(Vec<RoundLane>);

struct RoundLane {
    id: StreamId,
    state: Md5State,
    pieces: Vec<Bytes>,
    len_bytes: usize,
}

impl Md5Round {
    /// Hashes the bytes and releases them.
    pub(super) fn run(&mut self) {
        md5_lanes::update_together(self.0.iter_mut().map(|l| (&mut l.state, &l.pieces[..])));
        self.0.iter_mut().for_each(|lane| lane.pieces.clear());
    }
}

impl Md5Queue {
    /// The arguments are those of [`md5_lanes::lanes`] and [`md5_lanes::full_speed_lanes`].
    pub(super) fn new(lanes: usize, full_speed_lanes: usize) -> Self {
        Self { streams: HashMap::new(), lanes, full_speed_lanes, counter: 0, swept: 0 }
    }

    pub(super) fn open(&mut self) -> StreamId {
        self.counter += 1;
        let (id, state) = (self.counter, Some(Md5State::default()));
        self.streams.insert(id, QueuedStream { state, turn: id, ..QueuedStream::default() });
        id
    }

    /// Removes a stream with its backlog. Returns its state, unless a round has it.
    pub(super) fn close(&mut self, id: StreamId) -> Option<Md5State> {
        self.streams.remove(&id)?.state
    }

    /// Appends bytes; returns the stream's backlog.
    pub(super) fn push(&mut self, id: StreamId, bytes: Bytes) -> usize {
        let Some(stream) = self.streams.get_mut(&id) else { return 0 };
        stream.backlog_bytes += bytes.len();
        stream.pieces.extend(Some(bytes).filter(|bytes| !bytes.is_empty()));
        if stream.backlog_bytes >= DUE_BYTES {
            stream.priority = stream.priority.max(StreamPriority::Due);
        }
        stream.backlog_bytes
    }

    /// Makes the stream's whole backlog urgent.
    pub(super) fn hurry(&mut self, id: StreamId) {
        if let Some(stream) = self.streams.get_mut(&id).filter(|s| s.backlog_bytes > 0) {
            stream.priority = StreamPriority::Urgent;
        }
    }

    /// Hurries the streams that had no turn since the last sweep. Returns whether any stream has a backlog.
    pub(super) fn sweep(&mut self) -> bool {
        let swept = std::mem::replace(&mut self.swept, self.counter);
        let mut has_backlog = false;
        for stream in self.streams.values_mut().filter(|stream| stream.backlog_bytes > 0) {
            has_backlog = true;
            if stream.turn <= swept {
                stream.priority = StreamPriority::Urgent;
            }
        }
        has_backlog
    }

    /// Whether the backlog is at most `limit_bytes`. If not, the stream becomes urgent, and [`Self::put_back`] returns `waker`
    /// when it is.
    pub(super) fn is_within(&mut self, id: StreamId, limit_bytes: usize, waker: &Waker) -> bool {
        let stream = self.streams.get_mut(&id).filter(|s| s.backlog_bytes > limit_bytes);
        let Some(stream) = stream else { return true };
        stream.priority = StreamPriority::Urgent;
        stream.waiter = Some((waker.clone(), limit_bytes));
        false
    }

    /// Whether a round should begin, if a batch has `batch_bytes`.
    pub(super) fn has_work(&self, batch_bytes: usize) -> bool {
        let mut batches = 0;
        self.streams.values().filter(|stream| stream.is_available()).any(|stream| {
            batches += usize::from(stream.backlog_bytes >= batch_bytes);
            stream.priority > StreamPriority::Resting
                || batches == self.lanes.min(self.streams.len())
        })
    }

    /// The next round for a thread. If sharing a thread would slow urgent streams, it leaves shares of them to `spare_threads`.
    pub(super) fn take_round(&mut self, spare_threads: usize) -> Option<Md5Round> {
        if !self.has_work(ROUND_BYTES) {
            return None;
        }
        let ranked = self.ranked();
        let urgent = ranked.iter().filter(|(_, p)| *p == StreamPriority::Urgent).count();
        let width = if urgent > 0 && spare_threads > 0 {
            urgent.div_ceil(spare_threads + 1).clamp(self.full_speed_lanes, self.lanes)
        } else {
            self.lanes
        };
        Some(self.take(ranked.into_iter().map(|(id, _)| id).take(width), ROUND_BYTES))
    }

    /// A round that empties the backlog of `id`, if one round can. Resting streams come along with at most as many bytes.
    pub(super) fn take_last_round(&mut self, id: StreamId) -> Option<Md5Round> {
        let stream = self.streams.get(&id).filter(|stream| stream.is_available())?;
        let len_bytes = Some(stream.backlog_bytes).filter(|len| *len <= ROUND_BYTES)?;
        let others = self.ranked().into_iter().filter_map(|(other, priority)| {
            (other != id && priority == StreamPriority::Resting).then_some(other)
        });
        Some(self.take(std::iter::once(id).chain(others).take(self.lanes), len_bytes))
    }

    /// Takes back a round that has run; returns the tasks that can continue.
    pub(super) fn put_back(&mut self, round: Md5Round) -> Vec<Waker> {
        let mut wakers = Vec::new();
        for lane in round.0 {
            let Some(stream) = self.streams.get_mut(&lane.id) else { continue };
            stream.state = Some(lane.state);
            stream.backlog_bytes -= lane.len_bytes;
            let backlog = stream.backlog_bytes;
            let is_due = stream.priority == StreamPriority::Due;
            if backlog == 0 || (is_due && backlog <= DUE_BYTES / 2) {
                stream.priority = StreamPriority::Resting;
            }
            let waiter = stream.waiter.take_if(|(_, limit)| backlog <= *limit);
            wakers.extend(waiter.map(|(waker, _)| waker));
        }
        wakers
    }

    /// The available streams, in the order in which they get lanes.
    fn ranked(&self) -> Vec<(StreamId, StreamPriority)> {
        let mut streams: Vec<_> = self.streams.iter().filter(|(_, s)| s.is_available()).collect();
        streams.sort_unstable_by_key(|(_, stream)| (Reverse(stream.priority), stream.turn));
        streams.into_iter().map(|(id, stream)| (*id, stream.priority)).collect()
    }

    fn take(&mut self, ids: impl Iterator<Item = StreamId>, limit_bytes: usize) -> Md5Round {
        let lanes = ids.filter_map(|id| {
            let stream = self.streams.get_mut(&id)?;
            let state = stream.state.take()?;
            self.counter += 1;
            stream.turn = self.counter;
            let len_bytes = stream.backlog_bytes.min(limit_bytes);
            Some(RoundLane { id, state, pieces: stream.take_pieces(len_bytes), len_bytes })
        });
        Md5Round(lanes.collect())
    }
}

impl QueuedStream {
    fn is_available(&self) -> bool {
        self.state.is_some() && self.backlog_bytes > 0
    }

    fn take_pieces(&mut self, mut len_bytes: usize) -> Vec<Bytes> {
        let mut pieces = Vec::new();
        while let Some(piece) = self.pieces.pop_front_if(|piece| piece.len() <= len_bytes) {
            len_bytes -= piece.len();
            pieces.push(piece);
        }
        if len_bytes > 0 {
            pieces.extend(self.pieces.front_mut().map(|piece| piece.split_to(len_bytes)));
        }
        pieces
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A queue with one stream for each backlog. The streams have the ids 1, 2 and so on.
    fn queue(lanes: usize, full_speed_lanes: usize, backlogs: &[usize]) -> Md5Queue {
        let mut queue = Md5Queue::new(lanes, full_speed_lanes);
        for len in backlogs {
            let id = queue.open();
            queue.push(id, vec![0; *len].into());
        }
        queue
    }

    fn lanes(round: &Md5Round) -> Vec<(StreamId, usize)> {
        round.0.iter().map(|lane| (lane.id, lane.pieces.iter().map(Bytes::len).sum())).collect()
    }

    /// The ids in each round that one thread runs until the queue rests.
    fn rounds(queue: &mut Md5Queue, spare_threads: usize) -> Vec<Vec<StreamId>> {
        let next = || {
            let round = queue.take_round(spare_threads)?;
            let ids = round.0.iter().map(|lane| lane.id).collect();
            queue.put_back(round);
            Some(ids)
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn a_lone_stream_waits_for_no_other() {
        assert_eq!(rounds(&mut queue(8, 1, &[2 * ROUND_BYTES + 1]), 0), [[1], [1]]);
    }

    #[test]
    fn streams_wait_for_each_other_until_one_is_due() {
        let mut queue = queue(8, 1, &[DUE_BYTES - 1, 0]);
        assert!(!queue.has_work(ROUND_BYTES));
        queue.push(2, vec![0; ROUND_BYTES].into());
        assert_eq!(rounds(&mut queue, 3), [[1, 2]]);
        queue.push(2, vec![0; 10].into());
        queue.push(1, vec![0; ROUND_BYTES + 1].into());
        assert_eq!(rounds(&mut queue, 3), [vec![1, 2], vec![1], vec![1], vec![1]]);
    }

    #[test]
    fn urgent_streams_go_first_and_take_turns() {
        let mut queue = queue(2, 1, &[10, 2 * ROUND_BYTES, 2 * ROUND_BYTES, 2 * ROUND_BYTES]);
        (2..=4).for_each(|id| queue.hurry(id));
        assert_eq!(rounds(&mut queue, 0), [[2, 3], [4, 2], [3, 4]]);
    }

    #[test]
    fn urgent_streams_spread_over_spare_threads_unless_lanes_are_free() {
        for (full_speed_lanes, spare_threads, width) in [(1, 0, 5), (1, 1, 2), (1, 9, 1), (8, 9, 5)]
        {
            let mut queue = queue(8, full_speed_lanes, &[10; 5]);
            (1..=4).for_each(|id| queue.hurry(id));
            assert_eq!(queue.take_round(spare_threads).expect("urgent streams").0.len(), width);
        }
    }

    #[test]
    fn a_last_round_is_no_longer_than_its_own_stream() {
        let mut queue = queue(8, 1, &[5, 100, 300, DUE_BYTES]);
        assert!(queue.take_last_round(4).is_none());
        let round = queue.take_last_round(2).expect("a short backlog");
        assert_eq!(lanes(&round), [(2, 100), (1, 5), (3, 100)]);
        assert!(queue.take_last_round(1).is_none());
    }

    #[test]
    fn a_stream_that_closes_during_a_round_frees_its_lane() {
        let mut queue = queue(2, 1, &[DUE_BYTES, ROUND_BYTES * 2]);
        let round = queue.take_round(0).expect("a due stream");
        queue.close(1);
        queue.put_back(round);
        assert_eq!(rounds(&mut queue, 0), [[2]]);
    }
}
