//! A machine with drives: the real drive stores on simulated disks, behind the real server of shards. Its stores have no
//! threads: whoever calls them does the work, so that equal seeds have equal effects.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use net::{LocalTransport, ScrubBudget, ServeLimits, ShardId, ShardServer};
use parking_lot::Mutex;
use runtime::disk::{Disk, Fault, Interposed, SimDisk, SkipSyncs};
use runtime::{Runtime, SimEntropy};
use shards::{DRIVE_VERSION, Identity, Store, StoreOptions};
use types::{DriveId, NodeId};

use crate::env::Env;
use crate::network::Network;
use crate::time::MachineClock;

const DISK_BYTES: u64 = 32 << 20;
const DIR: &str = "/drive";

/// See the module.
pub(crate) struct Machine {
    pub(crate) id: NodeId,
    env: Arc<Env>,
    network: Arc<Network>,
    runtime: Runtime,
    disks: Mutex<BTreeMap<DriveId, SimDisk>>,
    /// While it runs.
    carrier: Mutex<Option<Arc<LocalTransport>>>,
    /// Whether its disks only say that they sync.
    lies: AtomicBool,
    /// Disks whose power is about to fail, and the last call that each does.
    dying: Arc<Mutex<Vec<(SimDisk, u64)>>>,
}

impl Machine {
    /// A machine with formatted drives that does not run yet.
    pub(crate) fn new(
        env: Arc<Env>,
        network: Arc<Network>,
        id: NodeId,
        drives: &[DriveId],
    ) -> Self {
        let clock = MachineClock::new(env.time.clone());
        let entropy = Arc::new(SimEntropy::new(env.dice.any()));
        let machine = Self {
            id,
            env,
            network,
            runtime: Runtime { clock, entropy },
            disks: Mutex::default(),
            carrier: Mutex::default(),
            lies: AtomicBool::new(false),
            dying: Arc::default(),
        };
        drives.iter().for_each(|drive| machine.put_disk(*drive));
        machine
    }

    /// Puts an empty disk in, as `drive`.
    fn put_disk(&self, drive: DriveId) {
        let disk = SimDisk::new(DISK_BYTES, self.env.dice.any());
        let identity = Identity {
            v: DRIVE_VERSION,
            cluster: "00".to_owned(),
            drive,
            node: self.id,
            created_at_ms: 0,
        };
        let formatted = Store::format(Arc::new(disk.clone()), Path::new(DIR), &identity);
        formatted.expect("an empty disk can be formatted");
        self.disks.lock().insert(drive, disk);
    }

    fn open(&self, drive: DriveId) -> Option<Arc<Store>> {
        let disk = self.disks.lock().get(&drive)?.clone();
        let disk: Arc<dyn Disk> = match self.lies.load(Ordering::Relaxed) {
            true => Interposed::new(disk, Arc::new(SkipSyncs)),
            false => Arc::new(disk),
        };
        let options = StoreOptions {
            high_watermark: 1.0,
            min_free_bytes: 0,
            read_threads: 0,
            write_threads: 0,
            open_files: 8,
            segment_bytes: 128 * 1024,
            segment_records: 65_536,
            ..StoreOptions::default()
        };
        // Asked before: a fault that strikes once is not there any more afterwards.
        let is_sound = self.is_sound();
        match Store::open(disk, self.runtime.clone(), Path::new(DIR), options) {
            Ok(store) => Some(store),
            // It is away until the next start.
            Err(error) if !is_sound => {
                self.env.note(format_args!("drive {drive} does not open: {error}"));
                None
            }
            Err(error) => {
                self.env.fail("opens", format!("drive {drive} does not open: {error}"));
                None
            }
        }
    }

    /// Begins to answer, if it does not.
    pub(crate) fn start(&self) {
        if self.carrier().is_some() {
            return;
        }
        let drives = self.drives().into_iter();
        let stores = drives.filter_map(|drive| Some((drive, self.open(drive)?))).collect();
        let carrier = Arc::new(LocalTransport::new(stores));
        let (clock, limits) = (self.runtime.clock.clone(), ServeLimits::default());
        let server = Arc::new(ShardServer::new(carrier.clone(), clock, limits));
        *self.carrier.lock() = Some(carrier);
        let dying = self.dying.clone();
        let is_dead = move || dying.lock().iter().any(|(disk, last)| disk.calls() > *last);
        self.network.join(self.id, server, Box::new(is_dead));
        self.env.note(format_args!("machine {} runs", self.id));
    }

    /// The power fails, now if it has not: what was not synced is lost, or a part of it.
    pub(crate) fn crash(&self) {
        self.network.leave(self.id);
        *self.carrier.lock() = None;
        self.disks.lock().values().for_each(|disk| disk.crash(self.env.dice.any()));
        self.dying.lock().clear();
        self.env.note(format_args!("machine {} has lost its power", self.id));
    }

    /// The power fails after so many more calls on a disk: nothing is answered from then on, until it has crashed.
    pub(crate) fn fail_after(&self, calls: u64) {
        self.env.note(format_args!("machine {} loses its power after {calls} calls", self.id));
        let disks = self.disks.lock();
        *self.dying.lock() =
            disks.values().map(|disk| (disk.clone(), disk.calls() + calls)).collect();
        let error = std::io::ErrorKind::Other;
        let fault = Fault { call: None, after: calls, error, forever: true };
        disks.values().for_each(|disk| disk.inject(fault));
    }

    /// All its disks have a fault.
    pub(crate) fn disturb(&self, fault: Fault) {
        self.disks.lock().values().for_each(|disk| disk.inject(fault));
    }

    /// Its disks have no faults any more. What the stores made of them stays until the next start.
    pub(crate) fn heal(&self) {
        self.disks.lock().values().for_each(SimDisk::heal);
    }

    /// From the next start on, its disks only say that they sync, or are honest again.
    pub(crate) fn set_lies(&self, lies: bool) {
        self.lies.store(lies, Ordering::Relaxed);
    }

    /// Puts an empty disk in the place of one, under the same id, while it runs.
    pub(crate) fn replace(&self, drive: DriveId) {
        let carrier = self.carrier();
        drop(carrier.as_ref().and_then(|carrier| carrier.detach(drive)));
        self.put_disk(drive);
        if let (Some(carrier), Some(store)) = (carrier, self.open(drive)) {
            carrier.attach(drive, store);
        }
    }

    /// Flips a bit somewhere in the segments of a drive.
    pub(crate) fn rot(&self, drive: DriveId) {
        let Some(disk) = self.disks.lock().get(&drive).cloned() else { return };
        let segments = Path::new(DIR).join("segments");
        let names: Vec<_> = disk.list(&segments).into_iter().flatten().collect();
        let dice = &self.env.dice;
        if let Some(entry) = names.get(dice.below(names.len() as u64) as usize) {
            let path = segments.join(&entry.name);
            let len = disk.open(&path, false).and_then(|file| file.len()).unwrap_or(0);
            let (at, bit) = (dice.below(len), dice.below(8));
            disk.corrupt(&path, at, 1 << bit);
            let path = path.display();
            self.env.note(format_args!("bit {bit} of byte {at} of {len} of {path} flips"));
        }
    }

    /// Whether none of its disks has a fault now.
    pub(crate) fn is_sound(&self) -> bool {
        self.disks.lock().values().all(|disk| disk.faults_left() == 0)
    }

    /// The drives that it has.
    pub(crate) fn drives(&self) -> Vec<DriveId> {
        self.disks.lock().keys().copied().collect()
    }

    /// The way to its drives from inside, while it runs.
    pub(crate) fn carrier(&self) -> Option<Arc<LocalTransport>> {
        self.carrier.lock().clone()
    }

    /// The shards on one of its drives that verify; `None` when that cannot be looked at.
    pub(crate) async fn whole(&self, drive: DriveId) -> Option<BTreeSet<ShardId>> {
        let store = self.carrier()?.store_of(drive)?;
        // Reads do not look at what stands before the frames; a scrub does, and so does the next start.
        let budget = ScrubBudget { bytes: u64::MAX, shards: usize::MAX };
        let seen = store.scrub(None, budget).await.ok()?.seen;
        Some(seen.iter().filter(|shard| shard.is_whole()).map(|shard| shard.id).collect())
    }
}
