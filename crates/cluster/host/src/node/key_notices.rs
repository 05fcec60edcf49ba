//! Tells a machine that its key was replaced, and stops a machine that gets this notice.
//!
//! A machine that starts on an old image shows a key that a lost disk may have too, so its peers neither admit nor call
//! it. If the image holds a majority of the metadata replicas, it would then serve old data, and never learn that.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use net::{Answer, Call, Fingerprint, Service};
use serde::{Deserialize, Serialize};
use types::NodeId;

use super::{Node, exchange, reply_to};

const PATIENCE: Duration = Duration::from_secs(1);
/// Each failed handshake asks for a notice, and gossip makes several in a second.
const PAUSE: Duration = Duration::from_millis(250);

#[derive(Serialize, Deserialize)]
struct KeyNotice {
    /// The [serial](membership::nodes::NodeTrust::serial) of the recorded key.
    serial: u64,
}

/// The peers know this machine by a newer key than it has.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "this machine has started on an old copy of its files, such as a snapshot: machine {peer} knows it by a newer key. \
     Start it on its newest drives. If those are lost, run `undercroft node accept-key {id} {key}` on another machine, \
     and start this one again"
)]
pub struct KeyReplaced {
    id: NodeId,
    key: Fingerprint,
    peer: NodeId,
}

/// Receives a peer's notice that this machine's key was replaced.
pub(super) struct KeyNotices(pub(super) Weak<Node>);

#[async_trait::async_trait]
impl Answer for KeyNotices {
    async fn answer(&self, peer: NodeId, mut call: Box<dyn Call>) {
        let Ok(Some(message)) = call.receive().await else { return };
        if let Ok(notice) = serde_json::from_slice(&message)
            && let Some(node) = self.0.upgrade()
        {
            node.hear_notice(peer, &notice);
        }
        reply_to(call, &()).await;
    }
}

impl Node {
    /// The members at whose address a machine shows another key than the recorded one, each with that key.
    pub fn wrong_keys(&self) -> BTreeMap<NodeId, Fingerprint> {
        self.directory.tls().map(|tls| tls.wrong_keys().borrow().clone()).unwrap_or_default()
    }

    /// Returns when a peer has said that this machine's key was replaced.
    pub async fn key_replaced(&self) -> KeyReplaced {
        let mut heard = self.key_replaced.subscribe();
        loop {
            if let Some(replaced) = heard.borrow_and_update().clone() {
                return replaced;
            }
            // `self` keeps the sender alive.
            let _ = heard.changed().await;
        }
    }

    fn hear_notice(&self, peer: NodeId, notice: &KeyNotice) {
        let Some(identity) = self.identity() else { return };
        let id = identity.node();
        let known = self.remembered_trust().0.get(&id).map_or(0, |own| own.serial);
        // A peer may itself be behind. And a machine that reaches an outside database records its key there by itself.
        if notice.serial > known && self.history.get().is_some() {
            self.key_replaced.send_replace(Some(KeyReplaced { id, key: identity.key(), peer }));
        }
    }

    async fn send_notice(&self, peer: NodeId) -> Option<()> {
        let serial = self.remembered_trust().0.get(&peer)?.serial;
        let link = self.directory.link(peer, Service::KeyNotices).ok()?;
        let notice = serde_json::to_vec(&KeyNotice { serial }).ok()?;
        runtime::timeout(&*self.runtime.clock, PATIENCE, exchange(&*link, notice)).await?.ok()?;
        Some(())
    }
}

/// Answers each handshake that has shown a wrong key with a notice, as long as the node exists.
pub(super) async fn send_notices(node: Weak<Node>) -> Option<()> {
    let mut wrong_keys = node.upgrade()?.directory.tls()?.wrong_keys();
    loop {
        wrong_keys.changed().await.ok()?;
        let peers: Vec<NodeId> = wrong_keys.borrow_and_update().keys().copied().collect();
        let node: Arc<Node> = node.upgrade()?;
        join_all(peers.into_iter().map(|peer| node.send_notice(peer))).await;
        node.runtime.clock.sleep(PAUSE).await;
    }
}
