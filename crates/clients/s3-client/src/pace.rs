//! Shares a bandwidth among uploads.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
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

/// Holds `bytes` to the limit, in pieces small enough that the connection never falls silent.
pub fn paced<E: Send + 'static>(
    bytes: BoxStream<'static, Result<Bytes, E>>,
    limit: Option<Arc<BandwidthLimit>>,
) -> BoxStream<'static, Result<Bytes, E>> {
    let Some(limit) = limit else { return bytes };
    let split = |all: Bytes| {
        let pieces = all.chunks(PIECE_BYTES).map(|it| Ok::<_, E>(all.slice_ref(it)));
        stream::iter(Vec::from_iter(pieces))
    };
    let wait = move |piece: Bytes| {
        let limit = limit.clone();
        async move {
            limit.take(piece.len()).await;
            Ok(piece)
        }
    };
    bytes.map_ok(split).try_flatten().and_then(wait).boxed()
}
