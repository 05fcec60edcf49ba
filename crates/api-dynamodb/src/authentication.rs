//! Translates the errors of `front::signature` into the codes of DynamoDB.

use front::signature::{Malformed, SignatureError};

use crate::error::{ApiError, Code};

impl From<SignatureError> for ApiError {
    fn from(error: SignatureError) -> Self {
        let code = match &error {
            SignatureError::Missing => Code::MissingToken,
            SignatureError::SessionToken | SignatureError::UnknownKey => Code::UnknownClient,
            SignatureError::ExpiredToken => Code::ExpiredToken,
            SignatureError::Throttled => Code::Throttling,
            SignatureError::Malformed(
                Malformed::Service(_) | Malformed::Terminator | Malformed::ScopeDate,
            )
            | SignatureError::Stale(_)
            | SignatureError::Premature(_)
            | SignatureError::Expired { .. }
            | SignatureError::Mismatch => Code::InvalidSignature,
            SignatureError::Ambiguous
            | SignatureError::UnsupportedScheme(_)
            | SignatureError::InvalidHeader(_)
            | SignatureError::Malformed(_)
            | SignatureError::UnsignedHeaders(_) => Code::IncompleteSignature,
        };
        Self::new(code, error)
    }
}
