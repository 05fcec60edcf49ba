//! How long to leave the CA alone after an order. Times are monotonic.

use std::time::Duration;

use runtime::Backoff;

/// The first pause when the CA cannot be reached.
const FIRST_PAUSE: Duration = Duration::from_secs(5);
/// The shortest pause after the CA refused: Let's Encrypt allows five failed validations an hour.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(15 * 60);
const MAX_PAUSE: Duration = Duration::from_secs(3600);
/// Let's Encrypt suspends an account that keeps failing more than once a day.
const MAX_PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(24 * 3600);
/// Its longest rate limit lasts a week.
const MAX_ASKED_PAUSE: Duration = Duration::from_secs(7 * 24 * 3600);
/// Bounds the orders when a CA advises the renewal of every new certificate.
const PAUSE_BEFORE_ADVISED: Duration = Duration::from_secs(6 * 3600);

#[derive(Debug, Default)]
pub(super) struct OrderSchedule {
    earliest_order: Duration,
    earliest_advised_order: Duration,
    back_off: Duration,
}

impl OrderSchedule {
    /// The time from `now` until the next order is allowed.
    pub(super) fn pause(&self, now: Duration) -> Duration {
        self.earliest_order.saturating_sub(now)
    }

    /// The same for an order that the CA has advised.
    pub(super) fn pause_if_advised(&self, now: Duration) -> Duration {
        self.earliest_advised_order.saturating_sub(now)
    }

    /// Doubles the pause, and waits at least as long as the CA has `asked`.
    pub(super) fn failed(&mut self, now: Duration, is_refusal: bool, asked: Duration) {
        let backoff = match is_refusal {
            true => Backoff::new(PAUSE_AFTER_REFUSAL, MAX_PAUSE_AFTER_REFUSAL),
            false => Backoff::new(FIRST_PAUSE, MAX_PAUSE),
        };
        self.back_off = backoff.pause_after(self.back_off);
        self.earliest_order = now + self.back_off.max(asked.min(MAX_ASKED_PAUSE));
        self.earliest_advised_order = self.earliest_order;
    }

    /// Pauses for a third of the new certificate's lifetime: a wall clock that is far ahead makes every certificate look due.
    pub(super) fn succeeded(&mut self, now: Duration, lifetime: Duration) {
        let earliest_order = now + (lifetime / 3).max(FIRST_PAUSE);
        let earliest_advised_order = earliest_order.min(now + PAUSE_BEFORE_ADVISED);
        *self = Self { earliest_order, earliest_advised_order, back_off: Duration::ZERO };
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
            schedule.failed(now, is_refusal, Duration::ZERO);
            schedule.pause(now).as_secs()
        });
        assert_eq!(pauses_s, [5, 10, 20, 900, 1800, 3600, 3600]);
        (0..9).for_each(|_| schedule.failed(now, true, Duration::ZERO));
        assert_eq!(schedule.pause(now).as_secs(), 86_400);
        schedule.failed(now, true, Duration::MAX);
        assert_eq!(schedule.pause_if_advised(now), MAX_ASKED_PAUSE);
        schedule.succeeded(now, Duration::from_secs(90));
        assert_eq!(schedule.pause(now).as_secs(), 30);
        schedule.failed(now, false, Duration::ZERO);
        assert_eq!(schedule.pause(now), FIRST_PAUSE);
    }
}
