//! The record of a version's name: it leads from a foreign name to the id that orders the version, or says that the
//! version was removed, so that no other site brings it back. It needs format 3, and outlives its bucket.
//!
//! Key: [`Kind::Name`], `bucket id (8), key (escaped), name (16)`. The null version has the name 0.

use bytes::Bytes;
use kv::{Key, KeyRange};
use types::{BucketId, UnixMillis, VersionId};

use super::codec::{self, Record, Undecodable};
use super::key::{self, Home};
use super::replica::ChangeCause;
use super::version::{self, NameWire, VersionName};
use super::{Kind, Place};

/// The record of a removed version stays this long.
pub const REMOVED_KEPT_DAYS: u64 = 180;

/// The state of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NameRecord {
    /// The name, as the version has it.
    pub name: VersionName,
    /// The version's id; `None` if this site never had it.
    pub id: Option<VersionId>,
    /// The time and the cause of its removal.
    pub removed: Option<(UnixMillis, ChangeCause)>,
}

/// The record's key.
pub fn key(place: Place<'_>, name: VersionName) -> Key {
    // The inverse of an inverted id is the plain number.
    version::versioned_key(place.home, Kind::Name, place.key, VersionId::new(!name.number()))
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
}

impl Record for NameRecord {
    const NAME: &'static str = "version name";

    fn encode(&self) -> Bytes {
        let wire = Wire {
            name: Some(self.name.to_wire()),
            id: self.id.map(|id| id.to_bytes().to_vec()),
            removed_at_ms: self.removed.map(|(at, _)| at.0),
            cause: self.removed.map_or(0, |(_, cause)| cause as u32),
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
        let record = NameRecord { name, id, removed: Some((UnixMillis(5), ChangeCause::Replica)) };
        golden(&record, &format!("010a140a10{:032x}10011210{:032x}18052001", 7, 9));
        let key = key(Place { home: Home::of(BucketId::new(3)), key: "a" }, name);
        let expected = [&b"\x15\0\0\0\0\0\0\0\x03a\0\x01"[..], &[0; 15], &[7]].concat();
        assert_eq!(key.as_bytes()[key::HEAD_LEN - 1..], expected);
    }
}
