//! This machine's part in the cluster: the operators' handles, and the workers that it shares with its peers.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use access_patterns::AccessPatterns;
use anyhow::{Context, bail};
use control::accounting::usage::ServerProbe;
use control::backups::ScheduleState;
use control::health::HealthSource;
use control::health::traffic::TrafficHistory;
use control::one_address::OneAddress;
use control::process::machine::MachineDescription;
use control::{Control, Membership, MetadataStore};
use host::clock::ClockCheck;
use host::cluster::Cluster;
use host::keyring::{Alone, KeyringRotation, OtherMachines, Secrets};
use host::latest::Latest;
use host::metadata::{Store, Whereabouts, replica_dir, single_dir};
use host::node::{ClusterSync, Node, ShareKeeper, Sweeps, SyncWorker};
use host::node::{DeadSessionReaper, Others, Part, StatusServer, UpkeepLease, shared};
use host::watch::DriveOrders;
use kv::lease::{BatchIds, Lease};
use membership::Records;
use membership::nodes::Role;
use object_functions::ObjectFunctions;
use objects::Engine;
use quotas::TenantQuotas;
use runtime::{Worker, Workers};
use standby::LocalSite;
use table_backups::TableBackups;
use tenancy::Secret;
use usage::{EngineInventory, Usage, UsageConfig};

use super::{Start, VERSION};
use crate::config::ServerConfig;
use crate::identities::Identities;

const STILL_SINGLE: &str = "the metadata is still in a single store, which other machines cannot use: its move to \
     replicas failed, as the log says, and the next start tries again";

/// How long the node that looks after the cluster's data may be silent before another one does.
const UPKEEP_TERM: Duration = Duration::from_secs(10);

/// What this process offers to operators.
pub(super) struct Offers {
    pub(super) source: Arc<dyn HealthSource>,
    pub(super) orders: DriveOrders,
    pub(super) whereabouts: Whereabouts,
    pub(super) secrets: Secrets,
    /// Runs the workers of this process.
    pub(super) workers: Arc<Workers>,
    pub(super) identities: Identities,
    pub(super) table_backups: Option<TableBackups>,
    pub(super) one_address: Option<Arc<OneAddress>>,
    pub(super) site: LocalSite,
    pub(super) events: events::Events,
    pub(super) tables: Option<tables::engine::Engine>,
    pub(super) machine: MachineDescription,
    pub(super) first_secret: Secret,
}

/// The background work that a machine has because of its peers.
pub(super) struct PeerDuties {
    node: Weak<Node>,
    lease: Option<Lease>,
    duty: UpkeepLease,
    reaper: DeadSessionReaper,
    shares: ShareKeeper,
    sync: SyncWorker,
}

impl PeerDuties {
    /// Adds these duties to `workers`, and ties the workers that are not local to the upkeep lease.
    pub(super) fn share(self, mut workers: Vec<Box<dyn Worker>>) -> Vec<Box<dyn Worker>> {
        workers.push(Box::new(self.reaper));
        workers.push(Box::new(self.shares));
        let mut workers = shared(workers, self.lease, &self.duty, self.node);
        workers.push(Box::new(self.sync));
        workers
    }
}

/// Makes the operators' handles. If the cluster can have other machines, they reach this one from here on.
pub(super) async fn take_part(
    config: &ServerConfig,
    start: &Start<'_>,
    followed: Option<ClusterSync>,
    engine: &Engine,
    sweeps: &Sweeps,
    offers: Offers,
) -> anyhow::Result<(Control, Option<PeerDuties>)> {
    let Start { cluster, runtime, .. } = *start;
    let (kv, duty) = (cluster.kv.clone(), UpkeepLease::new(runtime.clock.clone()));
    let (writer, keychain) = (offers.secrets.writer.clone(), offers.secrets.keychain.clone());
    let records = Records::new(kv.clone(), runtime.clone(), writer.clone());
    let (others, files) = (others(followed.as_ref(), &records), offers.secrets.files.clone());
    let keyring =
        KeyringRotation::new(offers.secrets, records.clone(), kv.clone(), runtime.clone(), others);
    let (keyring, known) = (Arc::new(keyring), records.clone());
    let (workers, store) = (offers.workers, metadata_store(config, start, offers.whereabouts));
    let mover = store.follower(runtime);
    let teller = StatusServer::new(
        start.node,
        workers.clone(),
        duty.clone(),
        engine.clone(),
        files,
        known,
        mover,
    )
    .with_devices(cluster.maker.devices().clone())
    .with_tables(offers.tables);
    let machine = ServerProbe::new(followed.as_ref().map(|own| own.id), &offers.source);
    let usage = usage_handle(config, start, engine, writer.clone(), machine);
    let schedules = config.backups.schedules(&cluster.record).into_iter();
    let mut control = Control {
        quotas: TenantQuotas::new(kv.clone(), runtime.clone(), writer.clone(), usage.clone()),
        usage,
        events: offers.events,
        site: offers.site,
        functions: functions_handle(config, start, &writer, &keychain),
        table_backups: offers.table_backups,
        one_address: offers.one_address,
        patterns: AccessPatterns::new(kv.clone(), runtime.clone(), writer.clone(), engine.clone()),
        kv: kv.clone(),
        runtime: runtime.clone(),
        engine: engine.clone(),
        iam: offers.identities.iam,
        gate: offers.identities.gate,
        owner: cluster.owner(),
        first_root: cluster.root_account(),
        writer: writer.clone(),
        jobs: jobs::Jobs::new(kv.clone(), runtime.clone(), writer.clone()),
        health: offers.source,
        node_status: teller.clone(),
        version: VERSION,
        machine: offers.machine,
        first_secret: offers.first_secret,
        drives: offers.orders,
        keyring: keyring.clone(),
        clock: clock_check(start),
        outbound: start.auditing.outbound.clone(),
        store,
        membership: None,
        workers,
        backups: schedules.map(|it| ScheduleState::new(it, runtime.clock.monotonic())).collect(),
        traffic: TrafficHistory::new(runtime.clock.clone()),
        setup: Default::default(),
    };
    let Some(followed) = followed else { return Ok((control, None)) };
    let shares =
        ShareKeeper::new(followed.node.clone(), followed.id, teller.clone(), sweeps.clone());
    let part = own_part(config, cluster, &followed, &records, keychain.clone(), teller)?;
    let (node, id) = (followed.node.clone(), followed.id);
    engine.set_scrub_scope(duty.scrub_scope(id));
    let invitations = node.begin(part).await?;
    keyring.fetch_if_missing().await;
    let reaper = DeadSessionReaper::new(node.clone(), kv.clone(), config.repair_after);
    let (engine, sweeps, known) = (engine.clone(), sweeps.clone(), records.clone());
    let drives = control.drives.clone();
    let admit = move |layout: &_| drives.admit(layout);
    let mut sync = SyncWorker::new(followed, engine, kv, known, keychain, sweeps, admit);
    if let Store::Replicas(raft) = &cluster.store {
        node.rule_out_old_copy(raft, &mut sync).await?;
    }
    let (lease, last_nodes) = (upkeep_lease(start, writer)?, Latest::new(runtime.clock.clone()));
    let duties = PeerDuties { node: Arc::downgrade(&node), lease, duty, reaper, shares, sync };
    control.membership = Some(Membership { node, id, records, invitations, last_nodes });
    Ok((control, Some(duties)))
}

/// The handles with which this machine answers the others.
fn own_part<'a>(
    config: &ServerConfig,
    cluster: &Cluster,
    followed: &ClusterSync,
    records: &'a Records,
    keychain: tenancy::Keychain,
    teller: StatusServer,
) -> anyhow::Result<Part<'a>> {
    Ok(Part {
        id: followed.id,
        cluster: followed.cluster,
        records,
        keychain,
        drives: cluster.carrier.clone(),
        history: match &cluster.store {
            Store::Replicas(raft) => Some(raft.history()),
            Store::Outside(..) => None,
            Store::Single(_) => bail!("{STILL_SINGLE}"),
        },
        shares_keys: !config.has_own_credentials,
        join_secret: config.join_secret.clone(),
        teller,
        memory_bytes: config.memory.peer_bytes(),
    })
}

pub(super) fn events_handle(
    config: &ServerConfig,
    start: &Start<'_>,
    writer: &BatchIds,
    keychain: &tenancy::Keychain,
) -> events::Events {
    let feeds = feed::FeedStore {
        kv: start.cluster.kv.clone(),
        writer: writer.clone(),
        runtime: start.runtime.clone(),
        tuning: config.feed_tuning,
    };
    let events =
        events::Events::new(feeds, &config.region, keychain.clone(), &start.auditing.outbound);
    if config.minio.is_some() { events.lenient_to_operators() } else { events }
}

fn functions_handle(
    config: &ServerConfig,
    start: &Start<'_>,
    writer: &BatchIds,
    keychain: &tenancy::Keychain,
) -> ObjectFunctions {
    let (kv, outbound) = (start.cluster.kv.clone(), &start.auditing.outbound);
    let guard =
        if config.minio.is_some() { outbound.guard().lenient() } else { outbound.guard().clone() };
    ObjectFunctions::new(
        kv,
        start.runtime.clone(),
        writer.clone(),
        keychain.clone(),
        outbound.for_service(guard),
    )
}

fn usage_handle(
    config: &ServerConfig,
    start: &Start<'_>,
    engine: &Engine,
    writer: BatchIds,
    machine: ServerProbe,
) -> Usage {
    let (kv, runtime) = (start.cluster.kv.clone(), start.runtime.clone());
    let inventory = Arc::new(EngineInventory { kv: kv.clone(), objects: engine.clone() });
    let (machine, hour_length) = (Arc::new(machine), config.usage_hour);
    Usage::new(UsageConfig { kv, runtime, writer, inventory, machine, hour_length })
}

/// `None` on a machine without the control role.
fn upkeep_lease(start: &Start<'_>, writer: BatchIds) -> anyhow::Result<Option<Lease>> {
    let (kv, clock) = (start.cluster.kv.clone(), start.runtime.clock.clone());
    let label = start.cluster.owner().label("upkeep");
    let lease = Lease::new(kv, clock, writer, "upkeep", &label, UPKEEP_TERM);
    Ok(start.has_role(Role::Control).then_some(lease.context("the lease has no name")?))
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

pub(super) fn clock_check(start: &Start<'_>) -> ClockCheck {
    let files = start.cluster.maker.files().clone();
    ClockCheck::new(start.clock.clone(), files, start.node.cloned())
}
