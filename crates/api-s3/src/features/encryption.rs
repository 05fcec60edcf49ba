//! Server-side encryption in headers.

use objects::{CustomerKey, EncryptionInfo, EncryptionRequest, SealError};

use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::reply::Reply;

/// The encryption that a write asks for.
pub(crate) fn requested(call: &Call) -> ApiResult<EncryptionRequest> {
    customer_key(call).map(|_| EncryptionRequest::default())
}

/// The client's key of the object or upload.
pub(crate) fn customer_key(call: &Call) -> ApiResult<Option<CustomerKey>> {
    match call.headers.keys().find(|name| name.as_str().contains("server-side-encryption")) {
        Some(name) => Err(ApiError::unbuilt(name.as_str())),
        None => Ok(None),
    }
}

/// The client's key of a copy's source.
pub(crate) fn source_key(call: &Call) -> ApiResult<Option<CustomerKey>> {
    customer_key(call)
}

pub(crate) fn describe(_reply: &mut Reply, _encryption: Option<&EncryptionInfo>) {}

pub(crate) fn error(error: SealError) -> ApiError {
    ApiError::with(Code::ServiceUnavailable, error.to_string())
}
