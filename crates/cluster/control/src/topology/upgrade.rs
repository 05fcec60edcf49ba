//! Operations that complete a rolling upgrade.

use std::collections::BTreeMap;

use host::metadata::SessionOwner;
use host::records::{RecordError, lock_out_format_1};
use kv::KvError;
use membership::version::{self, UpgradeError};
use membership::{Records, nodes};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{ErrorKind, NodeId, SessionId};

use crate::handles::Control;
use crate::health::PATIENCE;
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
    /// The nodes that are neither banned nor removed; empty on a server without peers.
    pub nodes: Vec<NodeVersion>,
    /// Other servers that have a writer session in an outside metadata store and are not among `nodes`. Their version is
    /// unknown: stop or upgrade them before finalizing.
    #[serde(default)]
    pub unseen_gateways: usize,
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
    /// Format 2 seals every new object, so each write would fail.
    #[error(
        "this machine lacks the keyring, which every new object needs after the upgrade: restore keyring.json first"
    )]
    NoKeyring,
    /// The cluster's record could not be read.
    #[error(transparent)]
    Record(#[from] RecordError),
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
            Self::NoKeyring => ErrorKind::Invalid,
            Self::Record(error) => error.kind(),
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
        let cluster = version::used(&*control.kv).await?;
        let nodes = nodes::list(&records(control)).await?;
        let possible = version::common(&nodes, control.store.speaks);
        let members = nodes.into_iter().filter(|node| node.state.is_trusted());
        let members = members.map(|node| NodeVersion {
            id: node.id,
            name: node.facts.name,
            speaks: node.facts.speaks,
        });
        let nodes: Vec<_> = members.collect();
        let unseen_gateways = unseen_sessions(control, &ids(&nodes)).await?.len();
        Ok(UpgradeStatus { cluster, possible, nodes, unseen_gateways })
    }
}

impl Operation for FinalizeUpgrade {
    const NAME: &'static str = "finalize_upgrade";
    type Reply = UpgradeStatus;
    type Error = VersionError;

    async fn run(self, control: &Control, progress: &Progress) -> Result<Self::Reply, Self::Error> {
        if control.keyring.keychain.keyring().is_none() {
            return Err(VersionError::NoKeyring);
        }
        let lock_out = lock_out_format_1(&*control.kv).await?;
        let before = GetUpgrade.run(control, progress).await?;
        let used = version::finalize(&records(control), control.store.speaks, &lock_out).await?;
        if used > before.cluster {
            // An older program that kept writing would ignore versions and locks. It refuses the store at its next start.
            let unseen = unseen_sessions(control, &ids(&before.nodes)).await?;
            for session in unseen.into_values().flatten() {
                control.kv.end_session(session).await?;
            }
        }
        GetUpgrade.run(control, progress).await
    }
}

/// The note of `status` while the cluster uses an older format than this program supports. `None` too if the metadata
/// does not answer in time.
pub(crate) async fn pending_note(control: &Control) -> Option<String> {
    let used = runtime::timeout(&*control.runtime.clock, PATIENCE, version::used(&*control.kv));
    let (used, speaks) = (used.await?.ok()?, control.store.speaks);
    (used < speaks).then(|| {
        format!(
            "the cluster uses format {used}, so the features of format {speaks} are off. Once every machine runs this \
             release, run `undercroft upgrade finalize`; it cannot be undone"
        )
    })
}

fn records(control: &Control) -> Records {
    Records::new(control.kv.clone(), control.runtime.clone(), control.writer.clone())
}

fn ids(nodes: &[NodeVersion]) -> Vec<NodeId> {
    nodes.iter().map(|node| node.id).collect()
}

/// The open writer sessions of servers that are not members, by server. Only an outside store can have any.
pub(crate) async fn unseen_sessions(
    control: &Control,
    members: &[NodeId],
) -> Result<BTreeMap<NodeId, Vec<SessionId>>, KvError> {
    let mut unseen: BTreeMap<NodeId, Vec<SessionId>> = BTreeMap::new();
    if !control.store.whereabouts.now().is_outside {
        return Ok(unseen);
    }
    for session in control.kv.sessions().await? {
        if let owner @ SessionOwner::Node(id) = SessionOwner::of(&session)
            && session.ended.is_none()
            && owner != control.owner
            && !members.contains(&id)
        {
            unseen.entry(id).or_default().push(session.id);
        }
    }
    Ok(unseen)
}
