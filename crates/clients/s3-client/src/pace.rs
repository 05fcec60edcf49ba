//! Shares a bandwidth among uploads.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use runtime::Clock;

/// A slower link would leave its connections silent for too long.
pub const BANDWIDTH_MIN: u64 = 64 << 10;
/// The bytes that a paced stream sends at once.
pub const PIECE_BYTES: usize = 64 << 10;
/// Timers are coarse, so a link may catch up by this much.
const BURST: Duration = Duration::from_millis(50);

/// A limit on the bytes that its users send together.
pub struct BandwidthLimit {
    bytes_per_s: u64,
    clock: Arc<dyn Clock>,
    /// The monotonic time up to which the line is taken.
    busy_until: Mutex<Duration>,
}

impl BandwidthLimit {
    /// At this rate.
    pub fn new(bytes_per_s: u64, clock: Arc<dyn Clock>) -> Self {
        Self { bytes_per_s, clock, busy_until: Mutex::default() }
    }

    /// Waits until `bytes` more may be sent.
    pub async fn take(&self, bytes: usize) {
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
