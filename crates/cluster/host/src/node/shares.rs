//! The worker `upkeep-shares`: follows the assignment of ranges and, on the leader, chooses the machines that hold them.
//!
//! Not here: the ranges and their use (crate `objects`).

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use membership::Records;
use membership::nodes::{self, Node as Recorded, NodeState, Role};
use objects::{Engine, MoveOrder, MoveReport, UpkeepPeers};
use runtime::{Progress, Worker};
use types::NodeId;

use super::{Node, NodeStatus, StatusServer, Sweeps, UpkeepLease, WorkerActivity};

const NAME: &str = "upkeep-shares";
const INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which the leader asks the machines whether they can work. Gossip reports dead ones sooner.
const SURVEY_EVERY: Duration = Duration::from_secs(10);
const SURVEY_PATIENCE: Duration = Duration::from_secs(1);

struct ClusterPeers {
    /// Weak, because the node's listener holds the engine.
    node: Weak<Node>,
    id: NodeId,
    duty: UpkeepLease,
}

#[async_trait::async_trait]
impl UpkeepPeers for ClusterPeers {
    fn node(&self) -> NodeId {
        self.id
    }

    fn leads(&self) -> bool {
        self.duty.is_ours()
    }

    async fn order(&self, node: NodeId, orders: &[MoveOrder]) -> Option<MoveReport> {
        self.node.upgrade()?.order_moves(node, orders).await
    }
}

/// See the module.
pub struct ShareKeeper {
    node: Arc<Node>,
    id: NodeId,
    engine: Engine,
    duty: UpkeepLease,
    records: Records,
    own: StatusServer,
    sweeps: Sweeps,
    was_leader: bool,
    /// Live machines that would leave their ranges undone.
    stalled: BTreeSet<NodeId>,
    next_survey: Duration,
}

impl ShareKeeper {
    /// Limits the engine behind `own` to the ranges of the node `id`. Call it before the engine's workers start.
    pub fn new(node: Arc<Node>, id: NodeId, own: StatusServer, sweeps: Sweeps) -> Self {
        let (engine, duty, records) = (own.engine.clone(), own.duty.clone(), own.records.clone());
        let peers = ClusterPeers { node: Arc::downgrade(&node), id, duty: duty.clone() };
        engine.join_upkeep(Arc::new(peers));
        let (stalled, next_survey) = (BTreeSet::new(), Duration::ZERO);
        Self {
            node,
            id,
            engine,
            duty,
            records,
            own,
            sweeps,
            was_leader: false,
            stalled,
            next_survey,
        }
    }

    async fn look(&mut self) -> anyhow::Result<()> {
        self.engine.follow_shares().await?;
        let leads = self.duty.is_ours();
        let was_leader = std::mem::replace(&mut self.was_leader, leads);
        if leads {
            self.survey().await;
            let (nodes, silent) = (nodes::list(&self.records).await?, self.node.directory.silent());
            let live = nodes.iter().filter(|node| may_hold(node) && !silent.contains(&node.id));
            let holders = holders(live.map(|node| node.id).collect(), &self.stalled, self.id);
            self.engine.assign_ranges(holders).await?;
        } else if self.engine.is_upkeep_shared() && self.engine.drop_sweep_request() && was_leader {
            // The causes of a follower's request reach the leader by themselves; those of a former leader's do not.
            self.sweeps.ask_leader();
        }
        if self.engine.is_repairing() {
            self.follow_peer_load().await;
        }
        Ok(())
    }

    /// Repair uses the drives of all machines, so it also yields to the clients of the others.
    async fn follow_peer_load(&self) {
        let statuses = self.node.peer_statuses(SURVEY_PATIENCE).await;
        if let Some(highest) = statuses.values().map(|status| status.load_percent).max() {
            self.engine.throttle().set_peer_load(highest);
        }
    }

    async fn survey(&mut self) {
        let now = self.node.runtime.clock.monotonic();
        if now < self.next_survey || !self.engine.is_upkeep_shared() {
            return;
        }
        self.next_survey = now + SURVEY_EVERY;
        let mut statuses = self.node.peer_statuses(SURVEY_PATIENCE).await;
        statuses.insert(self.id, self.own.status());
        statuses.retain(|_, status| is_stalled(status));
        self.stalled = statuses.into_keys().collect();
    }
}

/// A pure gateway keeps its time for clients.
fn may_hold(node: &Recorded) -> bool {
    matches!(node.state, NodeState::Active | NodeState::Draining)
        && [Role::Data, Role::Control].iter().any(|role| node.facts.roles.contains(role))
}

/// Whether an operator has paused its repair, or it cannot read the assignment.
fn is_stalled(status: &NodeStatus) -> bool {
    status.workers.iter().any(|worker| match worker.name.as_str() {
        "repair" => worker.paused,
        NAME => worker.paused || worker.state == WorkerActivity::Failed,
        _ => false,
    })
}

/// The live machines that are not stalled. Every range needs a holder, so stalled ones and then the leader stand in.
fn holders(live: BTreeSet<NodeId>, stalled: &BTreeSet<NodeId>, leader: NodeId) -> Vec<NodeId> {
    let chosen = [&live - stalled, live].into_iter().find(|nodes| !nodes.is_empty());
    chosen.map_or_else(|| vec![leader], Vec::from_iter)
}

#[async_trait::async_trait]
impl Worker for ShareKeeper {
    fn name(&self) -> &'static str {
        NAME
    }

    fn about(&self) -> &'static str {
        "Divides repair, rebalancing and collection among the live machines."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.look().await.map_err(|error| format!("{error:#}"))?;
        Ok(Progress::Idle(INTERVAL))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalled_machines_hold_ranges_only_if_no_other_can() {
        let set = |ids: &[u64]| ids.iter().copied().map(NodeId::new).collect::<BTreeSet<_>>();
        let chosen = |live, stalled| holders(set(live), &set(stalled), NodeId::new(9));
        assert_eq!(chosen(&[1, 2, 3], &[2]), [1, 3].map(NodeId::new));
        assert_eq!(chosen(&[1, 2], &[1, 2]), [1, 2].map(NodeId::new));
        assert_eq!(chosen(&[], &[]), [NodeId::new(9)]);
    }
}
