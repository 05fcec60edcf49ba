//! A bucket's part in a pair of sites, and the buckets that a site has set aside. All of it needs format 4.
//!
//! [`SiteFacts`] lie in the bucket's own record, which every write guards. A [`KeptBucket`] is the control record
//! `/kept-buckets/{source}-{number}`, with a JSON value.

use kv::{Key, KeyRange, KvError, control};
use serde::{Deserialize, Serialize};
use tenancy::sharing::BucketAccess;
use types::{AccountId, BucketId, BucketName, Revision, UnixMillis};

/// Decides which writes a bucket takes. The numbers are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SiteMark {
    /// The site is not paired, or the bucket is a service's own.
    #[default]
    Alone = 0,
    /// It takes clients' writes, which the standby gets too.
    Leading = 1,
    /// It takes no writes.
    Frozen = 2,
    /// It takes only the primary's changes.
    Following = 3,
    /// It is a [`KeptBucket`], and takes only the versions that are set aside.
    Aside = 4,
    /// It is a hidden [`KeptBucket`] that is being emptied.
    Discarded = 5,
}

/// A bucket's part in a pair of sites. The default takes no room.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SiteFacts {
    /// The writes that it takes.
    pub mark: SiteMark,
    /// The id under which both sites know it; `None` for its own id. A site never takes over an id for its records,
    /// because the bucket may return after a rejoin, and an id must not.
    pub identity: Option<BucketId>,
    /// While it follows: a digest of the pair, the epoch and the copy of its last call; 0 before the first.
    pub term: u64,
    /// While it follows: the primary's revision in that call. It refuses calls of that term with a lower one.
    pub position: Revision,
    /// Set if the primary's call has created it, until it stops following.
    pub is_received: bool,
    /// Set if it had objects under clients' keys when the primary last looked.
    pub has_customer_keys: bool,
    /// While it follows: the last [`Self::term`] in which it was known to have nothing that the primary never had.
    pub compared_in: u64,
}

/// Why a bucket was set aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeepingCause {
    /// The primary has deleted the bucket.
    Deleted,
    /// It has versions that the primary may never have had, or that a retention protects.
    Unsent,
    /// It has versions that the primary has removed lately. They count only if their bucket is deleted soon.
    Removed,
}

/// A bucket that a site has set aside: a whole former bucket, or one that collects versions of a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptBucket {
    /// The version of this record's format: 1.
    pub v: u32,
    /// The bucket that holds the versions. It is internal unless [`Self::shown_as`] is set.
    pub bucket: BucketId,
    /// The bucket in which clients had them.
    pub source: BucketId,
    /// 0 for the source itself; the collecting buckets count from 1.
    pub number: u32,
    /// The name of the source.
    pub name: BucketName,
    /// Its tenant.
    pub account: AccountId,
    /// Why it was set aside.
    pub cause: KeepingCause,
    /// The [`SiteFacts::term`] in which it was set aside.
    pub term: u64,
    /// When it was set aside, or began to collect.
    pub kept_at_ms: UnixMillis,
    /// When it is discarded; `None` if only an operator discards it.
    pub expires_at_ms: Option<UnixMillis>,
    /// The policy and the ACL of a whole bucket. They name the bucket, so they hold only under [`Self::name`].
    pub access: Option<BucketAccess>,
    /// The name under which an operator has recovered it at a site that takes no writes.
    pub shown_as: Option<BucketName>,
    /// Set once it is being emptied.
    pub discard: Option<DiscardProgress>,
}

/// The state of a pass that empties a kept bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiscardProgress {
    /// The position at which the pass continues: a key and a version's id.
    pub from: Option<(String, types::VersionId)>,
    /// The locked versions that the pass has left so far.
    pub locked: u64,
    /// Set when a pass has ended with locked versions: the start of the next.
    pub again_at_ms: Option<UnixMillis>,
}

impl SiteMark {
    /// Whether the bucket refuses clients, lifecycle rules and jobs.
    pub fn is_fenced(self) -> bool {
        matches!(self, Self::Frozen | Self::Following | Self::Aside)
    }
}

impl KeptBucket {
    /// Whether it holds removals that are recovered and discarded together with their deleted bucket. Those that an
    /// operator has recovered stand alone.
    pub fn goes_with_its_source(&self) -> bool {
        self.cause == KeepingCause::Removed && self.shown_as.is_none()
    }

    /// The record's key.
    ///
    /// # Errors
    /// None that an id can cause.
    pub fn key(&self) -> Result<Key, KvError> {
        Ok(control::KEPT_BUCKET.key(&[&format_args!("{}-{:08x}", self.source, self.number)])?)
    }

    /// The records of one source, by their numbers.
    ///
    /// # Errors
    /// None that an id can cause.
    pub fn range_of(source: BucketId) -> Result<KeyRange, KvError> {
        Ok(KeyRange::prefix(&control::KEPT_BUCKET.key(&[&format_args!("{source}-")])?))
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Wire {
    #[prost(uint32, tag = "1")]
    mark: u32,
    #[prost(fixed64, optional, tag = "2")]
    identity: Option<u64>,
    #[prost(fixed64, tag = "3")]
    term: u64,
    #[prost(uint64, tag = "4")]
    position: u64,
    #[prost(bool, tag = "5")]
    is_received: bool,
    #[prost(bool, tag = "6")]
    has_customer_keys: bool,
    #[prost(fixed64, tag = "7")]
    compared_in: u64,
}

impl SiteFacts {
    pub(super) fn to_wire(self) -> Option<Wire> {
        (self != Self::default()).then_some(Wire {
            mark: self.mark as u32,
            identity: self.identity.map(BucketId::get),
            term: self.term,
            position: self.position.0,
            is_received: self.is_received,
            has_customer_keys: self.has_customer_keys,
            compared_in: self.compared_in,
        })
    }

    pub(super) fn from_wire(wire: Option<Wire>) -> Option<Self> {
        use SiteMark::{Alone, Aside, Discarded, Following, Frozen, Leading};
        let wire = wire.unwrap_or_default();
        Some(Self {
            mark: *[Alone, Leading, Frozen, Following, Aside, Discarded].get(wire.mark as usize)?,
            identity: wire.identity.map(BucketId::new),
            term: wire.term,
            position: Revision(wire.position),
            is_received: wire.is_received,
            has_customer_keys: wire.has_customer_keys,
            compared_in: wire.compared_in,
        })
    }
}

#[cfg(test)]
mod tests {
    use types::StorageClass;

    use super::*;
    use crate::bucket::{Bucket, BucketFlags};
    use crate::codec::testing::golden;

    #[test]
    fn golden_bytes() {
        let site = SiteFacts {
            mark: SiteMark::Following,
            identity: Some(BucketId::new(7)),
            term: 9,
            position: Revision(300),
            is_received: true,
            has_customer_keys: true,
            compared_in: 9,
        };
        let record = Bucket {
            name: BucketName::new("photos").expect("a name"),
            owner: AccountId::new(42).expect("an account"),
            created_at: UnixMillis(1),
            class: StorageClass::STANDARD,
            flags: BucketFlags { site, ..BucketFlags::default() },
        };
        golden(
            &record,
            "020a0670686f746f73102a1801920124080311070000000000000019090000000000000020ac0228013001390900000000000000",
        );
    }
}
