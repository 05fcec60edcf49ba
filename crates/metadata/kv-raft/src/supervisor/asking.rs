//! Asks the other processes what is at their places, and tells them of these. It waits for none of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use ::types::{DriveId, NodeId};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::TICK;
use crate::census::{FRESH, Report};
use crate::remote;
use crate::shared::Shared;

pub(super) struct Asker {
    shared: Arc<Shared>,
    open: Mutex<OpenQuestions>,
}

/// Each process has at most one.
#[derive(Default)]
struct OpenQuestions {
    tasks: JoinSet<NodeId>,
    nodes: BTreeSet<NodeId>,
}

impl Asker {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, open: Mutex::default() }
    }

    /// For the time in which the supervisor waits for a disk. Without new answers, all replicas of other processes would
    /// soon count as down. Never returns.
    pub(super) async fn keep_asking(&self) {
        loop {
            self.shared.setup.runtime.clock.sleep(TICK).await;
            self.ask(Vec::new());
        }
    }

    /// Also orders a fresh replica on each drive of `make`.
    pub(super) fn ask(&self, make: Vec<DriveId>) {
        let Some(lines) = &self.shared.setup.lines else { return };
        let mut open = self.open.lock();
        while let Some(done) = open.tasks.try_join_next() {
            match done {
                Ok(node) => drop(open.nodes.remove(&node)),
                // A panic was reported by the panic hook; who it was about is not known.
                Err(_) => open.nodes.clear(),
            }
        }
        let nodes = &self.nodes_of_interest() - &open.nodes;
        let report = Report { make, ..self.shared.report() };
        for node in nodes {
            let lines = lines.clone();
            let shared = self.shared.clone();
            let report = report.clone();
            let now = shared.setup.runtime.clock.monotonic();
            open.nodes.insert(node);
            open.tasks.spawn(async move {
                let asked = remote::tell(&lines, node, shared.setup.history, report);
                // A later answer would be stale on arrival.
                match shared.within(FRESH, asked).await {
                    Some(Ok(report)) => shared.hear(report, Some(now)),
                    Some(Err(why)) => {
                        tracing::debug!(%node, why, "a node says nothing of its places")
                    }
                    None => {
                        tracing::debug!(%node, "a node takes too long to say what is at its places")
                    }
                }
                node
            });
        }
    }

    /// The other nodes that have members, and for the leader also those that may get one. The census forgets the drives
    /// that are neither.
    fn nodes_of_interest(&self) -> BTreeSet<NodeId> {
        let own = self.shared.placement.lock().places.clone();
        let sites = self.shared.placement.lock().sites.clone().unwrap_or_default();
        let membership = self.shared.membership();
        let members = || membership.iter().flat_map(|membership| membership.nodes());
        let mut nodes: BTreeSet<NodeId> = members().map(|(_, node)| node.node).collect();
        if self.shared.own_leader().is_some() {
            nodes.extend(sites.iter().map(|site| site.node));
        }
        self.shared.census.retain(|drive| {
            sites.iter().any(|site| site.drive == drive)
                || members().any(|(id, _)| id.drive == drive)
        });
        nodes.retain(|node| own.iter().all(|place| place.node != *node));
        nodes
    }
}
