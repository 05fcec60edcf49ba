//! Checksums inside other records: a code (algorithm and kind), the value, and the number of parts.
//!
//! The first release knows five algorithms and takes a record with another one for damaged. So the others are in a field
//! of their own ([`Later`]), which it skips: there the object has no checksum, and everything else works.

use blobs::digest::{ChecksumAlgorithm, ChecksumKind, ChecksumValue};

/// A checksum as stored: of the whole object, or of its parts' checksums.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredChecksum {
    /// Its value; its algorithm with it.
    pub value: ChecksumValue,
    /// Over what.
    pub kind: ChecksumKind,
    /// For `Composite`: how many parts (printed as `VALUE-N`).
    pub parts: Option<u32>,
}

/// Algorithm in the low four bits (1 to 10), kind in the next (0 full object, 1 composite). 0 is none.
pub(crate) fn code(algorithm: ChecksumAlgorithm, kind: ChecksumKind) -> u32 {
    let algorithm = match algorithm {
        ChecksumAlgorithm::Crc32 => 1,
        ChecksumAlgorithm::Crc32c => 2,
        ChecksumAlgorithm::Crc64Nvme => 3,
        ChecksumAlgorithm::Sha1 => 4,
        ChecksumAlgorithm::Sha256 => 5,
        ChecksumAlgorithm::Sha512 => 6,
        ChecksumAlgorithm::Md5 => 7,
        ChecksumAlgorithm::XxHash64 => 8,
        ChecksumAlgorithm::XxHash3 => 9,
        ChecksumAlgorithm::XxHash128 => 10,
    };
    match kind {
        ChecksumKind::FullObject => algorithm,
        ChecksumKind::Composite => algorithm | 0x10,
    }
}

/// Undoes [`code`]: `Ok(None)` for 0, `Err` for a code that is none.
pub(crate) fn from_code(code: u32) -> Result<Option<(ChecksumAlgorithm, ChecksumKind)>, ()> {
    let kind = match code >> 4 {
        0 => ChecksumKind::FullObject,
        1 => ChecksumKind::Composite,
        _ => return Err(()),
    };
    let algorithm = match code & 0x0f {
        0 if code == 0 => return Ok(None),
        1 => ChecksumAlgorithm::Crc32,
        2 => ChecksumAlgorithm::Crc32c,
        3 => ChecksumAlgorithm::Crc64Nvme,
        4 => ChecksumAlgorithm::Sha1,
        5 => ChecksumAlgorithm::Sha256,
        6 => ChecksumAlgorithm::Sha512,
        7 => ChecksumAlgorithm::Md5,
        8 => ChecksumAlgorithm::XxHash64,
        9 => ChecksumAlgorithm::XxHash3,
        10 => ChecksumAlgorithm::XxHash128,
        _ => return Err(()),
    };
    Ok(Some((algorithm, kind)))
}

/// Whether the first release knows the algorithm of a code.
fn is_known_to_all(code: u32) -> bool {
    code & 0x0f <= 5
}

/// A code in the field that all releases know, and one in the field for later ones: one of them is 0.
pub(crate) fn split_code(code: u32) -> (u32, u32) {
    if is_known_to_all(code) { (code, 0) } else { (0, code) }
}

/// A checksum that the first release does not know.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Later {
    #[prost(uint32, tag = "1")]
    pub(crate) code: u32,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
    #[prost(uint32, tag = "3")]
    parts: u32,
}

/// The fields of a checksum that may be absent.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Fields {
    pub(crate) code: u32,
    pub(crate) value: Vec<u8>,
    pub(crate) parts: u32,
    pub(crate) later: Option<Later>,
}

impl Fields {
    pub(crate) fn of(checksum: Option<&StoredChecksum>) -> Self {
        let Some(c) = checksum else { return Self::default() };
        let (code, value) = (code(c.value.algorithm(), c.kind), c.value.as_bytes().to_vec());
        let parts = c.parts.unwrap_or(0);
        if is_known_to_all(code) {
            return Self { code, value, parts, later: None };
        }
        Self { later: Some(Later { code, value, parts }), ..Self::default() }
    }

    /// Undoes [`Fields::of`].
    pub(crate) fn read(self) -> Result<Option<StoredChecksum>, ()> {
        let (code, value, parts) = match self.later {
            Some(Later { code, value, parts }) => (code, value, parts),
            None => (self.code, self.value, self.parts),
        };
        let Some((algorithm, kind)) = from_code(code)? else { return Ok(None) };
        let value = ChecksumValue::new(algorithm, &value).ok_or(())?;
        Ok(Some(StoredChecksum { value, kind, parts: (parts > 0).then_some(parts) }))
    }

    /// As [`Fields::of`], for a part's checksum, which is always of all its bytes.
    pub(crate) fn of_part(checksum: Option<&ChecksumValue>) -> Self {
        let (kind, parts) = (ChecksumKind::FullObject, None);
        let whole = checksum.map(|value| StoredChecksum { value: value.clone(), kind, parts });
        Self::of(whole.as_ref())
    }
}

#[cfg(test)]
pub(crate) mod testing {
    use proptest::prelude::*;

    use super::*;

    pub(crate) fn values() -> impl Strategy<Value = ChecksumValue> {
        let bytes = prop::collection::vec(any::<u8>(), 64);
        (1_u32..=10, bytes).prop_filter_map("a value", |(code, bytes)| {
            let (algorithm, _) = from_code(code).ok().flatten()?;
            ChecksumValue::new(algorithm, &bytes[..algorithm.len_bytes()])
        })
    }

    pub(crate) fn stored() -> impl Strategy<Value = StoredChecksum> {
        (values(), any::<bool>(), 1_u32..=10_000).prop_map(|(value, composite, parts)| {
            match composite {
                true => StoredChecksum { value, kind: ChecksumKind::Composite, parts: Some(parts) },
                false => StoredChecksum { value, kind: ChecksumKind::FullObject, parts: None },
            }
        })
    }

    #[test]
    fn codes_round_trip_and_no_other_passes() {
        let mut known = 0;
        for number in 0..0x200 {
            match from_code(number) {
                Ok(Some((algorithm, kind))) => {
                    assert_eq!(code(algorithm, kind), number);
                    known += 1;
                }
                Ok(None) => assert_eq!(number, 0),
                Err(()) => {}
            }
        }
        assert_eq!(known, 20);
        let short = Fields { code: 1, value: vec![1, 2, 3], ..Fields::default() };
        assert_eq!(short.read(), Err(()));
    }

    #[test]
    fn the_first_release_sees_no_algorithm_that_it_does_not_know() {
        for algorithm in ChecksumAlgorithm::ALL {
            for kind in [ChecksumKind::FullObject, ChecksumKind::Composite] {
                let value = ChecksumValue::of(algorithm, b"x");
                let checksum = StoredChecksum { value, kind, parts: Some(3) };
                let fields = Fields::of(Some(&checksum));
                assert!(fields.code & 0x0f <= 5, "{algorithm:?}");
                assert_eq!(fields.code == 0, fields.later.is_some(), "{algorithm:?}");
                assert!(fields.code != 0 || fields.value.is_empty());
                assert_eq!(fields.read(), Ok(Some(checksum)));
            }
        }
    }
}
