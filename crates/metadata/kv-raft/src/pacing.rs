//! Tells followers in the leader's process of commits at intervals, so that they apply many entries in one batch.
//!
//! Reads and watches of that process use the leader's records, so no call waits for these followers to apply. Entries are
//! never delayed: a follower syncs and acknowledges them as they come. Raft allows any commit index up to the true one.

use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use runtime::Clock;

use super::transport::AppendRequest;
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

/// Holds a request without entries for one interval, and drops it if another one follows meanwhile. The last request of the
/// stream goes at once.
pub(super) fn coalesce(
    requests: impl Stream<Item = AppendRequest> + Unpin,
    clock: Arc<dyn Clock>,
) -> impl Stream<Item = AppendRequest> {
    futures::stream::unfold((requests.fuse(), clock), |(mut requests, clock)| async {
        let mut request = requests.next().await?;
        while request.entries.is_empty()
            && let Some(Some(next)) = runtime::timeout(&*clock, INTERVAL, requests.next()).await
        {
            request = next;
        }
        Some((request, (requests, clock)))
    })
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
        AppendRequest { vote, prev_log_id: None, entries, leader_commit: Some(at(commit)) }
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
        let mut requests = Box::pin(coalesce(requests, clock.clone()));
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
}
