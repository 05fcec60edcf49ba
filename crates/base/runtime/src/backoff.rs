//! Exponential back-off. It only computes pauses: the caller sleeps, and decides when to give up.

use std::time::Duration;

use crate::Entropy;

/// Pauses between attempts, which double up to a limit.
///
/// A retry loop owns one and calls [`Self::next_pause`]. A caller that already stores its count of failures, or its
/// last pause, asks a constant for [`Self::nth_pause`] or [`Self::pause_after`].
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    doublings: u32,
}

impl Backoff {
    /// Pauses that begin at `first` and never exceed `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, doublings: 0 }
    }

    /// Returns the current pause, and doubles the following one.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.nth_pause(self.doublings);
        self.doublings = self.doublings.saturating_add(1);
        pause
    }

    /// A random share of the next pause, so that rivals do not collide again. Draws one byte.
    pub fn next_jittered(&mut self, entropy: &dyn Entropy) -> Duration {
        let pause = self.next_pause();
        let mut byte = [0];
        entropy.fill(&mut byte);
        pause.mul_f64(f64::from(byte[0]) / 255.0)
    }

    /// Returns to the first pause, as after a success.
    pub fn reset(&mut self) {
        self.doublings = 0;
    }

    /// The first pause, doubled `doublings` times, up to the limit.
    pub fn nth_pause(&self, doublings: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(doublings)).min(self.max)
    }

    /// The pause that follows one of length `last`. The first pause follows zero.
    pub fn pause_after(&self, last: Duration) -> Duration {
        last.saturating_mul(2).max(self.first).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimEntropy;

    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(3), Duration::from_secs(20));

    #[test]
    fn pauses_double_up_to_the_limit_until_a_reset() {
        let mut backoff = BACKOFF;
        let mut last = Duration::ZERO;
        for (doublings, pause) in (0..).zip([3, 6, 12, 20, 20].map(Duration::from_secs)) {
            assert_eq!(backoff.next_pause(), pause);
            assert_eq!(BACKOFF.nth_pause(doublings), pause);
            assert_eq!(BACKOFF.pause_after(last), pause);
            last = pause;
        }
        backoff.reset();
        assert_eq!(backoff.next_pause(), BACKOFF.first);
    }

    #[test]
    fn endless_failures_do_not_overflow() {
        let mut backoff = Backoff { doublings: u32::MAX, ..BACKOFF };
        assert_eq!(backoff.next_pause(), BACKOFF.max);
        assert_eq!(backoff.next_pause(), BACKOFF.max);
        assert_eq!(backoff.pause_after(Duration::MAX), BACKOFF.max);
        assert_eq!(Backoff::new(Duration::MAX, Duration::MAX).nth_pause(1), Duration::MAX);
    }

    /// Another draw would change what each seed of the simulator does.
    #[test]
    fn jitter_scales_each_pause_by_one_random_byte() {
        let entropy = SimEntropy::new(0);
        let mut backoff = Backoff::new(Duration::from_secs(255), Duration::from_secs(510));
        // This seed's first three draws begin with the bytes 175, 244 and 79.
        for expected in [175, 2 * 244, 2 * 79].map(Duration::from_secs) {
            assert_eq!(backoff.next_jittered(&entropy), expected);
        }
    }
}
