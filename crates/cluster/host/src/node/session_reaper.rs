//! Ends the writer sessions of nodes that have fallen silent for good: from then on nothing that they had begun can still be
//! written, so that it can be collected, and nothing waits for what they were reading. A node that lives after all, and was
//! only cut off, notices it and starts again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kv::{Kv, SessionInfo};
use runtime::{Progress, Worker};
use types::SessionId;

use super::Node;
use crate::metadata::SessionOwner;

/// How often it looks.
const INTERVAL: Duration = Duration::from_secs(2);

/// See the module.
pub struct DeadSessionReaper {
    node: Arc<Node>,
    kv: Arc<dyn Kv>,
    /// How long a node may be silent.
    patience: Duration,
    /// Open sessions of silent nodes, and when each was first found so: one that opened since has time of its own.
    found: BTreeMap<SessionId, Duration>,
}

impl DeadSessionReaper {
    /// Of the nodes that this one does not hear for longer than `patience`.
    pub fn new(node: Arc<Node>, kv: Arc<dyn Kv>, patience: Duration) -> Self {
        Self { node, kv, patience, found: BTreeMap::new() }
    }
}

#[async_trait::async_trait]
impl Worker for DeadSessionReaper {
    fn name(&self) -> &'static str {
        "silent-writers"
    }

    fn about(&self) -> &'static str {
        "Ends the writer sessions of nodes that are gone, so that what they left unfinished is collected."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let silent = self.node.directory.silent();
        if silent.is_empty() {
            self.found.clear();
            return Ok(Progress::Idle(INTERVAL));
        }
        let is_silent = |session: &SessionInfo| {
            let SessionOwner::Node(owner) = SessionOwner::of(session) else { return false };
            session.ended.is_none() && silent.contains(&owner)
        };
        let mut sessions = self.kv.sessions().await.map_err(|error| error.to_string())?;
        sessions.retain(is_silent);
        self.found.retain(|id, _| sessions.iter().any(|session| session.id == *id));
        let now = self.node.runtime.clock.monotonic();
        for session in sessions {
            let since = *self.found.entry(session.id).or_insert(now);
            if now >= since + self.patience {
                self.kv.end_session(session.id).await.map_err(|error| error.to_string())?;
                tracing::info!(writer = session.label, "a node is gone: what it had begun ends");
            }
        }
        Ok(Progress::Idle(INTERVAL))
    }
}
