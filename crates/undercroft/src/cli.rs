//! The command line: names, defaults and help, and nothing that acts on them.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use shards::StoreOptions;
use tenancy::Secret;
use tracing_subscriber::filter::LevelFilter;

use crate::bench_s3::BenchS3Args;
use crate::bench_tables::BenchTablesArgs;
use crate::check::CheckArgs;
use crate::config::MachineArgs;
use crate::meta::MetaCommand;
use crate::operator::{
    ClassCommand, ClockCommand, DriveCommand, JoinArgs, KeyCommand, NodeCommand, StatusArgs,
    TenantCommand, TokenCommand, UpgradeCommand,
};
use crate::tls::TlsArgs;
use crate::traces::TraceArgs;
use crate::values::{secret, time};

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
  undercroft token create --data /mnt/a                there, and on the new machine
  undercroft join --token TOKEN --data /mnt/a --node-url grpc://10.0.0.2:7400
  undercroft check --dir ./undercroft-data             is everything whole? (stop it first)
  undercroft meta backup --dir ./undercroft-data FILE  everything that tells what the drives hold
  undercroft bench s3 --endpoint http://127.0.0.1:9000 --op put --size 4KiB

From three drives on, metadata has replicas on the drives and bears what data bears.
With fewer it has one replica: whoever loses that loses every object. Back it up.";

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
    /// Storage classes: how the objects of each are cut, and which buckets use them. Asks a running server.
    #[command(subcommand)]
    Class(ClassCommand),
    /// Ends an upgrade of all machines to a newer release. Asks a running server.
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
    /// Shows whether the clock of this machine is believed, or confirms it. Asks a running server.
    #[command(subcommand)]
    Clock(ClockCommand),
    /// Verifies every file and record of a stopped store, and says what is damaged and what repairs it.
    Check(CheckArgs),
    /// Looks after metadata: its state, backups, verification, moving it elsewhere. The store may be running.
    #[command(subcommand)]
    Meta(MetaCommand),
    /// Measures an S3 or DynamoDB endpoint, ours or another's.
    #[command(subcommand)]
    Bench(BenchCommand),
}

/// `dev`: drives are folders side by side, so that losing one can be tried with `rm`.
#[derive(Debug, Args)]
pub(crate) struct DevArgs {
    /// Where everything is kept: drives in node-1, node-2 …, metadata in meta, keys in credentials.json.
    #[arg(long, value_name = "DIR", default_value = "./undercroft-data")]
    pub(crate) dir: PathBuf,
    /// How many data nodes to start. More than before adds nodes; fewer takes none away. [default: 5, or
    /// as many as there are already]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=64))]
    pub(crate) nodes: Option<u16>,
    /// What both servers share.
    #[command(flatten)]
    pub(crate) server: ServerArgs,
}

/// `serve`: each `--data` is a drive.
#[derive(Debug, Args)]
pub(crate) struct ServeArgs {
    /// Which machine it is.
    #[command(flatten)]
    pub(crate) machine: MachineArgs,
    /// Refills this --data directory: its drive is lost, and what is there now is a new, empty disk. Without
    /// this, an empty directory stays a missing drive, as a disk that is not mounted looks just the same. For
    /// one start; repeat it for each lost drive.
    #[arg(long, value_name = "DIR")]
    pub(crate) accept_empty: Vec<PathBuf>,
    /// What both servers share.
    #[command(flatten)]
    pub(crate) server: ServerArgs,
}

/// `init`: the first machine of a cluster.
#[derive(Debug, Args)]
pub(crate) struct InitArgs {
    /// Which machine it is.
    #[command(flatten)]
    pub(crate) machine: MachineArgs,
    /// What servers share.
    #[command(flatten)]
    pub(crate) server: ServerArgs,
}

/// Options of everything that serves. A flag goes before its environment variable, that before the default.
#[derive(Clone, Debug, Args)]
pub(crate) struct ServerArgs {
    /// Address of the S3 endpoint; port 0 picks a free one.
    #[arg(
        long,
        value_name = "ADDR:PORT",
        env = "UNDERCROFT_S3_LISTEN",
        default_value = "127.0.0.1:9000"
    )]
    pub(crate) s3_listen: SocketAddr,
    /// Address of the endpoint for tables: DynamoDB's API, and plain JSON documents under ids; port 0 picks a free one.
    /// [default: 127.0.0.1:8000, if nobody else uses it]
    #[arg(long, value_name = "ADDR:PORT", env = "UNDERCROFT_TABLES_LISTEN")]
    pub(crate) tables_listen: Option<SocketAddr>,
    /// Address of health, metrics and the operators' API. Health and metrics ask for no credentials: keep it private.
    #[arg(
        long,
        value_name = "ADDR:PORT",
        env = "UNDERCROFT_ADMIN_LISTEN",
        default_value = "127.0.0.1:9001"
    )]
    pub(crate) admin_listen: SocketAddr,
    /// The region that clients must sign for. [default: that of --config, or us-east-1]
    #[arg(long, value_name = "NAME", env = "UNDERCROFT_REGION")]
    pub(crate) region: Option<String>,
    /// A domain under which buckets are host names (BUCKET.DOMAIN). Repeatable, or with commas. Name every one that clients
    /// use. Path style needs its host here only if the host begins with the name of a bucket.
    #[arg(
        long = "domain",
        value_name = "DOMAIN",
        env = "UNDERCROFT_DOMAIN",
        value_delimiter = ',',
        default_value = "localhost"
    )]
    pub(crate) domains: Vec<String>,
    /// Refuses presigned URLs of Signature Version 2. boto3 and aws-cli 1 make them by default.
    #[arg(long, env = "UNDERCROFT_REFUSE_SIGNATURE_V2")]
    pub(crate) refuse_signature_v2: bool,
    /// File of access keys. Without it a new cluster makes one with a random key, if the environment gives none.
    /// [default: credentials.json in --dir, or in the metadata directory, with a copy on each drive]
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_CREDENTIALS")]
    pub(crate) credentials: Option<PathBuf>,
    /// File of the keys that tables and secrets are sealed under: whoever loses it loses every table. The first start makes it,
    /// and the other machines of a cluster get it. [default: keyring.json in the metadata directory, with a copy on each drive]
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_KEYRING")]
    pub(crate) keyring: Option<PathBuf>,
    /// The service that resource ids of tables name: rid:SERVICE:tenant:region:table:name.
    #[arg(long, value_name = "NAME", env = "UNDERCROFT_RID_SERVICE", default_value = "undercroft")]
    pub(crate) rid_service: String,
    /// The token that operators show to the API on the admin listener. Give it in the environment rather than here.
    /// [default: that in admin.token in the metadata directory, which the first start makes]
    #[arg(
        long,
        value_name = "TOKEN",
        env = "UNDERCROFT_ADMIN_TOKEN",
        hide_env_values = true,
        value_parser = secret
    )]
    pub(crate) admin_token: Option<Secret>,
    /// How many replicas of the metadata there are, on distinct drives: 1, 3 or 5. [default: as many as bear the losses
    /// that data bears: 3 from three drives on, 5 from five; a single store with fewer]
    #[arg(long, value_name = "N", env = "UNDERCROFT_METADATA_REPLICAS")]
    pub(crate) metadata_replicas: Option<usize>,
    /// Keeps metadata in a PostgreSQL or etcd cluster of yours: postgres://USER:PASSWORD@HOST/DATABASE or
    /// etcd://HOST:PORT,HOST:PORT/PREFIX. Give a password in the environment rather than here, where others see it.
    #[arg(
        long,
        value_name = "URL",
        env = "UNDERCROFT_METADATA",
        hide_env_values = true,
        conflicts_with = "metadata_replicas",
        value_parser = secret
    )]
    pub(crate) metadata: Option<Secret>,
    /// In which time every byte of every drive is read and verified once: 90s, 30m, 12h or 14d. 0 is as fast as
    /// clients' requests let it.
    #[arg(
        long,
        value_name = "TIME",
        env = "UNDERCROFT_SCRUB_PASS",
        default_value = "14d",
        value_parser = time
    )]
    pub(crate) scrub_pass: Duration,
    /// How long a drive or a machine may be away before what it had is made again elsewhere. The same on each machine.
    #[arg(
        long,
        value_name = "TIME",
        env = "UNDERCROFT_REPAIR_AFTER",
        default_value = "10m",
        value_parser = time
    )]
    pub(crate) repair_after: Duration,
    /// How much of each drive stays free: a part of its size such as 5%, or a size such as 20GiB. A drive that has no more
    /// than that takes no new data. 256 MiB always stay free, for deletes need some room, too.
    #[arg(
        long,
        value_name = "PART|SIZE",
        env = "UNDERCROFT_KEEP_FREE",
        default_value = "5%",
        value_parser = KeepFree::parse
    )]
    pub(crate) keep_free: KeepFree,
    /// Pretends to be of a release that speaks this version, so that upgrades can be tried. For tests.
    #[arg(long, value_name = "N", hide = true, default_value_t = membership::version::SPEAKS)]
    pub(crate) speaks: u32,
    /// What is told of single requests.
    #[command(flatten)]
    pub(crate) traces: TraceArgs,
    /// Logs for people or for machines, on standard error.
    #[arg(long, value_name = "FORMAT", env = "UNDERCROFT_LOG_FORMAT", default_value = "human")]
    pub(crate) log_format: LogFormat,
    /// The least important messages that are logged.
    #[arg(long, value_name = "LEVEL", env = "UNDERCROFT_LOG_LEVEL", default_value = "info")]
    pub(crate) log_level: LogLevel,
    /// Certificates for HTTPS.
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
}

/// What stays free on each drive.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum KeepFree {
    /// Hundredths of its size.
    Percent(f64),
    /// Bytes.
    Bytes(u64),
}

impl KeepFree {
    fn parse(text: &str) -> Result<Self, String> {
        const WRONG: &str = "give a part such as 5%, or a size such as 20GiB";
        let number = |text: &str| {
            let is_plain = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
            text.parse::<f64>().ok().filter(|_| is_plain).ok_or(WRONG)
        };
        if let Some(percent) = text.strip_suffix('%') {
            let percent = number(percent)?;
            return match percent < 100.0 {
                true => Ok(Self::Percent(percent)),
                false => Err("then nothing could be stored".to_owned()),
            };
        }
        let units = [("TiB", 40), ("GiB", 30), ("MiB", 20)];
        let found = units.iter().find_map(|(unit, bits)| Some((text.strip_suffix(unit)?, bits)));
        let (size, bits) = found.ok_or(WRONG)?;
        Ok(Self::Bytes((number(size)? * (1_u64 << bits) as f64) as u64))
    }

    /// For the stores of drives.
    pub(crate) fn options(self) -> StoreOptions {
        let usual = StoreOptions::default();
        match self {
            Self::Percent(percent) => {
                StoreOptions { high_watermark: 1.0 - percent / 100.0, ..usual }
            }
            Self::Bytes(bytes) => {
                let min_free_bytes = bytes.max(usual.min_free_bytes);
                StoreOptions { high_watermark: 1.0, min_free_bytes, ..usual }
            }
        }
    }
}

/// How logs look.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// One readable line for each event.
    Human,
    /// One JSON object for each event.
    Json,
}

/// How much is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogLevel {
    /// Only what an operator must look at.
    Error,
    /// And what may become that.
    Warn,
    /// And what is good to know.
    Info,
    /// And what helps to find a fault.
    Debug,
    /// Everything.
    Trace,
}

impl LogLevel {
    /// As a filter.
    pub(crate) fn filter(self) -> LevelFilter {
        match self {
            Self::Error => LevelFilter::ERROR,
            Self::Warn => LevelFilter::WARN,
            Self::Info => LevelFilter::INFO,
            Self::Debug => LevelFilter::DEBUG,
            Self::Trace => LevelFilter::TRACE,
        }
    }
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
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_command_line_is_consistent_and_every_flag_is_explained() {
        let mut command = Cli::command();
        command.build();
        command.clone().debug_assert();
        check(&command);
    }

    #[test]
    fn what_stays_free() {
        let parse = |text| KeepFree::parse(text).ok();
        assert_eq!(parse("5%"), Some(KeepFree::Percent(5.0)));
        assert_eq!(parse("0.5%"), Some(KeepFree::Percent(0.5)));
        assert_eq!(parse("1.5GiB"), Some(KeepFree::Bytes(3 << 29)));
        for wrong in ["", "5", "100%", "-1%", "5GB", "1e3MiB", "NaN%", "GiB", " 5%", "inf%"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
        let options = KeepFree::Percent(5.0).options();
        let usual = StoreOptions::default().high_watermark;
        assert!((options.high_watermark - usual).abs() < 1e-9, "{options:?}");
        assert_eq!(KeepFree::Bytes(1).options().min_free_bytes, 256 << 20);
        assert_eq!(KeepFree::Bytes(1 << 40).options().min_free_bytes, 1 << 40);
    }

    fn check(command: &clap::Command) {
        assert!(command.get_about().is_some(), "{} says nothing", command.get_name());
        for argument in command.get_arguments() {
            assert!(argument.get_help().is_some(), "{} {}", command.get_name(), argument.get_id());
        }
        command.get_subcommands().filter(|c| c.get_name() != "help").for_each(check);
    }
}
