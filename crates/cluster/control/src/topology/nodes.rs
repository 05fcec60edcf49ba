//! Operations on the machines of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use host::metadata::{SessionOwner, end_sessions_of};
use host::node::NodeStatus;
use kv::KvError;
pub use membership::nodes::NodeState;
use membership::nodes::{self, Node, Role};
use membership::{tokens, version};
use objects::Leaving;
use placement::{Drive, DriveRole};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{DriveId, ErrorKind, NodeId, UnixMillis};

use crate::handles::{Control, NoCluster};
use crate::operation::{Operation, OperationError, Progress};
use crate::topology::authority::{self, AuthorityRequestError};
use crate::topology::drives::{self, DriveInfo};
use crate::topology::layout::{self, LayoutChangeError};
use crate::topology::quorum;

const BAN_BEFORE_FINALIZE: &str = "Until `undercroft upgrade finalize`, a thief of this machine can pose as another one. \
    If it was stolen, finalize and run `undercroft node stolen ID --save FILE`.";
const BAN_OF_ITSELF: &str = "This machine has banned itself, so it must not make the next certificate authority: run \
    `undercroft ca rotate` on another one.";
const SECRET_RETIRED: &str = "The --join-secret admits no machine now, because the banned one has it too: give all \
    machines a new one, or lift the ban.";

/// Lists the machines of the cluster.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListNodes;

/// Shows one machine with its drives.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ShowNode {
    /// The node's id.
    #[schemars(with = "String")]
    pub id: NodeId,
}

/// Lets a machine serve and take new data.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct EnableNode {
    /// The node's id.
    #[schemars(with = "String")]
    pub id: NodeId,
}

/// Moves all data of a machine to the others. The machine keeps serving meanwhile.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DrainNode {
    /// The node's id.
    #[schemars(with = "String")]
    pub id: NodeId,
}

/// Stops sending new data to a machine during maintenance, and leaves its data in place.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DisableNode {
    /// The node's id.
    #[schemars(with = "String")]
    pub id: NodeId,
}

/// Shuts a machine out, voids the join tokens and the join secret, and replaces the authority. Repair rebuilds its data on the others.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct BanNode {
    /// The node's id.
    #[schemars(with = "String")]
    pub id: NodeId,
}

/// Fails if the keys could not be replaced from here after the ban of this machine. That mostly means a wrong id.
#[derive(Debug, Serialize, Deserialize)]
pub struct VetStolenNode {
    /// The node's id.
    pub id: NodeId,
}

/// Removes a machine from the cluster permanently. Refused while its drives hold data.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemoveNode {
    /// The node's id.
    #[schemars(with = "String")]
    pub id: NodeId,
    /// Abandons the data on its drives. Objects with too few shards elsewhere are lost.
    #[serde(default)]
    pub forced: bool,
}

/// A machine as the cluster records it.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeInfo {
    /// 16 hexadecimal digits.
    #[schemars(with = "String")]
    pub id: NodeId,
    /// The host name.
    pub name: String,
    /// The failure domain; may be empty.
    pub zone: String,
    /// Any of `gateway`, `data`, `control` and `metadata`.
    #[schemars(with = "Vec<String>")]
    pub roles: BTreeSet<Role>,
    /// `joining`, `active`, `draining`, `disabled`, `banned` or `removed`.
    #[schemars(with = "String")]
    pub state: NodeState,
    /// Where other nodes reach it.
    pub urls: Vec<String>,
    /// When it entered `state`, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub since_ms: UnixMillis,
}

/// A machine, and whether it answers.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListedNode {
    /// Its record.
    #[serde(flatten)]
    pub node: NodeInfo,
    /// Whether it answered just now.
    pub is_up: bool,
}

/// A machine with its drives.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeWithDrives {
    /// The machine.
    #[serde(flatten)]
    pub listed: ListedNode,
    /// Its drives.
    pub drives: Vec<DriveInfo>,
}

/// A machine after a change.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ChangedNode {
    /// Its new record.
    #[serde(flatten)]
    pub node: NodeInfo,
    /// A warning for the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// An operation on nodes failed.
#[derive(Debug, thiserror::Error)]
pub enum NodesError {
    /// The server has no peers.
    #[error(transparent)]
    NoCluster(#[from] NoCluster),
    /// The node is unknown, or its state forbids the change.
    #[error(transparent)]
    Node(#[from] nodes::NodeError),
    /// The node's drives were not changed.
    #[error(transparent)]
    Layout(#[from] LayoutChangeError),
    /// A banned machine cannot replace the keys.
    #[error(
        "{0} is this machine. Nothing was changed: check the id in `undercroft node list`, and run the command on a machine \
         that was not stolen"
    )]
    StolenItself(NodeId),
    /// Without a quorum, no command could lift the ban.
    #[error(
        "the machines that answer now have no majority of the metadata without {0}, so its ban could stop the cluster \
         until a restore. Nothing was changed: check the id in `undercroft node list`, start the machines that are \
         offline, and try again. `undercroft node ban {0}` bans it all the same"
    )]
    StolenHasQuorum(NodeId),
    /// The node is shut out, but its writer sessions remain open.
    #[error("the node's writer sessions were not ended; repeat the request")]
    Sessions(#[source] KvError),
    /// The node is shut out, but a thief of it could still pose as the cluster.
    #[error(
        "the machine is banned, but the certificate authority was not replaced; repeat the request"
    )]
    Authority(#[source] AuthorityRequestError),
    /// The metadata store failed.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl OperationError for NodesError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::NoCluster(_) | Self::StolenItself(_) => ErrorKind::Invalid,
            Self::StolenHasQuorum(_) => ErrorKind::Conflict,
            Self::Node(error) => error.kind(),
            Self::Layout(error) => error.kind(),
            Self::Authority(error) => error.kind(),
            Self::Sessions(error) | Self::Store(error) => error.kind(),
        }
    }
}

impl Operation for ListNodes {
    const NAME: &'static str = "nodes";
    type Reply = Vec<ListedNode>;
    type Error = NodesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let Some(member) = &control.membership else { return Ok(of_lone_server(control)) };
        let nodes = nodes::list(&member.records).await?;
        Ok(listed(nodes, &control.node_statuses().await))
    }
}

impl Operation for ShowNode {
    const NAME: &'static str = "show_node";
    type Reply = NodeWithDrives;
    type Error = NodesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let node = nodes::get(&control.membership()?.records, self.id).await?.into();
        let (statuses, report) = tokio::join!(control.node_statuses(), control.health.report());
        let mut drives = drives::listed(control, &report);
        drives.retain(|drive| drive.node == self.id);
        let listed = ListedNode { node, is_up: statuses.contains_key(&self.id) };
        Ok(NodeWithDrives { listed, drives })
    }
}

impl Operation for EnableNode {
    const NAME: &'static str = "enable_node";
    type Reply = ChangedNode;
    type Error = NodesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let node = nodes::enable(&control.membership()?.records, self.id).await?;
        assign_role(control, node, DriveRole::Active).await
    }
}

impl Operation for DrainNode {
    const NAME: &'static str = "drain_node";
    type Reply = ChangedNode;
    type Error = NodesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let node = nodes::drain(&control.membership()?.records, self.id).await?;
        assign_role(control, node, DriveRole::Draining).await
    }
}

impl Operation for DisableNode {
    const NAME: &'static str = "disable_node";
    type Reply = ChangedNode;
    type Error = NodesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let node = nodes::disable(&control.membership()?.records, self.id).await?;
        let changed = assign_role(control, node, DriveRole::Disabled).await?;
        let note = layout::shutdown_warning(control, &drives_of(control, self.id).await?).await;
        Ok(ChangedNode { note, ..changed })
    }
}

impl Operation for BanNode {
    const NAME: &'static str = "ban_node";
    type Reply = ChangedNode;
    type Error = NodesError;

    async fn run(self, control: &Control, progress: &Progress) -> Result<Self::Reply, Self::Error> {
        let records = &control.membership()?.records;
        let node = nodes::ban(records, self.id).await?;
        tokens::revoke_unused(records).await?;
        let had_secret = !node.trust().retired_secrets.is_empty();
        let changed = assign_role(control, node, DriveRole::Out).await?;
        end_sessions(control, self.id).await?;
        let mut notes = Vec::new();
        if version::used(&*control.kv).await? < version::WITH_NODE_KEYS {
            notes.push(BAN_BEFORE_FINALIZE);
        } else if control.membership()?.node.id() == Some(self.id) {
            notes.push(BAN_OF_ITSELF);
        } else {
            let rotated = authority::rotate_after_ban(control, self.id, progress).await;
            rotated.map_err(NodesError::Authority)?;
        }
        notes.extend(had_secret.then_some(SECRET_RETIRED));
        Ok(ChangedNode { note: (!notes.is_empty()).then(|| notes.join(" ")), ..changed })
    }
}

impl Operation for VetStolenNode {
    const NAME: &'static str = "vet_stolen_node";
    type Reply = ();
    type Error = NodesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let id = self.id;
        if control.membership()?.id == id {
            return Err(NodesError::StolenItself(id));
        }
        if !nodes::get(&control.membership()?.records, id).await?.state.is_trusted() {
            return Ok(());
        }
        // The store counts a dead replica as running for some seconds, so each machine must answer now.
        let (status, answering) = tokio::join!(control.kv.status(), control.node_statuses());
        let layout = layout::stored(control).await?;
        let goes = |drive: &&Drive| drive.node == id || !answering.contains_key(&drive.node);
        let going: Vec<_> = layout.drives.iter().filter(goes).map(|drive| drive.id).collect();
        match quorum::depends_on(&status?, &layout, &going) {
            true => Err(NodesError::StolenHasQuorum(id)),
            false => Ok(()),
        }
    }
}

impl Operation for RemoveNode {
    const NAME: &'static str = "remove_node";
    type Reply = NodeInfo;
    type Error = NodesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let (Self { id, forced }, records) = (self, &control.membership()?.records);
        let removed = if forced {
            layout::check_forced_removal(control, &drives_of(control, id).await?).await?;
            // The drives count as lost together with the node.
            let removed = nodes::remove(records, id, true).await?;
            layout::remove_forced(control, Leaving::Node(id)).await?;
            removed
        } else {
            // The record may only go when the layout has no drive of the node.
            nodes::get(records, id).await?;
            layout::remove_empty(control, Leaving::Node(id)).await?;
            nodes::remove(records, id, false).await?
        };
        end_sessions(control, id).await?;
        Ok(removed.into())
    }
}

impl From<Node> for NodeInfo {
    fn from(node: Node) -> Self {
        Self {
            id: node.id,
            urls: node.facts.addresses.iter().map(ToString::to_string).collect(),
            name: node.facts.name,
            zone: node.facts.zone,
            roles: node.facts.roles,
            state: node.state,
            since_ms: node.since,
        }
    }
}

/// The nodes that were not removed; those with a status are up.
pub(crate) fn listed(nodes: Vec<Node>, statuses: &BTreeMap<NodeId, NodeStatus>) -> Vec<ListedNode> {
    let nodes = nodes.into_iter().filter(|node| node.state != NodeState::Removed);
    nodes
        .map(|node| ListedNode { is_up: statuses.contains_key(&node.id), node: node.into() })
        .collect()
}

/// A server without peers has no records of nodes, but its drives name them.
fn of_lone_server(control: &Control) -> Vec<ListedNode> {
    let ids: BTreeSet<_> = control.engine.layout().drives.iter().map(|drive| drive.node).collect();
    let node = |id| NodeInfo {
        id,
        name: "localhost".to_owned(),
        zone: String::new(),
        roles: Role::ALL.into(),
        state: NodeState::Active,
        urls: Vec::new(),
        since_ms: UnixMillis(0),
    };
    ids.into_iter().map(|id| ListedNode { node: node(id), is_up: true }).collect()
}

pub(crate) async fn drives_of(
    control: &Control,
    node: NodeId,
) -> Result<Vec<DriveId>, LayoutChangeError> {
    let drives = layout::stored(control).await?.drives.into_iter();
    Ok(drives.filter(|drive| drive.node == node).map(|drive| drive.id).collect())
}

async fn assign_role(
    control: &Control,
    node: Node,
    role: DriveRole,
) -> Result<ChangedNode, NodesError> {
    let role = layout::role_on_node(role, node.facts.roles.contains(&Role::Data));
    publish_role(control, node.id, role).await?;
    Ok(ChangedNode { node: node.into(), note: None })
}

/// Gives all drives of `node` the role.
async fn publish_role(
    control: &Control,
    node: NodeId,
    role: DriveRole,
) -> Result<(), LayoutChangeError> {
    layout::publish(control, move |stored| {
        let mut drives = stored.drives.iter().filter(|drive| drive.node == node);
        drives.try_fold(stored.clone(), |next, drive| layout::with_role(&next, drive.id, role))
    })
    .await
}

/// Garbage collection waits for every open session, so the sessions of a node that is shut out must end.
async fn end_sessions(control: &Control, node: NodeId) -> Result<(), NodesError> {
    let ended = end_sessions_of(&*control.kv, SessionOwner::Node(node), None).await;
    ended.map_err(NodesError::Sessions)
}
