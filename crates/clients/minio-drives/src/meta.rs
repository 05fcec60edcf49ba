//! `xl.meta`: the versions of one key on one drive.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rmpv::ValueRef;
use rmpv::decode::read_value_ref_with_max_depth;
use twox_hash::XxHash64;

const MAGIC: &[u8] = b"XL2 \x01\x00\x03\x00";
const DEPTH_MAX: usize = 16;
const BLOCK_MAX_BYTES: u64 = 16 << 20;
const SHARDS_MAX: u64 = 32;
/// Keys of `MetaSys` that contain these words mark bytes that are not the object's.
const UNREADABLE: [(&str, &str); 3] = [
    (
        "server-side-encryption",
        "it is encrypted on the drives; a running MinIO with its key can serve it",
    ),
    ("-compression", "it is compressed on the drives; a running MinIO can serve it"),
    ("transition-status", "it has moved to another tier; a running MinIO can serve it"),
];
/// The bit of each algorithm in a stored checksum's type, with its name and length.
const CHECKSUMS: [(u8, &str, usize); 5] =
    [(1, "sha256", 32), (2, "sha1", 20), (3, "crc32", 4), (4, "crc32c", 4), (8, "crc64nvme", 8)];
const HAS_PART_CHECKSUMS: u64 = 1 << 7;
const IS_FULL_OBJECT: u64 = 1 << 9;

/// A file cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetaError {
    /// Its magic bytes are not those of version 1.3.
    #[error("its xl.meta has an older format; a running MinIO can serve it")]
    OtherFormat,
    /// It is cut, or does not fit its checksum.
    #[error("its xl.meta is damaged")]
    Damaged,
}

/// The facts of a version that are the same on all drives.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionFacts {
    /// A UUID, or `null`.
    pub id: String,
    /// Nanoseconds since 1970.
    pub date_ns: u64,
    /// Set for a delete marker.
    pub is_marker: bool,
    /// The length of the object in bytes.
    pub size: u64,
    /// The number and the length of each part.
    pub parts: Vec<(u64, u64)>,
    /// The reason why its bytes cannot be read.
    pub unreadable: Option<&'static str>,
    /// Its checksum, if it has one.
    pub checksum: Option<StoredChecksum>,
    pub(crate) data_dir: String,
    pub(crate) data_shards: usize,
    pub(crate) parity_shards: usize,
    pub(crate) block_bytes: u64,
    /// The shard, from 0, that the drive at each position of the set holds.
    pub(crate) distribution: Vec<usize>,
}

/// The checksum that a client has given an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredChecksum {
    /// Such as `crc32`.
    pub algorithm: &'static str,
    /// In base64.
    pub value: String,
    /// Those of its parts, in base64.
    pub parts: Vec<String>,
    /// Whether the checksum of an object in parts covers its bytes, and not those checksums.
    pub is_full_object: bool,
}

/// One drive's record of a version.
#[derive(Clone, Debug, Default)]
pub struct VersionRecord {
    /// The facts.
    pub facts: VersionFacts,
    /// Its ETag, headers, tags and lock, under names in lower case. They may have changed while a drive was away.
    pub metadata: BTreeMap<String, Vec<u8>>,
    /// From 0. It follows from the position of the drive, so only [`parse_at`] sets it.
    pub(crate) shard: usize,
    pub(crate) inline: Option<Arc<[u8]>>,
}

pub(crate) fn next<'a>(bytes: &mut &'a [u8]) -> Option<ValueRef<'a>> {
    read_value_ref_with_max_depth(bytes, DEPTH_MAX).ok()
}

pub(crate) fn bytes_of<'a>(value: &'a ValueRef<'_>) -> Option<&'a [u8]> {
    match value {
        ValueRef::Binary(bytes) => Some(bytes),
        ValueRef::String(text) => Some(text.as_bytes()),
        _ => None,
    }
}

fn next_blob<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    if let ValueRef::Binary(blob) = next(bytes)? { Some(blob) } else { None }
}

/// The entries of a map with their names; none of any other value.
pub(crate) fn entries<'a, 'b>(
    map: &'a ValueRef<'b>,
) -> impl Iterator<Item = (&'a [u8], &'a ValueRef<'b>)> {
    let pairs = if let ValueRef::Map(pairs) = map { pairs.as_slice() } else { &[] };
    pairs.iter().filter_map(|(name, value)| Some((bytes_of(name)?, value)))
}

pub(crate) fn field<'a, 'b>(map: &'a ValueRef<'b>, name: &str) -> Option<&'a ValueRef<'b>> {
    entries(map).find(|(it, _)| *it == name.as_bytes()).map(|(_, value)| value)
}

fn texts(map: &ValueRef<'_>, name: &str) -> BTreeMap<String, Vec<u8>> {
    let pair = |(name, value)| {
        Some((String::from_utf8_lossy(name).to_ascii_lowercase(), bytes_of(value)?.to_vec()))
    };
    field(map, name).into_iter().flat_map(entries).filter_map(pair).collect()
}

fn uuid(value: &ValueRef<'_>) -> Option<String> {
    let digits = types::hex::encode(<&[u8; 16]>::try_from(bytes_of(value)?).ok()?);
    let groups = [0..8, 8..12, 12..16, 16..20, 20..32].map(|range| &digits[range]);
    Some(if digits.bytes().all(|it| it == b'0') { "null".to_owned() } else { groups.join("-") })
}

/// Reads a whole file. It leaves out the records that MinIO itself hides.
///
/// # Errors
/// [`MetaError`].
pub fn parse(file: &[u8]) -> Result<Vec<VersionRecord>, MetaError> {
    match file.strip_prefix(MAGIC) {
        Some(rest) => parse_versions(rest).ok_or(MetaError::Damaged),
        None if file.len() > MAGIC.len() && file.starts_with(&MAGIC[..4]) => {
            Err(MetaError::OtherFormat)
        }
        None => Err(MetaError::Damaged),
    }
}

/// Reads the file of the drive at `position` in its set.
///
/// A record's `EcIndex` seems to name its shard, but a copy of an object onto itself overwrites that with the position.
/// The hashes cover no shard number, so they would pass with the shards in the wrong order.
pub(crate) fn parse_at(file: &[u8], position: usize) -> Result<Vec<VersionRecord>, MetaError> {
    let mut records = parse(file)?;
    for record in records.iter_mut().filter(|it| it.facts.data_shards > 0) {
        record.shard = *record.facts.distribution.get(position).ok_or(MetaError::Damaged)?;
    }
    Ok(records)
}

fn parse_versions(mut rest: &[u8]) -> Option<Vec<VersionRecord>> {
    let mut blob = next_blob(&mut rest)?;
    (next(&mut rest)?.as_u64()? == XxHash64::oneshot(0, blob) & u64::from(u32::MAX))
        .then_some(())?;
    // Each shard has its own hashes, so damage here costs only those.
    let inline = rest.get(1..).and_then(|mut map| next(&mut map)).unwrap_or(ValueRef::Nil);
    let inline = BTreeMap::from_iter(
        entries(&inline).filter_map(|(name, data)| Some((name, bytes_of(data)?))),
    );
    let [_, _, count] = [(); 3].map(|()| next(&mut blob)?.as_u64());
    let mut records = Vec::new();
    for _ in 0..count? {
        let (_header, mut body) = (next_blob(&mut blob)?, next_blob(&mut blob)?);
        let Some(mut record) = parse_record(&next(&mut body)?)? else { continue };
        let data = [&record.facts.id, &record.facts.data_dir]
            .into_iter()
            .find_map(|name| inline.get(name.as_bytes()));
        record.inline = data.map(|data| Arc::from(*data));
        records.push(record);
    }
    Some(records)
}

/// `Some(None)` for a record that is no version.
fn parse_record(outer: &ValueRef<'_>) -> Option<Option<VersionRecord>> {
    let (map, is_marker) = match field(outer, "Type")?.as_u64()? {
        1 => (field(outer, "V2Obj")?, false),
        2 => (field(outer, "DelObj")?, true),
        _ => {
            let unreadable = Some("it has an older format; a running MinIO can serve it");
            let facts =
                VersionFacts { id: "null".to_owned(), unreadable, ..VersionFacts::default() };
            return Some(Some(VersionRecord { facts, ..VersionRecord::default() }));
        }
    };
    let (number, system) = (|name| field(map, name)?.as_u64(), texts(map, "MetaSys"));
    let has =
        |word: &str| system.iter().any(|(name, value)| name.contains(word) && !value.is_empty());
    // The rest of a deleted version, which waits for its tier or for another site.
    if system.keys().any(|name| name.ends_with("free-version")) || has("purgestatus") {
        return Some(None);
    }
    let mut facts = VersionFacts {
        id: uuid(field(map, "ID")?)?,
        date_ns: number("MTime")?,
        is_marker,
        ..VersionFacts::default()
    };
    if is_marker {
        return Some(Some(VersionRecord { facts, ..VersionRecord::default() }));
    }
    let numbers = |name| {
        field(map, name)?.as_array()?.iter().map(ValueRef::as_u64).collect::<Option<Vec<_>>>()
    };
    let data = number("EcM")?;
    let parity = number("EcN")?;
    let distribution = numbers("EcDist")?;
    (facts.size, facts.block_bytes, facts.data_dir) =
        (number("Size")?, number("EcBSize")?, uuid(field(map, "DDir")?)?);
    facts.parts = numbers("PartNums")
        .unwrap_or_default()
        .into_iter()
        .zip(numbers("PartSizes").unwrap_or_default())
        .collect();
    facts.unreadable = UNREADABLE.iter().find(|(word, _)| has(word)).map(|(_, why)| *why);
    facts.checksum = system.get("x-minio-internal-crc").and_then(|bytes| parse_checksum(bytes));
    let (total, sum) = (
        data.checked_add(parity)?,
        facts.parts.iter().try_fold(0u64, |sum, (_, len)| sum.checked_add(*len))?,
    );
    let is_sound = data > 0
        && total <= SHARDS_MAX
        && distribution.len() as u64 == total
        && (1..=total).all(|shard| distribution.contains(&shard))
        && (1..=BLOCK_MAX_BYTES).contains(&facts.block_bytes)
        && sum <= 1 << 50
        && (sum == facts.size || facts.unreadable.is_some());
    (facts.data_shards, facts.parity_shards) = (data as usize, parity as usize);
    is_sound.then(|| {
        facts.distribution = distribution.iter().map(|shard| *shard as usize - 1).collect();
        Some(VersionRecord { facts, metadata: texts(map, "MetaUsr"), ..VersionRecord::default() })
    })
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let (digits, rest) = bytes.split_at(bytes.iter().take(9).position(|it| *it < 0x80)? + 1);
    *bytes = rest;
    Some(digits.iter().rev().fold(0, |number, digit| number << 7 | u64::from(digit & 0x7f)))
}

/// A type, the checksum, and for an object in parts their count and checksums.
fn parse_checksum(mut bytes: &[u8]) -> Option<StoredChecksum> {
    let kind = varint(&mut bytes)?;
    let &(_, algorithm, len) = CHECKSUMS.iter().find(|(bit, ..)| kind & (1 << bit) != 0)?;
    let (value, mut rest) = bytes.split_at_checked(len)?;
    let parts = if kind & HAS_PART_CHECKSUMS != 0 { varint(&mut rest).map(|_| rest)? } else { &[] };
    let parts = parts.chunks_exact(len).map(|it| BASE64_STANDARD.encode(it)).collect();
    Some(StoredChecksum {
        algorithm,
        value: BASE64_STANDARD.encode(value),
        parts,
        is_full_object: kind & IS_FULL_OBJECT != 0,
    })
}

/// Gives `blob` the frame and the checksum of a file, so that a fuzzer reaches the records.
pub fn framed(blob: &[u8]) -> Vec<u8> {
    let (len, sum) = (blob.len() as u32, XxHash64::oneshot(0, blob) as u32);
    [MAGIC, &[0xc6], &len.to_be_bytes(), blob, &[0xce], &sum.to_be_bytes()].concat()
}
