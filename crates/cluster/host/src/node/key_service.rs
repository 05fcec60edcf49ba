//! Gives this machine's shares, or the keyring, to a member, and asks the members for theirs.
//!
//! The service answers as soon as the metadata does, also while this machine is locked: after a power cut, all are.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{BoxStream, FuturesUnordered, StreamExt as _};
use membership::Records;
use net::{Answer, Call, Message, Service};
use types::NodeId;
use zeroize::Zeroizing;

use super::Node;
use super::status::ask_service;
use crate::keyring::{KeyReply, KeyRequest, MachineShares};

const PATIENCE: Duration = Duration::from_secs(2);

struct KeyService {
    node: Weak<Node>,
    records: Records,
    shares: Arc<MachineShares>,
}

#[async_trait::async_trait]
impl Answer for KeyService {
    async fn answer(&self, peer: NodeId, mut call: Box<dyn Call>) {
        let Some(caller) = self.node.upgrade().map(|node| node.admitted(peer)) else { return };
        let Ok(Some(request)) = call.receive().await else { return };
        let Ok(request) = serde_json::from_slice::<KeyRequest>(&request) else { return };
        let Some(node) = self.node.upgrade() else { return };
        let Some(member) = node.confirmed_member(&self.records, caller).await else {
            return tracing::warn!(node = %peer, "a caller that the records do not confirm gets no keys");
        };
        let mut reply = self.shares.reply_to(request);
        if member.facts.is_ephemeral {
            reply.shares.clear();
            reply.bundle.iter_mut().for_each(|bundle| bundle.epochs.clear());
        }
        let Ok(text) = serde_json::to_vec(&reply) else { return };
        // The caller may have gone.
        let _ = call.send(Message { pieces: vec![Bytes::from_owner(Zeroizing::new(text))] }).await;
        call.finish();
        let _ = call.receive().await;
    }
}

impl Node {
    /// From here on, members get what `shares` holds.
    pub(crate) fn answer_keys(self: &Arc<Self>, records: Records, shares: Arc<MachineShares>) {
        let service = KeyService { node: Arc::downgrade(self), records, shares };
        self.services.keys.set(Arc::new(service));
    }

    /// Asks all peers at once, and yields their replies as they arrive.
    pub(crate) fn ask_for_keys(&self, request: KeyRequest) -> BoxStream<'_, KeyReply> {
        let ask = move |peer| async move {
            let reply = ask_service(&self.directory, peer, Service::Keys, &request);
            runtime::timeout(&*self.runtime.clock, PATIENCE, reply).await?.ok()
        };
        let asked: FuturesUnordered<_> = self.directory.addresses().into_keys().map(ask).collect();
        asked.filter_map(std::future::ready).boxed()
    }
}
