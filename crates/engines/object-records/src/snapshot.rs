//! Snapshots of a bucket. They need format 3.
//!
//! A snapshot raises its bucket's *epoch*, and has the new epoch as its id. An object notes the epoch in which it became
//! current. So a snapshot sees each current object with a lower epoch, and the [`FormerHead`]s that span its id.
//!
//! Keys:
//! * [`Kind::FormerHead`], `bucket id (8), key (escaped), last epoch (8)`.
//! * [`Kind::Kept`], as [`Kind::Noncurrent`]: a deleted object that a former head names. It keeps its id, so its
//!   reference and its inline body stay where they were.
//! * The list of snapshots is a [`crate::setting`], and unfinished work is the control record `/snapshot-work/BUCKET-ID`.

use bytes::Bytes;
use kv::{Key, KeyRange, control};
use serde::{Deserialize, Serialize};
use tenancy::Author;
use types::{BucketId, UnixMillis, VersionId};

use super::codec::{self, Record, Undecodable, json_record};
use super::key::{self, Home};
use super::{Kind, Place, version};

/// Ids are nanoseconds, as on Tigris.
const IDS_PER_MS: u64 = 1_000_000;

/// An object's part in snapshots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotFacts {
    /// The bucket's epoch when the object last became current.
    pub since: u64,
    /// Set once the version is deleted, and only snapshots see it.
    pub is_kept: bool,
}

/// A version that was current while a snapshot was taken, and is no longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FormerHead {
    /// The epoch in which it became current.
    pub since: u64,
    /// The epoch in which that ended.
    pub until: u64,
    /// Its id.
    pub version: VersionId,
}

impl FormerHead {
    /// Whether the snapshot with this id sees it.
    pub fn is_in(&self, snapshot: u64) -> bool {
        self.since < snapshot && snapshot <= self.until
    }
}

#[derive(Clone, PartialEq, prost::Message)]
struct FormerWire {
    #[prost(fixed64, tag = "1")]
    since: u64,
    #[prost(fixed64, tag = "2")]
    until: u64,
    #[prost(bytes = "vec", tag = "3")]
    version: Vec<u8>,
}

impl Record for FormerHead {
    const NAME: &'static str = "former head";

    fn encode(&self) -> Bytes {
        let version = self.version.to_bytes().to_vec();
        codec::seal(1, &FormerWire { since: self.since, until: self.until, version })
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        let FormerWire { since, until, version } = codec::open(Self::NAME, 1, value)?;
        let version = VersionId::from_slice(&version).ok_or(Undecodable(Self::NAME))?;
        Ok(Self { since, until, version })
    }
}

/// The key of the former head whose last epoch is `until`.
pub fn former_key(place: Place<'_>, until: u64) -> Key {
    let (bucket, text) = (place.home.bucket().to_bytes(), version::escaped(place.key));
    key::build(place.home.token(), Kind::FormerHead, &[&bucket, &text, &until.to_be_bytes()])
}

/// The former heads of all keys that begin with `prefix`.
pub fn former_range(home: Home, prefix: &str) -> KeyRange {
    let mut open = version::escaped(prefix);
    open.truncate(open.len() - 2);
    key::range(home.token(), Kind::FormerHead, &[&home.bucket().to_bytes(), &open])
}

/// The former heads of exactly this key, the oldest first.
pub fn former_range_of_key(home: Home, text: impl AsRef<[u8]>) -> KeyRange {
    key::range(
        home.token(),
        Kind::FormerHead,
        &[&home.bucket().to_bytes(), &version::escaped(text)],
    )
}

/// The bucket and the object's key in the key of a former head.
pub fn parse_former_key(key: &[u8]) -> Option<(BucketId, String)> {
    let (_, rest) = key::split_kind(key, Kind::FormerHead)?;
    let (bucket, rest) = key::take_bucket(rest)?;
    let (text, until) = kv::decode_text(rest)?;
    (until.len() == size_of::<u64>()).then_some((bucket, text))
}

/// The snapshots of a bucket, and its origin if it is a fork.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SnapshotList {
    /// The oldest first.
    #[prost(message, repeated, tag = "1")]
    pub snapshots: Vec<Snapshot>,
    /// The name that the source had; empty unless the bucket is a fork.
    #[prost(string, tag = "2")]
    pub source_bucket: String,
    /// The id of the source's snapshot.
    #[prost(fixed64, tag = "3")]
    pub source_snapshot: u64,
}

/// A snapshot.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Snapshot {
    /// The epoch that it began.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// Empty if it has none.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The ids of the buckets that are being filled from it.
    #[prost(fixed64, repeated, tag = "3")]
    pub forks: Vec<u64>,
    /// Set if it was taken for a fork, and ends when no fork needs it.
    #[prost(bool, tag = "4")]
    pub is_temporary: bool,
}

impl Snapshot {
    /// The id of a snapshot that is taken `now` in `epoch`. Ids rise, whatever the clock says.
    pub fn next_id(epoch: u64, now: UnixMillis) -> u64 {
        now.0.saturating_mul(IDS_PER_MS).max(epoch.saturating_add(1))
    }

    /// The time in its id.
    pub fn created_at(&self) -> UnixMillis {
        UnixMillis(self.id / IDS_PER_MS)
    }
}

impl SnapshotList {
    /// The position of the snapshot that has this id or name.
    pub fn position(&self, text: &str) -> Option<usize> {
        let id = text.parse().ok();
        self.snapshots
            .iter()
            .position(|it| Some(it.id) == id || (it.name == text && !text.is_empty()))
    }

    /// Whether a snapshot sees `former`.
    pub fn sees(&self, former: &FormerHead) -> bool {
        let first = self.snapshots.partition_point(|it| it.id <= former.since);
        self.snapshots.get(first).is_some_and(|it| former.is_in(it.id))
    }
}

impl Record for SnapshotList {
    const NAME: &'static str = "list of snapshots";

    fn encode(&self) -> Bytes {
        codec::seal(1, self)
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        codec::open(Self::NAME, 1, value)
    }
}

/// Unfinished work on a bucket: it fills a fork, empties a failed one, or else frees what deleted snapshots kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotWork {
    /// The format version.
    pub v: u32,
    /// The bucket.
    pub bucket: BucketId,
    /// The source of a fork, and the id of its snapshot.
    pub source: Option<(BucketId, u64)>,
    /// The last key that the work has finished.
    pub after: Option<String>,
    /// The caller of a fork; `None` for an operator, and in a record of release 0.3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<Author>,
    /// Whether quotas and unusable keys fail the fork. A fork of release 0.3 ignores quotas, and waits for its keys.
    #[serde(default)]
    pub may_fail: bool,
    /// Why the fork has failed. The record then stays until the bucket is deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Set when a failed fork has no objects left.
    #[serde(default)]
    pub is_emptied: bool,
    /// The id of the snapshot whose deletion began the work, or 0.
    #[serde(default)]
    pub deleted_snapshot: u64,
}

json_record!(SnapshotWork, "work on snapshots");

impl SnapshotWork {
    /// Work that has not begun.
    pub fn new(bucket: BucketId, source: Option<(BucketId, u64)>) -> Self {
        Self {
            v: control::FORMAT_VERSION,
            bucket,
            source,
            after: None,
            author: None,
            may_fail: false,
            failure: None,
            is_emptied: false,
            deleted_snapshot: 0,
        }
    }

    /// The work of a fork that has failed. It names the snapshot 0, which never exists, so that release 0.3 can neither
    /// fill nor open the fork.
    pub fn failed_fork(bucket: BucketId, source: BucketId, cause: &str) -> Self {
        Self { failure: Some(cause.to_owned()), ..Self::new(bucket, Some((source, 0))) }
    }
}

/// The key of a bucket's [`SnapshotWork`].
#[allow(clippy::expect_used, reason = "an id is a part of a control key")]
pub fn work_key(bucket: BucketId) -> Key {
    control::SNAPSHOT_WORK.key(&[&bucket]).expect("a control key")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::golden;

    #[test]
    fn the_stored_forms_stay() {
        let former = FormerHead { since: 1, until: 2, version: VersionId::new(3) };
        golden(
            &former,
            "010901000000000000001102000000000000001a1000000000000000000000000000000003",
        );
        let snapshot = Snapshot { id: 2, name: "a".into(), forks: Vec::new(), is_temporary: true };
        let list = SnapshotList { snapshots: vec![snapshot], ..SnapshotList::default() };
        golden(&list, "010a0e0902000000000000001201612001");
    }

    #[test]
    fn a_snapshot_sees_what_was_current_when_it_raised_the_epoch() {
        let snapshots = [10, 20].map(|id| Snapshot { id, ..Snapshot::default() }).into();
        let list = SnapshotList { snapshots, ..SnapshotList::default() };
        let sees =
            |since, until| list.sees(&FormerHead { since, until, version: VersionId::new(1) });
        assert!(sees(0, 10) && sees(10, 20) && sees(15, 30));
        assert!(!sees(0, 5) && !sees(10, 15) && !sees(20, 30));
        assert_eq!(Snapshot::next_id(7_000_000, UnixMillis(5)), 7_000_001);
    }
}
