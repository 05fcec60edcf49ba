//! Recognises and routes requests of the S3 Control API, which shares the listener and the signing name with S3.
//!
//! Its clients send `x-amz-account-id`, and S3's clients never do. That header tells `/v20180820/…` from an object in a bucket of that
//! name. The host is ignored, because clients put the account in front of it. Not here: the operations (`ops/{resource_tags,public_access_block}.rs`).

use http::Method;
use http::request::Parts;

use crate::address::{Target, clip, parse_bucket};
use crate::error::{ApiError, ApiResult, Code};
use crate::ops::Operation;

/// The header that names the resource's owner.
pub(crate) const ACCOUNT_HEADER: &str = "x-amz-account-id";

const PATH_PREFIX: &str = "/v20180820/";

/// Whether a request is for S3 Control.
pub(crate) fn is_request(parts: &Parts) -> bool {
    // Its CreateBucket names an outpost instead of an account, and must not be taken for a PutObject.
    parts.uri.path().starts_with(PATH_PREFIX)
        && [ACCOUNT_HEADER, "x-amz-outpost-id"].iter().any(|name| parts.headers.contains_key(*name))
}

/// The target and the operation of a request for S3 Control; `None` for a request for S3.
pub(crate) fn route(parts: &Parts) -> ApiResult<Option<(Target, Operation)>> {
    if !is_request(parts) {
        return Ok(None);
    }
    let path = types::percent::decode(parts.uri.path()).ok_or(Code::InvalidUri)?;
    if path.strip_prefix(PATH_PREFIX) == Some("configuration/publicAccessBlock") {
        let operation = match parts.method {
            Method::GET => Operation::GetAccountPublicAccessBlock,
            Method::PUT => Operation::PutAccountPublicAccessBlock,
            Method::DELETE => Operation::DeleteAccountPublicAccessBlock,
            _ => return Err(Code::MethodNotAllowed.into()),
        };
        return Ok(Some((Target::Service, operation)));
    }
    let arn = path.strip_prefix(PATH_PREFIX).and_then(|rest| rest.strip_prefix("tags/"));
    let arn = arn.ok_or_else(|| ApiError::unbuilt(&format!("S3 Control's {}", clip(&path))))?;
    let operation = match parts.method {
        Method::GET => Operation::ListTagsForResource,
        Method::POST => Operation::TagResource,
        Method::DELETE => Operation::UntagResource,
        _ => return Err(Code::MethodNotAllowed.into()),
    };
    Ok(Some((bucket_of(arn)?, operation)))
}

fn bucket_of(arn: &str) -> ApiResult<Target> {
    match arn.splitn(6, ':').collect::<Vec<_>>().as_slice() {
        ["arn", _partition, "s3", "", "", bucket] => parse_bucket(bucket).map(Target::Bucket),
        _ => Err(ApiError::with(
            Code::InvalidUri,
            format!("{} is not the ARN of a bucket. Use arn:aws:s3:::BUCKET.", clip(arn)),
        )),
    }
}
