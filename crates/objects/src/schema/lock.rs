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
        let (mode, until_ms) = self.retention.map_or((0, 0), |r| (r.mode as u32, r.until.0));
        (self != Self::default()).then_some(LockWire {
            mode,
            until_ms,
            legal_hold: self.legal_hold,
        })
    }

    pub(super) fn from_wire(wire: Option<LockWire>) -> Option<Self> {
        let Some(LockWire { mode, until_ms, legal_hold }) = wire else {
            return Some(Self::default());
        };
        let retention = match (mode, until_ms) {
            (0, 0) => None,
            _ => Some(Retention {
                mode: RetentionMode::from_code(mode)?,
                until: UnixMillis(until_ms),
            }),
        };
        Some(Self { retention, legal_hold })
    }
}

impl DefaultRetention {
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
