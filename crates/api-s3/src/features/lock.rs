//! Object lock in headers.

use objects::{LockError, ObjectLock};

use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::reply::Reply;

/// The lock that a write asks for.
pub(crate) async fn requested(call: &Call) -> ApiResult<ObjectLock> {
    match call.headers.keys().find(|name| name.as_str().starts_with("x-amz-object-lock-")) {
        Some(name) => Err(ApiError::unbuilt(name.as_str())),
        None => Ok(ObjectLock::default()),
    }
}

pub(crate) fn describe(_reply: &mut Reply, _lock: &ObjectLock) {}

pub(crate) fn error(error: LockError) -> ApiError {
    ApiError::with(Code::AccessDenied, error.to_string())
}
