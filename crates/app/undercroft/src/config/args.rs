//! The flags of `dev`, `serve` and `init`: names, defaults and help.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use commands::machine::MachineArgs;
use commands::places::DEV_DIR;
use host::node::IntroducedPeer;
use net::NodeAddress;
use settings::listen_address;
use shards::{DriveKind, StoreOptions};
use tenancy::Secret;
use types::units::ByteSize;

use super::keys::KeyArgs;
use crate::auditing::AuditArgs;
use crate::buckets::BucketList;
use crate::kms::KmsArgs;
use crate::logs::LogArgs;
use crate::tls::TlsArgs;
use crate::traces::TraceArgs;
use crate::values::{day_length, long_time, secret, time};
use crate::web_console::ConsoleArgs;
use crate::website::WebsiteArgs;

/// `dev`: drives are folders side by side, so that losing one can be tried with `rm`.
#[derive(Debug, Args)]
pub(crate) struct DevArgs {
    /// Directory for all data.
    ///
    /// It contains the drives (node-1, node-2 and so on), meta and credentials.json.
    #[arg(long, value_name = "DIR", default_value = DEV_DIR)]
    pub(crate) dir: PathBuf,
    /// Number of simulated machines.
    ///
    /// A higher number than before adds machines; a lower one removes none. [default: 5, or as before]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=64))]
    pub(crate) nodes: Option<u16>,
    /// Shorten a day to test lifecycle rules and restores, 100ms to 1d.
    #[arg(long, value_name = "TIME", value_parser = day_length)]
    pub(crate) lifecycle_day: Option<Duration>,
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
    /// Rebuild the lost drive at this --data directory on an empty disk.
    ///
    /// Give it for one start. Without it an empty directory counts as a missing drive, because an unmounted disk looks
    /// the same.
    #[arg(long, value_name = "DIR", help_heading = "Drives and memory", hide_short_help = true)]
    pub(crate) accept_empty: Vec<PathBuf>,
    /// Form a cluster automatically from these machines.
    ///
    /// List every --node-url, in the same order on each machine. An empty machine joins; if all are empty, the first
    /// creates the cluster.
    #[arg(long, value_name = "URL", env = "UNDERCROFT_JOIN", value_delimiter = ',')]
    pub(crate) join: Vec<NodeAddress>,
    /// Shared secret for --join, at least 32 random characters.
    #[arg(
        long,
        value_name = "SECRET",
        env = "UNDERCROFT_JOIN_SECRET",
        hide_env_values = true,
        value_parser = secret
    )]
    pub(crate) join_secret: Option<Secret>,
    /// With --join, never create a new cluster.
    ///
    /// If all machines are empty, the first one exits instead. Set it while you recover a cluster, so that a failed
    /// recovery does not end in an empty one.
    #[arg(long, env = "UNDERCROFT_JOIN_ONLY", hide_short_help = true)]
    pub(crate) join_only: bool,
    /// Trust and call this member of the cluster at the start.
    ///
    /// Only a machine that knows none of the running ones needs it, for one start. `node list` shows the ids and the URLs.
    #[arg(
        long,
        value_name = "ID=URL",
        env = "UNDERCROFT_PEER",
        value_delimiter = ',',
        hide_short_help = true
    )]
    pub(crate) peer: Vec<IntroducedPeer>,
    /// Run as a gateway that keeps nothing, and leaves the cluster when it stops.
    ///
    /// It joins as a new node at each start, so it needs --join, --join-secret, and a scratch directory as --meta. The
    /// host 0.0.0.0 or [::] in its --node-url stands for the address from which it reaches the machines of --join.
    #[arg(long, env = "UNDERCROFT_EPHEMERAL")]
    pub(crate) ephemeral: bool,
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

/// Options of everything that serves. Each flag with a variable is also a key of the settings file.
#[derive(Clone, Debug, Args)]
pub(crate) struct ServerArgs {
    /// Address of S3 and the other APIs of AWS.
    ///
    /// See docs/operate/address.md. Port 0 picks a free port, as for every listener.
    #[arg(
        long,
        value_name = "ADDR:PORT",
        env = "UNDERCROFT_S3_LISTEN",
        default_value = "127.0.0.1:9000",
        value_parser = listen_address
    )]
    pub(crate) s3_listen: SocketAddr,
    /// Address for JSON documents.
    ///
    /// This documents endpoint serves DynamoDB too. [default: 127.0.0.1:8000, if free]
    #[arg(long, value_name = "ADDR:PORT", env = "UNDERCROFT_TABLES_LISTEN", value_parser = listen_address)]
    pub(crate) tables_listen: Option<SocketAddr>,
    /// Address of the admin API.
    ///
    /// Keep it private: its health checks and metrics need no credentials.
    #[arg(
        long,
        value_name = "ADDR:PORT",
        env = "UNDERCROFT_ADMIN_LISTEN",
        default_value = "127.0.0.1:9001",
        value_parser = listen_address
    )]
    pub(crate) admin_listen: SocketAddr,
    /// The web console.
    #[command(flatten)]
    pub(crate) console: ConsoleArgs,
    /// Region that S3 clients must sign for. [default: the cluster file's, else us-east-1]
    #[arg(long, value_name = "NAME", env = "UNDERCROFT_REGION")]
    pub(crate) region: Option<String>,
    /// Accept S3 requests signed for any region.
    ///
    /// `server` does so unless you set a region.
    #[arg(long, env = "UNDERCROFT_ANY_REGION")]
    pub(crate) any_region: bool,
    /// Behave as AWS or as MinIO where the two differ.
    ///
    /// With minio, new buckets may be public, browsers may use every bucket, and root is an operator for `mc admin`. See
    /// docs/start/from-minio.md.
    #[arg(long, value_name = "NAME", env = "UNDERCROFT_DIALECT", default_value = "aws")]
    pub(crate) dialect: container::Dialect,

    /// Set in MinIO's dialect.
    #[arg(skip)]
    pub(crate) minio: Option<container::MinioSettings>,

    /// Comma-separated buckets to create at each start.
    ///
    /// The tenant of the first access key owns them.
    #[arg(long, value_name = "NAME", env = "UNDERCROFT_BUCKETS")]
    pub(crate) buckets: Vec<BucketList>,
    /// Set-up file to apply before the server is ready.
    ///
    /// A cluster applies each content once. A file that cannot be applied does not stop the server, and health names
    /// the cause. See docs/operate/setup.md.
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_SETUP")]
    pub(crate) setup: Option<PathBuf>,
    /// The root account's key.
    #[command(flatten)]
    pub(crate) keys: KeyArgs,
    /// Whether the command was `server`, which follows MinIO's rules.
    #[arg(skip)]
    pub(crate) is_minio_form: bool,
    /// Domain for virtual-hosted buckets (BUCKET.DOMAIN).
    ///
    /// List all that clients use. A path-style host needs an entry only if it begins with a bucket's name.
    #[arg(
        long = "domain",
        value_name = "DOMAIN",
        env = "UNDERCROFT_DOMAIN",
        value_delimiter = ',',
        default_value = "localhost"
    )]
    pub(crate) domains: Vec<String>,
    /// Static websites.
    #[command(flatten)]
    pub(crate) website: WebsiteArgs,
    /// Refuse presigned URLs and forms with Signature Version 2.
    ///
    /// boto3 and aws-cli 1 create them by default.
    #[arg(long, env = "UNDERCROFT_REFUSE_SIGNATURE_V2")]
    pub(crate) refuse_signature_v2: bool,
    /// Accept Signature Version 2 in the Authorization header.
    ///
    /// It protects neither the body nor most parameters.
    #[arg(long, env = "UNDERCROFT_SIGNATURE_V2_HEADERS")]
    pub(crate) signature_v2_headers: bool,
    /// File of access keys.
    ///
    /// A new cluster creates the default file with a random key, unless you set --access-key-id. [default:
    /// credentials.json in --dir or the metadata directory, copied to each drive]
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_CREDENTIALS")]
    pub(crate) credentials: Option<PathBuf>,
    /// File of the keys that encrypt objects, tables and secrets.
    ///
    /// Losing it loses all data. The first start creates it, and other machines receive it. [default: keyring.json in
    /// the metadata directory and on each drive, until shares replace it]
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_KEYRING")]
    pub(crate) keyring: Option<PathBuf>,
    /// Named keys and Vault.
    #[command(flatten)]
    pub(crate) kms: KmsArgs,
    /// Store the provisioned capacity of tables, but do not enforce it.
    ///
    /// Without it, a provisioned table throttles requests as on AWS. The maximum of an on-demand table always holds. Set it
    /// on every machine that serves clients.
    #[arg(long, env = "UNDERCROFT_IGNORE_PROVISIONED_CAPACITY")]
    pub(crate) ignore_provisioned_capacity: bool,
    /// Service name in the resource ids of tables.
    ///
    /// An id has the form rid:SERVICE:tenant:region:table:name.
    #[arg(long, value_name = "NAME", env = "UNDERCROFT_RID_SERVICE", default_value = "undercroft")]
    pub(crate) rid_service: String,
    /// Token for the admin API. [default: generated, in admin.token in the metadata directory]
    #[arg(
        long,
        value_name = "TOKEN",
        env = "UNDERCROFT_ADMIN_TOKEN",
        hide_env_values = true,
        value_parser = secret
    )]
    pub(crate) admin_token: Option<Secret>,
    /// Let remote callers pause, resume and run workers without the admin token. [default: true only for stores created
    /// with format 1 or 2]
    #[arg(long, value_name = "BOOL", env = "UNDERCROFT_STEER_WITHOUT_TOKEN", value_parser = clap::builder::BoolishValueParser::new())]
    pub(crate) steer_without_token: Option<bool>,
    /// Close idle S3, website, table and console connections after this time.
    ///
    /// Keep it above your proxy's idle timeout.
    #[arg(long, value_name = "TIME", env = "UNDERCROFT_IDLE_TIMEOUT", default_value = "60s", value_parser = idle_time)]
    pub(crate) idle_timeout: Duration,
    /// Number of metadata replicas, each on its own drive: 1, 3 or 5. [default: the most that the drives allow]
    #[arg(long, value_name = "N", env = "UNDERCROFT_METADATA_REPLICAS")]
    pub(crate) metadata_replicas: Option<usize>,
    /// Keep metadata in PostgreSQL, MongoDB or etcd.
    ///
    /// Use postgres://USER:PASSWORD@HOST/DATABASE, mongodb://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE or etcd://HOST:PORT,HOST:PORT/PREFIX.
    #[arg(
        long,
        value_name = "URL",
        env = "UNDERCROFT_METADATA",
        hide_env_values = true,
        conflicts_with = "metadata_replicas",
        value_parser = secret
    )]
    pub(crate) metadata: Option<Secret>,
    /// Scheduled backups.
    #[command(flatten)]
    pub(crate) backups: crate::backups::BackupArgs,
    /// Time in which the scrub verifies all stored data once.
    ///
    /// With 0 it runs as fast as client traffic allows.
    #[arg(
        long,
        value_name = "TIME",
        env = "UNDERCROFT_SCRUB_PASS",
        default_value = "14d",
        value_parser = long_time
    )]
    pub(crate) scrub_pass: Duration,
    /// Rebuild the data of an offline drive or machine after this time.
    ///
    /// Use the same value on every machine.
    #[arg(
        long,
        value_name = "TIME",
        env = "UNDERCROFT_REPAIR_AFTER",
        default_value = "10m",
        value_parser = long_time
    )]
    pub(crate) repair_after: Duration,
    /// Least share of the time for background work, 1% to 100%.
    ///
    /// It also gets the time that clients leave idle. Raise it to finish a repair sooner, or lower it to favour clients.
    #[arg(
        long,
        value_name = "PERCENT",
        env = "UNDERCROFT_BACKGROUND_SHARE",
        default_value = "20%",
        value_parser = background_share
    )]
    pub(crate) background_share: f64,
    /// Space to keep free on each drive, such as 5% or 20GiB.
    ///
    /// At this threshold a drive takes no new data. 256 MiB always stay free for deletes.
    #[arg(
        long,
        value_name = "PERCENT|SIZE",
        env = "UNDERCROFT_KEEP_FREE",
        default_value = "5%",
        value_parser = KeepFree::parse
    )]
    pub(crate) keep_free: KeepFree,
    /// Kind of this machine's disks: auto, hdd or ssd.
    ///
    /// A hard disk gets at most four reads at a time. `auto` asks the kernel, which takes most virtual disks for hard disks.
    #[arg(long, value_name = "KIND", env = "UNDERCROFT_DRIVE_KIND", default_value = "auto")]
    pub(crate) drive_kind: DriveKind,
    /// Memory budget for caches, buffers and connections, at least 256MB.
    ///
    /// If you set it, metadata caches get up to 45 % of it; otherwise a tenth, on a large machine. [default: the
    /// cgroup's limit, else the machine's memory]
    #[arg(long, value_name = "SIZE", env = "UNDERCROFT_MEMORY")]
    pub(crate) memory: Option<ByteSize>,
    /// Memory for objects that are read repeatedly; 0 turns the cache off.
    ///
    /// It is part of --memory, and gets at most what requests and metadata leave. [default: a tenth of --memory, at most
    /// 1GiB]
    #[arg(long, value_name = "SIZE", env = "UNDERCROFT_OBJECT_CACHE")]
    pub(crate) object_cache: Option<ByteSize>,
    /// Most changes that a bucket keeps for its events and replication.
    ///
    /// Each takes about 150 bytes of metadata, and its key. Beyond the limit the oldest are dropped: their events are
    /// lost, and replication resyncs.
    #[arg(long, value_name = "N", env = "UNDERCROFT_FEED_LIMIT", default_value_t = 2_000_000, value_parser = clap::value_parser!(u64).range(100..))]
    pub(crate) feed_limit: u64,
    /// Most bytes of messages in one queue.
    ///
    /// All queues of a tenant hold four times as much. Each replica of the metadata stores them. [default: 1GiB; with etcd,
    /// 64MiB]
    #[arg(long, value_name = "SIZE", env = "UNDERCROFT_QUEUE_LIMIT")]
    pub(crate) queue_limit: Option<ByteSize>,
    /// Pause between two comparisons of a bucket with its replicas; 0s turns them off.
    #[arg(long, value_name = "TIME", env = "UNDERCROFT_COMPARE_REPLICAS", default_value = "1d", value_parser = long_time)]
    pub(crate) compare_replicas: Duration,
    /// Shrink the windows, pages and pauses of events and replication, to test them.
    #[arg(long, hide = true)]
    pub(crate) small_feeds: bool,
    /// Shrink the segments of drives, and the logs and tables of metadata replicas, to test their limits.
    #[arg(long, hide = true)]
    pub(crate) small_limits: bool,
    /// Act as a release with this format, to test upgrades.
    #[arg(long, value_name = "N", hide = true, default_value_t = membership::version::SPEAKS)]
    pub(crate) speaks: u32,
    /// Shorten the hour of usage, to test its history.
    #[arg(long, value_name = "TIME", hide = true, value_parser = day_length)]
    pub(crate) usage_hour: Option<Duration>,
    /// Options for traces and the slow log.
    #[command(flatten)]
    pub(crate) traces: TraceArgs,
    /// Options of the log.
    #[command(flatten)]
    pub(crate) log: LogArgs,
    /// The audit log and the access logs of buckets.
    #[command(flatten)]
    pub(crate) audit: AuditArgs,
    /// The directory for AssumeRoleWithLDAPIdentity.
    #[command(flatten)]
    pub(crate) ldap: federation::LdapOptions,
    /// The OIDC provider of the console.
    #[command(flatten)]
    pub(crate) sign_on: federation::SignOnOptions,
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

impl ServerArgs {
    pub(crate) fn store_options(&self) -> StoreOptions {
        StoreOptions { drive_kind: self.drive_kind, ..self.keep_free.options() }
    }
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
        let ByteSize(bytes) = text.parse().map_err(|cause| format!("{cause}; {WRONG}"))?;
        // A bare 5 could mean 5% or 5GiB.
        let has_unit = text.contains(char::is_alphabetic);
        (has_unit || bytes == 0 || bytes >= 1 << 20)
            .then_some(Self::Bytes(bytes))
            .ok_or_else(|| format!("the unit is missing; {WRONG}"))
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

/// Gives a fraction, 0.01 to 1. The sign is required, because a bare 1 could mean either end of the range.
fn background_share(text: &str) -> Result<f64, String> {
    let percent = text.strip_suffix('%').and_then(|number| number.parse::<u8>().ok());
    let percent = percent.filter(|percent| (1..=100).contains(percent));
    let percent = percent.ok_or("give a whole percentage from 1% to 100%, such as 50%")?;
    Ok(f64::from(percent) / 100.0)
}

fn idle_time(text: &str) -> Result<Duration, String> {
    let idle = Some(time(text)?).filter(|idle| (1..=3600).contains(&idle.as_secs()));
    idle.ok_or_else(|| "give a time from 1s to 1h".to_owned())
}

/// Parses the flags of one command.
#[cfg(test)]
pub(super) fn parse<'a, A: Args>(
    flags: impl IntoIterator<Item = &'a str>,
) -> Result<A, clap::Error> {
    let command = A::augment_args(clap::Command::new("undercroft").no_binary_name(true));
    A::from_arg_matches(&command.try_get_matches_from(flags)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_stays_free() {
        let parse = |text| KeepFree::parse(text).ok();
        assert_eq!(parse("5%"), Some(KeepFree::Percent(5.0)));
        assert_eq!(parse("0.5%"), Some(KeepFree::Percent(0.5)));
        assert_eq!(parse("1.5GiB"), Some(KeepFree::Bytes(3 << 29)));
        for text in ["20GB", "20 gb", "20000000000"] {
            assert_eq!(parse(text), Some(KeepFree::Bytes(20_000_000_000)), "{text}");
        }
        for wrong in ["", "5", "100%", "-1%", "1,5GB", "1e3MiB", "NaN%", "GiB", " 5%", "inf%"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
        let options = KeepFree::Percent(5.0).options();
        let usual = StoreOptions::default().high_watermark;
        assert!((options.high_watermark - usual).abs() < 1e-9, "{options:?}");
        assert_eq!(KeepFree::Bytes(1).options().min_free_bytes, 256 << 20);
        assert_eq!(KeepFree::Bytes(1 << 40).options().min_free_bytes, 1 << 40);
    }
}
