//! This cluster as one of a pair of sites: its handle, its face, and the hold on writes at a start.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use api_standby::{StandbyFace, StandbyFaceConfig};
use control::Control;
use host::keyring::Secrets;
use runtime::{Worker, Workers};
use standby::{HeldWorker, LocalSite, OutboundTransport, SiteConfig, SitePart, SiteWorker};
use standby_buckets::BucketsPart;
use standby_tables::TablesPart;
use standby_tenants::{TenantsConfig, TenantsPart};
use tenancy::{Credentials, Gate};
use tokio::task::JoinSet;

use super::Start;
use crate::config::ServerConfig;
use crate::listeners::Listeners;

/// A start waits this long for the end of the hold before it applies its set-up file.
pub(super) const HOLD_WAIT: Duration = Duration::from_secs(15);

/// The handles on which the site's parts stand.
pub(super) struct SiteHandles<'a> {
    pub(super) secrets: &'a Secrets,
    pub(super) gate: &'a Gate,
    pub(super) engine: &'a objects::Engine,
    pub(super) tables: Option<tables::engine::Engine>,
    pub(super) events: &'a events::Events,
    pub(super) workers: &'a Arc<Workers>,
    pub(super) own_url: Option<String>,
}

pub(super) fn local_site(start: &Start<'_>, handles: SiteHandles<'_>) -> anyhow::Result<LocalSite> {
    let Start { cluster, runtime, .. } = *start;
    let SiteHandles { secrets, gate, engine, tables, events, workers, own_url } = handles;
    let id = cluster.record.id.parse().context("the cluster's id is damaged")?;
    let kv = cluster.kv.clone();
    let mut parts: Vec<Arc<dyn SitePart>> = vec![
        Arc::new(BucketsPart::new(engine.clone(), kv.clone(), runtime.clone())),
        Arc::new(TablesPart::new(tables, kv.clone(), runtime.clone(), secrets.writer.clone())),
    ];
    let tenants = TenantsPart::new(TenantsConfig {
        kv: kv.clone(),
        runtime: runtime.clone(),
        writer: secrets.writer.clone(),
        keychain: secrets.keychain.clone(),
        access_keys: secrets.access_keys.clone(),
        events: events.clone(),
        cluster: id,
        first_root: cluster.root_account(),
        data_parts: parts.clone(),
    });
    parts.insert(0, Arc::new(tenants));
    // The workers own the site's worker, and so this handle.
    let workers = Arc::downgrade(workers);
    Ok(LocalSite::new(SiteConfig {
        kv,
        runtime: runtime.clone(),
        writer: secrets.writer.clone(),
        keychain: secrets.keychain.clone(),
        gate: gate.clone(),
        cluster: id,
        own_url,
        has_peers: start.node.is_some(),
        parts,
        transport: Arc::new(OutboundTransport::new(&start.auditing.outbound)),
        wake: Box::new(move || drop(workers.upgrade().map(|it| it.run_now(SiteWorker::NAME)))),
    }))
}

/// The address of the S3 listener. One that listens everywhere is known for certain only on loopback.
pub(super) fn own_url(listeners: &Listeners) -> Option<String> {
    let mut address: SocketAddr = listeners.s3_address()?;
    if address.ip().is_unspecified() {
        address.set_ip(IpAddr::V4(Ipv4Addr::LOCALHOST));
    }
    let scheme = if listeners.tls.is_some() { "https" } else { "http" };
    Some(format!("{scheme}://{address}"))
}

/// If this site may have been replaced, holds clients' writes and the cluster's `workers` back, and adds the task that ends the
/// hold to `greeting`.
pub(super) async fn hold_writes(
    control: &Control,
    workers: Vec<Box<dyn Worker>>,
    greeting: &mut JoinSet<()>,
) -> anyhow::Result<Vec<Box<dyn Worker>>> {
    let site = control.site.clone();
    let hold = site.begin_hold().await.context("the role of this site cannot be read")?;
    let Some(hold) = hold else { return Ok(workers) };
    greeting.spawn(async move { site.end_hold().await });
    let held = |worker: Box<dyn Worker>| -> Box<dyn Worker> {
        if worker.is_local() || worker.name() == SiteWorker::NAME {
            return worker;
        }
        Box::new(HeldWorker { worker, hold: hold.clone() })
    };
    Ok(workers.into_iter().map(held).collect())
}

pub(super) fn face(
    config: &ServerConfig,
    control: &Control,
    credentials: &Credentials,
) -> Box<dyn front::Face> {
    let first_root = control.first_root;
    let accounts = credentials.clone();
    Box::new(StandbyFace::new(StandbyFaceConfig {
        site: control.site.clone(),
        credentials: credentials.clone(),
        access_keys: control.keyring.access_keys.clone(),
        root_account: Box::new(move || accounts.present_account(first_root)),
        iam: control.iam.clone(),
        root_is_operator: super::dialect::is_root_operator(config),
        gate: control.gate.clone(),
        clock: control.runtime.clock.clone(),
        // A standby takes no bodies of tables from clients, so their share is free.
        memory_bytes: config.memory.dynamodb_bytes(),
    }))
}
