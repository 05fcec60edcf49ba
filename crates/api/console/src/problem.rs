//! The one error of handlers: a status, a sentence for the user, and the field at fault.

use std::borrow::Cow;
use std::fmt::Display;

use front::{AdmitError, BodyError, Busy};
use http::StatusCode;
use serde::Serialize;
use types::ErrorKind;

/// The reason for which a page or a form failed.
#[derive(Debug, Serialize)]
pub(crate) struct Problem {
    #[serde(skip)]
    pub(crate) status: StatusCode,
    /// The code of the face that refused, such as `NoSuchKey`, or else the console's own.
    pub(crate) code: Cow<'static, str>,
    pub(crate) message: String,
    pub(crate) field: Option<String>,
}

impl Problem {
    pub(crate) fn new(
        status: StatusCode,
        code: impl Into<Cow<'static, str>>,
        message: impl Into<String>,
    ) -> Self {
        Self { status, code: code.into(), message: message.into(), field: None }
    }

    pub(crate) fn of_kind(kind: ErrorKind, message: impl Display) -> Self {
        let (status, code) = match kind {
            ErrorKind::Invalid => (StatusCode::BAD_REQUEST, "Invalid"),
            ErrorKind::NotFound => (StatusCode::NOT_FOUND, "NotFound"),
            ErrorKind::Conflict => (StatusCode::CONFLICT, "Conflict"),
            ErrorKind::Denied => (StatusCode::FORBIDDEN, "AccessDenied"),
            ErrorKind::Unavailable | ErrorKind::Unknown => {
                (StatusCode::SERVICE_UNAVAILABLE, "Unavailable")
            }
            ErrorKind::Full => (StatusCode::INSUFFICIENT_STORAGE, "Full"),
            ErrorKind::NotImplemented => (StatusCode::NOT_IMPLEMENTED, "NotImplemented"),
            ErrorKind::Corrupt | ErrorKind::Internal => {
                (StatusCode::INTERNAL_SERVER_ERROR, "InternalError")
            }
        };
        Self::new(status, code, message.to_string())
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::of_kind(ErrorKind::Invalid, message)
    }

    pub(crate) fn not_found(message: impl Display) -> Self {
        Self::of_kind(ErrorKind::NotFound, message)
    }

    pub(crate) fn denied(message: impl Display) -> Self {
        Self::of_kind(ErrorKind::Denied, message)
    }

    /// A fault of the console. Only the log gets the cause.
    pub(crate) fn internal(cause: impl Display) -> Self {
        tracing::error!("a page of the console failed: {cause:#}");
        Self::of_kind(ErrorKind::Internal, "The console failed. The server's log has the cause.")
    }

    pub(crate) fn signed_out() -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "SignedOut", "Your login has ended. Sign in again.")
    }

    /// Blames a field of the form, unless the cause is a missing permission or the server.
    #[must_use]
    pub(crate) fn at(mut self, field: &str) -> Self {
        if self.status.is_client_error() && !self.is_denied() {
            self.field.get_or_insert_with(|| field.to_owned());
        }
        self
    }

    pub(crate) fn is_denied(&self) -> bool {
        self.status == StatusCode::FORBIDDEN
    }
}

/// Lets a page leave out the parts that its user may not see.
pub(crate) trait UnlessDenied<T> {
    fn unless_denied(self) -> Result<Option<T>, Problem>;
}

impl<T, E: Into<Problem>> UnlessDenied<T> for Result<T, E> {
    fn unless_denied(self) -> Result<Option<T>, Problem> {
        match self.map_err(Into::into) {
            Err(problem) if problem.is_denied() => Ok(None),
            other => other.map(Some),
        }
    }
}

impl From<Busy> for Problem {
    fn from(_: Busy) -> Self {
        Self::of_kind(ErrorKind::Unavailable, "The server is busy. Try again in a moment.")
    }
}

impl From<AdmitError> for Problem {
    fn from(error: AdmitError) -> Self {
        BodyError::from(error).into()
    }
}

impl From<BodyError> for Problem {
    fn from(error: BodyError) -> Self {
        match error {
            BodyError::Busy(_) | BodyError::OverRate(_) => Busy.into(),
            BodyError::TooLong | BodyError::Broken | BodyError::Late | BodyError::Gzip => {
                Self::invalid(format!("Nothing was changed: {error}."))
            }
        }
    }
}

impl From<control::Refusal> for Problem {
    fn from(refusal: control::Refusal) -> Self {
        Self::of_kind(refusal.kind, refusal)
    }
}

impl From<iam::IamError> for Problem {
    fn from(error: iam::IamError) -> Self {
        Self::of_kind(error.kind(), error)
    }
}
