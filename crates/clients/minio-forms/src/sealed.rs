//! The encrypted bodies of the admin API, under the secret of the key that signs the request.
//!
//! A body has 32 bytes of salt, one that names the [`BodyCipher`], 8 of nonce, and then chunks of 16 KiB with a tag each.

use std::num::NonZeroU32;

use argon2::{Algorithm, Argon2, Params, Version};
use aws_lc_rs::aead::{AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::pbkdf2;

const SALT_BYTES: usize = 32;
const NONCE_BYTES: usize = 8;
const CHUNK_BYTES: usize = 16 << 10;
const TAG_BYTES: usize = 16;
const LAST_CHUNK: u8 = 0x80;

/// The random bytes that [`seal`] needs.
pub const RANDOM_BYTES: usize = SALT_BYTES + NONCE_BYTES;

/// The derivation of the key, and the cipher. The numbers are those on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyCipher {
    /// Every client reads it. Argon2id takes 64 MiB and about 0.1 s.
    ArgonAes = 0,
    /// Clients without AES instructions send it.
    ArgonChaCha = 1,
    /// Takes a few milliseconds. minio-py cannot read it.
    Pbkdf2Aes = 2,
}

impl BodyCipher {
    /// The cipher that a body names.
    pub fn of(body: &[u8]) -> Option<Self> {
        [Self::ArgonAes, Self::ArgonChaCha, Self::Pbkdf2Aes]
            .get(usize::from(*body.get(SALT_BYTES)?))
            .copied()
    }
}

struct ChunkStream {
    key: LessSafeKey,
    nonce: [u8; 12],
    /// One byte that marks the last chunk, and the tag of an empty message.
    associated: [u8; 1 + TAG_BYTES],
}

impl ChunkStream {
    fn new(cipher: BodyCipher, secret: &str, salt: &[u8], nonce: &[u8]) -> Option<Self> {
        let mut bytes = [0; 32];
        if cipher == BodyCipher::Pbkdf2Aes {
            pbkdf2::derive(
                pbkdf2::PBKDF2_HMAC_SHA256,
                NonZeroU32::new(8192)?,
                salt,
                secret.as_bytes(),
                &mut bytes,
            );
        } else {
            let argon = Argon2::new(
                Algorithm::Argon2id,
                Version::V0x13,
                Params::new(64 << 10, 1, 4, None).ok()?,
            );
            argon.hash_password_into(secret.as_bytes(), salt, &mut bytes).ok()?;
        }
        let algorithm =
            if cipher == BodyCipher::ArgonChaCha { &CHACHA20_POLY1305 } else { &AES_256_GCM };
        let key = LessSafeKey::new(UnboundKey::new(algorithm, &bytes).ok()?);
        let mut stream = Self { key, nonce: [0; 12], associated: [0; 1 + TAG_BYTES] };
        stream.nonce[..NONCE_BYTES].copy_from_slice(nonce);
        let first = Nonce::assume_unique_for_key(stream.nonce);
        let tag = stream.key.seal_in_place_separate_tag(first, Aad::empty(), &mut []).ok()?;
        stream.associated[1..].copy_from_slice(tag.as_ref());
        Some(stream)
    }

    /// Chunks count from 1.
    fn inputs(&self, number: u32, is_last: bool) -> (Nonce, Aad<[u8; 1 + TAG_BYTES]>) {
        let (mut nonce, mut associated) = (self.nonce, self.associated);
        nonce[NONCE_BYTES..].copy_from_slice(&number.to_le_bytes());
        associated[0] = if is_last { LAST_CHUNK } else { 0 };
        (Nonce::assume_unique_for_key(nonce), Aad::from(associated))
    }
}

/// Encrypts a body. `None` only if a library fails.
pub fn seal(
    cipher: BodyCipher,
    secret: &str,
    random: &[u8; RANDOM_BYTES],
    plain: &[u8],
) -> Option<Vec<u8>> {
    let (salt, nonce) = random.split_at(SALT_BYTES);
    let (stream, mut body) =
        (ChunkStream::new(cipher, secret, salt, nonce)?, [salt, &[cipher as u8], nonce].concat());
    let count = plain.len().div_ceil(CHUNK_BYTES).max(1);
    for (number, index) in (1..).zip(0..count) {
        let mut chunk =
            plain[index * CHUNK_BYTES..plain.len().min((index + 1) * CHUNK_BYTES)].to_vec();
        let (nonce, associated) = stream.inputs(number, index + 1 == count);
        stream.key.seal_in_place_append_tag(nonce, associated, &mut chunk).ok()?;
        body.append(&mut chunk);
    }
    Some(body)
}

/// Decrypts a body. `None` if it is cut, changed, or under another secret.
pub fn open(secret: &str, body: &[u8]) -> Option<Vec<u8>> {
    let (head, chunks) =
        body.split_at_checked(RANDOM_BYTES + 1).filter(|(_, rest)| rest.len() >= TAG_BYTES)?;
    let stream = ChunkStream::new(
        BodyCipher::of(body)?,
        secret,
        &head[..SALT_BYTES],
        &head[SALT_BYTES + 1..],
    )?;
    let (mut chunks, mut plain) =
        ((1..).zip(chunks.chunks(CHUNK_BYTES + TAG_BYTES)).peekable(), Vec::new());
    while let Some((number, chunk)) = chunks.next() {
        let (nonce, associated) = stream.inputs(number, chunks.peek().is_none());
        plain.extend_from_slice(
            stream.key.open_in_place(nonce, associated, &mut chunk.to_vec()).ok()?,
        );
    }
    Some(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_opens_only_whole_and_under_its_secret() {
        for len in [0, 1, CHUNK_BYTES, 2 * CHUNK_BYTES + 1] {
            let plain = vec![7; len];
            let body =
                seal(BodyCipher::Pbkdf2Aes, "secret", &[3; RANDOM_BYTES], &plain).expect("sealed");
            assert_eq!(open("secret", &body), Some(plain));
            assert_eq!(open("other", &body), None);
            assert_eq!(open("secret", &body[..body.len() - TAG_BYTES - len.min(1)]), None);
        }
    }
}
