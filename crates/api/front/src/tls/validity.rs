//! The time in which a certificate is valid, and the one rule by which health, the log and `doctor` judge it.

use std::time::Duration;

use types::UnixMillis;

/// The remaining time that earns a warning. A short-lived certificate earns it in the last sixth of its life, which is
/// well after its renewal was due.
const EXPIRY_NOTICE: Duration = Duration::from_secs(14 * 24 * 3600);

/// The first and the last moment at which clients accept a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValidityPeriod {
    /// The first moment.
    pub not_before: UnixMillis,
    /// The last moment.
    pub not_after: UnixMillis,
}

/// The judgement of a certificate at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValidityState {
    /// Its time has not begun.
    Premature,
    /// It needs no attention.
    Valid,
    /// It should have been renewed.
    Expiring,
    /// Its time is over.
    Expired,
}

impl ValidityPeriod {
    /// The state at `now`, and the distance to the beginning (if premature) or to the end.
    pub fn judge(self, now: UnixMillis) -> (ValidityState, Duration) {
        let to_end = Duration::from_millis(self.not_after.0.abs_diff(now.0));
        if now > self.not_after {
            (ValidityState::Expired, to_end)
        } else if now < self.not_before {
            (ValidityState::Premature, Duration::from_millis(self.not_before.0 - now.0))
        } else if to_end < EXPIRY_NOTICE.min(self.length() / 6) {
            (ValidityState::Expiring, to_end)
        } else {
            (ValidityState::Valid, to_end)
        }
    }

    pub(super) fn length(self) -> Duration {
        Duration::from_millis(self.not_after.0.saturating_sub(self.not_before.0))
    }
}
