//! The handles of a running server that operations act on.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use host::clock::ClockCheck;
use host::cluster::{SingleStore, on_thread};
use host::keyring::KeyringRotation;
use host::latest::Latest;
use host::metadata::cluster_move::MoveFollower;
use host::metadata::{SessionOwner, Whereabouts};
use host::node::{Invitations, Node, NodeStatus, StatusServer};
use host::watch::DriveOrders;
use iam::Iam;
use jobs::Jobs;
use kv::Kv;
use kv::lease::BatchIds;
use kv::transfer::Switch;
use membership::{Records, nodes};
use objects::Engine;
use runtime::disk::Disk;
use runtime::{Runtime, Workers};
use tenancy::{Gate, Secret};
use types::{AccountId, DriveId, NodeId};

use crate::backups::ScheduleState;
use crate::health::traffic::TrafficHistory;
use crate::health::{HealthSource, PATIENCE};
use crate::one_address::OneAddress;
use crate::process::machine::MachineDescription;
use crate::setup::SetupService;

/// A running server.
pub struct Control {
    /// The cluster's records.
    pub kv: Arc<dyn Kv>,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// The object engine.
    pub engine: Engine,
    /// What tenants store and request.
    pub usage: usage::Usage,
    /// The most read objects and the idle prefixes.
    pub patterns: access_patterns::AccessPatterns,
    /// The identity engine.
    pub iam: Iam,
    /// The gate of this process, which explains decisions and has the audit log.
    pub gate: Gate,
    /// The owner of this process's writer sessions.
    pub owner: SessionOwner,
    /// The root account with which the cluster was made: see [`Self::root_account`].
    pub first_root: AccountId,
    /// Batch ids of this process.
    pub writer: BatchIds,
    /// Long, resumable work.
    pub jobs: Jobs,
    /// The targets and queues of bucket events.
    pub events: events::Events,
    /// The functions through which clients read objects.
    pub functions: object_functions::ObjectFunctions,
    /// `None` on a store that takes no tables.
    pub table_backups: Option<table_backups::TableBackups>,
    /// The switch that lets the S3 address serve DynamoDB; `None` on a store that takes no tables.
    pub one_address: Option<Arc<OneAddress>>,
    /// This cluster's place in a pair of sites.
    pub site: standby::LocalSite,
    /// The quotas and rate limits of tenants.
    pub quotas: Arc<quotas::TenantQuotas>,
    /// Reports on drives, metadata and redundancy.
    pub health: Arc<dyn HealthSource>,
    /// This node's status, as its peers receive it.
    pub node_status: StatusServer,
    /// The program's version.
    pub version: &'static str,
    /// The places and settings with which this process started.
    pub machine: MachineDescription,
    /// The secret of the access key that its banner names.
    pub first_secret: Secret,
    /// Adds and replaces drives of this machine.
    pub drives: DriveOrders,
    /// The keyring and the access keys in the cluster's records.
    pub keyring: Arc<KeyringRotation>,
    /// This machine's clock.
    pub clock: ClockCheck,
    /// The guarded client for outside servers.
    pub outbound: outbound::OutboundClient,
    /// Where the records are stored.
    pub store: MetadataStore,
    /// `None` on a server that other machines cannot join.
    pub membership: Option<Membership>,
    /// The background workers of this process.
    pub workers: Arc<Workers>,
    /// This machine's schedules of backups, the local one first.
    pub backups: Vec<Arc<ScheduleState>>,
    /// The clients' requests to this process in the last minutes.
    pub traffic: TrafficHistory,
    /// Applies and exports set-up files. It needs the faces, so the server sets it last.
    pub setup: OnceLock<Arc<dyn SetupService>>,
}

/// The metadata store of a running server.
pub struct MetadataStore {
    /// The cluster's id.
    pub cluster: String,
    /// The newest version of formats and messages that the program supports.
    pub speaks: u32,
    /// Exchanges the store behind [`Control::kv`].
    pub switch: Arc<Switch>,
    /// The location that reports show.
    pub whereabouts: Whereabouts,
    /// The metadata directory.
    pub dir: PathBuf,
    /// Every directory of this machine that may hold a store or a replica.
    pub local_dirs: Vec<PathBuf>,
    /// The disk of these directories and of backups.
    pub disk: Arc<dyn Disk>,
}

impl MetadataStore {
    /// A directory may become a drive although it holds the metadata directory.
    pub(crate) async fn note_new_drive(&self, drive: DriveId, path: PathBuf) {
        // Replicas outlive a hanging disk under the metadata directory, so nothing may wait for that disk.
        if !self.whereabouts.now().is_single() {
            return;
        }
        let store = SingleStore::new(self.disk.clone(), &self.dir);
        if on_thread("store-drive", move || store.depends_on(drive, &path)).await.unwrap_or(true) {
            self.whereabouts.note_drive(drive);
        }
    }

    /// Whether a single store would be lost with the former disk of `drive`, which was at `path`.
    pub(crate) async fn needs_former_disk(&self, drive: DriveId, path: PathBuf) -> bool {
        let store = SingleStore::new(self.disk.clone(), &self.dir);
        self.drive_among(&[drive]).is_some()
            && !on_thread("store-drive", move || store.is_on_new_disk(&path)).await.unwrap_or(false)
    }

    /// The one of `drives` with which a single store would be lost.
    pub(crate) fn drive_among(&self, drives: &[DriveId]) -> Option<DriveId> {
        self.whereabouts.now().within_drives.into_iter().find(|drive| drives.contains(drive))
    }

    /// This machine's part in the moves of a cluster's metadata.
    pub fn follower(&self, runtime: &Runtime) -> MoveFollower {
        MoveFollower {
            cluster: self.cluster.clone(),
            switch: self.switch.clone(),
            whereabouts: self.whereabouts.clone(),
            dir: self.dir.clone(),
            local_dirs: self.local_dirs.clone(),
            disk: self.disk.clone(),
            runtime: runtime.clone(),
            following: Default::default(),
        }
    }
}

/// This node's membership in a cluster of several machines.
pub struct Membership {
    /// The connections to the peers.
    pub node: Arc<Node>,
    /// This node's id.
    pub id: NodeId,
    /// The records of nodes and tokens.
    pub records: Records,
    /// Issues join tokens.
    pub invitations: Arc<Invitations>,
    /// The last list of nodes, for a status while the metadata is unavailable.
    pub last_nodes: Latest<Vec<nodes::Node>>,
}

/// The operation needs a cluster of several machines.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("this server is alone: start it with --node-url to let other machines join")]
pub struct NoCluster;

impl Control {
    /// The answer of this site to a client's write; `None` if it takes writes.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn write_refusal(&self) -> Result<Option<tenancy::site::NotPrimary>, kv::KvError> {
        tenancy::site::refusal(&*self.kv).await
    }

    /// The tenant of an operation that names none. A standby takes over that of its primary.
    pub fn root_account(&self) -> AccountId {
        self.keyring.access_keys.credentials().present_account(self.first_root)
    }

    /// The cluster's inventories.
    pub fn inventories(&self) -> inventory::Inventories {
        inventory::Inventories {
            kv: self.kv.clone(),
            runtime: self.runtime.clone(),
            writer: self.writer.clone(),
            engine: self.engine.clone(),
            gate: self.gate.clone(),
        }
    }

    pub(crate) fn membership(&self) -> Result<&Membership, NoCluster> {
        self.membership.as_ref().ok_or(NoCluster)
    }

    /// The drive or the metadata directory in which the absolute `path` lies. Follows no links.
    pub(crate) fn store_dir_around(&self, path: &Path) -> Option<PathBuf> {
        let dirs = self.keyring.files.drive_dirs().into_iter().chain([self.store.dir.clone()]);
        dirs.filter_map(|dir| std::path::absolute(dir).ok()).find(|dir| path.starts_with(dir))
    }

    /// The status of every node that answers in time, including this one.
    pub(crate) async fn node_statuses(&self) -> BTreeMap<NodeId, NodeStatus> {
        let Some(Membership { node, id, .. }) = &self.membership else { return BTreeMap::new() };
        let mut statuses = node.peer_statuses(PATIENCE).await;
        statuses.insert(*id, self.node_status.status());
        statuses
    }
}
