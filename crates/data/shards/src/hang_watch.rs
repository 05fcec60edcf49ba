//! Tells a disk that hangs from one that is only busy: calls wait, and none of them ends.

use std::time::Duration;

use parking_lot::Mutex;
use runtime::Clock;

/// A disk hangs when it has ended no call for this long.
const HANG_AFTER: Duration = Duration::from_secs(10);

/// The calls of one kind that are under way.
#[derive(Default)]
pub(crate) struct HangWatch(Mutex<WaitingCalls>);

#[derive(Default)]
struct WaitingCalls {
    count: usize,
    /// The start of the first one, or the end of the last, on the monotonic clock.
    since: Duration,
}

/// Counts as waiting until it is dropped.
pub(crate) struct WatchedCall<'a> {
    watch: &'a HangWatch,
    clock: &'a dyn Clock,
}

impl HangWatch {
    pub(crate) fn begin<'a>(&'a self, clock: &'a dyn Clock) -> WatchedCall<'a> {
        let mut calls = self.0.lock();
        if calls.count == 0 {
            calls.since = clock.monotonic();
        }
        calls.count += 1;
        WatchedCall { watch: self, clock }
    }

    pub(crate) fn hangs(&self, clock: &dyn Clock) -> bool {
        let calls = self.0.lock();
        calls.count > 0 && clock.monotonic() >= calls.since + HANG_AFTER
    }
}

impl Drop for WatchedCall<'_> {
    fn drop(&mut self) {
        let mut calls = self.watch.0.lock();
        calls.count -= 1;
        calls.since = self.clock.monotonic();
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimClock;

    use super::*;

    #[test]
    fn a_disk_that_ends_some_calls_does_not_hang() {
        let clock = SimClock::default();
        let watch = HangWatch::default();
        clock.advance(HANG_AFTER);
        let slow = watch.begin(&clock);
        clock.advance(HANG_AFTER / 2);
        drop(watch.begin(&clock));
        clock.advance(HANG_AFTER / 2);
        assert!(!watch.hangs(&clock));
        clock.advance(HANG_AFTER / 2);
        assert!(watch.hangs(&clock));
        drop(slow);
        clock.advance(HANG_AFTER);
        assert!(!watch.hangs(&clock));
    }
}
