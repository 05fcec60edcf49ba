//! How far a body is read ahead: as far as its client takes in a few seconds, and its drives deliver in a few.
//!
//! Not here: what memory allows (`budget.rs`), and how the bytes are cut into windows (`read.rs`).

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use runtime::Clock;

/// A body is read ahead by what its client takes in this time. The client's rate is also averaged over it.
const CLIENT_HORIZON: Duration = Duration::from_secs(2);
/// Added to the client's time: the buffers of a connection take the first bytes at once, however slow the client is.
const CLIENT_TIME_MIN: Duration = Duration::from_millis(40);
/// The client's rate counts once it has taken this much.
const SAMPLE_BYTES: u64 = 512 << 10;
/// The lead while the client's rate is unknown, and the least that slow drives leave.
const USUAL_LEAD_BYTES: usize = 4 << 20;
/// The lead is at most what the drives deliver in this time, so that a narrow line keeps the deadlines of shard reads.
const DRIVES_HORIZON: Duration = Duration::from_secs(4);
/// A faster window may be small and all latency, so it never lowers the drives' rate.
const SLOW_WINDOW: Duration = Duration::from_secs(1);
/// A client that takes nothing for this long has paused.
const PAUSE_MIN: Duration = Duration::from_millis(500);

/// The rates of one body, which may consist of many blobs.
pub(crate) struct Pace {
    clock: Arc<dyn Clock>,
    state: Mutex<PaceState>,
}

#[derive(Default)]
struct PaceState {
    taken_bytes: u64,
    /// What the client took, and the time that it needed. Both fade with that time.
    recent_bytes: f64,
    recent_seconds: f64,
    /// Monotonic time up to which the client's time is counted.
    counted_until: Duration,
    longest_pause: Duration,
    /// Readers that wait for drives. That time is not the client's.
    stalls: usize,
    /// What the drives deliver in [`DRIVES_HORIZON`].
    supply_bytes: usize,
    source: Source,
}

/// Where the last window came from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Source {
    /// The page cache answered at once.
    #[default]
    Memory,
    /// Page caches answered, through another thread or a machine nearby. So many windows of this size keep that path busy.
    Caches { window_bytes: usize, windows: usize },
    /// A read waited for a disk, here or nearby.
    Drives,
    /// The drives lie behind a line with a long round trip.
    SlowLine,
}

/// A reader waits for drives until this is dropped.
pub(crate) struct Stall(Arc<Pace>);

impl Pace {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        let state = PaceState { counted_until: clock.monotonic(), ..PaceState::default() };
        Arc::new(Self { clock, state: Mutex::new(state) })
    }

    /// Counts a piece that the client took.
    pub(crate) fn taken(&self, bytes: usize) {
        let mut state = self.state.lock();
        state.count_until(self.clock.monotonic());
        state.taken_bytes += bytes as u64;
        state.recent_bytes += bytes as f64;
    }

    /// Counts a window that the drives delivered.
    pub(crate) fn fetched(&self, bytes: usize, took: Duration, source: Source) {
        let windows = DRIVES_HORIZON.div_duration_f64(took.max(Duration::from_millis(1)));
        let supply_bytes = (bytes as f64 * windows) as usize;
        let mut state = self.state.lock();
        if took >= SLOW_WINDOW || supply_bytes > state.supply_bytes {
            state.supply_bytes = supply_bytes;
        }
        state.source = source;
    }

    pub(crate) fn stall(self: &Arc<Self>) -> Stall {
        let mut state = self.state.lock();
        state.count_until(self.clock.monotonic());
        state.stalls += 1;
        Stall(self.clone())
    }

    pub(crate) fn source(&self) -> Source {
        self.state.lock().source
    }

    /// Bytes that are worth reading ahead of the client.
    pub(crate) fn lead_bytes(&self) -> usize {
        let state = self.state.lock();
        if state.taken_bytes < SAMPLE_BYTES {
            return USUAL_LEAD_BYTES;
        }
        let rate = state.recent_bytes / (state.recent_seconds + CLIENT_TIME_MIN.as_secs_f64());
        let demand_bytes = (rate * CLIENT_HORIZON.as_secs_f64()) as usize;
        demand_bytes.min(state.supply_bytes.max(USUAL_LEAD_BYTES))
    }

    /// Whether the client has stopped taking bytes. Each pause that it ends doubles the threshold, so a client that reads in
    /// bursts does not lose its read-ahead between all of them.
    pub(crate) fn is_paused(&self) -> bool {
        let state = self.state.lock();
        let idle = self.clock.monotonic().saturating_sub(state.counted_until);
        state.stalls == 0 && idle >= PAUSE_MIN.max(2 * state.longest_pause)
    }
}

impl PaceState {
    fn count_until(&mut self, now: Duration) {
        let gap = now.saturating_sub(std::mem::replace(&mut self.counted_until, now));
        if self.stalls > 0 {
            return;
        }
        let kept = CLIENT_HORIZON.div_duration_f64(CLIENT_HORIZON + gap);
        self.recent_bytes *= kept;
        self.recent_seconds = (self.recent_seconds + gap.as_secs_f64()) * kept;
        self.longest_pause = self.longest_pause.max(gap);
    }
}

impl Drop for Stall {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.count_until(self.0.clock.monotonic());
        state.stalls -= 1;
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimClock;

    use super::*;

    const MIB: usize = 1 << 20;

    fn behind_fast_drives() -> (Arc<Pace>, Arc<SimClock>) {
        let clock = Arc::new(SimClock::default());
        let pace = Pace::new(clock.clone());
        pace.fetched(MIB, Duration::ZERO, Source::Drives);
        (pace, clock)
    }

    #[test]
    fn the_lead_follows_the_client_and_ignores_waits_for_drives() {
        let (pace, clock) = behind_fast_drives();
        assert_eq!(pace.lead_bytes(), USUAL_LEAD_BYTES);
        pace.taken(MIB);
        let stall = pace.stall();
        clock.advance(Duration::from_secs(10));
        assert!(!pace.is_paused());
        drop(stall);
        assert!(pace.lead_bytes() > 32 * MIB);
        for _ in 0..400 {
            clock.advance(Duration::from_millis(125));
            pace.taken(MIB / 16);
        }
        assert!((MIB * 9 / 10..MIB * 11 / 10).contains(&pace.lead_bytes()), "512 KiB a second");
    }

    #[test]
    fn a_narrow_line_limits_the_lead() {
        let (pace, _) = behind_fast_drives();
        pace.taken(16 * MIB);
        pace.fetched(16 * MIB, Duration::from_secs(8), Source::SlowLine);
        assert_eq!(pace.lead_bytes(), 8 * MIB);
        pace.fetched(MIB / 4, Duration::from_millis(500), Source::SlowLine);
        assert_eq!(pace.lead_bytes(), 8 * MIB, "a short last window says nothing");
        pace.fetched(MIB, Duration::from_secs(8), Source::SlowLine);
        assert_eq!(pace.lead_bytes(), USUAL_LEAD_BYTES);
    }

    #[test]
    fn a_client_that_reads_in_bursts_pauses_once() {
        let (pace, clock) = behind_fast_drives();
        let pauses = (0..5).filter(|_| {
            clock.advance(Duration::from_secs(3));
            let is_paused = pace.is_paused();
            pace.taken(MIB);
            is_paused
        });
        assert_eq!(pauses.count(), 1);
    }
}
