//! Starts the workers and listeners that stand on the object engine.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::Context;
use api_admin::AdminFace;
use api_events::EventsFace;
use api_s3::{FeedServices, S3Config, S3Limits, S3Server, WebsiteConfig};
use bucket_logs::{BucketLogs, BucketLogsConfig};
use control::Control;
use control::health::{CensusWorker, SingleStoreCheck, readiness};
use control::one_address::OneAddress;
use control::transport::registry::RegistryEntry;
use control::transport::sockets::ControlSockets;
use front::{OtherServicesFace, TenantTraffic};
use host::cluster::Cluster;
use host::metadata::Whereabouts;
use host::node::{ClusterSync, Sweeps};
use host::places::Mode;
use host::restart::RestartCheck;
use host::secrets::Keys;
use host::secrets::admin_token;
use host::watch::{DriveWatch, LayoutWatch};
use membership::nodes::Role;
use membership::operators::OperatorToken;
use objects::Engine;
use runtime::Workers;
use setup::{ClusterSetup, OperatorFaces};
use tenancy::Credentials;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::description::describe;
use super::greeting::{StartFacts, announce, banner, data_facts, made, say};
use super::health::{health_check, health_source, with_shard_search};
use super::peers::{Offers, events_handle, take_part};
use super::records::prepare_records;
use super::shutdown::until_asked;
use super::site::SiteHandles;
use super::{NO_SIGNALS, Start, VERSION, accepted, dialect, services, site};
use crate::config::{Purpose, ServerConfig};
use crate::identities::Identities;
use crate::listeners::{EarlyListeners, Listeners, ServedFaces};
use crate::signals::Signals;
use crate::tables::{self, Faces};
use crate::{process, running, web_console};

pub(super) async fn serve_engine(
    config: &ServerConfig,
    start: &Start<'_>,
    followed: Option<ClusterSync>,
    mut keys: Keys,
    engine: Engine,
    early: EarlyListeners,
) -> anyhow::Result<()> {
    let Start { cluster, runtime, .. } = *start;
    let workers = Arc::new(Workers::new(runtime.clock.clone()));
    let (secrets, identities) =
        prepare_records(config, start, &mut keys, &engine, &workers).await?;
    let throttle = engine.throttle().clone();
    let (tables, table_workers) = tables::engine(config, cluster, runtime, &secrets, throttle);
    let (is_gateway, obstacle) =
        (start.has_role(Role::Gateway), console_obstacle(config, start).await);
    let listeners = early.bind_rest(config, is_gateway, tables.is_some(), obstacle).await?;
    let whereabouts = Whereabouts::new(cluster.metadata_location(&config.meta));
    let source = health_source(start, &engine, &whereabouts, &workers, &secrets);
    if let Some(store) = cluster.single_store(&config.meta) {
        source.add_check(SingleStoreCheck { store, whereabouts: whereabouts.clone() });
    }
    let sweeps = Sweeps::new(engine.clone(), followed.is_some());
    let restart = Arc::new(RestartCheck::new(cluster, engine.clone(), sweeps.clone()));
    let _checking = restart.clone().check().await;
    let mut census = CensusWorker::new(&source);
    let data = data_facts(config, cluster, &engine, &mut census).await;
    let switch =
        || OneAddress::new(cluster.kv.clone(), runtime.clock.clone(), secrets.writer.clone());
    let one_address = tables.is_some().then(switch);
    let is_one_address = tables::is_one_address(one_address.as_deref(), runtime).await;
    let machine = describe(config, cluster.maker.files().paths(), &listeners)?;
    let facts = StartFacts { data, is_one_address, machine: &machine };
    let banner = banner(config, cluster, &keys, &listeners, &secrets, facts);
    let watch = drive_watch(config, cluster, sweeps.clone());
    let (files, access_keys) = (cluster.maker.files(), secrets.access_keys.clone());
    let token = admin_token::find(config.admin_token.clone(), files, &*runtime.entropy)?;
    let events = events_handle(config, start, &secrets.writer, &secrets.keychain);
    let site_handles = SiteHandles {
        secrets: &secrets,
        gate: &identities.gate,
        engine: &engine,
        tables: tables.clone(),
        events: &events,
        workers: &workers,
        own_url: site::own_url(&listeners),
    };
    let offers = Offers {
        site: site::local_site(start, site_handles)?,
        events,
        table_backups: tables.clone().map(|tables| {
            tables::backups(config, cluster, runtime, tables, &engine, &identities.gate, &secrets)
        }),
        one_address,
        source: source.clone(),
        orders: watch.orders(),
        whereabouts,
        secrets,
        workers: workers.clone(),
        identities: identities.clone(),
        tables: tables.clone(),
        machine,
        first_secret: keys.first.secret.clone(),
    };
    let (control, duties) = take_part(config, start, followed, &engine, &sweeps, offers).await?;
    workers.start(start.metrics.upkeep(control.traffic.clone()));
    if config.purpose == Purpose::Make {
        workers.stop();
        restart.mark_stop();
        say(&made(cluster));
        return Ok(());
    }
    let (mut upkeep, traffic) = services::register(config, start, &control, &source);
    tables.iter().for_each(|tables| tables.set_growth_limit(control.quotas.growth_limit()));
    control.quotas.load().await.context("reading the quotas of tenants")?;
    dialect::start(config, &control, &keys.first).await?;
    upkeep.extend(table_workers);
    let mut greeting = JoinSet::new();
    let upkeep = site::hold_writes(&control, upkeep, &mut greeting).await?;
    let upkeep = if let Some(duties) = duties { duties.share(upkeep) } else { upkeep };
    let upkeep = with_shard_search(upkeep, &control, &source, config.repair_after).await;
    let (control, credentials) = (Arc::new(control), keys.credentials);
    let _counting = accepted::count_loss(&config.mode, cluster, &control).await;
    upkeep.into_iter().for_each(|worker| workers.start(worker));
    workers.start(watch);
    start_layout_watch(&control);
    workers.start(census);
    // Ends with this function.
    let mut following = JoinSet::new();
    following.spawn(async move { access_keys.follow().await });
    following.spawn(control.quotas.clone().follow());
    let setup = Arc::new(cluster_setup(config, start, &identities, &control, tables.clone()));
    control.setup.get_or_init(|| setup.clone());
    source.add_check(setup::ClosedTenantsCheck::new(control.kv.clone()));
    if let Some(file) = &config.setup {
        // The file's changes are writes, too.
        runtime::timeout(&*runtime.clock, site::HOLD_WAIT, greeting.join_next()).await;
        setup::apply_at_start(file.clone(), setup, control.clone(), &source).await;
    }
    let served = Served { control, workers, identities, credentials, tables, token, traffic };
    serve_clients(config, start, served, listeners, &banner).await.map(|()| restart.mark_stop())
}

/// Set-up files get faces of their own, with their own keys and without the clients' rate limits and logs.
fn cluster_setup(
    config: &ServerConfig,
    start: &Start<'_>,
    identities: &Identities,
    control: &Arc<Control>,
    tables: Option<::tables::engine::Engine>,
) -> ClusterSetup {
    let credentials = Credentials::default();
    let (_, stopped) = watch::channel(false);
    let traffic = TenantTraffic::default();
    let public =
        s3_config(config, start, identities, credentials.clone(), control, traffic, &stopped);
    let gate = identities.gate.clone();
    let queues = EventsFace::new(control.events.clone(), gate, credentials.clone(), stopped);
    let mut s3 = S3Config {
        other_faces: vec![Box::new(queues)],
        bucket_logs: None,
        dialect: None,
        domains: Vec::new(),
        website: WebsiteConfig { domains: Vec::new(), listener: None },
        ..public
    };
    if let Some(tables) = tables {
        let dynamodb = tables::dynamodb(config, tables, &s3, control);
        s3.other_faces.push(Box::new(dynamodb));
    }
    ClusterSetup::new(OperatorFaces {
        pipeline: S3Server::new(s3).pipeline(),
        credentials,
        region: config.region.clone(),
        runtime: start.runtime.clone(),
    })
}

/// The handles behind the listeners.
struct Served {
    control: Arc<Control>,
    workers: Arc<Workers>,
    identities: Identities,
    credentials: Credentials,
    tables: Option<::tables::engine::Engine>,
    token: OperatorToken,
    traffic: TenantTraffic,
}

/// Answers clients and operators until a signal arrives or a peer fences this process.
async fn serve_clients(
    config: &ServerConfig,
    start: &Start<'_>,
    Served { control, workers, identities, credentials, tables, token, traffic }: Served,
    listeners: Listeners,
    banner: &str,
) -> anyhow::Result<()> {
    let (engine, usage) = (control.engine.clone(), control.usage.clone());
    let patterns = control.patterns.clone();
    let (stop, stopped) = watch::channel(false);
    let mut s3_config =
        s3_config(config, start, &identities, credentials, &control, traffic, &stopped);
    let of_tables =
        tables.map(|tables| Faces::new(config, tables, &s3_config, &control, token.clone()));
    let tables_port = listeners.tables_address().ok().map(|address| address.port());
    let dynamodb = tables::face_for_s3_address(config, of_tables.as_ref(), tables_port, &control);
    s3_config.other_faces.push(Box::new(dynamodb));
    s3_config.other_faces.push(site::face(config, &control, &s3_config.credentials));
    // This face comes last: it takes what the others have left.
    s3_config.other_faces.push(Box::new(OtherServicesFace::new(config.domains.clone())));
    let face = AdminFace {
        health: control.health.clone(),
        workers: workers.clone(),
        metrics: start.metrics.clone(),
        usage: Some(usage.clone()),
        executor: control.clone(),
        token,
        steers_without_token: steers_without_token(config, start.cluster).await,
        console: None,
        version: VERSION,
    };
    let mut registered = serve_commands(config, control.clone(), &listeners, stopped.clone()).await;
    let following = running::follow_drives(registered.as_mut(), control.clone());
    let faces = ServedFaces { s3: s3_config, tables: of_tables, admin: face, control };
    let (clients, admin) = listeners.serve(config, faces, &stopped);
    let signals = Signals::listen().context(NO_SIGNALS)?;
    start.guard.inspect(|guard| guard.abort());
    start.has_served.store(true, Ordering::Relaxed);
    announce(config, start.service, banner);
    let served = tokio::select! {
        served = until_asked(signals, engine.fenced(), clients, admin, stop, start) => served,
        never = following => match never {},
    };
    workers.stop();
    start.farewell.begin();
    tokio::join!(usage.finish(), patterns.finish());
    served
}

/// Registers the server and opens its control sockets. The drives of `dev` share a disk, so they need none.
fn serve_commands(
    config: &ServerConfig,
    control: Arc<Control>,
    listeners: &Listeners,
    stopped: watch::Receiver<bool>,
) -> impl Future<Output = Option<RegistryEntry>> + use<> {
    let files = control.drives.files().clone();
    let registered = running::register(&control.machine, listeners);
    let in_registry = registered.as_ref().map(RegistryEntry::socket_dir);
    let is_dev = matches!(config.mode, Mode::Dev { .. });
    let directories = move || -> Vec<PathBuf> {
        let own =
            files.directories().into_iter().filter(|dir| !is_dev || *dir == files.paths().home);
        own.chain(in_registry.clone()).collect()
    };
    async move {
        ControlSockets::start(control, directories, stopped).await;
        registered
    }
}

/// A store of an earlier release keeps that release's behaviour, because its operator's scripts may rely on it.
async fn steers_without_token(config: &ServerConfig, cluster: &Cluster) -> bool {
    let is_open = match config.steer_without_token {
        Some(is_open) => is_open,
        None => is_of_earlier_release(cluster).await,
    };
    if is_open && config.admin_listen.is_some() {
        tracing::warn!(
            "any client of the admin listener can pause repair: give your scripts the operators' token, then set \
             --steer-without-token=false"
        );
    }
    is_open
}

async fn is_of_earlier_release(cluster: &Cluster) -> bool {
    matches!(membership::version::began_with(&*cluster.kv).await, Ok(None))
}

/// A reason why the console leaves its default port alone, though it may be free now.
async fn console_obstacle(config: &ServerConfig, start: &Start<'_>) -> Option<&'static str> {
    let own = start.node.map(|node| node.reach().listen().port());
    let acme = config.tls.acme_http_listen.map(|address| address.port());
    if config
        .node_ports
        .iter()
        .chain(&own)
        .chain(&acme)
        .any(|port| *port == web_console::DEFAULT_PORT)
    {
        return Some("another listener of this process has that port");
    }
    // A second server on a host often has the ports 9002 and 9003, and must still start after an upgrade of the first.
    let is_older = is_of_earlier_release(start.cluster).await;
    is_older
        .then_some("this store is older than the console, so another server may expect that port")
}

fn drive_watch(config: &ServerConfig, cluster: &Cluster, sweeps: Sweeps) -> DriveWatch {
    let is_dev = matches!(config.mode, Mode::Dev { .. });
    DriveWatch::new(cluster, is_dev, &config.meta, move || sweeps.ask())
}

fn start_layout_watch(control: &Control) {
    if control.membership.is_none() {
        control.workers.start(LayoutWatch {
            kv: control.kv.clone(),
            engine: control.engine.clone(),
            drives: control.drives.clone(),
        });
    }
}

fn s3_config(
    config: &ServerConfig,
    start: &Start<'_>,
    identities: &Identities,
    credentials: Credentials,
    control: &Arc<Control>,
    traffic: TenantTraffic,
    stopped: &watch::Receiver<bool>,
) -> S3Config {
    let (engine, health) = (control.engine.clone(), control.health.clone());
    let Start { runtime, .. } = *start;
    let bucket_logs = BucketLogs::new(BucketLogsConfig {
        engine: engine.clone(),
        gate: identities.gate.clone(),
        runtime: runtime.clone(),
        region: config.region.clone(),
        interval: config.audit.bucket_log_interval,
    });
    let usage_face = api_usage::UsageFace::new(api_usage::UsageFaceConfig {
        costs: costs::CostReader::new(control.kv.clone(), control.usage.clone()),
        patterns: control.patterns.clone(),
        usage: control.usage.clone(),
        gate: identities.gate.clone(),
        credentials: credentials.clone(),
        clock: runtime.clock.clone(),
    });
    let (events, stopped) = (control.events.clone(), stopped.clone());
    let queues = EventsFace::new(
        events.clone(),
        identities.gate.clone(),
        credentials.clone(),
        stopped.clone(),
    );
    S3Config {
        feeds: Some(FeedServices { events, replication: control.replication(), stopped }),
        bucket_logs: Some(bucket_logs),
        functions: Some(control.functions.clone()),
        inventories: Some(control.inventories()),
        traffic: Arc::new(traffic),
        other_faces: vec![
            Box::new(queues),
            identities.face(config, runtime, &credentials),
            Box::new(usage_face),
            dialect::admin_face(config, control, &credentials),
        ],
        engine,
        gate: identities.gate.clone(),
        credentials,
        region: config.region.clone(),
        any_region: config.any_region,
        dialect: config.minio.as_ref().map(|minio| minio.s3.clone()),
        domains: config.domains.clone(),
        signature_version_2: config.signature_version_2,
        signature_version_2_headers: config.signature_version_2_headers,
        health: health_check(health.clone(), |report| readiness(report).takes_writes),
        may_stop: health_check(health, |report| report.reasons_not_to_stop(None).is_empty()),
        trusted_proxies: config.trusted_proxies.clone(),
        runtime: runtime.clone(),
        website: WebsiteConfig { domains: config.website.website_domain.clone(), listener: None },
        limits: S3Limits {
            max_connections: process::connections_max(&config.memory),
            xml_memory_bytes: config.memory.listing_bytes(),
            page_memory_bytes: config.memory.listing_bytes(),
            query_memory_bytes: config.memory.query_bytes(),
            header_timeout: config.idle_timeout,
            slow_request: config.slow_request,
            ..S3Limits::default()
        },
    }
}
