//! An upload in progress. It is deleted by completing or aborting it: a part guards its revision.
//!
//! Key: [`Kind::Upload`], `bucket id (8), key (escaped), upload id (16)`: uploads are listed by key.

use blobs::digest::{ChecksumAlgorithm, ChecksumKind};
use bytes::Bytes;
use kv::{Key, KeyRange};
use tenancy::policy::acl::Acl;
use types::{AccountId, BucketId, StorageClass, UnixMillis, UploadId};

use super::codec::{self, Record, Undecodable};
use super::key::{self, Home};
use super::lock::{self, ObjectLock};
use super::replica::{ReplicaSource, SourceWire};
use super::seal::{self, Seal};
use super::{BlobSpec, Kind, acl, checksum, class, headers, location};
use super::{ObjectHeaders, Tags};

/// An upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upload {
    /// When it was begun.
    pub initiated: UnixMillis,
    /// Who began it.
    pub initiator: AccountId,
    /// Headers of the object to be.
    pub headers: ObjectHeaders,
    /// Which checksum its parts carry, and what the object's will be.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// The storage class of the object to be.
    pub class: StorageClass,
    /// What that asked for when the upload began, for all its parts: see [`super::BlobLocation::asked`].
    pub asked: BlobSpec,
    /// Tags of the object to be.
    pub tags: Tags,
    /// The lock that its request asked for.
    pub lock: ObjectLock,
    /// The data key of all its parts; `None` for plain bytes.
    pub seal: Option<Seal>,
    /// The owner and the grants of the object to be.
    pub acl: Option<Acl>,
    /// The condition keys of the request that began it, with their values. They also hold for its parts and its completion.
    pub condition_keys: Vec<(String, String)>,
    /// Whether the counters of [`crate::usage`] include it and its parts.
    pub is_counted: bool,
    /// Set by an abort that has lost a race against a part. The upload can then only be aborted.
    pub is_closed: bool,
    /// Set if the object to be is a replica.
    pub replica: Option<Box<ReplicaSource>>,
}

/// The record's key.
pub fn key(home: Home, key: &str, upload: UploadId) -> Key {
    let mut escaped = Vec::with_capacity(key.len() + 2);
    kv::encode_text(key, &mut escaped);
    let bucket = home.bucket().to_bytes();
    key::build(home.token(), Kind::Upload, &[&bucket, &escaped, &upload.to_bytes()])
}

/// All uploads of a bucket whose keys begin with `prefix`, which is no longer than an object's key may be.
pub fn range(home: Home, prefix: &str) -> KeyRange {
    let bucket = home.bucket().to_bytes();
    key::range(home.token(), Kind::Upload, &[&bucket, &escaped_prefix(prefix)])
}

/// All uploads of exactly this key.
pub fn range_of_key(home: Home, key: &str) -> KeyRange {
    let mut escaped = Vec::with_capacity(key.len() + 2);
    kv::encode_text(key, &mut escaped);
    key::range(home.token(), Kind::Upload, &[&home.bucket().to_bytes(), &escaped])
}

/// The first place behind all uploads of exactly this text, which is no longer than an object's key may be and
/// need not be one.
pub fn behind(home: Home, text: &[u8]) -> Key {
    let mut escaped = Vec::with_capacity(text.len() + 2);
    for &byte in text {
        escaped.push(byte);
        if byte == 0 {
            escaped.push(0xff);
        }
    }
    // The end of a text is `00 01`, and what follows it is behind.
    escaped.extend_from_slice(&[0, 2]);
    key::build(home.token(), Kind::Upload, &[&home.bucket().to_bytes(), &escaped])
}

/// The escaped form without its end: what the escaped forms of all texts with this prefix begin with.
fn escaped_prefix(prefix: &str) -> Vec<u8> {
    let mut escaped = Vec::with_capacity(prefix.len() + 2);
    kv::encode_text(prefix, &mut escaped);
    escaped.truncate(escaped.len() - 2);
    escaped
}

/// Which upload to which key of which bucket a key is of.
pub fn parse_key(key: &[u8]) -> Option<(BucketId, String, UploadId)> {
    let (_, rest) = key::split_kind(key, Kind::Upload)?;
    let (bucket, rest) = key::take_bucket(rest)?;
    let (text, id) = kv::decode_text(rest)?;
    Some((bucket, text, UploadId::from_slice(id)?))
}

#[derive(Clone, PartialEq, prost::Message)]
struct Wire {
    #[prost(uint64, tag = "1")]
    initiated_ms: u64,
    #[prost(uint64, tag = "2")]
    initiator: u64,
    #[prost(uint32, tag = "3")]
    checksum_code: u32,
    #[prost(message, optional, tag = "4")]
    headers: Option<headers::Wire>,
    #[prost(string, tag = "5")]
    class: String,
    #[prost(uint32, tag = "6")]
    asked_data: u32,
    #[prost(uint32, tag = "7")]
    asked_parity: u32,
    #[prost(uint32, tag = "12")]
    asked_tier: u32,
    /// In place of `checksum_code`, see [`checksum`].
    #[prost(uint32, tag = "8")]
    later_checksum_code: u32,
    #[prost(btree_map = "string, string", tag = "9")]
    tags: Tags,
    #[prost(message, optional, tag = "10")]
    lock: Option<lock::LockWire>,
    #[prost(message, optional, tag = "11")]
    seal: Option<seal::Wire>,
    #[prost(message, optional, tag = "13")]
    acl: Option<acl::Wire>,
    #[prost(message, repeated, tag = "14")]
    condition_keys: Vec<KeyWire>,
    #[prost(bool, tag = "15")]
    is_counted: bool,
    #[prost(bool, tag = "16")]
    is_closed: bool,
    #[prost(message, optional, tag = "17")]
    replica: Option<SourceWire>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct KeyWire {
    #[prost(string, tag = "1")]
    pub(super) key: String,
    #[prost(string, tag = "2")]
    pub(super) value: String,
}

impl Record for Upload {
    const NAME: &'static str = "upload";

    fn encode(&self) -> Bytes {
        let (asked_data, asked_parity, asked_tier) = location::asked_to_numbers(self.asked);
        let (checksum_code, later_checksum_code) =
            checksum::split_code(self.checksum.map_or(0, |(a, k)| checksum::code(a, k)));
        let wire = Wire {
            initiated_ms: self.initiated.0,
            initiator: self.initiator.get(),
            checksum_code,
            headers: headers::to_wire(&self.headers),
            class: class::to_text(&self.class),
            asked_data,
            asked_parity,
            asked_tier,
            later_checksum_code,
            tags: self.tags.clone(),
            lock: self.lock.to_wire(),
            seal: self.seal.as_ref().map(Seal::to_wire),
            acl: self.acl.as_ref().map(acl::to_wire),
            condition_keys: self
                .condition_keys
                .iter()
                .cloned()
                .map(|(key, value)| KeyWire { key, value })
                .collect(),
            is_counted: self.is_counted,
            is_closed: self.is_closed,
            replica: self.replica.as_ref().map(|source| source.to_wire()),
        };
        let is_format_1 = wire.tags.is_empty()
            && wire.lock.is_none()
            && wire.seal.is_none()
            && wire.acl.is_none()
            && wire.condition_keys.is_empty();
        codec::seal(if is_format_1 { 1 } else { 2 }, &wire)
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        let wire: Wire = codec::open_1_or_2(Self::NAME, value)?;
        let wrong = Undecodable(Self::NAME);
        let checksum_code = match wire.later_checksum_code {
            0 => wire.checksum_code,
            code => code,
        };
        Ok(Self {
            initiated: UnixMillis(wire.initiated_ms),
            initiator: AccountId::new(wire.initiator).ok_or(wrong)?,
            headers: headers::from_wire(wire.headers),
            checksum: checksum::from_code(checksum_code).map_err(|()| wrong)?,
            class: class::from_text(&wire.class).ok_or(wrong)?,
            asked: location::asked_from_numbers(
                wire.asked_data,
                wire.asked_parity,
                wire.asked_tier,
            )
            .ok_or(wrong)?,
            tags: wire.tags,
            lock: ObjectLock::from_wire(wire.lock).ok_or(wrong)?,
            seal: codec::optional(Self::NAME, wire.seal, Seal::from_wire)?,
            acl: codec::optional(Self::NAME, wire.acl, acl::from_wire)?,
            condition_keys: wire.condition_keys.into_iter().map(|it| (it.key, it.value)).collect(),
            is_counted: wire.is_counted,
            is_closed: wire.is_closed,
            replica: codec::optional(Self::NAME, wire.replica, ReplicaSource::from_wire)?
                .map(Box::new),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::codec::testing::{golden, round_trips};
    use crate::headers;

    #[test]
    fn golden_bytes() {
        let record = Upload {
            initiated: UnixMillis(1_700_000_000_123),
            initiator: AccountId::new(42).expect("an account"),
            headers: ObjectHeaders { cache_control: Some("no".to_owned()), ..Default::default() },
            checksum: Some((ChecksumAlgorithm::Crc64Nvme, ChecksumKind::FullObject)),
            class: StorageClass::STANDARD,
            asked: BlobSpec::default(),
            tags: Tags::new(),
            lock: ObjectLock::default(),
            seal: None,
            acl: None,
            condition_keys: Vec::new(),
            is_counted: false,
            is_closed: false,
            replica: None,
        };
        golden(&record, "0108fbd095ffbc31102a180322042a026e6f");
        let marked = Upload { is_counted: true, is_closed: true, ..record.clone() };
        golden(&marked, "0108fbd095ffbc31102a180322042a026e6f7801800101");
        let owned = Upload { acl: Some(Acl::private(record.initiator)), ..record.clone() };
        golden(&owned, "0208fbd095ffbc31102a180322042a026e6f6a06082a12029403");
        let keyed = Upload { condition_keys: vec![("k".into(), "v".into())], ..record.clone() };
        golden(&keyed, "0208fbd095ffbc31102a180322042a026e6f72060a016b120176");
        let class = StorageClass::new("COLD").expect("a name");
        let asked = BlobSpec { geometry: erasure::Geometry::new(8, 2), ..record.asked };
        let cold = Upload { class, asked, ..record };
        golden(&cold, "0108fbd095ffbc31102a180322042a026e6f2a04434f4c4430083802");
    }

    #[test]
    fn keys_sort_by_object_key_then_upload() {
        let home = Home::of(BucketId::new(7));
        let mut sorted = Vec::new();
        for text in ["\0", "\0\0", "\0a", "\u{1}", "a", "a\0", "a\0b", "a/", "a/b", "b"] {
            for id in [0, 1, u128::MAX] {
                let key = key(home, text, UploadId::new(id));
                let parsed = parse_key(key.as_bytes()).expect("parses");
                assert_eq!(parsed, (home.bucket(), text.to_owned(), UploadId::new(id)));
                assert!(
                    range(home, text).contains(&key) && range_of_key(home, text).contains(&key)
                );
                assert_eq!(behind(home, text.as_bytes()), *range_of_key(home, text).end());
                sorted.push(key);
            }
        }
        assert!(sorted.windows(2).all(|pair| pair[0] < pair[1]));
        assert!(range(home, "a").contains(&key(home, "a/b", UploadId::new(0))));
        assert!(!range_of_key(home, "a").contains(&key(home, "a/b", UploadId::new(0))));
        assert!(!range(home, "a\0").contains(&key(home, "a", UploadId::new(u128::MAX))));
    }

    proptest! {
        #[test]
        fn round_trip(
            ms: u64,
            initiator in 0_u64..1_000_000_000_000,
            code in 0_u32..11,
            headers in headers::testing::headers(),
            class in class::testing::names(),
            asked in location::testing::specs(),
        ) {
            round_trips(&Upload {
                initiated: UnixMillis(ms),
                initiator: AccountId::new(initiator).expect("an account"),
                headers,
                checksum: checksum::from_code(code).expect("a code"),
                class,
                asked, tags: Tags::new(), lock: ObjectLock::default(), seal: None, acl: None, condition_keys: Vec::new(),
                is_counted: code > 5, is_closed: code > 8, replica: None });
        }

        #[test]
        fn any_bytes(value in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = (Upload::decode(&value), parse_key(&value));
        }
    }
}
