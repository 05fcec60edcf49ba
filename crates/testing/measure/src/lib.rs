//! `cargo measure`: the benchmarks behind `docs/reference/performance.md`, which
//! `docs/internals/benchmarks.md` describes.
//!
//! Starts Undercroft, its former builds and its peers on directories of their own, and loads them
//! with `undercroft bench`. It is not a test: a figure proves nothing about correctness.
//! The module `programs` lists the benchmarks that run as separate programs.
#![allow(clippy::disallowed_methods, reason = "a development tool, not part of the product")]

mod admin;
mod background;
mod chart;
mod cluster;
mod comparison;
mod counters;
mod cpu_cap;
mod disk;
mod footprint;
mod hot_functions;
mod load;
mod network;
mod peers;
mod plan;
mod process;
mod programs;
mod repair;
mod rows;
mod s5cmd;
mod series;
mod servers;
mod sustained;
mod table;
mod tenants;
mod tools;
mod turns;

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicUsize;

use anyhow::{Context as _, bail};
use clap::{Args, Parser};

pub use cpu_cap::CpuCap;
use peers::{InstalledPeer, PeerKind};
use plan::MeasurePlan;
use programs::BenchmarkProgram;
use repair::RepairArgs;
use rows::{DatasetSizes, ServerSetup, TableRow};
use servers::ServerProgram;
use sustained::{SustainedArgs, SustainedLoad};

/// Runs Undercroft's benchmarks. Without a command, it loads whole servers and prints a table of requests.
#[derive(Parser)]
#[command(bin_name = "cargo measure", args_conflicts_with_subcommands = true)]
pub struct MeasureCommand {
    #[command(subcommand)]
    program: Option<BenchmarkProgram>,
    #[command(flatten)]
    tables: MeasureArgs,
}

impl MeasureCommand {
    /// Runs the chosen benchmark, which prints its figures.
    pub fn run(&self) -> anyhow::Result<()> {
        let root = tools::workspace_root();
        match &self.program {
            Some(program) => program.run(&root),
            None => measure_servers(&root, &self.tables),
        }
    }
}

/// Options of `cargo measure` without a command.
#[derive(Args, Clone)]
pub(crate) struct MeasureArgs {
    /// The binary to measure. [default: built in the release profile]
    #[arg(long)]
    binary: Option<PathBuf>,
    /// The binary that generates the load. [default: --binary]
    #[arg(long, value_name = "BINARY")]
    generator: Option<PathBuf>,
    /// A former Undercroft binary, measured as one more column under its file name. Repeatable.
    #[arg(long, value_name = "BINARY")]
    former: Vec<PathBuf>,
    /// A flag for the servers of --binary, which otherwise have their default settings. Repeatable.
    #[arg(long = "server-flag", value_name = "FLAG", allow_hyphen_values = true)]
    #[arg(default_value_if("compare", "true", "--object-cache=0"))]
    #[arg(default_value_if("hot_functions", "true", "--object-cache=0"))]
    server_flags: Vec<String>,
    /// Writes keys in ascending order instead of at random.
    #[arg(long)]
    ascending_keys: bool,
    /// Turns default encryption off for --binary: the peers do not encrypt either.
    #[arg(long)]
    unencrypted: bool,
    /// Peers to measure in turns with Undercroft. Repeatable, or with commas.
    #[arg(long, value_name = "PEER", value_delimiter = ',', num_args = 1.., ignore_case = true)]
    #[arg(default_value_if("compare", "true", "minio,garage,seaweedfs"))]
    against: Vec<PeerKind>,
    /// The program of Dynoxide, measured as one more column in the rows of tables on one drive.
    #[arg(long, value_name = "BINARY")]
    dynoxide: Option<PathBuf>,
    /// The directory of the peers; micromamba installs a missing one there from conda-forge.
    #[arg(long, value_name = "DIR", default_value = ".servers")]
    peers_dir: PathBuf,
    /// The rows to measure. [default: the main ones]
    #[arg(long, value_name = "ROW", value_delimiter = ',', num_args = 1.., ignore_case = true, value_parser = rows::names())]
    rows: Vec<String>,
    /// Measures only the rows of these setups. [default: all but cluster; dev with --sustained, --memory and --idle]
    #[arg(long, value_name = "SETUP", value_delimiter = ',', num_args = 1.., ignore_case = true)]
    #[arg(default_value_if("compare", "true", "1+0,cluster"))]
    #[arg(default_value_if("hot_functions", "true", "1+0,cluster"))]
    setups: Vec<ServerSetup>,
    /// Runs of each server in each row; the table has their median.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// The length of each run, such as 1500ms or 10s.
    #[arg(long, default_value = "3s", default_value_if("compare", "true", "2s"))]
    duration: String,
    /// Skips further rounds of a row when they would keep the table from ending in about this time.
    #[arg(long, value_name = "SECONDS")]
    time_limit: Option<u32>,
    /// The directory for the servers' data; made, and removed afterwards.
    #[arg(long, default_value = "target/measure")]
    dir: PathBuf,
    /// Objects that the listing is measured over. [default: 100000, or 2000 with --against]
    #[arg(long)]
    list_objects: Option<u64>,
    /// Objects that small GETs choose from; s5cmd copies a quarter as many small files.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    #[arg(default_value_if("compare", "true", "2000"))]
    #[arg(default_value_if("hot_functions", "true", "2000"))]
    small_objects: u64,
    /// Objects of 64 MiB that large GETs choose from; s5cmd copies a tenth as many large files, and at least four.
    #[arg(long, default_value_t = 40, value_parser = clap::value_parser!(u64).range(1..))]
    #[arg(default_value_if("compare", "true", "6"))]
    #[arg(default_value_if("hot_functions", "true", "6"))]
    large_objects: u64,
    /// Drives of the setups dev and tls, and of --background, --neighbour and --usage.
    #[arg(long, default_value_t = 5)]
    nodes: u16,
    /// Compares Undercroft with all peers, on one drive and on three machines, and draws a chart. Needs root.
    ///
    /// It changes these defaults: --against minio,garage,seaweedfs --setups 1+0,cluster --duration 2s
    /// --small-objects 2000 --large-objects 6 --server-flag=--object-cache=0. A --former gets the server's flags too.
    #[arg(long, group = "instead", conflicts_with_all = ["rows", "list_objects"])]
    compare: bool,
    /// The file for the chart of --compare.
    #[arg(long, value_name = "SVG", default_value = "target/performance.svg")]
    chart: PathBuf,
    /// Instead of the table: minutes of writes, such as put-4k or table-32k, then warm and cold reads.
    #[arg(long, group = "instead", value_name = "LOAD", value_delimiter = ',', num_args = 0.., default_missing_value = "put-4k", conflicts_with = "rows")]
    sustained: Vec<SustainedLoad>,
    /// Instead of the table: the repair of a drive in clusters of these sizes, such as 4,8. Needs root.
    #[arg(long, group = "instead", value_name = "MACHINES", value_delimiter = ',', num_args = 1.., value_parser = clap::value_parser!(u8).range(4..=64), conflicts_with_all = ["against", "rows", "setups"])]
    repair: Vec<u8>,
    /// Instead of the table: the peak memory of servers with this budget, such as 512MB.
    #[arg(long, group = "instead", value_name = "SIZE", conflicts_with_all = ["against", "rows"])]
    memory: Option<String>,
    /// Instead of the table: the bytes that servers without clients write in this time.
    #[arg(long, group = "instead", value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..), conflicts_with = "rows")]
    idle: Option<u32>,
    /// Instead of the table: how fast scrub and repair are in one process, and what they cost clients.
    #[arg(long, group = "instead", conflicts_with_all = ["against", "rows", "setups"])]
    background: bool,
    /// Instead of the table: the share that a tenant with 4 connections keeps next to one with 64.
    #[arg(long, group = "instead", conflicts_with_all = ["against", "former", "rows", "setups"])]
    neighbour: bool,
    /// Instead of the table: the time of `undercroft usage` with this many buckets. Needs curl.
    #[arg(long, value_name = "BUCKETS", group = "instead", conflicts_with_all = ["against", "former", "rows", "setups"])]
    usage: Option<u32>,
    /// Instead of the table: samples the servers, and rewrites the linker's list of hot functions. Needs root and perf.
    #[arg(long, group = "instead", conflicts_with_all = ["against", "former", "rows", "setups"])]
    hot_functions: bool,
    #[command(flatten)]
    fill: SustainedArgs,
    #[command(flatten)]
    loss: RepairArgs,
}

impl MeasureArgs {
    fn setups_or_dev(&self) -> Vec<ServerSetup> {
        if self.setups.is_empty() { vec![ServerSetup::Dev] } else { self.setups.clone() }
    }
}

/// Builds, installs, measures and prints.
fn measure_servers(root: &Path, args: &MeasureArgs) -> anyhow::Result<()> {
    let dir = root.join(&args.dir);
    if dir.exists() {
        bail!("{} exists: remove it or name another --dir", dir.display());
    }
    // Peers need minutes to store a long listing with synced writes.
    let listed = args.list_objects.unwrap_or(if args.against.is_empty() { 100_000 } else { 2_000 });
    let sizes = DatasetSizes { listed, small: args.small_objects, large: args.large_objects };
    let rows = match args.compare {
        true => rows::comparison(&args.setups, sizes),
        false if args.hot_functions => hot_functions::rows(sizes),
        false => rows::select(&args.rows, &args.setups, sizes),
    };
    if rows.is_empty() {
        bail!("none of these --rows runs in these --setups");
    }
    let needs_network = args.setups.contains(&ServerSetup::Cluster) || !args.repair.is_empty();
    if needs_network {
        network::ensure_permitted()?;
    }
    let mut plan = prepare(root, args, dir)?;
    if rows.iter().any(|row| row.transfer.is_some()) {
        plan.s5cmd = Some(s5cmd::install(&root.join(&args.peers_dir))?);
    }
    // Last, because the build and the installations need the host's network.
    if needs_network {
        network::isolate()?;
    }
    if args.compare {
        comparison::measure(&plan, &rows, &root.join(&args.chart))?;
    } else if args.hot_functions {
        hot_functions::record(&plan, &rows, root)?;
    } else if !args.sustained.is_empty() {
        sustained::measure(&plan, &args.sustained)?;
    } else if !args.repair.is_empty() {
        repair::measure(&plan, &args.repair)?;
    } else if let Some(budget) = &args.memory {
        footprint::memory(&plan, budget);
    } else if let Some(seconds) = args.idle {
        footprint::idle(&plan, seconds.into())?;
    } else if args.background || args.neighbour || args.usage.is_some() {
        plan.programs.iter().try_for_each(|program| measure_alone(&plan, program))?;
    } else {
        let stages: Vec<_> = rows.chunk_by(TableRow::shares_servers).collect();
        turns::measure(&plan, &stages)?;
    }
    plan.verdict()
}

/// Builds or finds the binaries, and installs the peers.
fn prepare<'a>(
    root: &Path,
    args: &'a MeasureArgs,
    dir: PathBuf,
) -> anyhow::Result<MeasurePlan<'a>> {
    let binary = server_binary(root, args.binary.as_deref())?;
    let generator = existing(args.generator.as_ref().unwrap_or(&binary))?;
    let mut programs = vec![ServerProgram::Undercroft(binary)];
    for former in &args.former {
        programs.push(ServerProgram::Former(existing(former)?));
    }
    for kind in PeerKind::ALL.into_iter().filter(|kind| args.against.contains(kind)) {
        programs.push(ServerProgram::Peer(kind.install(&root.join(&args.peers_dir))?));
    }
    if let Some(program) = &args.dynoxide {
        programs.push(ServerProgram::Peer(InstalledPeer::dynoxide(existing(program)?)?));
    }
    Ok(MeasurePlan { generator, programs, s5cmd: None, dir, args, failures: AtomicUsize::new(0) })
}

/// Runs `--background`, `--neighbour` or `--usage` on one build.
fn measure_alone(plan: &MeasurePlan<'_>, program: &ServerProgram) -> anyhow::Result<()> {
    let (args, binary) = (plan.args, program.binary().context("a peer cannot run this")?);
    if plan.programs.len() > 1 {
        println!("\n### {}\n", program.title());
    }
    let server =
        servers::start_undercroft(binary, &plan.new_dir(), args.nodes, &plan.flags(program))?;
    match args.usage {
        Some(buckets) => tenants::usage(binary, &server, buckets, args.rounds),
        None if args.neighbour => tenants::neighbour(binary, &server, args),
        None => background::measure(&plan.generator, &server, &server.data_dir(), &args.duration),
    }
}

/// Finds the named server, or builds it in the release profile.
fn server_binary(root: &Path, named: Option<&Path>) -> anyhow::Result<PathBuf> {
    if let Some(binary) = named {
        return existing(binary);
    }
    if !network::is_isolated() {
        let mut build = tools::cargo_release(root, "build");
        tools::execute(build.args(["--package", "undercroft"]).current_dir(root))?;
    }
    existing(&root.join("target/release/undercroft"))
}

/// The absolute path of a binary, because each server runs in its own directory.
fn existing(binary: &Path) -> anyhow::Result<PathBuf> {
    binary.canonicalize().with_context(|| format!("cannot use {}", binary.display()))
}
