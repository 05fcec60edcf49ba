//! Which version of formats and messages the cluster uses, at `/version`.
//!
//! During an upgrade, nodes of two releases serve side by side. The newer one writes and sends only what the older one
//! understands, until an operator calls [`finalize`]. That cannot be undone, and it locks older programs out: they would
//! drop the parts of records that they do not know. A new cluster starts at the version of its first node.
//!
//! | version | adds |
//! |---|---|
//! | 1 | the first release; a store without the record uses it |
//! | 2 | versions, locks, tags, settings of buckets, sealed objects |
//! | 3 | sealed secrets, feeds, snapshots, jobs, usage |
//! | 4 | messages of clients in queues, and their policies |
//! | 5 | the records and messages of release 0.5, which `docs/internals/formats` marks |

use kv::control::{self, ControlKind};
use kv::{Batch, Kv, KvError};
use serde::{Deserialize, Serialize};
use types::{ErrorKind, NodeId, Revision, UnixMillis};

use crate::nodes::{self, Node, NodeState};
use crate::records::{self, Records};

/// The newest version that this release speaks. It rises with each release that writes or says something new.
pub const SPEAKS: u32 = 5;
/// The version of a store without the record.
pub const FIRST: u32 = 1;
/// From this version on, members know each other by their recorded keys, and the keyring can be split into shares.
pub const WITH_NODE_KEYS: u32 = 5;
const RECORDS_BEGINNING: u32 = 3;
const KIND: ControlKind = control::VERSION;

#[derive(Serialize, Deserialize)]
struct Stored {
    v: u32,
    uses: u32,
    since_ms: UnixMillis,
    /// The version with which the cluster began, from [`RECORDS_BEGINNING`] on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    began_with: Option<u32>,
}

/// Why the cluster goes on using what it uses.
#[derive(Debug, thiserror::Error)]
pub enum UpgradeError {
    /// A node would not understand it.
    #[error(
        "node {node} (`{name}`) speaks version {speaks} and others {newest}: upgrade it first, or take it out"
    )]
    Behind {
        /// The node.
        node: NodeId,
        /// What it is called.
        name: String,
        /// Its version.
        speaks: u32,
        /// The newest that any node speaks.
        newest: u32,
    },
    /// Nodes come and go.
    #[error("the records of nodes keep changing: try again")]
    Contended,
    /// The store did not answer.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl From<kv::Contended> for UpgradeError {
    fn from(_: kv::Contended) -> Self {
        Self::Contended
    }
}

impl UpgradeError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Behind { .. } => ErrorKind::Invalid,
            Self::Contended => ErrorKind::Conflict,
            Self::Store(error) => error.kind(),
        }
    }
}

/// The version that the cluster uses, and the revision of its record.
async fn recorded(kv: &dyn Kv) -> Result<(u32, Option<Revision>), KvError> {
    let found = control::read::<Stored>(kv, &records::key(KIND)?).await?;
    Ok(found.map_or((FIRST, None), |(stored, revision)| (stored.uses, Some(revision))))
}

/// The version that the cluster uses.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn used(kv: &dyn Kv) -> Result<u32, KvError> {
    Ok(recorded(kv).await?.0)
}

/// The version with which the cluster began; `None` if that was 1 or 2. A default that a release changes can follow it.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn began_with(kv: &dyn Kv) -> Result<Option<u32>, KvError> {
    let found = control::read::<Stored>(kv, &records::key(KIND)?).await?;
    Ok(found.and_then(|(stored, _)| stored.began_with))
}

/// The newest version that this process, which supports `speaks`, and all these nodes support. Banned and removed nodes
/// do not count.
pub fn common(nodes: &[Node], speaks: u32) -> u32 {
    members(nodes).map(|node| node.facts.speaks).fold(speaks, u32::min)
}

/// Adds the version of a new cluster to the batch that creates the cluster.
///
/// # Errors
/// As [`control::put`].
pub fn create(batch: &mut Batch, uses: u32, now: UnixMillis) -> Result<(), KvError> {
    let began_with = (uses >= RECORDS_BEGINNING).then_some(uses);
    let stored = Stored { v: control::FORMAT_VERSION, uses, since_ms: now, began_with };
    control::put(batch, records::key(KIND)?, None, &stored)
}

/// Switches the cluster to the newest version that a node or this process (`speaks`) supports, and returns that version.
/// The batch `along` is committed together with the switch, and only then.
///
/// # Errors
/// [`UpgradeError::Behind`] while a node speaks an older one, and those of the store.
#[runtime::boxed]
pub async fn finalize(records: &Records, speaks: u32, along: &Batch) -> Result<u32, UpgradeError> {
    kv::transact(records.runtime(), || async {
        let (used, revision) = recorded(records.kv()).await?;
        let found = records.all::<Node>(control::NODE).await?;
        let nodes: Vec<Node> = found.iter().map(|(node, _)| node.clone()).collect();
        let newest = members(&nodes).map(|node| node.facts.speaks).fold(speaks, u32::max);
        if let Some(node) = members(&nodes).find(|node| node.facts.speaks < newest) {
            let (id, name) = (node.id, node.facts.name.clone());
            return Err(UpgradeError::Behind { node: id, name, speaks: node.facts.speaks, newest });
        }
        if newest <= used {
            return Ok(Some(used));
        }
        let mut batch = along.clone();
        for (node, revision) in found.iter().filter(|(node, _)| is_member(node)) {
            batch.unchanged(nodes::key(node.id)?, Some(*revision));
        }
        // A node that joins or starts meanwhile relies on this record.
        let (since_ms, began_with) = (records.now(), began_with(records.kv()).await?);
        let stored = Stored { v: control::FORMAT_VERSION, uses: newest, since_ms, began_with };
        control::put(&mut batch, records::key(KIND)?, revision, &stored)?;
        Ok(records.commit(batch).await?.then_some(newest))
    })
    .await
}

/// Adds to `batch` that the cluster goes on using what it uses now, and gives that.
pub(crate) async fn rely_on(records: &Records, batch: &mut Batch) -> Result<u32, KvError> {
    let (used, revision) = recorded(records.kv()).await?;
    batch.unchanged(records::key(KIND)?, revision);
    Ok(used)
}

fn members(nodes: &[Node]) -> impl Iterator<Item = &Node> {
    nodes.iter().filter(|node| is_member(node))
}

fn is_member(node: &Node) -> bool {
    !matches!(node.state, NodeState::Banned | NodeState::Removed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bed::{Bed, facts};
    use crate::nodes::NodeError;

    #[tokio::test]
    async fn a_cluster_uses_what_all_its_nodes_speak() {
        let bed = Bed::new().await;
        let (records, along) = (&bed.records, Batch::default());
        let speaking = |id, speaks| nodes::NodeFacts { speaks, ..facts(NodeId::new(id)) };
        for id in [1, 2] {
            nodes::register(records, NodeId::new(id), speaking(id, 1)).await.expect("joins");
            nodes::enable(records, NodeId::new(id)).await.expect("serves");
        }
        assert_eq!(finalize(records, 1, &along).await.expect("nothing to do"), 1);
        nodes::describe(records, NodeId::new(1), speaking(1, 2)).await.expect("upgraded");
        let refused = finalize(records, 2, &along).await.expect_err("one is behind").to_string();
        assert!(
            refused.starts_with("node 0000000000000002 (`host-2`) speaks version 1"),
            "{refused}"
        );
        assert_eq!(used(records.kv()).await.expect("reads"), 1);

        nodes::describe(records, NodeId::new(2), speaking(2, 2)).await.expect("upgraded");
        assert_eq!(common(&nodes::list(records).await.expect("lists"), 2), 2);
        assert_eq!(finalize(records, 2, &along).await.expect("all are upgraded"), 2);
        assert_eq!(used(records.kv()).await.expect("reads"), 2);

        // There is no way back, and no way in for an older one.
        let late = nodes::register(records, NodeId::new(3), speaking(3, 1)).await;
        assert!(matches!(late, Err(NodeError::TooOld { speaks: 1, used: 2 })), "{late:?}");
        let back = nodes::describe(records, NodeId::new(1), speaking(1, 1)).await;
        assert!(matches!(back, Err(NodeError::TooOld { .. })), "{back:?}");
        nodes::register(records, NodeId::new(4), speaking(4, 3)).await.expect("a newer one may");
    }
}
