//! How long a shard read usually takes, to know when one is late, and which drives were.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use types::DriveId;

use crate::distance::Distance;

const HEDGE_MIN: Duration = Duration::from_millis(20);
const HEDGE_MAX: Duration = Duration::from_secs(1);
/// The same for other machines: a new connection needs several round trips of up to 500 ms for a step.
const REMOTE_HEDGE_MAX: Duration = Duration::from_secs(3);
/// Times are kept for a step of this many frames, so that large and small reads share an estimate.
const STEP_FRAMES: usize = 16;
/// Longer reads count as this many steps, which keeps every hedge well before the deadline of a read.
const STEPS_MAX: usize = 4;
/// How long a drive that was late is asked last. Then one read asks it again.
const LAST_FOR: Duration = Duration::from_secs(2);

/// A running mean and mean deviation of read times, as TCP keeps for its timeouts (RFC 6298).
#[derive(Default)]
pub(crate) struct Latency {
    /// One for each [`Distance`]; `None` before its first read.
    estimates: Mutex<[Option<Estimate>; Distance::ALL.len()]>,
    /// Drives that others overtook, and until when (on the monotonic clock) they are asked last. Without this
    /// every read that begins would wait for them anew, and their times would draw the estimate up.
    late: Mutex<HashMap<DriveId, Duration>>,
}

#[derive(Clone, Copy)]
struct Estimate {
    mean_seconds: f64,
    deviation_seconds: f64,
}

/// What the time of a shard read depends on.
#[derive(Clone, Copy)]
pub(crate) struct ReadKind {
    pub(crate) distance: Distance,
    pub(crate) frames: usize,
}

impl ReadKind {
    fn steps(self) -> u32 {
        self.frames.div_ceil(STEP_FRAMES).clamp(1, STEPS_MAX) as u32
    }
}

impl Estimate {
    /// Before the first read a delay of 100 ms is assumed.
    const FIRST: Self = Self { mean_seconds: 0.02, deviation_seconds: 0.02 };

    fn late_seconds(self) -> f64 {
        self.mean_seconds + 4.0 * self.deviation_seconds
    }
}

impl Latency {
    /// A read took, or has already taken, this long.
    pub(crate) fn record(&self, kind: ReadKind, took: Duration) {
        let took = (took / kind.steps()).as_secs_f64();
        let mut estimates = self.estimates.lock();
        let estimate = estimates[kind.distance as usize].get_or_insert(Estimate::FIRST);
        let error = took - estimate.mean_seconds;
        estimate.mean_seconds += error / 16.0;
        estimate.deviation_seconds += (error.abs() - estimate.deviation_seconds) / 8.0;
    }

    /// Others overtook this drive.
    pub(crate) fn overtaken(&self, drive: DriveId, now: Duration) {
        self.late.lock().insert(drive, now + LAST_FOR);
    }

    /// This drive answered in `took`; in time, that ends its lateness.
    pub(crate) fn answered(&self, drive: DriveId, kind: ReadKind, took: Duration) {
        let mut late = self.late.lock();
        if !late.is_empty() && took < self.late_after(kind) {
            late.remove(&drive);
        }
    }

    /// Whether the drive is to be asked last. When its time is over, the first who asks is told no, and is the
    /// one who finds out.
    pub(crate) fn is_late(&self, drive: DriveId, now: Duration) -> bool {
        let mut late = self.late.lock();
        match late.get_mut(&drive) {
            Some(until) if *until > now => true,
            Some(until) => {
                *until = now + LAST_FOR;
                false
            }
            None => false,
        }
    }

    /// A read that has taken this long is late.
    pub(crate) fn late_after(&self, kind: ReadKind) -> Duration {
        let estimates = *self.estimates.lock();
        let own = estimates[kind.distance as usize].unwrap_or(Estimate::FIRST);
        // The only drive of this machine makes its own estimate, so farther drives bound it.
        let farther = estimates.into_iter().skip(kind.distance as usize + 1).flatten();
        let seconds = farther.map(Estimate::late_seconds).fold(own.late_seconds(), f64::min);
        let max = if kind.distance == Distance::Machine { HEDGE_MAX } else { REMOTE_HEDGE_MAX };
        Duration::from_secs_f64(seconds.max(0.0)).clamp(HEDGE_MIN, max) * kind.steps()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: ReadKind = ReadKind { distance: Distance::Machine, frames: 1 };
    const FAR: ReadKind = ReadKind { distance: Distance::Elsewhere, frames: 1 };

    #[test]
    fn the_delay_follows_what_is_measured_within_bounds() {
        let latency = Latency::default();
        assert_eq!(latency.late_after(LOCAL), Duration::from_millis(100));
        (0..200).for_each(|_| latency.record(LOCAL, Duration::from_micros(300)));
        assert_eq!(latency.late_after(LOCAL), HEDGE_MIN);
        (0..200).for_each(|_| latency.record(LOCAL, Duration::from_millis(200)));
        let delay = latency.late_after(LOCAL);
        assert!(
            delay > Duration::from_millis(195) && delay < Duration::from_millis(300),
            "{delay:?}"
        );
        (0..200).for_each(|_| latency.record(LOCAL, Duration::from_secs(20)));
        assert_eq!(latency.late_after(LOCAL), HEDGE_MAX);
    }

    #[test]
    fn the_delay_follows_the_distance_and_the_size_of_a_read() {
        let latency = Latency::default();
        for _ in 0..200 {
            latency.record(LOCAL, Duration::from_millis(1));
            latency.record(FAR, Duration::from_millis(1500));
        }
        assert_eq!(latency.late_after(LOCAL), HEDGE_MIN);
        assert_eq!(latency.late_after(ReadKind { frames: 64, ..LOCAL }), 4 * HEDGE_MIN);
        assert!(latency.late_after(FAR) >= Duration::from_millis(1500));
        for _ in 0..200 {
            latency.record(LOCAL, Duration::from_millis(900));
            latency.record(FAR, Duration::from_millis(1));
        }
        assert_eq!(latency.late_after(LOCAL), HEDGE_MIN, "other machines are faster");
    }

    #[test]
    fn a_late_drive_is_asked_again_by_one_at_a_time() {
        let latency = Latency::default();
        let drive = DriveId::new(1);
        let at = Duration::from_secs;
        assert!(!latency.is_late(drive, at(0)));
        latency.overtaken(drive, at(10));
        assert!(latency.is_late(drive, at(10)) && latency.is_late(drive, at(11)));
        assert!(!latency.is_late(DriveId::new(2), at(11)));
        assert!(!latency.is_late(drive, at(12)));
        assert!(latency.is_late(drive, at(12)), "one asks");
        latency.answered(drive, LOCAL, at(20));
        assert!(latency.is_late(drive, at(13)), "that was late, too");
        latency.answered(drive, LOCAL, Duration::from_millis(1));
        assert!(!latency.is_late(drive, at(13)));
    }
}
