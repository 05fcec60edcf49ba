//! Tags in headers.

use objects::Tags;

use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::reply::Reply;

/// `x-amz-tagging` of a put or an upload.
pub(crate) async fn of_write(call: &Call) -> ApiResult<Option<Tags>> {
    match call.headers.get("x-amz-tagging") {
        Some(value) if !value.is_empty() => Err(ApiError::unbuilt("x-amz-tagging")),
        _ => Ok(None),
    }
}

/// The tags of a copy; `None` keeps those of the source.
pub(crate) async fn of_copy(call: &Call) -> ApiResult<Option<Tags>> {
    of_write(call).await
}

pub(crate) fn describe(_reply: &mut Reply, _count: usize) {}
