//! The restore of an archived version, inside its record.

use types::UnixMillis;

/// A restore that runs or has finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore {
    /// The end of the time in which the version can be read.
    pub until: UnixMillis,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Wire {
    #[prost(uint64, tag = "1")]
    until_ms: u64,
}

impl Restore {
    pub(super) fn to_wire(&self) -> Wire {
        Wire { until_ms: self.until.0 }
    }

    pub(super) fn from_wire(wire: Wire) -> Option<Self> {
        Some(Self { until: UnixMillis(wire.until_ms) })
    }
}
