//! When silence means death: a phi-accrual failure detector (Hayashibara et al., 2004).
//!
//! It learns how regularly a node speaks, and says of a silence how little it was to be expected. So a node that always
//! speaks in time is given up sooner than one on a busy machine, within bounds.

use std::f64::consts::LN_10;
use std::time::Duration;

use crate::limits::{GOSSIP_EVERY, SILENCE_MAX};

/// Beyond it, a silence is death: one of 10^8 silences of a living node lasts so long.
const PHI_MAX: f64 = 8.0;
/// Deviation from the mean, in seconds, that even the most regular node is granted: a pause of two seconds is no death.
const DEVIATION_MIN_SECS: f64 = 0.55;
/// Weight of the latest interval in the mean: that of a window of about 16.
const WEIGHT: f64 = 1.0 / 16.0;

/// Intervals at which a node speaks, in seconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rhythm {
    mean: f64,
    variance: f64,
}

impl Default for Rhythm {
    fn default() -> Self {
        Self { mean: GOSSIP_EVERY.as_secs_f64(), variance: 0.0 }
    }
}

impl Rhythm {
    /// The node speaks, after this silence.
    pub(super) fn beat(&mut self, silence: Duration) {
        let off = silence.min(SILENCE_MAX).as_secs_f64() - self.mean;
        self.mean += WEIGHT * off;
        self.variance = (1.0 - WEIGHT) * (self.variance + WEIGHT * off * off);
    }

    /// Whether a silence is so long that the node must be dead.
    pub(super) fn is_broken(&self, silence: Duration) -> bool {
        silence >= SILENCE_MAX || self.phi(silence) >= PHI_MAX
    }

    /// The negative decimal logarithm of the probability that a living node is silent for so long: of exp(-y²/2), which
    /// bounds the tail of a normal distribution at y deviations.
    fn phi(&self, silence: Duration) -> f64 {
        let deviation = self.variance.sqrt().max(DEVIATION_MIN_SECS);
        let deviations = (silence.as_secs_f64() - self.mean) / deviation;
        deviations.max(0.0).powi(2) / (2.0 * LN_10)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given_up_after(intervals_ms: &[u64]) -> Duration {
        let mut rhythm = Rhythm::default();
        for ms in intervals_ms.iter().cycle().take(1000) {
            rhythm.beat(Duration::from_millis(*ms));
        }
        let silences = (0..).map(Duration::from_millis);
        silences.into_iter().find(|silence| rhythm.is_broken(*silence)).expect("at some time")
    }

    #[test]
    fn who_speaks_irregularly_is_given_up_later_but_is_given_up() {
        let regular = given_up_after(&[375]);
        assert!(regular > GOSSIP_EVERY + Duration::from_secs(2), "{regular:?}");
        let irregular = given_up_after(&[100, 100, 100, 2000]);
        assert!(irregular > regular, "{irregular:?}");
        for intervals in [&[375][..], &[100, 100, 2000], &[4000], &[1_000_000], &[0]] {
            let noticed = given_up_after(intervals) + GOSSIP_EVERY;
            assert!(noticed < Duration::from_secs(5), "{intervals:?}: {noticed:?}");
        }
    }
}
