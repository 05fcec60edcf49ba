//! The nodes of the cluster, a record for each at `/nodes/ID`.
//!
//! A record says that a node belongs, how it is reached, and what people want of it. Whether it is alive is observed and
//! not recorded. The record of a removed node stays, so that its id is never reused while a certificate may name it. Only
//! the records of ephemeral gateways expire. Each update guards the records that it has read, and retries after a
//! conflict.

mod ephemeral;
mod facts;
mod stand_ins;
#[cfg(test)]
mod tests;
mod trust;

use std::collections::BTreeSet;

use kv::{Batch, Key, KvError, control};
use net::Fingerprint;
use placement::{DriveRole, Layout};
use serde::{Deserialize, Serialize};
use types::{ErrorKind, NodeId, UnixMillis};

use crate::records::{self, Records};
use crate::version;
pub use ephemeral::forget_ephemeral;
pub(crate) use facts::is_label;
pub use facts::{CERTIFICATE_LIFE, InvalidFacts, NodeFacts, Role};
pub use stand_ins::note_arrival;
pub use trust::{KeyCustody, NodeKeys, NodeTrust, RememberedTrust, is_secret_retired};

/// A node, as it is recorded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    v: u32,
    /// Which.
    pub id: NodeId,
    /// What it said of itself.
    #[serde(flatten)]
    pub facts: NodeFacts,
    /// What people want of it.
    pub state: NodeState,
    /// Since when, by the clock of the node that recorded it; for people.
    #[serde(rename = "since_ms")]
    pub since: UnixMillis,
    /// The end of its newest certificate; its peers refuse an older one that has expired. A node of release 0.3 records
    /// none, and drops the field when it changes the record.
    #[serde(rename = "certificate_ends_ms", default, skip_serializing_if = "Option::is_none")]
    pub certificate_ends: Option<UnixMillis>,
    /// Release 0.4 drops these fields and the next two when it changes the record. The node then records them again.
    #[serde(flatten)]
    pub keys: NodeKeys,
    /// The tags of the join secrets that were in use when it was banned. They admit no machine until the ban is lifted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    retired_secrets: BTreeSet<String>,
    /// See [`NodeTrust::serial`].
    #[serde(default, skip_serializing_if = "is_zero")]
    trust_serial: u64,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl Node {
    /// Whether it serves, and can be expected to stay.
    pub fn is_active_machine(&self) -> bool {
        self.state == NodeState::Active && !self.facts.is_ephemeral
    }
}

/// What people want of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// It has a certificate and has not begun to serve.
    Joining,
    /// It serves.
    Active,
    /// It serves what it has while that moves to other nodes, and takes nothing new.
    Draining,
    /// Nothing is asked of it, and what it has stays where it is: it is being worked on.
    Disabled,
    /// Nobody talks to it; what it has counts as lost.
    Banned,
    /// It belongs to the cluster no more, and never will again.
    Removed,
}

/// From which state people may take a node to which.
const TRANSITIONS: [(NodeState, &[NodeState]); 6] = {
    use NodeState::{Active, Banned, Disabled, Draining, Joining, Removed};
    [
        (Joining, &[Active, Disabled, Banned, Removed]),
        (Active, &[Draining, Disabled, Banned, Removed]),
        (Draining, &[Active, Disabled, Banned, Removed]),
        (Disabled, &[Active, Draining, Banned, Removed]),
        (Banned, &[Active, Removed]),
        (Removed, &[]),
    ]
};

impl NodeState {
    /// Whether people may take a node from this state to `next`.
    pub fn leads_to(self, next: Self) -> bool {
        TRANSITIONS.iter().any(|(from, to)| *from == self && to.contains(&next))
    }

    /// Whether others talk to a node in this state, and it may have a certificate.
    pub const fn is_trusted(self) -> bool {
        !matches!(self, Self::Banned | Self::Removed)
    }

    /// As it is recorded and shown.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Joining => "joining",
            Self::Active => "active",
            Self::Draining => "draining",
            Self::Disabled => "disabled",
            Self::Banned => "banned",
            Self::Removed => "removed",
        }
    }
}

/// Why a node is not as somebody wanted it.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// Another one has, or had, this id.
    #[error("node id {id} is taken by `{name}`, which is {}. An id is never used twice: give this machine a new one in cluster.toml", state.name())]
    Taken {
        /// The id.
        id: NodeId,
        /// What the other one is called.
        name: String,
        /// What became of it.
        state: NodeState,
    },
    /// There never was such a node.
    #[error("there is no node {0}: `undercroft node list` shows the ids")]
    Unknown(NodeId),
    /// The table of transitions does not have it.
    #[error("node {id} is {} and cannot become {}", from.name(), to.name())]
    NotFrom {
        /// The node.
        id: NodeId,
        /// As it is.
        from: NodeState,
        /// As it was to be.
        to: NodeState,
    },
    /// Without it there would be none.
    #[error("node {0} is the only active one: enable another one first")]
    LastActive(NodeId),
    /// It was to be removed, and data is lost with it unless that was moved.
    #[error(
        "node {id} still has {drives} drives in the layout: drain and remove them first, or force it and count them as lost"
    )]
    HasDrives {
        /// The node.
        id: NodeId,
        /// How many.
        drives: usize,
    },
    /// The cluster uses what this node does not understand.
    #[error(
        "the cluster uses version {used} of its formats and messages, and this program speaks {speaks}: use a newer one"
    )]
    TooOld {
        /// What the node speaks.
        speaks: u32,
        /// What the cluster uses.
        used: u32,
    },
    /// What it says of itself breaks a rule.
    #[error(transparent)]
    Invalid(#[from] InvalidFacts),
    /// Others were first, again and again.
    #[error("the records of nodes keep changing: try again")]
    Contended,
    /// The store did not answer.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl From<kv::Contended> for NodeError {
    fn from(_: kv::Contended) -> Self {
        Self::Contended
    }
}

impl NodeError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Taken { .. }
            | Self::NotFrom { .. }
            | Self::LastActive(_)
            | Self::HasDrives { .. }
            | Self::TooOld { .. }
            | Self::Invalid(_) => ErrorKind::Invalid,
            Self::Unknown(_) => ErrorKind::NotFound,
            Self::Contended => ErrorKind::Conflict,
            Self::Store(error) => error.kind(),
        }
    }
}

/// All recorded nodes, also the removed ones, by id.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn list(records: &Records) -> Result<Vec<Node>, KvError> {
    let nodes = records.all(control::NODE).await?;
    Ok(nodes.into_iter().map(|(node, _)| node).collect())
}

/// The node with this id.
///
/// # Errors
/// [`NodeError::Unknown`], and those of the store.
#[runtime::boxed]
pub async fn get(records: &Records, id: NodeId) -> Result<Node, NodeError> {
    let found = records.find(&key(id)?).await?;
    found.map(|(node, _)| node).ok_or(NodeError::Unknown(id))
}

/// Records a node that is joining, under an id that no other one ever had. Hosts that join by a token are registered by
/// [`crate::tokens`]; this is for the first node, and for those of a file.
///
/// # Errors
/// [`NodeError::Taken`], [`NodeError::Invalid`], [`NodeError::TooOld`], and those of the store.
#[runtime::boxed]
pub async fn register(records: &Records, id: NodeId, facts: NodeFacts) -> Result<Node, NodeError> {
    kv::transact(records.runtime(), || async {
        let mut batch = Batch::default();
        let node = admit(records, id, &facts, None, &mut batch).await?;
        Ok(records.commit(batch).await?.then_some(node))
    })
    .await
}

/// Adds to `batch` what registers a node.
pub(crate) async fn admit(
    records: &Records,
    id: NodeId,
    facts: &NodeFacts,
    public_key: Option<Fingerprint>,
    batch: &mut Batch,
) -> Result<Node, NodeError> {
    facts.check()?;
    understands(records, facts, batch).await?;
    let key = key(id)?;
    if let Some((Node { facts, state, .. }, _)) = records.find(&key).await? {
        return Err(NodeError::Taken { id, name: facts.name, state });
    }
    let (facts, since) = (facts.clone(), records.now());
    let node = Node {
        v: control::FORMAT_VERSION,
        id,
        facts,
        state: NodeState::Joining,
        since,
        certificate_ends: None,
        keys: NodeKeys { key: public_key, ..NodeKeys::default() },
        retired_secrets: BTreeSet::new(),
        trust_serial: u64::from(public_key.is_some()),
    };
    control::put(batch, key, None, &node)?;
    Ok(node)
}

/// Records what a node says of itself now, if that is new: nodes move, and are upgraded.
///
/// # Errors
/// [`NodeError::Unknown`], [`NodeError::Invalid`], [`NodeError::TooOld`], and those of the store.
#[runtime::boxed]
pub async fn describe(records: &Records, id: NodeId, facts: NodeFacts) -> Result<Node, NodeError> {
    facts.check()?;
    change(records, id, Change::Facts(facts)).await
}

/// Records the end of the certificate that a node has stored and shows, if that is new.
///
/// # Errors
/// [`NodeError::Unknown`], and those of the store.
#[runtime::boxed]
pub async fn record_certificate(
    records: &Records,
    id: NodeId,
    ends: UnixMillis,
) -> Result<Node, NodeError> {
    change(records, id, Change::CertificateEnds(ends)).await
}

/// Records a node's key, and what else it says of its secrets, if that is new.
///
/// # Errors
/// [`NodeError::Unknown`], and those of the store.
#[runtime::boxed]
pub async fn record_keys(records: &Records, id: NodeId, keys: NodeKeys) -> Result<Node, NodeError> {
    change(records, id, Change::Keys(keys)).await
}

/// Knows a node by `key` from now on, on an operator's word.
///
/// # Errors
/// [`NodeError::Unknown`], and those of the store.
#[runtime::boxed]
pub async fn accept_key(
    records: &Records,
    id: NodeId,
    key: Fingerprint,
) -> Result<Node, NodeError> {
    change(records, id, Change::Key(key)).await
}

/// Lets a node serve: one that joins, or that was draining, disabled or banned.
///
/// # Errors
/// [`NodeError::Unknown`], [`NodeError::NotFrom`], and those of the store.
#[runtime::boxed]
pub async fn enable(records: &Records, id: NodeId) -> Result<Node, NodeError> {
    take_to(records, id, NodeState::Active).await
}

/// Asks nothing of a node for a while.
///
/// # Errors
/// As [`enable`], and [`NodeError::LastActive`].
#[runtime::boxed]
pub async fn disable(records: &Records, id: NodeId) -> Result<Node, NodeError> {
    take_to(records, id, NodeState::Disabled).await
}

/// Has what a node holds moved to others.
///
/// # Errors
/// As [`disable`].
#[runtime::boxed]
pub async fn drain(records: &Records, id: NodeId) -> Result<Node, NodeError> {
    take_to(records, id, NodeState::Draining).await
}

/// Shuts a node out, and retires the join secrets: it may have any of them.
///
/// # Errors
/// As [`disable`].
#[runtime::boxed]
pub async fn ban(records: &Records, id: NodeId) -> Result<Node, NodeError> {
    change(records, id, Change::Ban).await
}

/// Shuts a node out that has left since the backup of restored records. That retires no join secret.
///
/// # Errors
/// As [`disable`].
#[runtime::boxed]
pub async fn ban_departed(records: &Records, id: NodeId) -> Result<Node, NodeError> {
    take_to(records, id, NodeState::Banned).await
}

/// Takes a node out of the cluster for ever. When that is `forced`, its drives may still be in the layout and count as
/// lost from then on.
///
/// # Errors
/// As [`disable`], and [`NodeError::HasDrives`].
#[runtime::boxed]
pub async fn remove(records: &Records, id: NodeId, forced: bool) -> Result<Node, NodeError> {
    change(records, id, Change::State { to: NodeState::Removed, forced }).await
}

/// What is to be changed about a node.
enum Change {
    Facts(NodeFacts),
    CertificateEnds(UnixMillis),
    Keys(NodeKeys),
    Key(Fingerprint),
    /// A removed node stays removed: it may turn out to be stolen only later.
    Ban,
    /// `forced`: it may go although its drives are in the layout.
    State {
        to: NodeState,
        forced: bool,
    },
}

async fn take_to(records: &Records, id: NodeId, to: NodeState) -> Result<Node, NodeError> {
    change(records, id, Change::State { to, forced: false }).await
}

/// Changes a node's record in one transaction.
async fn change(records: &Records, id: NodeId, change: Change) -> Result<Node, NodeError> {
    let key = key(id)?;
    kv::transact(records.runtime(), || async {
        let found = records.find::<Node>(&key).await?;
        let (old, revision) = found.ok_or(NodeError::Unknown(id))?;
        let mut batch = Batch::default();
        let mut new = old.clone();
        match &change {
            Change::Facts(facts) => {
                understands(records, facts, &mut batch).await?;
                new.facts = facts.clone();
            }
            Change::CertificateEnds(ends) => new.certificate_ends = Some(*ends),
            Change::Keys(keys) => new.keys = keys.clone(),
            Change::Key(key) => new.keys.key = Some(*key),
            Change::Ban if !old.state.is_trusted() && !old.retired_secrets.is_empty() => {}
            Change::Ban => {
                if old.state.is_trusted() {
                    permit(records, &old, NodeState::Banned, false, &mut batch).await?;
                    (new.state, new.since) = (NodeState::Banned, records.now());
                }
                new.retired_secrets = trust::secrets_in_use(&list(records).await?);
            }
            Change::State { to, .. } if *to == old.state => {}
            Change::State { to, forced } => {
                permit(records, &old, *to, *forced, &mut batch).await?;
                (new.state, new.since) = (*to, records.now());
            }
        }
        if new.state.is_trusted() {
            new.retired_secrets.clear();
        }
        if new == old {
            return Ok(Some(old));
        }
        new.trust_serial += u64::from(new.trust() != old.trust());
        control::put(&mut batch, key.clone(), Some(revision), &new)?;
        Ok(records.commit(batch).await?.then_some(new))
    })
    .await
}

/// Refuses a node that does not understand what the cluster uses, and guards that.
async fn understands(
    records: &Records,
    facts: &NodeFacts,
    batch: &mut Batch,
) -> Result<(), NodeError> {
    let (speaks, used) = (facts.speaks, version::rely_on(records, batch).await?);
    if speaks < used { Err(NodeError::TooOld { speaks, used }) } else { Ok(()) }
}

/// Whether a node may come into another state. Adds to the batch what that relies on.
async fn permit(
    records: &Records,
    node: &Node,
    to: NodeState,
    forced: bool,
    batch: &mut Batch,
) -> Result<(), NodeError> {
    let (id, from) = (node.id, node.state);
    if !from.leads_to(to) {
        return Err(NodeError::NotFrom { id, from, to });
    }
    if from == NodeState::Active {
        rely_on_another(records, id, batch).await?;
    }
    if to == NodeState::Removed {
        leave_layout(records, id, forced, batch).await?;
    }
    Ok(())
}

/// Guards the record of another active node: of two that are taken out at the same time one stays.
async fn rely_on_another(
    records: &Records,
    id: NodeId,
    batch: &mut Batch,
) -> Result<(), NodeError> {
    let nodes = records.all::<Node>(control::NODE).await?;
    let other = nodes.iter().find(|(node, _)| node.id != id && node.is_active_machine());
    let (other, revision) = other.ok_or(NodeError::LastActive(id))?;
    batch.unchanged(key(other.id)?, Some(*revision));
    Ok(())
}

/// Guards a layout that has no drives of the node, or counts them as lost if it is `forced`.
async fn leave_layout(
    records: &Records,
    id: NodeId,
    forced: bool,
    batch: &mut Batch,
) -> Result<(), NodeError> {
    let key = records::key(control::LAYOUT)?;
    let found = records.find::<Layout>(&key).await?;
    batch.unchanged(key.clone(), found.as_ref().map(|(_, revision)| *revision));
    let Some((mut layout, _)) = found else { return Ok(()) };
    let drives = layout.drives.iter_mut().filter(|drive| drive.node == id);
    let drives = drives.map(|drive| drive.state = DriveRole::Out).count();
    if drives == 0 {
        return Ok(());
    }
    if !forced {
        return Err(NodeError::HasDrives { id, drives });
    }
    layout.epoch += 1;
    batch.put(key, control::encode(&layout)?);
    Ok(())
}

pub(crate) fn key(id: NodeId) -> Result<Key, KvError> {
    Ok(control::NODE.key(&[&id])?)
}
