//! The operations on a bucket's policy.

use http::{HeaderValue, StatusCode, header};
use minio_forms::policy::{PolicyPlace, translate};
use objects::SharingError;
use tenancy::action::{self, Action};
use tenancy::policy::{Policy, PolicyKind};
use tenancy::{Authorized, BucketRef};
use types::BucketName;
use xml::Writer;

use super::strict_document::verify;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::dialect;
use crate::mapping;
use crate::reply::Reply;

/// AWS's limit. It does not count the white space between the elements.
const POLICY_MAX_BYTES: usize = 20 * 1024;
/// Room for that white space.
const DOCUMENT_MAX_BYTES: usize = 3 * POLICY_MAX_BYTES;

pub(super) async fn get_bucket_policy(call: Call) -> ApiResult<Reply> {
    let proof = as_owner::<action::GetBucketPolicy>(&call).await?;
    let text = call.engine().bucket_policy(proof).await.map_err(mapping::failure)?;
    let mut reply = Reply::xml(existing(&call, text)?.into_bytes());
    reply.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(reply)
}

pub(super) async fn get_bucket_policy_status(call: Call) -> ApiResult<Reply> {
    let proof = call.may_bucket::<action::GetBucketPolicyStatus>().await?;
    let access = call.engine().bucket_access(proof).await.map_err(mapping::failure)?;
    let policy = existing(&call, access.policy)?.compile(PolicyKind::Bucket(call.bucket()?));
    let mut xml = Writer::new();
    xml.open_root("PolicyStatus");
    xml.flag("IsPublic", policy.is_public());
    xml.close("PolicyStatus");
    Ok(Reply::xml(xml.finish()))
}

pub(super) async fn put_bucket_policy(mut call: Call) -> ApiResult<Reply> {
    let proof = as_owner::<action::PutBucketPolicy>(&call).await?;
    let body = call.whole_body(DOCUMENT_MAX_BYTES, verify).await.map_err(|error| {
        if error.code() == Code::MaxMessageLengthExceeded { too_long() } else { error }
    })?;
    let text = body.as_ref().and_then(|body| std::str::from_utf8(&body.bytes).ok());
    let text = text.ok_or(Code::MalformedPolicy)?;
    if normalized_len(text) > POLICY_MAX_BYTES {
        return Err(too_long());
    }
    let translated = in_our_language(text, call.bucket()?);
    let text = translated.as_deref().filter(|_| dialect::is_on(&call)).unwrap_or(text);
    call.engine().put_bucket_policy(proof, text).await.map_err(|error| match error {
        SharingError::InvalidPolicy(_) if translated.is_some() => {
            dialect::hint(mapping::sharing(error))
        }
        error => mapping::sharing(error),
    })?;
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}

/// The exact equal of a policy that only MinIO's grammar takes.
fn in_our_language(text: &str, bucket: &BucketName) -> Option<String> {
    let is_valid = |text: &str| Policy::parse(text, PolicyKind::Bucket(bucket)).is_ok();
    let original = serde_json::from_str(text).ok().filter(|_| !is_valid(text))?;
    let translated =
        translate(&original, PolicyPlace::Bucket).ok().filter(|it| it.narrowings.is_empty())?;
    translated.text.filter(|text| is_valid(text))
}

pub(super) async fn delete_bucket_policy(call: Call) -> ApiResult<Reply> {
    let proof = as_owner::<action::DeleteBucketPolicy>(&call).await?;
    call.engine().delete_bucket_policy(proof).await.map_err(mapping::sharing)?;
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}

/// As on AWS, no policy opens these operations to a caller outside the owner's tenant.
async fn as_owner<A: Action<Resource = BucketRef>>(call: &Call) -> ApiResult<Authorized<A>> {
    let proof = call.may_bucket::<A>().await?;
    if call.account()? == proof.resource().owner {
        return Ok(proof);
    }
    let message =
        "Only identities of the tenant that owns the bucket can read or change its policy.";
    Err(ApiError::with(Code::MethodNotAllowed, message))
}

fn existing<T>(call: &Call, policy: Option<T>) -> ApiResult<T> {
    let bucket = call.bucket()?.as_str();
    policy.ok_or_else(|| ApiError::new(Code::NoSuchBucketPolicy).detail("BucketName", bucket))
}

fn too_long() -> ApiError {
    let message = format!(
        "Normalized policy document exceeds the maximum allowed size of {POLICY_MAX_BYTES} bytes, or \
         {DOCUMENT_MAX_BYTES} with its white space."
    );
    ApiError::with(Code::MalformedPolicy, message)
}

/// The length of a JSON text without the white space outside its strings.
fn normalized_len(text: &str) -> usize {
    let (mut is_in_string, mut is_escaped) = (false, false);
    let counts = |byte: &u8| {
        is_in_string ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        is_in_string || !byte.is_ascii_whitespace()
    };
    text.bytes().filter(counts).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_white_space_in_strings_counts() {
        assert_eq!(normalized_len("{ \"a b\" :\n\t[ 1 ] }"), r#"{"a b":[1]}"#.len());
        assert_eq!(normalized_len(r#"[ "\" ", "\\" , " " ]"#), r#"["\" ","\\"," "]"#.len());
    }
}
