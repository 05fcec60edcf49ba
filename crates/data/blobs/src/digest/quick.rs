//! Checksums that run at tens of GB/s, and are computed where the bytes are.

use std::hash::Hasher as _;

use twox_hash::{XxHash3_64, XxHash3_128, XxHash64};

use super::{ChecksumAlgorithm, ChecksumValue};

/// The state of one.
pub(super) struct Quick {
    algorithm: ChecksumAlgorithm,
    state: State,
}

#[allow(clippy::large_enum_variant, reason = "the usual one needs no memory of its own")]
enum State {
    Crc(crc_fast::Digest),
    XxHash64(Box<XxHash64>),
    XxHash3(Box<XxHash3_64>),
    XxHash128(Box<XxHash3_128>),
}

impl Quick {
    /// `None` for MD5 and the SHAs.
    pub(super) fn new(algorithm: ChecksumAlgorithm) -> Option<Self> {
        let state = match algorithm {
            ChecksumAlgorithm::XxHash64 => State::XxHash64(Box::new(XxHash64::with_seed(0))),
            ChecksumAlgorithm::XxHash3 => State::XxHash3(Box::new(XxHash3_64::new())),
            ChecksumAlgorithm::XxHash128 => State::XxHash128(Box::new(XxHash3_128::new())),
            _ => State::Crc(crc_fast::Digest::new(crc_of(algorithm)?)),
        };
        Some(Self { algorithm, state })
    }

    /// Takes the next bytes.
    pub(super) fn update(&mut self, bytes: &[u8]) {
        match &mut self.state {
            State::Crc(state) => state.update(bytes),
            State::XxHash64(state) => state.write(bytes),
            State::XxHash3(state) => state.write(bytes),
            State::XxHash128(state) => state.write(bytes),
        }
    }

    /// The checksum of all bytes that were taken.
    pub(super) fn finish(&self) -> ChecksumValue {
        let algorithm = self.algorithm;
        let bytes = match &self.state {
            State::Crc(state) => return crc_value(algorithm, state.finalize()),
            State::XxHash64(state) => state.finish().to_be_bytes().to_vec(),
            State::XxHash3(state) => state.finish().to_be_bytes().to_vec(),
            State::XxHash128(state) => state.finish_128().to_be_bytes().to_vec(),
        };
        ChecksumValue { algorithm, bytes }
    }
}

/// crc-fast's name of an algorithm; `None` for what is no CRC, and so cannot be put together from checksums of parts.
pub(super) fn crc_of(algorithm: ChecksumAlgorithm) -> Option<crc_fast::CrcAlgorithm> {
    match algorithm {
        ChecksumAlgorithm::Crc32 => Some(crc_fast::CrcAlgorithm::Crc32IsoHdlc),
        ChecksumAlgorithm::Crc32c => Some(crc_fast::CrcAlgorithm::Crc32Iscsi),
        ChecksumAlgorithm::Crc64Nvme => Some(crc_fast::CrcAlgorithm::Crc64Nvme),
        _ => None,
    }
}

/// A CRC as S3 writes it: big-endian, in the algorithm's length.
pub(super) fn crc_value(algorithm: ChecksumAlgorithm, crc: u64) -> ChecksumValue {
    let bytes = crc.to_be_bytes();
    ChecksumValue { algorithm, bytes: bytes[8 - algorithm.len_bytes().min(8)..].to_vec() }
}
