//! Keeps the replicas of the records on drives that are there: tells the engine the places whenever drives come, go or
//! are made anew. The engine does the rest.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kv::{Kv as _, MemberState, MemberStatus};
use kv_raft::{Found, Place, Raft, Site};
use placement::{Drive, DriveRole, Layout};
use runtime::Clock;
use runtime::disk::Disk;
use types::{DriveId, NodeId};

use crate::detached::on_thread;
use crate::places::META_INSIDE;

use super::choice::recommended;

/// How long the engine has to stop the replica of a drive that was lost, before it is told that the drive is back.
const PATIENCE: Duration = Duration::from_secs(10);
/// How often it is asked whether it has.
const LOOK: Duration = Duration::from_millis(50);

/// Name of a replica's directory.
pub(crate) const REPLICA: &str = "replica";

/// The directory of the replica on the drive at `drive`.
pub fn replica_dir(drive: &Path) -> PathBuf {
    drive.join(META_INSIDE).join(REPLICA)
}

/// Whether `place` is sure to hold no replica. Its directory may exist: one that was set aside leaves its lock. Blocks.
pub(crate) fn is_vacant(place: Place) -> bool {
    Raft::survey(None, &[place]).iter().all(|surveyed| surveyed.found == Found::Nothing)
}

/// A drive of `layout` as a site for a replica, unless it is leaving the cluster.
pub(crate) fn site_of(layout: &Layout, drive: &Drive) -> Option<Site> {
    let stays = !matches!(drive.state, DriveRole::Draining | DriveRole::Out);
    stays.then(|| Site {
        drive: drive.id,
        node: drive.node,
        zone: drive.zone.clone(),
        speed_rank: layout.speed_rank(drive),
        is_disabled: drive.state == DriveRole::Disabled,
    })
}

/// The number of replicas at the start.
#[derive(Clone, Copy)]
pub struct ReplicaCount {
    /// How many there are to be.
    pub wanted: usize,
    /// Whether an operator has chosen it; otherwise it follows the number of drives.
    pub is_fixed: bool,
}

/// See the module.
pub struct Keeper {
    raft: Arc<Raft>,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    wanted: AtomicUsize,
    /// Whether `--metadata-replicas` has set their number.
    is_fixed: bool,
    /// All drives of this process; those in service with their directories.
    places: Mutex<BTreeMap<DriveId, Option<(NodeId, PathBuf)>>>,
}

impl Keeper {
    /// Over replicas that are open, on these drives. Those without a directory are away.
    pub fn new(
        raft: Arc<Raft>,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        count: ReplicaCount,
        drives: impl IntoIterator<Item = (DriveId, Option<(NodeId, PathBuf)>)>,
    ) -> Self {
        let places = Mutex::new(drives.into_iter().collect());
        let wanted = AtomicUsize::new(count.wanted);
        let keeper = Self { raft, disk, clock, wanted, is_fixed: count.is_fixed, places };
        keeper.tell();
        keeper
    }

    /// How many replicas there are to be.
    pub fn wanted(&self) -> usize {
        self.wanted.load(Ordering::Relaxed)
    }

    /// The cluster has these drives now, in this process and in others, and so many replicas are to be on them.
    pub(crate) fn spread(&self, sites: Vec<Site>, wanted: usize) {
        self.wanted.store(wanted, Ordering::Relaxed);
        self.raft.set_sites(sites);
        self.tell();
    }

    /// Moves replicas off the drives that are leaving `layout` or have left it, and onto faster ones, and adapts
    /// their number. For a machine without peers.
    pub(crate) fn follow(&self, layout: &Layout) {
        if !self.is_fixed {
            self.wanted.store(recommended(layout.drives.len()), Ordering::Relaxed);
        }
        self.raft.set_sites(layout.drives.iter().filter_map(|it| site_of(layout, it)).collect());
        // A lost drive that has left the layout never returns, so its replica must not keep its vote.
        let mut places = self.places.lock().unwrap_or_else(PoisonError::into_inner);
        places.retain(|drive, place| place.is_some() || layout.drive(*drive).is_some());
        drop(places);
        self.tell();
    }

    /// The place of this drive, which is made anew, is to have a replica again.
    pub fn replace(&self, drive: DriveId) {
        self.raft.replace(drive);
    }

    /// Withdraws [`Keeper::replace`], because the drive was not recreated.
    pub(crate) fn cancel_replace(&self, drive: DriveId) {
        self.raft.cancel_replace(drive);
    }

    /// A drive is no longer there, and neither is what it had.
    pub fn lost(&self, drive: DriveId) {
        self.places.lock().unwrap_or_else(PoisonError::into_inner).insert(drive, None);
        self.tell();
    }

    /// A drive has come back, or was made anew. The engine hears of it once it has stopped the replica that was there,
    /// which may still be running on files that have no names any more.
    pub(crate) fn came(self: &Arc<Self>, drive: DriveId, node: NodeId, path: &Path) {
        let (keeper, path) = (self.clone(), path.to_owned());
        tokio::spawn(async move {
            let clock = &keeper.clock;
            let until = clock.monotonic() + PATIENCE;
            while clock.monotonic() < until && keeper.is_running(drive).await {
                clock.sleep(LOOK).await;
            }
            // An old image of the drive can be from before it had a replica. A drive in service is no empty mount point.
            if keeper.lacks_replica(drive, node, &path).await {
                keeper.replace(drive);
            }
            let mut places = keeper.places.lock().unwrap_or_else(PoisonError::into_inner);
            places.insert(drive, Some((node, path)));
            drop(places);
            keeper.tell();
        });
    }

    async fn lacks_replica(&self, drive: DriveId, node: NodeId, path: &Path) -> bool {
        let place = Place { drive, node, dir: replica_dir(path), disk: self.disk.clone() };
        let looked = on_thread("replica-look", move || is_vacant(place));
        matches!(runtime::timeout(&*self.clock, PATIENCE, looked).await, Some(Ok(true)))
    }

    async fn is_running(&self, drive: DriveId) -> bool {
        let is_it =
            |member: &MemberStatus| member.drive == drive && member.state != MemberState::Down;
        self.raft.status().await.is_ok_and(|status| status.members.iter().any(is_it))
    }

    fn tell(&self) {
        let places = self.places.lock().unwrap_or_else(PoisonError::into_inner);
        let place = |(drive, place): (&DriveId, &Option<(NodeId, PathBuf)>)| {
            let (node, path) = place.as_ref()?;
            let dir = replica_dir(path);
            Some(Place { drive: *drive, node: *node, dir, disk: self.disk.clone() })
        };
        let away = places.iter().filter(|(_, place)| place.is_none()).map(|(drive, _)| *drive);
        self.raft.set_places(
            places.iter().filter_map(place).collect(),
            away.collect(),
            self.wanted(),
        );
    }
}
