//! Tells followers of commits at intervals, unless a request waits for them. That saves a message for each commit.
//!
//! Reads and watches in the leader's process use the leader's records, so its followers also apply many entries in one batch.
//! A read on another machine asks the leader first, which then sends the commit that it needs at once. Entries are
//! never delayed: a follower syncs and acknowledges them as they come. Raft allows any commit index up to the true one.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::Fuse;
use futures::{Stream, StreamExt as _};
use runtime::Clock;
use tokio::sync::watch;

use super::transport::{AppendRequest, last_of};
use super::types::LogId;

/// The time between two batches of a follower under load.
const INTERVAL: Duration = Duration::from_millis(20);

/// The commit that one follower was last told of.
#[derive(Default)]
pub(super) struct CommitPacer {
    announced: Option<LogId>,
    /// On the monotonic clock.
    next_due: Duration,
}

impl CommitPacer {
    /// Lowers the commit of a request to the announced one, unless the next announcement is due. Only a request with
    /// uncommitted entries is lowered, because their commit causes another request.
    pub(super) fn pace(&mut self, request: &mut AppendRequest, now: Duration) {
        let last = request.entries.last().map(|entry| entry.log_id);
        if now < self.next_due && last > request.leader_commit {
            request.leader_commit = self.announced;
        } else {
            (self.announced, self.next_due) = (request.leader_commit, now + INTERVAL);
        }
    }
}

/// Holds a request without entries for one interval, and drops it if another one follows meanwhile. It goes at once if it is
/// the last of the stream, or if the follower's machine has `needed_index` of an entry whose commit it was not told yet.
pub(super) fn coalesce(
    requests: impl Stream<Item = AppendRequest> + Unpin,
    needed_index: Option<watch::Receiver<u64>>,
    clock: Arc<dyn Clock>,
) -> impl Stream<Item = AppendRequest> {
    let coalescer = Coalescer { requests: requests.fuse(), needed_index, told_index: 0, clock };
    futures::stream::unfold(coalescer, |mut coalescer| async {
        let request = coalescer.next().await?;
        Some((request, coalescer))
    })
}

struct Coalescer<S> {
    requests: Fuse<S>,
    needed_index: Option<watch::Receiver<u64>>,
    /// The follower can apply up to this entry with what it was sent.
    told_index: u64,
    clock: Arc<dyn Clock>,
}

impl<S: Stream<Item = AppendRequest> + Unpin> Coalescer<S> {
    async fn next(&mut self) -> Option<AppendRequest> {
        let mut request = self.requests.next().await?;
        while request.entries.is_empty() {
            let next = tokio::select! {
                biased;
                next = self.requests.next() => next,
                () = exceeds(&mut self.needed_index, self.told_index) => None,
                () = self.clock.sleep(INTERVAL) => None,
            };
            let Some(next) = next else { break };
            request = next;
        }
        let told = request.leader_commit.min(last_of(&request));
        self.told_index = told.map_or(0, |id| id.index);
        Some(request)
    }
}

async fn exceeds(needed_index: &mut Option<watch::Receiver<u64>>, told_index: u64) {
    if let Some(needed) = needed_index
        && runtime::until(needed, |needed| *needed > told_index).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use openraft::EntryPayload;
    use runtime::SimClock;

    use super::super::ids::ReplicaId;
    use super::super::types::{Entry, Vote};
    use super::*;

    fn request(entry: Option<u64>, commit: u64) -> AppendRequest {
        let vote = Vote::new_committed(1, ReplicaId::from(7));
        let at = |index| LogId { leader_id: vote.leader_id, index };
        let entry = entry.map(|index| Entry { log_id: at(index), payload: EntryPayload::Blank });
        let entries = entry.into_iter().collect();
        AppendRequest {
            vote,
            prev_log_id: Some(at(commit)),
            entries,
            leader_commit: Some(at(commit)),
        }
    }

    fn commit(request: &AppendRequest) -> Option<u64> {
        request.leader_commit.map(|id| id.index)
    }

    #[test]
    fn a_commit_is_withheld_only_while_another_request_must_follow() {
        let mut pacer = CommitPacer::default();
        let mut sent = |mut request, now| {
            pacer.pace(&mut request, now);
            commit(&request)
        };
        assert_eq!(sent(request(Some(2), 1), Duration::ZERO), Some(1));
        assert_eq!(sent(request(Some(3), 2), INTERVAL / 2), Some(1));
        assert_eq!(sent(request(Some(4), 3), INTERVAL), Some(3));
        assert_eq!(sent(request(Some(5), 5), INTERVAL), Some(5), "the follower lags");
        assert_eq!(sent(request(None, 6), INTERVAL), Some(6));
    }

    #[test]
    fn entries_never_wait_and_the_last_commit_arrives() {
        let (clock, (sender, requests)) =
            (Arc::new(SimClock::default()), futures::channel::mpsc::unbounded());
        let mut requests = Box::pin(coalesce(requests, None, clock.clone()));
        let mut ready = || requests.next().now_or_never().flatten().as_ref().and_then(commit);
        let send = |entry, commit| sender.unbounded_send(request(entry, commit)).expect("is open");
        send(None, 1);
        assert_eq!(ready(), None);
        send(Some(3), 2);
        assert_eq!(ready(), Some(2));
        send(None, 3);
        assert_eq!(ready(), None);
        clock.advance(INTERVAL);
        assert_eq!(ready(), Some(3));
        send(None, 4);
        sender.close_channel();
        assert_eq!(ready(), Some(4), "the stream has ended");
    }

    #[test]
    fn a_commit_that_a_read_needs_is_not_held() {
        let (sender, requests) = futures::channel::mpsc::unbounded();
        let (need, needed) = watch::channel(0);
        let clock = Arc::new(SimClock::default());
        let mut requests = Box::pin(coalesce(requests, Some(needed), clock));
        let mut ready = || requests.next().now_or_never().flatten().as_ref().and_then(commit);
        let send = |entry, commit| sender.unbounded_send(request(entry, commit)).expect("is open");
        send(None, 1);
        assert_eq!(ready(), None);
        need.send_replace(1);
        assert_eq!(ready(), Some(1));
        send(None, 2);
        assert_eq!(ready(), None, "no read needs the second entry");
        need.send_replace(3);
        assert_eq!(ready(), Some(2));
        send(None, 3);
        assert_eq!(ready(), Some(3), "the read has waited for this one");
    }
}
