//! AES-256-GCM from the library that is faster on this processor. Both give the same bytes.
//!
//! Where `ring` is faster, it stays so although it cannot work between two buffers.

use ::ring::aead as ring;
use aws_lc_rs::aead as aws_lc;
use runtime::processor::has_vaes_without_avx512;

use crate::OpenError;
use crate::part::{NONCE_BYTES, SECRET_BYTES};

/// Bytes that sealing adds to each frame.
pub const TAG_BYTES: usize = 16;

/// The nonce and the associated data of one message.
pub(crate) type GcmInputs<'a> = ([u8; NONCE_BYTES], &'a [u8]);

/// An expanded key.
pub(crate) enum GcmKey {
    AwsLc(aws_lc::LessSafeKey),
    Ring(Box<ring::LessSafeKey>),
}

impl GcmKey {
    pub(crate) fn new(secret: &[u8; SECRET_BYTES]) -> Self {
        if has_vaes_without_avx512() { Self::of_ring(secret) } else { Self::of_aws_lc(secret) }
    }

    fn of_aws_lc(secret: &[u8; SECRET_BYTES]) -> Self {
        let key = aws_lc::UnboundKey::new(&aws_lc::AES_256_GCM, secret);
        Self::AwsLc(aws_lc::LessSafeKey::new(key.expect("the key has 256 bits")))
    }

    fn of_ring(secret: &[u8; SECRET_BYTES]) -> Self {
        let key = ring::UnboundKey::new(&ring::AES_256_GCM, secret);
        Self::Ring(Box::new(ring::LessSafeKey::new(key.expect("the key has 256 bits"))))
    }

    /// Writes the ciphertext and the tag of `plain` to `sealed`, which has [`TAG_BYTES`] more.
    pub(crate) fn seal(&self, inputs: GcmInputs<'_>, plain: &[u8], sealed: &mut [u8]) {
        let (text, tag) = sealed.split_at_mut(plain.len());
        match self {
            Self::AwsLc(key) => {
                let (nonce, associated) = for_aws_lc(inputs);
                let done = key.seal_out_of_place_scatter(nonce, associated, plain, text, &[], tag);
                done.expect("the buffer fits the frame");
            }
            Self::Ring(key) => {
                let (nonce, associated) = for_ring(inputs);
                text.copy_from_slice(plain);
                let made = key.seal_in_place_separate_tag(nonce, associated, text);
                tag.copy_from_slice(made.expect("a frame is short enough").as_ref());
            }
        }
    }

    /// Writes the plaintext of `sealed` to `plain`, which must have [`TAG_BYTES`] less.
    pub(crate) fn open(
        &self,
        inputs: GcmInputs<'_>,
        sealed: &[u8],
        plain: &mut [u8],
    ) -> Result<(), OpenError> {
        let parts = sealed.split_last_chunk::<TAG_BYTES>();
        let (text, tag) =
            parts.filter(|(text, _)| text.len() == plain.len()).ok_or(OpenError::Damaged)?;
        verdict(match self {
            Self::AwsLc(key) => {
                let (nonce, associated) = for_aws_lc(inputs);
                key.open_separate_gather(nonce, associated, text, tag, plain).is_ok()
            }
            Self::Ring(key) => {
                let (nonce, associated) = for_ring(inputs);
                plain.copy_from_slice(text);
                key.open_in_place_separate_tag(nonce, associated, (*tag).into(), plain, 0..).is_ok()
            }
        })
    }

    /// Replaces the ciphertext in `sealed` by its plaintext.
    pub(crate) fn open_in_place(
        &self,
        inputs: GcmInputs<'_>,
        sealed: &mut [u8],
    ) -> Result<(), OpenError> {
        verdict(match self {
            Self::AwsLc(key) => {
                let (nonce, associated) = for_aws_lc(inputs);
                key.open_in_place(nonce, associated, sealed).is_ok()
            }
            Self::Ring(key) => {
                let (nonce, associated) = for_ring(inputs);
                key.open_in_place(nonce, associated, sealed).is_ok()
            }
        })
    }
}

fn for_aws_lc((nonce, associated): GcmInputs<'_>) -> (aws_lc::Nonce, aws_lc::Aad<&[u8]>) {
    (aws_lc::Nonce::assume_unique_for_key(nonce), aws_lc::Aad::from(associated))
}

fn for_ring((nonce, associated): GcmInputs<'_>) -> (ring::Nonce, ring::Aad<&[u8]>) {
    (ring::Nonce::assume_unique_for_key(nonce), ring::Aad::from(associated))
}

fn verdict(is_authentic: bool) -> Result<(), OpenError> {
    is_authentic.then_some(()).ok_or(OpenError::Damaged)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_library_opens_the_frames_of_both_and_refuses_changed_ones() {
        let keys = [GcmKey::of_aws_lc(&[1; 32]), GcmKey::of_ring(&[1; 32])];
        let inputs = ([2; NONCE_BYTES], &b"associated"[..]);
        for len in [1, 15, 16, 17, 127, 128, 129, 4096, 65_520] {
            let plain: Vec<u8> = (0..len).map(|at| (at % 251) as u8).collect();
            let [frame, other] = keys.each_ref().map(|key| {
                let mut frame = vec![0; len + TAG_BYTES];
                key.seal(inputs, &plain, &mut frame);
                frame
            });
            assert_eq!(frame, other, "{len} bytes");
            for key in &keys {
                let opens = |inputs, frame: &[u8]| {
                    let (mut room, mut copy) = (vec![0; len], frame.to_vec());
                    let opened = key.open(inputs, frame, &mut room);
                    assert_eq!(opened, key.open_in_place(inputs, &mut copy));
                    opened.map(|()| assert!(room == plain && copy.starts_with(&plain))).is_ok()
                };
                assert!(opens(inputs, &frame));
                assert!(!opens((inputs.0, b"other"), &frame) && !opens(inputs, &frame[1..]));
                for at in [0, len + TAG_BYTES - 1] {
                    let mut changed = frame.clone();
                    changed[at] ^= 1;
                    assert!(!opens(inputs, &changed), "byte {at} of {len}");
                }
            }
        }
    }
}
