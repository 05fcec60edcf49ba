//! Starts the object engine on an open cluster, and stops it when the services have ended.

use std::num::NonZeroUsize;
use std::sync::Arc;

use anyhow::{Context, bail};
use bucket_keys::KeySources;
use host::cluster::is_recovering;
use host::node::{ClusterSync, await_listed_machines};
use host::places::Mode;
use host::secrets::{self, KeyPlaces};
use kv::lease::BatchIds;
use membership::Records;
use membership::nodes;
use net::{Routes, ShardTransport};
use objects::{Engine, EngineConfig, UpkeepOptions};
use runtime::Throttle;
use runtime::disk::Disk;
use types::{BatchId, SessionId};

use super::Start;
use super::peers::clock_check;
use super::serving::serve_engine;
use crate::config::ServerConfig;
use crate::listeners::EarlyListeners;

/// With fewer lanes of background work, the drives idle while a repair waits for its syncs.
const LANES_MIN: usize = 4;
/// More lanes only lengthen the queues in which clients wait.
const LANES_MAX: usize = 16;

pub(super) async fn serve(
    config: &mut ServerConfig,
    start: &Start<'_>,
    disk: &dyn Disk,
    early: EarlyListeners,
) -> anyhow::Result<()> {
    let Start { cluster, runtime, .. } = *start;
    let entropy = &*runtime.entropy;
    let root = cluster.root_account();
    let used = tenancy::account::any(&*cluster.kv).await.context("the accounts cannot be read")?;
    // A backup may lack root's keys. The recovery has then said that its first machine makes new ones.
    let is_recovered = is_recovering(&*cluster.kv).await? && !cluster.has_others();
    let places = KeyPlaces {
        files: cluster.maker.files(),
        own: config.has_own_credentials.then_some(&*config.credentials),
        is_unused: !used || is_recovered,
    };
    let keys = secrets::load(&places, config.pair.take(), root, entropy, disk)?;
    if places.is_unused && !cluster.has_others() {
        let own = start.node.map(|node| &node.reach().url);
        let recorded = await_listed_machines(&cluster.kv, runtime, own, &config.join).await;
        recorded.context("the machines of --join cannot be recorded")?;
    }
    let followed = followed(config, start).await?;
    clock_check(start).compare_at_first_start().await;
    let carrier: Arc<dyn ShardTransport> = match &followed {
        Some(followed) => followed.routes.clone(),
        None => cluster.carrier.clone(),
    };
    let engine = start_engine(config, start, carrier).await?;
    let served = serve_engine(config, start, followed, keys, engine.clone(), early).await;
    // This comes first, because a second signal or a kill may cut the stop short.
    if let Some(node) = start.node.filter(|_| start.cluster.started_on_old_copy()) {
        node.remember_callers().await;
    }
    if runtime::timeout(&*runtime.clock, start.farewell.time_left(), engine.stop()).await.is_none()
    {
        tracing::info!(
            "the metadata took no write, so the writer session stays open: the next start or another machine ends it"
        );
    }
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
        listed: config.join.clone(),
    };
    // Nothing is written by this.
    let writer: BatchIds = Arc::new(|| BatchId { session: SessionId::new(0), sequence: 0 });
    let records = Records::new(cluster.kv.clone(), runtime.clone(), writer);
    let nodes = nodes::list(&records).await.context("the nodes of the cluster cannot be read")?;
    followed.route(&cluster.layout, &nodes);
    Ok(Some(followed))
}

async fn start_engine(
    config: &ServerConfig,
    start: &Start<'_>,
    carrier: Arc<dyn ShardTransport>,
) -> anyhow::Result<Engine> {
    let Start { cluster, runtime, expiring, .. } = *start;
    let command = match config.mode {
        Mode::Dev { .. } => "dev",
        Mode::Serve { .. } => "serve",
    };
    let cache_bytes = config.memory.object_cache_bytes(config.object_cache);
    if config.object_cache.is_some_and(|asked| asked > cache_bytes as u64) {
        tracing::warn!(
            mib = cache_bytes >> 20,
            "the object cache is smaller than --object-cache, because the budget has no more room: raise --memory"
        );
    }
    let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let lanes = cluster.carrier.drives().len().max(cores).clamp(LANES_MIN, LANES_MAX);
    let throttle = Throttle::new(runtime.clock.clone(), config.background_share).with_lanes(lanes);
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
        cache_bytes,
        throttle: Arc::new(throttle),
        // The keyring comes later, from its file.
        keys: KeySources { keyring: None, service: expiring.vault.clone().map(|it| it as _) },
        upkeep: UpkeepOptions {
            scrub_pass: config.scrub_pass,
            out_after: config.repair_after,
            day: config.lifecycle_day.unwrap_or(UpkeepOptions::default().day),
        },
    };
    Engine::start(engine).await.context("the object engine does not start")
}
