//! Makes, opens and closes the drives of one cluster; the start and the watch both do it this way.

use std::collections::BTreeMap;
use std::future::Future;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;

use runtime::disk::Disk;
use runtime::{Runtime, spawn_thread};
use shards::{Identity, OpenError, Store, StoreOptions};
use tokio::sync::oneshot;
use types::{DriveId, NodeId, RefillId};

use super::remade::Remade;
use super::survey::{Found, look_at};
use crate::detached::on_thread;
use crate::devices::OpenedDevices;
use crate::home::MachineFiles;
use crate::mounts;

/// Whether the drive with this mark only lacks the proof that it is current, and is not known to have lost a shard.
///
/// Such a mark is a number below 2^32. Any other is a random number of 64 bits, and release 0.4 treats both alike.
pub fn is_unverified(refill: RefillId) -> bool {
    u32::try_from(refill.get()).is_ok()
}

fn unwritten(path: &Path, message: String) -> OpenError {
    OpenError::Io { call: "prepare", path: path.to_owned(), message }
}

/// See the module. Cheap to clone.
#[derive(Clone)]
pub struct Maker {
    disk: Arc<dyn Disk>,
    runtime: Runtime,
    cluster: String,
    remade: Arc<Remade>,
    /// The drives that this process has made, and how often it has opened each since.
    made: Arc<Mutex<BTreeMap<DriveId, u32>>>,
    devices: OpenedDevices,
    /// How drives are used.
    pub(super) options: StoreOptions,
}

impl Maker {
    /// For the cluster with this id.
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        runtime: Runtime,
        cluster: String,
        remade: Remade,
    ) -> Self {
        let (remade, options) = (Arc::new(remade), StoreOptions::default());
        let devices = OpenedDevices::default();
        Self { disk, runtime, cluster, remade, made: Arc::default(), devices, options }
    }

    /// The disk that the drives are on.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// The devices under the drives that it has opened.
    pub fn devices(&self) -> &OpenedDevices {
        &self.devices
    }

    /// The machine's own files.
    pub fn files(&self) -> &MachineFiles {
        &self.remade.files
    }

    /// The cluster's id.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Clock and entropy.
    pub fn runtime(&self) -> &Runtime {
        &self.runtime
    }

    /// Makes the directory at `path` (made if absent) this drive. Blocks.
    ///
    /// # Errors
    /// As [`Store::format`]; an existing drive is never overwritten.
    pub fn make(&self, path: &Path, drive: DriveId, node: NodeId) -> Result<Identity, OpenError> {
        let identity = self.identity(drive, node);
        self.format_mounted(path, || Store::format(self.disk.clone(), path, &identity))?;
        self.made().insert(drive, 0);
        Ok(identity)
    }

    /// Makes the empty directory at `path` this drive again, which was lost. It counts as lost until repair has refilled
    /// it. Blocks.
    ///
    /// # Errors
    /// As [`Store::format`]; an existing drive is never overwritten.
    pub(crate) fn make_again(
        &self,
        path: &Path,
        drive: DriveId,
        node: NodeId,
    ) -> Result<(), OpenError> {
        let identity = self.identity(drive, node);
        // First: if a crash comes between, and the former disk back, that is looked through once in vain.
        self.remade.set(&identity);
        self.format_mounted(path, || {
            let is_empty = || look_at(&self.disk, path) == Found::Empty;
            let prepared = self.files().prepare_drive(path, &is_empty);
            prepared.map_err(|error| unwritten(path, format!("{error:#}")))?;
            Store::format_for_refill(self.disk.clone(), path, &identity, self.new_refill())
        })
    }

    /// A disk may vanish at any moment, and its mount point must not become the drive.
    fn format_mounted(
        &self,
        path: &Path,
        format: impl FnOnce() -> Result<(), OpenError>,
    ) -> Result<(), OpenError> {
        self.check_mounted(path)?;
        format()?;
        self.check_mounted(path).inspect_err(|_| {
            // It is absent if it went with the disk.
            let _ = self.disk.remove(&path.join("drive.json"));
        })
    }

    fn check_mounted(&self, path: &Path) -> Result<(), OpenError> {
        mounts::require_mounted(&*self.disk, path)
            .map_err(|error| unwritten(path, error.to_string()))
    }

    fn new_refill(&self) -> RefillId {
        RefillId::new(self.runtime.entropy.nonzero_u64() | (1 << 63))
    }

    fn made(&self) -> MutexGuard<'_, BTreeMap<DriveId, u32>> {
        self.made.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes an open drive count as lost until a sweep has found all its shards, and returns its mark. A drive that was
    /// made just before it opened cannot lack any, and gets none. Blocks.
    pub(crate) fn mark_unverified(&self, store: &Store) -> Option<RefillId> {
        let drive = store.drive_identity().drive;
        if self.made().get(&drive) == Some(&1) {
            return None;
        }
        // Always a new number, so that a sweep that began earlier cannot remove the mark.
        let refill = match store.status().refill {
            Some(former) if !is_unverified(former) => self.new_refill(),
            _ => RefillId::new((self.runtime.entropy.nonzero_u64() >> 32) | 1),
        };
        // The store keeps the mark in memory even then, and writes no stop mark, so the next start sets it again.
        if let Err(error) = store.refill(refill) {
            tracing::warn!(%drive, %error, "cannot store that the drive awaits a sweep");
        }
        Some(refill)
    }

    fn identity(&self, drive: DriveId, node: NodeId) -> Identity {
        Identity {
            v: shards::DRIVE_VERSION,
            cluster: self.cluster.clone(),
            drive,
            node,
            created_at_ms: self.runtime.clock.now().0,
        }
    }

    /// Opens the drive at `path`. The former disk of one that was made again since counts as lost until it is refilled.
    /// Blocks.
    ///
    /// # Errors
    /// As [`Store::open`].
    pub fn open(&self, path: &Path) -> Result<Arc<Store>, OpenError> {
        let (disk, runtime) = (self.disk.clone(), self.runtime.clone());
        let store = Store::open(disk, runtime, path, self.options.clone())?;
        let identity = store.drive_identity();
        self.made().entry(identity.drive).and_modify(|opens| *opens += 1);
        self.devices.record(&*self.disk, identity.drive, mounts::device_name(&*self.disk, path));
        if identity.cluster == self.cluster && self.remade.is_former(identity) {
            tracing::warn!(
                drive = %identity.drive,
                path = %path.display(),
                "the former disk of this drive is back: what was written since is made again on it"
            );
            store.refill(self.new_refill())?;
            self.remade.set(identity);
        }
        Ok(store)
    }

    /// Opens the drives at `paths` in parallel, and returns the outcomes in the same order. Blocks.
    pub(super) fn open_all<'a>(
        &self,
        paths: impl Iterator<Item = &'a Path>,
    ) -> Vec<Result<Arc<Store>, OpenError>> {
        let begin = |path: &'a Path| {
            let (reply, outcome) = mpsc::channel();
            let maker = self.clone();
            let own_path = path.to_owned();
            let thread =
                spawn_thread("drive-open", move || drop(reply.send(maker.open(&own_path))));
            (path, thread, outcome)
        };
        let begun: Vec<_> = paths.map(begin).collect();
        // If the system gave no thread, or the thread panicked, this one opens the drive.
        let outcomes = begun
            .into_iter()
            .map(|(path, _thread, outcome)| outcome.recv().unwrap_or_else(|_| self.open(path)));
        outcomes.collect()
    }

    /// Closes a store on a thread of its own; the answer comes when it is closed, which it may never be when its
    /// disk hangs. An error means that there are no threads left.
    pub fn close(&self, store: Arc<Store>) -> oneshot::Receiver<()> {
        let executor = tokio::runtime::Handle::current();
        // If the runtime ends first, no task is left that could take the answer.
        on_thread("drive-close", move || runtime::block_on(&executor, store.close()).unwrap_or(()))
    }

    /// What `waited` comes to, unless that takes longer than `limit`.
    pub async fn within<T>(&self, limit: Duration, waited: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            done = waited => Some(done),
            () = self.runtime.clock.sleep(limit) => None,
        }
    }
}

#[cfg(test)]
impl Maker {
    /// The maker of a new process, whose machine has its files in `meta`.
    pub(crate) fn for_tests(disk: Arc<dyn Disk>, meta: &Path) -> Self {
        let files = MachineFiles::in_directory(disk.clone(), meta).expect("readable");
        Self::new(disk, Runtime::real(), "c1".to_owned(), Remade::read(files))
    }
}
