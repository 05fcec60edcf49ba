//! What a machine keeps of being a node: `node.json` and `node.pem` in its metadata directory. With them it finds the others
//! again after all of them were stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use membership::nodes::{RememberedTrust, Role};
use net::{Identity, NodeAddress, Validity};
use runtime::disk::Disk;
use serde::{Deserialize, Serialize};
use types::{DriveId, NodeId, UnixMillis};

use crate::home::{CERTIFICATE, FACTS, MachineFiles, read_public};

const VERSION: u32 = 1;

/// `node.json`: who it is, and where the others were last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    v: u32,
    /// The cluster's id.
    pub cluster: String,
    /// This node.
    pub node: NodeId,
    /// Where others reach it.
    #[serde(with = "url")]
    pub url: NodeAddress,
    /// Where it listens, if that is something else.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listen: Option<SocketAddr>,
    /// What fails together with it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub zone: String,
    /// What it is for.
    #[serde(default = "everything")]
    pub roles: BTreeSet<Role>,
    /// See [`Reach::is_ephemeral`].
    #[serde(rename = "ephemeral", default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_ephemeral: bool,
    /// URLs of the others, without ephemeral gateways.
    pub(crate) peers: BTreeMap<NodeId, String>,
    /// The machines that were banned or removed.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) shut_out: BTreeSet<NodeId>,
    /// The end of the newest certificate that each of the others has recorded.
    #[serde(
        rename = "peer_certificates_end_ms",
        default,
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    pub(super) certificate_ends: BTreeMap<NodeId, UnixMillis>,
    /// The dates in `node.pem`, for commands that cannot open that file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    certificate: Option<CertificateDates>,
    /// The keys and bans of all machines. Empty before format 5, where keys do not bind.
    #[serde(default, skip_serializing_if = "RememberedTrust::is_empty")]
    pub(crate) trust: RememberedTrust,
    /// The highest generation of the authority that the records have shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) authority_generation: Option<u64>,
    /// The disks that this node's key has lain on.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) key_disks: BTreeSet<KeyDisk>,
    /// This node's drives that were removed before it made its key.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) removed_before_key: BTreeSet<DriveId>,
    /// The access keys from the join, sealed by the keyring, until this machine has stored them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sealed_keys: Option<String>,
}

/// One disk of a drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct KeyDisk {
    pub(super) drive: DriveId,
    /// When the disk replaced another; absent for the drive's first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) remade_at_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct CertificateDates {
    begins_ms: UnixMillis,
    ends_ms: UnixMillis,
}

impl Facts {
    /// Of a node that knows no others yet.
    pub fn new(cluster: &str, node: NodeId, reach: &Reach) -> Self {
        let Reach { url, listen, zone, roles, is_ephemeral } = reach.clone();
        let (cluster, peers) = (cluster.to_owned(), BTreeMap::new());
        Self {
            v: VERSION,
            cluster,
            node,
            url,
            listen,
            zone,
            roles,
            is_ephemeral,
            peers,
            shut_out: BTreeSet::new(),
            certificate_ends: BTreeMap::new(),
            certificate: None,
            trust: RememberedTrust::default(),
            authority_generation: None,
            key_disks: BTreeSet::new(),
            removed_before_key: BTreeSet::new(),
            sealed_keys: None,
        }
    }

    /// The dates of this node's certificate; absent if release 0.3 wrote the file last.
    pub(super) fn own_certificate(&self) -> Option<Validity> {
        self.certificate.map(|dates| Validity { begins: dates.begins_ms, ends: dates.ends_ms })
    }

    pub(super) fn set_own_certificate(&mut self, Validity { begins, ends }: Validity) {
        self.certificate = Some(CertificateDates { begins_ms: begins, ends_ms: ends });
    }

    /// Those of a stopped machine, which need no keyring; `None` if it is no node.
    pub(crate) fn at_rest(
        disk: &dyn Disk,
        meta: &Path,
        drives: &[PathBuf],
    ) -> anyhow::Result<Option<Self>> {
        read_public(disk, meta, drives, FACTS)?
            .map(|text| Self::parse(&text, &meta.join(FACTS)))
            .transpose()
    }

    fn parse(text: &str, path: &Path) -> anyhow::Result<Self> {
        let facts: Self = serde_json::from_str(text).with_context(|| unusable(path))?;
        if facts.v != VERSION {
            bail!("{} has version {}: use a newer program", path.display(), facts.v);
        }
        Ok(facts)
    }

    /// It is reached in this way from now on.
    pub(crate) fn reached(&mut self, reach: &Reach) {
        let Reach { url, listen, zone, roles, is_ephemeral } = reach.clone();
        (self.url, self.listen, self.zone, self.roles) = (url, listen, zone, roles);
        self.is_ephemeral = is_ephemeral;
    }

    /// How it is reached.
    pub fn reach(&self) -> Reach {
        let (url, zone, roles) = (self.url.clone(), self.zone.clone(), self.roles.clone());
        Reach { url, listen: self.listen, zone, roles, is_ephemeral: self.is_ephemeral }
    }

    /// The others, as far as their URLs are understood.
    pub fn addresses(&self) -> BTreeMap<NodeId, NodeAddress> {
        let parsed = |(id, url): (&NodeId, &String)| Some((*id, url.parse().ok()?));
        self.peers.iter().filter_map(parsed).collect()
    }
}

/// All roles: what a machine is for of which nobody has said more.
pub fn everything() -> BTreeSet<Role> {
    Role::ALL.into()
}

/// How a node is reached, and for what.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reach {
    /// By others.
    pub url: NodeAddress,
    /// Where it listens, if that is something else.
    pub listen: Option<SocketAddr>,
    /// What fails together with it; may be empty.
    pub zone: String,
    /// What it is for.
    pub roles: BTreeSet<Role>,
    /// Set for a gateway that joins as a new node at each start: see [`crate::ephemeral`].
    pub is_ephemeral: bool,
}

impl Reach {
    /// Where to listen: at the URL's address, or for a name everywhere.
    pub fn listen(&self) -> SocketAddr {
        let host = self.url.host.parse().unwrap_or([0, 0, 0, 0].into());
        self.listen.unwrap_or(SocketAddr::new(host, self.url.port))
    }
}

/// The two files.
#[derive(Clone)]
pub struct NodeFiles(pub MachineFiles);

impl NodeFiles {
    /// What is there; `None` on a machine that is no node of a cluster of several.
    ///
    /// # Errors
    /// When it cannot be read or understood.
    pub fn read(&self) -> anyhow::Result<Option<(Facts, Identity)>> {
        let Some(text) = self.0.get(FACTS) else { return Ok(None) };
        let facts = Facts::parse(&text, &self.0.path(FACTS))?;
        let path = self.0.path(CERTIFICATE);
        let pem = self.0.get(CERTIFICATE);
        let pem = pem.with_context(|| format!("{} is missing", path.display()))?;
        let pem = Identity::from_pem(&pem).ok();
        let identity = pem.with_context(|| unusable(&path))?;
        if identity.node() != facts.node {
            bail!("{} is the certificate of another node", path.display());
        }
        Ok(Some((facts, identity)))
    }

    /// Keeps both. The certificate is there first: without `node.json` it counts for nothing.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn write(&self, facts: &Facts, identity: &Identity) -> anyhow::Result<()> {
        self.write_identity(identity)?;
        self.write_facts(facts)
    }

    /// Keeps a renewed certificate.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn write_identity(&self, identity: &Identity) -> anyhow::Result<()> {
        self.0.put(CERTIFICATE, &identity.to_pem())
    }

    /// As [`Self::write_identity`], but waits at most `patience` for the disks.
    ///
    /// # Errors
    /// When the disk fails or is slow.
    pub(crate) async fn update_identity(
        &self,
        identity: &Identity,
        patience: Duration,
    ) -> anyhow::Result<()> {
        self.0.put_within(CERTIFICATE, &identity.to_pem(), patience).await
    }

    /// Keeps what is known of the others now.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn write_facts(&self, facts: &Facts) -> anyhow::Result<()> {
        self.0.put(FACTS, &serde_json::to_string_pretty(facts)?)
    }

    /// As [`Self::write_facts`], but waits at most `patience` for the disks.
    ///
    /// # Errors
    /// When the disk fails or is slow.
    pub(crate) async fn update_facts(
        &self,
        facts: &Facts,
        patience: Duration,
    ) -> anyhow::Result<()> {
        self.0.put_within(FACTS, &serde_json::to_string_pretty(facts)?, patience).await
    }
}

fn unusable(path: &Path) -> String {
    format!("{} is not usable; move it away, and a start takes its copy", path.display())
}

/// An address, as people write it.
mod url {
    use net::NodeAddress;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(url: &NodeAddress, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(url)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<NodeAddress, D::Error> {
        String::deserialize(from)?.parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use net::Authority;
    use runtime::disk::SimDisk;

    use super::*;

    #[test]
    fn a_node_knows_itself_again() {
        let disk = std::sync::Arc::new(SimDisk::new(1 << 20, 1));
        let home = NodeFiles(MachineFiles::in_directory(disk, "/meta".as_ref()).expect("read"));
        assert!(home.read().expect("reads").is_none());
        let url = "grpc://127.0.0.1:7400".parse().expect("a URL");
        let reach = Reach {
            url,
            listen: None,
            zone: "a".to_owned(),
            roles: everything(),
            is_ephemeral: false,
        };
        assert_eq!(reach.listen().to_string(), "127.0.0.1:7400");
        let mut facts = Facts::new("c1", NodeId::new(7), &reach);
        facts.peers.insert(NodeId::new(8), "quic://host:1".to_owned());
        let authority = Authority::create("c1").expect("made");
        let issue = |node| {
            authority.issue(
                NodeId::new(node),
                Duration::from_secs(86_400),
                UnixMillis(1_767_225_600_000),
            )
        };
        home.write(&facts, &issue(7).expect("issued")).expect("written");
        let (found, identity) = home.read().expect("reads").expect("is there");
        assert_eq!((&found, found.reach(), identity.node()), (&facts, reach, NodeId::new(7)));
        assert_eq!(found.addresses().len(), 1);
        home.write_identity(&issue(9).expect("issued")).expect("written");
        assert!(home.read().is_err(), "another node's certificate");
    }
}
