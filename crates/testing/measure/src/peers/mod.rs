//! Installs and starts the peers: on private addresses, with generated secrets, without telemetry or update
//! checks, and with their syncs of a write turned on.
//!
//! The versions are pinned because [`PeerKind::note`] states what `strace` shows for them. Trace
//! their syncs again when you raise a version.

mod dynoxide;
mod garage;
mod minio;
mod place;
mod seaweedfs;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail};
use clap::ValueEnum;

use super::process::output;
use super::servers::{RunningServer, ShardGeometry};
use super::{cluster, network};
use place::PeerPlace;

/// Another server for S3 or for DynamoDB's API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum PeerKind {
    Minio,
    Garage,
    Seaweedfs,
    /// No package has its program, so `--dynoxide` names it.
    #[value(skip)]
    Dynoxide,
}

impl PeerKind {
    /// The peers that `--against` installs.
    pub(super) const ALL: [Self; 3] = [Self::Minio, Self::Garage, Self::Seaweedfs];

    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Minio => "MinIO",
            Self::Garage => "Garage",
            Self::Seaweedfs => "SeaweedFS",
            Self::Dynoxide => "Dynoxide",
        }
    }

    /// The differences that a reader of the table must know.
    pub(super) fn note(self) -> &'static str {
        match self {
            Self::Minio => {
                "has the drives and the geometry of the row. It does not encrypt. It syncs the files \
                 of a write, but not their directories."
            }
            Self::Garage => {
                "keeps one copy on each machine, without compression or encryption. It syncs blocks, \
                 directories and metadata (`data_fsync`, `metadata_fsync`)."
            }
            Self::Seaweedfs => {
                "keeps one copy on one machine and two in a cluster, without encryption. **It syncs no \
                 write**: its S3 gateway ignores `fs.configure -fsync`, so its PUTs end in the page cache."
            }
            Self::Dynoxide => {
                "keeps its tables in one file of SQLite, without encryption, and syncs each write. It \
                 checks no signature."
            }
        }
    }

    /// Whether the peer answers a PUT only after a sync.
    pub(super) fn syncs(self) -> bool {
        self != Self::Seaweedfs
    }

    /// Finds the peer below `peers_dir`, and installs it there if it is missing.
    pub(super) fn install(self, peers_dir: &Path) -> anyhow::Result<InstalledPeer> {
        let (package, pinned, program) = match self {
            Self::Minio => ("minio-server", "2025.01.20.14.49.07", "minio"),
            Self::Garage => ("garage", "2.2.0", "garage"),
            Self::Seaweedfs => ("seaweedfs", "4.18", "weed"),
            Self::Dynoxide => bail!("name the program of Dynoxide with --dynoxide"),
        };
        // `cargo xtask setup` uses the same directories.
        let prefix = peers_dir.join(program);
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
    pub(super) fn dynoxide(program: PathBuf) -> anyhow::Result<Self> {
        let said = output(Command::new(&program).arg("--version"))?;
        let version = said.split_whitespace().last().context("Dynoxide has named no version")?;
        Ok(Self { kind: PeerKind::Dynoxide, version: version.to_owned(), program })
    }

    /// Starts the peer on loopback. It may not serve requests yet when this returns.
    pub(super) fn start(&self, dir: &Path, shards: ShardGeometry) -> anyhow::Result<RunningServer> {
        let place = PeerPlace::on_loopback(&self.program, dir);
        match self.kind {
            PeerKind::Minio => minio::start(place, shards),
            PeerKind::Garage => garage::start(vec![place]),
            PeerKind::Seaweedfs => seaweedfs::start(vec![place]),
            PeerKind::Dynoxide => dynoxide::start(place),
        }
    }

    /// Starts the peer on the machines of the setup `cluster`, so that its data survives the loss of one.
    pub(super) fn start_cluster(&self, dir: &Path) -> anyhow::Result<RunningServer> {
        let hosts = network::hosts(cluster::MACHINES)?.into_iter();
        let places = hosts.map(|host| PeerPlace::on_host(&self.program, dir, host)).collect();
        match self.kind {
            PeerKind::Minio => minio::start_cluster(places),
            PeerKind::Garage => garage::start(places),
            PeerKind::Seaweedfs => seaweedfs::start(places),
            PeerKind::Dynoxide => bail!("Dynoxide runs on one machine only"),
        }
    }
}
