//! What this node answers to others. It listens before it has opened its own part of the cluster: the others may need its
//! replica to get so far themselves.

use std::sync::{Arc, OnceLock};

use kv_raft::Raft;
use net::{Answer, Call, Join, ServeLimits, Server, Service};
use tokio::sync::watch;
use types::NodeId;

use super::directory::{CheckedLine, Directory, OverCall};

/// Answers once there is somebody who does, and hangs up until then.
#[derive(Default)]
pub(crate) struct Later(OnceLock<Arc<dyn Answer>>);

impl Later {
    /// From here on this one answers. Only the first one counts.
    pub(crate) fn set(&self, answer: Arc<dyn Answer>) {
        let _ = self.0.set(answer);
    }
}

#[async_trait::async_trait]
impl Answer for Later {
    async fn answer(&self, peer: NodeId, call: Box<dyn Call>) {
        if let Some(answer) = self.0.get() {
            answer.answer(peer, call).await;
        }
    }
}

/// The same for hosts that want to join.
#[derive(Default)]
pub(crate) struct JoinLater(OnceLock<Arc<dyn Join>>);

impl JoinLater {
    /// From here on this one answers. Only the first one counts.
    pub(crate) fn set(&self, join: Arc<dyn Join>) {
        let _ = self.0.set(join);
    }
}

#[async_trait::async_trait]
impl Join for JoinLater {
    async fn join(&self, call: Box<dyn Call>) {
        if let Some(join) = self.0.get() {
            join.join(call).await;
        }
    }
}

/// All services of this node.
#[derive(Default)]
pub(crate) struct Services {
    pub shards: Arc<Later>,
    pub replicas: Arc<Later>,
    pub records: Arc<Later>,
    pub cluster: Arc<Later>,
    pub(crate) gossip: Arc<Later>,
    pub(crate) restores: Arc<Later>,
    pub(crate) keys: Arc<Later>,
    pub(crate) key_notices: Arc<Later>,
    pub join: Arc<JoinLater>,
    /// Set when the listener closes, which would otherwise wait for the lines that other replicas keep open.
    pub(crate) closing: watch::Sender<bool>,
}

impl Services {
    /// A server for all of them.
    pub(crate) fn server(&self, directory: &Arc<Directory>) -> Server {
        let directory = directory.clone();
        Server::new(ServeLimits::default(), Arc::new(move |node| directory.admits(node)))
            .with(Service::Shards, self.shards.clone())
            .with(Service::Replicas, self.replicas.clone())
            .with(Service::Records, self.records.clone())
            .with(Service::Cluster, self.cluster.clone())
            .with(Service::Gossip, self.gossip.clone())
            .with(Service::Restores, self.restores.clone())
            .with(Service::Keys, self.keys.clone())
            .with(Service::KeyNotices, self.key_notices.clone())
            .with_join(self.join.clone())
    }
}

/// Answers other replicas.
pub(crate) struct ForReplicas {
    pub(crate) raft: Arc<Raft>,
    pub(crate) directory: Arc<Directory>,
    pub(crate) closing: watch::Receiver<bool>,
}

#[async_trait::async_trait]
impl Answer for ForReplicas {
    async fn answer(&self, peer: NodeId, call: Box<dyn Call>) {
        let directory = self.directory.clone();
        let line = CheckedLine::new(call, move || directory.admits(peer));
        let mut closing = self.closing.clone();
        let closing = async move {
            // An error means that the node is gone.
            let _ = runtime::until(&mut closing, |is_closing| *is_closing).await;
        };
        self.raft.answer(Box::new(line), closing).await;
    }
}

/// Answers nodes without replicas. Without one of its own this node says so: it does not pass questions on.
pub(crate) struct ForRecords(pub Arc<Raft>);

#[async_trait::async_trait]
impl Answer for ForRecords {
    async fn answer(&self, _: NodeId, call: Box<dyn Call>) {
        kv::remote::answer(&*self.0, Box::new(OverCall(call))).await;
    }
}
