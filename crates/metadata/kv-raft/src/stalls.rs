//! The task that marks replicas whose disk hangs as stalled, and moves leadership away from them.
//!
//! A stalled leader still sends heartbeats, so no follower deposes it. It hands over only when a majority is ahead of it:
//! a slow disk that all replicas share would make another leader no better. This task calls no disk, and runs apart from
//! the supervisor, whose turn may take many seconds.
//!
//! A stalled replica is not lost: when its disk answers again, it catches up under the same incarnation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::ids::ReplicaId;
use super::replica::Replica;
use super::shared::Shared;

/// A replica is stalled after waiting for its disk for this many election timeouts. A follower tolerates a silent leader
/// for as long, and no healthy disk takes that long to sync.
const STALLED_ELECTIONS: u32 = 2;
/// Least time for which a read or an apply must hang: unlike a sync, they also wait for the processor and for merges.
const RECORDS_LIMIT_MIN: Duration = Duration::from_secs(2);

/// Runs until the store closes.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut closed = shared.closed.subscribe();
    let mut trackers: BTreeMap<ReplicaId, StallTracker> = BTreeMap::new();
    while !shared.is_closed() {
        trackers.retain(|id, _| shared.replica(*id).is_some());
        for replica in shared.open_replicas() {
            trackers.entry(replica.id).or_default().check(&shared, &replica).await;
        }
        let closing = runtime::until(&mut closed, |closed| *closed);
        shared.within(shared.setup.options.heartbeat, closing).await;
    }
}

/// Times are on the monotonic clock.
#[derive(Default)]
struct StallTracker {
    /// While the log has unwritten work: its position, and the time at which it got there.
    log_position: Option<(u64, Duration)>,
    /// Handovers that were tried during this stall.
    attempts: u32,
    next_attempt: Duration,
}

impl StallTracker {
    async fn check(&mut self, shared: &Shared, replica: &Replica) {
        let now = shared.setup.runtime.clock.monotonic();
        let limit = STALLED_ELECTIONS * shared.setup.options.election;
        self.log_position = replica.log.behind().map(|position| {
            self.log_position.filter(|(known, _)| *known == position).unwrap_or((position, now))
        });
        let log_hangs = self.log_position.is_some_and(|(_, since)| now >= since + limit);
        // The log may be idle then, because all proposals in flight wait for this apply.
        let apply_hangs = replica.machine.is_apply_late(limit.max(RECORDS_LIMIT_MIN))
            && shared.goes_on_without(replica.id, replica.applied());
        let read_hangs = replica.machine.is_read_late(limit.max(RECORDS_LIMIT_MIN));
        replica.set_stalled(log_hangs || apply_hangs || read_hangs);
        if !replica.is_stalled() {
            (self.attempts, self.next_attempt) = (0, now);
        }
        let leads = shared.leader.borrow().as_ref().is_some_and(|it| it.id == replica.id);
        let is_behind = apply_hangs || (log_hangs && replica.is_overtaken());
        if leads && is_behind && now >= self.next_attempt && self.hand_over(shared, replica).await {
            self.next_attempt = now + limit * 2u32.pow(self.attempts.min(8));
            self.attempts += 1;
        }
    }

    /// Asks the next healthy voter to lead; false if there is none.
    async fn hand_over(&self, shared: &Shared, replica: &Replica) -> bool {
        let mut others = replica.successors();
        others.retain(|id| !shared.is_known_to_hang(*id) && !shared.setup.fence.is_lost(*id));
        let Some(other) = others.get(self.attempts as usize % others.len().max(1)) else {
            return false;
        };
        tracing::warn!(replica = %replica.id, %other, "the disk of the leader hangs; another one is to lead");
        let transfer = async { replica.library.trigger().transfer_leader(*other).await };
        // The transfer fails when this replica has lost the lead meanwhile.
        let _ = shared.within(shared.setup.options.election, transfer).await;
        true
    }
}
