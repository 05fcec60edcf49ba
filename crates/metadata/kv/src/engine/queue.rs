//! The bounded queue in front of the one who commits: a thread ([`Queue::take`]) or a task
//! ([`Queue::take_async`]), never both.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::sync::Notify;
use tokio::sync::oneshot;
use types::BatchId;

use super::closed;
use super::demand::{Demand, Done};
use crate::{KvError, Outcome};

/// How often other tasks go first, in vain, before a group is taken.
const YIELDS: u32 = 3;

/// Where an answer goes.
pub type Reply = oneshot::Sender<Result<Done, KvError>>;

/// A demand and who waits for it.
pub struct Request {
    /// What is asked.
    pub demand: Demand,
    /// Its [`Demand::waiting_bytes`].
    pub bytes: usize,
    /// When its caller gives up, on the monotonic clock. Kept only by engines whose server may be away.
    pub deadline: Duration,
    /// Where the answer goes. A commit whose reply is dropped is [`Outcome::Unknown`] to its caller.
    pub reply: Reply,
}

impl Request {
    /// A request and where its answer will come.
    pub fn new(demand: Demand) -> (Self, oneshot::Receiver<Result<Done, KvError>>) {
        let (reply, answer) = oneshot::channel();
        let bytes = demand.waiting_bytes();
        (Self { demand, bytes, deadline: Duration::MAX, reply }, answer)
    }
}

/// Why the queue takes nothing more.
#[derive(Clone, Debug)]
pub enum Shut {
    /// It was closed.
    Closed,
    /// A write failed; the text says how.
    Failed(String),
    /// A write failed for want of room.
    Full(String),
}

impl Shut {
    /// As the trait says it.
    pub fn error(&self) -> KvError {
        match self {
            Self::Closed => closed(),
            Self::Failed(why) => KvError::Unavailable(format!(
                "read-only since a write failed, until the process is started again: {why}"
            )),
            Self::Full(why) => KvError::Full(why.clone()),
        }
    }
}

#[derive(Default)]
struct State {
    requests: VecDeque<Request>,
    bytes: usize,
    /// Batches queued or being committed, by how often.
    pending: HashMap<BatchId, u32>,
    /// The commit thread sleeps until there are this many requests.
    wake_at: usize,
    shut: Option<Shut>,
    /// Whether the commit thread is to end; after a failure it does not until it is told.
    closed: bool,
}

impl State {
    /// Takes requests from the front: as many as the bounds allow, and at least one.
    fn pop(&mut self, bounds: Bounds) -> Vec<Request> {
        let mut group = Vec::new();
        let mut bytes = 0;
        while group.len() < bounds.requests && bytes < bounds.bytes {
            let Some(request) = self.requests.pop_front() else { break };
            bytes += request.bytes;
            group.push(request);
        }
        self.bytes -= bytes;
        group
    }
}

/// Bounds, in requests and bytes.
#[derive(Clone, Copy)]
pub struct Bounds {
    /// Most requests.
    pub requests: usize,
    /// Most bytes of all requests together.
    pub bytes: usize,
}

/// The queue.
pub struct Queue {
    state: Mutex<State>,
    ready: Condvar,
    /// Wakes the task of [`Self::take_async`].
    bell: Notify,
    bounds: Bounds,
}

/// How the commit thread waits for a group.
#[derive(Clone, Copy)]
pub struct Gather {
    /// Requests that it would like to see before it begins.
    pub target: usize,
    /// How long it waits for them once there is one.
    pub patience: Duration,
    /// How long it waits for the first.
    pub idle: Duration,
    /// What one group may hold.
    pub bounds: Bounds,
}

impl Queue {
    /// Empty and open.
    pub fn new(bounds: Bounds) -> Self {
        Self { state: Mutex::default(), ready: Condvar::new(), bell: Notify::new(), bounds }
    }

    /// Adds a request, or gives it back with the reason.
    #[allow(clippy::result_large_err, reason = "the request goes back to its caller at once")]
    pub fn push(&self, request: Request) -> Result<(), (Request, KvError)> {
        let bytes = request.bytes;
        let mut state = self.state.lock();
        if let Some(shut) = &state.shut {
            let error = shut.error();
            return Err((request, error));
        }
        if state.requests.len() >= self.bounds.requests || state.bytes + bytes > self.bounds.bytes {
            let error = KvError::Unavailable("too many commits are waiting".to_owned());
            return Err((request, error));
        }
        if let Some(id) = request.demand.batch_id() {
            *state.pending.entry(id).or_default() += 1;
        }
        state.bytes += bytes;
        state.requests.push_back(request);
        if state.requests.len() >= state.wake_at {
            self.ready.notify_one();
        }
        self.bell.notify_one();
        Ok(())
    }

    /// Hands a demand in and waits for its answer. A commit whose answer never comes is [`Outcome::Unknown`].
    ///
    /// # Errors
    /// Those of the answer; or nothing was done, for the queue is shut or full.
    pub async fn ask(&self, demand: Demand) -> Result<Done, KvError> {
        self.ask_until(demand, Duration::MAX).await
    }

    /// As [`Self::ask`], with a [`Request::deadline`].
    pub async fn ask_until(&self, demand: Demand, deadline: Duration) -> Result<Done, KvError> {
        let is_commit = demand.batch_id().is_some();
        let (mut request, answer) = Request::new(demand);
        request.deadline = deadline;
        self.push(request).map_err(|(_, error)| error)?;
        match answer.await {
            Ok(answer) => answer,
            Err(_) if is_commit => Ok(Done::Outcome(Outcome::Unknown)),
            Err(_) => Err(closed()),
        }
    }

    /// Whether the batch is queued or being committed.
    pub fn is_pending(&self, id: BatchId) -> bool {
        self.state.lock().pending.contains_key(&id)
    }

    /// The next group; empty when nothing came in `gather.idle`, and `None` when the queue is closed and
    /// empty.
    pub fn take(&self, gather: Gather) -> Option<Vec<Request>> {
        let mut state = self.state.lock();
        state.wake_at = 1;
        while state.requests.is_empty() {
            if state.closed {
                return None;
            }
            if self.ready.wait_for(&mut state, gather.idle).timed_out() {
                break;
            }
        }
        if !state.requests.is_empty() && state.requests.len() < gather.target {
            state.wake_at = gather.target;
            self.ready.wait_for(&mut state, gather.patience);
        }
        state.wake_at = usize::MAX;
        Some(state.pop(gather.bounds))
    }

    /// As [`Self::take`], for a task: the next group, at least one request; `None` when the queue is closed and
    /// empty.
    ///
    /// Those who were just answered and ask again at once belong into this group, not into the one behind it: other
    /// tasks go first as long as that makes it grow.
    pub async fn take_async(&self, bounds: Bounds) -> Option<Vec<Request>> {
        let (mut seen, mut yields) = (0, 0);
        loop {
            let waiting = {
                let mut state = self.state.lock();
                let waiting = state.requests.len();
                if waiting > seen {
                    (seen, yields) = (waiting, 0);
                }
                if waiting > 0 && (yields >= YIELDS || waiting >= bounds.requests || state.closed) {
                    return Some(state.pop(bounds));
                }
                if waiting == 0 && state.closed {
                    return None;
                }
                waiting
            };
            if waiting == 0 {
                // A bell that rang meanwhile is remembered.
                self.bell.notified().await;
            } else {
                yields += 1;
                tokio::task::yield_now().await;
            }
        }
    }

    /// Says that batches that were taken are decided.
    pub fn settle(&self, ids: &[BatchId]) {
        let mut state = self.state.lock();
        for id in ids {
            if let Some(count) = state.pending.get_mut(id) {
                *count -= 1;
                if *count == 0 {
                    state.pending.remove(id);
                }
            }
        }
    }

    /// Takes nothing more; what is queued stays. The first reason stands, but a failure replaces a close.
    pub fn shut(&self, why: Shut) {
        let mut state = self.state.lock();
        state.closed |= matches!(why, Shut::Closed);
        if matches!(state.shut, None | Some(Shut::Closed)) {
            state.shut = Some(why);
        }
        self.ready.notify_one();
        self.bell.notify_one();
    }

    /// Takes requests again after [`Shut::Full`], unless it was closed meanwhile.
    pub fn open_again(&self) {
        let mut state = self.state.lock();
        if matches!(state.shut, Some(Shut::Full(_))) {
            state.shut = state.closed.then_some(Shut::Closed);
        }
    }

    /// Drops what is queued; whoever waits for it sees the answer's channel close.
    pub fn drop_all(&self) {
        let mut state = self.state.lock();
        state.requests.clear();
        state.bytes = 0;
    }

    /// Why it is shut.
    pub fn why_shut(&self) -> Option<Shut> {
        self.state.lock().shut.clone()
    }
}

#[cfg(test)]
mod tests {
    use types::SessionId;

    use super::*;
    use crate::Batch;

    const GATHER: Gather = Gather {
        target: 1,
        patience: Duration::ZERO,
        idle: Duration::from_millis(1),
        bounds: Bounds { requests: 2, bytes: 100 },
    };

    fn id(sequence: u64) -> BatchId {
        BatchId { session: SessionId::new(1), sequence }
    }

    fn commit(sequence: u64, bytes: usize) -> Request {
        let demand = Demand::Commit { id: id(sequence), batch: Batch::default() };
        Request { bytes, ..Request::new(demand).0 }
    }

    #[test]
    fn bounds_are_kept_and_what_is_pending_is_known() {
        let queue = Queue::new(Bounds { requests: 3, bytes: 100 });
        assert!(queue.push(commit(1, 60)).is_ok());
        assert!(queue.push(commit(2, 41)).is_err(), "too many bytes");
        assert!(queue.push(commit(1, 20)).is_ok());
        assert!(queue.push(commit(3, 20)).is_ok());
        assert!(queue.push(commit(4, 0)).is_err(), "too many requests");
        assert!(queue.is_pending(id(1)) && !queue.is_pending(id(4)));
        assert_eq!(queue.take(GATHER).map(|group| group.len()), Some(2));
        queue.settle(&[id(1)]);
        assert!(queue.is_pending(id(1)), "it was queued twice");
        queue.settle(&[id(1)]);
        assert!(!queue.is_pending(id(1)));
        assert!(queue.push(commit(5, 80)).is_ok());
    }

    #[tokio::test]
    async fn a_task_takes_groups_too() {
        let queue = std::sync::Arc::new(Queue::new(Bounds { requests: 9, bytes: 100 }));
        let taker = tokio::spawn({
            let queue = queue.clone();
            async move {
                let mut taken = 0;
                while let Some(group) = queue.take_async(GATHER.bounds).await {
                    assert!(!group.is_empty() && group.len() <= 2);
                    taken += group.len();
                }
                taken
            }
        });
        for sequence in 0..5 {
            assert!(queue.push(commit(sequence, 1)).is_ok());
            tokio::task::yield_now().await;
        }
        queue.shut(Shut::Closed);
        assert_eq!(taker.await.expect("it ends"), 5);
    }

    #[tokio::test]
    async fn those_who_ask_at_once_come_into_one_group() {
        let queue = std::sync::Arc::new(Queue::new(Bounds { requests: 99, bytes: 100 }));
        for sequence in 0..9 {
            let queue = queue.clone();
            tokio::spawn(async move { assert!(queue.push(commit(sequence, 1)).is_ok()) });
        }
        let bounds = Bounds { requests: 99, bytes: 100 };
        assert_eq!(queue.take_async(bounds).await.map(|group| group.len()), Some(9));
    }

    #[test]
    fn a_queue_opens_again_after_a_full_disk_alone() {
        let queue = Queue::new(Bounds { requests: 3, bytes: 100 });
        queue.shut(Shut::Full("full".to_owned()));
        assert!(queue.push(commit(1, 1)).is_err());
        queue.open_again();
        assert!(queue.push(commit(1, 1)).is_ok());
        queue.shut(Shut::Failed("broken".to_owned()));
        queue.open_again();
        assert!(queue.push(commit(2, 1)).is_err());
    }

    #[test]
    fn a_shut_queue_is_emptied_and_then_over() {
        let queue = Queue::new(Bounds { requests: 3, bytes: 100 });
        assert_eq!(queue.take(GATHER).map(|group| group.len()), Some(0), "idle");
        assert!(queue.push(commit(1, 1)).is_ok());
        queue.shut(Shut::Closed);
        assert!(queue.push(commit(2, 1)).is_err());
        assert_eq!(queue.take(GATHER).map(|group| group.len()), Some(1));
        assert!(queue.take(GATHER).is_none());
        queue.shut(Shut::Full("full".to_owned()));
        queue.shut(Shut::Closed);
        assert!(
            matches!(queue.why_shut(), Some(Shut::Full(_))),
            "the failure is the better reason"
        );
        queue.open_again();
        assert!(matches!(queue.why_shut(), Some(Shut::Closed)));
    }
}
