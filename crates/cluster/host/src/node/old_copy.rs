//! Keeps a machine from serving an old copy of itself that does not know its present peers.
//!
//! A snapshot of the first machine, taken before the others joined, leads the metadata alone and has no peer to ask. Only the
//! others' calls show that it is old, and it admits those only after it has read who is banned. So it reads its records, and
//! then listens before it serves.

use std::time::Duration;

use anyhow::bail;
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

impl Node {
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
        let until = clock.monotonic() + LISTENING_TIME;
        while is_open() && clock.monotonic() < until {
            clock.sleep(LOOK_EVERY).await;
        }
        if !raft.is_old_copy() {
            return Ok(());
        }
        let until = clock.monotonic() + GOSSIP_PATIENCE;
        while !self.directory.hears_anybody() && clock.monotonic() < until {
            clock.sleep(LOOK_EVERY).await;
        }
        // The next start admits and asks these peers before it leads.
        let peers = self.directory.addresses().into_iter().map(|(id, url)| (id, url.to_string()));
        if let Err(error) = self.change_facts(|facts| facts.peers.extend(peers)) {
            tracing::warn!("the list of peers for the next start is not stored: {error:#}");
        }
        bail!("{OLD_COPY}")
    }
}
