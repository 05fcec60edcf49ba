//! Leadership leaves a process that is about to end: the others then go on at once, and need not miss a leader first.

use std::sync::Arc;
use std::time::Duration;

use kv::engine::queue::Shut;

use super::Raft;
use super::ids::ReplicaId;
use super::replica::Replica;
use super::shared::{Leader, Shared};

impl Raft {
    /// Has a replica of another process lead if one of this process does, and keeps those of this process from being
    /// elected again. Only for a process that is about to end; it serves on meanwhile. Gives up after `patience`, or when no
    /// other process has a voter that could lead. Gives whether this process does not lead any more.
    pub async fn hand_over(&self, patience: Duration) -> bool {
        let shared = &self.shared;
        if !shared.has_voters_elsewhere() {
            return false;
        }
        shared.open_replicas().iter().for_each(|replica| replica.may_lead(false));
        let handed = shared.within(patience, async {
            let mut tried = 0;
            while let Some((leader, replica)) = shared.leads_here() {
                let others = shared.successors_elsewhere(&replica);
                let Some(next) = others.get(tried % others.len().max(1)) else { return false };
                tried += 1;
                tracing::info!(from = %replica.id, to = %next, "this process ends: another one leads the metadata");
                // It fails when the replica does not lead any more.
                let _ = replica.library.trigger().transfer_leader(*next).await;
                let _ = shared.within(shared.setup.patience(), shared.replaced(&leader)).await;
            }
            true
        });
        handed.await.unwrap_or(false)
    }

    /// Takes no more changes, and stops waiting for those under way if they may need other processes: those may have ended
    /// too, and closing would then wait for a quorum until each change's deadline. The outcome of an abandoned commit is
    /// unknown, as after a timeout. Only for a process that is about to end.
    pub fn abandon_proposals(&self) {
        if self.shared.has_voters_elsewhere() || !self.shared.knows_voters() {
            self.shared.queue.shut(Shut::Closed);
            self.shared.closed.send_replace(true);
        }
    }
}

impl Shared {
    fn has_voters_elsewhere(&self) -> bool {
        let is_elsewhere = |id| self.replica(id).is_none();
        self.membership().is_some_and(|members| members.voter_ids().any(is_elsewhere))
    }

    /// A new replica knows none until its first entries arrive, but other processes already send it their changes.
    fn knows_voters(&self) -> bool {
        self.membership().is_some_and(|members| members.voter_ids().next().is_some())
    }

    /// The leader, if it is a replica of this process.
    fn leads_here(&self) -> Option<(Leader, Arc<Replica>)> {
        let leader = self.leader.borrow().clone()?;
        let replica = self.replica(leader.id)?;
        Some((leader, replica))
    }

    /// Replicas of other processes that could lead in place of this one: those first that are known to run, then those with
    /// most of its entries.
    fn successors_elsewhere(&self, leading: &Replica) -> Vec<ReplicaId> {
        let (lost, mut others) = (self.setup.fence.lost(), leading.successors());
        let lost = lost.borrow();
        others.retain(|id| {
            self.replica(*id).is_none() && !lost.contains_key(id) && !self.is_known_to_hang(*id)
        });
        let running = self.running_elsewhere();
        others.sort_by_key(|id| !running.iter().any(|one| one.id == *id));
        others
    }
}
