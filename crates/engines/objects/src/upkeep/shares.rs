//! Divides repair and collection among the machines of a cluster, by ranges of a hash of the blob's id.
//!
//! The *leader*, which holds the upkeep lease, assigns the ranges in one record, and rewrites it only when machines or drives
//! come or go. So an idle cluster writes nothing. The leader alone watches the drives and records which are out, so that all
//! machines agree. Before format 3 there is no record, and the leader holds all ranges.
//!
//! Safety never depends on the assignment. Two machines may hold one range for a moment; their commits are guarded.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use kv::{Batch, KvError, Versioned, control};
use object_records::Record as _;
use object_records::upkeep::{RangeAssignment, RepairNews};
use parking_lot::Mutex;
use types::{NodeId, Revision};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::share::Share;
use crate::repair::{MoveOrder, MoveReport};

/// Tokens that [`RepairNews`] lists. The census finds the tasks under any others.
const NEWS_TOKENS_MAX: usize = 128;

/// This machine's place in a cluster.
#[async_trait::async_trait]
pub trait UpkeepPeers: Send + Sync {
    /// The id of this machine.
    fn node(&self) -> NodeId;

    /// Whether this machine holds the upkeep lease.
    fn leads(&self) -> bool;

    /// Calls [`Engine::move_shards`] on `node`. `None` if that fails or the node declines.
    async fn order(&self, node: NodeId, orders: &[MoveOrder]) -> Option<MoveReport>;
}

#[derive(Default)]
pub(crate) struct Shares {
    /// Unset on a machine without peers.
    pub(crate) peers: OnceLock<Arc<dyn UpkeepPeers>>,
    assignment: Mutex<Option<RangeAssignment>>,
    /// The revision of the last news.
    heard: Mutex<Option<Revision>>,
    /// The field `exposed` of the last news that this machine has read as the leader.
    handled_exposed: Mutex<u64>,
    /// The margin in news that repair has yet to take.
    pub(crate) heard_margin: Mutex<Option<u8>>,
}

impl Engine {
    /// Makes this engine one of several. From now on its workers handle only the ranges that it holds.
    pub fn join_upkeep(&self, peers: Arc<dyn UpkeepPeers>) {
        self.inner.upkeep.shares.peers.get_or_init(|| peers);
    }

    /// The number of ranges that this machine holds, of [`object_records::upkeep::RANGES`].
    pub fn held_ranges(&self) -> usize {
        self.share().ranges()
    }

    /// Whether the ranges are assigned. Until then the leader does all upkeep.
    pub fn is_upkeep_shared(&self) -> bool {
        self.inner.upkeep.shares.assignment.lock().is_some()
    }

    /// Whether this machine is alone or holds the upkeep lease.
    pub(crate) fn leads(&self) -> bool {
        self.inner.upkeep.shares.peers.get().is_none_or(|peers| peers.leads())
    }

    pub(crate) fn share(&self) -> Share {
        let shares = &self.inner.upkeep.shares;
        let Some(peers) = shares.peers.get() else { return Share::ALL };
        match &*shares.assignment.lock() {
            Some(RangeAssignment { nodes, .. }) => {
                let place = nodes.iter().position(|node| *node == peers.node());
                place.map_or(Share::NONE, |place| Share { place, machines: nodes.len() })
            }
            None if peers.leads() => Share::ALL,
            None => Share::NONE,
        }
    }

    /// The other machines that hold ranges.
    pub(crate) fn other_holders(&self) -> Vec<NodeId> {
        let shares = &self.inner.upkeep.shares;
        let own = shares.peers.get().map(|peers| peers.node());
        let assignment = shares.assignment.lock();
        let nodes = assignment.iter().flat_map(|assignment| &assignment.nodes);
        nodes.copied().filter(|node| Some(*node) != own).collect()
    }

    /// Whether this machine compacts the drives of `node`.
    pub(crate) fn compacts_for(&self, node: NodeId) -> bool {
        match self.inner.upkeep.shares.peers.get() {
            Some(peers) if self.is_upkeep_shared() => peers.node() == node,
            _ => self.leads(),
        }
    }

    /// Reads the assignment and exchanges news of repair tasks. Every machine calls it about once a second.
    ///
    /// # Errors
    /// Those of the metadata store.
    #[runtime::boxed]
    pub async fn follow_shares(&self) -> Result<(), Failure> {
        let keys = [key(control::SHARES)?, key(control::REPAIR_NEWS)?];
        let [assignment, news] = self.look(keys).await?;
        // The leader replaces a damaged record.
        self.take_assignment(assignment.and_then(|it| RangeAssignment::decode(&it.value).ok()));
        if self.is_upkeep_shared() {
            self.exchange_news(news).await?;
        }
        self.settle_moves().await
    }

    /// Assigns the ranges evenly to `nodes` and records the absent drives, if the cluster uses format 3. The leader calls
    /// it after each [`Self::follow_shares`]; it writes only a change.
    ///
    /// # Errors
    /// Those of the metadata store.
    #[runtime::boxed]
    pub async fn assign_ranges(&self, nodes: Vec<NodeId>) -> Result<(), Failure> {
        let upkeep = &self.inner.upkeep;
        if self.is_upkeep_shared() {
            self.watch_drives(&self.drive_statuses().await);
        }
        let (away, out) = upkeep.absences.lists();
        let wanted = RangeAssignment { v: 1, nodes, away, out };
        let known = upkeep.shares.assignment.lock().clone();
        let may_write = known.is_some() || tenancy::formats::is_format_3(&*self.inner.kv).await?;
        if !may_write || known.as_ref() == Some(&wanted) {
            return Ok(());
        }
        let mut batch = Batch::default();
        batch.put(key(control::SHARES)?, wanted.encode());
        self.commit_once(batch).await?;
        self.take_assignment(Some(wanted));
        Ok(())
    }

    fn take_assignment(&self, new: Option<RangeAssignment>) {
        let upkeep = &self.inner.upkeep;
        if let Some(RangeAssignment { away, out, .. }) = new.as_ref().filter(|_| !self.leads()) {
            upkeep.absences.adopt(away, out, self.inner.runtime.clock.monotonic());
        }
        let before = self.share();
        if std::mem::replace(&mut *upkeep.shares.assignment.lock(), new.clone()) == new {
            return;
        }
        if self.share() != before {
            let ranges = self.held_ranges();
            tracing::info!(ranges, "this machine's share of repair and collection has changed");
        }
        self.wake_repairs();
    }

    async fn exchange_news(&self, found: Option<Versioned>) -> Result<(), Failure> {
        let (upkeep, revision) = (&self.inner.upkeep, found.as_ref().map(|found| found.revision));
        let news = found.and_then(|it| RepairNews::decode(&it.value).ok()).unwrap_or_default();
        self.hear_news(&news, revision);
        let own = upkeep.repairs.take_untold();
        let saw_exposed = !self.leads() && upkeep.saw_exposed.swap(false, Ordering::AcqRel);
        if (own.is_empty() && !saw_exposed) || (self.leads() && self.other_holders().is_empty()) {
            return Ok(());
        }
        let older = news.tokens.iter().filter(|token| !own.contains(token));
        let news = RepairNews {
            v: 1,
            tokens: own.iter().chain(older).take(NEWS_TOKENS_MAX).copied().collect(),
            margin: upkeep.margins.smallest().flatten(),
            exposed: news.exposed + u64::from(saw_exposed),
        };
        let (key, mut batch) = (key(control::REPAIR_NEWS)?, Batch::default());
        batch.unchanged(key.clone(), revision).put(key, news.encode());
        // A full store refuses the hint, and repair goes on without it.
        if !self.commit_once(batch).await.is_ok_and(|verdict| verdict.is_committed()) {
            own.into_iter().for_each(|token| upkeep.repairs.note(token));
            upkeep.saw_exposed.fetch_or(saw_exposed, Ordering::AcqRel);
        }
        Ok(())
    }

    fn hear_news(&self, news: &RepairNews, revision: Option<Revision>) {
        let upkeep = &self.inner.upkeep;
        // Machines report exposed blobs while the leader restarts, so a new leader acts on earlier news too.
        if self.leads() {
            let handled =
                std::mem::replace(&mut *upkeep.shares.handled_exposed.lock(), news.exposed);
            upkeep.saw_exposed.fetch_or(handled != news.exposed, Ordering::AcqRel);
        }
        let before = std::mem::replace(&mut *upkeep.shares.heard.lock(), revision);
        if before == revision {
            return;
        }
        news.tokens.iter().for_each(|token| upkeep.repairs.hear(*token));
        *upkeep.shares.heard_margin.lock() = news.margin;
        upkeep.repair_filed.notify_one();
    }
}

fn key(kind: control::ControlKind) -> Result<kv::Key, KvError> {
    Ok(kind.key(&[])?)
}
