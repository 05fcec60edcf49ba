//! Turns days into deadlines. As on AWS, a deadline is rounded up to the next midnight UTC, so one scan a day finds all that is due.

use std::time::Duration;

use types::UnixMillis;

use crate::rule::RuleTiming;

pub(crate) const DAY_MS: u64 = 24 * 3600 * 1000;

/// A shortened day has this many ticks, so that a test that waits a whole number of days never races with the scan.
const SHORT_DAY_TICKS: u64 = 4;

/// The length of a day, and the ticks on which deadlines fall: midnights, unless the day is shortened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RuleCalendar {
    day_ms: u64,
    tick_ms: u64,
}

impl RuleCalendar {
    /// Days of 24 hours.
    pub const REAL: Self = Self { day_ms: DAY_MS, tick_ms: DAY_MS };

    /// A calendar whose days last `day`, at most 24 hours.
    pub fn with_day(day: Duration) -> Self {
        match u64::try_from(day.as_millis()) {
            Ok(day_ms) if day_ms < DAY_MS => {
                Self { day_ms, tick_ms: (day_ms / SHORT_DAY_TICKS).max(1) }
            }
            _ => Self::REAL,
        }
    }

    /// The first tick after `time`.
    pub fn next_tick(self, time: UnixMillis) -> UnixMillis {
        UnixMillis((time.0 / self.tick_ms).saturating_add(1).saturating_mul(self.tick_ms))
    }

    /// The first tick after `days` have passed since `start`.
    pub(crate) fn after_days(self, start: UnixMillis, days: u32) -> UnixMillis {
        self.next_tick(UnixMillis(start.0.saturating_add(u64::from(days) * self.day_ms)))
    }

    /// The deadline of a version that was written at `written`.
    pub(crate) fn deadline(self, timing: RuleTiming, written: UnixMillis) -> UnixMillis {
        match timing {
            RuleTiming::Days(days) => self.after_days(written, days),
            RuleTiming::Date(date) => date,
        }
    }
}
