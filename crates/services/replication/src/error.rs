//! The errors of operators' requests. No message quotes a secret.

use bucket_rules::RuleFault;
use kv::{Contended, KvError};
use objects::Failure;
use s3_client::S3Error;
use types::ErrorKind;

/// A link was not added, found, changed or verified.
#[derive(Debug, thiserror::Error)]
pub enum ReplicationError {
    /// The request or the target needs a correction, which the text names.
    #[error("{0}")]
    Invalid(String),
    /// The bucket does not exist here.
    #[error("there is no bucket {0}")]
    NoBucket(String),
    /// The bucket has no target of this name.
    #[error("the bucket {0} has no target {1}: `undercroft replicate list` shows the targets")]
    NoTarget(String, String),
    /// The bucket has a target of this name.
    #[error("the bucket has a target {0}: choose another --name, or change it with --replace")]
    Exists(String),
    /// A tenant's rule asks for more than the operator allows.
    #[error("a rule exceeds the option `{option}` of the target {target}")]
    OverLimit {
        /// The target's name.
        target: String,
        /// The option of `replicate add`.
        option: String,
    },
    /// The key can be neither sealed nor opened.
    #[error(
        "this machine lacks the keyring, which encrypts the target's key: see `undercroft status`"
    )]
    NoKeyring,
    /// A request to the target has failed.
    #[error("cannot {0}: {1}")]
    Target(&'static str, S3Error),
    /// This site cannot read its own side now.
    #[error("{0}")]
    Unavailable(String),
    /// The rules would be invalid.
    #[error(transparent)]
    Rules(#[from] RuleFault),
    /// The engine has failed.
    #[error(transparent)]
    Engine(#[from] Failure),
}

impl ReplicationError {
    /// The caller's next step.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Invalid(_) | Self::Target(..) | Self::Rules(_) => ErrorKind::Invalid,
            Self::NoBucket(_) | Self::NoTarget(..) => ErrorKind::NotFound,
            Self::Exists(_) => ErrorKind::Conflict,
            Self::OverLimit { .. } => ErrorKind::Denied,
            Self::NoKeyring | Self::Unavailable(_) => ErrorKind::Unavailable,
            Self::Engine(failure) => failure.kind(),
        }
    }

    pub(crate) fn invalid(remedy: impl Into<String>) -> Self {
        Self::Invalid(remedy.into())
    }
}

impl From<KvError> for ReplicationError {
    fn from(error: KvError) -> Self {
        Self::Engine(error.into())
    }
}

impl From<Contended> for ReplicationError {
    fn from(error: Contended) -> Self {
        Self::Engine(error.into())
    }
}
