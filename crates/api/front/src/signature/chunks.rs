//! Signatures of a streamed body. Each chunk, and then the trailer, is signed together with the signature before it, so that no chunk can be
//! dropped, repeated or moved.
//! <https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-streaming.html>

use std::sync::Arc;

use aws_lc_rs::digest::{Digest, SHA256, digest};
use tenancy::Secret;

use super::SignatureError;
use super::hex::{self, Digits};
use super::signing_keys::{SigningKey, is_same};

const EMPTY_SHA256: Digits = *b"e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// The chain of signatures that follows a request's own.
pub struct ChunkSigner {
    pub(super) key: Arc<SigningKey>,
    pub(super) date: String,
    pub(super) previous: Digits,
}

impl ChunkSigner {
    /// A client's chain. `scope` is like `20130524/us-east-1/s3/aws4_request`, `date` is `X-Amz-Date`, and `seed` is the request's signature.
    /// The server gets its chain from [`super::Verified::chunk_signer`].
    pub fn new(secret: &Secret, scope: &str, date: &str, seed: &[u8; 32]) -> Self {
        let key = Arc::new(SigningKey::derive(secret, scope));
        Self { key, date: date.to_owned(), previous: hex::digits(seed) }
    }

    /// Signs the next chunk, given the SHA-256 of its data. Returns hexadecimal digits.
    pub fn sign_chunk(&mut self, sha256: &Digest) -> [u8; 64] {
        let hashes = [self.previous, EMPTY_SHA256, hex::digits(sha256.as_ref())];
        self.previous = self.key.sign("AWS4-HMAC-SHA256-PAYLOAD", &self.date, &hashes);
        self.previous
    }

    /// Signs the trailer that follows the last chunk. Returns hexadecimal digits.
    pub fn sign_trailer(&self, name: &str, value: &str) -> [u8; 64] {
        let sha256 = digest(&SHA256, [name, ":", value, "\n"].concat().as_bytes());
        let hashes = [self.previous, hex::digits(sha256.as_ref())];
        self.key.sign("AWS4-HMAC-SHA256-TRAILER", &self.date, &hashes)
    }

    /// Verifies the next chunk.
    ///
    /// # Errors
    /// [`SignatureError::Mismatch`].
    pub fn verify_chunk(
        &mut self,
        sha256: &Digest,
        signature: &[u8; 32],
    ) -> Result<(), SignatureError> {
        compare(&self.sign_chunk(sha256), signature)
    }

    /// Verifies the trailer.
    ///
    /// # Errors
    /// [`SignatureError::Mismatch`].
    pub fn verify_trailer(
        &self,
        name: &str,
        value: &str,
        signature: &[u8; 32],
    ) -> Result<(), SignatureError> {
        compare(&self.sign_trailer(name, value), signature)
    }
}

fn compare(expected: &Digits, given: &[u8; 32]) -> Result<(), SignatureError> {
    is_same(expected, &hex::digits(given)).then_some(()).ok_or(SignatureError::Mismatch)
}
