//! Drives that operators want while the server runs: new ones, and lost ones made anew. Written by whoever asks, read by the
//! watch, which opens them.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use placement::{Drive, DriveRole, DriveTier, Layout};
use runtime::disk::Disk;
use shards::{OpenError, Store};
use types::{DriveId, ErrorKind, NodeId};

use super::{POLL, SLOW, Watched};
use crate::cluster::{Cluster, Found, Maker, Place, Places, look_at, on_thread};
use crate::home::MachineFiles;
use crate::metadata::Keeper;
use crate::places::META_INSIDE;

/// How long a drive's replacement stays pending. An operator may order it just before swapping the disk. It must expire,
/// because a directory that is empty later may be a mount point without its disk.
pub const REFILL_ORDER_LIFETIME: Duration = Duration::from_secs(15 * 60);

/// See the module. Cheap to clone.
#[derive(Clone)]
pub struct DriveOrders {
    maker: Maker,
    places: Arc<Places>,
    keeper: Option<Arc<Keeper>>,
    asked: Arc<Mutex<Asked>>,
}

/// A directory did not become a drive.
#[derive(Debug, thiserror::Error)]
pub enum NewDriveError {
    /// The directory is a drive already.
    #[error("{} is a drive of another cluster", .0.display())]
    Foreign(PathBuf),
    /// The layout has the drive on another node.
    #[error(
        "drive {0} still belongs to node {1}: first remove the drive or that node, with --forced"
    )]
    OnOtherNode(DriveId, NodeId),
    /// The directory holds the named entry.
    #[error("{} is not empty (there is {entry:?}): nothing was changed", path.display())]
    NotEmpty {
        /// The directory.
        path: PathBuf,
        /// One of its entries.
        entry: String,
    },
    /// The directory cannot be read or measured.
    #[error("{} cannot be used: {why}", path.display())]
    Unusable {
        /// The directory.
        path: PathBuf,
        /// The operating system's error.
        why: String,
    },
    /// The drive's files cannot be written in the directory.
    #[error(transparent)]
    Format(#[from] OpenError),
    /// The thread that formats the drive did not start.
    #[error("the system gives no threads")]
    NoThread,
}

impl NewDriveError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Foreign(_)
            | Self::OnOtherNode(..)
            | Self::NotEmpty { .. }
            | Self::Unusable { .. }
            | Self::Format(_) => ErrorKind::Invalid,
            Self::NoThread => ErrorKind::Unavailable,
        }
    }
}

#[derive(Default)]
struct Asked {
    /// Drives of this machine.
    own: HashSet<DriveId>,
    /// Those that may be made anew in their empty places.
    refill: HashMap<DriveId, RefillOrder>,
    /// A lock for each directory that was to become a drive.
    making: HashMap<PathBuf, Arc<tokio::sync::Mutex<()>>>,
    /// Those that were made, and that the layout does not have yet.
    expected: Vec<Watched>,
    /// Those that the watch does not know yet.
    new: Vec<Watched>,
}

#[derive(Default)]
struct RefillOrder {
    /// On the monotonic clock.
    expires_at: Duration,
    /// Set once the drive's directory has been formatted.
    is_recreated: bool,
}

impl DriveOrders {
    /// For the drives of `cluster` that are this machine's.
    pub(super) fn new(cluster: &Cluster, own: impl Iterator<Item = DriveId>) -> Self {
        let asked = Asked { own: own.collect(), ..Asked::default() };
        Self {
            maker: cluster.maker.clone(),
            places: cluster.places.clone(),
            keeper: cluster.keeper.clone(),
            asked: Arc::new(Mutex::new(asked)),
        }
    }

    /// Makes the directory at `path` a drive of this `node`. The `layout` does not have it yet. A drive that has left
    /// the layout keeps its id and its shards. It comes into service through [`Self::admit`].
    ///
    /// # Errors
    /// When there is something in it, or the disk fails.
    #[runtime::boxed]
    pub async fn make(
        &self,
        path: &Path,
        node: NodeId,
        layout: Layout,
    ) -> Result<Drive, NewDriveError> {
        let maker = self.maker.clone();
        let place = path.to_owned();
        let removed = layout.removed.clone();
        // A repeated command may meet the first on a hanging disk, and both would give the drive an id.
        let lock = self.asked().making.entry(place.clone()).or_default().clone();
        let alone = lock.lock_owned().await;
        let made = on_thread("drive-make", move || {
            let _alone = alone;
            make(&maker, &place, node, &layout)
        });
        let drive = made.await.map_err(|_| NewDriveError::NoThread)??;
        // A place that had a replica gets no new one without this.
        if let Some(keeper) = &self.keeper
            && removed.iter().any(|removed| removed.id == drive.id)
        {
            keeper.replace(drive.id);
        }
        let mut asked = self.asked();
        asked.expected.retain(|earlier| earlier.id != drive.id);
        asked.expected.push(Watched::new(drive.id, node, path.to_owned()));
        Ok(drive)
    }

    /// The drives that were made, and that `layout` has, come into service within seconds. The workers that follow the
    /// layout call this too, because a change may commit although its command has failed.
    pub fn admit(&self, layout: &Layout) {
        let Asked { own, expected, new, .. } = &mut *self.asked();
        let is_recorded = |it: &mut Watched| layout.drive(it.id).is_some_and(|d| d.node == it.node);
        for drive in expected.extract_if(.., is_recorded) {
            self.places.set(drive.id, Place { path: Some(drive.path.clone()), trouble: None });
            own.insert(drive.id);
            new.push(drive);
        }
    }

    /// Lets the drive be recreated if its directory is empty within [`REFILL_ORDER_LIFETIME`]. Returns `false` if the
    /// drive is on another machine.
    pub fn refill(&self, drive: DriveId) -> bool {
        let mut asked = self.asked();
        if !asked.own.contains(&drive) {
            return false;
        }
        asked.refill.entry(drive).or_default().expires_at = self.now() + REFILL_ORDER_LIFETIME;
        if let Some(keeper) = &self.keeper {
            keeper.replace(drive);
        }
        true
    }

    /// Waits until the drive is recreated, because a restart forgets the order. Returns `false` if its directory is not
    /// empty, or if the disk is slow.
    #[runtime::boxed]
    pub async fn await_refill(&self, drive: DriveId) -> bool {
        let Some(path) = self.places.get(drive).path else { return false };
        let (maker, clock) = (self.maker.clone(), &*self.maker.runtime().clock);
        let recreated = async {
            let found = on_thread("drive-look", move || look_at(maker.disk(), &path)).await;
            while matches!(found, Ok(Found::Empty)) && self.may_refill(drive) {
                clock.sleep(POLL).await;
            }
        };
        runtime::timeout(clock, 2 * SLOW, recreated).await;
        !self.may_refill(drive)
    }

    /// The time until the drive's pending replacement expires; `None` without one.
    pub fn refill_time_left(&self, drive: DriveId) -> Option<Duration> {
        let expires_at = self.asked().refill.get(&drive)?.expires_at;
        expires_at.checked_sub(self.now())
    }

    /// Moves the metadata replicas of a machine without peers off the drives that leave `layout`.
    pub fn follow(&self, layout: &Layout) {
        if let Some(keeper) = &self.keeper {
            keeper.follow(layout);
        }
    }

    /// The machine's own files, which follow its drives.
    pub fn files(&self) -> &MachineFiles {
        self.maker.files()
    }

    /// Whether a refill was asked for.
    pub(super) fn may_refill(&self, drive: DriveId) -> bool {
        self.asked().refill.contains_key(&drive)
    }

    /// Notes that the drive's directory has been formatted.
    pub(super) fn note_recreated(&self, drive: DriveId) {
        if let Some(order) = self.asked().refill.get_mut(&drive) {
            order.is_recreated = true;
        }
    }

    /// Ends the drive's order, because the drive has come into service.
    pub(super) fn finish(&self, drive: DriveId) {
        self.end_order(&mut self.asked(), drive);
    }

    /// Ends the drive's order if its time is up.
    pub(super) fn expire(&self, drive: DriveId, now: Duration) {
        let mut asked = self.asked();
        if asked.refill.get(&drive).is_some_and(|order| order.expires_at <= now) {
            self.end_order(&mut asked, drive);
            tracing::info!(%drive, "the pending replacement of the drive has expired");
        }
    }

    /// A recreated drive keeps its permission for a new metadata replica, which is made only after the drive has opened.
    fn end_order(&self, asked: &mut Asked, drive: DriveId) {
        let is_unused = asked.refill.remove(&drive).is_some_and(|order| !order.is_recreated);
        if is_unused && let Some(keeper) = &self.keeper {
            keeper.cancel_replace(drive);
        }
    }

    /// Those that came since this was asked last.
    pub(super) fn take_new(&self) -> Vec<Watched> {
        std::mem::take(&mut self.asked().new)
    }

    fn now(&self) -> Duration {
        self.maker.runtime().clock.monotonic()
    }

    fn asked(&self) -> MutexGuard<'_, Asked> {
        self.asked.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn make(maker: &Maker, path: &Path, node: NodeId, layout: &Layout) -> Result<Drive, NewDriveError> {
    let unusable = |why| NewDriveError::Unusable { path: path.to_owned(), why };
    let id = match look_at(maker.disk(), path) {
        Found::Empty => {
            let id = DriveId::new(maker.runtime().entropy.nonzero_u64());
            maker.make(path, id, node)?.drive
        }
        // It was removed, or a crash came between making it and recording it.
        Found::Drive(identity) if identity.cluster == maker.cluster() && identity.node == node => {
            identity.drive
        }
        Found::Drive(identity) if identity.cluster == maker.cluster() => {
            if let Some(drive) = layout.drive(identity.drive).filter(|drive| drive.node != node) {
                return Err(NewDriveError::OnOtherNode(drive.id, drive.node));
            }
            // A start must not find the other machine's identity and stale replica here.
            let disk = &**maker.disk();
            Store::reassign(disk, path, node, || set_meta_aside(disk, path, identity.node))?;
            identity.drive
        }
        Found::Drive(_) => return Err(NewDriveError::Foreign(path.to_owned())),
        Found::Other(entry) => {
            return Err(NewDriveError::NotEmpty { path: path.to_owned(), entry });
        }
        Found::Unreadable(why) => return Err(unusable(why)),
    };
    let space = maker.disk().space(path).map_err(|error| unusable(error.to_string()))?;
    Ok(Drive {
        id,
        node,
        zone: String::new(),
        tier: DriveTier::Hot,
        capacity_bytes: space.total,
        state: DriveRole::Active,
        path_hint: path.display().to_string(),
    })
}

/// Renames the drive's `meta`. It is not deleted, because an operator may have kept a backup or a keyring there.
fn set_meta_aside(disk: &dyn Disk, drive: &Path, former: NodeId) -> std::io::Result<()> {
    let meta = drive.join(META_INSIDE);
    if disk.exists(&meta)? {
        let aside = meta.with_extension(format!("former-{former}"));
        disk.rename(&meta, &aside)?;
        tracing::warn!(
            "{} has the files of the drive's former machine: delete it",
            aside.display()
        );
    }
    disk.sync_dir(drive)
}
