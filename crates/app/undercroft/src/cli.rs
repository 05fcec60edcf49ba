//! The subcommands and their help. Each command's flags are in the module that uses them.

mod hints;

use clap::builder::Resettable;
use clap::{CommandFactory as _, Parser, Subcommand};
use commands::check::CheckArgs;
use commands::meta::MetaCommand;
use commands::operator::{ApplyArgs, ExportArgs, JoinArgs, OperatorCommand, StatusArgs};
use commands::secret::SecretArgs;
use settings::Shell;

use crate::bench_s3::BenchS3Args;
use crate::bench_tables::BenchTablesArgs;
use crate::config::{ConfigCommand, DevArgs, InitArgs, ServeArgs, ServerArgs};
use crate::examine::DoctorArgs;
use crate::health::HealthArgs;

pub(crate) use hints::with_hint;

/// Store S3 objects and DynamoDB tables on your own drives.
#[derive(Debug, Parser)]
#[command(name = "undercroft", version, after_help = AFTER_HELP, after_long_help = AFTER_LONG_HELP)]
pub(crate) struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub(crate) command: Command,
}

const AFTER_HELP: &str = "\
Start with `undercroft dev`. --help describes each command, and `COMMAND -h` its options.";

const AFTER_LONG_HELP: &str = "\
Examples:
  # Try it, with all data in ./undercroft-data
  undercroft dev
  # Serve three drives, then create a user and an access key
  undercroft serve --data /mnt/a --data /mnt/b --data /mnt/c
  undercroft user create alice --policy readwrite
  undercroft key create --user alice

Easily confused:
  `serve` and `server` run the same server. `server` takes MinIO's flags and variables.
  `access` reports on reads. For permissions, see `user` and `policy`.
  `key` manages the access keys of clients, and also saves the keyring that encrypts all data.

With fewer than three drives the metadata has one replica, and losing it loses every object.
`serve` keeps daily backups on a new store's drives, and --backup-to sends them to S3.
`dev` keeps no backups by default.

Use `undercroft COMMAND -h` for a summary, or --help for details. --version prints the version.
The manual starts at docs/README.md; packages install it under /usr/share/doc/undercroft.";

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a local cluster for development and tests.
    ///
    /// One process runs the whole cluster, and keeps its data in one directory.
    Dev(DevArgs),
    /// Run the server on your own drives, each named by --data.
    ///
    /// The first start creates a cluster, unless you use --config or --join. With fewer than three drives the metadata
    /// has one replica, and losing it loses every object that no backup names: set --backup-dir or --backup-to.
    Serve(ServeArgs),
    /// Create the cluster that a cluster file describes.
    ///
    /// Run it once, on the first machine, then run `serve`. Without --config you do not need it.
    Init(InitArgs),
    /// Add this machine to a running cluster.
    ///
    /// Its drives must be empty, or former drives of that cluster. Afterwards, start it with `serve`.
    Join(JoinArgs),
    /// Keep a container running without a server.
    ///
    /// It opens no file and no port, and ends on SIGTERM. Use it as the container's command while you run commands
    /// that need a stopped machine, such as `meta restore`. See docs/start/kubernetes.md.
    Idle,
    /// Show the cluster's health and the progress of repair.
    Status(StatusArgs),
    /// Test whether the local server is ready.
    ///
    /// Exits with 0 if it can serve clients. Needs no credentials.
    Health(HealthArgs),
    /// The commands that send one request to a running server.
    #[command(flatten)]
    Operator(OperatorCommand),
    /// Create what a set-up file declares.
    ///
    /// The file names tenants, identities, buckets, tables and queues. A file with a fault changes nothing, and no data
    /// is ever removed. With --dry-run it exits with 1 if there is a difference. See docs/operate/setup.md.
    Apply(ApplyArgs),
    /// Print the cluster's set-up as a file for `apply`.
    ///
    /// The file is JSON. Standard error names what it lacks. See docs/operate/setup.md.
    Export(ExportArgs),
    /// Copy buckets with their versions, settings and users.
    ///
    /// Copies from an S3 server, a directory or MinIO's drives, and only what differs. Ends with a report that compares
    /// both sides. Exits with 0 if they are equal, 1 if not, and 3 if the source has something that cannot be carried
    /// over. See docs/operate/mirror.md.
    Mirror(commands::mirror::MirrorArgs),
    /// Diagnose disks, limits, clock, ports and peers.
    ///
    /// Reports each problem with its remedy, and what it has not examined. Takes the options of `serve`.
    Doctor(DoctorArgs),
    /// Verify every file and record of a stopped store.
    ///
    /// Reports what is damaged and how to repair it. See docs/reference/check.md.
    Check(CheckArgs),
    /// Back up, restore, verify and move metadata.
    #[command(subcommand)]
    Meta(MetaCommand),
    /// Rebuild a lost cluster from a backup and the keyring.
    ///
    /// Run it with the backup on one stopped machine, whose drives may be empty or old. Start that machine, join the
    /// others, and run it again without the backup: objects then return from old drives and replication targets.
    /// Exits with 1 if some do not. See docs/operate/restore.md.
    Recover(commands::recover::RecoverArgs),
    /// Print the admin token or the root access key.
    ///
    /// Only `access-key` needs a running server.
    Secret(SecretArgs),
    /// Benchmark any S3 or DynamoDB endpoint.
    #[command(subcommand)]
    Bench(BenchCommand),
    /// Show the settings, or print a settings file.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Print a shell completion script.
    Completions {
        /// Shell to print the script for.
        shell: Shell,
    },
    /// Print the man page.
    Manual,
}

impl Command {
    /// The options of a command that runs a server.
    pub(crate) fn server_args(&mut self) -> Option<&mut ServerArgs> {
        match self {
            Self::Dev(DevArgs { server, .. })
            | Self::Serve(ServeArgs { server, .. })
            | Self::Init(InitArgs { server, .. }) => Some(server),
            _ => None,
        }
    }
}

/// The whole command line. `server` is here for the help only: `invocation` rewrites it as `serve`.
pub(crate) fn command() -> clap::Command {
    let needs_no_drives =
        |show: clap::Command| show.mut_args(|arg| arg.required_unless_present(Resettable::Reset));
    let program = Cli::command()
        .subcommand(container::server_command())
        .mut_subcommand("config", |config| config.mut_subcommand("show", needs_no_drives));
    commands::help::arrange(program)
}

/// What can be measured.
#[derive(Debug, Subcommand)]
pub(crate) enum BenchCommand {
    /// Measure an S3 endpoint's throughput and latency.
    S3(BenchS3Args),
    /// Measure a DynamoDB endpoint's throughput and latency.
    Tables(BenchTablesArgs),
}

#[cfg(test)]
mod advice_tests;
#[cfg(test)]
mod tests;
