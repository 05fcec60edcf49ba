//! The error codes of IAM and STS, and the code for each error of the crates below.

use std::fmt::Display;

use front::signature::{SignatureError, SignatureErrorClass};
use front::{AdmitError, BodyError, Busy};
use http::StatusCode;
use iam::IamError;
use tenancy::Refusal;
use types::ErrorKind;

pub(crate) type ApiResult<T> = Result<T, ApiError>;

/// An error quotes at most this many characters, whatever the request held.
const MESSAGE_MAX_CHARS: usize = 2048;

macro_rules! codes {
    ($($code:ident: $status:ident;)*) => {
        /// AWS's name of an error.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(clippy::enum_variant_names, reason = "the names are AWS's")]
        pub(crate) enum Code {
            $($code,)*
        }

        impl Code {
            pub(crate) fn name(self) -> &'static str {
                match self { $(Self::$code => stringify!($code),)* }
            }

            pub(crate) fn status(self) -> StatusCode {
                match self { $(Self::$code => StatusCode::$status,)* }
            }
        }
    };
}

codes! {
    AccessDenied: FORBIDDEN;
    DeleteConflict: CONFLICT;
    EntityAlreadyExists: CONFLICT;
    ExpiredToken: FORBIDDEN;
    ExpiredTokenException: BAD_REQUEST;
    IDPCommunicationError: BAD_REQUEST;
    IncompleteSignature: BAD_REQUEST;
    InvalidAction: BAD_REQUEST;
    InvalidClientTokenId: FORBIDDEN;
    InvalidIdentityToken: BAD_REQUEST;
    InvalidInput: BAD_REQUEST;
    LimitExceeded: CONFLICT;
    MalformedPolicyDocument: BAD_REQUEST;
    MalformedQueryString: BAD_REQUEST;
    MissingAction: BAD_REQUEST;
    MissingAuthenticationToken: FORBIDDEN;
    NoSuchEntity: NOT_FOUND;
    NotImplemented: NOT_IMPLEMENTED;
    PackedPolicyTooLarge: BAD_REQUEST;
    PasswordPolicyViolation: BAD_REQUEST;
    RequestEntityTooLarge: PAYLOAD_TOO_LARGE;
    ServiceFailure: INTERNAL_SERVER_ERROR;
    ServiceUnavailable: SERVICE_UNAVAILABLE;
    SignatureDoesNotMatch: FORBIDDEN;
    Throttling: BAD_REQUEST;
    ValidationError: BAD_REQUEST;
}

/// An error as the client gets it.
#[derive(Debug)]
pub(crate) struct ApiError {
    pub(crate) code: Code,
    pub(crate) message: String,
}

impl ApiError {
    pub(crate) fn new(code: Code, message: impl Display) -> Self {
        Self::of_text(code, &message.to_string())
    }

    fn of_text(code: Code, message: &str) -> Self {
        Self { code, message: message.chars().take(MESSAGE_MAX_CHARS).collect() }
    }

    pub(crate) fn unsigned() -> Self {
        SignatureError::Missing.into()
    }

    /// A failure of the metadata store. Its details go to the log, because they may name records and hosts.
    pub(crate) fn of_store(kind: ErrorKind, error: &dyn Display) -> Self {
        tracing::warn!(%error, "a request to IAM or STS failed in the metadata store");
        match kind {
            ErrorKind::Unavailable | ErrorKind::Unknown => {
                Self::new(Code::ServiceUnavailable, "The metadata store is unavailable: try again.")
            }
            ErrorKind::Full => Self::new(Code::ServiceFailure, "The metadata store is full."),
            _ => Self::new(Code::ServiceFailure, "The request failed; the server's log says why."),
        }
    }
}

impl From<IamError> for ApiError {
    fn from(error: IamError) -> Self {
        let code = match &error {
            IamError::Denied(_) | IamError::WrongPassword => Code::AccessDenied,
            IamError::SessionRefused => Code::InvalidClientTokenId,
            IamError::NoSuchEntity(_) => Code::NoSuchEntity,
            IamError::AlreadyExists(_) => Code::EntityAlreadyExists,
            IamError::DeleteConflict(_) => Code::DeleteConflict,
            IamError::LimitExceeded(_) => Code::LimitExceeded,
            IamError::Validation(_) => Code::ValidationError,
            IamError::InvalidInput(_) => Code::InvalidInput,
            IamError::MalformedPolicy(_) => Code::MalformedPolicyDocument,
            IamError::PasswordPolicy(_) => Code::PasswordPolicyViolation,
            IamError::NeedsFormat2 | IamError::NeedsFormat3 => Code::NotImplemented,
            IamError::Unavailable(_) => Code::ServiceUnavailable,
            IamError::Kv(error) => return Self::of_store(error.kind(), error),
        };
        Self::new(code, error)
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NotPrimary(refusal) => IamError::from(refusal).into(),
            Refusal::Kv(error) => Self::of_store(error.kind(), &error),
            Refusal::AccessDenied | Refusal::NoSuchBucket => {
                Self::new(Code::AccessDenied, "Access denied")
            }
        }
    }
}

impl From<SignatureError> for ApiError {
    fn from(error: SignatureError) -> Self {
        let code = match error.class() {
            SignatureErrorClass::Missing => Code::MissingAuthenticationToken,
            SignatureErrorClass::UnknownClient => Code::InvalidClientTokenId,
            SignatureErrorClass::ExpiredToken => Code::ExpiredToken,
            SignatureErrorClass::Unavailable => Code::ServiceUnavailable,
            SignatureErrorClass::Throttled => Code::Throttling,
            SignatureErrorClass::Invalid => Code::SignatureDoesNotMatch,
            SignatureErrorClass::Incomplete => Code::IncompleteSignature,
        };
        Self::new(code, error)
    }
}

impl From<BodyError> for ApiError {
    fn from(error: BodyError) -> Self {
        let code = match error {
            BodyError::TooLong => Code::RequestEntityTooLarge,
            BodyError::Broken | BodyError::Gzip => Code::MalformedQueryString,
            BodyError::Late | BodyError::Busy(_) => Code::ServiceUnavailable,
            BodyError::OverRate(_) => Code::Throttling,
        };
        Self::new(code, error)
    }
}

impl From<AdmitError> for ApiError {
    fn from(error: AdmitError) -> Self {
        BodyError::from(error).into()
    }
}

impl From<Busy> for ApiError {
    fn from(busy: Busy) -> Self {
        BodyError::Busy(busy).into()
    }
}
