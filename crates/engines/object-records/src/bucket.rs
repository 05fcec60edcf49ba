//! The bucket's own record. Every write into a bucket guards its revision, so that none lands in a bucket that
//! has just been deleted.
//!
//! Key: [`Kind::Bucket`], `bucket id (8)`.

use bytes::Bytes;
use kv::Key;
use tenancy::metering::Quota;
use types::{AccountId, BucketId, BucketName, StorageClass, UnixMillis};

use super::codec::{self, Record, Undecodable};
use super::key::{self, Home};
use super::lock::{self, DefaultRetention};
use super::setting::SettingSet;
use super::site::{self, SiteFacts};
use super::{Kind, class};

/// A bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bucket {
    /// Its name.
    pub name: BucketName,
    /// Who owns it.
    pub owner: AccountId,
    /// When it was made.
    pub created_at: UnixMillis,
    /// The storage class of its objects whose requests name none.
    pub class: StorageClass,
    /// The settings that writes depend on.
    pub flags: BucketFlags,
}

/// The settings in a bucket's own record. Any but the default makes it a record of format 2.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BucketFlags {
    /// Whether the bucket keeps versions.
    pub versioning: Versioning,
    /// Whether versions can be locked. It is never turned off.
    pub has_lock: bool,
    /// The retention of new versions whose requests name none.
    pub default_retention: Option<DefaultRetention>,
    /// The settings that have records of their own.
    pub settings: SettingSet,
    /// The state of its counters of format 3.
    pub counting: Counting,
    /// Whether writes keep the totals of [`crate::usage`]. These are exact once the bucket has a quota.
    pub has_totals: bool,
    /// The limits of these totals.
    pub quota: Quota,
    /// Whether each change to a version adds an entry to the bucket's feed. It needs format 3.
    pub has_feed: bool,
    /// The id of the last snapshot that was taken; see [`crate::snapshot`].
    pub epoch: u64,
    /// The id of its newest snapshot, or 0.
    pub newest_snapshot: u64,
    /// Set while the bucket is a fork that lacks some of its objects.
    pub is_filling: bool,
    /// Set, together with `is_filling`, in a fork that will never be complete. It only chooses the error that clients get.
    pub is_failed_fork: bool,
    /// Its part in a pair of sites.
    pub site: SiteFacts,
}

/// How much of a bucket the counters of [`crate::usage`] cover. It only rises.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Counting {
    /// Nothing.
    #[default]
    Off = 0,
    /// Writes count their records, and older records await the recount.
    Begun = 1,
    /// Everything.
    Complete = 2,
}

/// The state of a bucket's versioning. It never returns to `Off`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Versioning {
    /// A write replaces the object.
    #[default]
    Off = 0,
    /// A write adds a version.
    Enabled = 1,
    /// A write replaces the null version and keeps the others.
    Suspended = 2,
}

/// The record's key.
pub fn key(home: Home) -> Key {
    key::build(home.token(), Kind::Bucket, &[&home.bucket().to_bytes()])
}

/// Which bucket a key is of.
pub fn parse_key(key: &[u8]) -> Option<BucketId> {
    key::split_kind(key, Kind::Bucket).and_then(|(_, rest)| BucketId::from_slice(rest))
}

#[derive(Clone, PartialEq, prost::Message)]
struct Wire {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    owner: u64,
    #[prost(uint64, tag = "3")]
    created_at_ms: u64,
    #[prost(string, tag = "4")]
    class: String,
    #[prost(uint32, tag = "5")]
    versioning: u32,
    #[prost(bool, tag = "6")]
    has_lock: bool,
    #[prost(message, optional, tag = "7")]
    default_retention: Option<lock::DefaultWire>,
    #[prost(uint64, tag = "8")]
    settings: u64,
    #[prost(uint32, tag = "9")]
    counting: u32,
    #[prost(bool, tag = "10")]
    has_totals: bool,
    #[prost(uint64, optional, tag = "11")]
    quota_bytes: Option<u64>,
    #[prost(uint64, optional, tag = "12")]
    quota_objects: Option<u64>,
    #[prost(bool, tag = "13")]
    has_feed: bool,
    #[prost(fixed64, tag = "14")]
    epoch: u64,
    #[prost(fixed64, tag = "15")]
    newest_snapshot: u64,
    #[prost(bool, tag = "16")]
    is_filling: bool,
    #[prost(bool, tag = "17")]
    is_failed_fork: bool,
    #[prost(message, optional, tag = "18")]
    site: Option<site::Wire>,
}

impl Record for Bucket {
    const NAME: &'static str = "bucket";

    fn encode(&self) -> Bytes {
        let wire = Wire {
            name: self.name.as_str().to_owned(),
            owner: self.owner.get(),
            created_at_ms: self.created_at.0,
            class: class::to_text(&self.class),
            versioning: self.flags.versioning as u32,
            has_lock: self.flags.has_lock,
            default_retention: self.flags.default_retention.map(DefaultRetention::to_wire),
            settings: self.flags.settings.0,
            counting: self.flags.counting as u32,
            has_totals: self.flags.has_totals,
            quota_bytes: self.flags.quota.bytes,
            quota_objects: self.flags.quota.objects,
            has_feed: self.flags.has_feed,
            epoch: self.flags.epoch,
            newest_snapshot: self.flags.newest_snapshot,
            is_filling: self.flags.is_filling,
            is_failed_fork: self.flags.is_failed_fork,
            site: self.flags.site.to_wire(),
        };
        codec::seal(if self.flags == BucketFlags::default() { 1 } else { 2 }, &wire)
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        let wire: Wire = codec::open_1_or_2(Self::NAME, value)?;
        let states = [Versioning::Off, Versioning::Enabled, Versioning::Suspended];
        let countings = [Counting::Off, Counting::Begun, Counting::Complete];
        let flags = BucketFlags {
            versioning: *states.get(wire.versioning as usize).ok_or(Undecodable(Self::NAME))?,
            has_lock: wire.has_lock,
            default_retention: codec::optional(
                Self::NAME,
                wire.default_retention.as_ref(),
                DefaultRetention::from_wire,
            )?,
            settings: SettingSet(wire.settings),
            counting: *countings.get(wire.counting as usize).ok_or(Undecodable(Self::NAME))?,
            has_totals: wire.has_totals,
            quota: Quota { bytes: wire.quota_bytes, objects: wire.quota_objects },
            has_feed: wire.has_feed,
            epoch: wire.epoch,
            newest_snapshot: wire.newest_snapshot,
            is_filling: wire.is_filling,
            is_failed_fork: wire.is_failed_fork,
            site: SiteFacts::from_wire(wire.site).ok_or(Undecodable(Self::NAME))?,
        };
        Ok(Self {
            flags,
            name: BucketName::new(&wire.name).map_err(|_| Undecodable(Self::NAME))?,
            owner: AccountId::new(wire.owner).ok_or(Undecodable(Self::NAME))?,
            created_at: UnixMillis(wire.created_at_ms),
            class: class::from_text(&wire.class).ok_or(Undecodable(Self::NAME))?,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::codec::testing::{golden, round_trips};

    #[test]
    fn golden_bytes() {
        let record = Bucket {
            name: BucketName::new("photos").expect("a name"),
            owner: AccountId::new(42).expect("an account"),
            created_at: UnixMillis(1_700_000_000_123),
            class: StorageClass::STANDARD,
            flags: BucketFlags::default(),
        };
        golden(&record, "010a0670686f746f73102a18fbd095ffbc31");
        let flags = BucketFlags {
            versioning: Versioning::Enabled,
            has_lock: true,
            settings: SettingSet(2),
            ..BucketFlags::default()
        };
        golden(
            &Bucket { flags, ..record.clone() },
            "020a0670686f746f73102a18fbd095ffbc31280130014002",
        );
        let quota = Quota { bytes: Some(9), objects: Some(0) };
        let flags =
            BucketFlags { counting: Counting::Complete, has_totals: true, quota, ..record.flags };
        golden(
            &Bucket { flags, ..record.clone() },
            "020a0670686f746f73102a18fbd095ffbc314802500158096000",
        );
        let class = StorageClass::new("COLD").expect("a name");
        let cold = Bucket { class, ..record };
        golden(&cold, "010a0670686f746f73102a18fbd095ffbc312204434f4c44");
        let home = Home::of(BucketId::new(7));
        assert_eq!(parse_key(key(home).as_bytes()), Some(home.bucket()));
        assert_eq!(key(home).as_bytes()[5..], [1, 0, 0, 0, 0, 0, 0, 0, 7]);
    }

    proptest! {
        #[test]
        fn round_trip(
            name in "[a-z0-9][a-z0-9-]{1,20}[a-z0-9]",
            owner in 0_u64..1_000_000_000_000,
            ms: u64,
            class in class::testing::names(),
        ) {
            if let Ok(name) = BucketName::new(&name) {
                let owner = AccountId::new(owner).expect("an account");
                round_trips(&Bucket { name, owner, created_at: UnixMillis(ms), class, flags: BucketFlags::default() });
            }
        }

        #[test]
        fn any_bytes(value in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = (Bucket::decode(&value), parse_key(&value));
        }
    }
}
