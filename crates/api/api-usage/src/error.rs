//! Errors as the client gets them.

use std::fmt::Display;

use costs::BillError;
use front::signature::{SignatureError, SignatureErrorClass};
use front::{AdmitError, Busy};
use http::StatusCode;
use types::ErrorKind;

#[derive(Debug)]
pub(crate) struct ApiError {
    pub(crate) status: StatusCode,
    pub(crate) code: &'static str,
    pub(crate) message: String,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, code: &'static str, message: impl Display) -> Self {
        Self { status, code, message: message.to_string() }
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "ValidationError", message)
    }

    /// The details of the server's own failures go to the log, because they may name records and hosts.
    pub(crate) fn of_kind(kind: ErrorKind, error: &dyn Display) -> Self {
        let (status, code) = match kind {
            ErrorKind::Invalid => return Self::invalid(error),
            ErrorKind::NotFound => return Self::new(StatusCode::NOT_FOUND, "NotFound", error),
            ErrorKind::Denied => {
                let message = "this key lacks the permission ce:GetCostAndUsage";
                return Self::new(StatusCode::FORBIDDEN, "AccessDenied", message);
            }
            _ if kind.is_retryable() => (StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable"),
            _ => (StatusCode::INTERNAL_SERVER_ERROR, "ServiceFailure"),
        };
        tracing::warn!(%error, "a tenant's request for usage or costs failed");
        Self::new(status, code, "the figures cannot be read; the server's log says why")
    }
}

impl From<SignatureError> for ApiError {
    fn from(error: SignatureError) -> Self {
        let (status, code) = match error.class() {
            SignatureErrorClass::Missing => (StatusCode::FORBIDDEN, "MissingAuthenticationToken"),
            SignatureErrorClass::UnknownClient => (StatusCode::FORBIDDEN, "InvalidClientTokenId"),
            SignatureErrorClass::ExpiredToken => (StatusCode::FORBIDDEN, "ExpiredToken"),
            SignatureErrorClass::Invalid => (StatusCode::FORBIDDEN, "SignatureDoesNotMatch"),
            SignatureErrorClass::Incomplete => (StatusCode::BAD_REQUEST, "IncompleteSignature"),
            SignatureErrorClass::Throttled => (StatusCode::TOO_MANY_REQUESTS, "Throttling"),
            SignatureErrorClass::Unavailable => {
                (StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable")
            }
        };
        Self::new(status, code, error)
    }
}

impl From<BillError> for ApiError {
    fn from(error: BillError) -> Self {
        Self::of_kind(error.kind(), &error)
    }
}

impl From<Busy> for ApiError {
    fn from(busy: Busy) -> Self {
        AdmitError::from(busy).into()
    }
}

impl From<AdmitError> for ApiError {
    fn from(error: AdmitError) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "SlowDown", error)
    }
}
