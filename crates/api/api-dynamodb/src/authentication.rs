//! Translates the errors of `front::signature` into the codes of DynamoDB.

use front::signature::{SignatureError, SignatureErrorClass};

use crate::error::{ApiError, Code};

impl From<SignatureError> for ApiError {
    fn from(error: SignatureError) -> Self {
        let code = match error.class() {
            SignatureErrorClass::Missing => Code::MissingToken,
            SignatureErrorClass::UnknownClient => Code::UnknownClient,
            SignatureErrorClass::ExpiredToken => Code::ExpiredToken,
            SignatureErrorClass::Unavailable => Code::Unavailable,
            SignatureErrorClass::Throttled => Code::Throttling,
            SignatureErrorClass::Invalid => Code::InvalidSignature,
            SignatureErrorClass::Incomplete => Code::IncompleteSignature,
        };
        Self::new(code, error)
    }
}
