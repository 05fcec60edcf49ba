//! Opens this machine's part of a cluster: takes the locks, reads its records, admits new drives, and reports what is missing. It never formats
//! existing data, and refuses a start with drives but no metadata, which would make a second cluster next to unreachable shards.
//!
//! A first start makes the cluster's record durable, then writes the cluster's id to each drive, then names the drives in the layout. A crash in
//! between leaves drives of this cluster that the layout does not name; the next start admits them.
//!
//! Not here: supervising drives while the process runs ([`crate::watch`]).

mod keyring_files;
mod machine_files;
mod maker;
mod membership_check;
mod names;
mod offline;
mod places;
mod plan;
mod recovered;
mod refusal;
mod remade;
mod remake;
mod removed;
mod restored;
mod single_store;
mod standing;
mod store;
mod survey;
mod takeover;
mod waiting;

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use erasure::Geometry;
use kv::Kv;
use membership::nodes::Role;
use net::LocalTransport;
use placement::{Drive, DriveRole, DriveTier, Layout, LayoutError};
use runtime::Runtime;
use runtime::disk::Disk;
use shards::{OpenError, Store, StoreOptions};
use types::{AccountId, DriveId, NodeId, SessionId};

use crate::farewell::Farewell;

pub use crate::detached::on_thread;
pub use crate::mounts::{MountEntry, disk_of, mount_of, require_mounted};
pub use machine_files::{CopyKeeper, metadata_directory};
pub(crate) use maker::Maker;
pub use maker::is_unverified;
pub use offline::{
    AtRest, SNAPSHOT_LIFE, drive_dirs, metadata_at_rest, metadata_found, metadata_refusal,
    metadata_set_aside,
};
pub use places::{Place, Places};
pub use recovered::{RECOVERY_HOLD, RECOVERY_NOTE, STILL_TO_JOIN, forget_machines, is_recovering};
pub(crate) use refusal::Refusal;
pub use remake::{Remake, Target};
pub(crate) use restored::note_dirs;
pub use single_store::SingleStore;
pub use standing::ReplicaStanding;
pub use survey::{Found, look_at};
pub use takeover::DriveTakeover;
pub use waiting::StartOutdated;

use crate::home::MachineFiles;
use crate::metadata::cluster_move::refuse_if_left;
use crate::metadata::{self, Keeper, Location, SessionOwner, Unclear, Wishes, end_sessions_of};
use crate::node::Node;
use crate::places::Mode;
use crate::records::{ClusterRecord, Control, Published, check_format};
use names::Names;
use plan::{Join, Missing, Plan, Refill};
use remade::Remade;
use store::Opened;
use survey::{Seen, Slot};

/// An open cluster.
pub struct Cluster {
    /// The records.
    pub kv: Arc<dyn Kv>,
    /// The same, as the engine that it is.
    pub store: metadata::Store,
    /// Keeps the replicas of the records on drives that are there, where there are replicas.
    pub keeper: Option<Arc<Keeper>>,
    /// See [`Location::within_drives`].
    pub(crate) metadata_drives: BTreeSet<DriveId>,
    /// The way to the drives of this process.
    pub carrier: Arc<LocalTransport>,
    /// All drives that belong to it, those of other machines among them.
    pub layout: Layout,
    /// This machine among others; `None` with `dev`, where each drive is a node.
    pub node: Option<NodeId>,
    /// What is recorded about it.
    pub record: ClusterRecord,
    /// How new blobs are cut.
    pub geometry: Geometry,
    /// Where each drive is, and what is to be said of it.
    pub places: Arc<Places>,
    /// Makes and opens its drives.
    pub maker: Maker,
    /// What a person should know about this start, a sentence each.
    pub notes: Vec<String>,
    /// Drives of this machine that are lost together, a sentence for each disk.
    pub shared_disks: Vec<String>,
    /// Lost drives that this start has recreated empty.
    pub recreated: Vec<DriveId>,
    /// Whether this start made it.
    pub is_new: bool,
}

/// What opening needs.
pub struct Opener<'a> {
    /// Which drives to look for.
    pub mode: &'a Mode,
    /// The metadata directory.
    pub meta: &'a Path,
    /// The machine's own files.
    pub files: MachineFiles,
    /// How metadata is to be kept.
    pub wishes: &'a Wishes,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// The disk that everything is on.
    pub disk: Arc<dyn Disk>,
    /// This machine, where it is one of several.
    pub node: Option<Arc<Node>>,
    /// How its drives are used.
    pub stores: StoreOptions,
    /// The newest format that this program supports. A new cluster uses it.
    pub speaks: u32,
}

/// How long closing the metadata store, or a drive, may take.
pub const CLOSE_DEADLINE: Duration = Duration::from_secs(10);
/// How long another machine may take to become the leader of the metadata when this one ends.
const HAND_OVER: Duration = Duration::from_secs(2);

impl Opener<'_> {
    /// Opens the cluster, making it first if there is nothing.
    ///
    /// # Errors
    /// A [`Refusal`] when starting would be wrong; other errors when the disk or the metadata store fails.
    pub async fn open(self) -> anyhow::Result<Cluster> {
        let Opened { store, names, former, replica_drives } = self.open_store().await?;
        let opened = async {
            if let Some(node) = &self.node {
                let kv = self.records(&store);
                self.wait_for(node, &*kv, &replica_drives).await?;
                if let metadata::Store::Replicas(raft) = &store {
                    node.compare_with_peers(raft, &*kv).await?;
                }
            }
            self.open_with(&store, &names).await
        };
        match opened.await {
            Ok(cluster) => {
                let settled = self.settle(cluster, former).await;
                if settled.is_err() {
                    // Best effort, as below.
                    let _ = store.close(CLOSE_DEADLINE).await;
                }
                settled
            }
            Err(error) => {
                // Best effort: what failed above is what a person must hear of.
                let _ = store.close(CLOSE_DEADLINE).await;
                Err(error)
            }
        }
    }

    async fn open_with(&self, store: &metadata::Store, names: &Names) -> anyhow::Result<Cluster> {
        let kv = self.records(store);
        let known = self.check_node(&*kv).await?;
        refuse_if_left(&*kv, &store.engine(), known.is_some()).await?;
        let by = known.map_or(SessionOwner::FirstStart, SessionOwner::Node);
        self.update_restored(&kv, by).await.context("updating the restored records")?;
        let mut control = Control::new(kv.clone(), self.runtime.clone(), by);
        let stored_layout = control.layout().await?;
        let (record, is_new) = match control.record().await? {
            Some(record) => (record, stored_layout.is_none()),
            None => {
                // Without a record there must be no drive either: it would belong to lost metadata.
                self.look_for_orphans()?;
                (control.create_record(names.cluster.clone(), self.speaks).await?, true)
            }
        };
        let slots = survey::slots(&*self.disk, self.mode, stored_layout.as_ref())?;
        let seen = survey::look(&self.disk, slots);
        let layout = stored_layout.clone().unwrap_or_else(Layout::empty);
        self.check_store(store, &record.id, &layout, &seen).await?;
        let (seen, notes) = removed::leave_out(&layout, known, seen);
        let plan = plan::plan(&part_of(&layout, known), &record.id, seen, self.refill())?;
        let drives = layout.drives.len() + plan.join.len();
        metadata::wanted(drives, self.wishes.replicas).map_err(Refusal::Unclear)?;
        // Before the first drive is made: without the marker, a first start that was cut short looks like this.
        self.mark(store, &record.id)?;
        let remade = Remade::read(self.files.clone());
        let mut maker =
            Maker::new(self.disk.clone(), self.runtime.clone(), record.id.clone(), remade);
        maker.options = self.stores.clone();
        let mut opening = Opening { notes, ..Opening::new(maker) };
        let layout = self.open_drives(layout, plan, names, &mut opening)?;
        let node = known.or_else(|| self.serve_node(&layout));
        if self.node.is_some() || matches!(store, metadata::Store::Outside(..)) {
            // Only now: the locks of the drives say that no other process of this node runs.
            end_former(&*kv, owner(node, &layout), control.session()).await?;
        }
        let Opening { maker, places, stores, notes, refilled } = opening;
        if stores.is_empty() && self.has_drives() && !part_of(&layout, known).drives.is_empty() {
            return Err(Refusal::NothingLeft { drives: layout.drives.len(), notes }.into());
        }
        let zone = self.zone();
        let before = stored_layout.unwrap_or_else(Layout::empty);
        let published =
            control.publish(|stored| merged(stored, &before, &layout, known, &zone)).await?;
        let Published { record, layout, geometry } = published;
        control.end().await?;
        let (carrier, places) = (Arc::new(LocalTransport::new(stores)), Arc::new(places));
        let (store, keeper) = (store.clone(), None);
        let metadata_drives = match store {
            metadata::Store::Single(_) => {
                SingleStore::new(self.disk.clone(), self.meta).drives(&places, &layout)
            }
            metadata::Store::Replicas(_) | metadata::Store::Outside(..) => BTreeSet::new(),
        };
        let mut cluster = Cluster {
            kv,
            store,
            keeper,
            metadata_drives,
            carrier,
            layout,
            node,
            record,
            geometry,
            places,
            maker,
            notes,
            shared_disks: self.shared_disks(),
            recreated: refilled.clone(),
            is_new,
        };
        self.keep(&mut cluster, &refilled)?;
        Ok(cluster)
    }

    /// Refuses a store that has the records of other machines, or of another cluster.
    async fn check_store(
        &self,
        store: &metadata::Store,
        cluster: &str,
        layout: &Layout,
        seen: &[Seen],
    ) -> anyhow::Result<()> {
        let is_elsewhere = matches!(store, metadata::Store::Outside(..))
            && self.node_id().is_none()
            && !layout.drives.is_empty()
            && !seen.iter().any(|seen| seen.identity().is_some());
        if is_elsewhere {
            return Err(Refusal::Elsewhere { cluster: cluster.to_owned() }.into());
        }
        if self.node.as_ref().and_then(|node| node.cluster()).is_some_and(|c| c != cluster) {
            return Err(Refusal::NoNode { meta: self.meta.to_owned() }.into());
        }
        if let metadata::Store::Outside(outside, _) = store {
            // The first start knows which only now.
            outside.belong(cluster).await.context("the metadata is of another cluster")?;
        }
        Ok(())
    }

    /// Carries out a plan; gives the layout with the drives that joined.
    fn open_drives(
        &self,
        mut layout: Layout,
        plan: Plan,
        names: &Names,
        opening: &mut Opening,
    ) -> anyhow::Result<Layout> {
        plan.missing.into_iter().for_each(|missing| opening.miss(missing));
        let opened = opening.maker.open_all(plan.open.iter().map(|(slot, _)| &*slot.path));
        for ((slot, id), opened) in plan.open.into_iter().zip(opened) {
            layout = opening.take(layout, slot, id, opened)?;
        }
        for (slot, id) in plan.refill {
            layout = opening.refill(layout, slot, id)?;
        }
        let serve_node = self.serve_node(&layout);
        let first_start = layout.drives.is_empty();
        for Join { slot, identity } in plan.join {
            let path = &slot.path;
            let identity = match identity {
                Some(identity) => identity,
                None => {
                    let (drive, node) = names.of(path, &*self.runtime.entropy);
                    let made = opening.maker.make(path, drive, serve_node.unwrap_or(node));
                    made.map_err(Refusal::Drive)?
                }
            };
            let store = opening.maker.open(path).map_err(Refusal::Drive)?;
            let space = self.disk.space(path).with_context(|| cannot("measure", path))?;
            let drive = Drive {
                id: identity.drive,
                node: identity.node,
                zone: self.zone(),
                tier: DriveTier::Hot,
                capacity_bytes: space.total,
                state: self.drive_role(),
                path_hint: slot.hint,
            };
            layout = layout.with_drive(drive)?;
            if !first_start {
                let path = path.display();
                opening
                    .notes
                    .push(format!("Drive {} ({path}) has joined the cluster.", identity.drive));
            }
            opening.add(identity.drive, slot.path, store);
        }
        Ok(layout)
    }

    /// With `dev` all drives are on one disk by design.
    fn shared_disks(&self) -> Vec<String> {
        let Mode::Serve { data, .. } = self.mode else { return Vec::new() };
        let shared = crate::mounts::shared(&*self.disk, data.iter().map(PathBuf::as_path));
        let say = |drives: Vec<&Path>| {
            let device = |path: &Path| self.disk.device(path).ok();
            let is_one = drives.windows(2).all(|pair| device(pair[0]) == device(pair[1]));
            let what = if is_one { "file system: if its disk" } else { "disk or pool: if it" };
            let drives: Vec<_> = drives.iter().map(|path| path.display().to_string()).collect();
            format!("{} are on one {what} is lost, they are lost together.", drives.join(", "))
        };
        shared.into_iter().map(say).collect()
    }

    fn refill(&self) -> Refill<'_> {
        match self.mode {
            Mode::Dev { .. } => Refill::All,
            Mode::Serve { accept_empty, .. } => Refill::Only(accept_empty),
        }
    }

    /// With `serve`, all drives of this machine are one node, if one is known; with `dev`, each is a node of its own
    /// (`None`).
    fn serve_node(&self, layout: &Layout) -> Option<NodeId> {
        match self.mode {
            Mode::Dev { .. } => None,
            Mode::Serve { .. } => {
                let known = self.node_id();
                known.or_else(|| layout.drives.first().map(|drive| drive.node))
            }
        }
    }

    /// This machine's id, once it has been admitted as one of several.
    fn node_id(&self) -> Option<NodeId> {
        self.node.as_ref()?.id()
    }

    /// The id that its drives get: also that which people gave it.
    fn future_id(&self) -> Option<NodeId> {
        self.node_id().or_else(|| self.node.as_ref()?.named())
    }

    /// This machine's id, if it is one of several. Refuses records of a newer format.
    async fn check_node(&self, kv: &dyn Kv) -> anyhow::Result<Option<NodeId>> {
        let known = self.node_id();
        check_format(kv, self.speaks).await?;
        if known.is_none() && !self.needs_no_identity(kv).await? {
            return Err(Refusal::NoNode { meta: self.meta.to_owned() }.into());
        }
        Ok(known)
    }

    /// Whether this machine has any: one that only serves clients needs none.
    fn has_drives(&self) -> bool {
        !matches!(self.mode, Mode::Serve { data, .. } if data.is_empty())
    }

    /// What new drives of this machine are for.
    fn drive_role(&self) -> DriveRole {
        let is_for_data = |node: &Arc<Node>| node.roles().contains(&Role::Data);
        match self.node.as_ref().is_none_or(is_for_data) {
            true => DriveRole::Active,
            false => DriveRole::Metadata,
        }
    }

    fn zone(&self) -> String {
        self.node.as_ref().map(|node| node.zone().to_owned()).unwrap_or_default()
    }

    /// Refuses a cluster without records when there is a drive: without metadata nobody could tell what its data is.
    fn look_for_orphans(&self) -> anyhow::Result<()> {
        let slots = survey::slots(&*self.disk, self.mode, None)?;
        let seen = survey::look(&self.disk, slots);
        match seen.iter().find(|seen| seen.identity().is_some()) {
            None => Ok(()),
            Some(Seen { slot, .. }) => {
                let meta = self.meta.display().to_string();
                let drive = slot.path.display().to_string();
                Err(Refusal::Unclear(Unclear::Lost { meta, drive }).into())
            }
        }
    }
}

/// Drives opened so far.
struct Opening {
    maker: Maker,
    places: Places,
    stores: HashMap<DriveId, Arc<Store>>,
    notes: Vec<String>,
    /// Drives that were made anew.
    refilled: Vec<DriveId>,
}

impl Opening {
    fn new(maker: Maker) -> Self {
        let (places, stores) = (Places::default(), HashMap::new());
        Self { maker, places, stores, notes: Vec::new(), refilled: Vec::new() }
    }

    /// Takes a drive of the layout; one that could not be opened is missing.
    fn take(
        &mut self,
        layout: Layout,
        slot: Slot,
        id: DriveId,
        opened: Result<Arc<Store>, OpenError>,
    ) -> anyhow::Result<Layout> {
        match opened {
            Ok(store) => {
                self.add(id, slot.path, store);
                let is_moved = layout.drive(id).is_some_and(|drive| drive.path_hint != slot.hint);
                let moved = || layout.with_change(id, |drive| drive.path_hint = slot.hint.clone());
                if is_moved { Ok(moved()?) } else { Ok(layout) }
            }
            Err(error @ OpenError::Locked { .. }) => Err(Refusal::Drive(error).into()),
            Err(error) => {
                let why = format!("it cannot be opened, and nothing on it was changed: {error}");
                self.miss(Missing { drive: id, path: Some(slot.path), why });
                Ok(layout)
            }
        }
    }

    /// Makes a lost drive anew in the place where it was.
    fn refill(&mut self, layout: Layout, slot: Slot, id: DriveId) -> anyhow::Result<Layout> {
        let Some(node) = layout.drive(id).map(|drive| drive.node) else { return Ok(layout) };
        match self.maker.make_again(&slot.path, id, node) {
            Ok(()) => {
                self.notes.push(refilled(id, &slot.path));
                self.refilled.push(id);
                let opened = self.maker.open(&slot.path);
                self.take(layout, slot, id, opened)
            }
            Err(error) => {
                let why = format!("it was lost, and cannot be recreated: {error}");
                self.miss(Missing { drive: id, path: Some(slot.path), why });
                Ok(layout)
            }
        }
    }

    fn add(&mut self, id: DriveId, path: PathBuf, store: Arc<Store>) {
        self.places.set(id, Place { path: Some(path), trouble: None });
        self.stores.insert(id, store);
    }

    fn miss(&mut self, Missing { drive, path, why }: Missing) {
        self.notes.push(format!("Drive {drive} is missing: {why}."));
        self.places.set(drive, Place { path, trouble: Some(why) });
    }
}

impl Cluster {
    /// Drives of this machine that are not open.
    pub fn missing(&self) -> usize {
        let (open, own) = (self.carrier.drives(), part_of(&self.layout, self.node));
        own.drives.iter().filter(|drive| !open.contains(&drive.id)).count()
    }

    /// Drives of this machine that were lost and made again empty, and lack shards until repair has refilled them.
    pub fn refilling(&self) -> usize {
        let open = self.carrier.drives().into_iter().filter_map(|id| self.carrier.store_of(id));
        open.filter_map(|store| store.status().refill).filter(|it| !is_unverified(*it)).count()
    }

    /// Whether other machines have drives, too.
    pub fn has_others(&self) -> bool {
        let drives = &self.layout.drives;
        self.node.is_some_and(|own| drives.iter().any(|drive| drive.node != own))
    }

    /// The account of keys that name none.
    pub fn root_account(&self) -> AccountId {
        self.record.root_account
    }

    /// Closes drives and metadata, in this order. Whatever was acknowledged is durable already, so a drive that
    /// hangs is left alone after a while.
    pub async fn close(self, farewell: &Farewell) -> anyhow::Result<()> {
        let drives = self.carrier.drives();
        let stores = drives.into_iter().filter_map(|id| self.carrier.detach(id));
        let closing: Vec<_> = stores.map(|store| self.maker.close(store)).collect();
        for closed in closing {
            let closed = self.maker.within(CLOSE_DEADLINE, closed).await;
            if !matches!(closed, Some(Ok(()))) {
                tracing::warn!("a drive does not close: its next start has more to read");
            }
        }
        self.store.leave(farewell, CLOSE_DEADLINE).await
    }

    /// Lets another machine lead the metadata, if this one does and there is another; it serves on meanwhile.
    #[runtime::boxed]
    pub async fn hand_over(&self) {
        if let metadata::Store::Replicas(replicas) = &self.store {
            replicas.hand_over(HAND_OVER).await;
        }
    }

    /// Whether another machine has shown that the replicas here started from an old copy of their drives.
    pub fn started_on_old_copy(&self) -> bool {
        matches!(&self.store, metadata::Store::Replicas(replicas) if replicas.started_on_old_copy())
    }

    /// The directory of its single store, if it has one in `meta`.
    pub fn single_store(&self, meta: &Path) -> Option<SingleStore> {
        let is_single = matches!(self.store, metadata::Store::Single(_));
        is_single.then(|| SingleStore::new(self.maker.disk().clone(), meta))
    }

    /// Where the metadata is; `meta` is its directory.
    pub fn metadata_location(&self, meta: &Path) -> Location {
        let wanted = self.keeper.as_ref().map_or(0, |keeper| keeper.wanted());
        Location {
            path: self.store.place(meta),
            replicas: u32::try_from(wanted).unwrap_or(0),
            is_outside: matches!(self.store, metadata::Store::Outside(..)),
            within_drives: self.metadata_drives.clone(),
        }
    }

    /// Drives that may be lost before the metadata is, as of now; `None` when drives do not matter to it.
    pub fn metadata_bears(&self) -> Option<usize> {
        match &self.keeper {
            Some(keeper) => {
                // Those that were made again empty have no replica yet.
                let lost = self.missing() + self.refilling();
                let there = self.layout.drives.len().saturating_sub(lost);
                let wanted = keeper.wanted();
                Some(there.min(wanted).saturating_sub(wanted / 2 + 1))
            }
            None => (!self.metadata_drives.is_empty()).then_some(0),
        }
    }

    /// The owner of this process's writer sessions.
    pub fn owner(&self) -> SessionOwner {
        owner(self.node, &self.layout)
    }
}

/// Ends the writer sessions of a node, but for its `own`; those of a process that is no node yet stay.
///
/// # Errors
/// When the store does not answer.
async fn end_former(
    kv: &dyn Kv,
    owner: SessionOwner,
    own: Option<SessionId>,
) -> anyhow::Result<()> {
    let SessionOwner::Node(_) = owner else { return Ok(()) };
    let ended = end_sessions_of(kv, owner, own).await;
    ended.context("ending the writer sessions of former processes")
}

/// The owner of this process's writer sessions. With `dev` all drives are on one machine, and the first one's node stands
/// for it.
fn owner(node: Option<NodeId>, layout: &Layout) -> SessionOwner {
    let node = node.or_else(|| layout.drives.first().map(|drive| drive.node));
    node.map_or(SessionOwner::FirstStart, SessionOwner::Node)
}

/// The drives of this machine; all of them where there is no other.
fn part_of(layout: &Layout, node: Option<NodeId>) -> Layout {
    let mut part = layout.clone();
    part.drives.retain(|drive| node.is_none_or(|node| drive.node == node));
    part
}

/// The layout that is `stored` now, with this machine's drives as they are in `ours`. What they are for, operators say.
/// `before` is the layout from which the start has made `ours`.
fn merged(
    stored: &Layout,
    before: &Layout,
    ours: &Layout,
    node: Option<NodeId>,
    zone: &str,
) -> Result<Layout, LayoutError> {
    if node.is_none() {
        return Ok(ours.clone());
    }
    let mut merged = stored.clone();
    for mut drive in part_of(ours, node).drives {
        zone.clone_into(&mut drive.zone);
        merged = match merged.drive(drive.id) {
            // An operator has removed it while the drives were opened.
            None if before.drive(drive.id).is_some() => merged,
            None => merged.with_drive(drive)?,
            Some(known) if (&known.path_hint, &known.zone) == (&drive.path_hint, &drive.zone) => {
                merged
            }
            Some(_) => merged.with_change(drive.id, |known| {
                (known.path_hint, known.zone) = (drive.path_hint, drive.zone);
            })?,
        };
    }
    Ok(merged)
}

/// What is said of a drive that was made anew.
pub fn refilled(id: DriveId, path: &Path) -> String {
    let path = path.display();
    format!(
        "Drive {id} was lost: {path} was empty. The server recreated it, and repair refills it."
    )
}

/// What is at the place of a drive instead of it, and what a person can do; without a full stop. With `is_dev`
/// empty places fill themselves.
pub(crate) fn vacancy(drive: DriveId, path: &Path, found: &Found, is_dev: bool) -> String {
    plan::vacancy(drive, path, found, if is_dev { Refill::All } else { Refill::Only(&[]) })
}

/// For error messages: `cannot make DIR`.
fn cannot(what: &str, path: &Path) -> String {
    format!("cannot {what} {}", path.display())
}

#[cfg(test)]
mod tests;
