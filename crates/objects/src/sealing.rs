//! Seals and opens the bytes of objects.

use types::ErrorKind;

/// The encryption that a write asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum EncryptionRequest {
    /// That of the bucket.
    #[default]
    BucketDefault,
}

/// A key that the client sends with each request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CustomerKey {}

/// The encryption of an object, for replies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncryptionInfo {}

/// Bytes could not be sealed or opened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    /// The key cannot be had now.
    #[error("the key is not available: {0}")]
    KeyUnavailable(String),
}

impl SealError {
    pub(crate) fn kind(&self) -> ErrorKind {
        ErrorKind::Unavailable
    }
}
