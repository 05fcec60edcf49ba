//! Swaps standings with the peers: one message of JSON each way, after a start and after each change. A cluster in which
//! nothing changes sends nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use membership::nodes::RememberedTrust;
use net::{Answer, Call, LinkError, Refusal};
use runtime::Clock;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use types::NodeId;

use crate::metadata::restore_note::RestoreNote;
use crate::node::{Node, exchange, reply_to};

const PATIENCE: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_secs(1);

/// What a machine tells its peers.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Standing {
    pub(super) note: Option<RestoreNote>,
    /// The URLs of the machines that it knew at its start.
    pub(super) machines: BTreeMap<NodeId, String>,
    /// The keys and bans that it knew then.
    #[serde(default)]
    pub(super) trust: RememberedTrust,
}

/// The standing of this machine, and the last one of each peer.
#[derive(Default)]
pub(super) struct Standings {
    pub(super) own: watch::Sender<Standing>,
    pub(super) peers: watch::Sender<BTreeMap<NodeId, Standing>>,
    /// Set once each peer was called.
    pub(super) has_called: watch::Sender<bool>,
}

impl Standings {
    /// Calls each peer until it has the current standing. Never returns.
    pub(super) async fn spread(self: Arc<Self>, node: Arc<Node>, clock: Arc<dyn Clock>) {
        let (mut own, mut informed) = (self.own.subscribe(), Vec::new());
        loop {
            let mut peers: Vec<NodeId> = node.machines().into_keys().collect();
            peers.retain(|peer| Some(*peer) != node.id() && !informed.contains(peer));
            let calls = peers
                .into_iter()
                .map(|peer| runtime::timeout(&*clock, PATIENCE, self.call(&node, peer)));
            informed.extend(join_all(calls).await.into_iter().flatten().flatten());
            self.has_called.send_replace(true);
            if runtime::timeout(&*clock, RETRY, own.changed()).await.is_some() {
                informed.clear();
            }
        }
    }

    /// Returns `peer` if it needs no further call.
    async fn call(&self, node: &Node, peer: NodeId) -> Option<NodeId> {
        let request = serde_json::to_vec(&*self.own.borrow()).ok()?;
        let link = node.restore_link(peer)?;
        match exchange(&*link, request).await {
            Ok(reply) => self.record(peer, &reply),
            // An older release. It calls this machine after its upgrade.
            Err(LinkError::Refused(Refusal::NotServed)) => {}
            Err(_) => return None,
        }
        Some(peer)
    }

    fn record(&self, peer: NodeId, message: &[u8]) {
        let Ok(standing) = serde_json::from_slice::<Standing>(message) else {
            return tracing::warn!(node = %peer, "a machine's report on restores cannot be read");
        };
        // A reply can arrive after a later call of the same peer.
        let age = |standing: &Standing| standing.note.as_ref().map(RestoreNote::order);
        self.peers.send_modify(|peers| {
            if peers.get(&peer).is_none_or(|known| age(known) <= age(&standing)) {
                peers.insert(peer, standing);
            }
        });
    }
}

#[async_trait::async_trait]
impl Answer for Standings {
    async fn answer(&self, peer: NodeId, mut call: Box<dyn Call>) {
        let Ok(Some(message)) = call.receive().await else { return };
        self.record(peer, &message);
        let own = self.own.borrow().clone();
        reply_to(call, &own).await;
    }
}
