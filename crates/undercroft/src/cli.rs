//! The subcommands and their help. Each command's flags are in the module that uses them.

use clap::builder::Resettable;
use clap::{CommandFactory as _, Parser, Subcommand};
use commands::check::CheckArgs;
use commands::meta::MetaCommand;
use commands::operator::{JoinArgs, OperatorCommand, StatusArgs};
use commands::secret::SecretArgs;
use settings::Shell;

use crate::bench_s3::BenchS3Args;
use crate::bench_tables::BenchTablesArgs;
use crate::config::{ConfigCommand, DevArgs, InitArgs, ServeArgs, ServerArgs};
use crate::examine::DoctorArgs;
use crate::health::HealthArgs;

/// S3 objects and DynamoDB tables on your own disks: one program, erasure coding, any number of drives of any size.
#[derive(Debug, Parser)]
#[command(name = "undercroft", version, after_help = EXAMPLES)]
pub(crate) struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub(crate) command: Command,
}

const EXAMPLES: &str = "\
Examples:
  undercroft dev                                       a whole cluster under ./undercroft-data
  undercroft serve --data /mnt/a --data /mnt/b         for keeps, on two disks
  undercroft serve --data /mnt/a --node-url grpc://10.0.0.1:7400   and other machines may join:
  undercroft token create                              there, and on the new machine
  undercroft join --token TOKEN --data /mnt/a --node-url grpc://10.0.0.2:7400
  undercroft user create alice --policy readwrite      a user, and then its key:
  undercroft key create --user alice
  undercroft config show                               each setting, and its origin
  undercroft check --dir ./undercroft-data             is everything whole? (stop it first)
  undercroft meta backup --dir ./undercroft-data FILE  everything that tells what the drives hold
  undercroft bench s3 --endpoint http://127.0.0.1:9000 --op put --size 4KiB

From three drives on, metadata has replicas on the drives and bears what data bears.
With fewer it has one replica, and losing that loses every object. Back it up.";

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a local cluster for development and tests.
    ///
    /// One process runs the whole cluster, and keeps its data in one directory.
    Dev(DevArgs),
    /// Run the server on this machine's drives.
    ///
    /// The first start creates a cluster, unless you use --config or --join. With fewer than three drives the metadata
    /// has one replica, and losing it loses every object: set --backup-dir.
    Serve(ServeArgs),
    /// Create the cluster that a cluster file describes.
    ///
    /// Run it once, on the first machine, then run `serve`. Without --config you do not need it.
    Init(InitArgs),
    /// Add this machine to a running cluster.
    ///
    /// Its drives must be empty. Afterwards, start it with `serve`.
    Join(JoinArgs),
    /// Show the cluster's health and the progress of repair.
    Status(StatusArgs),
    /// Test whether the local server is ready.
    ///
    /// Exits with 0 if it can serve clients. Needs no credentials.
    Health(HealthArgs),
    /// The commands that send one request to a running server.
    #[command(flatten)]
    Operator(OperatorCommand),
    /// Diagnose disks, limits, clock, ports and peers.
    ///
    /// Reports each problem with its remedy. Takes the options of `serve`.
    Doctor(DoctorArgs),
    /// Verify every file and record of a stopped store.
    ///
    /// Reports what is damaged and how to repair it. See docs/reference/check.md.
    Check(CheckArgs),
    /// Back up, restore, verify and move metadata.
    #[command(subcommand)]
    Meta(MetaCommand),
    /// Print the admin token or the root access key.
    ///
    /// The server may be running or stopped.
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
    Cli::command()
        .subcommand(container::server_command().display_order(1))
        .mut_subcommand("config", |config| config.mut_subcommand("show", needs_no_drives))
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
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent_and_every_flag_is_explained() {
        let mut command = command();
        command.build();
        command.clone().debug_assert();
        check(&command);
    }

    fn check(command: &clap::Command) {
        assert!(command.get_about().is_some(), "{} says nothing", command.get_name());
        for argument in command.get_arguments() {
            assert!(argument.get_help().is_some(), "{} {}", command.get_name(), argument.get_id());
        }
        command.get_subcommands().filter(|c| c.get_name() != "help").for_each(check);
    }
}
