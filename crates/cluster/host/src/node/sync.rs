//! Follows what becomes of the cluster: drives and nodes that come and go, and the node's own certificate. What is recorded
//! holds within a second or two on every node.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use erasure::Geometry;
use kv::Kv;
use membership::nodes::{self, Node as Recorded, Role};
use membership::{Records, authority};
use net::{Deadlines, NodeAddress, RemoteTransport, RouteTable, Routes, Service, ShardTransport};
use objects::{ClassError, Engine};
use placement::{Drive, FailureDomains, Layout};
use runtime::{Progress, Worker};
use tenancy::Keychain;
use types::{ClusterId, NodeId, Revision, StorageClass};

use super::Node;
use super::members::FollowedMembers;
use super::renewal::Renewal;
use crate::metadata::{Keeper, site_of, wanted};
use crate::records::read_layout;

/// How often it looks.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long new routes wait for the disks to take the list of peers.
const PEERS_PATIENCE: Duration = Duration::from_secs(2);

/// What changes with the cluster.
pub struct ClusterSync {
    /// This node.
    pub node: Arc<Node>,
    /// This node's id.
    pub id: NodeId,
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The routes to all drives.
    pub routes: Arc<Routes>,
    /// Keeps the metadata replicas on drives; absent without replicas.
    pub keeper: Option<Arc<Keeper>>,
    /// `--metadata-replicas`.
    pub replicas: Option<usize>,
    /// How data is cut, as `cluster.toml` says it.
    pub geometry: Option<Geometry>,
    /// `--join`.
    pub listed: Vec<NodeAddress>,
}

impl ClusterSync {
    /// The way to the drives of this layout, as far as it is known where their nodes are; and where replicas of the metadata
    /// may be.
    pub fn route(&self, layout: &Layout, known: &[Recorded]) {
        let others = layout.drives.iter().filter(|drive| drive.node != self.id);
        let drives: HashMap<_, _> = others.map(|drive| (drive.id, drive.node)).collect();
        let clock = &self.node.runtime.clock;
        let carrier = |node: NodeId| {
            // Nobody waits for one that is dead: its drives are away at once.
            if self.node.directory.is_dead(node) {
                return None;
            }
            let link = self.node.directory.link(node, Service::Shards).ok()?;
            let carrier = RemoteTransport::new(link, clock.clone(), Deadlines::default());
            Some((node, Arc::new(carrier) as Arc<dyn ShardTransport>))
        };
        let nodes: BTreeSet<NodeId> = drives.values().copied().collect();
        let nodes = nodes.into_iter().filter_map(carrier).collect();
        self.routes.replace(RouteTable { drives, nodes });
        let Some(keeper) = &self.keeper else { return };
        let drives = self.replica_drives(layout, known);
        let sites = drives.iter().filter_map(|drive| site_of(layout, drive));
        keeper.spread(layout, sites.collect(), self.wanted_voters(layout, &drives));
    }

    /// The drives that may have a metadata replica.
    pub(super) fn replica_drives<'a>(
        &self,
        layout: &'a Layout,
        known: &[Recorded],
    ) -> Vec<&'a Drive> {
        let own = self.node.roles();
        let takes_replicas = |drive: &&Drive| {
            let node = known.iter().find(|node| node.id == drive.node);
            let roles =
                if drive.node == self.id { own } else { node.map_or(own, |n| &n.facts.roles) };
            roles.contains(&Role::Metadata)
        };
        let candidates = layout.drives.iter().filter(takes_replicas);
        candidates.filter(|drive| site_of(layout, drive).is_some()).collect()
    }

    /// The number of metadata replicas for these [`Self::replica_drives`].
    pub(super) fn wanted_voters(&self, layout: &Layout, drives: &[&Drive]) -> usize {
        let uncounted = layout.uncounted(drives.iter().copied());
        let counted = drives.iter().copied().filter(|drive| !uncounted.contains(&drive.node));
        voters(counted.collect(), self.replicas)
    }
}

/// The number of metadata replicas for `drives`. Unless an operator has `asked` for one, it is lowered until no machine or
/// zone needs to hold a majority: five replicas on 6+1+1 drives would not survive the first machine.
fn voters(drives: Vec<&Drive>, asked: Option<usize>) -> usize {
    // What was asked for may be too much for as many drives as there are now.
    if let (Some(_), Ok(count)) = (asked, wanted(drives.len(), asked)) {
        return count;
    }
    let usual = wanted(drives.len(), None).unwrap_or(1);
    let levels = FailureDomains::of(drives.into_iter());
    let survives = |count: &usize| levels.iter().all(|level| level.width(count / 2) >= *count);
    (1..=usual).rev().step_by(2).find(survives).unwrap_or(usual)
}

/// Asks for passes over all records that find what is missing. Wherever one is asked for, the node that looks after the
/// cluster's data does it.
#[derive(Clone)]
pub struct Sweeps {
    engine: Engine,
    has_peers: bool,
    /// The request has yet to be sent to the metadata.
    is_asked: Arc<AtomicBool>,
    /// Set until the metadata has the request.
    is_unsent: Arc<AtomicBool>,
}

impl Sweeps {
    /// Of this engine, and of those of other nodes if it `has_peers`.
    pub fn new(engine: Engine, has_peers: bool) -> Self {
        Self { engine, has_peers, is_asked: Arc::default(), is_unsent: Arc::default() }
    }

    /// Asks for one.
    pub fn ask(&self) {
        self.engine.sweep();
        self.ask_leader();
    }

    pub(crate) fn ask_after_start(&self) {
        if self.has_peers { self.ask_leader() } else { self.engine.sweep_after_start() }
    }

    pub(super) fn ask_leader(&self) {
        self.is_asked.store(self.has_peers, Ordering::Relaxed);
    }

    /// Whether a stop would lose a request.
    pub(crate) fn is_pending(&self) -> bool {
        [&self.is_asked, &self.is_unsent].iter().any(|flag| flag.load(Ordering::Relaxed))
            || self.engine.has_pending_sweep()
    }
}

/// See the module.
pub struct SyncWorker {
    followed: ClusterSync,
    engine: Engine,
    kv: Arc<dyn Kv>,
    records: Records,
    renewal: Renewal,
    sweeps: Sweeps,
    on_layout: Box<dyn Fn(&Layout) + Send + Sync>,
    layout: Option<Revision>,
    /// Of the directory, when the ways to the drives were laid.
    routed: u64,
    /// The store's revision before the last complete look.
    looked: Option<Revision>,
}

impl SyncWorker {
    /// Tells `engine` and what is followed of all that changes in the records from now on. `on_layout` gets each new
    /// layout after the engine.
    pub fn new(
        followed: ClusterSync,
        engine: Engine,
        kv: Arc<dyn Kv>,
        records: Records,
        keychain: Keychain,
        sweeps: Sweeps,
        on_layout: impl Fn(&Layout) + Send + Sync + 'static,
    ) -> Self {
        let renewal = Renewal::new(followed.id, followed.cluster, records.clone(), keychain);
        Self {
            followed,
            engine,
            kv,
            records,
            renewal,
            sweeps,
            on_layout: Box::new(on_layout),
            layout: None,
            routed: 0,
            looked: None,
        }
    }

    async fn look(&mut self) -> anyhow::Result<()> {
        self.follow_sweeps().await?;
        let obstacle = self.forming_obstacle().await;
        let revision = self.kv.settled(kv::Slices::CONTROL).await?;
        if self.looked != Some(revision) || self.routed != self.followed.node.directory.version() {
            self.looked = None;
            self.follow_records().await?;
            self.looked = Some(revision);
            self.followed.node.note_followed(revision);
        }
        // Only now, so that a machine is ready with the geometry of the complete cluster.
        self.followed.node.note_forming(obstacle);
        self.followed.node.note_members_read();
        self.renewal.step(&self.followed.node, &self.engine.layout()).await
    }

    /// A failure is an obstacle and no error, because the cluster forms only if this worker follows the layout.
    async fn forming_obstacle(&self) -> Option<String> {
        self.followed.node.forming()?;
        let finished = self.followed.finish_forming(&self.records).await;
        finished.unwrap_or_else(|error| Some(format!("{error:#}")))
    }

    /// Reads all nodes and the layout, which grow with the cluster.
    async fn follow_records(&mut self) -> anyhow::Result<()> {
        let nodes = self.follow_nodes().await?;
        self.renewal.authority = authority::rotated(&self.records).await?;
        let Some((layout, revision)) = read_layout(&*self.kv).await? else { return Ok(()) };
        if self.layout == Some(revision) {
            return Ok(());
        }
        self.followed.route(&layout, &nodes);
        let geometry = objects::default_geometry(&layout);
        self.engine.set_layout(layout.clone(), geometry);
        (self.on_layout)(&layout);
        self.cut_as_asked().await?;
        if layout.stand_ins.contains_key(&self.followed.id) {
            // This machine is down no more.
            nodes::note_arrival(&self.records, self.followed.id, &[]).await?;
        }
        self.layout = Some(revision);
        Ok(())
    }

    /// What the file says of how data is cut holds once there are enough drives, and where no operator has said otherwise.
    async fn cut_as_asked(&self) -> Result<(), ClassError> {
        let Some(geometry) = self.followed.geometry else { return Ok(()) };
        let classes = self.engine.storage_classes().await?;
        if !classes.iter().any(|class| class.follows_drives) {
            return Ok(());
        }
        match self.engine.set_storage_class(&StorageClass::STANDARD, geometry, None).await {
            // It is asked again when a drive comes.
            Err(ClassError::TooFewDrives { .. }) => Ok(()),
            set => set,
        }
    }

    /// Hands on that a sweep was asked for here, and hears of those that were asked for elsewhere.
    async fn follow_sweeps(&mut self) -> anyhow::Result<()> {
        let Sweeps { is_asked, is_unsent, .. } = &self.sweeps;
        if is_asked.load(Ordering::Relaxed) {
            is_unsent.store(true, Ordering::Relaxed);
            is_asked.store(false, Ordering::Relaxed);
            let sent = membership::sweeps::ask(&self.records).await;
            is_asked.fetch_or(sent.is_err(), Ordering::Relaxed);
            is_unsent.store(false, Ordering::Relaxed);
            sent?;
        }
        if let Some(revision) = membership::sweeps::last(&self.records).await? {
            self.engine.note_sweep_request(revision);
        }
        self.followed.node.note_metadata_read();
        Ok(())
    }

    /// Where other nodes came, went or moved, the ways to their drives are laid anew.
    pub(super) async fn follow_nodes(&mut self) -> anyhow::Result<Vec<Recorded>> {
        let node = &self.followed.node;
        let FollowedMembers { nodes, mut shut_out, mut certificate_ends, trust } =
            node.follow_members(&self.records).await?;
        self.renewal.recorded = nodes.iter().find(|it| it.id == self.followed.id).cloned();
        let version = node.directory.version();
        let remembered = node.remembered_trust();
        if self.routed == version && trust == remembered {
            return Ok(nodes);
        }
        // Before the memory is replaced, which forgets the machines that the records lack.
        for id in remembered.correct_records(&self.records).await? {
            tracing::warn!(node = %id, "the record of a machine was older than its last ban or key, and was corrected");
        }
        self.layout = None;
        // Ephemeral gateways have no replicas to ask, and neither a later start nor a restore may wait for them.
        let mut addresses = node.directory.addresses();
        for gateway in nodes.iter().filter(|other| other.facts.is_ephemeral) {
            addresses.remove(&gateway.id);
            certificate_ends.remove(&gateway.id);
            shut_out.remove(&gateway.id);
        }
        let urls = addresses.iter().map(|(id, address)| (*id, address.to_string())).collect();
        let ids = addresses.keys().copied().collect();
        if let Some(client) = node.client.get() {
            client.set_nodes(ids);
        }
        let stored = node.change_facts(PEERS_PATIENCE, |facts| {
            facts.peers = urls;
            facts.shut_out = shut_out;
            facts.certificate_ends = certificate_ends;
            facts.trust = trust;
            // The machine's files have had the keys since this start.
            facts.sealed_keys = None;
        });
        // The routes must follow the cluster even while no disk takes the file.
        if let Err(error) = stored.await {
            tracing::warn!("the list of peers for the next start may not be stored yet: {error:#}");
        }
        self.routed = version;
        Ok(nodes)
    }
}

#[async_trait::async_trait]
impl Worker for SyncWorker {
    fn name(&self) -> &'static str {
        "cluster-watch"
    }

    fn about(&self) -> &'static str {
        "Follows what nodes and drives the cluster has."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        if let Err(error) = self.look().await {
            self.followed.node.catch_up_with_peers().await;
            // The next look that succeeds sets the peers from the records again.
            self.routed = 0;
            return Err(format!("{error:#}"));
        }
        Ok(Progress::Idle(INTERVAL))
    }
}
