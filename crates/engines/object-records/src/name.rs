//! The record of a version's name: it leads from a foreign name to the id that orders the version, or says that the
//! version was removed, so that no other site brings it back. It needs format 3, and outlives its bucket.
//!
//! Key: [`Kind::Name`], `bucket id (8), key (escaped), name (16)`. The null version has the name 0.
//!
//! A key can have one null version after another, and each site its own. So a removed one has a second record under its
//! [`VersionStamp`]. That record, and the one of a key's last expired delete marker, lie under reserved names.

use std::fmt;

use bytes::Bytes;
use kv::{Key, KeyRange};
use types::{BucketId, UnixMillis, VersionId};

use super::codec::{self, Record, Undecodable};
use super::key::{self, Home};
use super::replica::ChangeCause;
use super::version::{self, NameWire, Version, VersionName};
use super::{Etag, Kind, Place};

/// The record of a removed version stays this long.
pub const REMOVED_KEPT_DAYS: u64 = 180;
/// The high 64 bits of the names of removed null versions. No id and no valid UUID begins with this or a higher number.
const NULL_PREFIX: u64 = u64::MAX - 1;

/// The date and the ETag of a version, which are the same on every site. They tell null versions apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionStamp {
    /// The time of its write.
    pub date: UnixMillis,
    /// `None` for a delete marker.
    pub etag: Option<Etag>,
}

/// The state of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NameRecord {
    /// The name, as the version has it.
    pub name: VersionName,
    /// The version's id; `None` if this site never had it.
    pub id: Option<VersionId>,
    /// The time and the cause of its removal.
    pub removed: Option<(UnixMillis, ChangeCause)>,
    /// The stamp of a removed version; `None` if release 0.3 has written the record, or the sender has named none.
    pub stamp: Option<VersionStamp>,
    /// The time of the removal on the site that has sent it, if that has named one.
    pub removed_elsewhere_at: Option<UnixMillis>,
    /// Set when its bytes could not be read at its removal, so that a target may hold the last copy.
    pub was_unreadable: bool,
    /// Set when the ETag of the stamp is not derived from the bytes. Release 0.4 never sets it.
    pub has_foreign_etag: bool,
    /// Set when it was under SSE-C, so that no target has got it. Release 0.4 never sets it.
    pub had_customer_key: bool,
}

impl NameRecord {
    /// The time at which a client of any site removed the version, by that site's clock, as far as it is known.
    pub fn first_removed_at(&self) -> Option<UnixMillis> {
        self.removed_elsewhere_at.or(self.removed.map(|(at, _)| at))
    }
}

impl VersionStamp {
    /// The stamp of a stored version.
    pub fn of(version: &Version) -> Self {
        Self { date: version.last_modified(), etag: version.object().map(|object| object.etag) }
    }

    /// Reads the displayed form: the date in milliseconds and, for an object, a slash and the ETag.
    pub fn parse(text: &str) -> Option<Self> {
        let (date, etag) = match text.split_once('/') {
            Some((date, etag)) => (date, Some(Etag::parse(etag)?)),
            None => (text, None),
        };
        Some(Self { date: UnixMillis(date.parse().ok()?), etag })
    }
}

impl fmt::Display for VersionStamp {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.etag {
            Some(etag) => write!(out, "{}/{}", self.date.0, etag.to_text()),
            None => write!(out, "{}", self.date.0),
        }
    }
}

/// Whether the record of `name` would take the place of another record.
pub fn is_reserved(name: VersionName) -> bool {
    let (high, _) = codec::halves(name.number());
    name != VersionName::Null && (name.number() == 0 || high >= NULL_PREFIX)
}

/// The key of the record of one removed null version.
pub fn null_key(place: Place<'_>, stamp: VersionStamp) -> Key {
    let low = stamp.date.0 ^ stamp.etag.map_or(0, |etag| etag.halves().0);
    key(place, VersionName::Id(VersionId::new(codec::whole(NULL_PREFIX, low))))
}

/// All such records of an object's key.
pub fn null_range(place: Place<'_>) -> KeyRange {
    let bucket = place.home.bucket().to_bytes();
    let text = version::escaped(place.key);
    key::range(place.home.token(), Kind::Name, &[&bucket, &text, &NULL_PREFIX.to_be_bytes()])
}

/// The key of the record of the last delete marker that lifecycle has removed because it hid no version.
pub fn expired_marker_key(place: Place<'_>) -> Key {
    key(place, VersionName::Id(VersionId::new(u128::MAX)))
}

/// The record's key.
pub fn key(place: Place<'_>, name: VersionName) -> Key {
    // The inverse of an inverted id is the plain number.
    version::versioned_key(place.home, Kind::Name, place.key, VersionId::new(!name.number()))
}

/// All names of an object's key.
pub fn range_of_key(place: Place<'_>) -> KeyRange {
    let bucket = place.home.bucket().to_bytes();
    key::range(place.home.token(), Kind::Name, &[&bucket, &version::escaped(place.key)])
}

/// All names of a bucket.
pub fn range(home: Home) -> KeyRange {
    key::range(home.token(), Kind::Name, &[&home.bucket().to_bytes()])
}

/// The bucket and the object's key in a key.
pub fn parse_key(key: &[u8]) -> Option<(BucketId, String)> {
    version::parse_key(key, Kind::Name).map(|(bucket, text, _)| (bucket, text))
}

#[derive(Clone, PartialEq, prost::Message)]
struct Wire {
    #[prost(message, optional, tag = "1")]
    name: Option<NameWire>,
    #[prost(bytes = "vec", optional, tag = "2")]
    id: Option<Vec<u8>>,
    #[prost(uint64, optional, tag = "3")]
    removed_at_ms: Option<u64>,
    #[prost(uint32, tag = "4")]
    cause: u32,
    #[prost(string, optional, tag = "5")]
    stamp: Option<String>,
    #[prost(uint64, optional, tag = "6")]
    removed_elsewhere_at_ms: Option<u64>,
    #[prost(bool, tag = "7")]
    was_unreadable: bool,
    #[prost(bool, tag = "8")]
    has_foreign_etag: bool,
    #[prost(bool, tag = "9")]
    had_customer_key: bool,
}

impl Record for NameRecord {
    const NAME: &'static str = "version name";

    fn encode(&self) -> Bytes {
        let wire = Wire {
            name: Some(self.name.to_wire()),
            id: self.id.map(|id| id.to_bytes().to_vec()),
            removed_at_ms: self.removed.map(|(at, _)| at.0),
            cause: self.removed.map_or(0, |(_, cause)| cause as u32),
            stamp: self.stamp.map(|stamp| stamp.to_string()),
            removed_elsewhere_at_ms: self.removed_elsewhere_at.map(|at| at.0),
            was_unreadable: self.was_unreadable,
            has_foreign_etag: self.has_foreign_etag,
            had_customer_key: self.had_customer_key,
        };
        codec::seal(1, &wire)
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        let (wire, wrong): (Wire, _) =
            (codec::open(Self::NAME, 1, value)?, Undecodable(Self::NAME));
        let cause = ChangeCause::from_code(wire.cause).ok_or(wrong)?;
        Ok(Self {
            name: wire.name.as_ref().and_then(VersionName::from_wire).ok_or(wrong)?,
            id: codec::optional(Self::NAME, wire.id.as_deref(), VersionId::from_slice)?,
            removed: wire.removed_at_ms.map(|at| (UnixMillis(at), cause)),
            stamp: codec::optional(Self::NAME, wire.stamp.as_deref(), VersionStamp::parse)?,
            removed_elsewhere_at: wire.removed_elsewhere_at_ms.map(UnixMillis),
            was_unreadable: wire.was_unreadable,
            has_foreign_etag: wire.has_foreign_etag,
            had_customer_key: wire.had_customer_key,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::golden;

    #[test]
    fn golden_bytes() {
        let (name, id) = (VersionName::Uuid(VersionId::new(7)), Some(VersionId::new(9)));
        let removed = Some((UnixMillis(5), ChangeCause::Replica));
        let record = NameRecord {
            name,
            id,
            removed,
            stamp: None,
            removed_elsewhere_at: None,
            was_unreadable: false,
            has_foreign_etag: false,
            had_customer_key: false,
        };
        let bytes = format!("010a140a10{:032x}10011210{:032x}18052001", 7, 9);
        golden(&record, &bytes);
        let dated = NameRecord {
            removed_elsewhere_at: Some(UnixMillis(4)),
            was_unreadable: true,
            has_foreign_etag: true,
            had_customer_key: true,
            ..record
        };
        golden(&dated, &format!("{bytes}3004380140014801"));
        let key = key(Place { home: Home::of(BucketId::new(3)), key: "a" }, name);
        let expected = [&b"\x15\0\0\0\0\0\0\0\x03a\0\x01"[..], &[0; 15], &[7]].concat();
        assert_eq!(key.as_bytes()[key::HEAD_LEN - 1..], expected);
    }

    #[test]
    fn golden_bytes_of_a_removed_null_version() {
        let stamp = VersionStamp { date: UnixMillis(3), etag: Some(Etag::of_md5([0x11; 16])) };
        let removed = Some((UnixMillis(5), ChangeCause::Client));
        let record = NameRecord {
            name: VersionName::Null,
            id: None,
            removed,
            stamp: Some(stamp),
            removed_elsewhere_at: None,
            was_unreadable: false,
            has_foreign_etag: false,
            had_customer_key: false,
        };
        golden(&record, &format!("010a0018052a22332f{}", "31".repeat(32)));
        let key = null_key(Place { home: Home::of(BucketId::new(3)), key: "a" }, stamp);
        assert!(types::hex::encode(key.as_bytes()).ends_with("fffffffffffffffe1111111111111112"));
    }
}
