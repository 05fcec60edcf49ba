//! Computes the ETag and the checksum of bytes, and judges them by those that a store has recorded. No I/O.

use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use crc_fast::CrcAlgorithm;
use md5_lanes::Md5State;
use s3_client::UploadPart;

/// One of S3's additional checksums, in the making.
enum ChecksumState {
    Crc { state: Box<crc_fast::Digest>, len_bytes: usize },
    Sha(Box<Context>),
}

impl ChecksumState {
    fn new(algorithm: &str) -> Self {
        let crc =
            |kind, len_bytes| Self::Crc { state: Box::new(crc_fast::Digest::new(kind)), len_bytes };
        match algorithm {
            "crc32" => crc(CrcAlgorithm::Crc32IsoHdlc, 4),
            "crc32c" => crc(CrcAlgorithm::Crc32Iscsi, 4),
            "crc64nvme" => crc(CrcAlgorithm::Crc64Nvme, 8),
            "sha1" => Self::Sha(Box::new(Context::new(&SHA1_FOR_LEGACY_USE_ONLY))),
            _ => Self::Sha(Box::new(Context::new(&SHA256))),
        }
    }

    fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Crc { state, .. } => state.update(bytes),
            Self::Sha(state) => state.update(bytes),
        }
    }

    fn finish(self) -> Vec<u8> {
        match self {
            Self::Crc { state, len_bytes } => {
                state.finalize().to_be_bytes()[8 - len_bytes..].to_vec()
            }
            Self::Sha(state) => state.finish().as_ref().to_vec(),
        }
    }
}

/// An MD5 and a checksum of the same bytes.
struct DigestPair {
    md5: Md5State,
    checksum: ChecksumState,
}

impl DigestPair {
    fn new(algorithm: &str) -> Self {
        Self { md5: Md5State::default(), checksum: ChecksumState::new(algorithm) }
    }
}

/// Digests the bytes of one version as they pass.
pub(crate) struct DigestMeter {
    algorithm: &'static str,
    /// The lengths of the parts that are not complete yet, in reverse.
    awaited: Vec<u64>,
    parts: Vec<UploadPart>,
    part_len: u64,
    part: DigestPair,
    of_parts: DigestPair,
    /// Only for a version in parts: otherwise `part` covers all.
    whole: Option<ChecksumState>,
}

/// The digests of bytes that were read.
#[derive(Debug)]
pub(crate) struct MeasuredDigests {
    /// As in an ETag: that of the bytes, or of the parts' MD5s.
    pub(crate) md5: [u8; 16],
    /// Empty for a whole object.
    pub(crate) parts: Vec<UploadPart>,
    /// The checksum of the bytes, in base64.
    pub(crate) full_checksum: String,
    /// The checksum of the parts' checksums, in base64.
    pub(crate) composite_checksum: Option<String>,
}

impl DigestMeter {
    /// `parts` is empty for a whole object.
    pub(crate) fn new(algorithm: &'static str, parts: &[UploadPart]) -> Self {
        Self {
            algorithm,
            awaited: parts.iter().rev().map(|it| it.len).collect(),
            parts: Vec::new(),
            part_len: 0,
            part: DigestPair::new(algorithm),
            of_parts: DigestPair::new(algorithm),
            whole: (!parts.is_empty()).then(|| ChecksumState::new(algorithm)),
        }
    }

    pub(crate) fn update(&mut self, mut bytes: &[u8]) {
        if let Some(whole) = &mut self.whole {
            whole.update(bytes);
        }
        while !bytes.is_empty() {
            let room = self.awaited.last().map_or(u64::MAX, |len| len - self.part_len);
            let (head, rest) = bytes.split_at(room.min(bytes.len() as u64) as usize);
            self.part.md5.update(head);
            self.part.checksum.update(head);
            self.part_len += head.len() as u64;
            self.close_full_parts();
            bytes = rest;
        }
    }

    fn close_full_parts(&mut self) {
        while self.awaited.last() == Some(&self.part_len) {
            self.awaited.pop();
            let part = std::mem::replace(&mut self.part, DigestPair::new(self.algorithm));
            let md5 = part.md5.finish();
            let checksum = part.checksum.finish();
            self.of_parts.md5.update(&md5);
            self.of_parts.checksum.update(&checksum);
            self.parts.push(UploadPart {
                number: self.parts.len() as u32 + 1,
                len: std::mem::take(&mut self.part_len),
                md5: Some(md5),
                checksum: Some(BASE64_STANDARD.encode(checksum)),
            });
        }
    }

    pub(crate) fn finish(mut self) -> MeasuredDigests {
        self.close_full_parts();
        let text = |state: ChecksumState| BASE64_STANDARD.encode(state.finish());
        match self.whole {
            Some(whole) => MeasuredDigests {
                md5: self.of_parts.md5.finish(),
                parts: self.parts,
                full_checksum: text(whole),
                composite_checksum: Some(text(self.of_parts.checksum)),
            },
            None => MeasuredDigests {
                md5: self.part.md5.finish(),
                parts: self.parts,
                full_checksum: text(self.part.checksum),
                composite_checksum: None,
            },
        }
    }
}

/// The digests that a store has recorded for a version, as far as they can be recomputed.
#[derive(Clone, Debug)]
pub(crate) struct RecordedDigests {
    /// `None` if the ETag is no digest.
    pub(crate) md5: Option<[u8; 16]>,
    /// In base64, without a count of parts.
    pub(crate) checksum: Option<String>,
    /// That of the checksum, or else the one to add to a copy.
    pub(crate) algorithm: &'static str,
    /// Empty for a whole object.
    pub(crate) parts: Vec<UploadPart>,
}

/// The result of comparing bytes with their recorded digests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DigestVerdict {
    Right,
    Wrong,
    /// The store has recorded none.
    Unproven,
}

impl RecordedDigests {
    pub(crate) fn meter(&self) -> DigestMeter {
        DigestMeter::new(self.algorithm, &self.parts)
    }

    /// One matching digest suffices, because other bytes would match neither. The copy of a KMS object, for one, has a
    /// right checksum under an ETag that only looks like an MD5.
    pub(crate) fn judge(&self, measured: &MeasuredDigests) -> DigestVerdict {
        // Not every server says which of the two kinds its checksum is.
        let has_checksum = self.checksum.as_ref().is_some_and(|it| {
            *it == measured.full_checksum || Some(it) == measured.composite_checksum.as_ref()
        });
        if has_checksum || self.md5 == Some(measured.md5) {
            DigestVerdict::Right
        } else if self.md5.is_some() || self.checksum.is_some() {
            DigestVerdict::Wrong
        } else {
            DigestVerdict::Unproven
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measure(algorithm: &'static str, lens: &[u64], step: usize) -> MeasuredDigests {
        let parts = lens.iter().map(|&len| UploadPart { len, ..UploadPart::default() });
        let mut meter = DigestMeter::new(algorithm, &Vec::from_iter(parts));
        b"123456789".chunks(step).for_each(|piece| meter.update(piece));
        meter.finish()
    }

    #[test]
    fn checksums_have_their_published_check_values() {
        for (algorithm, value) in [
            ("crc32", "y/Q5Jg=="),
            ("crc32c", "4waSgw=="),
            ("crc64nvme", "rosUhgp5mIg="),
            ("sha1", "98O8HYCOBHMq32eZZczDTKeuNEE="),
            ("sha256", "FeKw08M4keuw8e9gnsQZQgwg4yDOlMZfvIwzEkSOsiU="),
        ] {
            assert_eq!(measure(algorithm, &[], 2).full_checksum, value);
            assert_eq!(measure(algorithm, &[4, 5], 3).full_checksum, value);
        }
    }

    /// The values are those of Python's hashlib and zlib.
    #[test]
    fn digests_of_parts_do_not_depend_on_the_pieces() {
        for step in 1..=9 {
            let measured = measure("crc32", &[4, 5, 0], step);
            assert_eq!(types::hex::encode(&measured.md5), "40db995aa6d3e22acdae31ed0bfe478f");
            assert_eq!(measured.composite_checksum.as_deref(), Some("JnesZA=="));
        }
    }
}
