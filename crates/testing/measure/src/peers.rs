//! Installs and starts the peers: on private addresses, with generated secrets, without telemetry or update
//! checks, and with every sync that they offer.
//!
//! The versions are pinned because [`PeerKind::note`] states what `strace` shows for them. Trace
//! their syncs again when you raise a version.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use clap::ValueEnum;

use super::cluster;
use super::network::{self, NetworkHost};
use super::process::{ServerProcess, free_ports, output, random_hex};
use super::servers::{AccessKey, RunningMachine, RunningServer, ShardGeometry};

/// Another S3 server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum PeerKind {
    Minio,
    Seaweedfs,
    Garage,
}

impl PeerKind {
    pub(super) const ALL: [Self; 3] = [Self::Minio, Self::Seaweedfs, Self::Garage];

    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Minio => "MinIO",
            Self::Seaweedfs => "SeaweedFS",
            Self::Garage => "Garage",
        }
    }

    /// The differences that a reader of the table must know.
    pub(super) fn note(self) -> &'static str {
        match self {
            Self::Minio => {
                "has the drives and the geometry of the row. It does not encrypt. It syncs the files \
                 of a write, but not their directories."
            }
            Self::Seaweedfs => {
                "keeps one copy, and one process serves all rows. **It syncs no write**: its S3 gateway \
                 ignores `fs.configure -fsync`, so its PUTs end in the page cache."
            }
            Self::Garage => {
                "keeps one copy in every row, without compression. It syncs blocks, directories and \
                 metadata (`data_fsync`, `metadata_fsync`)."
            }
        }
    }

    /// Finds the peer below `peers_dir`, and installs it there if it is missing.
    pub(super) fn install(self, peers_dir: &Path) -> anyhow::Result<InstalledPeer> {
        let (package, pinned, program) = match self {
            Self::Minio => ("minio-server", "2025.01.20.14.49.07", "minio"),
            Self::Seaweedfs => ("seaweedfs", "4.18", "weed"),
            Self::Garage => ("garage", "2.2.0", "garage"),
        };
        let prefix = peers_dir.join(self.title().to_lowercase());
        let program = prefix.join("bin").join(program);
        if !program.exists() {
            super::tools::conda_install(&prefix, &format!("{package}=={pinned}"))?;
        }
        // Conda names its record of a package NAME-VERSION-BUILD.json.
        let records = std::fs::read_dir(prefix.join("conda-meta")).into_iter().flatten().flatten();
        let version = records
            .filter_map(|entry| entry.file_name().into_string().ok())
            .find_map(|name| Some(name.strip_prefix(package)?.split('-').nth(1)?.to_owned()));
        let version = version.with_context(|| {
            format!("{} has no conda package {package}: remove it and retry", prefix.display())
        })?;
        Ok(InstalledPeer { kind: self, program, version })
    }
}

/// A peer's program on this machine.
pub(super) struct InstalledPeer {
    pub(super) kind: PeerKind,
    pub(super) version: String,
    program: PathBuf,
}

impl InstalledPeer {
    /// Starts the peer, which may not serve requests yet when this returns.
    pub(super) fn start(&self, dir: &Path, shards: ShardGeometry) -> anyhow::Result<RunningServer> {
        match self.kind {
            PeerKind::Minio => self.start_minio(dir, shards),
            PeerKind::Seaweedfs => self.start_seaweedfs(dir),
            PeerKind::Garage => self.start_garage(dir),
        }
    }

    fn command(&self, dir: &Path) -> Command {
        let mut command = Command::new(&self.program);
        confine(&mut command, dir);
        command
    }

    fn start_minio(&self, dir: &Path, shards: ShardGeometry) -> anyhow::Result<RunningServer> {
        let (key, [port]) = (AccessKey::random()?, free_ports()?);
        let mut command = self.command(dir);
        configure_minio(&mut command, &format!("127.0.0.1:{port}"), &key, shards);
        command.args((0..shards.data + shards.parity).map(|drive| dir.join(format!("d{drive}"))));
        Ok(RunningServer::peer(ServerProcess::start(command, dir, &[], &[])?, key, port))
    }

    /// Starts MinIO on the machines and drives of the setup `cluster`.
    pub(super) fn start_cluster(&self, dir: &Path) -> anyhow::Result<RunningServer> {
        ensure!(self.kind == PeerKind::Minio, "among the peers, only MinIO runs as a cluster");
        let (key, hosts) = (AccessKey::random()?, network::hosts(cluster::MACHINES)?);
        let address = |host: &NetworkHost| format!("{}:9000", host.address);
        let mut drives = Vec::new();
        for host in &hosts {
            let url =
                |drive| format!("http://{}{}/{drive}", address(host), host.dir(dir).display());
            drives.extend(cluster::DRIVES.map(url));
        }
        let mut machines = Vec::new();
        for host in hosts {
            let (mut command, dir) = (host.command(&self.program), host.dir(dir));
            confine(&mut command, &dir);
            configure_minio(&mut command, &address(&host), &key, cluster::GEOMETRY);
            command.args(&drives);
            let process = ServerProcess::start(command, &dir, &[], &[])?;
            machines.push(RunningMachine::new(
                process,
                format!("http://{}", address(&host)),
                Some(host),
            ));
        }
        // MinIO serves with a quorum of its drives, and would write fewer shards until all are connected.
        std::thread::sleep(cluster::STEADY);
        Ok(RunningServer::new(machines, key))
    }

    fn start_seaweedfs(&self, dir: &Path) -> anyhow::Result<RunningServer> {
        let (key, ports) = (AccessKey::random()?, free_ports::<8>()?);
        let mut command = self.command(dir);
        command.args(["server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3"]);
        command.args(["-master.telemetry=false", "-s3.port.iceberg=0", "-volume.max=100"]);
        command.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        let mut sockets = Vec::new();
        let parts = ["s3", "master", "volume", "filer"];
        for (part, [http, grpc]) in parts.iter().zip(ports.as_chunks().0) {
            command.args([format!("-{part}.port={http}"), format!("-{part}.port.grpc={grpc}")]);
            sockets.push(format!("/tmp/seaweedfs-{part}-grpc-{grpc}.sock"));
        }
        command.env("AWS_ACCESS_KEY_ID", &key.id).env("AWS_SECRET_ACCESS_KEY", &key.secret);
        let process = ServerProcess::start(command, dir, &[], &sockets)?;
        Ok(RunningServer::peer(process, key, ports[0]))
    }

    fn start_garage(&self, dir: &Path) -> anyhow::Result<RunningServer> {
        let (rpc_secret, [port, rpc]) = (random_hex(32)?, free_ports()?);
        let settings = format!(
            r#"metadata_dir = "meta"
data_dir = "data"
replication_factor = 1
metadata_fsync = true
data_fsync = true
compression_level = "none"
rpc_bind_addr = "127.0.0.1:{rpc}"
rpc_public_addr = "127.0.0.1:{rpc}"
[s3_api]
s3_region = "us-east-1"
api_bind_addr = "127.0.0.1:{port}"
"#
        );
        let garage = |words: &str| {
            let mut command = self.command(dir);
            command.env("GARAGE_CONFIG_FILE", "garage.toml").env("GARAGE_RPC_SECRET", &rpc_secret);
            command.env("RUST_LOG", "warn").args(words.split(' '));
            command
        };
        let files = [("garage.toml", settings.as_str())];
        let process = ServerProcess::start(garage("server"), dir, &files, &[])?;
        process.retry(|| output(&mut garage("status")))?;
        let node = output(&mut garage("node id --quiet"))?;
        let node = node.split('@').next().unwrap_or_default().trim();
        output(&mut garage(&format!("layout assign --zone one --capacity 1T {node}")))?;
        output(&mut garage("layout apply --version 1"))?;
        let created = output(&mut garage("key create measure"))?;
        let field = |name: &str| {
            let value = created.lines().find_map(|line| line.strip_prefix(name));
            value.map(|value| value.trim().to_owned()).context("Garage printed no new key")
        };
        let key = AccessKey { id: field("Key ID:")?, secret: field("Secret key:")? };
        output(&mut garage("key allow --create-bucket measure"))?;
        Ok(RunningServer::peer(process, key, port))
    }
}

/// Hides the user's variables and home directory from a command.
fn confine(command: &mut Command, dir: &Path) {
    command.env_clear().env("HOME", dir).env("TMPDIR", dir).current_dir(dir);
}

/// Adds everything but the drives.
fn configure_minio(command: &mut Command, address: &str, key: &AccessKey, shards: ShardGeometry) {
    command.args(["server", "--quiet", &format!("--address={address}")]);
    command.env("MINIO_ROOT_USER", &key.id).env("MINIO_ROOT_PASSWORD", &key.secret);
    command.env("MINIO_STORAGE_CLASS_STANDARD", format!("EC:{}", shards.parity));
    let unwanted = ["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER"];
    command.envs(unwanted.map(|name| (name, "off")));
    // Without this, MinIO refuses drives on the root file system.
    command.env("MINIO_CI_CD", "1");
}
