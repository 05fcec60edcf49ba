//! When an engine reclaims the room of what was deleted: one reclaim at a time, in a thread of its own, with pauses that
//! leave the disk to others.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use runtime::{Clock, Thread, spawn_essential};

/// Least time between two reclaims.
const PAUSE: Duration = Duration::from_secs(5);
/// A reclaim is followed by a pause of so many times its length.
const PAUSES: u32 = 4;

/// The reclaims of one store.
pub struct Reclaimer {
    clock: Arc<dyn Clock>,
    is_running: Arc<AtomicBool>,
    /// When the next one may begin, on the monotonic clock.
    next: Arc<Mutex<Duration>>,
}

impl Reclaimer {
    /// None has run yet.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, is_running: Arc::default(), next: Arc::default() }
    }

    /// Begins a reclaim unless it is too early for one; gives its thread if so.
    pub fn begin(&self, reclaim: impl FnOnce() + Send + 'static) -> Option<Thread> {
        let is_early = self.clock.monotonic() < *self.next.lock();
        if is_early || self.is_running.swap(true, Ordering::AcqRel) {
            return None;
        }
        let (clock, next, is_running) =
            (self.clock.clone(), self.next.clone(), self.is_running.clone());
        let started = spawn_essential("kv-reclaim", move || {
            let begun = clock.monotonic();
            reclaim();
            let now = clock.monotonic();
            *next.lock() = now + PAUSE.max(PAUSES * (now - begun));
            is_running.store(false, Ordering::Release);
        });
        started
            .inspect_err(|error| {
                self.is_running.store(false, Ordering::Release);
                tracing::warn!(%error, "no thread to reclaim room");
            })
            .ok()
    }

    /// Whether one is under way.
    pub fn is_running(&self) -> bool {
        self.is_running.load(Ordering::Acquire)
    }
}
