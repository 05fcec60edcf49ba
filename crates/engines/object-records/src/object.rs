//! An object: what a listing shows, and a pointer to its bytes. Typically under 512 bytes. Noncurrent versions and delete markers have the same message.
//!
//! Key: [`Kind::Current`], `bucket id (8), key (raw)`.

use blobs::digest::{ChecksumAlgorithm, ChecksumKind};
use bytes::Bytes;
use kv::{Key, KeyRange};
use tenancy::policy::acl::Acl;
use types::{BucketId, StorageClass, UnixMillis, UploadId, VersionId};

use super::codec::{self, Record, Undecodable, halves, whole};
use super::key::{self, Home};
use super::lock::{self, ObjectLock};
use super::replica::{FactsWire, ReplicationFacts};
use super::restore::{self, Restore};
use super::seal::{self, Seal};
use super::snapshot::SnapshotFacts;
use super::version::{DeleteMarker, Lineage, Version, VersionNaming};
use super::{BlobLocation, Etag, Kind, acl, checksum, class, headers, location};
use super::{ObjectHeaders, ObjectOwner, StoredChecksum, Tags};

/// A version of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// Length in bytes.
    pub len: u64,
    /// Its ETag.
    pub etag: Etag,
    /// When it was written.
    pub last_modified: UnixMillis,
    /// Its checksum, if one was asked for.
    pub checksum: Option<StoredChecksum>,
    /// Its id: it owns the reference to the body.
    pub version: VersionId,
    /// Its storage class.
    pub class: StorageClass,
    /// Its headers.
    pub headers: ObjectHeaders,
    /// Where its bytes are.
    pub body: Body,
    /// Its place among the versions of its key.
    pub lineage: Lineage,
    /// Its tags.
    pub tags: Tags,
    /// Its retention and legal hold.
    pub lock: ObjectLock,
    /// Its encryption; `None` for plain bytes.
    pub seal: Option<Seal>,
    /// Its restore, if it is archived.
    pub restore: Option<Restore>,
    /// Its owner and grants; `None` when it is private to its bucket's owner.
    pub acl: Option<Acl>,
    /// Whether the counters of its class include it: see [`crate::usage`]. Never set in `STANDARD`.
    pub is_counted: bool,
    /// Its part in replication.
    pub replication: ReplicationFacts,
    /// Its part in snapshots.
    pub snapshot: SnapshotFacts,
}

/// Where an object's bytes are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// Beside the object; no record at all when there are no bytes.
    Inline,
    /// In one blob.
    Blob {
        /// Where its records are.
        home: BucketId,
        /// The blob; its copies are a hint, the blob's own record is the truth.
        blob: BlobLocation,
    },
    /// In the parts of a completed upload.
    Parts(PartSet),
}

/// A pointer to the parts of a completed upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartSet {
    /// Where its records are.
    pub home: BucketId,
    /// The upload that it was.
    pub upload: UploadId,
    /// How many parts it has.
    pub count: u32,
    /// When the parts are numbered from 1 without a gap and all but the last, which is not longer, have the
    /// same length: that length in bytes. Otherwise 0, and the manifest says where parts begin.
    pub uniform_len: u64,
}

/// What a listing shows of an object: decoded without touching the rest of the record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Length in bytes.
    pub len: u64,
    /// Its ETag.
    pub etag: Etag,
    /// When it was written.
    pub last_modified: UnixMillis,
    /// Its checksum's algorithm and kind.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// Its storage class.
    pub class: StorageClass,
    /// Its restore, if it is archived.
    pub restore: Option<Restore>,
    /// Its owner.
    pub owner: ObjectOwner,
}

/// The identity of an object or a delete marker: decoded without touching the rest of the record.
pub struct VersionSummary {
    /// The id of the version.
    pub id: VersionId,
    /// Its name and its place among the key's versions.
    pub lineage: Lineage,
    /// The time of the delete, if the version is a marker.
    pub marked_at: Option<UnixMillis>,
    /// See [`SnapshotFacts::since`].
    pub current_since: u64,
}

/// The record's key.
pub fn key(home: Home, key: &str) -> Key {
    raw_key(home, key.as_bytes())
}

/// As [`key`], for a place between keys: `text` is no longer than an object's key may be.
pub fn raw_key(home: Home, text: &[u8]) -> Key {
    key::build(home.token(), Kind::Current, &[&home.bucket().to_bytes(), text])
}

/// The keys of all current objects of a bucket whose own keys begin with `prefix`, which is no longer than an
/// object's key may be.
pub fn range(home: Home, prefix: &str) -> KeyRange {
    key::range(home.token(), Kind::Current, &[&home.bucket().to_bytes(), prefix.as_bytes()])
}

/// Bytes in front of the object's own key.
pub const KEY_HEAD_LEN: usize = key::HEAD_LEN + BucketId::LEN;

/// Which object of which bucket a key is of.
pub fn parse_key(key: &[u8]) -> Option<(BucketId, &str)> {
    let (_, rest) = key::split_kind(key, Kind::Current)?;
    let (bucket, text) = key::take_bucket(rest)?;
    Some((bucket, std::str::from_utf8(text).ok()?))
}

#[derive(Clone, PartialEq, prost::Message)]
struct Wire {
    #[prost(uint64, tag = "1")]
    len: u64,
    #[prost(fixed64, tag = "2")]
    md5_high: u64,
    #[prost(fixed64, tag = "3")]
    md5_low: u64,
    #[prost(uint32, tag = "4")]
    etag_parts: u32,
    #[prost(uint64, tag = "5")]
    last_modified_ms: u64,
    #[prost(uint32, tag = "6")]
    checksum_code: u32,
    #[prost(bytes = "vec", tag = "7")]
    checksum_value: Vec<u8>,
    #[prost(uint32, tag = "8")]
    checksum_parts: u32,
    #[prost(fixed64, tag = "9")]
    version_high: u64,
    #[prost(fixed64, tag = "10")]
    version_low: u64,
    #[prost(message, optional, tag = "11")]
    headers: Option<headers::Wire>,
    #[prost(oneof = "WireBody", tags = "12, 13, 14, 17")]
    body: Option<WireBody>,
    #[prost(string, tag = "15")]
    class: String,
    #[prost(message, optional, tag = "16")]
    later_checksum: Option<checksum::Later>,
    #[prost(message, optional, tag = "18")]
    lineage: Option<WireLineage>,
    #[prost(btree_map = "string, string", tag = "19")]
    tags: Tags,
    #[prost(message, optional, tag = "20")]
    lock: Option<lock::LockWire>,
    #[prost(message, optional, tag = "21")]
    seal: Option<seal::Wire>,
    #[prost(message, optional, tag = "22")]
    restore: Option<restore::Wire>,
    #[prost(message, optional, tag = "23")]
    acl: Option<acl::Wire>,
    #[prost(bool, tag = "24")]
    is_counted: bool,
    #[prost(message, optional, tag = "25")]
    replication: Option<FactsWire>,
    #[prost(fixed64, tag = "26")]
    current_since: u64,
    #[prost(bool, tag = "27")]
    is_kept: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireLineage {
    #[prost(bool, tag = "1")]
    is_null: bool,
    #[prost(bytes = "vec", tag = "2")]
    null_version: Vec<u8>,
    #[prost(uint64, optional, tag = "3")]
    noncurrent_since_ms: Option<u64>,
    #[prost(bytes = "vec", optional, tag = "4")]
    foreign_name: Option<Vec<u8>>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum WireBody {
    #[prost(message, tag = "12")]
    Inline(WireInline),
    #[prost(message, tag = "13")]
    Blob(WireBlob),
    #[prost(message, tag = "14")]
    Parts(WireParts),
    #[prost(message, tag = "17")]
    Marker(WireInline),
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireInline {}

#[derive(Clone, PartialEq, prost::Message)]
struct WireBlob {
    #[prost(fixed64, tag = "1")]
    home: u64,
    #[prost(message, optional, tag = "2")]
    blob: Option<location::Wire>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireParts {
    #[prost(fixed64, tag = "1")]
    home: u64,
    #[prost(fixed64, tag = "2")]
    upload_high: u64,
    #[prost(fixed64, tag = "3")]
    upload_low: u64,
    #[prost(uint32, tag = "4")]
    count: u32,
    #[prost(uint64, tag = "5")]
    uniform_len: u64,
}

/// What listings need of [`Wire`]: the rest is skipped.
#[derive(Clone, PartialEq, prost::Message)]
struct WireSummary {
    #[prost(uint64, tag = "1")]
    len: u64,
    #[prost(fixed64, tag = "2")]
    md5_high: u64,
    #[prost(fixed64, tag = "3")]
    md5_low: u64,
    #[prost(uint32, tag = "4")]
    etag_parts: u32,
    #[prost(uint64, tag = "5")]
    last_modified_ms: u64,
    #[prost(uint32, tag = "6")]
    checksum_code: u32,
    #[prost(string, tag = "15")]
    class: String,
    #[prost(message, optional, tag = "16")]
    later_checksum: Option<checksum::Later>,
    #[prost(message, optional, tag = "22")]
    restore: Option<restore::Wire>,
    #[prost(message, optional, tag = "23")]
    acl: Option<acl::Wire>,
}

/// The fields of [`Wire`] that make a [`VersionSummary`].
#[derive(Clone, PartialEq, prost::Message)]
struct WireIdentity {
    #[prost(uint64, tag = "5")]
    last_modified_ms: u64,
    #[prost(fixed64, tag = "9")]
    version_high: u64,
    #[prost(fixed64, tag = "10")]
    version_low: u64,
    #[prost(message, optional, tag = "17")]
    marker: Option<WireInline>,
    #[prost(message, optional, tag = "18")]
    lineage: Option<WireLineage>,
    #[prost(fixed64, tag = "26")]
    current_since: u64,
}

impl Record for Object {
    const NAME: &'static str = "object";

    fn encode(&self) -> Bytes {
        let (md5_high, md5_low) = self.etag.halves();
        let (version_high, version_low) = halves(self.version.get());
        let checksum = checksum::Fields::of(self.checksum.as_ref());
        let wire = Wire {
            len: self.len,
            md5_high,
            md5_low,
            etag_parts: self.etag.parts,
            last_modified_ms: self.last_modified.0,
            checksum_code: checksum.code,
            checksum_value: checksum.value,
            checksum_parts: checksum.parts,
            version_high,
            version_low,
            headers: headers::to_wire(&self.headers),
            body: Some(body_to_wire(&self.body)),
            class: class::to_text(&self.class),
            later_checksum: checksum.later,
            lineage: lineage_to_wire(self.lineage),
            tags: self.tags.clone(),
            lock: self.lock.to_wire(),
            seal: self.seal.as_ref().map(Seal::to_wire),
            restore: self.restore.map(Restore::to_wire),
            acl: self.acl.as_ref().map(acl::to_wire),
            is_counted: self.is_counted,
            replication: self.replication.to_wire(),
            current_since: self.snapshot.since,
            is_kept: self.snapshot.is_kept,
        };
        let is_format_1 = wire.lineage.is_none()
            && wire.tags.is_empty()
            && wire.lock.is_none()
            && wire.seal.is_none()
            && wire.restore.is_none()
            && wire.acl.is_none();
        codec::seal(if is_format_1 { 1 } else { 2 }, &wire)
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        Self::from_wire(codec::open_1_or_2(Self::NAME, value)?)
    }
}

impl Object {
    /// The MD5 of all its bytes, if its ETag is that.
    pub fn md5(&self) -> Option<[u8; 16]> {
        (self.etag.parts == 0 && !self.replication.has_foreign_etag).then_some(self.etag.md5)
    }

    /// Whether it is under SSE-C.
    pub fn has_customer_key(&self) -> bool {
        self.seal.as_ref().is_some_and(Seal::has_customer_key)
    }

    fn from_wire(wire: Wire) -> Result<Self, Undecodable> {
        let wrong = Undecodable(Self::NAME);
        let checksum = checksum::Fields {
            code: wire.checksum_code,
            value: wire.checksum_value,
            parts: wire.checksum_parts,
            later: wire.later_checksum,
        };
        Ok(Self {
            len: wire.len,
            etag: Etag::from_halves(wire.md5_high, wire.md5_low, wire.etag_parts),
            last_modified: UnixMillis(wire.last_modified_ms),
            checksum: checksum.read().map_err(|()| wrong)?,
            version: VersionId::new(whole(wire.version_high, wire.version_low)),
            class: class::from_text(&wire.class).ok_or(wrong)?,
            headers: headers::from_wire(wire.headers),
            body: wire.body.and_then(body_from_wire).ok_or(wrong)?,
            lineage: lineage_from_wire(wire.lineage).ok_or(wrong)?,
            tags: wire.tags,
            lock: ObjectLock::from_wire(wire.lock).ok_or(wrong)?,
            seal: codec::optional(Self::NAME, wire.seal, Seal::from_wire)?,
            restore: codec::optional(Self::NAME, wire.restore, Restore::from_wire)?,
            acl: codec::optional(Self::NAME, wire.acl, acl::from_wire)?,
            is_counted: wire.is_counted,
            replication: ReplicationFacts::from_wire(wire.replication).ok_or(wrong)?,
            snapshot: SnapshotFacts { since: wire.current_since, is_kept: wire.is_kept },
        })
    }

    /// The length of its blob or inline body in bytes.
    pub fn stored_len(&self) -> u64 {
        if self.seal.is_some() { keys::frames::sealed_len(self.len) } else { self.len }
    }

    /// Whether a record beside it holds its bytes.
    pub fn has_inline_record(&self) -> bool {
        self.body == Body::Inline && self.len > 0
    }
}

pub(super) fn encode_marker(marker: &DeleteMarker) -> Bytes {
    let (version_high, version_low) = halves(marker.version.get());
    let wire = Wire {
        last_modified_ms: marker.last_modified.0,
        version_high,
        version_low,
        body: Some(WireBody::Marker(WireInline {})),
        lineage: lineage_to_wire(marker.lineage),
        replication: marker.replication.to_wire(),
        ..Wire::default()
    };
    codec::seal(2, &wire)
}

pub(super) fn decode_version(value: &[u8]) -> Result<Version, Undecodable> {
    let wire: Wire = codec::open_1_or_2(Object::NAME, value)?;
    if !matches!(wire.body, Some(WireBody::Marker(_))) {
        return Object::from_wire(wire).map(Version::Object);
    }
    Ok(Version::Marker(DeleteMarker {
        version: VersionId::new(whole(wire.version_high, wire.version_low)),
        last_modified: UnixMillis(wire.last_modified_ms),
        lineage: lineage_from_wire(wire.lineage).ok_or(Undecodable(Object::NAME))?,
        replication: ReplicationFacts::from_wire(wire.replication)
            .ok_or(Undecodable(Object::NAME))?,
    }))
}

fn lineage_to_wire(lineage: Lineage) -> Option<WireLineage> {
    (lineage.naming != VersionNaming::Unversioned).then(|| WireLineage {
        is_null: lineage.naming == VersionNaming::Null,
        null_version: lineage.null_version.map_or_else(Vec::new, |id| id.to_bytes().to_vec()),
        noncurrent_since_ms: lineage.noncurrent_since.map(|since| since.0),
        foreign_name: match lineage.naming {
            VersionNaming::Foreign(name) => Some(name.to_bytes().to_vec()),
            _ => None,
        },
    })
}

fn lineage_from_wire(wire: Option<WireLineage>) -> Option<Lineage> {
    let Some(wire) = wire else { return Some(Lineage::default()) };
    let null_version = match wire.null_version.as_slice() {
        [] => None,
        id => Some(VersionId::from_slice(id)?),
    };
    let naming = match wire.foreign_name {
        Some(name) => VersionNaming::Foreign(VersionId::from_slice(&name)?),
        None if wire.is_null => VersionNaming::Null,
        None => VersionNaming::Id,
    };
    Some(Lineage {
        naming,
        null_version,
        noncurrent_since: wire.noncurrent_since_ms.map(UnixMillis),
    })
}

impl VersionSummary {
    /// Reads the identity from the record of an object or a delete marker.
    pub fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        let wire: WireIdentity = codec::open_1_or_2(Object::NAME, value)?;
        Ok(Self {
            id: VersionId::new(whole(wire.version_high, wire.version_low)),
            lineage: lineage_from_wire(wire.lineage).ok_or(Undecodable(Object::NAME))?,
            marked_at: wire.marker.map(|_| UnixMillis(wire.last_modified_ms)),
            current_since: wire.current_since,
        })
    }
}

impl Summary {
    /// From a stored [`Object`].
    ///
    /// # Errors
    /// As [`Object::decode`], except that the rest of the record is not looked at.
    pub fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        let wire: WireSummary = codec::open_1_or_2(Object::NAME, value)?;
        let wrong = Undecodable(Object::NAME);
        let code = wire.later_checksum.map_or(wire.checksum_code, |checksum| checksum.code);
        Ok(Self {
            len: wire.len,
            etag: Etag::from_halves(wire.md5_high, wire.md5_low, wire.etag_parts),
            last_modified: UnixMillis(wire.last_modified_ms),
            checksum: checksum::from_code(code).map_err(|()| wrong)?,
            class: class::from_text(&wire.class).ok_or(wrong)?,
            restore: codec::optional(Object::NAME, wire.restore, Restore::from_wire)?,
            owner: ObjectOwner::of(
                codec::optional(Object::NAME, wire.acl, acl::from_wire)?.as_ref(),
            ),
        })
    }
}

fn body_to_wire(body: &Body) -> WireBody {
    match body {
        Body::Inline => WireBody::Inline(WireInline {}),
        Body::Blob { home, blob } => {
            WireBody::Blob(WireBlob { home: home.get(), blob: Some(blob.to_wire()) })
        }
        Body::Parts(set) => {
            let (upload_high, upload_low) = halves(set.upload.get());
            WireBody::Parts(WireParts {
                home: set.home.get(),
                upload_high,
                upload_low,
                count: set.count,
                uniform_len: set.uniform_len,
            })
        }
    }
}

fn body_from_wire(wire: WireBody) -> Option<Body> {
    Some(match wire {
        WireBody::Marker(_) => return None,
        WireBody::Inline(WireInline {}) => Body::Inline,
        WireBody::Blob(WireBlob { home, blob }) => {
            Body::Blob { home: BucketId::new(home), blob: BlobLocation::from_wire(blob.as_ref()?)? }
        }
        WireBody::Parts(parts) => Body::Parts(PartSet {
            home: BucketId::new(parts.home),
            upload: UploadId::new(whole(parts.upload_high, parts.upload_low)),
            count: parts.count,
            uniform_len: parts.uniform_len,
        }),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::codec::testing::{golden, round_trips};
    use crate::{checksum, headers, location};
    use blobs::digest::ChecksumValue;

    fn sample(body: Body) -> Object {
        let value =
            ChecksumValue::new(ChecksumAlgorithm::Crc32, &[1, 2, 3, 4]).expect("four bytes");
        let mut headers =
            ObjectHeaders { content_type: Some("text/plain".to_owned()), ..Default::default() };
        headers.user.insert("a".to_owned(), "b".to_owned());
        Object {
            len: 100_000,
            etag: Etag { md5: [0xab; 16], parts: 3 },
            last_modified: UnixMillis(1_700_000_000_123),
            checksum: Some(StoredChecksum { value, kind: ChecksumKind::Composite, parts: Some(3) }),
            version: VersionId::new(0x99),
            class: StorageClass::STANDARD,
            headers,
            body,
            lineage: Lineage::default(),
            tags: Tags::new(),
            lock: ObjectLock::default(),
            seal: None,
            restore: None,
            acl: None,
            is_counted: false,
            snapshot: Default::default(),
            replication: Default::default(),
        }
    }

    fn bodies() -> impl Strategy<Value = Body> {
        let set = (any::<u64>(), any::<u128>(), any::<u32>(), any::<u64>()).prop_map(
            |(home, upload, count, uniform_len)| {
                let (home, upload) = (BucketId::new(home), UploadId::new(upload));
                Body::Parts(PartSet { home, upload, count, uniform_len })
            },
        );
        let blob = (any::<u64>(), location::testing::locations())
            .prop_map(|(home, blob)| Body::Blob { home: BucketId::new(home), blob });
        prop_oneof![Just(Body::Inline), blob, set]
    }

    const FRONT: &str = "0108a08d0611abababababababab19abababababababab200328fbd095ffbc3130113a04010203044003\
                         519900000000000000";
    const HEADERS: &str = "5a140a0a746578742f706c61696e42060a0161120162";

    #[test]
    fn golden_bytes() {
        golden(&sample(Body::Inline), &format!("{FRONT}{HEADERS}6200"));
        let class = StorageClass::new("COLD").expect("a name");
        let cold = Object { class, ..sample(Body::Inline) };
        golden(&cold, &format!("{FRONT}{HEADERS}62007a04434f4c44"));
        let home = BucketId::new(7);
        let blob = sample(Body::Blob { home, blob: location::testing::sample() });
        golden(
            &blob,
            &format!(
                "{FRONT}{HEADERS}6a55090700000000000000124a09221100000000000010071802200128\
                 0130a08d063a3300 00000000000000d000000000000000c00100000000000000d100000000000000c1\
                 0200000000000000d200000000000000c2"
            )
            .replace(' ', ""),
        );
        assert!(blob.encode().len() < 512);
        let set = PartSet { home, upload: UploadId::new(5), count: 3, uniform_len: 5 << 20 };
        golden(
            &sample(Body::Parts(set)),
            &format!("{FRONT}{HEADERS}7219090700000000000000190500000000000000200328 8080c002")
                .replace(' ', ""),
        );
    }

    #[test]
    fn an_acl_raises_the_version_byte() {
        use tenancy::policy::acl::{Grant, Grantee, Permission};
        let owner = types::AccountId::new(42).expect("an account");
        let mut acl = Acl::private(owner);
        acl.grants.push(Grant { grantee: Grantee::AllUsers, permission: Permission::Read });
        let shared = Object { acl: Some(acl), ..sample(Body::Inline) };
        golden(&shared, &format!("02{}{HEADERS}6200ba0107082a1203940300", &FRONT[2..]));
        let summary = Summary::decode(&shared.encode()).expect("decodes");
        assert_eq!(summary.owner, ObjectOwner::Account(owner));
        let anonymous = Object { acl: Some(Acl { owner: None, grants: Vec::new() }), ..shared };
        golden(&anonymous, &format!("02{}{HEADERS}6200ba0100", &FRONT[2..]));
    }

    #[test]
    fn keys_are_raw() {
        let home = Home::of(BucketId::new(7));
        for text in ["a", "a/b", "..", "//", "/x", "\0", "é\u{10ffff}"] {
            let key = key(home, text);
            assert_eq!(parse_key(key.as_bytes()), Some((home.bucket(), text)));
            assert_eq!(&key.as_bytes()[KEY_HEAD_LEN..], text.as_bytes());
            assert!(range(home, text).contains(&key));
        }
    }

    proptest! {
        #[test]
        fn round_trip(
            numbers in any::<(u64, u128, u32, u64, u128)>(),
            checksum in prop::option::of(checksum::testing::stored()),
            headers in headers::testing::headers(),
            body in bodies(),
            class in class::testing::names(),
        ) {
            let (len, md5, parts, ms, version) = numbers;
            let record = Object {
                len, etag: Etag { md5: md5.to_be_bytes(), parts }, last_modified: UnixMillis(ms),
                checksum, version: VersionId::new(version), class, headers, body, ..sample(Body::Inline)
            };
            round_trips(&record);
            let summary = Summary::decode(&record.encode()).expect("decodes");
            prop_assert_eq!(summary.len, record.len);
            prop_assert_eq!(summary.etag, record.etag);
            prop_assert_eq!(summary.last_modified, record.last_modified);
            prop_assert_eq!(summary.class, record.class);
            prop_assert_eq!(summary.checksum, record.checksum.map(|c| (c.value.algorithm(), c.kind)));
        }

        #[test]
        fn any_bytes(value in prop::collection::vec(any::<u8>(), 0..128)) {
            let mut value = value;
            let _ = (Object::decode(&value), Summary::decode(&value), parse_key(&value));
            if let Some(first) = value.first_mut() {
                *first = 2;
            }
            let _ = (Object::decode(&value), Summary::decode(&value));
        }
    }
}
