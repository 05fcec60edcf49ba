//! The subcommands and their help. Each command's flags are in the module that uses them.

use clap::builder::Resettable;
use clap::{CommandFactory as _, Parser, Subcommand};
use settings::Shell;

use crate::bench_s3::BenchS3Args;
use crate::bench_tables::BenchTablesArgs;
use crate::check::CheckArgs;
use crate::config::{ConfigCommand, DevArgs, InitArgs, ServeArgs, ServerArgs};
use crate::examine::DoctorArgs;
use crate::health::HealthArgs;
use crate::kms::KmsCommand;
use crate::logs::LogCommand;
use crate::meta::MetaCommand;
use crate::operator::{
    ClassCommand, ClockCommand, DriveCommand, JoinArgs, KeyCommand, NodeCommand, StatusArgs,
    TenantCommand, TokenCommand, UpgradeCommand,
};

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
    /// Makes, lists and revokes the tokens by which machines join.
    #[command(subcommand)]
    Token(TokenCommand),
    /// Lists the machines of the cluster, and says what is wanted of them. Asks a running server.
    #[command(subcommand)]
    Node(NodeCommand),
    /// Lists the drives of the cluster, and says what is wanted of them. Asks a running server.
    #[command(subcommand)]
    Drive(DriveCommand),
    /// Makes, lists and removes tenants, which have buckets and tables of their own. Asks a running server.
    #[command(subcommand)]
    Tenant(TenantCommand),
    /// Makes, lists, disables and removes access keys. Asks a running server.
    #[command(subcommand)]
    Key(KeyCommand),
    /// Creates, lists, disables and enables the keys of SSE-KMS. Asks a running server.
    #[command(subcommand)]
    Kms(KmsCommand),
    /// Storage classes: how the objects of each are cut, and which buckets use them. Asks a running server.
    #[command(subcommand)]
    Class(ClassCommand),
    /// Ends an upgrade of all machines to a newer release. Asks a running server.
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
    /// Shows whether the clock of this machine is believed, or confirms it. Asks a running server.
    #[command(subcommand)]
    Clock(ClockCommand),
    /// Shows or changes how much the server logs. Asks a running server.
    #[command(subcommand)]
    Log(LogCommand),
    /// Examines this machine's disks, limits, clock, ports and peers, and says what is wrong and what to do. Takes the options of
    /// `serve`.
    Doctor(DoctorArgs),
    /// Verifies every file and record of a stopped store, and says what is damaged and what repairs it.
    Check(CheckArgs),
    /// Looks after metadata: its state, backups, verification, moving it elsewhere. The store may be running.
    #[command(subcommand)]
    Meta(MetaCommand),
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
