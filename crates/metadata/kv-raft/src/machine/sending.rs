//! Snapshots that are on their way to followers: how long the log keeps the entries behind them, and when commits slow
//! down so that they arrive in time.
//!
//! A snapshot of a large store travels for minutes, and the follower then needs all entries of that time. The log keeps as
//! many bytes of them as the snapshot has itself, while there is room: a follower that takes records faster than clients
//! write them gets there. Near that bound commits wait a little, but only for a follower that gets on.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::{Face, Shared};

/// Records travel uncompressed, and so do log entries: a store on disk counts so many times.
const UNPACKED: u64 = 2;
/// Commits slow down when this part of the bound is used up: three quarters.
const FREE_QUARTERS: u64 = 3;
/// Longest that one proposal waits.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A follower that has taken nothing for this long is not waited for. It may write out for some time what it has taken.
const PATIENCE: Duration = Duration::from_secs(30);

/// Keeps the log's entries behind a snapshot that is on its way.
#[derive(Clone, Default)]
pub(in super::super) struct Hold(Arc<Progress>);

#[derive(Default)]
struct Progress {
    /// Bytes of the largest store that is being sent.
    store_bytes: AtomicU64,
    /// When a follower took something last, on the monotonic clock.
    moved: Mutex<Duration>,
    /// Whether the file system has too little room to keep more than it must.
    is_short: AtomicBool,
}

impl Hold {
    /// Whether a snapshot is on its way.
    fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Notes that a follower got on.
    pub(super) fn move_on(&self, now: Duration) {
        *self.0.moved.lock() = now;
    }

    /// Another one of a store of this size is sent.
    pub(super) fn begin(&self, store_bytes: u64, now: Duration) -> Self {
        if self.is_shared() {
            self.0.store_bytes.fetch_max(store_bytes, Ordering::Relaxed);
        } else {
            self.0.store_bytes.store(store_bytes, Ordering::Relaxed);
        }
        self.move_on(now);
        self.clone()
    }
}

impl Shared {
    /// Whether the log is kept for a follower that is being sent a snapshot.
    pub(super) fn holds_log(&self) -> bool {
        let is_short = self.sending.0.is_short.load(Ordering::Relaxed);
        self.sending.is_shared() && !is_short && self.since_snapshot.bytes() < self.held_max()
    }

    /// Most bytes of entries that are kept for followers.
    fn held_max(&self) -> u64 {
        let store_bytes = self.sending.0.store_bytes.load(Ordering::Relaxed);
        self.options.held_bytes.max(UNPACKED * store_bytes)
    }

    /// Says whether the file system has less room than is to stay free.
    pub(super) fn set_short(&self, is_short: bool) {
        self.sending.0.is_short.store(is_short, Ordering::Relaxed);
    }

    /// How long a proposal waits now.
    pub(super) fn brake(&self) -> Duration {
        if !self.holds_log() || !matches!(&*self.face.read(), Face::Open(_)) {
            return Duration::ZERO;
        }
        let is_moving = self.clock.monotonic() < *self.sending.0.moved.lock() + PATIENCE;
        let (held, most) = (self.since_snapshot.bytes(), self.held_max());
        let over = held.saturating_sub(most / 4 * FREE_QUARTERS);
        if over == 0 || !is_moving {
            return Duration::ZERO;
        }
        PAUSE_MAX.mul_f64((over as f64 / (most / 4).max(1) as f64).min(1.0))
    }
}
