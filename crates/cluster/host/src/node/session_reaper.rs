//! Ends the writer sessions of nodes that have fallen silent for good: from then on nothing that they had begun can still be
//! written, so that it can be collected, and nothing waits for what they were reading. A node that lives after all, and was
//! only cut off, notices it and starts again.
//!
//! A ban or a removal ends the sessions of its node, unless it is cut short or the node opens one just then. Those end here, too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kv::{Kv, KvError, SessionInfo};
use runtime::{Progress, Worker};
use types::{NodeId, SessionId};

use super::Node;
use crate::metadata::SessionOwner;

/// How often it looks.
const INTERVAL: Duration = Duration::from_secs(2);
/// How often it looks for sessions of banned and removed nodes.
const SHUT_OUT_INTERVAL: Duration = Duration::from_secs(20);

/// See the module.
pub struct DeadSessionReaper {
    node: Arc<Node>,
    kv: Arc<dyn Kv>,
    /// How long a node may be silent.
    patience: Duration,
    /// Open sessions of silent nodes, and when each was first found so: one that opened since has time of its own.
    found: BTreeMap<SessionId, Duration>,
    /// Open sessions of banned and removed nodes at the last look.
    shut_out: BTreeSet<SessionId>,
    shut_out_due_at: Duration,
}

impl DeadSessionReaper {
    /// Of the nodes that this one does not hear for longer than `patience`.
    pub fn new(node: Arc<Node>, kv: Arc<dyn Kv>, patience: Duration) -> Self {
        Self {
            node,
            kv,
            patience,
            found: BTreeMap::new(),
            shut_out: BTreeSet::new(),
            shut_out_due_at: Duration::ZERO,
        }
    }

    async fn open_sessions_of(
        &self,
        nodes: &BTreeSet<NodeId>,
    ) -> Result<Vec<SessionInfo>, KvError> {
        if nodes.is_empty() {
            return Ok(Vec::new());
        }
        let is_theirs = |session: &SessionInfo| {
            let SessionOwner::Node(owner) = SessionOwner::of(session) else { return false };
            session.ended.is_none() && nodes.contains(&owner)
        };
        Ok(self.kv.sessions().await?.into_iter().filter(is_theirs).collect())
    }

    async fn end(&self, session: &SessionInfo) -> Result<(), KvError> {
        self.kv.end_session(session.id).await?;
        tracing::info!(writer = session.label, "a node is gone: what it had begun ends");
        Ok(())
    }

    async fn reap_silent(&mut self) -> Result<(), KvError> {
        let silent = self.node.directory.silent().into_iter().collect();
        let sessions = self.open_sessions_of(&silent).await?;
        self.found.retain(|id, _| sessions.iter().any(|session| session.id == *id));
        let now = self.node.runtime.clock.monotonic();
        for session in sessions {
            let since = *self.found.entry(session.id).or_insert(now);
            if now >= since + self.patience {
                self.end(&session).await?;
            }
        }
        Ok(())
    }

    /// A session ends at the second look, because a ban may have been lifted a moment before the first.
    async fn reap_shut_out(&mut self) -> Result<(), KvError> {
        let now = self.node.runtime.clock.monotonic();
        if now < self.shut_out_due_at {
            return Ok(());
        }
        let sessions = self.open_sessions_of(&self.node.directory.shut_out()).await?;
        for session in sessions.iter().filter(|session| self.shut_out.contains(&session.id)) {
            self.end(session).await?;
        }
        self.shut_out = sessions.iter().map(|session| session.id).collect();
        self.shut_out_due_at = now + SHUT_OUT_INTERVAL;
        Ok(())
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
        self.reap_silent().await.map_err(|error| error.to_string())?;
        self.reap_shut_out().await.map_err(|error| error.to_string())?;
        Ok(Progress::Idle(INTERVAL))
    }
}

#[cfg(test)]
mod tests {
    use kv::memory::Memory;
    use runtime::disk::SimDisk;
    use runtime::{Runtime, SimClock};
    use types::UnixMillis;

    use super::super::{Named, NodeFiles, Reach, everything};
    use super::*;
    use crate::home::MachineFiles;

    #[tokio::test]
    async fn the_session_of_a_node_ends_if_it_is_shut_out_at_two_looks() {
        let clock = Arc::new(SimClock::default());
        let runtime = Runtime { clock: clock.clone(), ..Runtime::real() };
        let files = MachineFiles::in_directory(Arc::new(SimDisk::new(1 << 20, 1)), "/m".as_ref());
        let reach = Reach {
            url: "grpc://127.0.0.1:1".parse().expect("a URL"),
            listen: None,
            zone: String::new(),
            roles: everything(),
            is_ephemeral: false,
        };
        let named = Named { id: None, speaks: membership::version::SPEAKS };
        let node = Node::open(NodeFiles(files.expect("read")), Some(reach), named, runtime).await;
        let node = node.expect("opens").expect("is a node");
        let kv: Arc<dyn Kv> = Memory::new();
        let [removed, readmitted] = [1, 2].map(NodeId::new);
        for owner in [removed, readmitted] {
            let label = SessionOwner::Node(owner).label("objects");
            let session = SessionId::new(owner.get());
            kv.open_session(session, &label, UnixMillis(0)).await.expect("opened");
        }

        let mut reaper = DeadSessionReaper::new(node.clone(), kv.clone(), Duration::MAX);
        for shut_out in [vec![removed, readmitted], vec![removed]] {
            node.directory.replace(BTreeMap::new(), Some(shut_out.into_iter().collect()));
            reaper.step().await.expect("a step");
            clock.advance(SHUT_OUT_INTERVAL);
        }
        let sessions = kv.sessions().await.expect("listed");
        let open = sessions.iter().filter(|session| session.ended.is_none());
        assert_eq!(Vec::from_iter(open.map(|session| session.id.get())), [readmitted.get()]);
    }
}
