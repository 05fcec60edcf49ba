//! The face's error form, and the mapping of the engine's errors to it.

use front::BodyError;
use http::request::Parts;
use http::{Method, StatusCode};
use serde_json::json;
use tables::{CreateError, DeleteError, Failure, ReadError, WriteError};

use crate::reply::{Response, reply_json};

/// Why a request failed.
#[derive(Debug)]
pub(crate) struct Problem {
    status: StatusCode,
    pub(crate) error: &'static str,
    pub(crate) message: String,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, error: &'static str, message: String) -> Self {
        Self { status, error, message }
    }

    pub(crate) fn invalid(message: &str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid", message.to_owned())
    }

    pub(crate) fn denied(message: &str) -> Self {
        Self::new(StatusCode::FORBIDDEN, "denied", message.to_owned())
    }

    pub(crate) fn unauthorized(message: &str) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "unauthorized", message.to_owned())
    }

    /// A precondition failed.
    pub(crate) fn changed() -> Self {
        let message =
            "what is there is not what If-Match or If-None-Match expect: nothing was written";
        Self::new(StatusCode::PRECONDITION_FAILED, "changed", message.to_owned())
    }

    pub(crate) fn contended() -> Self {
        Failure::Contended.into()
    }

    pub(crate) fn reply(self) -> Response {
        reply_json(self.status, &json!({ "error": self.error, "message": self.message }))
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        let (status, error) = match failure {
            Failure::Throttled(_) => (StatusCode::TOO_MANY_REQUESTS, "throttled"),
            Failure::Quota(_) => (StatusCode::FORBIDDEN, "quota_exceeded"),
            _ => front::code_of(failure.kind()),
        };
        let message = match failure {
            Failure::NoTable => "there is no such table".to_owned(),
            other => other.to_string(),
        };
        Self::new(status, error, message)
    }
}

impl From<BodyError> for Problem {
    fn from(error: BodyError) -> Self {
        let (status, code) = error.code();
        Self::new(status, code, error.to_string())
    }
}

impl From<CreateError> for Problem {
    fn from(error: CreateError) -> Self {
        match error {
            CreateError::Definition(_) => Self::invalid(&error.to_string()),
            CreateError::Exists(_) => {
                Self::new(StatusCode::CONFLICT, "conflict", error.to_string())
            }
            CreateError::Failure(failure) => failure.into(),
        }
    }
}

impl From<DeleteError> for Problem {
    fn from(error: DeleteError) -> Self {
        match error {
            DeleteError::Protected | DeleteError::InUse | DeleteError::NeedsBackup => {
                Self::new(StatusCode::CONFLICT, "conflict", error.to_string())
            }
            DeleteError::Failure(failure) => failure.into(),
        }
    }
}

impl From<ReadError> for Problem {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Failure(failure) => failure.into(),
            other => Self::invalid(&other.to_string()),
        }
    }
}

impl From<WriteError> for Problem {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Failure(failure) => failure.into(),
            WriteError::Condition(_) => Self::changed(),
            WriteError::TooLarge => {
                let message = "the document is larger than 400 KB".to_owned();
                Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
            }
            other => Self::invalid(&other.to_string()),
        }
    }
}

pub(crate) fn unknown(head: &Parts) -> Problem {
    let message = format!("there is no {} {}; see GET /", head.method, head.uri.path());
    Problem::new(StatusCode::NOT_FOUND, "not_found", message)
}

pub(crate) fn wrong_method(method: &Method) -> Problem {
    let message = format!("{method} is not taken here; see GET /");
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", message)
}
