//! From a parsed command line to what a server needs to know.

mod args;
mod command;
mod keys;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::bail;
use api_admin::MetricsHandle;
use commands::places::{DEV_DIR, absolute, keyring_at};
use erasure::Geometry;
use host::forming::ClusterFounding;
use host::home::HomePaths;
use host::limits::MachineLimits;
use host::memory::MemoryBudget;
use host::metadata::MetadataUrl;
use host::metadata::Wishes;
use host::node::{IntroducedPeer, Named, Reach, everything};
use host::places::Mode;
use host::secrets::{KEYS, KeyPair};
use membership::nodes::Role;
use membership::secret::JoinSecret;
use net::NodeAddress;
use runtime::disk::RealDisk;
use shards::StoreOptions;
use tables::throughput::ProvisionedCapacity;
use tenancy::Secret;
use types::BucketName;

pub(crate) use args::{DevArgs, InitArgs, ServeArgs, ServerArgs};
pub(crate) use command::ConfigCommand;
pub(crate) use commands::machine::{Machine, OfCluster};

use crate::kms::KmsArgs;
use crate::tls::TlsArgs;

/// Our images name their volume in this variable.
const IMAGE_VOLUME: &str = "UNDERCROFT_IMAGE_VOLUME";

/// What a start is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// It serves; where there is no cluster, it makes one.
    Serve,
    /// It serves as the machine of a cluster that it already is: nothing makes a cluster beside the one in the file.
    Member,
    /// It makes a cluster, and ends.
    Make,
}

/// An address to listen at.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    /// Which.
    pub(crate) address: SocketAddr,
    /// Whether somebody asked for it. If not, and somebody else uses it, the start goes on without.
    pub(crate) is_asked: bool,
}

/// A server's configuration, defaults resolved.
pub(crate) struct ServerConfig {
    /// Which command.
    pub(crate) mode: Mode,
    /// What the start is for.
    pub(crate) purpose: Purpose,
    /// The metadata directory.
    pub(crate) meta: PathBuf,
    /// How metadata is to be kept.
    pub(crate) wishes: Wishes,
    /// How other machines reach this one, if that was said for this start.
    pub(crate) reach: Option<Reach>,
    /// See [`ServeArgs::join`].
    pub(crate) join: Vec<NodeAddress>,
    /// See [`ServeArgs::join_secret`].
    pub(crate) join_secret: Option<JoinSecret>,
    /// See [`ServeArgs::join_only`].
    pub(crate) founding: ClusterFounding,
    /// See [`ServeArgs::peer`].
    pub(crate) peers: Vec<IntroducedPeer>,
    /// What people said of this machine.
    pub(crate) named: Named,
    /// How data is cut, if the file says so.
    pub(crate) geometry: Option<Geometry>,
    /// The operators' token, if one was given.
    pub(crate) admin_token: Option<Secret>,
    /// See [`ServerArgs::steer_without_token`].
    pub(crate) steer_without_token: Option<bool>,
    /// See [`ServerArgs::idle_timeout`].
    pub(crate) idle_timeout: Duration,
    /// What has been counted, where something else in this process has begun to.
    pub(crate) metrics: Option<MetricsHandle>,
    /// Whether other machines run in this process.
    pub(crate) shares_process: bool,
    /// File of access keys.
    pub(crate) credentials: PathBuf,
    /// Whether that is one of the operator's own, which is copied nowhere.
    pub(crate) has_own_credentials: bool,
    /// The pair that the settings give.
    pub(crate) pair: Option<KeyPair>,
    /// See [`ServerArgs::s3_listen`]; `None` where another machine of this process has it.
    pub(crate) s3_listen: Option<SocketAddr>,
    /// See [`ServerArgs::tables_listen`]; the same.
    pub(crate) tables_listen: Option<Wanted>,
    /// See [`ServerArgs::admin_listen`]; the same.
    pub(crate) admin_listen: Option<SocketAddr>,
    /// The address of the console, and the public addresses.
    pub(crate) console: crate::web_console::ConsoleArgs,
    /// The ports on which the machines of this process will listen for other machines, as far as the settings name them.
    pub(crate) node_ports: Vec<u16>,
    /// File of the cluster's keyring.
    pub(crate) keyring: PathBuf,
    /// Whether that is one of the operator's own, which is copied nowhere.
    pub(crate) has_own_keyring: bool,
    /// See [`ServerArgs::kms`].
    pub(crate) kms: KmsArgs,
    /// See [`ServerArgs::audit`].
    pub(crate) audit: crate::auditing::AuditArgs,
    /// See [`ServerArgs::ldap`].
    pub(crate) ldap: federation::LdapOptions,
    /// See [`ServerArgs::sign_on`].
    pub(crate) sign_on: federation::SignOnOptions,
    /// See [`ServerArgs::ignore_provisioned_capacity`].
    pub(crate) provisioned_capacity: ProvisionedCapacity,
    /// See [`ServerArgs::rid_service`].
    pub(crate) rid_service: String,
    /// See [`ServerArgs::region`].
    pub(crate) region: String,
    /// See [`ServerArgs::any_region`].
    pub(crate) any_region: bool,
    /// See [`ServerArgs::minio`].
    pub(crate) minio: Option<container::MinioSettings>,
    /// See [`ServerArgs::buckets`].
    pub(crate) buckets: Vec<BucketName>,
    /// See [`ServerArgs::setup`].
    pub(crate) setup: Option<PathBuf>,
    /// See [`ServerArgs::domains`].
    pub(crate) domains: Vec<String>,
    /// The hosts and the port of static websites.
    pub(crate) website: crate::website::WebsiteArgs,
    /// Whether presigned URLs of Signature Version 2 are served.
    pub(crate) signature_version_2: bool,
    /// Whether an `Authorization` header of Signature Version 2 is accepted.
    pub(crate) signature_version_2_headers: bool,
    /// See [`DevArgs::lifecycle_day`].
    pub(crate) lifecycle_day: Option<Duration>,
    /// See [`ServerArgs::usage_hour`].
    pub(crate) usage_hour: Option<Duration>,
    /// See [`ServerArgs::feed_limit`].
    pub(crate) feed_limit: u64,
    /// See [`ServerArgs::queue_limit`].
    pub(crate) queue_limit: Option<types::units::ByteSize>,
    /// The sizes and pauses of events and replication.
    pub(crate) feed_tuning: feed::FeedTuning,
    /// See [`ServerArgs::backups`].
    pub(crate) backups: crate::backups::BackupPlan,
    /// See [`ServerArgs::scrub_pass`].
    pub(crate) scrub_pass: Duration,
    /// See [`ServerArgs::repair_after`].
    pub(crate) repair_after: Duration,
    /// See [`ServerArgs::background_share`]; 0.01 to 1.
    pub(crate) background_share: f64,
    /// See [`ServerArgs::keep_free`] and [`ServerArgs::drive_kind`].
    pub(crate) stores: StoreOptions,
    /// See [`ServerArgs::memory`].
    pub(crate) memory: MemoryBudget,
    /// See [`ServerArgs::object_cache`].
    pub(crate) object_cache: Option<u64>,
    /// See [`crate::traces::TraceArgs::slow_request`].
    pub(crate) slow_request: Duration,
    /// See [`crate::traces::TraceArgs::trusted_proxies`].
    pub(crate) trusted_proxies: front::TrustedProxies,
    /// See [`ServerArgs::tls`].
    pub(crate) tls: TlsArgs,
}

fn feed_tuning(is_small: bool, comparison_pause: Duration) -> feed::FeedTuning {
    let base = if is_small { feed::FeedTuning::SMALL } else { feed::FeedTuning::STANDARD };
    feed::FeedTuning { comparison_pause, ..base }
}

impl ServerConfig {
    /// Of `undercroft dev`.
    ///
    /// # Errors
    /// When the key pair or an image's volume is not usable.
    pub(crate) fn dev(mut args: DevArgs) -> anyhow::Result<Self> {
        if let Some(volume) = std::env::var_os(IMAGE_VOLUME)
            && args.dir == Path::new(DEV_DIR)
        {
            args.dir = container::dev_directory(&args.dir, volume.as_ref())?;
        }
        let meta = args.dir.join("meta");
        let home = args.dir.clone();
        let mode = Mode::Dev { dir: args.dir, nodes: args.nodes };
        Ok(Self { lifecycle_day: args.lifecycle_day, ..Self::new(mode, meta, &home, args.server)? })
    }

    /// Of `undercroft serve`.
    ///
    /// # Errors
    /// When a path cannot be made absolute, or the key pair is not usable.
    pub(crate) fn serve(args: ServeArgs) -> anyhow::Result<Self> {
        let accept_empty =
            args.accept_empty.iter().map(|path| absolute(path)).collect::<anyhow::Result<_>>()?;
        let mut config = Self::of(args.machine.machine()?, accept_empty, args.server)?;
        if !args.join.is_empty() && (config.reach.is_none() || config.named.id.is_some()) {
            bail!(
                "--join needs --node-url, the address at which the other machines reach this one"
            );
        }
        if args.join_only {
            anyhow::ensure!(
                !args.join.is_empty(),
                "--join-only needs --join, the machines of the cluster"
            );
            config.founding = ClusterFounding::Forbidden;
        }
        let secret = args.join_secret.map_or(Ok(None), |text| JoinSecret::parse(text.expose()))?;
        config.join = args.join;
        config.join_secret = secret;
        config.peers = args.peer;
        if args.ephemeral {
            config.make_ephemeral()?;
        }
        Ok(config)
    }

    fn make_ephemeral(&mut self) -> anyhow::Result<()> {
        if self.has_drives() {
            bail!("--ephemeral takes no drives: replace --data with a scratch directory as --meta");
        }
        let can_join = !self.join.is_empty() && self.join_secret.is_some();
        let Some(reach) = self.reach.as_mut().filter(|_| can_join) else {
            bail!("--ephemeral needs --join and --join-secret, because it joins at each start");
        };
        let gateway = [Role::Gateway].into();
        if reach.roles != gateway && reach.roles != everything() {
            bail!("--ephemeral has only the role gateway: remove --role");
        }
        reach.roles = gateway;
        reach.is_ephemeral = true;
        Ok(())
    }

    /// Of `undercroft init`.
    ///
    /// # Errors
    /// As [`Self::serve`].
    pub(crate) fn init(args: InitArgs) -> anyhow::Result<Self> {
        let made = Self::of(args.machine.machine()?, Vec::new(), args.server)?;
        if made.reach.is_none() {
            bail!("say how other machines reach this one: --node-url, or --config with --node");
        }
        let (s3_listen, tables_listen, admin_listen) = (None, None, None);
        Ok(Self { purpose: Purpose::Make, s3_listen, tables_listen, admin_listen, ..made })
    }

    /// Of a machine that serves.
    ///
    /// # Errors
    /// When the key pair or the metadata's URL is not usable.
    pub(crate) fn of(
        machine: Machine,
        accept_empty: Vec<PathBuf>,
        mut server: ServerArgs,
    ) -> anyhow::Result<Self> {
        let Machine { data, meta, reach, id, cluster } = machine;
        let OfCluster { metadata, region, rs } = cluster;
        if server.metadata_replicas.is_none() {
            server.metadata = server.metadata.or(metadata);
        }
        server.region = server.region.or(region);
        if server.is_minio_form {
            container::check_volumes(&data)?;
        }
        let (mode, home) = (Mode::Serve { data, accept_empty }, meta.clone());
        let mut config = Self::new(mode, meta, &home, server)?;
        config.purpose = if id.is_some() { Purpose::Member } else { Purpose::Serve };
        (config.reach, config.named.id) = (reach, id);
        config.geometry = rs.and_then(|rs| Geometry::new(rs.data, rs.parity));
        Ok(config)
    }

    /// Makes this one of the `machines` of a process, which divide the memory budget.
    pub(crate) fn share_process(&mut self, machines: usize) {
        self.shares_process = machines > 1;
        self.memory = self.memory.shared_by(machines);
        self.wishes.memory = self.memory.metadata();
    }

    /// The places of the machine's own files.
    ///
    /// # Errors
    /// When the directory of `dev` cannot be listed.
    pub(crate) fn home_paths(&self) -> anyhow::Result<HomePaths> {
        let mut paths = commands::places::home_paths(&self.mode, &self.meta)?;
        (paths.keyring, paths.has_key_pair) = (Some(self.keyring.clone()), self.pair.is_some());
        paths.operator_files.extend(self.has_own_keyring.then(|| self.keyring.clone()));
        paths.operator_files.extend(self.has_own_credentials.then(|| self.credentials.clone()));
        Ok(paths)
    }

    /// Whether this machine has any.
    pub(crate) fn has_drives(&self) -> bool {
        !matches!(&self.mode, Mode::Serve { data, .. } if data.is_empty())
    }

    fn new(mode: Mode, meta: PathBuf, home: &Path, server: ServerArgs) -> anyhow::Result<Self> {
        let url = server.metadata.as_ref().map(|url| MetadataUrl::parse(url.expose()));
        let (url, keyring) = (url.transpose()?, keyring_at(&mode, &meta));
        let limits = MachineLimits::read(&RealDisk);
        let memory = MemoryBudget::new(server.memory.map(|size| size.0), &limits)?;
        let stores = server.store_options();
        let backups = server.backups.plan(&stores)?;
        let serves_drives = matches!(&mode, Mode::Serve { data, .. } if !data.is_empty());
        Ok(Self {
            mode,
            purpose: Purpose::Serve,
            meta,
            wishes: Wishes {
                replicas: server.metadata_replicas,
                url,
                replace_after: Some(server.repair_after),
                memory: memory.metadata(),
                has_small_limits: server.small_limits,
            },
            reach: None,
            join: Vec::new(),
            join_secret: None,
            founding: ClusterFounding::Allowed,
            peers: Vec::new(),
            named: Named { id: None, speaks: server.speaks },
            geometry: None,
            admin_token: server.admin_token,
            steer_without_token: server.steer_without_token,
            idle_timeout: server.idle_timeout,
            metrics: None,
            shares_process: false,
            has_own_credentials: server.credentials.is_some(),
            credentials: server.credentials.unwrap_or_else(|| home.join(KEYS)),
            pair: server.keys.pair(server.minio.is_some())?,
            minio: server.minio,
            s3_listen: Some(server.s3_listen),
            tables_listen: Some(Wanted {
                address: server.tables_listen.unwrap_or(TABLES),
                is_asked: server.tables_listen.is_some(),
            }),
            admin_listen: Some(server.admin_listen),
            console: server.console,
            node_ports: Vec::new(),
            has_own_keyring: server.keyring.is_some(),
            keyring: server.keyring.unwrap_or(keyring),
            kms: server.kms,
            audit: server.audit,
            ldap: server.ldap,
            sign_on: server.sign_on,
            provisioned_capacity: match server.ignore_provisioned_capacity {
                true => ProvisionedCapacity::Ignored,
                false => ProvisionedCapacity::Enforced,
            },
            rid_service: server.rid_service,
            any_region: server.any_region || (server.is_minio_form && server.region.is_none()),
            buckets: server.buckets.into_iter().flat_map(|list| list.0).collect(),
            setup: server.setup,
            region: server.region.unwrap_or_else(|| REGION.to_owned()),
            website: server.website.checked(&server.domains)?,
            domains: server.domains,
            signature_version_2: !server.refuse_signature_v2,
            signature_version_2_headers: server.signature_v2_headers,
            lifecycle_day: None,
            usage_hour: server.usage_hour,
            feed_limit: server.feed_limit,
            queue_limit: server.queue_limit,
            feed_tuning: feed_tuning(server.small_feeds, server.compare_replicas),
            backups: if serves_drives { backups } else { backups.without_default() },
            scrub_pass: server.scrub_pass,
            repair_after: server.repair_after,
            background_share: server.background_share,
            stores,
            memory,
            object_cache: server.object_cache.map(|size| size.0),
            slow_request: server.traces.slow_request,
            trusted_proxies: server.traces.trusted_proxies.into_iter().collect(),
            tls: server.tls,
        })
    }
}

/// The region of whoever names none: that of AWS's own tools.
const REGION: &str = "us-east-1";

/// Where tables are, if nothing else is said: as the other servers of DynamoDB's API.
const TABLES: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 8000);

#[cfg(test)]
mod tests {
    use super::args::parse;
    use super::*;

    #[test]
    fn presigned_urls_of_version_2_can_be_refused() {
        let serves = |more: &[&str]| {
            let args = parse([&["--data", "/a"], more].concat()).expect("valid flags");
            ServerConfig::serve(args).expect("usable").signature_version_2
        };
        assert!(serves(&[]));
        assert!(!serves(&["--refuse-signature-v2"]));
    }

    #[test]
    fn a_place_is_spelled_in_one_way() {
        let data = |args: &[&str]| {
            let args = parse([&["--data"], args].concat()).expect("valid flags");
            match ServerConfig::serve(args).expect("usable").mode {
                Mode::Serve { data, .. } => data,
                Mode::Dev { .. } => panic!("another mode"),
            }
        };
        let plain = data(&["/mnt/disk"]);
        assert_eq!(plain[0].as_os_str(), "/mnt/disk");
        for other in ["/mnt/disk/", "/mnt//disk", "/mnt/./disk//"] {
            assert_eq!(data(&[other])[0].as_os_str(), plain[0].as_os_str(), "{other}");
        }
    }
}
