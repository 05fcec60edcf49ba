//! Room on the disks of the replicas: how much the worst disk of the best majority has left decides which batches are
//! proposed. It is measured every second, and sooner when much was proposed since.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kv::engine::Headroom;
use parking_lot::Mutex;
use runtime::Clock;

use super::disks::DiskCalls;
use super::replica::Replica;
use super::shared::Shared;

/// The part of the reserve that may be proposed between two measurements, as a divisor. A byte of a batch takes up several
/// on each disk: in the log, in the journal, in a table, and in merges.
const UNMEASURED_SHARE: u64 = 16;

/// The last measurement of free space.
pub(super) struct Room {
    headroom: Mutex<Headroom>,
    /// Bytes proposed since.
    unmeasured: AtomicU64,
    /// Locked during a measurement.
    disks: tokio::sync::Mutex<DiskCalls>,
}

impl Room {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            headroom: Mutex::new(Headroom::Enough),
            unmeasured: AtomicU64::new(0),
            disks: DiskCalls::new(clock).into(),
        }
    }
}

impl Shared {
    /// The headroom for a proposal of `bytes`. Measures first when the disks may have filled since the last measurement.
    pub(super) async fn headroom_for(&self, bytes: u64) -> Headroom {
        let threshold = self.setup.options.reserve_bytes / UNMEASURED_SHARE;
        let unmeasured = self.room.unmeasured.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if threshold > 0 && unmeasured >= threshold {
            self.measure_room().await;
        }
        self.headroom()
    }

    /// The headroom at the last measurement.
    pub(super) fn headroom(&self) -> Headroom {
        *self.room.headroom.lock()
    }

    /// Replicas on one file system merge their tables at about the same time: each leaves free what all of them need. They
    /// reclaim room one after the other, because each may need as much as it stores.
    fn share_room(&self) {
        let mut alone = Vec::new();
        let mut sharing: BTreeMap<u64, Vec<Arc<Replica>>> = BTreeMap::new();
        for replica in self.open_replicas() {
            match replica.claim() {
                (Some(file_system), _) => sharing.entry(file_system).or_default().push(replica),
                (None, _) => alone.push(vec![replica]),
            }
        }
        for replicas in sharing.into_values().chain(alone) {
            let needed = replicas.iter().map(|replica| replica.claim().1).sum();
            replicas.iter().for_each(|replica| replica.set_needed(needed));
            if !replicas.iter().any(|replica| replica.is_reclaiming()) {
                // Each has to pause afterwards, so that the next one follows.
                let _ = replicas.iter().any(|replica| replica.reclaim());
            }
        }
    }

    /// Looks at the disk of each open replica, and updates the headroom. A disk that hangs keeps its last figures.
    pub(super) async fn measure_room(&self) {
        let disks = self.room.disks.lock().await;
        self.room.unmeasured.store(0, Ordering::Relaxed);
        disks.each(&self.open_replicas(), self.setup.options.election, Replica::look).await;
        self.share_room();
        let voters = self.membership().map_or(1, |membership| membership.voter_ids().count());
        let here = self.open_replicas().into_iter().filter_map(|replica| replica.room());
        let elsewhere = self.running_elsewhere().into_iter().filter_map(|one| one.room);
        let mut rooms: Vec<u64> = here.chain(elsewhere).collect();
        rooms.sort_unstable_by(|a, b| b.cmp(a));
        // Fewer than a majority say nothing about it.
        let worst = rooms.get(voters / 2);
        *self.room.headroom.lock() = worst
            .map_or(Headroom::Enough, |left| Headroom::of(*left, self.setup.options.reserve_bytes));
    }
}
