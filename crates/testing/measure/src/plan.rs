//! The programs of one measurement: starts each in a setup, loads it, and counts failures.

use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context as _, ensure};

use super::load::{self, BenchReport};
use super::rows::ServerSetup;
use super::servers::{RunningServer, ServerProgram, ShardGeometry, start_undercroft};
use super::{MeasureArgs, cluster, disk};

/// Proves that a server is ready on each machine. SeaweedFS takes one object before it is.
const PROBE: &str = "s3 --op get --size 64KiB --objects 2 --duration 1ms --keep";
/// The same for a server that has only tables.
const TABLES_PROBE: &str = "tables --op put --duration 1ms";

/// Everything that a measurement needs.
pub(super) struct MeasurePlan<'a> {
    pub(super) generator: PathBuf,
    /// Undercroft comes first, and the peers last.
    pub(super) programs: Vec<ServerProgram>,
    /// Set when a row needs it.
    pub(super) s5cmd: Option<PathBuf>,
    pub(super) dir: PathBuf,
    pub(super) args: &'a MeasureArgs,
    pub(super) failures: AtomicUsize,
}

impl MeasurePlan<'_> {
    /// Starts a program and waits until it serves. A peer needs the `geometry` that Undercroft chose;
    /// Undercroft takes further `flags`.
    pub(super) fn start(
        &self,
        program: &ServerProgram,
        setup: ServerSetup,
        geometry: Option<ShardGeometry>,
        flags: &[&str],
    ) -> anyhow::Result<RunningServer> {
        disk::ensure_room(&self.dir, 0)?;
        let (dir, is_cluster) = (self.new_dir(), setup == ServerSetup::Cluster);
        let tls = (setup == ServerSetup::Tls).then_some("--tls-self-signed");
        let flags = [&self.flags(program), flags, tls.as_slice()].concat();
        let server = match program {
            ServerProgram::Peer(peer) if is_cluster => peer.start_cluster(&dir),
            ServerProgram::Peer(peer) => {
                peer.start(&dir, geometry.context("Undercroft has chosen no geometry")?)
            }
            ServerProgram::Undercroft(binary) | ServerProgram::Former(binary) => match is_cluster {
                true => cluster::start(binary, &dir, cluster::MACHINES, &flags),
                false => start_undercroft(binary, &dir, setup.drives(self.args.nodes), &flags),
            },
        }?;
        self.await_ready(&server)?;
        Ok(server)
    }

    pub(super) fn await_ready(&self, server: &RunningServer) -> anyhow::Result<()> {
        let probe = if server.first().s3.is_empty() { TABLES_PROBE } else { PROBE };
        let probe = format!("{probe} --concurrency {}", server.machines.len());
        server.first().process.retry(|| self.bench(server, &probe)?.without_errors().map(drop))
    }

    /// The flags that the command line gives to this program's server.
    pub(super) fn flags(&self, program: &ServerProgram) -> Vec<&str> {
        let given = self.args.server_flags.iter().map(String::as_str);
        match program {
            ServerProgram::Undercroft(_) => {
                given.chain(self.args.unencrypted.then_some("--default-encryption=off")).collect()
            }
            // Elsewhere the same binary as --former shows the effect of a flag.
            ServerProgram::Former(_) if self.args.compare => given.collect(),
            ServerProgram::Former(_) | ServerProgram::Peer(_) => Vec::new(),
        }
    }

    /// Names a directory that no other server has.
    pub(super) fn new_dir(&self) -> PathBuf {
        static SERVERS: AtomicUsize = AtomicUsize::new(1);
        self.dir.join(SERVERS.fetch_add(1, Ordering::Relaxed).to_string())
    }

    /// Runs `undercroft bench` with the arguments in `line`, unless the disk is nearly full.
    pub(super) fn bench(&self, server: &RunningServer, line: &str) -> anyhow::Result<BenchReport> {
        disk::ensure_room(&self.dir, 0)?;
        self.bench_regardless(server, line)
    }

    /// [`Self::bench`] for a load that stores nothing, or whose caller checks the room.
    pub(super) fn bench_regardless(
        &self,
        server: &RunningServer,
        line: &str,
    ) -> anyhow::Result<BenchReport> {
        // Queries need shared partitions, and transactions choose their own keys.
        let has_own_keys = line.contains("--op query") || line.contains("--op transact");
        let keys = (!self.args.ascending_keys && !has_own_keys).then_some("--random-keys");
        load::bench(&self.generator, server, &line.split(' ').chain(keys).collect::<Vec<_>>())
    }

    /// Prints and counts a failure, which then costs only its own part of the table.
    pub(super) fn tolerate<T>(&self, name: &str, result: anyhow::Result<T>) -> Option<T> {
        let fail = |error| {
            self.failures.fetch_add(1, Ordering::Relaxed);
            eprintln!("failed: {name}: {error:#}");
        };
        result.map_err(fail).ok()
    }

    /// Fails if anything was tolerated.
    pub(super) fn verdict(&self) -> anyhow::Result<()> {
        let failures = self.failures.load(Ordering::Relaxed);
        ensure!(failures == 0, "{failures} starts or runs had failures; the table marks them");
        Ok(())
    }
}
