//! The slow log's policy: which requests count as slow, and how many lines they may take.

use std::time::Duration;

use parking_lot::Mutex;

/// The threshold grows by 1 s for this many bytes transferred.
const BYTES_PER_SECOND: f64 = (64_u64 << 20) as f64;
/// When every request is slow, a few lines a second show it.
const LINES_PER_SECOND: u32 = 10;

pub(super) struct SlowLog {
    threshold: Duration,
    written: Mutex<Written>,
}

#[derive(Default)]
struct Written {
    second: u64,
    lines: u32,
    left_out: u64,
}

impl SlowLog {
    /// A threshold of 0 turns the log off.
    pub(super) fn new(threshold: Duration) -> Self {
        Self { threshold, written: Mutex::default() }
    }

    /// Whether a request that transferred `bytes` in `server_time` was slow.
    pub(super) fn is_slow(&self, server_time: Duration, bytes: u64) -> bool {
        if server_time <= self.threshold || self.threshold.is_zero() {
            return false;
        }
        server_time - self.threshold > Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND)
    }

    /// Grants a line at monotonic time `now`, and returns how many were refused since the last one.
    pub(super) fn line(&self, now: Duration) -> Option<u64> {
        let mut written = self.written.lock();
        if written.second != now.as_secs() {
            (written.second, written.lines) = (now.as_secs(), 0);
        }
        if written.lines == LINES_PER_SECOND {
            written.left_out += 1;
            return None;
        }
        written.lines += 1;
        Some(std::mem::take(&mut written.left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_bodies_are_not_slow_ones() {
        let (log, ms) = (SlowLog::new(Duration::from_secs(1)), Duration::from_millis);
        assert!(!log.is_slow(ms(1000), 0) && log.is_slow(ms(1001), 0));
        assert!(!log.is_slow(ms(17_000), 1 << 30) && log.is_slow(ms(17_001), 1 << 30));
        assert!(!SlowLog::new(Duration::ZERO).is_slow(ms(99_000), 0));
    }

    #[test]
    fn a_flood_is_cut_and_counted() {
        let (log, at) = (SlowLog::new(Duration::from_secs(1)), Duration::from_millis);
        let said =
            |from: u64| (from..from + 500).filter_map(|ms| log.line(at(ms))).collect::<Vec<_>>();
        let mut first = vec![0; LINES_PER_SECOND as usize];
        assert_eq!(said(7000), first);
        assert!(said(7500).is_empty());
        first[0] = 1000 - u64::from(LINES_PER_SECOND);
        assert_eq!(said(8000), first);
    }
}
