//! Keeps a machine from serving an old copy of itself that does not know its present peers.
//!
//! A snapshot of the first machine, taken before the others joined, leads the metadata alone and has no peer to ask. Only the
//! others' calls show that it is old, and it admits those only after it has read who is banned. So it reads its records, and
//! then listens before it serves.
//!
//! Peers without a replica never call the replicas, so it asks those that it knows how far they have read.

use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use kv::Kv;
use kv_raft::Raft;

use super::{Node, SyncWorker};

/// The others call every second.
const LISTENING_TIME: Duration = Duration::from_millis(2500);
/// How long a failed read of the records is repeated.
const READING_PATIENCE: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// How long an old copy waits to hear the others' addresses.
const GOSSIP_PATIENCE: Duration = Duration::from_secs(5);

const OLD_COPY: &str = "this machine has started on an old copy of its drives, such as a snapshot: another machine has \
     newer metadata. No request was served, and the old metadata is set aside. Start the server again, and it follows the others";

const BEHIND_PEERS: &str = "this machine has started on an old copy of its drives, such as a snapshot: another machine \
     has read newer metadata than it holds. No request was served. Start it on its newest drives. If those are lost, restore \
     a backup, or give up the later writes with `undercroft meta restore --force-from REPLICA`: see docs/operate/restore.md";

impl Node {
    /// Fails if a peer has read a later revision than `kv` has now. It must precede the first write of this machine and of its
    /// peers, which would close the gap.
    pub(crate) async fn compare_with_peers(
        &self,
        raft: &Arc<Raft>,
        kv: &dyn Kv,
    ) -> anyhow::Result<()> {
        // The peers answer first, so a current store is at least as far.
        if raft.may_be_old_copy()
            && let Some(theirs) = self.newest_revision_of_peers().await
            && kv.revision().await? < theirs
        {
            self.listen_for_replicas(raft).await;
            bail!(if raft.is_old_copy() { OLD_COPY } else { BEHIND_PEERS });
        }
        self.serve_records(raft);
        Ok(())
    }

    /// Gives newer replicas the time to call.
    async fn listen_for_replicas(&self, raft: &Raft) {
        let clock = &self.runtime.clock;
        let until = clock.monotonic() + LISTENING_TIME;
        while raft.may_be_old_copy() && !raft.is_old_copy() && clock.monotonic() < until {
            clock.sleep(LOOK_EVERY).await;
        }
    }

    /// Returns when no other machine has contradicted the replicas of this one.
    ///
    /// # Errors
    /// When one has, or the records cannot be read.
    #[runtime::boxed]
    pub async fn rule_out_old_copy(
        &self,
        raft: &Raft,
        sync: &mut SyncWorker,
    ) -> anyhow::Result<()> {
        let clock = &self.runtime.clock;
        let is_open = || raft.may_be_old_copy() && !raft.is_old_copy();
        let until = clock.monotonic() + READING_PATIENCE;
        while is_open()
            && let Err(error) = sync.follow_nodes().await
        {
            if clock.monotonic() >= until {
                return Err(error.context("the list of the cluster's machines cannot be read"));
            }
            clock.sleep(LOOK_EVERY).await;
        }
        self.listen_for_replicas(raft).await;
        if raft.is_old_copy() {
            bail!("{OLD_COPY}");
        }
        Ok(())
    }

    /// Stores the machines that have shown this one to be an old copy. Its own records may name none of them.
    #[runtime::boxed]
    pub async fn remember_callers(&self) {
        let clock = &self.runtime.clock;
        let until = clock.monotonic() + GOSSIP_PATIENCE;
        while !self.directory.hears_anybody() && clock.monotonic() < until {
            clock.sleep(LOOK_EVERY).await;
        }
        // The next start admits and asks these peers before it leads.
        let peers = self.directory.addresses().into_iter().map(|(id, url)| (id, url.to_string()));
        let stored = self.change_facts(super::WRITE_PATIENCE, |facts| facts.peers.extend(peers));
        if let Err(error) = stored.await {
            tracing::warn!("the list of peers for the next start is not stored: {error:#}");
        }
    }
}
