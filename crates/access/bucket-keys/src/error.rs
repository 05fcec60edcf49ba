//! The error of all operations on keys. Its messages reach S3 clients, so they name no address and no file.

use kv::{Contended, InvalidKey, KvError};
use types::ErrorKind;

use crate::name::{KeyName, NAME_MAX_BYTES};
use crate::record::{KEYS_MAX, NAMED_ENTRIES_MAX};

/// A key could not be used or changed.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The text is no name, alias or ARN of a key.
    #[error(
        "the KMS key id is not valid: a key's name has 1 to {NAME_MAX_BYTES} letters, digits, `-`, `_`, `.` and `/`, and does not begin with `aws/` or `alias/`"
    )]
    InvalidKeyId,
    /// The tenant has no key with this id.
    #[error(
        "the KMS key `{0}` does not exist in this account; an operator creates keys with `undercroft kms create`"
    )]
    NoSuchKey(String),
    /// An operator has disabled the key.
    #[error("the KMS key `{0}` is disabled; an operator enables it with `undercroft kms enable`")]
    Disabled(KeyName),
    /// The bucket has reached its limit of keys.
    #[error("a bucket can use at most {KEYS_MAX} KMS keys; use one of these, or another bucket")]
    TooManyKeys,
    /// The keys from before thefts have filled the bucket's record.
    #[error(
        "this bucket keeps {NAMED_ENTRIES_MAX} present and former keys for its KMS keys, and can get no new one; its objects stay \
         readable. Use SSE-S3, or another bucket"
    )]
    TooManyGenerations,
    /// The bucket was deleted.
    #[error("the bucket does not exist")]
    NoSuchBucket,
    /// This machine lacks the keyring, or its newest keys.
    #[error(
        "this server lacks the cluster's keyring; try again, or ask an operator to read `undercroft status`"
    )]
    NoKeyring,
    /// The key service failed, for this reason.
    #[error("the key service cannot provide the bucket's key: {0}")]
    Service(String),
    /// A wrapped key does not verify, or its bucket key has no record.
    #[error("a stored key is damaged or missing; ask an operator to run `undercroft meta verify`")]
    Damaged,
    /// The metadata store failed.
    #[error(transparent)]
    Kv(#[from] KvError),
}

impl KeyError {
    /// Tells the caller what to do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::InvalidKeyId | Self::TooManyKeys | Self::TooManyGenerations => ErrorKind::Invalid,
            Self::NoSuchKey(_) | Self::NoSuchBucket => ErrorKind::NotFound,
            Self::Disabled(_) => ErrorKind::Denied,
            Self::NoKeyring | Self::Service(_) => ErrorKind::Unavailable,
            Self::Damaged => ErrorKind::Corrupt,
            Self::Kv(error) => error.kind(),
        }
    }
}

impl From<Contended> for KeyError {
    fn from(error: Contended) -> Self {
        Self::Kv(error.into())
    }
}

impl From<InvalidKey> for KeyError {
    fn from(error: InvalidKey) -> Self {
        Self::Kv(error.into())
    }
}
