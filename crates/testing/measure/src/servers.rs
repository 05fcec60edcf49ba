//! The programs that the table compares, their running servers, and the start of `undercroft dev`.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;

use super::network::NetworkHost;
use super::peers::{InstalledPeer, PeerKind};
use super::process::{ServerProcess, random_hex};
use super::rows::ServerSetup;
use super::{cluster, counters, disk};

const SETTLE_MAX: Duration = Duration::from_secs(2);
const SETTLE_POLL: Duration = Duration::from_millis(50);
/// Between one and two of the kernel's ticks.
const SETTLED_CPU_SECONDS: f64 = 0.015;

/// One column of the table.
pub(super) enum ServerProgram {
    Undercroft(PathBuf),
    Former(PathBuf),
    Peer(InstalledPeer),
}

impl ServerProgram {
    pub(super) fn title(&self) -> String {
        match self {
            Self::Undercroft(_) => "Undercroft".to_owned(),
            Self::Former(binary) => binary.file_name().unwrap_or_default().display().to_string(),
            Self::Peer(peer) => peer.kind.title().to_owned(),
        }
    }

    /// The binary, if this is a build of Undercroft.
    pub(super) fn binary(&self) -> Option<&Path> {
        match self {
            Self::Undercroft(binary) | Self::Former(binary) => Some(binary),
            Self::Peer(_) => None,
        }
    }

    pub(super) fn is(&self, kind: PeerKind) -> bool {
        matches!(self, Self::Peer(peer) if peer.kind == kind)
    }

    /// Whether a row has a cell for this program. Only MinIO among the peers cuts a PUT into shards.
    pub(super) fn runs(&self, setup: ServerSetup, is_for_tables: bool) -> bool {
        match (self, setup) {
            (Self::Undercroft(_), _) => true,
            (_, ServerSetup::Tls) => false,
            (Self::Former(_), _) => true,
            _ if self.is(PeerKind::Dynoxide) => is_for_tables && setup == ServerSetup::OneDrive,
            (Self::Peer(_), _) if is_for_tables => false,
            (Self::Peer(_), ServerSetup::SixDrives) => self.is(PeerKind::Minio),
            (Self::Peer(_), _) => true,
        }
    }
}

/// Data and parity shards.
#[derive(Clone, Copy)]
pub(super) struct ShardGeometry {
    pub(super) data: u16,
    pub(super) parity: u16,
}

impl fmt::Display for ShardGeometry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.data, self.parity)
    }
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

/// A process with its URLs. A peer has only one of them.
pub(super) struct RunningMachine {
    pub(super) process: ServerProcess,
    pub(super) s3: String,
    pub(super) tables: String,
    pub(super) admin: String,
    host: Option<NetworkHost>,
}

impl RunningMachine {
    pub(super) fn new(process: ServerProcess, s3: String, host: Option<NetworkHost>) -> Self {
        Self { process, s3, tables: String::new(), admin: String::new(), host }
    }

    /// Waits for the banner of Undercroft, and takes the URLs from it.
    pub(super) fn read_banner(&mut self) -> anyhow::Result<()> {
        let url = |name| {
            banner_field(&self.process, name, |word| word.contains("://").then(|| word.into()))
        };
        (self.s3, self.tables, self.admin) =
            (url("S3 endpoint")?, url("Tables endpoint")?, url("Admin endpoint")?);
        Ok(())
    }
}

/// One process, or the processes of a cluster.
pub(super) struct RunningServer {
    pub(super) machines: Vec<RunningMachine>,
    pub(super) key: AccessKey,
    turns: AtomicUsize,
}

impl RunningServer {
    pub(super) fn new(machines: Vec<RunningMachine>, key: AccessKey) -> Self {
        Self { machines, key, turns: AtomicUsize::new(0) }
    }

    pub(super) fn first(&self) -> &RunningMachine {
        &self.machines[0]
    }

    /// All machines, beginning with another at each call: a client with one connection would
    /// otherwise always meet the leader, or never.
    pub(super) fn in_turn(&self) -> Vec<&RunningMachine> {
        let (count, turn) = (self.machines.len(), self.turns.fetch_add(1, Ordering::Relaxed));
        self.machines.iter().cycle().skip(turn % count).take(count).collect()
    }

    pub(super) fn pids(&self) -> impl Iterator<Item = u32> {
        self.machines.iter().map(|machine| machine.process.id())
    }

    pub(super) fn dirs(&self) -> impl Iterator<Item = &Path> {
        self.machines.iter().map(|machine| machine.process.dir.as_path())
    }

    pub(super) fn cpu_seconds(&self) -> f64 {
        self.pids().filter_map(counters::cpu_seconds).sum()
    }

    pub(super) fn stored_bytes(&self) -> anyhow::Result<f64> {
        self.dirs().map(|dir| Ok(disk::stored_bytes(dir)? as f64)).sum()
    }

    /// Reads all files into the page cache. Each run needs that again, because a virtual machine may give idle pages back
    /// to its host during the other servers' turns.
    pub(super) fn preload(&self) -> anyhow::Result<()> {
        self.dirs().try_for_each(disk::preload)
    }

    /// Waits for the writeback and the background work of a run, so that the next run has the
    /// machine to itself.
    pub(super) fn settle(&self) {
        let _ = Command::new("sync").arg("--file-system").arg(&self.first().process.dir).status();
        let began = Instant::now();
        while began.elapsed() < SETTLE_MAX {
            let before = self.cpu_seconds();
            std::thread::sleep(SETTLE_POLL);
            if self.cpu_seconds() < before + SETTLED_CPU_SECONDS {
                return;
            }
        }
    }

    /// Stops all machines, evicts their files from the page cache, and starts them again. They may
    /// not serve requests yet when this returns.
    pub(super) fn restart_cold(&mut self) -> anyhow::Result<()> {
        self.machines.iter().try_for_each(|machine| machine.process.terminate())?;
        self.machines.iter_mut().try_for_each(|machine| machine.process.await_end().map(drop))?;
        self.dirs().try_for_each(disk::evict)?;
        self.machines.iter_mut().try_for_each(|machine| machine.process.resume())?;
        let mut with_banner = self.machines.iter_mut().filter(|machine| !machine.admin.is_empty());
        with_banner.try_for_each(RunningMachine::read_banner)
    }

    /// The `--dir` of `undercroft dev`.
    pub(super) fn data_dir(&self) -> PathBuf {
        self.first().process.dir.join("data")
    }

    /// The geometry that Undercroft chose for its drives.
    pub(super) fn geometry(&self) -> anyhow::Result<ShardGeometry> {
        if self.first().host.is_some() {
            return Ok(cluster::GEOMETRY);
        }
        let parse = |word: &str| {
            let (data, parity) = word.trim_end_matches(';').split_once('+')?;
            Some(ShardGeometry { data: data.parse().ok()?, parity: parity.parse().ok()? })
        };
        banner_field(&self.first().process, "Data:", parse)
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
    command.args(["dev", "--dir=data", &format!("--nodes={drives}")]);
    command.args(["s3", "tables", "admin"].map(|face| format!("--{face}-listen=127.0.0.1:0")));
    command.args(flags);
    set_environment(&mut command, &key);
    let process = ServerProcess::start(command, dir, &[], &[])?;
    let mut machine = RunningMachine::new(process, String::new(), None);
    machine.read_banner()?;
    Ok(RunningServer::new(vec![machine], key))
}

/// Gives Undercroft its access key, and none of the user's settings.
pub(super) fn set_environment(command: &mut Command, key: &AccessKey) {
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"UNDERCROFT_") {
            command.env_remove(name);
        }
    }
    command.env("UNDERCROFT_ACCESS_KEY_ID", &key.id);
    command.env("UNDERCROFT_SECRET_ACCESS_KEY", &key.secret);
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
