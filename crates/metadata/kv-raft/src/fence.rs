//! What replicas are known to have acknowledged, so that one that lost it is found out and never counts again.
//!
//! Two rules. Under one leader, a follower that says that it lacks an entry which it acknowledged to that leader has
//! lost it: nobody else can have cut its log meanwhile, for then it would answer with a higher vote. And under any
//! leader, nobody may lack a *committed* entry that it acknowledged, for those are never cut. Whoever breaks a rule has
//! a disk that lied about a sync, or an old copy of its directory: its answers are dropped, and the supervisor
//! removes this incarnation.
//!
//! What a replica says may be heard late, when it has long acknowledged more. So an answer counts against what was
//! known *before the question*, and a request for votes against what was acknowledged in earlier terms: whoever asks for
//! votes in a term follows none of an earlier one any more.

use std::collections::{BTreeMap, HashMap};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::identity::Peers;
use super::ids::ReplicaId;
use super::lone_start::LoneStart;
use super::types::{LogId, Vote};

/// What is known of one replica at some moment.
#[derive(Clone, Default)]
pub(crate) struct Known {
    /// The last entry acknowledged to the leader with this vote.
    acknowledged: Option<(Vote, LogId)>,
    /// The last committed entry acknowledged to anybody, by index.
    committed: Option<u64>,
    /// The last term in which it acknowledged anything.
    term: u64,
}

impl Known {
    /// Whether it had this entry, and must have it under the leader with this vote.
    fn had(&self, vote: &Vote, entry: LogId) -> bool {
        let to_this_leader =
            self.acknowledged.as_ref().is_some_and(|(of, most)| of == vote && entry <= *most);
        to_this_leader || self.committed.is_some_and(|index| entry.index <= index)
    }
}

/// What one process tells another of a replica: it has had the committed entry `index` since `term` at the latest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) id: ReplicaId,
    pub(crate) term: u64,
    pub(crate) index: u64,
}

/// The memory of one process.
pub(crate) struct Fence {
    pub(super) lone_start: LoneStart,
    known: Mutex<HashMap<ReplicaId, Known>>,
    lost: watch::Sender<BTreeMap<ReplicaId, String>>,
}

impl Fence {
    /// Knows what the replicas of this process have stored of each other.
    pub(crate) fn new(peers: Peers) -> Self {
        let known = peers
            .into_iter()
            .map(|(id, index)| (id, Known { committed: Some(index), ..Known::default() }))
            .collect();
        Self {
            lone_start: LoneStart::default(),
            known: Mutex::new(known),
            lost: watch::Sender::new(BTreeMap::new()),
        }
    }

    /// `id` has acknowledged all up to `last` to the leader with this vote, which knew `committed` to be committed.
    pub(crate) fn acknowledged(
        &self,
        id: ReplicaId,
        vote: &Vote,
        last: Option<LogId>,
        committed: Option<u64>,
    ) {
        let Some(last) = last else { return };
        let mut known = self.known.lock();
        let known = known.entry(id).or_default();
        match &mut known.acknowledged {
            Some((of, most)) if of == vote => *most = (*most).max(last),
            other => *other = Some((*vote, last)),
        }
        known.term = known.term.max(vote.leader_id.term);
        if let Some(committed) = committed {
            known.committed = known.committed.max(Some(committed.min(last.index)));
        }
    }

    /// `id` has the entry `index` durably in its own log since `term` at the latest, and that is committed. For leaders,
    /// who acknowledge nothing to anybody.
    pub(crate) fn holds(&self, id: ReplicaId, term: u64, index: u64) {
        let mut known = self.known.lock();
        let known = known.entry(id).or_default();
        known.term = known.term.max(term);
        known.committed = known.committed.max(Some(index));
    }

    /// What is known of `id` now: to be taken before it is asked, and held against its answer.
    pub(crate) fn known(&self, id: ReplicaId) -> Known {
        self.known.lock().get(&id).cloned().unwrap_or_default()
    }

    /// `id` answers to the leader with this vote that it does not have the entry `lacks`. Whether it had it, by what was
    /// known before the question.
    pub(crate) fn lacks(&self, id: ReplicaId, known: &Known, vote: &Vote, lacks: LogId) -> bool {
        let had = known.had(vote, lacks);
        if had {
            self.report(
                id,
                format!("it has lost log entry {}, which it had acknowledged", lacks.index),
            );
        }
        had
    }

    /// `id` asks for votes in `term`, with a log that ends with `last`. Whether it must have had more.
    pub(crate) fn asks(&self, id: ReplicaId, term: u64, last: Option<u64>) -> bool {
        let known = self.known(id);
        // Otherwise the request may be older than what is known.
        known.term < term && self.ends(id, &known, last)
    }

    /// The log of `id` ends with `last`. Whether it must have had more, by what was known before anybody looked.
    pub(crate) fn ends(&self, id: ReplicaId, known: &Known, last: Option<u64>) -> bool {
        let short = known.committed.is_some() && last < known.committed;
        if short {
            let (last, known) = (last.map_or(-1, |n| n as i128), known.committed.unwrap_or(0));
            self.report(
                id,
                format!("its log ends with entry {last}, and it had acknowledged {known}"),
            );
        }
        short
    }

    /// Up to which committed entry it has acknowledged, if anybody knows.
    pub(crate) fn committed_of(&self, id: ReplicaId) -> Option<u64> {
        self.known.lock().get(&id).and_then(|known| known.committed)
    }

    /// Says that it is lost.
    pub(crate) fn report(&self, id: ReplicaId, why: String) {
        self.lost.send_if_modified(|lost| {
            if lost.contains_key(&id) {
                return false;
            }
            tracing::error!(replica = %id, why, "a metadata replica is lost; the others go on without it");
            lost.insert(id, why);
            true
        });
    }

    /// Whether it is lost.
    pub(crate) fn is_lost(&self, id: ReplicaId) -> bool {
        self.lost.borrow().contains_key(&id)
    }

    /// All that are lost, and why.
    pub(crate) fn lost(&self) -> watch::Receiver<BTreeMap<ReplicaId, String>> {
        self.lost.subscribe()
    }

    /// For other processes, which take it in by [`Self::holds`].
    pub(crate) fn summary(&self) -> Vec<Claim> {
        let claim = |(id, known): (&ReplicaId, &Known)| {
            Some(Claim { id: *id, term: known.term, index: known.committed? })
        };
        let mut claims: Vec<Claim> = self.known.lock().iter().filter_map(claim).collect();
        self.lone_start.understate(&mut claims);
        claims
    }

    /// It is gone from the membership: nothing more has to be known of it.
    pub(crate) fn forget(&self, id: ReplicaId) {
        self.known.lock().remove(&id);
        self.lost.send_if_modified(|lost| lost.remove(&id).is_some());
    }

    /// For the replicas' directories.
    pub(crate) fn peers(&self) -> Peers {
        let known = self.known.lock();
        known.iter().filter_map(|(id, known)| Some((*id, known.committed?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use types::DriveId;

    use super::*;

    fn id(n: u64) -> ReplicaId {
        ReplicaId { drive: DriveId::new(n), incarnation: 1 }
    }

    fn log_id(term: u64, index: u64) -> LogId {
        LogId { leader_id: Vote::new(term, id(1)).leader_id, index }
    }

    /// What it says now, of what is known now.
    fn lacks(fence: &Fence, vote: &Vote, entry: LogId) -> bool {
        fence.lacks(id(2), &fence.known(id(2)), vote, entry)
    }

    fn ends(fence: &Fence, last: Option<u64>) -> bool {
        fence.ends(id(2), &fence.known(id(2)), last)
    }

    #[test]
    fn only_what_was_acknowledged_is_missed() {
        let fence = Fence::new(Peers::new());
        let (first, second) = (Vote::new_committed(1, id(1)), Vote::new_committed(2, id(3)));
        assert!(!lacks(&fence, &first, log_id(1, 9)), "it never had it");
        fence.acknowledged(id(2), &first, Some(log_id(1, 10)), Some(7));
        assert!(!lacks(&fence, &first, log_id(1, 11)));
        // Another leader may have cut what was not committed.
        assert!(!lacks(&fence, &second, log_id(1, 10)));
        assert!(!ends(&fence, Some(7)));
        assert!(!fence.is_lost(id(2)));
        assert!(lacks(&fence, &first, log_id(1, 10)));
        assert!(fence.is_lost(id(2)));
        fence.forget(id(2));
        assert!(!fence.is_lost(id(2)));
    }

    #[test]
    fn what_was_committed_is_missed_for_ever() {
        let fence = Fence::new(Peers::from([(id(2), 7)]));
        assert!(!ends(&fence, Some(7)));
        assert!(ends(&fence, Some(6)));
        assert!(fence.is_lost(id(2)));
        let fence = Fence::new(fence.peers());
        assert!(lacks(&fence, &Vote::new_committed(5, id(3)), log_id(1, 3)));
        assert!(ends(&Fence::new(Peers::from([(id(2), 0)])), None));
    }

    /// An answer that was given before an entry came, and is heard after the entry was acknowledged.
    #[test]
    fn what_is_heard_late_says_nothing_of_what_came_meanwhile() {
        let fence = Fence::new(Peers::new());
        let before = fence.known(id(2));
        let vote = Vote::new_committed(3, id(1));
        fence.acknowledged(id(2), &vote, Some(log_id(3, 10)), Some(10));
        assert!(!fence.ends(id(2), &before, None));
        assert!(!fence.lacks(id(2), &before, &vote, log_id(3, 10)));
        // Its own request of the same term was sent before it followed this leader.
        assert!(!fence.asks(id(2), 3, Some(4)));
        assert!(!fence.is_lost(id(2)));
        assert!(fence.asks(id(2), 4, Some(4)));
        assert!(fence.is_lost(id(2)));
        let fence = Fence::new(Peers::new());
        fence.holds(id(2), 5, 9);
        assert!(!fence.asks(id(2), 5, Some(8)));
        assert!(!fence.asks(id(2), 6, Some(9)));
        assert!(fence.asks(id(2), 6, Some(8)));
    }
}
