//! Keeps the replicas of the records on drives that are there: tells the engine the places whenever drives come, go or
//! are made anew. The engine does the rest.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kv::{Kv as _, MemberState, MemberStatus};
use kv_raft::{Place, Raft, Site};
use placement::{Drive, DriveRole, Layout};
use runtime::Clock;
use runtime::disk::Disk;
use types::{DriveId, NodeId};

use crate::detached::on_thread;
use crate::places::META_INSIDE;

use super::choice::recommended;
use super::own_drives::OwnDrives;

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
    drives: Mutex<OwnDrives>,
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
        let drives = Mutex::new(OwnDrives::new(drives));
        let wanted = AtomicUsize::new(count.wanted);
        let keeper = Self { raft, disk, clock, wanted, is_fixed: count.is_fixed, drives };
        keeper.tell();
        keeper
    }

    /// How many replicas there are to be.
    pub fn wanted(&self) -> usize {
        self.wanted.load(Ordering::Relaxed)
    }

    /// The cluster has the drives of `layout` now, in this process and in others. So many replicas are to be on `sites`.
    pub(crate) fn spread(&self, layout: &Layout, sites: Vec<Site>, wanted: usize) {
        self.wanted.store(wanted, Ordering::Relaxed);
        self.raft.set_sites(sites);
        self.drives().set_layout(layout.drives.iter().map(|drive| drive.id));
        self.tell();
    }

    /// Moves replicas off the drives that are leaving `layout` or have left it, and onto faster ones, and adapts
    /// their number. For a machine without peers.
    pub(crate) fn follow(&self, layout: &Layout) {
        let wanted = if self.is_fixed { self.wanted() } else { recommended(layout.drives.len()) };
        let sites = layout.drives.iter().filter_map(|it| site_of(layout, it));
        self.spread(layout, sites.collect(), wanted);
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
        self.drives().lose(drive);
        self.tell();
    }

    /// A drive has come back, or was made anew. The engine hears of it once it has stopped the replica that was there,
    /// which may still be running on files that have no names any more.
    pub(crate) fn came(self: &Arc<Self>, drive: DriveId, node: NodeId, path: &Path) {
        let (keeper, path) = (self.clone(), path.to_owned());
        let arrival = self.drives().begin_arrival(drive);
        tokio::spawn(async move {
            let clock = &keeper.clock;
            let until = clock.monotonic() + PATIENCE;
            while clock.monotonic() < until && keeper.is_running(drive).await {
                clock.sleep(LOOK).await;
            }
            // An old image of the drive can be from before it had a replica. A drive in service is no empty mount point.
            let lacks_replica = keeper.lacks_replica(drive, node, &path).await;
            let mut drives = keeper.drives();
            if drives.end_arrival(arrival, node, path) && lacks_replica {
                keeper.replace(drive);
            }
            drop(drives);
            keeper.tell();
        });
    }

    async fn lacks_replica(&self, drive: DriveId, node: NodeId, path: &Path) -> bool {
        let place = Place { drive, node, dir: replica_dir(path), disk: self.disk.clone() };
        let raft = self.raft.clone();
        let looked = on_thread("replica-look", move || raft.is_vacant(&place));
        matches!(runtime::timeout(&*self.clock, PATIENCE, looked).await, Some(Ok(true)))
    }

    async fn is_running(&self, drive: DriveId) -> bool {
        let is_it =
            |member: &MemberStatus| member.drive == drive && member.state != MemberState::Down;
        self.raft.status().await.is_ok_and(|status| status.members.iter().any(is_it))
    }

    fn drives(&self) -> MutexGuard<'_, OwnDrives> {
        self.drives.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn tell(&self) {
        // The lock keeps an older state from overtaking a newer one.
        let drives = self.drives();
        let places = drives.in_service().map(|(drive, node, path)| Place {
            drive,
            node,
            dir: replica_dir(path),
            disk: self.disk.clone(),
        });
        self.raft.set_places(places.collect(), drives.awaited().collect(), self.wanted());
    }
}
