//! Seals the body of an object or a part with AES-256-GCM, in frames that open independently.
//!
//! ```text
//! frame      ciphertext (65,520; the last frame 1 to 65,520)  tag (16)
//! key        HKDF-Expand-SHA-256(data key, "undercroft frames 1" | seal id)
//! nonce      00 00 00 00  frame index (8)
//! associated seal id (16)  frame index (8)  01 for the last frame, else 00
//! ```
//! A sealed frame fills exactly one frame of a shard, so a reader opens it where it lies. An empty body has no frame.
//!
//! A seal id must seal one body only: that keeps nonces unique. The data key is uniformly random, so HKDF needs no extraction
//! (RFC 5869, section 3.3).

use std::ops::Range;

use aws_lc_rs::hkdf::{HKDF_SHA256, Prk};
use types::limits::FRAME_BYTES;
use zeroize::Zeroizing;

use crate::OpenError;
use crate::gcm::GcmKey;
pub use crate::gcm::TAG_BYTES;

/// Plaintext bytes in a full frame.
pub const PLAIN_FRAME_BYTES: usize = FRAME_BYTES - TAG_BYTES;
const LABEL: &[u8] = b"undercroft frames 1";

/// The stored length of a body of `plain_len` bytes.
pub const fn sealed_len(plain_len: u64) -> u64 {
    plain_len.saturating_add(plain_len.div_ceil(PLAIN_FRAME_BYTES as u64) * TAG_BYTES as u64)
}

/// The plaintext that the frames in `stored` hold, of a body of `plain_len` bytes. A frame counts if the range touches it.
pub fn plain_range(stored: &Range<u64>, plain_len: u64) -> Range<u64> {
    let (from, to) = (FRAME_BYTES as u64, PLAIN_FRAME_BYTES as u64);
    stored.start / from * to..(stored.end.div_ceil(from) * to).min(plain_len)
}

/// Seals and opens the frames of one body.
pub struct FrameCipher {
    key: GcmKey,
    seal_id: [u8; 16],
    plain_len: u64,
}

impl FrameCipher {
    /// The cipher for a body of `plain_len` bytes.
    ///
    /// # Panics
    /// Never: HKDF yields up to 8 KiB.
    pub fn new(data_key: &[u8; 32], seal_id: [u8; 16], plain_len: u64) -> Self {
        let (secret, info) = (Prk::new_less_safe(HKDF_SHA256, data_key), [LABEL, &seal_id]);
        let mut key = Zeroizing::new([0; 32]);
        let derived = secret.expand(&info, HKDF_SHA256).and_then(|output| output.fill(&mut *key));
        derived.expect("HKDF yields 32 bytes");
        Self { key: GcmKey::new(&key), seal_id, plain_len }
    }

    /// The stored length of the body.
    pub fn sealed_len(&self) -> u64 {
        sealed_len(self.plain_len)
    }

    /// The stored bytes of the frames that hold `plain`, a range of the plaintext that is not empty.
    pub fn sealed_range(&self, plain: &Range<u64>) -> Range<u64> {
        let (from, to) = (PLAIN_FRAME_BYTES as u64, FRAME_BYTES as u64);
        plain.start / from * to..plain.end.div_ceil(from).saturating_mul(to).min(self.sealed_len())
    }

    /// Plaintext bytes in frame `index`; 0 beyond the last frame.
    pub fn frame_len(&self, index: u64) -> usize {
        let left = self.plain_len.saturating_sub(index.saturating_mul(PLAIN_FRAME_BYTES as u64));
        left.min(PLAIN_FRAME_BYTES as u64) as usize
    }

    /// Seals frame `index` from `plain` into `sealed`.
    ///
    /// # Panics
    /// Unless `plain` has the frame's length and `sealed` has [`TAG_BYTES`] more.
    pub fn seal(&self, index: u64, plain: &[u8], sealed: &mut [u8]) {
        assert_eq!(plain.len(), self.frame_len(index), "the plaintext fills the frame");
        let (nonce, associated) = self.inputs(index);
        self.key.seal((nonce, &associated), plain, sealed);
    }

    /// Opens frame `index` from `sealed` into the start of `room`.
    ///
    /// # Errors
    /// [`OpenError::Damaged`] unless `sealed` is this frame of this body.
    pub fn open(&self, index: u64, sealed: &[u8], room: &mut [u8]) -> Result<(), OpenError> {
        let plain = room.get_mut(..self.frame_len(index)).ok_or(OpenError::Damaged)?;
        let (nonce, associated) = self.inputs(index);
        self.key.open((nonce, &associated), sealed, plain)
    }

    /// Opens frame `index`, which lies at the start of `room`, where it is.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_in_place(&self, index: u64, room: &mut [u8]) -> Result<(), OpenError> {
        let frame = room.get_mut(..self.frame_len(index) + TAG_BYTES).ok_or(OpenError::Damaged)?;
        let (nonce, associated) = self.inputs(index);
        self.key.open_in_place((nonce, &associated), frame)
    }

    fn inputs(&self, index: u64) -> ([u8; 12], [u8; 25]) {
        let (mut nonce, mut associated) = ([0; 12], [0; 25]);
        nonce[4..].copy_from_slice(&index.to_be_bytes());
        associated[..16].copy_from_slice(&self.seal_id);
        associated[16..24].copy_from_slice(&index.to_be_bytes());
        associated[24] = u8::from(self.frame_len(index.saturating_add(1)) == 0);
        (nonce, associated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: u64 = PLAIN_FRAME_BYTES as u64;

    fn cipher(plain_len: u64) -> FrameCipher {
        FrameCipher::new(&[1; 32], [2; 16], plain_len)
    }

    fn sealed(cipher: &FrameCipher, index: u64, plain: &[u8]) -> Vec<u8> {
        let mut frame = vec![0; plain.len() + TAG_BYTES];
        cipher.seal(index, plain, &mut frame);
        frame
    }

    /// Computed with Python's `hmac` and `cryptography`.
    #[test]
    fn golden_frames() {
        let only = sealed(&cipher(3), 0, b"abc");
        assert_eq!(types::hex::encode(&only), "635e4ffa9fff6f052df08235c8abf0025dce50");
        let first = sealed(&cipher(FULL + 3), 0, &vec![0; PLAIN_FRAME_BYTES]);
        assert_eq!(
            types::hex::encode(&first[PLAIN_FRAME_BYTES..]),
            "296852a988f1e1b76a172a65a84bcdfc"
        );
        let second = sealed(&cipher(FULL + 3), 1, b"abc");
        assert_eq!(types::hex::encode(&second), "5d5d8827a519635ca004ab8a3f359cedd0c9b6");
    }

    #[test]
    fn lengths_and_ranges_follow_the_frames() {
        assert_eq!([0, 1, FULL, FULL + 1].map(sealed_len), [0, 17, 65_536, 65_553]);
        assert_eq!(plain_range(&(65_537..131_073), 2 * FULL + 1), FULL..2 * FULL + 1);
        let cipher = cipher(2 * FULL + 1);
        assert_eq!(cipher.sealed_range(&(0..FULL)), 0..65_536);
        assert_eq!(cipher.sealed_range(&(FULL - 1..FULL + 1)), 0..131_072);
        assert_eq!(cipher.sealed_range(&(FULL..2 * FULL + 1)), 65_536..131_089);
    }

    #[test]
    fn a_frame_opens_only_unchanged_and_in_its_place() {
        let plain = vec![7; PLAIN_FRAME_BYTES];
        let frame = sealed(&cipher(3 * FULL), 1, &plain);
        let opens = |cipher: FrameCipher, index, frame: &[u8]| {
            let (mut room, mut copy) = (vec![0; FRAME_BYTES], frame.to_vec());
            let opened = cipher.open(index, frame, &mut room);
            assert_eq!(opened, cipher.open_in_place(index, &mut copy));
            opened.is_ok() && room.starts_with(&plain) && copy.starts_with(&plain)
        };
        assert!(opens(cipher(3 * FULL), 1, &frame));
        assert!(!opens(cipher(3 * FULL), 0, &frame), "moved");
        assert!(!opens(cipher(2 * FULL), 1, &frame), "the body was truncated behind it");
        assert!(!opens(cipher(3 * FULL), 1, &frame[..FRAME_BYTES - 1]), "cut short");
        assert!(!opens(FrameCipher::new(&[1; 32], [3; 16], 3 * FULL), 1, &frame), "seal id");
        assert!(!opens(FrameCipher::new(&[3; 32], [2; 16], 3 * FULL), 1, &frame), "key");
        for at in [0, PLAIN_FRAME_BYTES - 1, FRAME_BYTES - 1] {
            let mut changed = frame.clone();
            changed[at] ^= 1;
            assert!(!opens(cipher(3 * FULL), 1, &changed), "byte {at}");
        }
    }
}
