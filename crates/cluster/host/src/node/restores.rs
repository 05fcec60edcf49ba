//! What the fencing of a restore needs of a node before any record can be read.

use std::collections::BTreeMap;
use std::sync::Arc;

use net::{Answer, Link, Service};
use types::NodeId;

use super::Node;
use crate::metadata::restore_note::ClusterRestore;

impl Node {
    /// The URLs of the machines that it knows, itself included.
    pub fn machines(&self) -> BTreeMap<NodeId, String> {
        let own = self.id().map(|id| (id, self.reach.url.clone()));
        let all = self.directory.addresses().into_iter().chain(own);
        all.map(|(id, url)| (id, url.to_string())).collect()
    }

    /// Admits and calls these machines too, until the records say which ones there are.
    pub(crate) fn add_machines(&self, machines: &BTreeMap<NodeId, String>) {
        let others = machines.iter().filter(|(id, _)| Some(**id) != self.id());
        let added = others.filter_map(|(id, url)| Some((*id, url.parse().ok()?)));
        // A restore may bring back a machine that was removed after its backup.
        self.directory.set_formerly_shut_out(Default::default());
        self.directory.replace(added.chain(self.directory.addresses()).collect(), None);
    }

    pub(crate) fn follow_restore(&self, restore: ClusterRestore) {
        self.followed_restore.get_or_init(|| restore);
    }

    pub(crate) fn followed_restore(&self) -> Option<&ClusterRestore> {
        self.followed_restore.get()
    }

    pub(crate) fn answer_restores(&self, answer: Arc<dyn Answer>) {
        self.services.restores.set(answer);
    }

    pub(crate) fn restore_link(&self, peer: NodeId) -> Option<Arc<dyn Link>> {
        self.directory.link(peer, Service::Restores).ok()
    }
}
