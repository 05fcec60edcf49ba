//! The errors of both services.

use events::EventError;
use front::signature::{SignatureError, SignatureErrorClass};
use front::{AdmitError, BodyError};
use http::StatusCode;
use tenancy::Refusal;
use types::ErrorKind;

pub(crate) type ApiResult<T> = Result<T, ApiError>;

#[derive(Debug)]
pub(crate) struct ApiError {
    pub(crate) status: StatusCode,
    /// The code of the query protocol, which SDKs report for both.
    pub(crate) code: &'static str,
    pub(crate) message: String,
}

pub(crate) const NO_QUEUE: &str = "AWS.SimpleQueueService.NonExistentQueue";
/// A request in the query protocol has no `Action`.
pub(crate) const NO_OPERATION: &str = "UnknownOperationException";
const QUOTED_MAX_CHARS: usize = 256;

impl ApiError {
    pub(crate) fn new(code: &'static str, message: impl Into<String>) -> Self {
        Self { status: StatusCode::BAD_REQUEST, code, message: message.into() }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new("InvalidParameterValue", message)
    }

    /// AWS's form for a member with a wrong value. `value` may be the client's own text.
    pub(crate) fn invalid_member(name: &str, value: &str, reason: &str) -> Self {
        let value: String = value.chars().filter(is_quotable).take(QUOTED_MAX_CHARS).collect();
        Self::invalid(format!("Value {value} for parameter {name} is invalid. Reason: {reason}."))
    }

    pub(crate) fn missing(name: &str) -> Self {
        Self::new("MissingParameter", format!("The request must contain the parameter {name}."))
    }

    pub(crate) fn invalid_action(name: &str) -> Self {
        let message = format!("The action {} is not valid for this endpoint.", clip(name));
        Self::new("InvalidAction", message)
    }

    pub(crate) fn not_implemented(message: impl Into<String>) -> Self {
        Self::new("NotImplemented", message).with_status(StatusCode::NOT_IMPLEMENTED)
    }

    pub(crate) fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    fn throttled(error: &dyn std::fmt::Display) -> Self {
        Self::new("RequestThrottled", error.to_string()).with_status(StatusCode::FORBIDDEN)
    }

    fn of_kind(kind: ErrorKind, error: &dyn std::fmt::Display) -> Self {
        match kind {
            ErrorKind::Invalid | ErrorKind::Conflict | ErrorKind::NotFound => {
                Self::invalid(error.to_string())
            }
            ErrorKind::Denied => {
                Self::new("AccessDenied", error.to_string()).with_status(StatusCode::FORBIDDEN)
            }
            ErrorKind::Full => {
                let message = "The server's metadata is out of space, so nothing was changed.";
                Self::new("InsufficientStorage", message)
                    .with_status(StatusCode::INSUFFICIENT_STORAGE)
            }
            _ => {
                tracing::warn!(%error, "a request for a queue or a topic failed");
                let message = "The server cannot serve the request now. Try again.";
                Self::new("ServiceUnavailable", message)
                    .with_status(StatusCode::SERVICE_UNAVAILABLE)
            }
        }
    }

    /// The name of the error's shape in SQS's JSON protocol.
    pub(crate) fn shape(&self) -> &'static str {
        match self.code {
            NO_QUEUE => "QueueDoesNotExist",
            "QueueAlreadyExists" => "QueueNameExists",
            "InvalidParameterValue" => "InvalidParameterValueException",
            "MissingParameter" => "MissingRequiredParameterException",
            code => code.trim_start_matches("AWS.SimpleQueueService."),
        }
    }

    pub(crate) fn fault(&self) -> &'static str {
        if self.status.is_server_error() { "Receiver" } else { "Sender" }
    }
}

/// The client's own text, short enough for a message.
pub(crate) fn clip(text: &str) -> String {
    text.chars().filter(is_quotable).take(80).collect()
}

/// An error in XML cannot have the others.
fn is_quotable(letter: &char) -> bool {
    !letter.is_control() && !matches!(letter, '\u{fffe}' | '\u{ffff}')
}

impl From<EventError> for ApiError {
    fn from(error: EventError) -> Self {
        let message = error.to_string();
        match error {
            EventError::NoQueue(_) => Self::new(NO_QUEUE, "The specified queue does not exist."),
            EventError::NoTarget(_) => {
                Self::new("NotFound", message).with_status(StatusCode::NOT_FOUND)
            }
            EventError::Exists(_) => Self::new("QueueAlreadyExists", message),
            EventError::TooMany(..)
            | EventError::QueueFull { .. }
            | EventError::QueuesFull(_)
            | EventError::Quota(_) => Self::new("OverLimit", message),
            EventError::Policy(_) => Self::new("InvalidAttributeValue", message),
            EventError::NeedsFormat4(_) | EventError::NeedsFormat5(_) => {
                Self::new("AWS.SimpleQueueService.UnsupportedOperation", message)
            }
            _ => Self::of_kind(error.kind(), &error),
        }
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        Self::of_kind(refusal.kind(), &refusal)
    }
}

impl From<SignatureError> for ApiError {
    fn from(error: SignatureError) -> Self {
        let code = match error.class() {
            SignatureErrorClass::Missing => "MissingAuthenticationToken",
            SignatureErrorClass::UnknownClient => "InvalidClientTokenId",
            SignatureErrorClass::ExpiredToken => "ExpiredToken",
            SignatureErrorClass::Invalid => "SignatureDoesNotMatch",
            SignatureErrorClass::Incomplete => "IncompleteSignature",
            SignatureErrorClass::Throttled => return Self::throttled(&error),
            SignatureErrorClass::Unavailable => {
                return Self::of_kind(ErrorKind::Unavailable, &error);
            }
        };
        Self::new(code, error.to_string()).with_status(StatusCode::FORBIDDEN)
    }
}

impl From<AdmitError> for ApiError {
    fn from(error: AdmitError) -> Self {
        Self::throttled(&error)
    }
}

impl From<BodyError> for ApiError {
    fn from(error: BodyError) -> Self {
        match error {
            BodyError::Busy(_) | BodyError::OverRate(_) => Self::throttled(&error),
            _ => Self::invalid(error.to_string()),
        }
    }
}
