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
    /// Starts a whole cluster in one process, to try things and to develop against.
    Dev(DevArgs),
    /// Serves the drives of this machine, for keeps.
    Serve(ServeArgs),
    /// Makes a cluster, with this machine as its first, and does not serve yet. Only needed with --config: `serve` makes a
    /// cluster by itself otherwise.
    Init(InitArgs),
    /// Makes this machine a node of a cluster that is running elsewhere. Then start it with `serve`.
    Join(JoinArgs),
    /// Says how the cluster is, and how far repair and rebalancing are. Asks a running server.
    Status(StatusArgs),
    /// Exits with 0 if the server on this machine is ready for clients. Needs no keys.
    Health(HealthArgs),
    /// The commands that send one request to a running server.
    #[command(flatten)]
    Operator(OperatorCommand),
    /// Examines this machine's disks, limits, clock, ports and peers, and says what is wrong and what to do. Takes the options of
    /// `serve`.
    Doctor(DoctorArgs),
    /// Verifies every file and record of a stopped store, and says what is damaged and what repairs it.
    Check(CheckArgs),
    /// Looks after metadata: its state, backups, verification, moving it elsewhere. The store may be running.
    #[command(subcommand)]
    Meta(MetaCommand),
    /// Prints this machine's admin token or its access keys. The server may be running or stopped.
    Secret(SecretArgs),
    /// Measures an S3 or DynamoDB endpoint, ours or another's.
    #[command(subcommand)]
    Bench(BenchCommand),
    /// Shows the settings, or prints a template for the settings file.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Prints the completions for a shell.
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Prints the manual page, in roff.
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
    /// Measures an S3 endpoint: requests and bytes a second, latencies, errors. A progress bar on a terminal.
    S3(BenchS3Args),
    /// Measures tables by DynamoDB's API: requests a second, latencies, errors.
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
