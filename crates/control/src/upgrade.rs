//! Operations that complete a rolling upgrade.

use kv::KvError;
use membership::nodes;
use membership::version::{self, UpgradeError};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{ErrorKind, NodeId};

use crate::handles::{Control, NoCluster};
use crate::operation::{Operation, OperationError, Progress};

/// Shows which version of formats and messages each node supports, and which one the cluster uses.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GetUpgrade;

/// Switches the cluster to the version that all nodes support. This cannot be undone.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct FinalizeUpgrade;

/// The versions of formats and messages in a cluster.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct UpgradeStatus {
    /// The version that the cluster uses.
    pub cluster: u32,
    /// The newest version that every node supports.
    pub possible: u32,
    /// The nodes that are neither banned nor removed.
    pub nodes: Vec<NodeVersion>,
}

/// The version that one node supports.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeVersion {
    /// The node's id.
    #[schemars(with = "String")]
    pub id: NodeId,
    /// The node's host name.
    pub name: String,
    /// The newest version that it supports.
    pub speaks: u32,
}

/// An operation on the cluster's version failed.
#[derive(Debug, thiserror::Error)]
pub enum VersionError {
    /// The server has no peers.
    #[error(transparent)]
    NoCluster(#[from] NoCluster),
    /// The upgrade was not finalized.
    #[error(transparent)]
    Upgrade(#[from] UpgradeError),
    /// The metadata store failed.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl OperationError for VersionError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::NoCluster(_) => ErrorKind::Invalid,
            Self::Upgrade(error) => error.kind(),
            Self::Store(error) => error.kind(),
        }
    }
}

impl Operation for GetUpgrade {
    const NAME: &'static str = "upgrade";
    type Reply = UpgradeStatus;
    type Error = VersionError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let records = &control.membership()?.records;
        let (cluster, nodes) = (version::used(records).await?, nodes::list(records).await?);
        let possible = version::common(&nodes);
        let members = nodes.into_iter().filter(|node| node.state.is_trusted());
        let members = members.map(|node| NodeVersion {
            id: node.id,
            name: node.facts.name,
            speaks: node.facts.speaks,
        });
        Ok(UpgradeStatus { cluster, possible, nodes: members.collect() })
    }
}

impl Operation for FinalizeUpgrade {
    const NAME: &'static str = "finalize_upgrade";
    type Reply = UpgradeStatus;
    type Error = VersionError;

    async fn run(self, control: &Control, progress: &Progress) -> Result<Self::Reply, Self::Error> {
        version::finalize(&control.membership()?.records).await?;
        GetUpgrade.run(control, progress).await
    }
}
