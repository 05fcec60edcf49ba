//! Lists and starts the benchmarks that are programs of their own.
//!
//! Those in Rust link the engines. They are cargo examples, so that neither `make test` nor
//! `cargo measure --help` compiles them. Those in Python share the harness of the client tests.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};

use super::tools::{cargo_release, execute};
use super::{existing, server_binary};

const CLIENTS_DIR: &str = "crates/testing/conformance/clients";

#[derive(Subcommand)]
pub(super) enum BenchmarkProgram {
    /// Writes and reads of large blobs on local drives.
    #[command(override_usage = "cargo measure blob-speed [DIR] [GEOMETRY] [STREAMS] [MIB] [BLOBS]")]
    BlobSpeed(ExampleArgs),
    /// The speed and processor time of each transport of shards, over loopback.
    #[command(override_usage = "cargo measure carrier-cost [GIB] [SHARDS_AT_ONCE]")]
    CarrierCost(ExampleArgs),
    /// Garbage collection of small and large objects.
    #[command(override_usage = "cargo measure collect-speed [DIR] [SMALL] [LARGE]")]
    CollectSpeed(ExampleArgs),
    /// Durable commits and point reads of the metadata engines.
    #[command(
        override_usage = "cargo measure commit-rate [--dir DIR] [--seconds N] \
                          [--clients 1,8,32,128] [--values 250,4096] [--object] ENGINE...",
        after_help = "An engine is loop, lsm, raft:1, raft:3, raft:5, postgres://... or etcd://..."
    )]
    CommitRate(ExampleArgs),
    /// The repair of one drive in the object engine, with and without clients.
    #[command(override_usage = "cargo measure repair-speed [DIR] [SMALL] [LARGE] [LARGE_MIB]")]
    RepairSpeed(ExampleArgs),
    /// Scrub and compaction of one drive.
    #[command(override_usage = "cargo measure scrub-speed DIR [MIB]")]
    ScrubSpeed(ExampleArgs),
    /// How the load of one table divides among MongoDB shards. Needs root.
    #[command(
        override_usage = "cargo measure shard-rate [--binary BINARY] STORE... \
                          [--rows put,get,index,bucket,cold] [--cap CORES] [--seconds N] \
                          [--rounds N] [--connections N]",
        after_help = "A store is a number of MongoDB shards, postgres or embedded."
    )]
    ShardRate {
        /// The binary to measure; give it before the stores. [default: built in the release profile]
        #[arg(long, env = "UNDERCROFT_BINARY")]
        binary: Option<PathBuf>,
        #[command(flatten)]
        example: ExampleArgs,
    },
    /// Bundles, snapshots and Select, against MinIO.
    Datasets(ScriptArgs),
    /// Events and replication, against MinIO.
    Feeds(ScriptArgs),
    /// Spinning disks, slow lines and crowds of clients, partly simulated. Spindles need root.
    Hardware(HardwareArgs),
    /// `undercroft mirror`, against mc and rclone.
    Mirror(ScriptArgs),
    /// Sending against PutItem, receiving from short and long queues, and idle long polls.
    Queues(ScriptArgs),
    /// The refill of lost objects from a second site, against `undercroft mirror`.
    Refill(ScriptArgs),
    /// A standby site over a line of 100 ms: its lag, its cost to the primary, and a switchover.
    Standby(ScriptArgs),
}

impl BenchmarkProgram {
    pub(super) fn run(&self, root: &Path) -> anyhow::Result<()> {
        match self {
            Self::BlobSpeed(example) => execute(&mut example.command(root, "blob_speed")),
            Self::CarrierCost(example) => execute(&mut example.command(root, "carrier_cost")),
            Self::CollectSpeed(example) => execute(&mut example.command(root, "collect_speed")),
            Self::CommitRate(example) => execute(&mut example.command(root, "commit_rate")),
            Self::RepairSpeed(example) => execute(&mut example.command(root, "repair_speed")),
            Self::ScrubSpeed(example) => execute(&mut example.command(root, "scrub_speed")),
            Self::ShardRate { binary, example } => {
                let binary = server_binary(root, binary.as_deref())?;
                execute(example.command(root, "shard_rate").env("UNDERCROFT_BINARY", binary))
            }
            Self::Datasets(script) => script.run(root, "datasets_bench.py", &[]),
            Self::Feeds(script) => script.run(root, "feeds_bench.py", &[]),
            Self::Hardware(args) => args.script.run(root, "hardware_bench.py", &args.words()?),
            Self::Mirror(script) => script.run(root, "mirror_bench.py", &[]),
            Self::Queues(script) => script.run(root, "queues_bench.py", &[]),
            Self::Refill(script) => script.run(root, "refill_bench.py", &[]),
            Self::Standby(script) => script.run(root, "standby_bench.py", &[]),
        }
    }
}

#[derive(Args)]
pub(super) struct ExampleArgs {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    arguments: Vec<String>,
}

impl ExampleArgs {
    fn command(&self, root: &Path, name: &str) -> Command {
        let mut command = cargo_release(root, "run");
        command.args(["--package", "measure", "--example", name, "--"]).args(&self.arguments);
        command
    }
}

#[derive(Args)]
pub(super) struct ScriptArgs {
    /// The binary to measure. [default: built in the release profile]
    #[arg(long)]
    binary: Option<PathBuf>,
    /// The directory for the servers' data; made, and removed after a successful run.
    #[arg(long, default_value = "target/measure")]
    dir: PathBuf,
}

impl ScriptArgs {
    fn run(&self, root: &Path, name: &str, words: &[OsString]) -> anyhow::Result<()> {
        let dir = root.join(&self.dir);
        ensure!(!dir.exists(), "{} exists: remove it or name another --dir", dir.display());
        let python = root.join(".venv/bin/python");
        ensure!(python.exists(), "{} is missing: run `cargo xtask setup`", python.display());
        let binary = server_binary(root, self.binary.as_deref())?;
        std::fs::create_dir_all(&dir).with_context(|| format!("cannot make {}", dir.display()))?;

        let clients = root.join(CLIENTS_DIR);
        let mut command = Command::new(python);
        command.arg("-B").arg(clients.join("benchmarks").join(name));
        command.arg(binary).args(words).current_dir(&dir);
        command.env("PYTHONPATH", clients).env("AWS_EC2_METADATA_DISABLED", "true");
        execute(&mut command)
            .with_context(|| format!("{name} left its files in {}", dir.display()))?;
        std::fs::remove_dir_all(&dir).with_context(|| format!("cannot remove {}", dir.display()))
    }
}

#[derive(Args)]
pub(super) struct HardwareArgs {
    #[command(flatten)]
    script: ScriptArgs,
    /// A former Undercroft binary, measured as one more column under its file name. Repeatable.
    #[arg(long, value_name = "BINARY")]
    former: Vec<PathBuf>,
    /// Adds two columns: MinIO with its defaults, and with encryption and TLS.
    #[arg(long, value_name = "PEER", value_parser = ["minio"])]
    against: Option<String>,
    /// The rows to measure, with commas; docs/internals/benchmarks.md lists them. [default: all]
    #[arg(long)]
    rows: Option<String>,
    /// Runs of each server in each row; the table has their median.
    #[arg(long, default_value_t = 5)]
    rounds: u16,
    /// Multiplies the numbers of objects and the lengths of runs.
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
}

impl HardwareArgs {
    /// The arguments of the script that follow the first binary.
    fn words(&self) -> anyhow::Result<Vec<OsString>> {
        let mut words = Vec::new();
        for former in &self.former {
            words.push(existing(former)?.into_os_string());
        }
        let mut flags =
            vec![format!("--rounds={}", self.rounds), format!("--scale={}", self.scale)];
        flags.extend(self.against.iter().map(|peer| format!("--against={peer}")));
        flags.extend(self.rows.iter().map(|rows| format!("--rows={rows}")));
        words.extend(flags.into_iter().map(OsString::from));
        Ok(words)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::{CommandFactory as _, Parser as _};

    use super::*;
    use crate::MeasureCommand;
    use crate::tools::workspace_root;

    fn file_names(dir: &Path) -> Vec<String> {
        let entries = std::fs::read_dir(dir).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    #[test]
    fn the_help_lists_every_example_and_script() {
        MeasureCommand::command().debug_assert();
        let root = workspace_root();
        let mut found = BTreeSet::new();
        for name in file_names(&root.join("crates/testing/measure/examples")) {
            found.insert(name.trim_end_matches(".rs").replace('_', "-"));
        }
        for name in file_names(&root.join(CLIENTS_DIR).join("benchmarks")) {
            found.extend(name.strip_suffix("_bench.py").map(str::to_owned));
        }
        let command = MeasureCommand::command();
        let listed = command.get_subcommands().map(|program| program.get_name().to_owned());
        assert_eq!(listed.collect::<BTreeSet<_>>(), found);
    }

    #[test]
    fn an_example_receives_its_flags() {
        let words = ["measure", "commit-rate", "--dir", "here", "lsm"];
        let parsed = MeasureCommand::try_parse_from(words).unwrap();
        let Some(BenchmarkProgram::CommitRate(example)) = parsed.program else {
            panic!("another benchmark");
        };
        assert_eq!(example.arguments, ["--dir", "here", "lsm"]);
    }

    #[test]
    fn the_hardware_script_receives_its_options() {
        let words = ["measure", "hardware", "--rows=start,fork", "--former=/", "--against=minio"];
        let parsed = MeasureCommand::try_parse_from(words).unwrap();
        let Some(BenchmarkProgram::Hardware(args)) = parsed.program else {
            panic!("another benchmark");
        };
        let expected = ["/", "--rounds=5", "--scale=1", "--against=minio", "--rows=start,fork"];
        assert_eq!(args.words().unwrap(), expected);
    }

    #[test]
    fn the_model_of_a_spindle_has_the_calculated_costs() {
        soak::needs!(Python);
        let root = workspace_root();
        let mut python = Command::new(root.join(".venv/bin/python"));
        python.args(["-B", "-m", "unittest", "benchmarks.hardware.disk_model_test"]);
        execute(python.current_dir(root.join(CLIENTS_DIR))).unwrap();
    }

    #[test]
    fn the_options_of_the_tables_exclude_a_program() {
        assert!(MeasureCommand::try_parse_from(["measure", "--rounds=1"]).is_ok());
        assert!(MeasureCommand::try_parse_from(["measure", "--rounds=1", "feeds"]).is_err());
    }
}
