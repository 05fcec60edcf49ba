//! The programs that the table compares, and the start of Undercroft.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;

use super::peers::{InstalledPeer, PeerKind};
use super::process::{ServerProcess, random_hex};
use super::rows::{ServerSetup, TableRow};

/// One column of the table.
pub(super) enum ServerProgram {
    /// The binary that also generates the load.
    Undercroft,
    Former(PathBuf),
    Peer(InstalledPeer),
}

impl ServerProgram {
    pub(super) fn title(&self) -> &'static str {
        match self {
            Self::Undercroft => "Undercroft",
            Self::Former(_) => "former",
            Self::Peer(peer) => peer.kind.title(),
        }
    }

    pub(super) fn is_minio(&self) -> bool {
        matches!(self, Self::Peer(peer) if peer.kind == PeerKind::Minio)
    }

    /// Whether one server must serve all rows: a new SeaweedFS master stalls writes for 15 s.
    pub(super) fn starts_slowly(&self) -> bool {
        matches!(self, Self::Peer(peer) if peer.kind == PeerKind::Seaweedfs)
    }

    /// Whether the row has a cell for this program. Only MinIO among the peers cuts a PUT into shards.
    pub(super) fn runs(&self, row: &TableRow) -> bool {
        match (self, row.setup) {
            (Self::Undercroft, _) => true,
            (_, ServerSetup::Tls) => false,
            (Self::Former(_), _) => true,
            (Self::Peer(_), ServerSetup::SixDrives) => self.is_minio(),
            (Self::Peer(_), _) => !row.is_for_tables(),
        }
    }
}

/// Data and parity shards.
#[derive(Clone, Copy)]
pub(super) struct ShardGeometry {
    pub(super) data: u16,
    pub(super) parity: u16,
}

/// An access key that lives as long as its server.
pub(super) struct AccessKey {
    pub(super) id: String,
    pub(super) secret: String,
}

impl AccessKey {
    pub(super) fn random() -> anyhow::Result<Self> {
        Ok(Self { id: random_hex(10)?, secret: random_hex(20)? })
    }
}

/// A server with its URLs. Peers have only the one for S3.
pub(super) struct RunningServer {
    pub(super) process: ServerProcess,
    pub(super) key: AccessKey,
    pub(super) s3: String,
    pub(super) tables: String,
    pub(super) admin: String,
}

impl RunningServer {
    pub(super) fn peer(process: ServerProcess, key: AccessKey, port: u16) -> Self {
        let s3 = format!("http://127.0.0.1:{port}");
        Self { process, key, s3, tables: String::new(), admin: String::new() }
    }

    /// The `--dir` of Undercroft.
    pub(super) fn data_dir(&self) -> PathBuf {
        self.process.dir.join("data")
    }

    /// The geometry that Undercroft chose for its drives.
    pub(super) fn geometry(&self) -> anyhow::Result<ShardGeometry> {
        let parse = |word: &str| {
            let (data, parity) = word.trim_end_matches(';').split_once('+')?;
            Some(ShardGeometry { data: data.parse().ok()?, parity: parity.parse().ok()? })
        };
        banner_field(&self.process, "Data:", parse)
    }
}

/// Starts `undercroft dev` and waits for its banner.
pub(super) fn start_undercroft(
    binary: &Path,
    dir: &Path,
    drives: u16,
    flags: &[&str],
) -> anyhow::Result<RunningServer> {
    let key = AccessKey::random()?;
    let mut command = Command::new(binary);
    command.args(["dev", "--dir=data", "--log-level=warn", &format!("--nodes={drives}")]);
    command.args(["s3", "tables", "admin"].map(|face| format!("--{face}-listen=127.0.0.1:0")));
    command.args(flags);
    command.env("UNDERCROFT_ACCESS_KEY_ID", &key.id);
    command.env("UNDERCROFT_SECRET_ACCESS_KEY", &key.secret);
    let process = ServerProcess::start(&mut command, dir, &[], &[])?;
    let url = |name| banner_field(&process, name, |word| word.contains("://").then(|| word.into()));
    let (s3, tables, admin) =
        (url("S3 endpoint")?, url("Tables endpoint")?, url("Admin endpoint")?);
    Ok(RunningServer { process, key, s3, tables, admin })
}

/// Waits for the banner's line `name`, and returns its first word that `parse` accepts.
fn banner_field<T>(
    process: &ServerProcess,
    name: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> anyhow::Result<T> {
    process.retry(|| {
        let log = process.log();
        let mut lines = log.split_inclusive('\n');
        let line = lines.find(|line| line.starts_with(name) && line.ends_with('\n'));
        let field = line.and_then(|line| line.split_whitespace().find_map(&parse));
        field.with_context(|| format!("the banner lacks {name:?}"))
    })
}
