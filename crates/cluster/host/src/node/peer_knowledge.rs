//! What a machine learns from its peers while it cannot read the metadata, or cannot trust its own copy of it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use types::Revision;

use super::{Node, NodeStatus};

const PATIENCE: Duration = Duration::from_secs(1);

/// The newest state of the metadata that a process has read and applied.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct FollowedRecords {
    /// Revisions of different histories, as before and after a restore, cannot be compared.
    history: String,
    revision: Revision,
}

impl Node {
    /// Before it has read the metadata, a machine admits only those that it knows, and those of which they tell.
    pub(crate) fn hears_anybody(&self) -> bool {
        self.directory.hears_anybody()
    }

    pub(super) fn note_followed(&self, revision: Revision) {
        self.followed_revision.fetch_max(revision.0, Ordering::Relaxed);
    }

    /// The list of members is current, unless all records here may be an old copy: only a caller that they lack can show that.
    pub(super) fn note_members_read(&self) {
        let replicas = self.replicas.get().and_then(std::sync::Weak::upgrade);
        let may_be_old = replicas.is_some_and(|raft| raft.may_be_old_copy());
        self.directory.set_knows_all_members(!may_be_old);
    }

    /// `None` with an outside database.
    pub(super) fn followed_records(&self) -> Option<FollowedRecords> {
        let revision = Revision(self.followed_revision.load(Ordering::Relaxed));
        Some(FollowedRecords { history: self.history.get()?.to_string(), revision })
    }

    /// How far a peer has followed the history of this machine.
    fn revision_of(&self, peer: &NodeStatus) -> Option<Revision> {
        let history = self.followed_records()?.history;
        peer.followed.as_ref().filter(|it| it.history == history).map(|it| it.revision)
    }

    /// The newest revision that any peer which answers has read, with or without a replica.
    pub(super) async fn newest_revision_of_peers(&self) -> Option<Revision> {
        let peers = self.peer_statuses(PATIENCE).await;
        peers.values().filter_map(|peer| self.revision_of(peer)).max()
    }

    /// To be called when the metadata does not answer. It may have moved to machines that have joined, or whose ban was
    /// lifted, since this one last read it.
    pub(crate) async fn catch_up_with_peers(&self) {
        self.directory.set_knows_all_members(false);
        if self.directory.has_shut_out() {
            let own = self.followed_records().map(|it| it.revision);
            let peers = self.peer_statuses(PATIENCE).await.into_values();
            let newer = peers.filter(|peer| self.revision_of(peer) > own);
            // A peer that reads the metadata calls no banned machine.
            for peer in newer.filter_map(|peer| peer.connectivity).filter(|it| it.reads_metadata) {
                self.directory.readmit(&peer.reached);
            }
        }
        if let Some(client) = self.client.get() {
            client.set_nodes(self.directory.addresses().into_keys().collect());
        }
    }
}
