//! The figures that `usage` gives to costs, quotas, reports and operators. Bytes are logical: without parity.

use std::collections::BTreeMap;
use std::ops::Range;

use placement::DriveTier;
use serde::{Deserialize, Serialize};
use tenancy::metering::{Payer, Quota};
use types::{NodeId, StorageClass, UnixMillis};

const HOUR_MS: u64 = 3_600_000;

/// Whole hours since 1970-01-01 UTC.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Hour(pub u64);

impl Hour {
    /// The hour that contains `time`.
    pub const fn of(time: UnixMillis) -> Self {
        Self(time.0 / HOUR_MS)
    }

    /// Its first millisecond.
    pub const fn start(self) -> UnixMillis {
        UnixMillis(self.0.saturating_mul(HOUR_MS))
    }
}

/// Objects, parts or items, and their size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    /// Their number.
    pub count: u64,
    /// The sum of their lengths.
    pub bytes: u64,
}

/// Where a class stores its bytes, and at which overhead: `total / data`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Redundancy {
    /// Tables count as hot.
    pub tier: DriveTier,
    /// Data shards; 1 for a table.
    pub data: u8,
    /// Data and parity shards; for a table, the replicas of the metadata.
    pub total: u8,
}

/// What a bucket or a table stores now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holding {
    /// The resource and its owner.
    pub payer: Payer,
    /// A table has one, `STANDARD`, with its items as `current`.
    pub classes: Vec<ClassHolding>,
    /// Delete markers.
    pub markers: u64,
    /// The quota of a bucket.
    pub quota: Quota,
    /// Unset while an older bucket awaits its recount: its classes and parts are then incomplete.
    pub is_counted: bool,
}

/// The part of a [`Holding`] in one storage class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassHolding {
    /// The class.
    pub class: StorageClass,
    /// Its tier and geometry.
    pub redundancy: Redundancy,
    /// Current objects.
    pub current: Amount,
    /// Noncurrent objects.
    pub noncurrent: Amount,
    /// Parts of unfinished uploads.
    pub parts: Amount,
}

/// Counted requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Requests that only read, including failed ones.
    pub reads: u64,
    /// All other requests.
    pub writes: u64,
    /// Replies with a status of 4xx.
    pub client_errors: u64,
    /// Replies with a status of 5xx.
    pub server_errors: u64,
    /// Bytes of requests' bodies.
    pub bytes_in: u64,
    /// Bytes of replies' bodies.
    pub bytes_out: u64,
}

/// The usage of one resource in one or more hours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsageRow {
    /// The hours that it sums.
    pub hours: Range<Hour>,
    /// The resource and its owner. Both may have been deleted since.
    pub payer: Payer,
    /// The bucket's tags in the last of these hours in which it existed.
    pub tags: BTreeMap<String, String>,
    /// One entry for each class and redundancy.
    pub stored: Vec<Stored>,
    /// Its requests.
    pub traffic: Traffic,
}

/// Storage over time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The class.
    pub class: StorageClass,
    /// Its tier and geometry at that time.
    pub redundancy: Redundancy,
    /// The bytes of versions and parts at the end of each hour, summed over the hours.
    pub byte_hours: u128,
    /// The same for objects or items.
    pub object_hours: u128,
}

/// The load of one machine in one hour.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MachineLoad {
    /// The hour.
    pub hour: Hour,
    /// `None` for a server that other machines cannot join.
    pub node: Option<NodeId>,
    /// The requests that it answered.
    pub traffic: Traffic,
    /// Processor time of the server.
    pub cpu_ms: u64,
    /// Raw bytes in use on its drives.
    pub used_bytes: u64,
    /// Raw size of its drives.
    pub capacity_bytes: u64,
}
