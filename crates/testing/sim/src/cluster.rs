//! A cluster: machines with drives, gateways, one metadata store, and an operator who adds and removes drives.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use erasure::Geometry;
use kv::memory::Memory;
use kv::{Batch, Key, Kv as _, Outcome, control};
use net::ShardId;
use objects::Leaving;
use parking_lot::Mutex;
use placement::{Drive, DriveRole, DriveTier, Layout};
use types::limits::{INLINE_MAX_BYTES, WHOLE_COPY_MAX_BYTES};
use types::{BatchId, DriveId, NodeId, Revision, SessionId, UnixMillis};

use crate::content::Content;
use crate::env::Env;
use crate::gateway::{Gateway, Parts};
use crate::history::History;
use crate::machine::Machine;
use crate::network::Network;
use crate::records::{SPARE, use_format};
use crate::truth::{self, Harm, Records};
use crate::{Plan, Weakness};

/// A layout reaches a gateway within this time.
const NEWS_MAX: Duration = Duration::from_secs(4);
/// A client gives up after this time.
pub(crate) const WRITE_MAX: Duration = Duration::from_secs(25);

/// The operator's sessions are numbered from here on.
const OPERATOR_SESSIONS: u64 = 1 << 62;

/// See the module.
pub(crate) struct Cluster {
    pub(crate) env: Arc<Env>,
    pub(crate) network: Arc<Network>,
    pub(crate) store: Arc<Memory>,
    pub(crate) weakness: Weakness,
    pub(crate) machines: Vec<Machine>,
    pub(crate) gateways: Vec<Gateway>,
    /// How new blobs are cut.
    pub(crate) geometry: Geometry,
    pub(crate) history: History,
    pub(crate) harm: Harm,
    contents: AtomicU64,
    /// The stored layout, as of the operator's last look.
    layout: Mutex<Layout>,
}

impl Cluster {
    /// Machines that run, and gateways that do not.
    pub(crate) async fn new(env: Arc<Env>, plan: &Plan) -> Arc<Self> {
        let dice = &env.dice;
        let geometries = [(2, 1), (2, 1), (2, 2), (3, 2)];
        let (data, parity) = dice.pick(&geometries).unwrap_or((2, 1));
        let geometry = Geometry::new(data, parity).expect("a geometry");
        // Some machines have two drives, and one drive waits in each cluster.
        let count = geometry.total() as u64 + 2 + dice.below(2);
        let machines = count - dice.below(3);
        let place = |drive| (DriveId::new(drive), NodeId::new(1 + (drive - 1) % machines));
        let places: Vec<(DriveId, NodeId)> = (1..=count).map(place).collect();
        let store = if plan.is_sliced { Memory::sliced() } else { Memory::new() };
        let network = Network::new(env.clone());
        use_format(&store, if plan.has_snapshots { 3 } else { 2 }).await;
        if plan.weakness == Weakness::RepeatedBatches {
            store.open_session(SPARE, "spare", UnixMillis(0)).await.expect("opened");
        }
        let machine = |id| {
            let of = |(drive, node): &(DriveId, NodeId)| (*node == id).then_some(*drive);
            let drives: Vec<DriveId> = places.iter().filter_map(of).collect();
            Machine::new(env.clone(), network.clone(), id, &drives)
        };
        let machines: Vec<Machine> = (1..=machines).map(NodeId::new).map(machine).collect();
        let first = places.iter().take(count as usize - 1);
        let drives = first.map(|(drive, node)| entry(*drive, *node)).collect();
        let parts = Parts {
            env: env.clone(),
            network: network.clone(),
            store: store.clone(),
            weakness: plan.weakness,
            spare: Arc::default(),
            places,
        };
        let gateways = (101..103 + dice.below(2)).map(|id| Gateway::new(&parts, NodeId::new(id)));
        let cluster = Self {
            gateways: gateways.collect(),
            env,
            network,
            store,
            weakness: plan.weakness,
            machines,
            geometry,
            history: History::default(),
            harm: Harm::default(),
            contents: AtomicU64::new(0),
            layout: Mutex::new(Layout { drives, ..Layout::empty() }),
        };
        assert!(cluster.store_layout(&cluster.layout(), None).await, "the store is new");
        for machine in &cluster.machines {
            machine.set_lies(plan.weakness == Weakness::LyingDisks);
            machine.start();
        }
        Arc::new(cluster)
    }

    /// A body that nothing else has: in the metadata, as whole copies, in one stripe, or in several.
    pub(crate) fn new_content(&self) -> Content {
        let number = self.contents.fetch_add(1, Ordering::Relaxed);
        let least = match self.env.dice.below(10) {
            0..3 => 100,
            3..5 => INLINE_MAX_BYTES as u64 + 1,
            5..9 => WHOLE_COPY_MAX_BYTES as u64 + 1,
            _ => 140_000,
        };
        Content(least + number)
    }

    /// The layout that counts.
    pub(crate) fn layout(&self) -> Layout {
        self.layout.lock().clone()
    }

    /// Starts a gateway that does not run.
    pub(crate) async fn start(&self, gateway: &Gateway, with_workers: bool) {
        gateway.start(self.layout(), self.geometry, with_workers).await;
        // It may have changed meanwhile.
        self.tell(gateway);
    }

    fn tell(&self, gateway: &Gateway) {
        if let Some(engine) = gateway.engine() {
            engine.set_layout(self.layout(), self.geometry);
        }
    }

    fn machine_of(&self, drive: DriveId) -> Option<&Machine> {
        self.machines.iter().find(|machine| machine.drives().contains(&drive))
    }

    /// Whether the cluster can do without this drive for good: of each blob enough copies are elsewhere, and everything
    /// that is being written began after the last loss.
    async fn bears_loss_of(&self, drive: DriveId) -> bool {
        if self.harm.last().is_some_and(|last| self.env.oldest_work() <= last) {
            return false;
        }
        let layout = self.layout();
        let is_left = |(at, shard): &(DriveId, ShardId)| {
            *at != drive && layout.drive(*at).is_some() && !self.harm.has((*at, *shard))
        };
        let bears = |blob: &object_records::BlobLocation| {
            truth::copies(blob).filter(is_left).count() >= blob.geometry.data()
        };
        Records::read(&self.store).await.blobs.values().all(bears)
    }

    /// Does something to a drive that destroys copies, if the cluster must be able to bear that. Whether it was done.
    pub(crate) async fn destroy(&self, drive: DriveId, deed: impl FnOnce(&Machine) + Send) -> bool {
        // So that nothing happens between the looks.
        tokio::task::unconstrained(async {
            let machine = self.machine_of(drive).filter(|machine| machine.is_sound());
            let Some(machine) = machine else { return false };
            let Some(before) = machine.whole(drive).await else { return false };
            if !self.bears_loss_of(drive).await {
                return false;
            }
            deed(machine);
            let after = machine.whole(drive).await.unwrap_or_default();
            let lost: BTreeSet<ShardId> = before.difference(&after).copied().collect();
            self.env.note(format_args!("drive {drive} has lost {} of its shards", lost.len()));
            self.harm.add(drive, self.env.time.now(), lost.into_iter());
            true
        })
        .await
    }

    async fn stored_layout(&self) -> (Layout, Revision) {
        let found = control::read(&*self.store, &layout_key()).await;
        found.expect("a read").expect("a layout")
    }

    /// Replaces the layout of revision `read`. Returns whether that was still the stored one.
    async fn store_layout(&self, layout: &Layout, read: Option<Revision>) -> bool {
        let newest = self.store.revision().await.expect("a revision");
        let session = SessionId::new(OPERATOR_SESSIONS + newest.0);
        self.store.open_session(session, "operator", UnixMillis(0)).await.expect("a session");
        let mut batch = Batch::default();
        control::put(&mut batch, layout_key(), read, layout).expect("JSON");
        let outcome = self.store.commit(BatchId { session, sequence: 1 }, batch).await;
        self.store.end_session(session).await.expect("ended");
        matches!(outcome, Ok(Outcome::Committed(_)))
    }

    /// Reads the stored layout. If it has changed, each gateway learns of it a little later.
    async fn follow_layout(self: &Arc<Self>) {
        let (stored, _) = self.stored_layout().await;
        let epoch = stored.epoch;
        {
            let mut layout = self.layout.lock();
            if epoch <= layout.epoch {
                return;
            }
            *layout = stored;
        }
        self.env.note(format_args!("layout {epoch}"));
        for at in 0..self.gateways.len() {
            let cluster = self.clone();
            self.env.spawn(async move {
                cluster.env.dawdle(NEWS_MAX).await;
                cluster.tell(&cluster.gateways[at]);
            });
        }
    }

    /// A drive that waits joins.
    pub(crate) async fn add_drive(self: &Arc<Self>) {
        let (layout, revision) = self.stored_layout().await;
        let all = self.machines.iter().flat_map(|m| m.drives().into_iter().map(|d| (d, m.id)));
        let all: Vec<(DriveId, NodeId)> = all.collect();
        // One that has left may not come back: a new one would.
        let highest = layout.drives.iter().map(|drive| drive.id).max();
        if let Some((drive, node)) = all.into_iter().find(|(drive, _)| Some(*drive) > highest) {
            self.env.note(format_args!("drive {drive} joins"));
            let next = layout.with_drive(entry(drive, node)).expect("a new drive");
            self.store_layout(&next, Some(revision)).await;
            self.follow_layout().await;
        }
    }

    /// A drive is to leave, if enough stay.
    pub(crate) async fn drain_drive(self: &Arc<Self>) {
        let (layout, revision) = self.stored_layout().await;
        let active: Vec<DriveId> = layout.active().map(|drive| drive.id).collect();
        if active.len() <= self.geometry.total() {
            return;
        }
        let Some(drive) = self.env.dice.pick(&active) else { return };
        self.env.note(format_args!("drive {drive} is to leave"));
        let next = layout.with_change(drive, |drive| drive.state = DriveRole::Draining);
        self.store_layout(&next.expect("there"), Some(revision)).await;
        self.follow_layout().await;
    }

    /// Tries to remove each draining drive, as `drive remove` does.
    pub(crate) async fn release_drives(self: &Arc<Self>) {
        // A removal whose reply was lost may have committed since.
        self.follow_layout().await;
        let Some(engine) = self.gateways.iter().find_map(Gateway::engine) else { return };
        let drives = self.layout().drives;
        for drive in drives.iter().filter(|drive| drive.state == DriveRole::Draining) {
            let Ok(removal) = engine.judge_removal(Leaving::Drive(drive.id)).await else {
                continue;
            };
            if let Ok(Some(_)) = removal.commit().await {
                self.env.note(format_args!("drive {} leaves", drive.id));
            }
            self.follow_layout().await;
        }
    }
}

fn layout_key() -> Key {
    control::LAYOUT.key(&[]).expect("a key")
}

fn entry(id: DriveId, node: NodeId) -> Drive {
    Drive {
        id,
        node,
        zone: String::new(),
        tier: DriveTier::Hot,
        capacity_bytes: 1 << 40,
        state: DriveRole::Active,
        path_hint: String::new(),
    }
}
