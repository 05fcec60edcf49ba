//! The operations on the tags of objects and buckets.

use http::StatusCode;
use objects::{BUCKET_TAGS_MAX, GetRequest, Tags, VersionName};
use tenancy::action;
use xml::{Element, Writer};

use super::strict_document::{self, fields};
use crate::call::Call;
use crate::condition_keys::of_object_tags;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::tags::{self, DOCUMENT_MAX_BYTES, OBJECT_TAGS_MAX};
use crate::features::version;
use crate::features::{permission, snapshot};
use crate::mapping;
use crate::reply::Reply;

pub(super) async fn get_bucket_tagging(call: Call) -> ApiResult<Reply> {
    let proof = call.may_bucket::<action::GetBucketTagging>().await?;
    let tags = call.engine().bucket_tags(proof).await.map_err(mapping::failure)?;
    if tags.is_empty() {
        return Err(ApiError::new(Code::NoSuchTagSet).detail("BucketName", call.bucket()?.as_str()));
    }
    Ok(tagging(&tags))
}

pub(super) async fn put_bucket_tagging(mut call: Call) -> ApiResult<Reply> {
    let proof = call.may_bucket::<action::PutBucketTagging>().await?;
    let tags = read_tagging(&mut call, BUCKET_TAGS_MAX).await?;
    call.engine().put_bucket_tags(proof, tags).await.map_err(mapping::failure)?;
    // minio-js takes 204 for an error.
    Ok(Reply::empty(if crate::features::dialect::is_on(&call) {
        StatusCode::OK
    } else {
        StatusCode::NO_CONTENT
    }))
}

pub(super) async fn delete_bucket_tagging(call: Call) -> ApiResult<Reply> {
    let proof = call.may_bucket::<action::PutBucketTagging>().await?;
    call.engine().put_bucket_tags(proof, Tags::new()).await.map_err(mapping::failure)?;
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}

pub(super) async fn get_object_tagging(call: Call) -> ApiResult<Reply> {
    if snapshot::named(&call)?.is_some() {
        return Box::pin(tagging_in_snapshot(&call)).await;
    }
    let proof = call.may_version::<action::GetObjectTagging>().await?;
    let found = call.engine().object_tags(proof).await;
    let (tags, name) = found.map_err(|error| mapping::get(error, None))?;
    Ok(about_version(tagging(&tags), name))
}

/// Only a read of the snapshot finds a version that the bucket has deleted.
async fn tagging_in_snapshot(call: &Call) -> ApiResult<Reply> {
    let proof = snapshot::may_read(call).await?;
    let found = call.engine().head_object(proof, GetRequest::default()).await;
    let info = found.map_err(|error| mapping::get(error, None))?;
    if !permission::allows::<action::GetObjectTagging>(call, &info).await? {
        return Err(Code::AccessDenied.into());
    }
    Ok(about_version(tagging(&info.tags), info.version))
}

pub(super) async fn put_object_tagging(mut call: Call) -> ApiResult<Reply> {
    let early = permission::before_document::<action::PutObjectTagging>(&call).await?;
    let tags = read_tagging(&mut call, OBJECT_TAGS_MAX).await?;
    let proof = permission::after_document(&mut call, early, of_object_tags(&tags)).await?;
    let changed = call.engine().put_object_tags(proof, tags).await;
    let name = changed.map_err(|error| mapping::get(error, None))?;
    Ok(about_version(Reply::empty(StatusCode::OK), name))
}

pub(super) async fn delete_object_tagging(call: Call) -> ApiResult<Reply> {
    let proof = call.may_version::<action::DeleteObjectTagging>().await?;
    let changed = call.engine().delete_object_tags(proof).await;
    let name = changed.map_err(|error| mapping::get(error, None))?;
    Ok(about_version(Reply::empty(StatusCode::NO_CONTENT), name))
}

async fn read_tagging(call: &mut Call, max: usize) -> ApiResult<Tags> {
    let document = strict_document::read(call, "Tagging", DOCUMENT_MAX_BYTES).await?;
    parse(&document, max)
}

pub(super) fn parse(document: &Element, max: usize) -> ApiResult<Tags> {
    let [set] = fields(document, ["TagSet"])?;
    tags::from_element(set.ok_or(Code::MalformedXml)?, max)
}

fn tagging(tags: &Tags) -> Reply {
    let mut xml = Writer::new();
    xml.open_root("Tagging");
    tags::write(&mut xml, "TagSet", tags);
    xml.close("Tagging");
    Reply::xml(xml.finish())
}

fn about_version(mut reply: Reply, name: Option<VersionName>) -> Reply {
    version::describe(&mut reply, version::HEADER, name);
    reply
}
