//! The HTTP status and the `error` word of a failure, for the faces whose errors are `{"error": …, "message": …}`.

use http::StatusCode;
use types::ErrorKind;

use crate::bodies::BodyError;

/// The status and the word for an error of this kind.
pub fn code_of(kind: ErrorKind) -> (StatusCode, &'static str) {
    match kind {
        ErrorKind::Invalid => (StatusCode::BAD_REQUEST, "invalid"),
        ErrorKind::NotFound => (StatusCode::NOT_FOUND, "not_found"),
        ErrorKind::Conflict => (StatusCode::CONFLICT, "conflict"),
        ErrorKind::Denied => (StatusCode::FORBIDDEN, "denied"),
        ErrorKind::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        ErrorKind::Full => (StatusCode::INSUFFICIENT_STORAGE, "full"),
        ErrorKind::Unknown => (StatusCode::SERVICE_UNAVAILABLE, "unknown"),
        ErrorKind::NotImplemented => (StatusCode::NOT_IMPLEMENTED, "not_implemented"),
        ErrorKind::Corrupt | ErrorKind::Internal => (StatusCode::INTERNAL_SERVER_ERROR, "internal"),
    }
}

impl BodyError {
    /// The status and the word for a body that was not received.
    pub fn code(self) -> (StatusCode, &'static str) {
        match self {
            Self::TooLong => (StatusCode::PAYLOAD_TOO_LARGE, "too_large"),
            Self::Broken | Self::Gzip => code_of(ErrorKind::Invalid),
            Self::Late => (StatusCode::REQUEST_TIMEOUT, "late"),
            Self::Busy(_) => code_of(ErrorKind::Unavailable),
            Self::OverRate(_) => (StatusCode::TOO_MANY_REQUESTS, "throttled"),
        }
    }
}
