//! Installs and starts the peers: on private addresses, with generated secrets, without telemetry or update
//! checks, and with their syncs of a write turned on.
//!
//! The versions are pinned because [`PeerKind::note`] states what `strace` shows for them. Trace
//! their syncs again when you raise a version.

mod garage;
mod minio;
mod place;
mod seaweedfs;

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::ValueEnum;

use super::servers::{RunningServer, ShardGeometry};
use super::{cluster, network};
use place::PeerPlace;

/// Another S3 server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum PeerKind {
    Minio,
    Garage,
    Seaweedfs,
}

impl PeerKind {
    pub(super) const ALL: [Self; 3] = [Self::Minio, Self::Garage, Self::Seaweedfs];

    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Minio => "MinIO",
            Self::Garage => "Garage",
            Self::Seaweedfs => "SeaweedFS",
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
    /// Starts the peer on loopback. It may not serve requests yet when this returns.
    pub(super) fn start(&self, dir: &Path, shards: ShardGeometry) -> anyhow::Result<RunningServer> {
        let place = PeerPlace::on_loopback(&self.program, dir);
        match self.kind {
            PeerKind::Minio => minio::start(place, shards),
            PeerKind::Garage => garage::start(vec![place]),
            PeerKind::Seaweedfs => seaweedfs::start(vec![place]),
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
        }
    }
}
