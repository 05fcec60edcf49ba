//! The requests that need a signature whatever a policy allows, as on AWS. Their refusal costs no look-up.

use crate::error::{ApiError, ApiResult, Code};
use crate::ops::Operation;
use crate::query::Query;

/// Refuses an unsigned request for such an operation. `is_control` says that it is for S3 Control.
pub(super) fn check(operation: Operation, query: &Query, is_control: bool) -> ApiResult<()> {
    let denied = |message: &'static str| Err(ApiError::with(Code::AccessDenied, message));
    match operation {
        _ if is_control => Err(Code::AccessDenied.into()),
        Operation::ListBuckets | Operation::CreateBucket => Err(Code::AccessDenied.into()),
        Operation::CopyObject | Operation::UploadPartCopy => {
            denied("Anonymous users cannot copy objects. Please authenticate.")
        }
        Operation::CreateMultipartUpload => {
            denied("Anonymous users cannot initiate multipart uploads. Please authenticate.")
        }
        // A link could otherwise make a browser run any public object as a page.
        Operation::GetObject | Operation::HeadObject
            if query.iter().any(|(name, _)| name.starts_with("response-")) =>
        {
            Err(ApiError::with(
                Code::InvalidRequest,
                "Request specific response headers cannot be used for anonymous GET requests.",
            ))
        }
        _ => Ok(()),
    }
}
