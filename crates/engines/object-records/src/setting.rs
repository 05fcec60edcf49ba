//! The settings of a bucket that have records of their own. The bucket's record says which exist, and each change rewrites it.
//!
//! Key: [`Kind::Setting`], `bucket id (8), which (1)`. The module of each feature defines its value.

use kv::Key;
use types::BucketId;

use super::Kind;
use super::key::{self, Home};

/// A setting of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum BucketSetting {
    /// The bucket's tags.
    Tags = 0,
    /// Lifecycle rules.
    Lifecycle = 1,
    /// The default encryption.
    Encryption = 2,
    /// The payer of requests.
    RequestPayment = 3,
    /// Transfer acceleration.
    Accelerate = 4,
    /// Analytics configurations.
    Analytics = 5,
    /// Metrics configurations.
    Metrics = 6,
    /// Intelligent-tiering configurations.
    IntelligentTiering = 7,
    /// CORS rules.
    Cors = 8,
    /// The static website.
    Website = 9,
    /// The target of access logs.
    Logging = 10,
    /// The rules for events.
    Notification = 11,
    /// The rules for replication.
    Replication = 12,
    /// Its snapshots, and the origin of a fork.
    Snapshots = 13,
}

impl BucketSetting {
    /// All of them.
    pub const ALL: [Self; 14] = [
        Self::Tags,
        Self::Lifecycle,
        Self::Encryption,
        Self::RequestPayment,
        Self::Accelerate,
        Self::Analytics,
        Self::Metrics,
        Self::IntelligentTiering,
        Self::Cors,
        Self::Website,
        Self::Logging,
        Self::Notification,
        Self::Replication,
        Self::Snapshots,
    ];
}

/// The settings that a bucket has: one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SettingSet(pub(super) u64);

impl SettingSet {
    /// Whether the setting has a record.
    pub fn contains(self, which: BucketSetting) -> bool {
        self.0 >> which as u8 & 1 == 1
    }

    /// Adds or removes a setting.
    pub fn set(&mut self, which: BucketSetting, exists: bool) {
        self.0 = self.0 & !(1 << which as u8) | u64::from(exists) << which as u8;
    }
}

/// The record's key.
pub fn key(home: Home, which: BucketSetting) -> Key {
    key::build(home.token(), Kind::Setting, &[&home.bucket().to_bytes(), &[which as u8]])
}

/// The bucket and the setting in a key.
pub fn parse_key(key: &[u8]) -> Option<(BucketId, BucketSetting)> {
    let (_, rest) = key::split_kind(key, Kind::Setting)?;
    let (bucket, which) = key::take_bucket(rest)?;
    Some((bucket, BucketSetting::ALL.into_iter().find(|setting| [*setting as u8] == which)?))
}
