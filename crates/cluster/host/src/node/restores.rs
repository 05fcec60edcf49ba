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

    /// Admits and calls the machines of `restore` too, until the records say which ones there are.
    pub(crate) fn add_machines(&self, restore: &ClusterRestore) {
        let others = restore.machines.iter().filter(|(id, _)| Some(**id) != self.id());
        let added = others.filter_map(|(id, url)| Some((*id, url.parse().ok()?)));
        let mut trust = self.remembered_trust();
        trust.merge(&restore.trust);
        self.admit_by(&trust);
        // Before format 5 no machine can tell whose list is the newest, so the restore's own counts.
        let shut_out = trust.0.keys().copied().filter(|id| trust.has_shut_out(*id));
        self.directory.set_formerly_shut_out(shut_out.collect());
        self.directory.replace(added.chain(self.directory.addresses()).collect(), None);
        // In memory, until the next change of `node.json`. The note of the restore has it for a start before that.
        self.facts().iter_mut().for_each(|facts| facts.trust = trust.clone());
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
