//! `dev` and `serve`: builds the graph of handles, serves, and takes it down again in order.

use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use api_admin::{AdminFace, MetricsHandle};
use api_s3::{HealthCheck, S3Config, S3Limits, WebsiteConfig};
use bucket_logs::{BucketLogs, BucketLogsConfig};
use control::health::{HealthSource, ServerHealth, readiness};
use control::metadata::CHANGES_WAIT;
use control::socket::ControlSocket;
use control::{Control, Membership, MetadataStore};
use erasure::Geometry;
use host::clock::{self, ClockCheck};
use host::cluster::{CLOSE_DEADLINE, Cluster, Opener};
use host::forming::ClusterForming;
use host::keyring::{Alone, KeyringRotation, OtherMachines, Secrets};
use host::latest::Latest;
use host::metadata::{MARKER, Store, Whereabouts, replica_dir, single_dir};
use host::node::{ClusterSync, Sweeps, SyncWorker};
use host::node::{
    DeadSessionReaper, Node, NodeFiles, Others, Part, StatusServer, UpkeepLease, shared,
};
use host::places::{META_INSIDE, Mode};
use host::secrets::admin_token;
use host::secrets::{self, KeyOrigin, KeyPlaces, Keys};
use host::watch::{DriveOrders, DriveWatch};
use kv::Kv as _;
use kv::lease::{BatchIds, Lease};
use kv::transfer::Switch;
use membership::Records;
use membership::nodes::{self, Role};
use net::{Routes, ShardTransport};
use objects::{Engine, EngineConfig, UpkeepOptions};
use otlp::Exporter;
use runtime::disk::{Disk, RealDisk};
use runtime::{ProvenClock, Runtime, Throttle, Worker, Workers};
use systemd::ServiceNotifier;
use tenancy::Credentials;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinError, JoinHandle, JoinSet};
use types::{BatchId, SessionId};

use crate::auditing::Auditing;
use crate::banner::Banner;
use crate::config::{Purpose, ServerConfig};
use crate::identities::Identities;
use crate::listeners::{EarlyListeners, Listeners, until};
use crate::signals::{self, Signals};
use crate::tables::{self, Faces};
use crate::traces::export;
use crate::{buckets, process, running};

/// Part of the time that background work may take while clients are served.
const BACKGROUND_SHARE: f64 = 0.2;

const STILL_SINGLE: &str = "the metadata is still in a single store, which other machines cannot use: its move to \
     replicas failed, as the log says, and the next start tries again";

/// How long the node that looks after the cluster's data may be silent before another one does.
const UPKEEP_TERM: Duration = Duration::from_secs(10);

const NO_SIGNALS: &str = "signals cannot be received";

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Serves until a signal asks to end; or makes a cluster, and ends. `traces` sends what is told of requests.
///
/// # Errors
/// When it may not or cannot start; the message is for a person.
pub(crate) async fn run(
    mut config: ServerConfig,
    traces: Option<Exporter>,
    service: ServiceNotifier,
) -> anyhow::Result<()> {
    process::prepare();
    let guard = signals::guard_start(config.shares_process).context(NO_SIGNALS)?;
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let clock = clock::open(&*disk, &config.meta);
    let runtime = Runtime { clock: clock.clone(), ..Runtime::real() };
    // The recorder comes first: a listener's pipeline keeps handles of its metrics.
    let metrics = config.metrics.take().map_or_else(|| MetricsHandle::install(VERSION), Ok)?;
    process::report_memory(&config.memory);
    let auditing = Auditing::start(&config.audit, &disk, &runtime)?;
    let early = EarlyListeners::bind(&config, disk.clone(), &runtime, auditing.sink()).await?;
    form_cluster(&config, &disk, &runtime).await?;
    let home = NodeFiles::new(disk.clone(), &config.meta);
    let node = Node::open(home, config.reach.take(), config.named, runtime.clone()).await?;
    check_identity(&config, node.as_deref())?;
    early.check_ports(
        &config,
        node.as_ref().is_none_or(|node| node.roles().contains(&Role::Gateway)),
    )?;
    let opener = Opener {
        mode: &config.mode,
        meta: &config.meta,
        wishes: &config.wishes,
        runtime: runtime.clone(),
        disk: disk.clone(),
        node: node.clone(),
        stores: config.keep_free.options(),
        speaks: config.named.speaks,
    };
    // Before it is written anew.
    let marker = config.meta.join(MARKER);
    let is_marked = disk.exists(&marker);
    let is_marked = is_marked.with_context(|| format!("cannot look for {}", marker.display()))?;
    service.status("Starting: opening the drives and the metadata");
    let mut cluster = opener.open().await?;
    let first = cluster.kv.clone();
    let front = Switch::new(first.clone(), runtime.clock.clone(), CHANGES_WAIT);
    cluster.kv = front.clone();
    report_open(&cluster);
    let start = Start {
        cluster: &cluster,
        front: &front,
        runtime: &runtime,
        clock: &clock,
        node: node.as_ref(),
        metrics: &metrics,
        service: &service,
        guard: guard.as_ref(),
        auditing: &auditing,
    };
    let traces = traces.map(|traces| export(traces, &cluster));
    let served = serve(&mut config, &start, &*disk, is_marked, early).await;
    auditing.close().await;
    if let Some(traces) = traces {
        traces.finish().await;
    }
    if let Some(node) = &node {
        node.end().await;
    }
    let closed = cluster.close().await;
    if !Arc::ptr_eq(&front.store(), &first) {
        // Moved while it ran: the cluster has closed where it was.
        front.close(CLOSE_DEADLINE).await.context("closing the metadata store")?;
    }
    served.and(closed)
}

fn report_open(cluster: &Cluster) {
    let (drives, missing) = (cluster.layout.drives.len(), cluster.missing());
    tracing::info!(cluster = %cluster.record.id, new = cluster.is_new, drives, missing, "cluster open");
    let notes = cluster.notes.iter().chain(&cluster.shared_disks);
    notes.for_each(|note| tracing::warn!("{note}"));
}

/// With `--join`, waits until this machine is a node or may found the cluster. The admin listener answers `/livez` meanwhile.
async fn form_cluster(
    config: &ServerConfig,
    disk: &Arc<dyn Disk>,
    runtime: &Runtime,
) -> anyhow::Result<()> {
    let (Mode::Serve { data, .. }, Some(reach)) = (&config.mode, &config.reach) else {
        return Ok(());
    };
    let (urls, secret) = (&config.join, config.join_secret.as_ref());
    ClusterForming { urls, secret, reach, data, meta: &config.meta, disk, runtime }.run().await
}

/// Refuses a start as another machine than this is, and one that would make a cluster beside the one that it is to belong to.
fn check_identity(config: &ServerConfig, node: Option<&Node>) -> anyhow::Result<()> {
    let (known, named) = (node.and_then(Node::id), config.named.id);
    let meta = config.meta.display();
    match (known, named) {
        (Some(known), Some(named)) if known != named => {
            bail!("{meta} says that this machine is node {known}, and not {named}")
        }
        (None, Some(named)) if config.purpose == Purpose::Member => bail!(
            "machine {named} belongs to no cluster yet: {meta} does not say so. Make the cluster with undercroft init on \
             its first machine; on each other one, undercroft join with a token of it (undercroft token create)",
            named = named.get()
        ),
        (None, _) if !config.has_drives() => bail!(
            "there is no --data, and {meta} does not say that this machine belongs to a cluster: only one that has \
             joined can do without drives (undercroft join)"
        ),
        _ => Ok(()),
    }
}

/// What a start has opened.
#[derive(Clone, Copy)]
struct Start<'a> {
    cluster: &'a Cluster,
    /// Its records, so that the store behind them can be exchanged.
    front: &'a Arc<Switch>,
    runtime: &'a Runtime,
    /// The clock of `runtime`, which can be confirmed.
    clock: &'a Arc<ProvenClock>,
    /// This machine, where it is one of several.
    node: Option<&'a Arc<Node>>,
    metrics: &'a MetricsHandle,
    service: &'a ServiceNotifier,
    /// See [`signals::guard_start`].
    guard: Option<&'a AbortHandle>,
    auditing: &'a Auditing,
}

impl Start<'_> {
    /// Whether this machine is for that. One that is alone is for everything.
    fn has_role(&self, role: Role) -> bool {
        self.node.is_none_or(|node| node.roles().contains(&role))
    }

    fn health_source(
        &self,
        engine: &Engine,
        whereabouts: &Whereabouts,
        workers: &Arc<Workers>,
        secrets: &Secrets,
    ) -> Arc<dyn HealthSource> {
        let (engine, whereabouts, workers) = (engine.clone(), whereabouts.clone(), workers.clone());
        let keyring = secrets.files.clone();
        Arc::new(ServerHealth::new(self.cluster, engine, whereabouts, workers, self.node, keyring))
    }
}

async fn serve(
    config: &mut ServerConfig,
    start: &Start<'_>,
    disk: &dyn Disk,
    is_marked: bool,
    early: EarlyListeners,
) -> anyhow::Result<()> {
    let Start { cluster, runtime, .. } = *start;
    let entropy = &*runtime.entropy;
    let root = cluster.root_account();
    let used = tenancy::account::any(&*cluster.kv).await.context("the accounts cannot be read")?;
    let places = KeyPlaces {
        path: &config.credentials,
        copies: if config.has_own_credentials {
            Vec::new()
        } else {
            copies(cluster, secrets::COPY)
        },
        is_unused: !used,
        is_lost: used && !is_marked,
    };
    let keys = secrets::load(&places, config.pair.take(), root, entropy, disk)?;
    let followed = followed(config, start).await?;
    clock_check(config, start).compare_at_first_start().await;
    let carrier: Arc<dyn ShardTransport> = match &followed {
        Some(followed) => followed.routes.clone(),
        None => cluster.carrier.clone(),
    };
    let engine = start_engine(config, cluster, runtime, carrier).await?;
    let served = serve_engine(config, start, followed, keys, engine.clone(), early).await;
    engine.stop().await;
    served
}

/// What this machine follows of the others, with the way to their drives.
async fn followed(config: &ServerConfig, start: &Start<'_>) -> anyhow::Result<Option<ClusterSync>> {
    let Start { cluster, node: Some(node), runtime, .. } = *start else { return Ok(None) };
    let id = cluster.node.context("this machine has no drive")?;
    if let Some(named) = config.named.id.filter(|named| *named != id) {
        bail!(
            "the drives of this machine belong to node {id}: it cannot be machine {}",
            named.get()
        );
    }
    let followed = ClusterSync {
        node: node.clone(),
        id,
        cluster: cluster.record.id.parse().context("the cluster's id is damaged")?,
        routes: Arc::new(Routes::new(cluster.carrier.clone())),
        keeper: cluster.keeper.clone(),
        replicas: config.wishes.replicas,
        geometry: config.geometry,
    };
    // Nothing is written by this.
    let writer: BatchIds = Arc::new(|| BatchId { session: SessionId::new(0), sequence: 0 });
    let records = Records::new(cluster.kv.clone(), runtime.clone(), writer);
    let nodes = nodes::list(&records).await.context("the nodes of the cluster cannot be read")?;
    followed.route(&cluster.layout, &nodes);
    Ok(Some(followed))
}

/// Where copies of a file of secrets are: on each drive that is here.
fn copies(cluster: &Cluster, name: &str) -> Vec<PathBuf> {
    let open = cluster.carrier.drives();
    let paths = open.into_iter().filter_map(|drive| cluster.places.get(drive).path);
    paths.map(|path| path.join(META_INSIDE).join(name)).collect()
}

async fn start_engine(
    config: &ServerConfig,
    cluster: &Cluster,
    runtime: &Runtime,
    carrier: Arc<dyn ShardTransport>,
) -> anyhow::Result<Engine> {
    let command = match config.mode {
        Mode::Dev { .. } => "dev",
        Mode::Serve { .. } => "serve",
    };
    let engine = EngineConfig {
        kv: cluster.kv.clone(),
        carrier,
        layout: cluster.layout.clone(),
        geometry: cluster.geometry,
        runtime: runtime.clone(),
        region: config.region.clone(),
        label: cluster
            .owner()
            .label(&format!("undercroft {command}, process {}", std::process::id())),
        memory_budget_bytes: config.memory.body_bytes(),
        throttle: Arc::new(Throttle::new(runtime.clock.clone(), BACKGROUND_SHARE)),
        keys: config.kms.sources()?,
        upkeep: UpkeepOptions {
            scrub_pass: config.scrub_pass,
            out_after: config.repair_after,
            day: config.lifecycle_day.unwrap_or(UpkeepOptions::default().day),
        },
    };
    Engine::start(engine).await.context("the object engine does not start")
}

async fn serve_engine(
    config: &ServerConfig,
    start: &Start<'_>,
    followed: Option<ClusterSync>,
    keys: Keys,
    engine: Engine,
    early: EarlyListeners,
) -> anyhow::Result<()> {
    let Start { cluster, runtime, .. } = *start;
    let (secrets, identities) = prepare_records(config, start, &keys, &engine).await?;
    let (metrics, throttle) = (start.metrics.clone(), engine.throttle().clone());
    let (tables, table_workers) = tables::engine(cluster, runtime, &secrets, throttle);
    let listeners =
        early.bind_rest(config, start.has_role(Role::Gateway), tables.is_some()).await?;
    let workers = Arc::new(Workers::new(runtime.clock.clone()));
    let whereabouts = Whereabouts::new(cluster.metadata_location(&config.meta));
    let source = start.health_source(&engine, &whereabouts, &workers, &secrets);
    let geometry = geometry_of_new(config, &engine).await;
    let banner = banner(config, cluster, &keys, &listeners, (&engine, geometry), &secrets);
    let sweeps = Sweeps::new(engine.clone());
    workers.start(metrics.upkeep());
    let watch = drive_watch(config, cluster, sweeps.clone());
    let given = (config.admin_token.clone(), &*config.meta);
    let token = admin_token::find(given.0, given.1, &**cluster.maker.disk(), &*runtime.entropy)?;
    let access_keys = secrets.access_keys.clone();
    let offers = Offers {
        source: source.clone(),
        orders: watch.orders(),
        whereabouts,
        secrets,
        workers: workers.clone(),
        table_workers,
        identities: identities.clone(),
    };
    let (control, upkeep) = take_part(config, start, followed, &engine, &sweeps, offers).await?;
    if config.purpose == Purpose::Make {
        say(&made(cluster));
        return Ok(());
    }
    upkeep.into_iter().for_each(|worker| workers.start(worker));
    workers.start(watch);
    let control = Arc::new(control);
    // Ends with this function.
    let mut following = JoinSet::new();
    following.spawn(async move { access_keys.follow().await });
    let (stop, stopped) = watch::channel(false);
    let health = health_check(source.clone());
    let s3_config = s3_config(config, start, &identities, keys.credentials, engine.clone(), health);
    let of_tables = tables
        .map(|tables| Faces::new(config, tables, &s3_config, control.tenants(), token.clone()));
    let face = AdminFace {
        health: source,
        workers: workers.clone(),
        metrics,
        executor: control.clone(),
        token,
        version: VERSION,
    };
    let _registered = running::register(&config.meta, &listeners);
    let (clients, admin) = listeners.serve(s3_config, of_tables, face, &workers, &stopped);
    serve_control_socket(config, control, stopped);
    let signals = Signals::listen().context(NO_SIGNALS)?;
    start.guard.inspect(|guard| guard.abort());
    announce(config, start.service, &banner);
    let served = until_asked(signals, engine.fenced(), clients, admin, stop, start).await;
    workers.stop();
    served
}

fn serve_control_socket(
    config: &ServerConfig,
    control: Arc<Control>,
    stopped: watch::Receiver<bool>,
) {
    match ControlSocket::open(&config.meta, control.store.disk.clone()) {
        Ok(socket) => drop(tokio::spawn(socket.serve(control, until(stopped)))),
        Err(error) => {
            tracing::warn!(%error, "no control socket: `undercroft meta` works when this is stopped")
        }
    }
}

/// Brings the records up to date with this start: accounts, holds and the buckets of the settings.
async fn prepare_records(
    config: &ServerConfig,
    start: &Start<'_>,
    keys: &Keys,
    engine: &Engine,
) -> anyhow::Result<(Secrets, Identities)> {
    let secrets = secrets(config, start, &keys.credentials, engine.clone()).await?;
    if let Err(error) = engine.drop_ended_holds().await {
        tracing::warn!(%error, "holds on collection that have ended stay listed");
    }
    let identities =
        Identities::new(config, start.cluster, start.runtime, &secrets, start.auditing)?;
    let (gate, now) = (identities.gate.clone(), start.runtime.clock.now());
    buckets::make(&config.buckets, &keys.first, gate, engine, now).await?;
    config.kms.create_keys(engine, keys.first.account).await?;
    Ok((secrets, identities))
}

/// Records the accounts of the configuration, and opens the sealed keys of the other accounts.
async fn secrets(
    config: &ServerConfig,
    start: &Start<'_>,
    credentials: &Credentials,
    engine: Engine,
) -> anyhow::Result<Secrets> {
    let Start { cluster, runtime, .. } = *start;
    for account in credentials.accounts() {
        let (id, now) = (engine.next_batch_id(), runtime.clock.now());
        let made = tenancy::account::ensure(&*cluster.kv, id, account, now).await;
        made.context("the accounts cannot be recorded")?;
    }
    let (path, bucket_keys) = (config.keyring.clone(), engine.bucket_keys().clone());
    let files = cluster.keyring_files(path, config.has_own_keyring, bucket_keys);
    let writer: BatchIds = Arc::new(move || engine.next_batch_id());
    Secrets::open(cluster.kv.clone(), runtime, writer, credentials.clone(), files).await
}

/// What `undercroft init` says at its end.
fn made(cluster: &Cluster) -> String {
    format!(
        "Cluster {} is made, and this machine is its first. Start it with undercroft serve and the same options; then let the \
         others join: undercroft token create\n",
        cluster.record.id
    )
}

/// What this process offers to operators.
struct Offers {
    source: Arc<dyn HealthSource>,
    orders: DriveOrders,
    whereabouts: Whereabouts,
    secrets: Secrets,
    /// Runs the workers of this process.
    workers: Arc<Workers>,
    /// One node of the cluster runs these.
    table_workers: Vec<Box<dyn Worker>>,
    identities: Identities,
}

/// Takes part in the cluster, if there are other machines: from here on they reach this one, and one of all does the work
/// behind the scenes. Returns the handles for operators, and the workers of this process.
async fn take_part(
    config: &ServerConfig,
    start: &Start<'_>,
    followed: Option<ClusterSync>,
    engine: &Engine,
    sweeps: &Sweeps,
    offers: Offers,
) -> anyhow::Result<(Control, Vec<Box<dyn Worker>>)> {
    let Start { cluster, runtime, .. } = *start;
    let (kv, owner, clock) = (cluster.kv.clone(), cluster.owner(), runtime.clock.clone());
    let duty = UpkeepLease::new(clock.clone());
    let (writer, keychain) = (offers.secrets.writer.clone(), offers.secrets.keychain.clone());
    let records = Records::new(kv.clone(), runtime.clone(), writer.clone());
    let (others, files) = (others(followed.as_ref(), &records), offers.secrets.files.clone());
    let keyring =
        KeyringRotation::new(offers.secrets, records.clone(), kv.clone(), runtime.clone(), others);
    let (keyring, known) = (Arc::new(keyring), records.clone());
    let teller = StatusServer::new(offers.workers, duty.clone(), engine.clone(), files, known);
    let mut control = Control {
        kv: kv.clone(),
        runtime: runtime.clone(),
        engine: engine.clone(),
        iam: offers.identities.iam,
        gate: offers.identities.gate,
        owner,
        root_account: cluster.root_account(),
        writer: writer.clone(),
        health: offers.source,
        node_status: teller.clone(),
        version: VERSION,
        drives: offers.orders,
        keyring: keyring.clone(),
        clock: clock_check(config, start),
        store: metadata_store(config, start, offers.whereabouts),
        membership: None,
    };
    let mut workers = engine.workers();
    workers.extend(offers.table_workers.into_iter().chain(keyring.workers()));
    workers.extend([Box::new(control.clock.clone()), control.iam.key_use_worker()]);
    let Some(followed) = followed else { return Ok((control, workers)) };
    let part = Part {
        id: followed.id,
        cluster: followed.cluster,
        records: &records,
        keychain: keychain.clone(),
        drives: cluster.carrier.clone(),
        history: match &cluster.store {
            Store::Replicas(raft) => Some(raft.history()),
            Store::Outside(..) => None,
            Store::Single(_) => bail!("{STILL_SINGLE}"),
        },
        keys: (!config.has_own_credentials).then(|| config.credentials.clone()),
        join_secret: config.join_secret.clone(),
        teller,
        memory_bytes: config.memory.peer_bytes(),
    };
    let (node, id) = (followed.node.clone(), followed.id);
    let invitations = node.begin(part).await?;
    keyring.fetch_if_missing().await;
    let lease =
        Lease::new(kv.clone(), clock, writer, "upkeep", &owner.label("upkeep"), UPKEEP_TERM);
    let lease = start.has_role(Role::Control).then_some(lease.context("the lease has no name")?);
    workers.push(Box::new(DeadSessionReaper::new(node.clone(), kv.clone(), config.repair_after)));
    let mut workers = shared(workers, lease, &duty);
    let (engine, sweeps, known) = (engine.clone(), sweeps.clone(), records.clone());
    workers.push(Box::new(SyncWorker::new(followed, engine, kv, known, keychain, sweeps)));
    let last_nodes = Latest::new(runtime.clock.clone());
    control.membership = Some(Membership { node, id, records, invitations, last_nodes });
    Ok((control, workers))
}

/// The machines beside this one, as far as keyrings go.
fn others(followed: Option<&ClusterSync>, records: &Records) -> Box<dyn OtherMachines> {
    match followed {
        Some(ClusterSync { node, .. }) => {
            Box::new(Others { node: node.clone(), records: records.clone() })
        }
        None => Box::new(Alone),
    }
}

fn metadata_store(
    config: &ServerConfig,
    start: &Start<'_>,
    whereabouts: Whereabouts,
) -> MetadataStore {
    let Start { cluster, front, .. } = *start;
    MetadataStore {
        cluster: cluster.record.id.clone(),
        speaks: config.named.speaks,
        switch: front.clone(),
        whereabouts,
        dir: config.meta.clone(),
        local_dirs: local_stores(config, cluster),
        disk: cluster.maker.disk().clone(),
    }
}

/// Where metadata may be on this machine.
fn local_stores(config: &ServerConfig, cluster: &Cluster) -> Vec<PathBuf> {
    let drives = cluster.layout.drives.iter();
    let replicas =
        drives.filter_map(|drive| Some(replica_dir(&cluster.places.get(drive.id).path?)));
    replicas.chain([single_dir(&config.meta)]).collect()
}

fn clock_check(config: &ServerConfig, start: &Start<'_>) -> ClockCheck {
    let disk = start.cluster.maker.disk().clone();
    ClockCheck::new(start.clock.clone(), disk, &config.meta, start.node.cloned())
}

fn drive_watch(config: &ServerConfig, cluster: &Cluster, sweeps: Sweeps) -> DriveWatch {
    let is_dev = matches!(config.mode, Mode::Dev { .. });
    DriveWatch::new(cluster, is_dev, &config.meta, move || sweeps.ask())
}

/// What health checks on the S3 listener are answered from: the judgement of `GET /readyz`.
fn health_check(source: Arc<dyn HealthSource>) -> HealthCheck {
    Arc::new(move || {
        let source = source.clone();
        Box::pin(async move { readiness(&source.report().await).takes_writes })
    })
}

fn s3_config(
    config: &ServerConfig,
    start: &Start<'_>,
    identities: &Identities,
    credentials: Credentials,
    engine: Engine,
    health: HealthCheck,
) -> S3Config {
    let Start { runtime, .. } = *start;
    let bucket_logs = BucketLogs::new(BucketLogsConfig {
        engine: engine.clone(),
        gate: identities.gate.clone(),
        runtime: runtime.clone(),
        region: config.region.clone(),
        interval: config.audit.bucket_log_interval,
    });
    S3Config {
        bucket_logs: Some(bucket_logs),
        other_faces: vec![identities.face(config, runtime, &credentials)],
        engine,
        gate: identities.gate.clone(),
        credentials,
        region: config.region.clone(),
        any_region: config.any_region,
        domains: config.domains.clone(),
        signature_version_2: config.signature_version_2,
        signature_version_2_headers: config.signature_version_2_headers,
        health,
        trusted_proxies: config.trusted_proxies.clone(),
        runtime: runtime.clone(),
        website: WebsiteConfig { domains: config.website.website_domain.clone(), listener: None },
        limits: S3Limits {
            max_connections: process::connections_max(&config.memory),
            xml_memory_bytes: config.memory.listing_bytes(),
            page_memory_bytes: config.memory.listing_bytes(),
            slow_request: config.slow_request,
            ..S3Limits::default()
        },
    }
}

/// The others took this process for gone, and have ended what it was writing. It has to start again.
#[derive(Debug, thiserror::Error)]
#[error(
    "this machine was cut off for so long that the others went on without it; what it had acknowledged is kept. It starts again"
)]
pub(crate) struct CutOff;

/// Runs both servers until a signal or until `cut_off` resolves, then lets them drain; before that another machine leads the
/// metadata, so that clients of the others do not wait. A server that ends by itself ends the process.
async fn until_asked(
    signals: Signals,
    cut_off: impl Future<Output = ()>,
    mut clients: JoinSet<anyhow::Result<&'static str>>,
    mut admin: JoinHandle<Result<(), JoinError>>,
    stop: watch::Sender<bool>,
    start: &Start<'_>,
) -> anyhow::Result<()> {
    let is_cut_off = tokio::select! {
        () = signals.asked_to_end(start.runtime.clock.clone()) => false,
        () = cut_off => true,
        Some(ended) = clients.join_next() => {
            bail!("the listener for {} ended by itself", ended.context("a listener failed")??);
        }
        ended = &mut admin => {
            ended.context("the admin listener failed")??;
            bail!("the admin listener ended by itself");
        }
    };
    match is_cut_off {
        true => start.service.status("Cut off from the other machines: starting again"),
        false => start.service.stopping(),
    }
    start.cluster.hand_over().await;
    // Nobody listens only when both have ended already.
    let _ = stop.send(true);
    while let Some(ended) = clients.join_next().await {
        ended.context("a listener failed while it drained")??;
    }
    admin.await.context("the admin listener failed while it drained")??;
    if is_cut_off {
        tracing::warn!("cut off from the others: starting again");
        return Err(CutOff.into());
    }
    tracing::info!("ended; everything that was acknowledged is kept");
    Ok(())
}

/// How new objects are cut that ask for nothing else: by the storage class STANDARD, or as the file says that it is to be.
async fn geometry_of_new(config: &ServerConfig, engine: &Engine) -> Geometry {
    let classes = engine.storage_classes().await.unwrap_or_default();
    let is_open = classes.iter().any(|class| class.follows_drives);
    let drives = engine.layout().room(|_| true);
    let of_file = config.geometry.filter(|asked| is_open && asked.total() <= drives);
    of_file.unwrap_or_else(|| engine.standard_geometry())
}

fn banner(
    config: &ServerConfig,
    cluster: &Cluster,
    keys: &Keys,
    listeners: &Listeners,
    (engine, geometry): (&Engine, Geometry),
    secrets: &Secrets,
) -> String {
    let is_dev = matches!(config.mode, Mode::Dev { .. });
    let bears = cluster.metadata_bears();
    let (metadata, metadata_warning) = metadata_line(config, cluster);
    let metadata_bears = bears;
    let banner = Banner {
        tables: listeners.tables_address(),
        keyring: &config.keyring,
        is_keyring_missing: secrets.keychain.keyring().is_none(),
        s3: listeners.s3_address(),
        website: listeners.website_address(),
        admin: listeners.admin_address(),
        tls: listeners.tls.as_ref(),
        region: &config.region,
        metadata,
        metadata_warning,
        metadata_bears,
        credentials: &config.credentials,
        key: &keys.first,
        origin: keys.origin,
        show_secret: is_dev && keys.origin != KeyOrigin::Environment,
        geometry: geometry.to_string(),
        drives: cluster.layout.drives.len(),
        missing: cluster.missing(),
        refilled: cluster.refilling(),
        parity: engine.least_parity(cluster.record.parity()).min(geometry.parity()),
        has_others: cluster.has_others(),
        notes: cluster.notes.iter().chain(&cluster.shared_disks).cloned().collect(),
    };
    banner.text()
}

/// Where metadata is, and what to know about that.
fn metadata_line(config: &ServerConfig, cluster: &Cluster) -> (String, Option<String>) {
    let meta = config.meta.display();
    match (&cluster.store, &cluster.keeper) {
        (Store::Outside(_, url), _) => (url.clone(), None),
        (Store::Replicas(_), _) if cluster.has_others() => {
            ("replicas on drives of the machines".to_owned(), None)
        }
        (Store::Replicas(_), Some(keeper)) => {
            let (wanted, bears) = (keeper.wanted(), cluster.metadata_bears().unwrap_or(0));
            if wanted == 1 {
                return ("one replica on a drive".to_owned(), Some(ONE_REPLICA.to_owned()));
            }
            let may_be_lost = match bears == wanted / 2 {
                true => format!("any {bears} may be lost"),
                false => format!("{bears} more may be lost"),
            };
            (format!("{wanted} replicas on drives; {may_be_lost}"), None)
        }
        _ => {
            let warning = format!(
                "metadata has one replica. If {meta} is lost, so is every object,\nwhatever the redundancy of the data. \
                 Keep it on your safest disk and back it up (undercroft meta backup)."
            );
            (format!("{meta}, one replica (see below)"), Some(warning))
        }
    }
}

const ONE_REPLICA: &str =
    "metadata has one replica: if its drive is lost, so is every object. See --metadata-replicas.";

/// Tells systemd and the operator that the listeners serve.
fn announce(config: &ServerConfig, service: &ServiceNotifier, banner: &str) {
    // Only one machine of a process has a banner.
    if config.shares_process {
        tracing::info!(meta = %config.meta.display(), "a machine of this process serves");
    }
    service.status("Serving");
    service.ready();
    say(banner);
}

/// A closed standard output is no reason not to serve.
fn say(text: &str) {
    // On a terminal, the log lines of the start come first.
    runtime::off_the_runtime(logging::flush);
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}
