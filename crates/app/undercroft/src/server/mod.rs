//! `dev` and `serve`: builds the graph of handles, serves, and takes it down again in order.
//!
//! [`run`] opens the cluster, `engine` starts the object engine on it, and `serving` starts the listeners and the
//! `services` that stand on the engines.

mod accepted;
mod description;
mod dialect;
mod engine;
mod expiry;
mod files;
mod greeting;
mod health;
mod locked;
mod lost_quorum;
mod peers;
mod records;
mod services;
mod serving;
mod shutdown;
mod site;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use anyhow::{Context, bail};
use api_admin::MetricsHandle;
use control::metadata::CHANGES_WAIT;
use futures::future::OptionFuture;
use host::clock;
use host::cluster::{CLOSE_DEADLINE, Cluster, Opener, Places, StartOutdated};
use host::ephemeral;
use host::farewell::Farewell;
use host::forming::ClusterForming;
use host::home::MachineFiles;
use host::keyring::MachineShares;
use host::node::{Node, NodeFiles};
use host::places::Mode;
use host::recovery::{RestoreFence, Superseded};
use host::unlock::Unlock;
use kv::Kv as _;
use kv::transfer::Switch;
use membership::nodes::Role;
use otlp::Exporter;
use runtime::disk::{Disk, RealDisk};
use runtime::{ProvenClock, Runtime};
use shards::StoreOptions;
use systemd::ServiceNotifier;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use self::engine::serve;
use self::expiry::ExpiringCredentials;
use self::locked::{LockReport, machine_shares};
use self::lost_quorum::{QuorumLost, name_lost_quorum};
use self::shutdown::CutOff;
use crate::auditing::Auditing;
use crate::config::{Purpose, ServerConfig};
use crate::listeners::EarlyListeners;
use crate::process;
use crate::self_restart::SelfRestart;
use crate::signals;
use crate::traces::export;

const NO_SIGNALS: &str = "signals cannot be received";

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Serves until a signal asks to end; or makes a cluster, and ends. `traces` sends what is told of requests.
///
/// # Errors
/// When it may not or cannot start; the message is for a person.
pub(crate) async fn run(
    config: ServerConfig,
    traces: Option<Exporter>,
    service: ServiceNotifier,
) -> anyhow::Result<()> {
    let (passed, fence) = oneshot::channel::<Option<RestoreFence>>();
    let superseded = async { Some(fence.await.ok()??.superseded().await) };
    let (opened, node) = oneshot::channel::<Arc<Node>>();
    let key_replaced = async { Some(node.await.ok()?.key_replaced().await) };
    let places = OnceLock::new();
    let served = tokio::select! {
        served = Box::pin(run_machine(config, traces, service, passed, opened, &places)) => served,
        Some(replaced) = key_replaced => Err(replaced.into()),
        // Requests do not drain: whatever they wrote would be lost.
        Some(superseded) = superseded => Err(superseded.into()),
    };
    let needs_restart = |cause: &anyhow::Error| {
        cause.is::<CutOff>()
            || cause.is::<Superseded>()
            || cause.is::<StartOutdated>()
            || cause.is::<QuorumLost>()
    };
    served.map_err(|cause| match needs_restart(&cause) {
        true => SelfRestart { cause, drives: places.get().map(|it| it.paths()) }.into(),
        false => cause,
    })
}

async fn run_machine(
    mut config: ServerConfig,
    traces: Option<Exporter>,
    service: ServiceNotifier,
    passed: oneshot::Sender<Option<RestoreFence>>,
    opened: oneshot::Sender<Arc<Node>>,
    places: &OnceLock<Arc<Places>>,
) -> anyhow::Result<()> {
    process::prepare();
    let guard = signals::guard_start(config.shares_process).context(NO_SIGNALS)?;
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let files = files::load(&config, &disk)?;
    let clock = clock::open(&files);
    let runtime = Runtime { clock: clock.clone(), ..Runtime::real() };
    // The recorder comes first: a listener's pipeline keeps handles of its metrics.
    let metrics = config.metrics.take().map_or_else(|| MetricsHandle::install(VERSION), Ok)?;
    process::report_memory(&config.memory);
    process::fit_allocator(&config.memory);
    let auditing = Auditing::start(&config.audit, &disk, &runtime)?;
    let tls = Arc::new(files::TlsFiles(files.clone()));
    let early = EarlyListeners::bind(&config, disk.clone(), tls, &runtime, auditing.sink()).await?;
    let expiring = ExpiringCredentials::new(&config, &early, &runtime)?;
    let shares = machine_shares(&config, &files, expiring.vault.as_ref(), &disk, &runtime)?;
    prepare_ephemeral(&mut config, &files, &*disk, &runtime).await?;
    form_cluster(&config, &files, &disk, &runtime).await?;
    let home = NodeFiles(files.clone());
    let node = Node::open(home, config.reach.take(), config.named, runtime.clone()).await?;
    check_identity(&config, node.as_deref())?;
    if let Some(node) = &node {
        node.introduce(&config.peers);
        drop(opened.send(node.clone()));
    }
    early.check_ports(&config, has_role(node.as_ref(), Role::Gateway))?;
    let unlock =
        Unlock::new(shares.clone(), files.clone(), node.clone(), disk.clone(), runtime.clone());
    let unlock = Arc::new(unlock.await);
    let opener = Opener {
        mode: &config.mode,
        meta: &config.meta,
        files: files.clone(),
        wishes: &config.wishes,
        runtime: runtime.clone(),
        disk: disk.clone(),
        node: node.clone(),
        stores: store_options(&config),
        speaks: config.named.speaks,
    };
    service.status("Starting: opening the drives and the metadata");
    let lock = LockReport {
        config: &config,
        unlock: &unlock,
        files: &files,
        early: &early,
        service: &service,
        disk: &disk,
        runtime: &runtime,
    };
    let mut cluster = lock.during(Box::pin(open_unlocked(opener, &unlock, passed, places))).await?;
    let first = cluster.kv.clone();
    let front = Switch::new(first.clone(), runtime.clock.clone(), CHANGES_WAIT);
    cluster.kv = front.clone();
    report_open(&cluster);
    let farewell = Farewell::new(runtime.clock.clone());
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
        expiring: &expiring,
        shares: &shares,
        has_served: &AtomicBool::new(false),
        farewell: &farewell,
    };
    let traces = traces.map(|traces| export(traces, &cluster));
    let served = match Box::pin(serve(&mut config, &start, &*disk, early)).await {
        Err(error) => Err(name_lost_quorum(error, &start).await),
        served => served,
    };
    // Each waits for another server, so their times must not add up.
    tokio::join!(
        auditing.close(),
        OptionFuture::from(traces.map(|traces| traces.finish())),
        OptionFuture::from(node.as_ref().map(|node| node.end(&farewell))),
    );
    let closed = cluster.close(&farewell).await;
    if !Arc::ptr_eq(&front.store(), &first) {
        // Moved while it ran: the cluster has closed where it was.
        front.close(CLOSE_DEADLINE).await.context("closing the metadata store")?;
    }
    served.and(closed)
}

/// Opens the drives and the metadata, and then the keyring if shares hold it.
async fn open_unlocked(
    opener: Opener<'_>,
    unlock: &Unlock,
    passed: oneshot::Sender<Option<RestoreFence>>,
    places: &OnceLock<Arc<Places>>,
) -> anyhow::Result<Cluster> {
    drop(passed.send(RestoreFence::pass(&opener).await?));
    let clock = opener.runtime.clock.clone();
    let cluster = opener.open().await?;
    places.get_or_init(|| cluster.places.clone());
    if let Err(error) = unlock.run(&cluster).await {
        // Best effort: what failed above is what a person must hear of.
        let _ = cluster.close(&Farewell::new(clock)).await;
        return Err(error);
    }
    Ok(cluster)
}

fn store_options(config: &ServerConfig) -> StoreOptions {
    let usual = process::fit_stores(config.stores.clone(), &config.mode);
    match config.wishes.has_small_limits {
        true => StoreOptions { segment_bytes: 256 << 10, open_files: 8, ..usual },
        false => usual,
    }
}

fn report_open(cluster: &Cluster) {
    let (drives, missing) = (cluster.layout.drives.len(), cluster.missing());
    tracing::info!(cluster = %cluster.record.id, new = cluster.is_new, drives, missing, "cluster open");
    let notes = cluster.notes.iter().chain(&cluster.shared_disks);
    notes.for_each(|note| tracing::warn!("{note}"));
}

/// With `--ephemeral`, makes this an empty machine that knows its address.
async fn prepare_ephemeral(
    config: &mut ServerConfig,
    files: &MachineFiles,
    disk: &dyn Disk,
    runtime: &Runtime,
) -> anyhow::Result<()> {
    let Some(reach) = config.reach.as_mut().filter(|reach| reach.is_ephemeral) else {
        return Ok(());
    };
    runtime::off_the_runtime(|| {
        if control::transport::client::is_listening(&config.meta) {
            let meta = config.meta.display();
            bail!("another server uses {meta}: give each gateway a --meta of its own");
        }
        ephemeral::discard_identity(disk, files.paths())
    })?;
    ephemeral::complete_url(reach, &config.join, &*runtime.clock).await;
    Ok(())
}

/// With `--join`, waits until this machine is a node or may found the cluster. The admin listener answers `/livez` meanwhile.
async fn form_cluster(
    config: &ServerConfig,
    files: &MachineFiles,
    disk: &Arc<dyn Disk>,
    runtime: &Runtime,
) -> anyhow::Result<()> {
    let (Mode::Serve { data, accept_empty }, Some(reach)) = (&config.mode, &config.reach) else {
        return Ok(());
    };
    let (urls, secret) = (&config.join, config.join_secret.as_ref());
    let meta = &config.meta;
    let founding = config.founding;
    ClusterForming { urls, secret, founding, reach, data, accept_empty, meta, disk, runtime }
        .run()
        .await?;
    files.reload()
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
        (None, _) if !config.peers.is_empty() => bail!(
            "--peer is for a member of a cluster, and {meta} does not say that this machine is one. Mount its drives. \
             A new machine must join first: see `undercroft join --help`"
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
    expiring: &'a ExpiringCredentials,
    shares: &'a Arc<MachineShares>,
    /// Set when the listeners begin to answer.
    has_served: &'a AtomicBool,
    farewell: &'a Farewell,
}

impl Start<'_> {
    /// Whether this machine is for that. One that is alone is for everything.
    fn has_role(&self, role: Role) -> bool {
        has_role(self.node, role)
    }
}

fn has_role(node: Option<&Arc<Node>>, role: Role) -> bool {
    node.is_none_or(|node| node.roles().contains(&role))
}
