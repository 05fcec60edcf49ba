//! Limits the small writes in flight of a tenant that is ahead of another writer.
//!
//! Commits and drives serve writes as they arrive, so all writers share one latency, which grows with the writes in flight once
//! something is saturated. A fixed limit would waste a large machine, spinning disks or a slow line, where many writes in flight
//! cost no latency. So the limit follows the latency: a probe measures it with few writes in flight, and each later round scales
//! the limit towards one and a half times that latency. Not here: which tenant is limited (`shares`).

use std::sync::Arc;
use std::time::Duration;

use http::request::Parts;
use http::{Method, header};
use parking_lot::Mutex;
use runtime::Clock;
use tokio::sync::Semaphore;

/// The latency of a longer body depends on its length.
const SMALL_WRITE_MAX_BYTES: u64 = 64 << 10;
/// The limit during a probe, and the lowest one.
const LIMIT_MIN: usize = 4;
const LIMIT_MAX: usize = 512;
/// A round ends when this many of its writes have succeeded.
const ROUND_WRITES: usize = 16;
/// The latency that the limit aims at, as a multiple of the probe's.
const TOLERANCE: f64 = 1.5;
const PROBE_EVERY: Duration = Duration::from_secs(30);
/// After this wait a write exceeds the limit, so stalled bodies and slow lines cannot stop their tenant.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// Whether the request is a PUT with a short body.
pub(super) fn is_small_write(head: &Parts) -> bool {
    let len = || head.headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse::<u64>().ok();
    head.method == Method::PUT
        && len().is_some_and(|len| (1..=SMALL_WRITE_MAX_BYTES).contains(&len))
}

/// The limit of one tenant.
pub(super) struct WriteLimit {
    places: Semaphore,
    state: Mutex<LimitState>,
}

struct LimitState {
    limit: usize,
    /// Places that are free or taken. It follows the limit as writes end.
    issued: usize,
    /// `None` during a probe.
    probe: Option<ProbeResult>,
    round: u64,
    latencies: Vec<Duration>,
}

#[derive(Clone, Copy)]
struct ProbeResult {
    latency: Duration,
    ended: Duration,
}

/// A write's place within the limit, released on drop.
pub(super) struct WritePlace {
    owner: Arc<WriteLimit>,
    round: u64,
    began: Duration,
}

impl WriteLimit {
    pub(super) fn new() -> Self {
        let state = LimitState {
            limit: LIMIT_MIN,
            issued: LIMIT_MIN,
            probe: None,
            round: 0,
            latencies: Vec::new(),
        };
        Self { places: Semaphore::new(LIMIT_MIN), state: Mutex::new(state) }
    }

    /// Waits for a place, in the order of arrival.
    pub(super) async fn enter(self: Arc<Self>, clock: &dyn Clock) -> WritePlace {
        match runtime::timeout(clock, WAIT_MAX, self.places.acquire()).await {
            Some(Ok(place)) => place.forget(),
            _ => self.state.lock().issued += 1,
        }
        let round = self.state.lock().round;
        WritePlace { owner: self, round, began: clock.monotonic() }
    }
}

impl LimitState {
    fn record(&mut self, latency: Duration, now: Duration) {
        self.latencies.push(latency);
        if self.latencies.len() < ROUND_WRITES {
            return;
        }
        self.latencies.sort_unstable();
        let median = self.latencies[ROUND_WRITES / 2].max(Duration::from_micros(1));
        self.latencies.clear();
        self.round += 1;
        match self.probe {
            None => self.probe = Some(ProbeResult { latency: median, ended: now }),
            Some(probe) if now >= probe.ended + PROBE_EVERY => self.probe = None,
            Some(probe) => {
                let factor = (TOLERANCE * probe.latency.div_duration_f64(median)).clamp(0.5, 2.0);
                let limit = (self.limit as f64 * factor).round() as usize;
                self.limit = limit.clamp(LIMIT_MIN, LIMIT_MAX);
            }
        }
    }
}

impl WritePlace {
    /// Ends a write that succeeded. The time for which it waited for its client does not count.
    pub(super) fn succeed(self, now: Duration, client_wait: Duration) {
        let mut state = self.owner.state.lock();
        // A write of an earlier round ran under another limit.
        if state.round == self.round {
            state.record(now.saturating_sub(self.began + client_wait), now);
        }
    }
}

impl Drop for WritePlace {
    fn drop(&mut self) {
        let WriteLimit { places, state } = &*self.owner;
        let mut state = state.lock();
        let wanted = if state.probe.is_some() { state.limit } else { LIMIT_MIN };
        state.issued -= 1;
        if state.issued < wanted {
            places.add_permits(wanted - state.issued);
            state.issued = wanted;
        } else {
            state.issued -= places.forget_permits(state.issued - wanted);
        }
    }
}
