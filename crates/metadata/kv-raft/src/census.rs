//! What the processes of a cluster tell each other of the places for replicas: what is there, how far it is, who is lost,
//! and where a fresh one is to be made. Each that has replicas asks those that have others, once a second; the one that the
//! leader is in asks all. Not here: what follows from it (`supervisor.rs`, `members.rs`).
//!
//! One plan must place all replicas, so the leader's process makes it. A report counts against a replica only if it answers
//! a request sent after that replica became known here; a stale report would condemn a replica that was just created. The
//! leader only asks for a fresh replica: the process that has the drive inspects it and decides.

use std::collections::BTreeMap;
use std::time::Duration;

use ::types::DriveId;
use parking_lot::Mutex;

use super::fence::Claim;
use super::ids::{ReplicaId, ReplicaNode};

/// What was heard counts for so long.
pub(super) const FRESH: Duration = Duration::from_secs(5);

/// What one process tells another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Report {
    /// Its places.
    pub(super) spots: Vec<Spot>,
    /// Replicas that are lost, and why.
    pub(super) lost: BTreeMap<ReplicaId, String>,
    /// What is known of replicas' logs (see [`super::fence::Fence::summary`]).
    pub(super) known: Vec<Claim>,
    /// Places, perhaps of whoever hears it, where a fresh replica is to be made.
    pub(super) make: Vec<DriveId>,
    /// Who votes, as of this log entry.
    pub(super) voters: Option<(u64, Vec<ReplicaId>)>,
}

/// A place, and what is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Spot {
    pub(super) drive: DriveId,
    pub(super) node: ReplicaNode,
    pub(super) holds: Holds,
}

/// What is at a place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Holds {
    /// A replica that runs.
    Open(Running),
    /// One that does not.
    Closed(ReplicaId),
    /// One of another history.
    Foreign,
    /// None.
    Nothing {
        /// Whether one that was there may be replaced.
        may_fill: bool,
        /// Whether one can be made now.
        is_ready: bool,
        /// Incarnations that were set aside from there.
        aside: Vec<u64>,
    },
    /// Something that cannot be told, or is not to be touched.
    Unclear,
}

/// A replica that runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Running {
    pub(super) id: ReplicaId,
    /// The last entry that it has applied, by index.
    pub(super) applied: Option<u64>,
    /// Whether nothing is known to be wrong with it, nor with its disk.
    pub(super) is_well: bool,
    /// Room on its disk, in bytes.
    pub(super) room: Option<u64>,
    /// What its directory takes up, in bytes.
    pub(super) disk_bytes: Option<u64>,
}

impl Spot {
    /// The replica that runs there.
    pub(super) fn running(&self) -> Option<&Running> {
        match &self.holds {
            Holds::Open(running) => Some(running),
            _ => None,
        }
    }

    /// Whether this replica is there, running or not.
    pub(super) fn has(&self, id: ReplicaId) -> bool {
        match &self.holds {
            Holds::Open(running) => running.id == id,
            Holds::Closed(found) => *found == id,
            _ => false,
        }
    }

    /// Why a member that was here is lost, if it is.
    pub(super) fn misses(&self, id: ReplicaId) -> Option<String> {
        match &self.holds {
            Holds::Open(_) | Holds::Closed(_) if !self.has(id) => {
                Some("its place holds another incarnation".to_owned())
            }
            Holds::Foreign => Some("its place holds a replica of another history".to_owned()),
            // What was set aside proves that this is no empty mount point.
            Holds::Nothing { may_fill, aside, .. } if *may_fill || !aside.is_empty() => {
                Some(format!("{} holds nothing of it", self.node.place))
            }
            _ => None,
        }
    }
}

/// What was heard of places in other processes, each with when it was asked for.
#[derive(Default)]
pub(super) struct Census(Mutex<BTreeMap<DriveId, (Duration, Spot)>>);

impl Census {
    /// Takes in the answer to what was `asked` then, on the monotonic clock.
    pub(super) fn hear(&self, asked: Duration, spots: Vec<Spot>) {
        self.0.lock().extend(spots.into_iter().map(|spot| (spot.drive, (asked, spot))));
    }

    /// What was heard of late.
    pub(super) fn fresh(&self, now: Duration) -> Vec<Spot> {
        self.answers(now).into_iter().map(|(_, spot)| spot).collect()
    }

    /// The same, with when it was asked for.
    pub(super) fn answers(&self, now: Duration) -> Vec<(Duration, Spot)> {
        let heard = self.0.lock();
        heard.values().filter(|(asked, _)| *asked + FRESH >= now).cloned().collect()
    }

    /// When something was heard of a place for the last time.
    pub(super) fn last_heard(&self, drive: DriveId) -> Option<Duration> {
        self.0.lock().get(&drive).map(|(at, _)| *at)
    }

    /// Whether this replica was at its place when that was heard of.
    pub(super) fn has(&self, id: ReplicaId) -> bool {
        self.0.lock().get(&id.drive).is_some_and(|(_, spot)| spot.has(id))
    }

    /// Only these places are of interest any more.
    pub(super) fn retain(&self, is_known: impl Fn(DriveId) -> bool) {
        self.0.lock().retain(|drive, _| is_known(*drive));
    }
}

#[cfg(test)]
mod tests {
    use ::types::NodeId;

    use super::*;

    fn id(incarnation: u64) -> ReplicaId {
        ReplicaId { drive: DriveId::new(3), incarnation }
    }

    fn spot(holds: Holds) -> Spot {
        let node = ReplicaNode { node: NodeId::new(1), place: "/d".to_owned() };
        Spot { drive: DriveId::new(3), node, holds }
    }

    #[test]
    fn only_what_is_surely_gone_is_missed() {
        let empty = |may_fill, aside| Holds::Nothing { may_fill, is_ready: true, aside };
        for (holds, misses) in [
            (Holds::Closed(id(1)), false),
            (Holds::Closed(id(2)), true),
            (Holds::Foreign, true),
            (Holds::Unclear, false),
            // Perhaps its disk is not mounted.
            (empty(false, vec![]), false),
            // An older incarnation has come back in its place, and was set aside.
            (empty(false, vec![2]), true),
            (empty(false, vec![2, 1]), true),
            (empty(true, vec![]), true),
        ] {
            let spot = spot(holds);
            assert_eq!(spot.misses(id(1)).is_some(), misses, "{spot:?}");
        }
    }

    #[test]
    fn what_was_heard_long_ago_does_not_count() {
        let (census, at) = (Census::default(), Duration::from_secs(100));
        census.hear(at, vec![spot(Holds::Closed(id(1)))]);
        assert_eq!(census.fresh(at + FRESH).len(), 1);
        assert!(census.fresh(at + FRESH + Duration::from_millis(1)).is_empty());
        assert!(census.has(id(1)) && !census.has(id(2)));
        assert_eq!(census.last_heard(DriveId::new(3)), Some(at));
    }
}
