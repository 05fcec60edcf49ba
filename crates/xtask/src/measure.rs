//! `cargo xtask measure`: the table of `docs/reference/performance.md`, measured on this machine.
//!
//! Starts Undercroft and its peers on directories of their own, and loads them in turns with
//! `undercroft bench`. It is not a test: a figure proves nothing about correctness.

mod background;
mod load;
mod peers;
mod process;
mod rows;
mod servers;
mod table;
mod tenants;
mod turns;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;

use peers::PeerKind;
use rows::ServerSetup;
use servers::ServerProgram;

/// Options of `cargo xtask measure`.
#[derive(Args, Clone)]
pub(crate) struct MeasureArgs {
    /// The binary to measure, which also generates the load. [default: built in the release profile]
    #[arg(long)]
    binary: Option<PathBuf>,
    /// A former Undercroft binary, measured as one more column.
    #[arg(long, value_name = "BINARY")]
    former: Option<PathBuf>,
    /// Keeps the cluster of --binary in format 1, which encrypts no object: the peers do not encrypt either.
    #[arg(long)]
    unencrypted: bool,
    /// Peers to measure in turns with Undercroft. Repeatable, or with commas.
    #[arg(long, value_name = "PEER", value_delimiter = ',', num_args = 1.., ignore_case = true)]
    against: Vec<PeerKind>,
    /// The directory of the peers; micromamba installs a missing one there from conda-forge.
    #[arg(long, value_name = "DIR", default_value = ".servers")]
    peers_dir: PathBuf,
    /// The rows to measure. [default: those of docs/reference/performance.md]
    #[arg(long, value_name = "ROW", value_delimiter = ',', num_args = 1.., ignore_case = true, value_parser = rows::names())]
    rows: Vec<String>,
    /// Measures only the rows of these setups. [default: all]
    #[arg(long, value_name = "SETUP", value_delimiter = ',', num_args = 1.., ignore_case = true)]
    setups: Vec<ServerSetup>,
    /// Runs of each server in each row; the table has their median.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// The length of each run, such as 1500ms or 10s.
    #[arg(long, default_value = "3s")]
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
    /// Drives of the setups dev and tls, and of --background, --neighbour and --usage.
    #[arg(long, default_value_t = 5)]
    nodes: u16,
    /// Instead of the table: how fast scrub and repair are, and what they cost clients.
    #[arg(long, group = "instead", conflicts_with_all = ["against", "former", "rows", "setups"])]
    background: bool,
    /// Instead of the table: the share that a tenant with 4 connections keeps next to one with 64.
    #[arg(long, group = "instead", conflicts_with_all = ["against", "former", "rows", "setups"])]
    neighbour: bool,
    /// Instead of the table: the time of `undercroft usage` with this many buckets. Needs curl.
    #[arg(long, value_name = "BUCKETS", group = "instead", conflicts_with_all = ["against", "former", "rows", "setups"])]
    usage: Option<u32>,
}

impl MeasureArgs {
    /// Further flags for the server of `--binary`.
    fn own_flags(&self) -> &'static [&'static str] {
        if self.unencrypted { &["--speaks=1"] } else { &[] }
    }
}

/// Builds, installs, measures and prints.
pub(crate) fn run(root: &Path, args: &MeasureArgs) -> anyhow::Result<()> {
    let dir = root.join(&args.dir);
    if dir.exists() {
        bail!("{} exists: remove it or name another --dir", dir.display());
    }
    // Peers need minutes to store a long listing with synced writes.
    let list_objects = args.list_objects.unwrap_or(match args.against.is_empty() {
        true => 100_000,
        false => 2_000,
    });
    let rows = rows::select(&args.rows, &args.setups, list_objects);
    if rows.is_empty() {
        bail!("none of these --rows runs in these --setups");
    }
    let binary = match &args.binary {
        Some(binary) => existing(binary)?,
        None => {
            super::cargo(root, &["build", "--release", "-p", "undercroft"])?;
            root.join("target/release/undercroft")
        }
    };
    if args.background || args.neighbour || args.usage.is_some() {
        let flags = args.own_flags();
        let server =
            servers::start_undercroft(&binary, &dir.join("undercroft"), args.nodes, flags)?;
        return match args.usage {
            Some(buckets) => tenants::usage(&binary, &server, buckets, args.rounds),
            None if args.neighbour => tenants::neighbour(&binary, &server, args),
            None => background::measure(&binary, &server, &server.data_dir(), &args.duration),
        };
    }
    let mut programs = vec![ServerProgram::Undercroft];
    if let Some(former) = &args.former {
        programs.push(ServerProgram::Former(existing(former)?));
    }
    for kind in PeerKind::ALL.into_iter().filter(|kind| args.against.contains(kind)) {
        programs.push(ServerProgram::Peer(kind.install(&root.join(&args.peers_dir))?));
    }
    turns::measure(&turns::MeasurePlan { generator: &binary, programs, rows, dir, args })
}

/// The absolute path of a binary, because each server runs in its own directory.
fn existing(binary: &Path) -> anyhow::Result<PathBuf> {
    binary.canonicalize().with_context(|| format!("cannot use {}", binary.display()))
}
