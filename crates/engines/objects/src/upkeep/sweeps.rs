//! Requests for a sweep. Not here: the sweep itself (`scrub/sweep`).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use types::{DriveId, Revision};

use crate::engine::Engine;

#[derive(Default)]
pub(crate) struct SweepRequests {
    pub(crate) is_asked: AtomicBool,
    /// The start of this process was not clean.
    pub(crate) after_start: AtomicBool,
    /// A sweep has begun that the metadata does not show yet.
    pub(crate) is_unsaved: AtomicBool,
    /// The revision of the last request in the metadata; 0 until one is known.
    pub(crate) recorded: AtomicU64,
    /// Drives that have returned unchanged. They need a sweep only if the last one skipped them.
    pub(crate) returned: Mutex<BTreeSet<DriveId>>,
}

impl Engine {
    /// Asks for a pass over all blob records, which files repair tasks for copies that are not where they should
    /// be: a drive has come back, or has been replaced by an empty one. Tasks that wait are looked at again.
    pub fn sweep(&self) {
        self.inner.upkeep.sweep.is_asked.store(true, Ordering::Release);
        self.wake_repairs();
    }

    /// Asks for a sweep once the drives have had time to appear after the start.
    pub fn sweep_after_start(&self) {
        self.inner.upkeep.sweep.after_start.store(true, Ordering::Release);
    }

    /// Reports the request that the metadata has at `revision`. It causes a sweep unless the saved one answers it.
    pub fn note_sweep_request(&self, revision: Revision) {
        if self.inner.upkeep.sweep.recorded.swap(revision.0, Ordering::AcqRel) != revision.0 {
            self.wake_repairs();
        }
    }

    /// Whether a stop of this process would lose a request for a sweep.
    pub fn has_pending_sweep(&self) -> bool {
        let SweepRequests { is_asked, after_start, is_unsaved, .. } = &self.inner.upkeep.sweep;
        [is_asked, after_start, is_unsaved].iter().any(|flag| flag.load(Ordering::Acquire))
    }

    /// Drops this process's request, because another machine sweeps. Returns whether there was one.
    pub fn drop_sweep_request(&self) -> bool {
        self.inner.upkeep.sweep.is_asked.swap(false, Ordering::AcqRel)
    }

    /// Makes repair retry the tasks that wait, and the census count them.
    pub(crate) fn wake_repairs(&self) {
        self.inner.upkeep.wakes.fetch_add(1, Ordering::AcqRel);
        self.inner.upkeep.repair_filed.notify_one();
    }
}
