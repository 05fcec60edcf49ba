//! Finds out that a process which holds a majority of the voters has started on an old copy of its disks.
//!
//! Such a process needs no vote of another one, so no election stops it: it would begin a second history. But at its start its
//! voters have every committed entry, because they are part of every majority. Another process that knows of a later committed
//! entry, which it cannot have from this one, therefore proves that the disks were rolled back.
//!
//! The doubt ends when a replica of another process agrees on an entry that was written after the start. Until then this process
//! reports no later entry, so that its own report cannot come back as the proof. Nor does it take proposals or reads from the
//! replicas of other processes.
//!
//! Two starts from the same disks would elect the same leader in the same term, and write different entries under equal ids,
//! which Raft takes for equal logs. So each such start skips a random number of terms.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ::types::NodeId;
use parking_lot::Mutex;

use super::fence::Claim;
use super::ids::ReplicaId;
use super::remote;
use super::replica::Replica;
use super::shared::Shared;
use super::transport::VoteRequest;
use super::types::{LogId, Membership, Vote};
use super::witnesses::is_majority;

/// Two starts from one image choose the same term about once in this many times.
const SKIPPED_TERMS_MAX: u64 = 1 << 20;

/// The doubt of one process. It is empty unless the process has started with a majority.
#[derive(Default)]
pub(super) struct LoneStart {
    logs: Mutex<Option<StartingLogs>>,
    is_refuted: AtomicBool,
    started_on_old_copy: AtomicBool,
}

/// When the replicas of a majority have opened.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    /// With the store, so this process knows no other history.
    Start,
    /// While this process followed the voters that it knew.
    ReturnedDrive,
}

struct StartingLogs {
    occasion: Occasion,
    membership: Membership,
    /// The last entry of each replica of this process, by index.
    ends: BTreeMap<ReplicaId, u64>,
    /// Replicas of other processes that may have got later entries from here.
    contacted: BTreeSet<ReplicaId>,
    /// Set once the replicas may elect one of them. From then on each may hold entries of a second history.
    may_have_forked: bool,
}

impl StartingLogs {
    fn last(&self) -> u64 {
        self.ends.values().copied().max().unwrap_or(0)
    }
}

impl LoneStart {
    fn begin(&self, occasion: Occasion, membership: Membership, ends: BTreeMap<ReplicaId, u64>) {
        if is_majority(&membership, |id| ends.contains_key(id)) {
            let contacted = BTreeSet::new();
            let mut logs = self.logs.lock();
            // Replicas that open again during a doubt still continue the history on which that doubt began.
            let occasion = logs.as_ref().map_or(occasion, |former| former.occasion);
            *logs = Some(StartingLogs {
                occasion,
                membership,
                ends,
                contacted,
                may_have_forked: false,
            });
        }
    }

    /// The first questions are over. What they have refuted takes part in no election.
    fn permit_election(&self) {
        if let Some(logs) = &mut *self.logs.lock() {
            logs.may_have_forked = !self.is_refuted();
        }
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        self.logs.lock().is_some()
    }

    pub(super) fn is_refuted(&self) -> bool {
        self.is_refuted.load(Ordering::Relaxed)
    }

    pub(super) fn started_on_old_copy(&self) -> bool {
        self.started_on_old_copy.load(Ordering::Relaxed)
    }

    /// Must be called before anything is sent to a replica of another process.
    pub(super) fn contact(&self, id: ReplicaId) {
        if let Some(logs) = self.logs.lock().as_mut().filter(|logs| !logs.ends.contains_key(&id)) {
            logs.contacted.insert(id);
        }
    }

    /// A replica here and one of another process have the same log up to `index`.
    pub(super) fn agreed(&self, index: u64) {
        self.logs.lock().take_if(|logs| index > logs.last());
    }

    /// Lowers what this process reports to what it had at its start.
    pub(super) fn understate(&self, claims: &mut [Claim]) {
        let Some(logs) = &*self.logs.lock() else { return };
        for claim in claims {
            let most = logs.ends.get(&claim.id).copied().unwrap_or(logs.last());
            claim.index = claim.index.min(most);
        }
    }

    /// The replicas of this process that the `claims` of another one prove to be old copies, each with the reason.
    pub(super) fn refute(&self, claims: &[Claim]) -> BTreeMap<ReplicaId, String> {
        let Some(logs) = &*self.logs.lock() else { return BTreeMap::new() };
        let last = logs.last();
        let is_proof = |claim: &&Claim| claim.index > last && !logs.contacted.contains(&claim.id);
        let proofs: Vec<&Claim> = claims.iter().filter(is_proof).collect();
        let Some(known) = proofs.iter().map(|claim| claim.index).max() else {
            return BTreeMap::new();
        };
        self.started_on_old_copy.fetch_or(logs.occasion == Occasion::Start, Ordering::Relaxed);
        self.is_refuted.store(true, Ordering::Relaxed);
        // The replicas that had the entries are lost. The others may only have lagged, unless they are a majority too.
        let is_named = |id: &ReplicaId| proofs.iter().any(|claim| claim.id == *id);
        let are_all_old = logs.may_have_forked
            || is_majority(&logs.membership, |id| logs.ends.contains_key(id) && !is_named(id));
        let old = logs.ends.iter().filter(|(id, _)| are_all_old || is_named(id));
        let why = |end| {
            format!(
                "it is an old copy: its log ended with entry {end}, and another machine knows that {known} is committed"
            )
        };
        old.map(|(id, end)| (*id, why(end))).collect()
    }
}

fn last_entry(replica: &Replica) -> u64 {
    let logged = replica.log.state().last.map(|id| id.index);
    logged.max(replica.applied()).unwrap_or(0)
}

impl Shared {
    /// If the open replicas are a majority, asks the other members whether they know more. It must precede the first election.
    /// A member that does not answer cannot be waited for, because the majority has the right to go on without it.
    pub(super) async fn check_lone_start(&self, occasion: Occasion) {
        let Some(lines) = &self.setup.lines else { return };
        let replicas = self.open_replicas();
        let last_id =
            |replica: &&Arc<Replica>| replica.log.state().last.map(|id| (id.term, id.index));
        let Some(newest) = replicas.iter().max_by_key(last_id) else { return };
        // The library's metrics are empty until its task has run.
        let stored = newest.library.with_raft_state(|it| it.membership_state.effective().clone());
        // A replica that has stopped leads nothing.
        let Ok(stored) = stored.await else { return };
        let end = |replica: &Arc<Replica>| (replica.id, last_entry(replica));
        let lone_start = &self.setup.fence.lone_start;
        lone_start.begin(occasion, stored.membership().clone(), replicas.iter().map(end).collect());
        if !lone_start.is_in_doubt() {
            return;
        }
        self.skip_terms(&replicas).await;
        let mut others: BTreeSet<NodeId> = stored.nodes().map(|(_, node)| node.node).collect();
        others.remove(&newest.place.node);
        let ask = async |node| {
            let asked = remote::tell(lines, node, self.setup.history, self.report());
            if let Some(Ok(report)) = self.within(2 * self.setup.patience(), asked).await {
                self.hear(report, None);
            }
        };
        futures::future::join_all(others.into_iter().map(ask)).await;
        lone_start.permit_election();
    }

    /// The reason why a replica that has just opened is an old copy, if it would lead alone and open ones are ahead.
    pub(super) async fn refute_sole_voter(&self, replica: &Replica) -> Option<String> {
        let known = self.open_replicas().iter().filter_map(|other| other.applied()).max()?;
        let end = last_entry(replica);
        if known <= end {
            return None;
        }
        let stored = replica.library.with_raft_state(|it| it.membership_state.effective().clone());
        let stored = self.within(self.setup.patience(), stored).await?.ok()?;
        let is_sole = stored.voter_ids().eq([replica.id]);
        is_sole.then(|| {
            format!("it is an old copy: its log ended with entry {end}, and {known} is committed")
        })
    }

    /// Makes the replicas vote in a much later term for a candidate that does not exist.
    async fn skip_terms(&self, replicas: &[Arc<Replica>]) {
        let terms = replicas.iter().filter_map(|replica| Some(replica.log.usable_vote()?.term));
        let skipped = 1 + self.setup.runtime.entropy.nonzero_u64() % SKIPPED_TERMS_MAX;
        let term = terms.max().unwrap_or(0) + skipped;
        for replica in replicas {
            let vote = Vote::new(term, ReplicaId { incarnation: 0, ..replica.id });
            let longest_log = LogId { leader_id: vote.leader_id, index: 0 };
            // A follower starts with a lease for its last leader, which only a transfer overrides.
            let leadership_transfer_from = replica.present_vote().await;
            let request =
                VoteRequest { vote, last_log_id: Some(longest_log), leadership_transfer_from };
            // It fails only if the replica has stopped.
            let _ = replica.library.vote(request).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::ids::ReplicaNode;
    use super::*;

    /// The replicas 1 to `here` of `voters` have started with 100 entries.
    fn started(here: u64, voters: u64) -> LoneStart {
        opened(Occasion::Start, here, voters)
    }

    fn opened(occasion: Occasion, here: u64, voters: u64) -> LoneStart {
        let start = LoneStart::default();
        open(&start, occasion, here, voters);
        start
    }

    fn open(start: &LoneStart, occasion: Occasion, here: u64, voters: u64) {
        let ids = || (1..=voters).map(ReplicaId::from);
        let nodes: BTreeMap<_, _> = ids().map(|id| (id, ReplicaNode::default())).collect();
        let membership = Membership::new(vec![ids().collect()], nodes).expect("is valid");
        start.begin(occasion, membership, (1..=here).map(|id| (id.into(), 100)).collect());
    }

    fn claim(id: u64, index: u64) -> Claim {
        Claim { id: id.into(), term: 1, index }
    }

    fn refuted(start: &LoneStart, claim: Claim) -> Vec<ReplicaId> {
        start.refute(&[claim]).into_keys().collect()
    }

    #[test]
    fn only_a_later_entry_that_cannot_be_from_here_refutes_a_majority() {
        assert!(!started(1, 3).is_in_doubt());
        let start = started(2, 3);
        assert_eq!(refuted(&start, claim(1, 100)), []);
        assert_eq!(refuted(&start, claim(1, 101)), [1.into()], "the second may have lagged");
        assert_eq!(refuted(&start, claim(3, 101)), [1.into(), 2.into()]);
        assert_eq!(refuted(&started(3, 3), claim(1, 101)).len(), 3);
        start.contact(3.into());
        assert_eq!(refuted(&start, claim(3, 101)), []);
    }

    #[test]
    fn a_proof_after_the_election_condemns_the_replicas_that_it_does_not_name() {
        let early = started(2, 3);
        assert_eq!(refuted(&early, claim(1, 101)), [1.into()]);
        early.permit_election();
        assert_eq!(refuted(&early, claim(1, 101)), [1.into()]);
        let late = started(2, 3);
        late.permit_election();
        assert_eq!(refuted(&late, claim(1, 100)), []);
        assert_eq!(refuted(&late, claim(1, 101)), [1.into(), 2.into()]);
    }

    #[test]
    fn an_old_drive_that_returns_to_a_running_process_does_not_condemn_its_start() {
        for (occasion, is_condemned) in [(Occasion::Start, true), (Occasion::ReturnedDrive, false)]
        {
            let start = opened(occasion, 1, 1);
            assert!(!start.started_on_old_copy());
            assert_eq!(refuted(&start, claim(1, 101)), [1.into()]);
            assert_eq!(start.started_on_old_copy(), is_condemned);
        }
    }

    #[test]
    fn a_replica_that_opens_again_condemns_a_start_until_another_process_has_agreed() {
        for (agreed_index, is_condemned) in [(100, true), (101, false)] {
            let start = started(1, 1);
            start.agreed(agreed_index);
            open(&start, Occasion::ReturnedDrive, 1, 1);
            assert_eq!(refuted(&start, claim(1, 150)), [1.into()]);
            assert_eq!(start.started_on_old_copy(), is_condemned);
        }
    }

    #[test]
    fn no_later_entry_is_reported_until_another_process_has_one() {
        let start = started(1, 1);
        let reported = || {
            let mut claims = [claim(1, 150)];
            start.understate(&mut claims);
            claims[0].index
        };
        start.agreed(100);
        assert_eq!(reported(), 100);
        start.agreed(101);
        assert_eq!(reported(), 150);
        assert_eq!(refuted(&start, claim(1, 150)), []);
    }
}
