//! The lock of a version and the default retention of a bucket, inside their records. A mode that is not known makes the record unreadable.

use types::UnixMillis;

/// The protections of one version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ObjectLock {
    /// Keeps the version until a date.
    pub retention: Option<Retention>,
    /// Keeps the version while it is on; `None` if it was never set.
    pub legal_hold: Option<bool>,
}

/// Keeps a version until a date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Decides whether a permission can lift it.
    pub mode: RetentionMode,
    /// Its end.
    pub until: UnixMillis,
    /// The count that the retention clock must reach, too. The engine sets it.
    pub deadline_ms: u64,
}

impl ObjectLock {
    /// Whether it protects a version from `now` on at least as `other` does. Dates count in whole seconds, because other
    /// servers keep no more.
    pub fn covers(&self, other: &Self, now: UnixMillis) -> bool {
        let is_retained = |wanted: Retention| {
            self.retention.is_some_and(|own| {
                own.until.seconds() >= wanted.until.seconds()
                    && (own.mode == wanted.mode || own.mode == RetentionMode::Compliance)
            })
        };
        let is_held = self.legal_hold == Some(true) || other.legal_hold != Some(true);
        is_held && other.retention.filter(|wanted| wanted.until > now).is_none_or(is_retained)
    }
}

impl Retention {
    /// A retention as a request names it.
    pub const fn new(mode: RetentionMode, until: UnixMillis) -> Self {
        Self { mode, until, deadline_ms: 0 }
    }
}

/// Decides whether a permission can lift a retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetentionMode {
    /// `s3:BypassGovernanceRetention` lifts it.
    Governance = 1,
    /// Nothing lifts it.
    Compliance = 2,
}

/// The retention of new versions whose requests name none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DefaultRetention {
    /// Their mode.
    pub mode: RetentionMode,
    /// Their length.
    pub period: RetentionPeriod,
}

/// The length of a default retention, as it was set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetentionPeriod {
    /// Days.
    Days(u32),
    /// Years.
    Years(u32),
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct LockWire {
    #[prost(uint32, tag = "1")]
    mode: u32,
    #[prost(uint64, tag = "2")]
    until_ms: u64,
    #[prost(bool, optional, tag = "3")]
    legal_hold: Option<bool>,
    #[prost(uint64, tag = "4")]
    deadline_ms: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct DefaultWire {
    #[prost(uint32, tag = "1")]
    mode: u32,
    #[prost(uint32, tag = "2")]
    days: u32,
    #[prost(uint32, tag = "3")]
    years: u32,
}

impl RetentionMode {
    fn from_code(code: u32) -> Option<Self> {
        [Self::Governance, Self::Compliance].into_iter().find(|mode| *mode as u32 == code)
    }
}

impl ObjectLock {
    pub(super) fn to_wire(self) -> Option<LockWire> {
        let fields = |r: Retention| (r.mode as u32, r.until.0, r.deadline_ms);
        let (mode, until_ms, deadline_ms) = self.retention.map(fields).unwrap_or_default();
        let wire = LockWire { mode, until_ms, legal_hold: self.legal_hold, deadline_ms };
        (self != Self::default()).then_some(wire)
    }

    pub(super) fn from_wire(wire: Option<LockWire>) -> Option<Self> {
        let LockWire { mode, until_ms, legal_hold, deadline_ms } = wire.unwrap_or_default();
        let retention = match (mode, until_ms, deadline_ms) {
            (0, 0, 0) => None,
            _ => Some(Retention {
                mode: RetentionMode::from_code(mode)?,
                until: UnixMillis(until_ms),
                deadline_ms,
            }),
        };
        Some(Self { retention, legal_hold })
    }
}

impl DefaultRetention {
    /// The retention of a version that is written at `now`. A year has 365 days, as on AWS.
    pub fn counted_from(self, now: UnixMillis) -> Retention {
        const DAY_MS: u64 = 24 * 3600 * 1000;
        let days = match self.period {
            RetentionPeriod::Days(days) => u64::from(days),
            RetentionPeriod::Years(years) => 365 * u64::from(years),
        };
        Retention::new(self.mode, UnixMillis(now.0.saturating_add(days.saturating_mul(DAY_MS))))
    }

    pub(super) fn to_wire(self) -> DefaultWire {
        let (days, years) = match self.period {
            RetentionPeriod::Days(days) => (days, 0),
            RetentionPeriod::Years(years) => (0, years),
        };
        DefaultWire { mode: self.mode as u32, days, years }
    }

    pub(super) fn from_wire(wire: &DefaultWire) -> Option<Self> {
        let period = match (wire.days, wire.years) {
            (1.., 0) => RetentionPeriod::Days(wire.days),
            (0, 1..) => RetentionPeriod::Years(wire.years),
            _ => return None,
        };
        Some(Self { mode: RetentionMode::from_code(wire.mode)?, period })
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn golden_bytes_and_an_unknown_mode() {
        let retention =
            Retention { mode: RetentionMode::Compliance, until: UnixMillis(5), deadline_ms: 7 };
        let lock = ObjectLock { retention: Some(retention), legal_hold: Some(false) };
        let wire = lock.to_wire().expect("a lock");
        assert_eq!(wire.encode_to_vec(), [0x08, 2, 0x10, 5, 0x18, 0, 0x20, 7]);
        assert_eq!(ObjectLock::from_wire(Some(wire.clone())), Some(lock));
        for mode in [0, 3] {
            assert_eq!(ObjectLock::from_wire(Some(LockWire { mode, ..wire.clone() })), None);
        }
    }
}
