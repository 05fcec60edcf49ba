//! Decides when a drive syncs a large shard before its commit.
//!
//! A direct write ends in the device's cache, and many devices, virtual ones above all, empty that cache only when a sync makes
//! them. The sync of a commit then waits for the whole shard while the client has nothing left to send. An early sync moves that
//! work under the body. It uses only idle time, so a drive that limits the rate anyway makes none. Durability never relies on it.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// A drive syncs early when it has written this much since its last sync of a large shard.
const UNSYNCED_BYTES: u64 = 4 << 20;

/// One drive's work on large shards. It counts bytes across files, because they share the device's cache.
#[derive(Default)]
pub(super) struct EarlySync {
    steps: AtomicUsize,
    unsynced_bytes: AtomicU64,
}

/// Counts one thread as busy with a file until it is dropped.
pub(super) struct BusyStep<'a>(&'a EarlySync);

impl EarlySync {
    pub(super) fn begin_step(&self) -> BusyStep<'_> {
        self.steps.fetch_add(1, Ordering::Relaxed);
        BusyStep(self)
    }

    pub(super) fn wrote(&self, bytes: u64) {
        self.unsynced_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn begin_sync(&self) {
        self.unsynced_bytes.store(0, Ordering::Relaxed);
    }
}

impl BusyStep<'_> {
    /// Whether enough bytes wait for a sync, and no other file keeps the drive busy.
    pub(super) fn is_sync_due(&self) -> bool {
        self.0.unsynced_bytes.load(Ordering::Relaxed) >= UNSYNCED_BYTES
            && self.0.steps.load(Ordering::Relaxed) == 1
    }
}

impl Drop for BusyStep<'_> {
    fn drop(&mut self) {
        self.0.steps.fetch_sub(1, Ordering::Relaxed);
    }
}
