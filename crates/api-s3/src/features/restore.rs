//! `x-amz-restore`, and the refusals of archived objects.

use objects::{ArchiveError, Restore};

use crate::error::{ApiError, Code};
use crate::reply::Reply;

pub(crate) fn describe(_reply: &mut Reply, _restore: Option<&Restore>) {}

pub(crate) fn error(error: ArchiveError) -> ApiError {
    ApiError::with(Code::InvalidObjectState, error.to_string())
}
