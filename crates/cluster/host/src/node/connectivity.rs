//! What a machine reaches by its own calls. It costs no traffic: gossip calls every peer in each round, and the worker
//! `cluster-watch` reads the metadata every second.

use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Duration;

use net::PeerReach;
use serde::{Deserialize, Serialize};
use types::NodeId;

use super::Node;

/// A read of the metadata counts for this long. That outlasts an election, which delays requests and fails none.
const READ_VALID_FOR: Duration = Duration::from_secs(5);

/// The peers and the metadata, as one machine reaches them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connectivity {
    /// See [`PeerReach::reached`].
    pub reached: BTreeSet<NodeId>,
    /// See [`PeerReach::missed`].
    pub missed: BTreeSet<NodeId>,
    /// Whether a linearizable read has succeeded in the last seconds.
    pub reads_metadata: bool,
    /// Whether it only finishes the requests that are under way, and then ends.
    #[serde(default)]
    pub is_stopping: bool,
}

impl Node {
    /// What this machine reaches now.
    pub fn connectivity(&self) -> Connectivity {
        let gossip = self.gossip.lock().unwrap_or_else(PoisonError::into_inner).upgrade();
        let PeerReach { reached, missed } = gossip.map(|it| it.reach()).unwrap_or_default();
        let is_stopping = self.is_stopping.load(Ordering::Relaxed);
        Connectivity { reached, missed, reads_metadata: self.reads_metadata(), is_stopping }
    }

    /// From here on, the health of the other machines counts this one as lost.
    pub fn announce_stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// See [`Connectivity::reads_metadata`].
    pub fn reads_metadata(&self) -> bool {
        let read_at = *self.metadata_read_at.lock().unwrap_or_else(PoisonError::into_inner);
        read_at.is_some_and(|at| self.runtime.clock.monotonic() < at + READ_VALID_FOR)
    }

    /// Records that a linearizable read has just succeeded.
    pub(super) fn note_metadata_read(&self) {
        let now = self.runtime.clock.monotonic();
        *self.metadata_read_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(now);
    }
}
