//! The failure of a read or of a step, whichever engine or face it came from.

use std::fmt::Display;

use control::Refusal;
use objects::{CreateBucketError, SharingError};
use tenancy::identity::StorePolicyError;
use types::ErrorKind;

pub(crate) type StepResult<T> = Result<T, StepFailure>;

#[derive(Debug)]
pub(crate) struct StepFailure {
    pub(crate) kind: ErrorKind,
    /// The error code of a face; empty for an engine.
    pub(crate) code: String,
    pub(crate) message: String,
}

impl StepFailure {
    pub(crate) fn new(kind: ErrorKind, message: impl Display) -> Self {
        let message = message.to_string().trim_end_matches('.').to_owned();
        Self { kind, code: String::new(), message }
    }

    /// A reply of this program that it cannot read.
    pub(crate) fn internal(cause: impl Display) -> Self {
        Self::new(ErrorKind::Internal, cause)
    }

    pub(crate) fn into_refusal(self) -> Refusal {
        Refusal { kind: self.kind, message: self.message }
    }
}

/// Turns the failure with one of these codes into `None`.
pub(crate) fn unless_code<T>(result: StepResult<T>, codes: &[&str]) -> StepResult<Option<T>> {
    match result {
        Err(failure) if codes.contains(&failure.code.as_str()) => Ok(None),
        other => other.map(Some),
    }
}

macro_rules! from_errors {
    ($($error:ty),*) => {$(
        impl From<$error> for StepFailure {
            fn from(error: $error) -> Self {
                Self::new(error.kind(), error)
            }
        }
    )*};
}

from_errors!(
    bucket_keys::KeyError,
    events::EventError,
    iam::IamError,
    kv::KvError,
    objects::Failure,
    quotas::LimitsError,
    tables::Failure,
    tenancy::Refusal,
    tenancy::account::TenantError
);

// The plan has ruled the other errors of these three out, so they come from a concurrent change.

impl From<StorePolicyError> for StepFailure {
    fn from(error: StorePolicyError) -> Self {
        match error {
            StorePolicyError::Kv(error) => error.into(),
            StorePolicyError::Invalid(error) => Self::new(ErrorKind::Conflict, error),
        }
    }
}

impl From<SharingError> for StepFailure {
    fn from(error: SharingError) -> Self {
        match error {
            SharingError::Failure(failure) => failure.into(),
            other => Self::new(ErrorKind::Conflict, other),
        }
    }
}

impl From<CreateBucketError> for StepFailure {
    fn from(error: CreateBucketError) -> Self {
        match error {
            CreateBucketError::Failure(failure) => failure.into(),
            other => Self::new(ErrorKind::Conflict, other),
        }
    }
}

impl From<kv::Contended> for StepFailure {
    fn from(_: kv::Contended) -> Self {
        Self::new(ErrorKind::Unavailable, "other machines keep changing the same record")
    }
}
