//! Signature Version 2: the text that it signs, and the limits on its presigned URLs, which many clients still make for servers that are not AWS's.
//!
//! Little of a request is signed there, so such a URL is taken only where nothing else decides what is done: for objects,
//! and for HeadBucket. A URL that lists a bucket is refused: its holder could remove the prefix.

use front::signature::version_2::{SIGNED_PARAMETERS, Signed};
use front::signature::{Claim, Means};
use http::HeaderMap;
use http::request::Parts;

use super::Policy;
use crate::address::Target;
use crate::error::{ApiError, ApiResult, Code};
use crate::headers::only_header;
use crate::ops::Operation;
use crate::parameters;
use crate::query::Query;

/// The texts of which the claim must have signed one. `headers` includes those that the query carries.
pub(super) fn signed_texts(
    claim: &Claim,
    parts: &Parts,
    (target, query): (&Target, &Query),
    headers: &HeaderMap,
    policy: &Policy,
) -> ApiResult<Vec<String>> {
    let query: Vec<(&str, &str)> = query.iter().collect();
    let host_bucket =
        policy.domains.bucket_of(only_header(&parts.headers, "host")?.unwrap_or_default());
    let is_dated_by_amz =
        claim.means() == Means::HeaderOfVersion2 && headers.contains_key("x-amz-date");
    let signed = Signed {
        method: parts.method.as_str(),
        host_bucket: host_bucket.as_deref(),
        path: parts.uri.path(),
        query: &query,
        headers,
        expires: if is_dated_by_amz { "" } else { claim.date() },
    };
    let mut texts = vec![signed.text()];
    // boto3 sends `/bucket` and signs `/bucket/`, while AWS's SDK 2 for JavaScript signs the path that it sends.
    if matches!(target, Target::Bucket(_)) && !signed.path.ends_with('/') {
        texts.push(Signed { path: &format!("{}/", signed.path), ..signed }.text());
    }
    texts.into_iter().collect::<Option<_>>().ok_or_else(|| Code::SignatureDoesNotMatch.into())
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
