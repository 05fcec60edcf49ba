//! What decides whether a node is let in: its key, its ban, and the join secrets that the ban has retired.
//!
//! A restore brings back older records, in which a stolen key or a banned machine is trusted again. So each machine
//! remembers these facts in its own files, with a serial number. Where its memory is newer than a record, the memory
//! counts, and the machine corrects the record.

use std::collections::{BTreeMap, BTreeSet};

use kv::{Batch, KvError, control};
use net::Fingerprint;
use serde::{Deserialize, Serialize};
use types::{DriveId, NodeId};

use super::{Node, NodeFacts, NodeState, Role, key, list};
use crate::records::Records;
use crate::version;

/// What a node records of its secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeKeys {
    /// The fingerprint of the public key in its certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Fingerprint>,
    /// The drives that have the private key. If one has left the layout, the node has not replaced its key yet.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub drives: BTreeSet<DriveId>,
    /// The [tag](crate::secret::JoinSecret::tag) of its `--join-secret`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub join_secret: Option<String>,
    /// Where its settings put the keyring.
    #[serde(default, skip_serializing_if = "KeyCustody::is_default")]
    pub custody: KeyCustody,
}

/// Where the settings of a machine put the keyring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyCustody {
    /// On its drives, whole or as shares.
    #[default]
    Drives,
    /// The same, and an unlock file or Vault can hold a share.
    OutsideHolder,
    /// In the file of `--keyring`. Its drives get nothing.
    OwnFile,
}

impl KeyCustody {
    fn is_default(&self) -> bool {
        *self == Self::Drives
    }
}

/// The trust in one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeTrust {
    /// Rises with each change of the other fields.
    pub serial: u64,
    /// See [`NodeKeys::key`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Fingerprint>,
    /// Set when it is banned or removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_shut_out: bool,
    /// The tags of the join secrets that its ban has retired.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub retired_secrets: BTreeSet<String>,
}

/// The trust in each node, as a machine has last read it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RememberedTrust(pub BTreeMap<NodeId, NodeTrust>);

impl Node {
    /// What the record says of the trust in this node.
    pub fn trust(&self) -> NodeTrust {
        NodeTrust {
            serial: self.trust_serial,
            key: self.keys.key,
            is_shut_out: !self.state.is_trusted(),
            retired_secrets: self.retired_secrets.clone(),
        }
    }

    pub(super) fn has_retired_secrets(&self) -> bool {
        !self.retired_secrets.is_empty()
    }

    /// Takes over a newer `trust`. That never lifts a ban: an operator can do so again.
    fn follow(&mut self, trust: &NodeTrust) {
        if trust.serial <= self.trust_serial {
            return;
        }
        if trust.is_shut_out && self.state.is_trusted() {
            self.state = NodeState::Banned;
        }
        self.keys.key = trust.key.or(self.keys.key);
        self.retired_secrets.extend(trust.retired_secrets.iter().cloned());
        self.trust_serial = trust.serial;
    }
}

impl RememberedTrust {
    /// Of all `nodes` but the ephemeral gateways, which come and go, and matter later only if they were banned.
    pub fn of(nodes: &[Node]) -> Self {
        let lasting = nodes.iter().filter(|it| !it.facts.is_ephemeral || it.has_retired_secrets());
        Self(lasting.map(|node| (node.id, node.trust())).collect())
    }

    /// Whether it knows no node.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether `id` is banned or removed.
    pub fn has_shut_out(&self, id: NodeId) -> bool {
        self.0.get(&id).is_some_and(|trust| trust.is_shut_out)
    }

    /// Takes over what another machine knows better.
    pub fn merge(&mut self, other: &Self) {
        for (id, theirs) in &other.0 {
            let ours = self.0.entry(*id).or_insert_with(|| theirs.clone());
            if theirs.serial > ours.serial {
                ours.clone_from(theirs);
            }
        }
    }

    /// `node`, as it would be recorded if no restore had set it back.
    pub fn applied_to(&self, mut node: Node) -> Node {
        if let Some(trust) = self.0.get(&node.id) {
            node.follow(trust);
        }
        node
    }

    /// Corrects the records that are older than this memory, and returns the ids of their nodes.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn correct_records(&self, records: &Records) -> Result<Vec<NodeId>, KvError> {
        let recorded = list(records).await?;
        let mut corrected = Vec::new();
        for (id, trust) in &self.0 {
            let is_due = match recorded.iter().find(|node| node.id == *id) {
                Some(node) => node.trust_serial < trust.serial,
                // It has joined after the backup. Only a record can keep its secrets retired.
                None => !trust.retired_secrets.is_empty(),
            };
            if is_due {
                correct(records, *id, trust).await?;
                corrected.push(*id);
            }
        }
        Ok(corrected)
    }
}

async fn correct(records: &Records, id: NodeId, trust: &NodeTrust) -> Result<(), KvError> {
    let key = key(id)?;
    kv::transact(records.runtime(), || async {
        let (found, revision) = records.find::<Node>(&key).await?.unzip();
        let mut node = found.unwrap_or_else(|| unknown_node(records, id));
        node.follow(trust);
        let mut batch = Batch::default();
        control::put(&mut batch, key.clone(), revision, &node)?;
        Ok(records.commit(batch).await?.then_some(()))
    })
    .await
}

fn unknown_node(records: &Records, id: NodeId) -> Node {
    let facts = NodeFacts {
        name: "unknown".to_owned(),
        addresses: Vec::new(),
        zone: String::new(),
        roles: Role::ALL.into(),
        speaks: version::WITH_NODE_KEYS,
        is_ephemeral: false,
    };
    Node {
        v: control::FORMAT_VERSION,
        id,
        facts,
        state: NodeState::Removed,
        since: records.now(),
        certificate_ends: None,
        keys: NodeKeys::default(),
        retired_secrets: BTreeSet::new(),
        trust_serial: 0,
    }
}

pub(super) fn secrets_in_use(nodes: &[Node]) -> BTreeSet<String> {
    nodes.iter().filter_map(|node| node.keys.join_secret.clone()).collect()
}

/// Whether a ban has retired the join secret with this `tag`.
pub fn is_secret_retired(nodes: &[Node], tag: &str) -> bool {
    nodes.iter().any(|node| node.retired_secrets.contains(tag))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bed::{Bed, facts};
    use crate::nodes;

    const FIRST: NodeId = NodeId::new(1);
    const STOLEN: NodeId = NodeId::new(2);
    const LATE: NodeId = NodeId::new(3);

    async fn serve(bed: &Bed, id: NodeId, join_secret: Option<&str>) {
        nodes::register(&bed.records, id, facts(id)).await.expect("is new");
        nodes::enable(&bed.records, id).await.expect("serves");
        let key = Some(Fingerprint([id.get() as u8; 32]));
        let keys =
            NodeKeys { key, join_secret: join_secret.map(str::to_owned), ..NodeKeys::default() };
        nodes::record_keys(&bed.records, id, keys).await.expect("recorded");
    }

    async fn all(bed: &Bed) -> Vec<Node> {
        list(&bed.records).await.expect("answers")
    }

    #[tokio::test]
    async fn a_ban_retires_the_secrets_in_use_until_it_is_lifted() {
        let bed = Bed::new().await;
        serve(&bed, FIRST, Some("old")).await;
        serve(&bed, STOLEN, None).await;
        nodes::ban(&bed.records, STOLEN).await.expect("banned");
        assert!(is_secret_retired(&all(&bed).await, "old"));
        nodes::enable(&bed.records, STOLEN).await.expect("lifted");
        assert!(!is_secret_retired(&all(&bed).await, "old"));

        nodes::ban(&bed.records, STOLEN).await.expect("banned");
        serve(&bed, LATE, Some("new")).await;
        nodes::ban(&bed.records, STOLEN).await.expect("repeated");
        nodes::remove(&bed.records, STOLEN, true).await.expect("removed");
        assert!(is_secret_retired(&all(&bed).await, "old"));
        assert!(!is_secret_retired(&all(&bed).await, "new"));
    }

    #[tokio::test]
    async fn restored_records_get_the_bans_and_keys_that_a_machine_remembers() {
        let [live, restored] = [Bed::new().await, Bed::new().await];
        for bed in [&live, &restored] {
            serve(bed, FIRST, Some("old")).await;
            serve(bed, STOLEN, None).await;
        }
        let stale = RememberedTrust::of(&all(&live).await);
        nodes::ban(&live.records, STOLEN).await.expect("banned");
        serve(&live, LATE, Some("new")).await;
        nodes::ban(&live.records, LATE).await.expect("banned");
        let replaced = Fingerprint([9; 32]);
        nodes::accept_key(&live.records, FIRST, replaced).await.expect("recorded");
        let current = RememberedTrust::of(&all(&live).await);
        let mut merged = stale.clone();
        merged.merge(&current);
        merged.merge(&stale);
        assert_eq!(merged, current);

        let corrected = merged.correct_records(&restored.records).await.expect("answers");
        assert_eq!(corrected, [FIRST, STOLEN, LATE]);
        let nodes = all(&restored).await;
        assert_eq!(RememberedTrust::of(&nodes), current);
        assert_eq!(nodes[0].keys.key, Some(replaced));
        assert_eq!(nodes[1].state, NodeState::Banned);
        assert!(is_secret_retired(&nodes, "old") && is_secret_retired(&nodes, "new"));
        assert!(stale.correct_records(&restored.records).await.expect("answers").is_empty());
    }
}
