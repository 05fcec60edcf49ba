//! `cluster.toml`, in which a person writes down a cluster.
//!
//! ```toml
//! region = "eu-central-1"
//! metadata = "postgres://undercroft@db/undercroft"   # without it, replicas on the nodes
//!
//! [rs]
//! data = 3
//! parity = 2
//!
//! [[nodes]]
//! id = 5
//! host = "10.0.0.5"
//! port = 9995
//! path = "node-5/"                 # or: drives = ["/mnt/a", "/mnt/b"]
//! zone = "rack-1"
//! tier = "ssd"
//! roles = ["data", "metadata"]     # without it, all
//! ```
//!
//! Keys may be in any case. Every mistake names its line. Not here: reading the file, and whether its nodes and drives are there.

mod section;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashSet};
use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

use net::NodeAddress;
use tenancy::Secret;
use toml::de::{DeTable, DeValue};
use types::{NodeId, limits};

use crate::nodes::{Role, is_label};
use section::{At, Schema, Section, Wrong, integer, list, nearest, table, text};

/// What the file says.
#[derive(Clone, Debug)]
pub struct ClusterFile {
    /// How data is cut; `None` leaves it to the number of drives.
    pub rs: Option<ReedSolomon>,
    /// At least one; ids are unique.
    pub nodes: Vec<FileNode>,
    /// URL of an outside store, perhaps with a password; `None` for replicas on the nodes.
    pub metadata: Option<Secret>,
    /// The region that clients sign for.
    pub region: Option<String>,
}

/// Data and parity shards of a blob: 1 to 32 together, at least one of them data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReedSolomon {
    /// Data shards.
    pub data: u8,
    /// Parity shards: so many drives may be lost.
    pub parity: u8,
}

impl ReedSolomon {
    fn shards(self) -> usize {
        usize::from(self.data) + usize::from(self.parity)
    }
}

/// A node, as the file has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileNode {
    /// Which: at least 1.
    pub id: NodeId,
    /// Where it listens, and others reach it. One of IPv6 without brackets.
    pub host: String,
    /// TCP and UDP.
    pub port: u16,
    /// Directories of its drives. None only when it has no data.
    pub drives: Vec<PathBuf>,
    /// Empty when nobody named one.
    pub zone: String,
    /// Of its drives; empty when nobody named one.
    pub tier: String,
    /// At least one.
    pub roles: BTreeSet<Role>,
}

/// What is wrong in a file, and where.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {mistake}")]
pub struct FileError {
    /// The line, from 1.
    pub line: usize,
    /// What is wrong there.
    pub mistake: Mistake,
}

/// What is wrong in a file. No text repeats a value that may be secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mistake {
    /// It is no TOML.
    #[error("this cannot be read: {0}")]
    Syntax(String),
    /// A key that nobody reads: probably a typing error.
    #[error("`{key}` is not known in {place}; the nearest is `{}`, and known are {}", nearest(key, known), known.join(", "))]
    UnknownKey {
        /// As it was written.
        key: String,
        /// Where it stands.
        place: &'static str,
        /// What may stand there.
        known: &'static [&'static str],
    },
    /// A key in two spellings.
    #[error("`{0}` is set twice")]
    RepeatedKey(&'static str),
    /// A key that has to be there.
    #[error("{place} needs `{key}`")]
    Missing {
        /// The key.
        key: &'static str,
        /// The section.
        place: &'static str,
    },
    /// A value of the wrong kind, or out of range.
    #[error("`{key}` must be {wanted}")]
    Value {
        /// Its key.
        key: &'static str,
        /// What would be right.
        wanted: &'static str,
    },
    /// Something that only one node can have.
    #[error("{0} belongs to another node, or stands there twice")]
    Twice(String),
    /// `path` and `drives`.
    #[error("a node has `path` for one drive or `drives` for several, not both")]
    PathAndDrives,
    /// More shards than one blob may have.
    #[error("data and parity are {0} shards, and a blob has at most {max}", max = limits::SHARDS_MAX)]
    TooManyShards(usize),
    /// Shards of a blob are on different drives.
    #[error("data and parity need {wanted} drives, and the nodes with role data have {found}")]
    TooFewDrives {
        /// As many as there are shards.
        wanted: usize,
        /// In the file.
        found: usize,
    },
}

impl ClusterFile {
    /// Reads `text`. Relative paths in it are relative to `dir`, where the file is.
    ///
    /// # Errors
    /// The first mistake.
    pub fn parse(text: &str, dir: &Path) -> Result<Self, FileError> {
        cluster(text, dir).map_err(|At { value, offset }| {
            let before = text.as_bytes().iter().take(offset);
            FileError { line: 1 + before.filter(|byte| **byte == b'\n').count(), mistake: value }
        })
    }
}

const FILE: Schema = Schema { place: "the file", known: &["rs", "nodes", "metadata", "region"] };
const RS: Schema = Schema { place: "[rs]", known: &["data", "parity"] };
const NODE: Schema = Schema {
    place: "[[nodes]]",
    known: &["id", "host", "port", "path", "drives", "zone", "tier", "roles"],
};

const LABEL: &str = "a word of at most 63 letters, digits, dots, underscores and hyphens";

fn cluster(source: &str, dir: &Path) -> Result<ClusterFile, Wrong> {
    let tables = DeTable::parse(source).map_err(|error| At {
        offset: error.span().map_or(0, |span| span.start),
        value: Mistake::Syntax(error.message().to_owned()),
    })?;
    let file = Section::new(At { value: tables.get_ref(), offset: 0 }, &FILE)?;
    let rs = file.find("rs", "a section, which begins with [rs]", table)?;
    let rs = rs.map(reed_solomon).transpose()?;
    let url = "a URL that begins with postgres://, postgresql://, mongodb:// or etcd://";
    let metadata = file.find("metadata", url, metadata_url)?;
    let region = file.find("region", LABEL, label)?;
    let sections = "sections, each of which begins with [[nodes]]";
    let sections = file.need("nodes", sections, |value| list(value, table))?;
    let mut nodes = Vec::new();
    let mut taken = HashSet::new();
    for section in sections.value {
        nodes.push(node(section, dir, &mut taken)?);
    }
    if let Some(rs) = &rs {
        let data_nodes = nodes.iter().filter(|node| node.roles.contains(&Role::Data));
        let found = data_nodes.map(|node| node.drives.len()).sum();
        let wanted = rs.value.shards();
        if found < wanted {
            return Err(rs.with(Mistake::TooFewDrives { wanted, found }));
        }
    }
    Ok(ClusterFile {
        rs: rs.map(|rs| rs.value),
        nodes,
        metadata: metadata.map(|url| url.value),
        region: region.map(|region| region.value),
    })
}

fn reed_solomon(table: At<&DeTable<'_>>) -> Result<At<ReedSolomon>, Wrong> {
    let section = Section::new(table, &RS)?;
    let data = section.need("data", "a number from 1 to 32", |data| integer(data, 1, 32))?;
    let parity =
        section.need("parity", "a number from 0 to 31", |parity| integer(parity, 0, 31))?;
    let rs = ReedSolomon { data: data.value, parity: parity.value };
    if rs.shards() > limits::SHARDS_MAX {
        return Err(data.with(Mistake::TooManyShards(rs.shards())));
    }
    Ok(data.with(rs))
}

/// Reads a node. `taken` has, in words, what only one node can have.
fn node(
    table: At<&DeTable<'_>>,
    dir: &Path,
    taken: &mut HashSet<String>,
) -> Result<FileNode, Wrong> {
    let mut claim = |place: At<()>, what: String| match taken.insert(what.clone()) {
        true => Ok(()),
        false => Err(place.with(Mistake::Twice(what))),
    };
    let section = Section::new(table, &NODE)?;
    let id = section.need("id", "a whole number from 1 on", |id| integer(id, 1, i64::MAX))?;
    claim(id.with(()), format!("id {}", id.value))?;
    let host = section.need("host", "the name or the IP address of a host", host)?.value;
    let port = section.need("port", "a number from 1 to 65535", |port| integer(port, 1, 65535))?;
    claim(port.with(()), format!("port {} of {host}", port.value))?;
    let wanted = "a list of gateway, data, control and metadata, at least one of them";
    let roles = section.find("roles", wanted, |value| list(value, role))?;
    let roles = roles.map_or(Role::ALL.into(), |roles| {
        roles.value.into_iter().map(|role| role.value).collect::<BTreeSet<_>>()
    });
    let mut drives = Vec::new();
    for drive in directories(&section, roles.contains(&Role::Data))? {
        // Its components alone, so that `a/` and `a` are one.
        let path: PathBuf = dir.join(&drive.value).components().collect();
        claim(drive.with(()), format!("{} on {host}", path.display()))?;
        drives.push(path);
    }
    let zone = section.find("zone", LABEL, label)?.map(|zone| zone.value).unwrap_or_default();
    let tier = section.find("tier", LABEL, label)?.map(|tier| tier.value).unwrap_or_default();
    let (id, port) = (NodeId::new(id.value), port.value);
    Ok(FileNode { id, host, port, drives, zone, tier, roles })
}

/// What `path` or `drives` names.
fn directories(section: &Section<'_>, has_data: bool) -> Result<Vec<At<String>>, Wrong> {
    let directory = |value: &DeValue<'_>| text(value).filter(|path| !path.is_empty());
    let path = section.find("path", "a directory", directory)?;
    let wanted = "a list of directories, at least one: [\"/mnt/a\", \"/mnt/b\"]";
    let drives = section.find("drives", wanted, |value| list(value, directory))?;
    match (path, drives) {
        (Some(_), Some(drives)) => Err(drives.with(Mistake::PathAndDrives)),
        (Some(path), None) => Ok(vec![path]),
        (None, Some(drives)) => Ok(drives.value),
        (None, None) if has_data => Err(section.lacks("path")),
        (None, None) => Ok(Vec::new()),
    }
}

fn label(value: &DeValue<'_>) -> Option<String> {
    text(value).filter(|text| is_label(text))
}

fn role(value: &DeValue<'_>) -> Option<Role> {
    Role::ALL.into_iter().find(|role| value.as_str() == Some(role.name()))
}

/// A host as in a node's URL, but that an address of IPv6 needs no brackets.
fn host(value: &DeValue<'_>) -> Option<String> {
    let text = value.as_str()?;
    let brackets = text.parse::<Ipv6Addr>().is_ok();
    let text = if brackets { format!("[{text}]") } else { text.to_owned() };
    format!("grpc://{text}:1").parse::<NodeAddress>().ok().map(|address| address.host)
}

fn metadata_url(value: &DeValue<'_>) -> Option<Secret> {
    let (scheme, rest) = value.as_str()?.split_once("://")?;
    let is_known = ["postgres", "postgresql", "mongodb", "mongodb+srv", "etcd"].contains(&scheme)
        && !rest.is_empty();
    is_known.then(|| value.as_str().map(Secret::new))?
}
