//! Confirms a leader for reads with as few messages as the places of the replicas allow, and without a clock.
//!
//! A *witness* is a voter whose newest vote was seen to be for this leader after the reads began. A majority of them proves that
//! no later leader existed by then. Each process sees the votes of its own replicas, so one machine needs no message, and three
//! machines need one question. The consensus library's round, a heartbeat to every replica, is the fallback.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use ::types::NodeId;
use futures::future::join_all;
use openraft::LinearizerOption;
use openraft::async_runtime::watch::WatchReceiver as _;
use runtime::Clock;

use super::fence::Fence;
use super::ids::ReplicaId;
use super::lease;
use super::machine::MachineHandle;
use super::replica::{Library, Setup};
use super::round_trips::RoundTrips;
use super::rounds::Rounds;
use super::transport::{Ask, ReadIndex, Told, Transport, Witnesses};
use super::types::{LeaderId, LogId, Membership};

/// A silent machine delays one round by this much, and two round trips to the nearest majority; the next round asks another.
const WITNESS_PATIENCE: Duration = Duration::from_millis(100);

/// The reads' side of one replica.
pub(super) struct ReadConfirmer {
    id: ReplicaId,
    library: Library,
    machine: MachineHandle,
    transport: Arc<dyn Transport>,
    fence: Arc<Fence>,
    clock: Arc<dyn Clock>,
    /// See [`super::network::Network::announced`].
    announced: Arc<AtomicU64>,
    round_trips: Arc<RoundTrips>,
    /// The time limit of the library's round on a fast line.
    election: Duration,
    lease_term: Duration,
    rounds: Arc<Rounds>,
    /// Rises when the machines that were asked did not do.
    turn: AtomicUsize,
}

/// Those of `voters` that are in this process and follow `leader` now.
pub(super) fn seen_here(
    transport: &dyn Transport,
    leader: LeaderId,
    voters: impl IntoIterator<Item = ReplicaId>,
) -> Witnesses {
    let follows = |id: &ReplicaId| transport.neighbour(*id).is_some_and(|it| it.follows(&leader));
    Witnesses { leader, voters: voters.into_iter().filter(follows).collect() }
}

pub(super) fn is_majority(membership: &Membership, has: impl Fn(&ReplicaId) -> bool) -> bool {
    let is_most =
        |voters: &BTreeSet<_>| 2 * voters.iter().filter(|id| has(id)).count() > voters.len();
    let configs = membership.get_joint_config();
    !configs.is_empty() && configs.iter().all(is_most)
}

impl ReadConfirmer {
    pub(super) fn new(
        setup: &Setup,
        id: ReplicaId,
        library: Library,
        machine: MachineHandle,
        announced: Arc<AtomicU64>,
    ) -> Arc<Self> {
        Arc::new(Self {
            id,
            library,
            machine,
            transport: setup.transport.clone(),
            fence: setup.fence.clone(),
            clock: setup.runtime.clock.clone(),
            announced,
            round_trips: setup.round_trips.clone(),
            election: setup.options.election,
            lease_term: lease::term(&setup.options),
            rounds: Arc::new(Rounds::new(setup.runtime.clock.clone())),
            turn: AtomicUsize::new(0),
        })
    }

    /// Answers [`Ask::Witness`].
    pub(super) fn witness(&self, asked: Witnesses) -> Witnesses {
        seen_here(&*self.transport, asked.leader, asked.voters)
    }

    /// Answers [`Ask::ReadIndex`]. A leader without a lease refuses, so the answer also shows that it takes writes.
    pub(super) async fn leased_index(self: &Arc<Self>) -> ReadIndex {
        if !lease::is_held(&self.library, self.lease_term) {
            return ReadIndex::NotHere("it does not hold the leader's lease".to_owned());
        }
        self.read_index(None).await
    }

    /// The entry up to which a read that begins now must see, if this replica leads. `brought` were seen by the reader.
    pub(super) async fn read_index(self: &Arc<Self>, brought: Option<Witnesses>) -> ReadIndex {
        if !self.library.is_leader() {
            return ReadIndex::NotHere("it is not the leader".to_owned());
        }
        if let Some(index) = self.confirmed(brought.as_slice()) {
            return ReadIndex::At(index);
        }
        let this = self.clone();
        self.rounds.join(move || this.clone().round()).await
    }

    /// The read index, if the witnesses of this process and `others` are a majority.
    ///
    /// This leader has applied an entry of its own term, and so all of earlier terms; any later entry that a replica shows, it
    /// has applied or announced itself.
    pub(super) fn confirmed(&self, others: &[Witnesses]) -> Option<u64> {
        let applied = self.own_entry()?;
        let stored = self.library.server_metrics().borrow_watched().membership_config.clone();
        let here = seen_here(&*self.transport, applied.leader_id, stored.voter_ids());
        let all = others.iter().filter(|seen| seen.leader == applied.leader_id).chain([&here]);
        let is_witness = |id: &ReplicaId| {
            all.clone().any(|seen| seen.voters.contains(id)) && !self.fence.is_lost(*id)
        };
        is_majority(stored.membership(), is_witness)
            .then(|| applied.index.max(self.announced.load(Ordering::SeqCst)))
    }

    /// The last applied entry, if this replica wrote it as the leader.
    fn own_entry(&self) -> Option<LogId> {
        self.machine.applied().log_id.filter(|id| id.leader_id.node_id == self.id)
    }

    async fn round(self: Arc<Self>) -> ReadIndex {
        let stored = self.library.server_metrics().borrow_watched().membership_config.clone();
        let patience = WITNESS_PATIENCE + 2 * self.round_trips.to_majority(&stored);
        let turn = self.turn.load(Ordering::Relaxed);
        let mut witnessed = std::pin::pin!(async { self.confirmed(&self.ask_others(turn).await) });
        let outcome = runtime::timeout(&*self.clock, patience, &mut witnessed).await;
        if let Some(Some(index)) = outcome {
            return ReadIndex::At(index);
        }
        // Overlapping rounds that asked the same machines advance the turn only once.
        self.turn.fetch_max(turn + 1, Ordering::Relaxed);
        // The line may be slower than its estimate, so late witnesses still count.
        tokio::select! {
            biased;
            Some(index) = witnessed, if outcome.is_none() => ReadIndex::At(index),
            index = self.heartbeat_round() => index,
        }
    }

    async fn heartbeat_round(&self) -> ReadIndex {
        // The round's heartbeat waits for the answer to the previous one.
        let patience = self.election + 2 * self.round_trips.longest();
        let option = LinearizerOption::new(Some(Duration::ZERO), true);
        match self.library.get_read_linearizer(option.with_wait_timeout(patience)).await {
            Ok(linearizer) => ReadIndex::At(linearizer.read_log_id().index()),
            Err(error) => ReadIndex::NotHere(error.to_string()),
        }
    }

    /// Asks just enough other machines for their witnesses.
    async fn ask_others(&self, turn: usize) -> Vec<Witnesses> {
        let Some(LogId { leader_id: leader, .. }) = self.own_entry() else { return Vec::new() };
        let stored = self.library.server_metrics().borrow_watched().membership_config.clone();
        let mut counted = seen_here(&*self.transport, leader, stored.voter_ids()).voters;
        let mut machines: BTreeMap<NodeId, Vec<ReplicaId>> = BTreeMap::new();
        for id in stored.voter_ids().filter(|id| self.transport.neighbour(*id).is_none()) {
            if let Some(node) = stored.get_node(&id) {
                machines.entry(node.node).or_default().push(id);
            }
        }
        let mut machines: Vec<_> = machines.into_values().collect();
        let first = turn.checked_rem(machines.len());
        machines.rotate_left(first.unwrap_or(0));
        let mut questions = Vec::new();
        for voters in machines {
            if is_majority(stored.membership(), |id| counted.contains(id)) {
                break;
            }
            counted.extend(&voters);
            let Some(to) = voters.first().and_then(|id| Some((*id, stored.get_node(id)?))) else {
                continue;
            };
            let ask = Ask::Witness(Witnesses { leader, voters });
            questions.push(self.transport.ask(Some(self.id), to, ask));
        }
        let witnesses = |told| match told {
            Ok(Told::Witnessed(seen)) => Some(seen),
            _ => None,
        };
        join_all(questions).await.into_iter().filter_map(witnesses).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::ids::ReplicaNode;
    use super::*;

    #[test]
    fn during_a_change_of_the_voters_both_sets_need_a_majority() {
        let set = |ids: [u64; 3]| BTreeSet::from(ids.map(ReplicaId::from));
        let nodes: BTreeMap<_, _> =
            (1..=5).map(|id| (ReplicaId::from(id), ReplicaNode::default())).collect();
        let joint = Membership::new(vec![set([1, 2, 3]), set([3, 4, 5])], nodes).expect("is valid");
        let holds = |ids: &[u64]| is_majority(&joint, |id| ids.iter().any(|n| *id == (*n).into()));
        assert!(holds(&[1, 3, 4]) && holds(&[1, 2, 4, 5]));
        assert!(!holds(&[1, 2, 3]) && !holds(&[3, 4, 5]) && !holds(&[]));
    }
}
