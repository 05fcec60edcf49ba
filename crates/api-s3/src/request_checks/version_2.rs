//! Presigned URLs of Signature Version 2, which many clients still make for servers that are not AWS's.
//!
//! Little of a request is signed there, so such a URL is taken only where nothing else decides what is done: for objects,
//! and for HeadBucket. A URL that lists a bucket is refused: its holder could remove the prefix.

use front::signature::Claim;
use front::signature::version_2::{SIGNED_PARAMETERS, Signed};
use http::HeaderMap;
use http::request::Parts;

use crate::address::Target;
use crate::error::{ApiError, ApiResult, Code};
use crate::ops::Operation;
use crate::parameters;
use crate::query::Query;

/// The text that the claim must have signed. `headers` includes those that the query carries.
pub(super) fn signed_text(
    claim: &Claim,
    parts: &Parts,
    query: &Query,
    headers: &HeaderMap,
    host_bucket: Option<&str>,
) -> ApiResult<String> {
    let query: Vec<(&str, &str)> = query.iter().collect();
    let signed = Signed {
        method: parts.method.as_str(),
        host_bucket,
        path: parts.uri.path(),
        query: &query,
        headers,
        expires: claim.date(),
    };
    signed.text().ok_or_else(|| Code::SignatureDoesNotMatch.into())
}

/// `text`, and what else a client may have signed for the same request. For HeadBucket, boto3 sends `/bucket` and signs `/bucket/`, while
/// AWS's SDK 2 for JavaScript signs the path that it sends.
pub(super) fn spellings(text: &str, operation: Operation) -> Vec<String> {
    let mut texts = vec![text.to_owned()];
    if operation == Operation::HeadBucket && !text.ends_with('/') {
        texts.push(format!("{text}/"));
    }
    texts
}

/// Refuses a request in which a parameter outside the signature decides what happens.
pub(super) fn check_parameters(
    target: &Target,
    operation: Operation,
    query: &Query,
) -> ApiResult<()> {
    let is_unsigned = |name: &&str| !SIGNED_PARAMETERS.contains(name) && query.has(name);
    let is_whole = matches!(target, Target::Object(..)) || operation == Operation::HeadBucket;
    if is_whole && !parameters::of(operation).iter().any(is_unsigned) {
        return Ok(());
    }
    let message = format!(
        "Signature Version 2 does not cover all that decides what {} does. Presign it with AWS4-HMAC-SHA256 \
         (signature_version s3v4).",
        operation.name()
    );
    Err(ApiError::with(Code::InvalidRequest, message))
}
