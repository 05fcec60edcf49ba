//! A wall clock that may be wrong, and what can be said for certain all the same.
//!
//! A machine whose clock battery is empty, or that was set by hand, may start days ahead of the time. Nothing is lost by a
//! wrong date in a listing; but what is removed because its time has come is lost. So removal goes by
//! [`Clock::certain`]: a [`ProvenClock`] counts on by the monotonic clock from the last moment that it is sure of, and
//! follows the wall clock no further than [`AHEAD_MAX`] beyond that. A clock that runs on its own, restarts included, stays
//! within it. One that is further ahead needs evidence: the kernel's word, other machines, or an operator's.
//!
//! A clock that is behind loses data too, because new data looks old once the clock is right. So [`Clock::timestamp`]
//! follows the wall clock no further than [`BEHIND_MAX`] below the counted time, until the same evidence arrives.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use types::UnixMillis;

use crate::Clock;

/// How far the wall clock may be ahead of what is known: a machine may have been off for so long.
pub const AHEAD_MAX: Duration = Duration::from_secs(24 * 3600);
/// How far it may be behind. A correction of a clock that was ahead, and was believed, stays within this.
const BEHIND_MAX: Duration = AHEAD_MAX;

/// See the module.
pub struct ProvenClock {
    inner: Arc<dyn Clock>,
    known: Mutex<Moment>,
}

/// One moment on both clocks.
#[derive(Clone, Copy)]
struct Moment {
    wall: UnixMillis,
    monotonic: Duration,
}

impl Moment {
    fn now(wall: UnixMillis, clock: &dyn Clock) -> Self {
        Self { wall, monotonic: clock.monotonic() }
    }

    /// The time by which this moment is so long ago.
    fn counted_on(self, monotonic: Duration) -> UnixMillis {
        later(self.wall, monotonic.saturating_sub(self.monotonic))
    }
}

fn later(time: UnixMillis, by: Duration) -> UnixMillis {
    UnixMillis(time.0.saturating_add(u64::try_from(by.as_millis()).unwrap_or(u64::MAX)))
}

impl ProvenClock {
    /// Over `inner`, on a machine that knew `last` for certain when it ended. Without that, the wall clock is believed.
    pub fn new(inner: Arc<dyn Clock>, last: Option<UnixMillis>) -> Self {
        let known = Moment::now(last.unwrap_or_else(|| inner.now()), &*inner);
        Self { inner, known: Mutex::new(known) }
    }

    /// Takes the wall clock for right as it is now: there is evidence.
    pub fn confirm(&self) {
        *self.known.lock() = Moment::now(self.inner.now(), &*self.inner);
    }

    /// Counts on from `known`: the time of other machines, for one that remembers none.
    pub fn count_from(&self, known: UnixMillis) {
        *self.known.lock() = Moment::now(known, &*self.inner);
    }

    /// By how much the wall clock is ahead of what is known, when that is more than is believed without evidence.
    pub fn doubtful(&self) -> Option<Duration> {
        let counted = self.known.lock().counted_on(self.inner.monotonic());
        let ahead = Duration::from_millis(self.inner.now().0.saturating_sub(counted.0));
        (ahead > AHEAD_MAX).then_some(ahead)
    }

    /// By how much the wall clock is behind the known time, when that is more than is believed without evidence.
    pub fn lag(&self) -> Option<Duration> {
        let counted = self.known.lock().counted_on(self.inner.monotonic());
        let behind = Duration::from_millis(counted.0.saturating_sub(self.inner.now().0));
        (behind > BEHIND_MAX).then_some(behind)
    }

    /// Goes on from what is certain now, and gives it, to be remembered for the next start. A clock that was set back does
    /// not take the known time with it: only evidence does.
    pub fn settle(&self) -> UnixMillis {
        let certain = self.certain();
        let mut known = self.known.lock();
        let wall = certain.max(known.counted_on(self.inner.monotonic()));
        *known = Moment::now(wall, &*self.inner);
        wall
    }
}

#[async_trait::async_trait]
impl Clock for ProvenClock {
    fn now(&self) -> UnixMillis {
        self.inner.now()
    }

    fn monotonic(&self) -> Duration {
        self.inner.monotonic()
    }

    async fn sleep(&self, duration: Duration) {
        self.inner.sleep(duration).await;
    }

    fn certain(&self) -> UnixMillis {
        let counted = self.known.lock().counted_on(self.inner.monotonic());
        let wall = self.inner.now();
        if wall <= later(counted, AHEAD_MAX) { wall } else { counted }
    }

    fn timestamp(&self) -> UnixMillis {
        let counted = self.known.lock().counted_on(self.inner.monotonic());
        let wall = self.inner.now();
        if counted <= later(wall, BEHIND_MAX) { wall } else { counted }
    }
}

/// Whether the kernel says that the system clock follows a time server; `None` when it does not tell.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "no crate of ours wraps this call")]
pub fn is_synchronised() -> Option<bool> {
    /// The kernel's estimate of the largest error grows while no one corrects the clock, and ends here, in microseconds.
    const ERROR_MAX: i64 = 16_000_000;
    // SAFETY: `timex` is a plain struct of integers, for which zeros are valid; `modes` 0 asks and changes nothing.
    let mut timex: libc::timex = unsafe { std::mem::zeroed() };
    // SAFETY: the pointer is to a `timex` that lives through the call.
    let state = unsafe { libc::adjtimex(&raw mut timex) };
    #[allow(clippy::unnecessary_cast, reason = "the field has 32 bits on some machines")]
    (state >= 0).then_some((timex.maxerror as i64) < ERROR_MAX)
}

/// Whether the kernel says that the system clock follows a time server; `None` when it does not tell.
#[cfg(not(target_os = "linux"))]
pub fn is_synchronised() -> Option<bool> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimClock;

    const HOUR: Duration = Duration::from_secs(3600);
    const DAY_MS: i64 = 24 * 3600 * 1000;

    fn clocks(off_days: i64) -> (Arc<SimClock>, ProvenClock, UnixMillis) {
        let wall = Arc::new(SimClock::default());
        let last = wall.now();
        wall.jump_wall_ms(off_days * DAY_MS);
        let proven = ProvenClock::new(wall.clone(), Some(last));
        (wall, proven, last)
    }

    #[test]
    fn a_clock_that_starts_days_ahead_is_not_believed_and_time_goes_on() {
        let (wall, proven, last) = clocks(5);
        assert_eq!(proven.certain(), last);
        assert_eq!(proven.now(), wall.now(), "for everything else it is the clock that it was");
        assert_eq!(proven.doubtful(), Some(120 * HOUR));
        wall.advance(30 * HOUR);
        assert_eq!(proven.certain(), later(last, 30 * HOUR));
        assert_eq!(proven.settle(), later(last, 30 * HOUR));
        // The next start knows as much, and believes as little.
        let next = ProvenClock::new(wall.clone(), Some(proven.settle()));
        assert_eq!(next.doubtful(), Some(120 * HOUR));
        next.confirm();
        assert_eq!((next.certain(), next.doubtful()), (wall.now(), None));
    }

    #[test]
    fn a_machine_without_time_servers_may_be_off_for_a_day() {
        let (wall, proven, _) = clocks(1);
        for _ in 0..100 {
            assert_eq!((proven.certain(), proven.doubtful()), (wall.now(), None));
            assert_eq!(proven.settle(), wall.now());
            wall.advance(HOUR);
        }
    }

    #[test]
    fn a_clock_that_jumps_while_the_machine_runs_is_not_believed_either() {
        let (wall, proven, _) = clocks(0);
        wall.advance(HOUR);
        let before = proven.certain();
        wall.jump_wall_ms(30 * DAY_MS);
        assert_eq!(proven.certain(), before);
    }

    #[test]
    fn a_clock_that_goes_back_removes_nothing_and_may_return() {
        let (wall, proven, last) = clocks(0);
        wall.jump_wall_ms(-1000 * DAY_MS);
        assert_eq!(proven.certain(), wall.now());
        assert_eq!(proven.settle(), last, "what was known is not forgotten");
        wall.jump_wall_ms(1000 * DAY_MS);
        assert_eq!((proven.certain(), proven.doubtful()), (last, None));
    }

    #[test]
    fn a_clock_that_is_days_behind_dates_nothing_until_it_is_confirmed() {
        let (wall, proven, last) = clocks(-1);
        assert_eq!((proven.timestamp(), proven.lag()), (wall.now(), None));
        wall.jump_wall_ms(-8 * DAY_MS);
        wall.advance(HOUR);
        assert_eq!((proven.timestamp(), proven.lag()), (later(last, HOUR), Some(216 * HOUR)));
        let next = ProvenClock::new(wall.clone(), Some(proven.settle()));
        assert_eq!(next.timestamp(), later(last, HOUR));
        next.confirm();
        assert_eq!((next.timestamp(), next.lag()), (wall.now(), None));
    }

    #[test]
    fn the_kernel_can_be_asked() {
        // What it says depends on the machine; a container may be refused.
        let _ = is_synchronised();
    }
}
