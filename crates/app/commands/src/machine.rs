//! Which machine this is: where its drives and its metadata directory are, and how others reach it. From flags, or from
//! `cluster.toml`.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use control::words::shell_word;
use host::metadata::read_file;
use host::node::{Reach, everything};
use host::places::META_INSIDE;
use membership::file::{ClusterFile, FileNode, ReedSolomon};
use membership::nodes::Role;
use net::{NodeAddress, Transport};
use runtime::disk::RealDisk;
use tenancy::Secret;
use types::NodeId;

use crate::places::{absolute, serve_places};
use crate::running::{LocalServer, drive_in};

/// Options that say which machine it is.
#[derive(Clone, Debug, Args)]
pub struct MachineArgs {
    /// Directory of a drive; repeat it for each drive.
    ///
    /// Give each its own file system. A new, empty directory joins the cluster. A known drive that is empty counts as
    /// missing: see --accept-empty.
    #[arg(long = "data", value_name = "DIR", env = "UNDERCROFT_DATA", required_unless_present_any = ["meta", "config"])]
    data: Vec<PathBuf>,
    /// Metadata directory.
    ///
    /// It has this machine's own files, and the records only while they have no replicas. To put replicas on a fast
    /// disk, use `drive dedicate`. A machine without drives needs it too. [default: meta in the drive that has it, else
    /// in the first]
    #[arg(long, value_name = "DIR", env = "UNDERCROFT_META")]
    meta: Option<PathBuf>,
    /// How other machines reach this one.
    #[command(flatten)]
    reach: ReachArgs,
    /// Cluster file that lists all machines and drives.
    ///
    /// Replaces --data and --node-url. See docs/operate/cluster.md.
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_CONFIG", conflicts_with_all = ["data", "node_url"])]
    config: Option<PathBuf>,
    /// This machine's id in the cluster file.
    ///
    /// Without it, `serve` runs all machines of the file in one process, for trials.
    #[arg(
        long,
        value_name = "ID",
        env = "UNDERCROFT_NODE",
        requires = "config",
        value_parser = crate::values::node_id
    )]
    node: Option<NodeId>,
}

/// How other machines of the cluster reach this one. Given once, it is remembered.
#[derive(Clone, Debug, Args)]
struct ReachArgs {
    /// URL at which other machines reach this one.
    ///
    /// Use grpc://HOST:PORT or quic://HOST:PORT; both use mutual TLS. Other machines cannot join until you have set it
    /// once.
    #[arg(long, value_name = "URL", env = "UNDERCROFT_NODE_URL")]
    node_url: Option<NodeAddress>,
    /// Address to listen on for other machines. [default: that of --node-url; all interfaces for a host name]
    #[arg(
        long,
        value_name = "ADDR:PORT",
        env = "UNDERCROFT_NODE_LISTEN",
        requires = "node_url",
        value_parser = settings::listen_address
    )]
    node_listen: Option<SocketAddr>,
    /// This machine's failure domain, such as its rack.
    ///
    /// The cluster spreads data and metadata across zones.
    #[arg(
        long,
        value_name = "NAME",
        env = "UNDERCROFT_ZONE",
        requires = "node_url",
        default_value = "",
        hide_default_value = true
    )]
    zone: String,
    /// Roles of this machine.
    ///
    /// `gateway` serves clients, `data` stores shards, `metadata` stores replicas, and `control` runs repair and
    /// garbage collection. [default: all]
    #[arg(
        long = "role",
        value_name = "ROLE",
        env = "UNDERCROFT_ROLE",
        requires = "node_url",
        value_delimiter = ',',
        value_parser = role
    )]
    roles: Vec<Role>,
}

fn role(text: &str) -> Result<Role, String> {
    let known = || Role::ALL.map(Role::name).join(", ");
    let role = Role::ALL.into_iter().find(|role| role.name() == text);
    role.ok_or_else(|| format!("known are {}", known()))
}

/// A machine, as flags or a file say.
pub struct Machine {
    /// Directories of its drives; absolute, in the order given.
    pub data: Vec<PathBuf>,
    /// The metadata directory.
    pub meta: PathBuf,
    /// How others reach it, if that was said.
    pub reach: Option<Reach>,
    /// The id that the file gives it.
    pub id: Option<NodeId>,
    /// What the file says of the whole cluster.
    pub cluster: OfCluster,
}

/// What `cluster.toml` says of the whole cluster.
#[derive(Clone, Debug, Default)]
pub struct OfCluster {
    /// Where metadata is, if it is outside.
    pub metadata: Option<Secret>,
    /// The region that clients sign for.
    pub region: Option<String>,
    /// How data is cut.
    pub rs: Option<ReedSolomon>,
}

impl MachineArgs {
    /// Whether all machines of the file are meant.
    pub fn is_all(&self) -> bool {
        self.config.is_some() && self.node.is_none()
    }

    /// The machine.
    ///
    /// # Errors
    /// When a path or the file is not usable, or the file does not have it.
    pub fn machine(&self) -> anyhow::Result<Machine> {
        let Some(config) = &self.config else {
            let (data, meta) = serve_places(&self.data, self.meta.as_deref())?;
            let ReachArgs { node_url, node_listen: listen, zone, roles } = self.reach.clone();
            let roles = if roles.is_empty() { everything() } else { roles.into_iter().collect() };
            let reach = node_url.map(|url| Reach { url, listen, zone, roles, is_ephemeral: false });
            return Ok(Machine { data, meta, reach, id: None, cluster: OfCluster::default() });
        };
        let file = read(config)?;
        of_file(&file, find(&file, config, self.node)?, self.meta.as_deref())
    }

    /// All machines of the file.
    ///
    /// # Errors
    /// When the file is not usable.
    pub fn machines(&self) -> anyhow::Result<Vec<Machine>> {
        let file = read(self.config.as_deref().context("--config is missing")?)?;
        if self.meta.is_some() {
            bail!("--meta is for one machine: say which with --node");
        }
        file.nodes.iter().map(|node| of_file(&file, node, None)).collect()
    }

    /// Appends those of `drives`, which are absolute, that `--data` lacks.
    pub fn include_drives(&mut self, drives: Vec<PathBuf>) {
        for drive in drives {
            let is_it = |given: &PathBuf| absolute(given).is_ok_and(|given| given == drive);
            if !self.data.iter().any(is_it) {
                self.data.push(drive);
            }
        }
    }

    /// Whether the options name a machine at all.
    pub fn is_named(&self) -> bool {
        !self.data.is_empty() || self.meta.is_some() || self.config.is_some()
    }

    /// Names the directories of a running `server`.
    pub fn choose(&mut self, server: LocalServer) {
        self.data = server.drives;
        self.meta = Some(server.meta);
    }

    /// Replaces each volume of MinIO's dialect by the drive in it.
    pub fn enter_volumes(&mut self) {
        self.data = self.data.iter().map(|volume| drive_in(volume)).collect();
    }

    /// The drives, as they were given.
    pub fn data(&self) -> &[PathBuf] {
        &self.data
    }

    /// The addresses of all machines of the file; none without a file.
    ///
    /// # Errors
    /// When the file is not usable.
    pub fn node_urls(&self) -> anyhow::Result<Vec<NodeAddress>> {
        let file = self.config.as_deref().map(read).transpose()?;
        Ok(file.iter().flat_map(|file| &file.nodes).map(|node| reach_of(node).url).collect())
    }

    /// The same options again, for a person to type.
    pub fn as_given(&self) -> String {
        let flag =
            |name: &str, path: &Path| format!(" --{name} {}", shell_word(&path.to_string_lossy()));
        let mut text: String = self.data.iter().map(|dir| flag("data", dir)).collect();
        if let (Some(config), Some(node)) = (&self.config, self.node) {
            text += &format!("{} --node {}", flag("config", config), node.get());
        }
        text.extend(self.meta.iter().map(|meta| flag("meta", meta)));
        text
    }
}

/// The machine `node` of the file `config`; without `node`, all machines that have a directory.
///
/// # Errors
/// When the file is not usable, or does not have `node`.
pub fn machines_of(
    config: &Path,
    node: Option<NodeId>,
    meta: Option<&Path>,
) -> anyhow::Result<Vec<Machine>> {
    let file = read(config)?;
    if node.is_some() || meta.is_some() {
        return Ok(vec![of_file(&file, find(&file, config, node)?, meta)?]);
    }
    let nodes = file.nodes.iter().filter(|node| !node.drives.is_empty());
    nodes.map(|node| of_file(&file, node, None)).collect()
}

fn find<'a>(
    file: &'a ClusterFile,
    config: &Path,
    id: Option<NodeId>,
) -> anyhow::Result<&'a FileNode> {
    file.nodes.iter().find(|node| Some(node.id) == id).with_context(|| {
        let ids = file.nodes.iter().map(|node| node.id.get().to_string()).collect::<Vec<_>>();
        format!("say with --node which machine of {} this is: {}", config.display(), ids.join(", "))
    })
}

fn read(config: &Path) -> anyhow::Result<ClusterFile> {
    let (path, shown) = (absolute(config)?, config.display());
    let bytes = read_file(&RealDisk, &path)?.with_context(|| format!("{shown} is not there"))?;
    let text = settings::toml_text(&bytes).with_context(|| format!("{shown} is not usable"))?;
    let dir = path.parent().unwrap_or(Path::new("/"));
    ClusterFile::parse(&text, dir).with_context(|| format!("{shown} is not usable"))
}

fn of_file(file: &ClusterFile, node: &FileNode, meta: Option<&Path>) -> anyhow::Result<Machine> {
    let has_drives = [Role::Data, Role::Metadata].iter().any(|role| node.roles.contains(role));
    let inside = node.drives.first().map(|first| first.join(META_INSIDE));
    let (data, meta) = match (has_drives, meta.or(inside.as_deref())) {
        (true, _) => serve_places(&node.drives, meta)?,
        (false, Some(meta)) => (Vec::new(), absolute(meta)?),
        (false, None) => bail!(
            "machine {} has no drives: say with `path` in the file, or with --meta, where it keeps what it knows",
            node.id.get()
        ),
    };
    let cluster =
        OfCluster { metadata: file.metadata.clone(), region: file.region.clone(), rs: file.rs };
    Ok(Machine { data, meta, reach: Some(reach_of(node)), id: Some(node.id), cluster })
}

fn reach_of(node: &FileNode) -> Reach {
    // An unspecified address is one to listen at, not to connect to: such a file has all machines on one host.
    let ip: Option<IpAddr> = node.host.parse().ok();
    let everywhere = ip.filter(IpAddr::is_unspecified);
    let host = everywhere.map_or_else(|| node.host.clone(), |_| "127.0.0.1".to_owned());
    Reach {
        url: NodeAddress { transport: Transport::Grpc, host, port: node.port },
        listen: everywhere.map(|ip| SocketAddr::new(ip, node.port)),
        zone: node.zone.clone(),
        roles: node.roles.clone(),
        is_ephemeral: false,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "tests prepare files")]

    use super::*;

    fn args(config: &Path, node: Option<u64>) -> MachineArgs {
        let reach =
            ReachArgs { node_url: None, node_listen: None, zone: String::new(), roles: Vec::new() };
        let (config, node) = (Some(config.to_owned()), node.map(NodeId::new));
        MachineArgs { data: Vec::new(), meta: None, reach, config, node }
    }

    #[test]
    fn a_file_says_where_machines_are() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("cluster.toml");
        let node = |id: u64, rest: &str| {
            format!("[[nodes]]\nid = {id}\nhost = \"0.0.0.0\"\nport = {}\n{rest}\n", 7000 + id)
        };
        let gateway = "roles = [\"gateway\"]\npath = \"front\"";
        std::fs::write(
            &path,
            node(1, "path = \"a/\"") + &node(2, gateway) + &node(3, "roles = [\"control\"]"),
        )
        .expect("written");
        let first = args(&path, Some(1)).machine().expect("is there");
        assert_eq!(
            (&first.data[..], &first.meta),
            (&[dir.path().join("a")][..], &dir.path().join("a/meta"))
        );
        let reach = first.reach.expect("is told");
        assert_eq!(reach.url.to_string(), "grpc://127.0.0.1:7001");
        assert_eq!(reach.listen().to_string(), "0.0.0.0:7001");
        let second = args(&path, Some(2)).machine().expect("is there");
        assert_eq!((second.data.len(), second.meta), (0, dir.path().join("front/meta")));
        let refused = |node| args(&path, node).machine().err().expect("refused").to_string();
        assert!(refused(Some(3)).contains("has no drives"));
        assert!(refused(Some(9)).ends_with("1, 2, 3"));
        assert!(refused(None).contains("--node"));
        assert!(args(&path, None).is_all());
    }

    #[test]
    fn a_file_that_was_pasted_from_a_page_is_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("cluster.toml");
        let text = "\u{feff}```toml\r\n[[Nodes]]\r\nid\u{a0}= 1\r\nHost = “a”\r\nport\t= 1\r\npath = ‘/b’\r\n```";
        std::fs::write(&path, text).expect("written");
        let machine = args(&path, Some(1)).machine().expect("usable");
        assert_eq!(machine.data, [Path::new("/b")]);
        assert_eq!(machine.reach.expect("an address").url.to_string(), "grpc://a:1");
    }
}
