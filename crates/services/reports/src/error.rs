//! The errors of reports. No message quotes a URL, a password or a token.

use kv::{Contended, KvError};
use objects::PutError;
use outbound::webhook::WebhookError;
use outbound::{MalformedTarget, OutboundError};
use tenancy::Refusal;
use types::{AccountId, BucketName, ErrorKind};
use usage::UsageError;

/// A report was not added, found or removed.
#[derive(Debug, thiserror::Error)]
pub enum ReportError {
    /// The request is wrong in itself.
    #[error("{0}")]
    Invalid(&'static str),
    /// No report has the name.
    #[error("there is no report {0}: `undercroft report list` shows the names")]
    Unknown(String),
    /// A report has the name.
    #[error("the report {0} exists: choose another name, or give it this sink with --replace")]
    Exists(String),
    /// The cluster has the most reports that it may have.
    #[error("the cluster has {0} reports, which is the limit: remove one first")]
    TooMany(usize),
    /// The cluster uses an older format.
    #[error("reports need format 3: upgrade all machines, then run `undercroft upgrade finalize`")]
    NotFinalized,
    /// The sink is malformed or failed its test.
    #[error("the report was not saved: {0}")]
    Sink(SinkError),
    /// The usage cannot be read.
    #[error(transparent)]
    Usage(#[from] UsageError),
    /// The store failed.
    #[error(transparent)]
    Kv(#[from] KvError),
}

impl ReportError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Kv(error) | Self::Sink(SinkError::Kv(error)) => error.kind(),
            Self::Sink(SinkError::NoKeyring) => ErrorKind::Unavailable,
            Self::Invalid(_) | Self::Sink(_) => ErrorKind::Invalid,
            Self::Usage(error) => error.kind(),
            Self::Unknown(_) => ErrorKind::NotFound,
            Self::Exists(_) | Self::TooMany(_) | Self::NotFinalized => ErrorKind::Conflict,
        }
    }
}

impl From<SinkError> for ReportError {
    fn from(error: SinkError) -> Self {
        Self::Sink(error)
    }
}

impl From<Contended> for ReportError {
    fn from(error: Contended) -> Self {
        Self::Kv(error.into())
    }
}

/// Rows did not reach a sink.
#[derive(Debug, thiserror::Error)]
pub enum SinkError {
    /// The sink or its options need a correction, which the text names.
    #[error("{0}")]
    Unusable(&'static str),
    /// The address is malformed.
    #[error("the sink's address is malformed: {0}")]
    Address(#[from] MalformedTarget),
    /// The secret can be neither sealed nor opened.
    #[error(
        "this machine lacks the keyring, which encrypts the sink's secrets: see `undercroft status`"
    )]
    NoKeyring,
    /// The bucket is missing when the report is added.
    #[error("the bucket {0} does not exist: create it first")]
    NoBucket(BucketName),
    /// The bucket's owner is not the tenant that the operator named.
    #[error(
        "the bucket {0} belongs to tenant {1}, which could then read the figures of all tenants: confirm that with \
         --tenant {1}"
    )]
    OtherOwner(BucketName, AccountId),
    /// The bucket is gone; a later one may have its name.
    #[error("the bucket {0} was deleted: name a bucket with `undercroft report add --replace`")]
    BucketDeleted(BucketName),
    /// The gate refused the write.
    #[error("the bucket's owner cannot write to it: {0}; check the bucket's policy")]
    Gate(Refusal),
    /// The engine refused the write.
    #[error("the bucket did not take a file: {0}")]
    Put(#[from] PutError),
    /// The guard refused the server, or the connection failed.
    #[error(transparent)]
    Outbound(#[from] OutboundError),
    /// The webhook did not take a page.
    #[error(transparent)]
    Webhook(WebhookError),
    /// The database's own message.
    #[error("PostgreSQL: {0}")]
    Postgres(String),
    /// The deadline passed.
    #[error("the sink did not answer within {0} s")]
    TimedOut(u64),
    /// The rows have no form in the sink's format.
    #[error("the rows cannot be encoded: {0}")]
    Encoding(#[from] parquet::errors::ParquetError),
    /// The usage cannot be read.
    #[error(transparent)]
    Usage(#[from] UsageError),
    /// The store failed.
    #[error(transparent)]
    Kv(#[from] KvError),
}
