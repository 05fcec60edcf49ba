//! S3 Control's operations on the tags of a bucket. [`crate::s3_control`] routes them.

use http::StatusCode;
use objects::{BUCKET_TAGS_MAX, TagBucketError};
use tenancy::action::{Action, S3ListTagsForResource, S3TagResource, S3UntagResource};
use tenancy::policy::KeyValues;
use tenancy::{Authorized, BucketRef};
use xml::Writer;

use super::strict_document::{self, fields};
use crate::call::Call;
use crate::condition_keys::of_bucket_tags;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::tags::{self, DOCUMENT_MAX_BYTES};
use crate::headers::expected_owner;
use crate::mapping;
use crate::reply::Reply;
use crate::s3_control::ACCOUNT_HEADER;

pub(super) async fn list_tags_for_resource(call: Call) -> ApiResult<Reply> {
    let proof = may_resource::<S3ListTagsForResource>(&call).await?;
    let tags = call.engine().bucket_tags(proof).await.map_err(mapping::failure)?;
    let mut xml = Writer::new();
    xml.markup(
        r#"<ListTagsForResourceResult xmlns="http://awss3control.amazonaws.com/doc/2018-08-20/">"#,
    );
    tags::write(&mut xml, "Tags", &tags);
    xml.close("ListTagsForResourceResult");
    Ok(Reply::xml(xml.finish()))
}

pub(super) async fn tag_resource(mut call: Call) -> ApiResult<Reply> {
    let early = call.may_bucket_early::<S3TagResource>().await.map_err(as_resource)?;
    let early = early.map(|proof| check_owner(&call, proof)).transpose()?;
    let document =
        strict_document::read(&mut call, "TagResourceRequest", DOCUMENT_MAX_BYTES).await?;
    let [set] = fields(&document, ["Tags"])?;
    let added = tags::from_element(set.ok_or(Code::MalformedXml)?, BUCKET_TAGS_MAX)?;
    call.late_keys = Some(of_bucket_tags(&added));
    let proof = match early {
        Some(proof) => proof,
        None => may_resource(&call).await?,
    };
    call.engine().tag_bucket(proof, added).await.map_err(|error| match error {
        TagBucketError::TooMany => tags::too_many(BUCKET_TAGS_MAX),
        TagBucketError::Failure(failure) => mapping::failure(failure),
    })?;
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}

pub(super) async fn untag_resource(mut call: Call) -> ApiResult<Reply> {
    let query = call.query.clone();
    let named = query.iter().filter(|(name, _)| *name == "tagKeys");
    let keys: Vec<&str> = named.map(|(_, key)| key).collect();
    let late_keys = call.late_keys.insert(KeyValues::new());
    keys.iter().for_each(|key| late_keys.push("aws:TagKeys", *key));
    let proof = may_resource::<S3UntagResource>(&call).await?;
    if !(1..=BUCKET_TAGS_MAX).contains(&keys.len()) {
        let message = format!("Name 1 to {BUCKET_TAGS_MAX} keys in tagKeys.");
        return Err(ApiError::with(Code::InvalidTag, message));
    }
    keys.iter().try_for_each(|key| tags::check_key(key))?;
    call.engine().untag_bucket(proof, &keys).await.map_err(mapping::failure)?;
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}

/// That the caller may do `A` to the bucket, and has named its owner.
async fn may_resource<A: Action<Resource = BucketRef>>(call: &Call) -> ApiResult<Authorized<A>> {
    check_owner(call, call.may_bucket::<A>().await.map_err(as_resource)?)
}

fn as_resource(error: ApiError) -> ApiError {
    if error.code() == Code::NoSuchBucket { Code::NoSuchResource.into() } else { error }
}

fn check_owner<A: Action<Resource = BucketRef>>(
    call: &Call,
    proof: Authorized<A>,
) -> ApiResult<Authorized<A>> {
    if expected_owner(&call.headers, ACCOUNT_HEADER)? != Some(proof.resource().owner) {
        let owner = proof.resource().owner;
        let message = format!("{ACCOUNT_HEADER} must name the bucket's owner, {owner}.");
        return Err(ApiError::with(Code::AccessDenied, message));
    }
    Ok(proof)
}
