//! How long to leave the CA alone after an order. Times are monotonic.

use std::time::Duration;

/// The first pause when the CA cannot be reached.
const FIRST_PAUSE: Duration = Duration::from_secs(5);
/// The shortest pause after the CA refused: Let's Encrypt allows five failed validations an hour.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(15 * 60);
const MAX_PAUSE: Duration = Duration::from_secs(3600);

#[derive(Debug, Default)]
pub(super) struct OrderSchedule {
    earliest_order: Duration,
    back_off: Duration,
}

impl OrderSchedule {
    /// The time from `now` until the next order is allowed.
    pub(super) fn pause(&self, now: Duration) -> Duration {
        self.earliest_order.saturating_sub(now)
    }

    /// Doubles the pause.
    pub(super) fn failed(&mut self, now: Duration, is_refusal: bool) {
        let shortest = if is_refusal { PAUSE_AFTER_REFUSAL } else { FIRST_PAUSE };
        self.back_off = (self.back_off * 2).clamp(shortest, MAX_PAUSE);
        self.earliest_order = now + self.back_off;
    }

    /// Pauses for a third of the new certificate's lifetime: a wall clock that is far ahead makes every certificate look due.
    pub(super) fn succeeded(&mut self, now: Duration, lifetime: Duration) {
        let earliest_order = now + (lifetime / 3).max(FIRST_PAUSE);
        *self = Self { earliest_order, back_off: Duration::ZERO };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_back_off_and_a_success_resets_them() {
        let (mut schedule, now) = (OrderSchedule::default(), Duration::from_secs(7));
        assert_eq!(schedule.pause(now), Duration::ZERO);
        let pauses_s = [false, false, false, true, true, false, false].map(|is_refusal| {
            schedule.failed(now, is_refusal);
            schedule.pause(now).as_secs()
        });
        assert_eq!(pauses_s, [5, 10, 20, 900, 1800, 3600, 3600]);
        schedule.succeeded(now, Duration::from_secs(90));
        assert_eq!(schedule.pause(now).as_secs(), 30);
        schedule.failed(now, false);
        assert_eq!(schedule.pause(now), FIRST_PAUSE);
    }
}
