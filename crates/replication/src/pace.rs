//! Shares a link's bandwidth among its uploads, and lets the writes of one key take turns.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use runtime::Clock;
use tokio::sync::OwnedMutexGuard;

/// A slower link would leave its connections silent for too long.
pub(crate) const BANDWIDTH_MIN: u64 = 64 << 10;
/// The bytes that a paced stream sends at once.
pub(crate) const PIECE_BYTES: usize = 64 << 10;
/// Timers are coarse, so a link may catch up by this much.
const BURST: Duration = Duration::from_millis(50);
const TURNS_KEPT_MAX: usize = 256;

pub(crate) struct BandwidthLimit {
    bytes_per_s: u64,
    clock: Arc<dyn Clock>,
    /// The monotonic time up to which the line is taken.
    busy_until: Mutex<Duration>,
}

impl BandwidthLimit {
    pub(crate) fn new(bytes_per_s: u64, clock: Arc<dyn Clock>) -> Self {
        Self { bytes_per_s, clock, busy_until: Mutex::default() }
    }

    /// Waits until `bytes` more may be sent.
    pub(crate) async fn take(&self, bytes: usize) {
        let now = self.clock.monotonic();
        let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_s.max(1) as f64);
        let until = {
            let mut busy_until = self.busy_until.lock();
            *busy_until = (*busy_until).max(now.saturating_sub(BURST)) + cost;
            *busy_until
        };
        if until > now {
            self.clock.sleep(until - now).await;
        }
    }
}

/// The feed orders the entries of a key, but a scan runs at the same time. Without turns it could send a version
/// after the removal of that version.
#[derive(Default)]
pub(crate) struct KeyTurns(Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>);

impl KeyTurns {
    pub(crate) async fn take(&self, key: &str) -> OwnedMutexGuard<()> {
        let turn = {
            let mut turns = self.0.lock();
            if turns.len() > TURNS_KEPT_MAX {
                turns.retain(|_, turn| turn.strong_count() > 0);
            }
            let turn = turns.get(key).and_then(Weak::upgrade).unwrap_or_default();
            turns.insert(key.to_owned(), Arc::downgrade(&turn));
            turn
        };
        turn.lock_owned().await
    }
}
