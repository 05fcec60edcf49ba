//! Tells a disk that hangs from one that is only busy: a call waits, and no other one proves that the disk works.
//!
//! The mere end of a call proves nothing. It may have needed no disk, or only the page cache.

use std::time::Duration;

use parking_lot::Mutex;
use runtime::Clock;

/// A disk hangs when a call has waited this long without any progress.
const HANG_AFTER: Duration = Duration::from_secs(10);

/// The calls of one kind that are under way.
#[derive(Default)]
pub(crate) struct HangWatch(Mutex<WaitingCalls>);

/// The times are of the monotonic clock.
#[derive(Default)]
struct WaitingCalls {
    /// Oldest first; one for each thread that waits.
    starts: Vec<Duration>,
    progress_at: Duration,
}

/// Counts as waiting until it is dropped.
pub(crate) struct WatchedCall<'a> {
    watch: &'a HangWatch,
    clock: &'a dyn Clock,
    start: Duration,
}

impl HangWatch {
    pub(crate) fn begin<'a>(&'a self, clock: &'a dyn Clock) -> WatchedCall<'a> {
        let mut calls = self.0.lock();
        let start = clock.monotonic();
        calls.starts.push(start);
        WatchedCall { watch: self, clock, start }
    }

    pub(crate) fn hangs(&self, clock: &dyn Clock) -> bool {
        let calls = self.0.lock();
        let since = calls.starts.first().map(|oldest| calls.progress_at.max(*oldest));
        since.is_some_and(|since| clock.monotonic() >= since + HANG_AFTER)
    }
}

impl WatchedCall<'_> {
    /// Records that the disk has just done real work for this call.
    pub(crate) fn note_progress(&self) {
        self.watch.0.lock().progress_at = self.clock.monotonic();
    }
}

impl Drop for WatchedCall<'_> {
    fn drop(&mut self) {
        let starts = &mut self.watch.0.lock().starts;
        if let Some(at) = starts.iter().position(|start| *start == self.start) {
            starts.remove(at);
        }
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
        watch.begin(&clock).note_progress();
        clock.advance(HANG_AFTER / 2);
        assert!(!watch.hangs(&clock));
        clock.advance(HANG_AFTER / 2);
        assert!(watch.hangs(&clock));
        drop(slow);
        clock.advance(HANG_AFTER);
        assert!(!watch.hangs(&clock));
    }

    #[test]
    fn calls_that_need_no_disk_neither_hide_a_hang_nor_add_up_to_one() {
        let clock = SimClock::default();
        let watch = HangWatch::default();
        let first = watch.begin(&clock);
        clock.advance(HANG_AFTER / 2);
        let _second = watch.begin(&clock);
        clock.advance(HANG_AFTER / 2);
        drop(watch.begin(&clock));
        assert!(watch.hangs(&clock));
        drop(first);
        assert!(!watch.hangs(&clock));
    }
}
