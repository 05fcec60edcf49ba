//! Gathers the report of a running server within a second. A part that does not answer in time appears in its last known state.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use futures::future::join_all;
use host::cluster::{Cluster, Places, is_unverified};
use host::devices::{MachineDevices, OpenedDevices};
use host::holders::CopyHolders;
use host::keyring::KeyringFiles;
use host::latest::{Known, Latest};
use host::metadata::{Keeper, Whereabouts};
use host::node::{Connectivity, Node, PeerDamage, damage_of_others};
use host::records::read_layout;
use kv::{Kv, KvStatus};
use net::{DriveState, DriveStatus};
use objects::{DriveOutage, Engine, Failure};
use placement::{Drive, DriveDomains, DriveRole};
use runtime::{Clock, Workers};
use tokio::sync::Notify;
use types::{DriveId, NodeId};

use super::census::{CensusState, ClusterView, PassConditions};
use super::census_worker;
use super::checks::{HealthCheck, HealthChecks};
use super::keyring::{KeyringReport, holding_drives};
use super::machines::MachinesReport;
use super::redundancy::RedundancyReport;
use super::report::{
    DriveReport, HealthSource, MemberReport, MetadataReport, NodeReport, ReplicaState, Report,
};
use crate::space::{DriveTotals, RawSpace, ShardUses, SpaceRecord};

const ENCRYPTION_OFF: &str = "Default encryption is off: a new object is encrypted only if its request or its bucket asks \
    for that (see `undercroft encryption`).";

/// How long a report waits for drives and metadata.
pub(crate) const PATIENCE: Duration = Duration::from_millis(700);
/// How long a report waits for a pass that it has requested. That suffices for a small store.
const CENSUS_PATIENCE: Duration = Duration::from_millis(200);

/// Stands in for a drive whose first look has not ended: it is silent, and not known to be away.
const UNSEEN: DriveStatus = DriveStatus { state: DriveState::Up, ..DriveStatus::AWAY };

/// The health of a running server.
pub struct ServerHealth {
    pub(super) engine: Engine,
    workers: Arc<Workers>,
    pub(super) kv: Arc<dyn Kv>,
    places: Arc<Places>,
    whereabouts: Whereabouts,
    /// Where there are replicas.
    keeper: Option<Arc<Keeper>>,
    /// Drives that are lost together.
    shared_disks: Vec<String>,
    own_devices: OpenedDevices,
    /// The last answer of each other node about its devices.
    peer_devices: Mutex<BTreeMap<NodeId, MachineDevices>>,
    pub(super) clock: Arc<dyn Clock>,
    /// How each drive was.
    drives: Mutex<HashMap<DriveId, Latest<DriveStatus>>>,
    /// How the metadata store was; `None` when it said that it cannot answer.
    store: Latest<Result<KvStatus, String>>,
    census: Mutex<CensusState>,
    /// Signals the end of a pass of the census.
    pub(super) counted: Notify,
    /// Epoch of the layout in the records; `None` when the read failed.
    epoch: Latest<Option<u64>>,
    space: Latest<SpaceRecord>,
    is_encryption_off: Latest<bool>,
    /// The way to other machines. Weak, because the node's listener holds this value.
    node: Weak<Node>,
    keyring: Arc<KeyringFiles>,
    /// The last answer of each other node about its copies of the keyring.
    keyring_holders: Mutex<BTreeMap<NodeId, Option<CopyHolders>>>,
    checks: HealthChecks,
}

/// A drive, how it is, and whether it has said so just now.
type Seen = (Drive, DriveStatus, bool);

impl ServerHealth {
    /// For `engine` on `cluster`, and the process's workers.
    pub fn new(
        cluster: &Cluster,
        engine: Engine,
        whereabouts: Whereabouts,
        workers: Arc<Workers>,
        node: Option<&Arc<Node>>,
        keyring: Arc<KeyringFiles>,
    ) -> Self {
        let clock = cluster.maker.runtime().clock.clone();
        Self {
            engine,
            workers,
            drives: Mutex::default(),
            store: Latest::new(clock.clone()),
            census: Mutex::default(),
            counted: Notify::new(),
            epoch: Latest::new(clock.clone()),
            space: Latest::new(clock.clone()),
            is_encryption_off: Latest::new(clock.clone()),
            node: node.map(Arc::downgrade).unwrap_or_default(),
            checks: HealthChecks::new(clock.clone()),
            clock,
            kv: cluster.kv.clone(),
            places: cluster.places.clone(),
            whereabouts,
            keeper: cluster.keeper.clone(),
            shared_disks: cluster.shared_disks.clone(),
            own_devices: cluster.maker.devices().clone(),
            peer_devices: Mutex::default(),
            keyring,
            keyring_holders: Mutex::default(),
        }
    }

    /// Adds the findings of `check` to every report. The check must not own this value or `Control`: the cycle would
    /// keep the drives locked when the server restarts itself.
    pub fn add_check(&self, check: impl HealthCheck) {
        self.checks.add(Arc::new(check));
    }

    /// The status of each drive, from a fresh probe: a report shows a drive that was removed just before it.
    async fn look_at_drives(&self) -> Vec<Seen> {
        let look = async |drive: Drive| {
            let latest = {
                let mut drives = self.drives.lock().unwrap_or_else(PoisonError::into_inner);
                let new = || Latest::new(self.clock.clone());
                drives.entry(drive.id).or_insert_with(new).clone()
            };
            let (engine, id) = (self.engine.clone(), drive.id);
            let look = async move { engine.look_at_drive(id).await };
            let known = latest.ask(PATIENCE, look).await;
            let is_now = known.is_now();
            (drive, known.value().unwrap_or(UNSEEN), is_now)
        };
        join_all(self.engine.layout().drives.into_iter().map(look)).await
    }

    /// The damage that other machines report.
    async fn ask_others(&self) -> PeerDamage {
        let Some(node) = self.node.upgrade() else { return PeerDamage::default() };
        damage_of_others(&node, PATIENCE).await
    }

    /// The epoch of the stored layout, from a linearizable read. Also refreshes the storage classes, which another machine
    /// may have changed.
    async fn stored_epoch(&self) -> Known<Option<u64>> {
        let (engine, kv) = (self.engine.clone(), self.kv.clone());
        let stored = async move {
            let (_, layout) = tokio::join!(engine.storage_classes(), read_layout(&*kv));
            Some(layout.ok()?.map_or(0, |(layout, _)| layout.epoch))
        };
        self.epoch.ask(PATIENCE, stored).await
    }

    /// Whether reads of the metadata work here, given the outcome of the report's own `read`.
    fn reads_metadata(&self, read: Known<Option<u64>>) -> bool {
        match (read, self.node.upgrade()) {
            (Known::Now(epoch), _) => epoch.is_some(),
            // On a slow line or during an election a read is late and still succeeds, as the node's own reads show.
            (_, Some(node)) => node.reads_metadata(),
            // A server that is alone sees all its replicas, so only a read that has failed adds to their status.
            (late, None) => late != Known::Before(None),
        }
    }

    pub(super) fn census(&self) -> MutexGuard<'_, CensusState> {
        self.census.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Evaluates the census against the current state of the cluster, and says whether a pass is due.
    pub(super) async fn look_at_census(&self) -> (RedundancyReport, bool) {
        let (drives, peers) = tokio::join!(self.look_at_drives(), self.ask_others());
        let view = self.view(&drives, &peers);
        self.census().judge(&view, self.clock.monotonic())
    }

    /// As [`Self::look_at_census`], but it starts the pass that is due, and waits briefly for it.
    pub(super) async fn current_redundancy(&self) -> RedundancyReport {
        let (drives, peers) = tokio::join!(self.look_at_drives(), self.ask_others());
        self.redundancy(&self.view(&drives, &peers)).await
    }

    /// Evaluates the census, and wakes its worker if a pass is due.
    async fn redundancy(&self, view: &ClusterView) -> RedundancyReport {
        let judge = || self.census().judge(view, self.clock.monotonic());
        let (counted, (report, is_due)) = (self.counted.notified(), judge());
        let may_run =
            || self.workers.states().get(census_worker::NAME).is_some_and(|it| !it.paused);
        let claim = || !std::mem::replace(&mut self.census().is_running, true);
        if is_due && may_run() && claim() && self.workers.run_now(census_worker::NAME).is_ok() {
            runtime::timeout(&*self.clock, CENSUS_PATIENCE, counted).await;
            return judge().0;
        }
        report
    }

    fn view(&self, drives: &[Seen], peers: &PeerDamage) -> ClusterView {
        let (layout, figures) = (self.engine.layout(), self.engine.metrics_snapshot());
        let those = |is: fn(&Seen) -> bool| -> BTreeSet<DriveId> {
            drives.iter().filter(|seen| is(seen)).map(|(drive, ..)| drive.id).collect()
        };
        let away = those(|(_, status, _)| status.state == DriveState::Away);
        // An unverified drive is no part of the outage: that would raise the suspicion that objects are unreadable.
        let unverified = those(|(_, status, _)| status.refill.is_some_and(is_unverified));
        let refilling = &those(|(_, status, _)| status.refill.is_some()) - &unverified;
        // A disk that has failed some calls may fail the next read too.
        let suspect = those(|(_, status, _)| status.state == DriveState::Suspect);
        let unverified = &unverified | &(&suspect - &refilling);
        let unwritable = those(|(_, status, _)| status.state != DriveState::Up);
        let doubtful = those(|(drive, _, is_now)| !is_now || drive.state == DriveRole::Out);
        let machines: BTreeSet<_> = layout.active().map(|drive| drive.node).collect();
        let zones: BTreeSet<_> = layout.active().map(|drive| &drive.zone).collect();
        // The nodes of `dev` are folders of one machine.
        let is_cluster = self.node.strong_count() > 0;
        let own = Some(self.engine.recent_shards());
        let with_drives: BTreeSet<_> = layout.drives.iter().map(|drive| drive.node).collect();
        let (silent, silent_gateways): (BTreeSet<NodeId>, BTreeSet<NodeId>) =
            peers.silent.iter().partition(|node| with_drives.contains(*node));
        // No forecast covers the moves of a node on duty, and an older release reports nothing.
        let is_machine = |(node, recent): &(NodeId, Option<_>)| {
            with_drives.contains(node) || peers.on_duty.contains(node) || recent.is_none()
        };
        let answers = peers.recent_shards.clone().into_iter();
        let (answers, mut gateways): (BTreeMap<_, _>, BTreeMap<_, _>) =
            answers.partition(is_machine);
        gateways.extend(silent_gateways.into_iter().map(|node| (node, None)));
        ClusterView {
            lost: &(&away | &refilling) | &(&doubtful | &unverified),
            unverified: &(&unverified - &away) - &doubtful,
            forecast: self.engine.forecast(&unwritable),
            active_domains: if is_cluster { [machines.len(), zones.len()] } else { [1, 1] },
            conditions: PassConditions {
                epoch: layout.epoch,
                is_adopting: self.engine.is_adopting(),
                domains: DriveDomains::of(&layout),
                outage: DriveOutage { away, refilling },
            },
            answering: answers.keys().copied().collect(),
            recent: answers.into_values().chain([own]).collect(),
            silent,
            gateways,
            tasks: figures.under_replicated,
            margin: figures
                .smallest_margin
                .flatten()
                .into_iter()
                .chain(peers.smallest_margin)
                .min(),
            unrecoverable: peers.unrecoverable + figures.unrecoverable,
        }
    }

    fn machines(&self, peers: &PeerDamage, metadata: &MetadataReport) -> Option<MachinesReport> {
        let node = self.node.upgrade()?;
        let this = node.id();
        let holds = |it: &CopyHolders| it.is_off_the_drives || !it.drives.is_empty();
        let others = peers.keyring_holders.iter().filter(|(_, it)| it.as_ref().is_none_or(holds));
        let here = this.filter(|_| holds(&self.keyring.holders()));
        let with_keyring = others.map(|(id, _)| *id).chain(here).collect();
        let own = Connectivity { reads_metadata: metadata.available, ..node.connectivity() };
        let mut answering = peers.connectivity.clone();
        answering.extend(this.map(|this| (this, Some(own))));
        Some(MachinesReport {
            this,
            with_keyring,
            answering,
            urls: node.machines(),
            forming: node.forming(),
        })
    }

    /// Whether this process lacks the keyring while the cluster seals objects.
    async fn is_sealing_blocked(&self) -> bool {
        if self.keyring.keychain().keyring().is_some() {
            return false;
        }
        let format = self.engine.require_format_2("sealing");
        let format = runtime::timeout(&*self.clock, PATIENCE, format).await;
        !matches!(format, Some(Err(Failure::NotFinalized(_))))
    }

    fn keyring(&self, nodes: &[NodeReport], peers: &PeerDamage, is_blocked: bool) -> KeyringReport {
        let mut others = self.keyring_holders.lock().unwrap_or_else(PoisonError::into_inner);
        others.extend(peers.keyring_holders.clone());
        // Only nodes with drives are looked up, and gateways come and go.
        others.retain(|id, _| nodes.iter().any(|node| node.id == *id));
        let is_missing = self.keyring.keychain().keyring().is_none();
        let mut shares = peers.shares.clone();
        let own = self.node.upgrade().and_then(|node| node.id());
        let own = own.or_else(|| Some(nodes.first()?.id));
        shares.extend(own.map(|own| (own, self.keyring.share_holdings())));
        KeyringReport {
            shares,
            path: self.keyring.path().display().to_string(),
            is_missing,
            blocks_objects: is_missing && is_blocked,
            fault: self.keyring.fault(),
            is_own: self.keyring.is_own(),
            drives: holding_drives(self.keyring.holders(), &others, nodes),
        }
    }

    fn devices(
        &self,
        nodes: &[NodeReport],
        peers: &PeerDamage,
    ) -> BTreeMap<NodeId, MachineDevices> {
        let mut others = self.peer_devices.lock().unwrap_or_else(PoisonError::into_inner);
        others.extend(peers.devices.clone());
        others.retain(|id, _| nodes.iter().any(|node| node.id == *id));
        let own = self.own_devices.current();
        // Under `dev`, this process has the drives of several nodes.
        let is_own =
            |node: &&NodeReport| node.drives.iter().any(|it| own.drives.contains_key(&it.id));
        let mut all = others.clone();
        all.extend(nodes.iter().filter(is_own).map(|node| (node.id, own.clone())));
        all
    }

    fn drive(&self, (drive, status, is_now): &Seen) -> DriveReport {
        let place = self.places.get(drive.id);
        let missing = status.missing_bytes;
        let short =
            || format!("it needs {missing} more bytes of free space. Delete data or add drives");
        let trouble = place.trouble.or_else(|| (missing > 0).then(short));
        let path = place.path.map(|path| path.display().to_string());
        DriveReport {
            id: drive.id,
            path: path.unwrap_or_else(|| drive.path_hint.clone()),
            state: status.state,
            is_refilling: status.refill.is_some(),
            is_silent: !is_now,
            trouble,
            capacity_bytes: status.capacity_bytes,
            available_bytes: status.available_bytes,
            room_bytes: status.room_bytes,
            missing_bytes: status.missing_bytes,
            used_bytes: status.used_bytes,
            shards: status.shards,
            quarantine_bytes: status.quarantine_bytes,
            scrubbed_at_ms: None,
        }
    }

    /// Numbers the nodes in the order of the current layout, so that every machine reports the same names.
    fn nodes(&self, drives: &[Seen]) -> Vec<NodeReport> {
        let mut nodes: Vec<NodeReport> = Vec::new();
        for seen @ (drive, ..) in drives {
            let report = self.drive(seen);
            match nodes.iter_mut().find(|node| node.id == drive.node) {
                Some(node) => node.drives.push(report),
                None => {
                    let name = format!("node-{}", nodes.len() + 1);
                    nodes.push(NodeReport { id: drive.node, name, drives: vec![report] });
                }
            }
        }
        nodes
    }

    async fn metadata(&self) -> (MetadataReport, u64, u64) {
        let mut known = metadata(&self.whereabouts);
        if let Some(keeper) = self.keeper.as_ref().filter(|_| known.wanted > 0) {
            // Machines that join and leave change it.
            known.wanted = u32::try_from(keeper.wanted()).unwrap_or(known.wanted);
        }
        let kv = self.kv.clone();
        let asked = self.store.ask(PATIENCE, async move {
            let status = kv.status().await;
            status
                .inspect_err(
                    |error| tracing::warn!(%error, "the metadata store does not tell its figures"),
                )
                .map_err(|error| error.to_string())
        });
        let asked = asked.await;
        let is_now = asked.is_now();
        match asked.value() {
            Some(Ok(status)) => {
                let mut report = MetadataReport {
                    engine: status.engine.to_owned(),
                    replicas: status.replicas,
                    members: status.members.iter().map(MemberReport::from).collect(),
                    disk_bytes: status.disk_bytes,
                    trouble: status.trouble,
                    refuses_writes: status.refuses_writes,
                    warnings: status.warnings,
                    shards: self.kv.shards(),
                    ..known
                };
                // A machine of release 0.4 also answers from a replica that knows no members yet.
                let is_blank = status.engine == "raft" && status.members.is_empty();
                report.available = is_now && !is_blank && report.has_majority();
                (report, status.commits, status.syncs)
            }
            Some(Err(why)) if known.is_outside => {
                (MetadataReport { trouble: Some(why), ..known }, 0, 0)
            }
            Some(Err(_)) | None => (known, 0, 0),
        }
    }
}

#[async_trait::async_trait]
impl HealthSource for ServerHealth {
    async fn report(&self) -> Report {
        let ((mut report, totals), found, record, encryption) = tokio::join!(
            self.storage_report(),
            self.checks.findings(),
            self.space_record(),
            self.encryption_note()
        );
        let held_bytes = found.backups.as_ref().and_then(|backups| backups.held_bytes);
        report.space = RawSpace::new(totals, &record, &self.shard_uses(held_bytes.unwrap_or(0)));
        report.space.set_metadata(report.metadata.bytes_on_drives());
        report.notes.extend(report.space.note());
        report.notes.extend(encryption);
        let layout = self.engine.layout();
        let lost = &report.redundancy.lost;
        report.notes.extend(report.metadata.speed.and_then(|speed| speed.note(&layout, lost)));
        report.add_cache(self.engine.metrics_snapshot().cache);
        report.jobs = found.jobs;
        for drive in report.nodes.iter_mut().flat_map(|node| &mut node.drives) {
            drive.scrubbed_at_ms = found.scrubbed_at.get(&drive.id).copied();
        }
        report.problems.extend(found.problems);
        report.notes.extend(found.notes);
        report.gauges.extend(found.gauges);
        report.add_backups(found.backups);
        report
    }
}

impl ServerHealth {
    async fn encryption_note(&self) -> Option<String> {
        let engine = self.engine.clone();
        let read = async move { engine.is_encryption_off().await.ok() };
        let is_off = self.is_encryption_off.try_ask(PATIENCE, read).await.value()?;
        is_off.then(|| ENCRYPTION_OFF.to_owned())
    }

    async fn space_record(&self) -> SpaceRecord {
        let kv = self.kv.clone();
        let read = async move { Some(SpaceRecord::read(&*kv).await.ok()?.0) };
        self.space.try_ask(PATIENCE, read).await.value().unwrap_or_default()
    }

    fn shard_uses(&self, held_bytes: u64) -> ShardUses {
        let figures = self.engine.metrics_snapshot();
        ShardUses {
            geometry: self.engine.standard_geometry(),
            current_bytes: figures.bytes,
            noncurrent_bytes: figures.noncurrent_bytes,
            held_bytes,
        }
    }

    async fn storage_report(&self) -> (Report, DriveTotals) {
        let epoch = self.engine.layout().epoch;
        let (drives, (mut metadata, commits, syncs), stored_epoch, damage, is_blocked) = tokio::join!(
            self.look_at_drives(),
            self.metadata(),
            self.stored_epoch(),
            self.ask_others(),
            self.is_sealing_blocked()
        );
        let nodes = self.nodes(&drives);
        metadata.available &= self.reads_metadata(stored_epoch);
        without_lost_drives(&mut metadata, &nodes);
        metadata.speed = super::CommitSpeed::of(&metadata, &self.engine.layout());
        let figures = self.engine.metrics_snapshot();
        let scrub = self.engine.scrub_metrics();
        let mut redundancy = self.redundancy(&self.view(&drives, &damage)).await;
        redundancy.geometry = self.engine.standard_geometry().to_string();
        redundancy.is_uncounted |= stored_epoch.value().flatten() > Some(epoch);
        let inactive = drives.iter().filter(|(drive, ..)| drive.state != DriveRole::Active);
        let report = Report {
            keyring: self.keyring(&nodes, &damage, is_blocked),
            machines: self.machines(&damage, &metadata),
            devices: self.devices(&nodes, &damage),
            nodes,
            inactive_drives: inactive.map(|(drive, ..)| drive.id).collect(),
            metadata,
            redundancy,
            notes: self.shared_disks.clone(),
            workers: self.workers.states(),
            objects: Some(figures.objects),
            counters: vec![
                ("undercroft_repair_operations_total", figures.repair_tasks),
                ("undercroft_repaired_blobs_total", figures.repaired_blobs),
                ("undercroft_repaired_bytes_total", figures.repaired_bytes),
                ("undercroft_rebalanced_bytes_total", figures.moved_bytes),
                ("undercroft_degraded_reads_total", figures.degraded_reads),
                ("undercroft_degraded_writes_total", figures.degraded_writes),
                ("undercroft_commit_conflicts_total", figures.conflicts),
                ("undercroft_unknown_outcomes_total", figures.unknown_outcomes),
                ("undercroft_scrub_frames_total", scrub.frames),
                ("undercroft_scrub_bytes_total", scrub.bytes),
                ("undercroft_scrub_passes_total", scrub.passes),
                ("undercroft_scrub_corrupt_total", scrub.corrupt),
                ("undercroft_scrub_missing_total", scrub.missing),
                ("undercroft_scrub_orphans_total", scrub.orphans),
                ("undercroft_sweep_blobs_total", scrub.blobs),
                ("undercroft_metadata_commits_total", commits),
                ("undercroft_metadata_syncs_total", syncs),
            ],
            gauges: vec![
                ("undercroft_upkeep_ranges", self.engine.held_ranges() as u64),
                ("undercroft_open_reads", figures.open_reads),
                ("undercroft_noncurrent_versions", figures.noncurrent),
                ("undercroft_noncurrent_bytes", figures.noncurrent_bytes),
                ("undercroft_delete_markers", figures.markers),
            ],
            ..Report::default()
        };
        let statuses = drives.iter().map(|(drive, status, _)| (drive, status));
        (report, DriveTotals::new(statuses, self.node.strong_count() > 0))
    }
}

/// A replica on a drive that is not there answers for a moment longer, and counts for nothing.
fn without_lost_drives(metadata: &mut MetadataReport, nodes: &[NodeReport]) {
    let drives = || nodes.iter().flat_map(|node| &node.drives);
    let is_there = |id: &str| {
        let mut lost = drives().filter(|drive| drive.state == DriveState::Away);
        !lost.any(|drive| drive.id.to_string() == id)
    };
    for member in metadata.members.iter_mut().filter(|member| !is_there(&member.drive)) {
        (member.is_up, member.state) = (false, ReplicaState::Down);
        member.trouble.get_or_insert_with(|| "its drive is offline".to_owned());
    }
    metadata.available &= metadata.has_majority();
}

/// What is known of the metadata store without asking it.
fn metadata(whereabouts: &Whereabouts) -> MetadataReport {
    let location = whereabouts.now();
    MetadataReport {
        path: location.path,
        wanted: location.replicas,
        is_outside: location.is_outside,
        is_in_a_drive: !location.within_drives.is_empty(),
        ..MetadataReport::default()
    }
}
