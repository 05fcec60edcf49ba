//! Versions of a key. A key has at most one *head*: a current object or a current delete marker. Older versions are noncurrent.
//!
//! Keys:
//! * [`Kind::Marker`], `bucket id (8), key (raw)`: a current delete marker. Listings of objects never meet it.
//! * [`Kind::Noncurrent`], `bucket id (8), key (escaped), inverted version id (16)`: the newest version comes first.
//! * [`Kind::VersionBody`], the same parts: the inline body of a version that was written after versioning was first enabled.
//!
//! An ordered id is 64 bits of milliseconds, then 64 random bits. Its time exceeds that of the version it replaced, whatever the clock says.

use std::fmt;

use bytes::Bytes;
use kv::{Key, KeyRange};
use types::{BucketId, UnixMillis, VersionId};

use super::Kind;
use super::codec::{Record, Undecodable};
use super::key::{self, Home};
use super::object::{self, Object};
use super::replica::ReplicationFacts;

/// An object or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "nearly all versions are objects")]
pub enum Version {
    /// A version with bytes.
    Object(Object),
    /// A version that says that the key was deleted.
    Marker(DeleteMarker),
}

/// A delete marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeleteMarker {
    /// Its id.
    pub version: VersionId,
    /// The time of the delete.
    pub last_modified: UnixMillis,
    /// Its place among the versions of its key.
    pub lineage: Lineage,
    /// Its part in replication.
    pub replication: ReplicationFacts,
}

/// The place of a version among the versions of its key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// The name that clients use for it.
    pub naming: VersionNaming,
    /// In a head: the id of the key's noncurrent null version. That version may have been deleted since.
    pub null_version: Option<VersionId>,
    /// In a noncurrent version: the time at which it was replaced.
    pub noncurrent_since: Option<UnixMillis>,
}

/// The state of versioning in which a version was written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VersionNaming {
    /// Never enabled: the name is `null`, the id is random, and an inline body lies under [`Kind::CurrentBody`]. Such a version is always current.
    #[default]
    Unversioned,
    /// Suspended, or never enabled and replaced since: the name is `null`.
    Null,
    /// Enabled: the name is the id.
    Id,
    /// A replica whose site has given it this UUID. Its id comes from its date; see [`super::name`].
    Foreign(VersionId),
}

/// A version as clients name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum VersionName {
    /// The one version of a key that was written without versioning.
    Null,
    /// Any other.
    Id(VersionId),
    /// A number that is spelled as a UUID, as MinIO spells every id.
    Uuid(VersionId),
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct NameWire {
    #[prost(bytes = "vec", tag = "1")]
    number: Vec<u8>,
    #[prost(bool, tag = "2")]
    is_uuid: bool,
}

impl VersionName {
    /// Reads `null`, 32 hexadecimal digits, or a UUID.
    pub fn parse(text: &str) -> Option<Self> {
        match Vec::from_iter(text.split('-').take(6).map(str::len))[..] {
            [4] => (text == "null").then_some(Self::Null),
            [32] => text.parse().ok().map(Self::Id),
            [8, 4, 4, 4, 12] => text.replace('-', "").parse().ok().map(Self::Uuid),
            _ => None,
        }
    }

    /// The name without its spelling; 0 for `null`.
    pub fn number(self) -> u128 {
        match self {
            Self::Null => 0,
            Self::Id(number) | Self::Uuid(number) => number.get(),
        }
    }

    /// The same number as a UUID. A look-up by this spelling finds own and foreign versions.
    #[must_use]
    pub fn as_uuid(self) -> Self {
        if let Self::Id(number) = self { Self::Uuid(number) } else { self }
    }

    pub(super) fn to_wire(self) -> NameWire {
        let number =
            if self == Self::Null { Vec::new() } else { self.number().to_be_bytes().into() };
        NameWire { number, is_uuid: matches!(self, Self::Uuid(_)) }
    }

    pub(super) fn from_wire(wire: &NameWire) -> Option<Self> {
        if wire.number.is_empty() {
            return Some(Self::Null);
        }
        VersionId::from_slice(&wire.number).map(if wire.is_uuid { Self::Uuid } else { Self::Id })
    }
}

impl fmt::Display for VersionName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => out.write_str("null"),
            Self::Id(id) => id.fmt(out),
            Self::Uuid(number) => {
                let it = number.to_string();
                write!(
                    out,
                    "{}-{}-{}-{}-{}",
                    &it[..8],
                    &it[8..12],
                    &it[12..16],
                    &it[16..20],
                    &it[20..]
                )
            }
        }
    }
}

impl Lineage {
    /// The name of the version with this lineage and `id`.
    pub fn name(self, id: VersionId) -> VersionName {
        match self.naming {
            VersionNaming::Id => VersionName::Id(id),
            VersionNaming::Foreign(name) => VersionName::Uuid(name),
            VersionNaming::Unversioned | VersionNaming::Null => VersionName::Null,
        }
    }
}

impl Version {
    /// Its id, which owns its reference and orders it. Clients see [`Self::name`].
    pub fn id(&self) -> VersionId {
        match self {
            Self::Object(object) => object.version,
            Self::Marker(marker) => marker.version,
        }
    }

    /// Its name for clients.
    pub fn name(&self) -> VersionName {
        self.lineage().name(self.id())
    }

    /// Its place among the versions of its key.
    pub fn lineage(&self) -> Lineage {
        match self {
            Self::Object(object) => object.lineage,
            Self::Marker(marker) => marker.lineage,
        }
    }

    /// Whether `name` is its name in any spelling. The id of a foreign version is no name: a policy that protects the
    /// version knows only its UUID.
    pub fn has_name(&self, name: VersionName) -> bool {
        self.name().as_uuid() == name.as_uuid()
    }

    /// Its id, or for an unversioned object the id that it gets among versions.
    pub fn ordered_id(&self) -> VersionId {
        match self.lineage().naming {
            VersionNaming::Unversioned => ordered_id(self.last_modified(), self.id()),
            _ => self.id(),
        }
    }

    /// Its part in replication.
    pub fn replication(&self) -> ReplicationFacts {
        match self {
            Self::Object(object) => object.replication,
            Self::Marker(marker) => marker.replication,
        }
    }

    /// The time at which it was written.
    pub fn last_modified(&self) -> UnixMillis {
        match self {
            Self::Object(object) => object.last_modified,
            Self::Marker(marker) => marker.last_modified,
        }
    }

    /// The object, unless it is a marker.
    pub fn object(&self) -> Option<&Object> {
        match self {
            Self::Object(object) => Some(object),
            Self::Marker(_) => None,
        }
    }

    /// The same version with another id and lineage.
    pub fn placed(self, version: VersionId, lineage: Lineage) -> Self {
        match self {
            Self::Object(object) => Self::Object(Object { version, lineage, ..object }),
            Self::Marker(marker) => Self::Marker(DeleteMarker { version, lineage, ..marker }),
        }
    }
}

impl Record for Version {
    const NAME: &'static str = Object::NAME;

    fn encode(&self) -> Bytes {
        match self {
            Self::Object(object) => object.encode(),
            Self::Marker(marker) => object::encode_marker(marker),
        }
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        object::decode_version(value)
    }
}

/// An ordered id of this time, with the random bits of `random`.
pub fn ordered_id(time: UnixMillis, random: VersionId) -> VersionId {
    VersionId::new(u128::from(time.0) << 64 | u128::from(random.get() as u64))
}

/// The id of the delete marker that expires the version `expired`. It has only 32 random bits, so it sorts before the
/// other ids of the next millisecond, and thus before every version that another site has written over `expired`.
pub fn expiry_id(expired: VersionId, random: VersionId) -> VersionId {
    let time = UnixMillis(time_of(expired).0.saturating_add(1));
    ordered_id(time, VersionId::new(random.get() & u128::from(u32::MAX)))
}

/// The time in an ordered id.
pub fn time_of(id: VersionId) -> UnixMillis {
    UnixMillis((id.get() >> 64) as u64)
}

/// Key of the current delete marker. `text` is no longer than an object's key may be.
pub fn marker_key(home: Home, text: impl AsRef<[u8]>) -> Key {
    key::build(home.token(), Kind::Marker, &[&home.bucket().to_bytes(), text.as_ref()])
}

/// The current markers whose keys begin with `prefix`.
pub fn marker_range(home: Home, prefix: &str) -> KeyRange {
    KeyRange::prefix(&marker_key(home, prefix))
}

/// The bucket and the object's key in the key of a current marker.
pub fn parse_marker_key(key: &[u8]) -> Option<(BucketId, &str)> {
    let (_, rest) = key::split_kind(key, Kind::Marker)?;
    let (bucket, text) = key::take_bucket(rest)?;
    Some((bucket, std::str::from_utf8(text).ok()?))
}

/// Key of a noncurrent version.
pub fn noncurrent_key(home: Home, text: &str, id: VersionId) -> Key {
    versioned_key(home, Kind::Noncurrent, text, id)
}

/// Key of a version's inline body.
pub fn body_key(home: Home, text: &str, id: VersionId) -> Key {
    versioned_key(home, Kind::VersionBody, text, id)
}

pub(super) fn versioned_key(home: Home, kind: Kind, text: &str, id: VersionId) -> Key {
    let inverted = (!id.get()).to_be_bytes();
    key::build(home.token(), kind, &[&home.bucket().to_bytes(), &escaped(text), &inverted])
}

/// The noncurrent versions of all keys that begin with `prefix`.
pub fn noncurrent_range(home: Home, prefix: &str) -> KeyRange {
    let mut open = escaped(prefix);
    open.truncate(open.len() - 2);
    key::range(home.token(), Kind::Noncurrent, &[&home.bucket().to_bytes(), &open])
}

/// The noncurrent versions of exactly this key.
pub fn noncurrent_range_of_key(home: Home, text: impl AsRef<[u8]>) -> KeyRange {
    key::range(home.token(), Kind::Noncurrent, &[&home.bucket().to_bytes(), &escaped(text)])
}

/// The bucket, the object's key and the id in a key of `kind`: [`Kind::Noncurrent`], [`Kind::Kept`] or [`Kind::VersionBody`].
pub fn parse_key(key: &[u8], kind: Kind) -> Option<(BucketId, String, VersionId)> {
    let (_, rest) = key::split_kind(key, kind)?;
    let (bucket, rest) = key::take_bucket(rest)?;
    let (text, inverted) = kv::decode_text(rest)?;
    Some((bucket, text, VersionId::new(!VersionId::from_slice(inverted)?.get())))
}

pub(super) fn escaped(text: impl AsRef<[u8]>) -> Vec<u8> {
    let mut escaped = Vec::with_capacity(text.as_ref().len() + 2);
    kv::encode_text(text, &mut escaped);
    escaped
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::codec::testing::{golden, round_trips};
    use crate::object::VersionSummary;

    fn marker(lineage: Lineage) -> Version {
        let (version, last_modified) = (VersionId::new(0x99), UnixMillis(1_700_000_000_123));
        Version::Marker(DeleteMarker {
            version,
            last_modified,
            lineage,
            replication: Default::default(),
        })
    }

    #[test]
    fn golden_bytes() {
        const FRONT: &str = "0228fbd095ffbc315199000000000000008a01009201";
        let head = Lineage { naming: VersionNaming::Id, ..Lineage::default() };
        golden(&marker(head), &format!("{FRONT}00"));
        let above_null = Lineage { null_version: Some(VersionId::new(7)), ..head };
        golden(&marker(above_null), &format!("{FRONT}121210{:032x}", 7));
        let null =
            Lineage { naming: VersionNaming::Null, noncurrent_since: Some(UnixMillis(5)), ..head };
        golden(&marker(null), &format!("{FRONT}0408011805"));
        assert!(Object::decode(&marker(head).encode()).is_err());
        let key = noncurrent_key(Home::of(BucketId::new(7)), "a\0", VersionId::new(1));
        let expected = [&b"\x12\0\0\0\0\0\0\0\x07a\0\xff\0\x01"[..], &[0xff; 15], &[0xfe]].concat();
        assert_eq!(key.as_bytes()[key::HEAD_LEN - 1..], expected);
    }

    #[test]
    fn a_foreign_version_has_two_spellings_and_its_id_is_no_name() {
        let text = "0123abcd-0000-4000-8000-00000000000f";
        let name = VersionName::parse(text).expect("a name");
        let naming = VersionNaming::Foreign(VersionId::new(name.number()));
        let version = marker(Lineage { naming, ..Lineage::default() });
        round_trips(&version);
        assert_eq!(version.name().to_string(), text);
        for other in [text.to_owned(), text.replace('-', "")] {
            assert!(version.has_name(VersionName::parse(&other).expect("a name")));
        }
        assert!(!version.has_name(VersionName::Id(version.id())));
        assert!(!version.has_name(VersionName::Null));
        assert_eq!(
            [&text[1..], &text.replace('a', "g"), "none"].map(VersionName::parse),
            [None; 3]
        );
    }

    proptest! {
        #[test]
        fn round_trip(is_null: bool, null_version: Option<u128>, since: Option<u64>) {
            let lineage = Lineage {
                naming: if is_null { VersionNaming::Null } else { VersionNaming::Id },
                null_version: null_version.map(VersionId::new),
                noncurrent_since: since.map(UnixMillis),
            };
            let record = marker(lineage);
            round_trips(&record);
            let summary = VersionSummary::decode(&record.encode()).expect("decodes");
            prop_assert_eq!((summary.id, summary.lineage), (record.id(), lineage));
            prop_assert_eq!(summary.marked_at, Some(record.last_modified()));
        }

        #[test]
        fn keys_sort_by_text_then_newest_first(a in ("[\\x00a/]{1,3}", any::<u128>()), b in ("[\\x00a/]{1,3}", any::<u128>())) {
            let home = Home::of(BucketId::new(7));
            let [first, second] = [&a, &b].map(|(text, id)| noncurrent_key(home, text, VersionId::new(*id)));
            prop_assert_eq!(first.cmp(&second), a.0.cmp(&b.0).then(b.1.cmp(&a.1)));
            prop_assert_eq!(noncurrent_range(home, &b.0).contains(&first), a.0.starts_with(&b.0));
            prop_assert_eq!(noncurrent_range_of_key(home, &b.0).contains(&first), a.0 == b.0);
            let parsed = parse_key(first.as_bytes(), Kind::Noncurrent);
            prop_assert_eq!(parsed, Some((home.bucket(), a.0, VersionId::new(a.1))));
        }
    }
}
