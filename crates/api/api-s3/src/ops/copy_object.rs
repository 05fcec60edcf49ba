//! CopyObject.

use objects::{CopyError, CopyHeaders, CopyRequest, GetRequest, Tags, WriteResult};
use tenancy::action::{
    GetObject, GetObjectTagging, GetObjectVersionTagging, PutObject, PutObjectTagging,
};
use types::AccountId;
use xml::Writer;

use super::object_reply::checksum_text;
use crate::address::clip;
use crate::call::Call;
use crate::condition_keys::{KeyScope, of_object_tags};
use crate::dates::iso8601;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::permission;
use crate::features::replica;
use crate::headers::{
    checksum_element, checksum_kind_name, named_algorithm, object_headers, only_header,
    read_conditions, storage_class, website_redirect, write_conditions,
};
use crate::reply::Reply;
use crate::{copy_source, features, mapping};

/// On AWS a copy always has one part and a plain ETag. That needs a rewrite, which takes a second or less below this
/// length. A longer source shares its parts instead, so that a rename takes neither minutes nor space.
const JOINED_BELOW_BYTES: u64 = 64 << 20;

pub(super) async fn run(mut call: Call) -> ApiResult<Reply> {
    if call.is_replica() {
        return Box::pin(update_replica(&call)).await;
    }
    let target = call.may_object::<PutObject>().await?;
    let owner = target.resource().bucket.owner;
    let mut request = CopyRequest {
        headers: copied_headers(&call)?,
        class: storage_class(&call.headers)?,
        source_conditions: read_conditions(&call.headers, "x-amz-copy-source-")?,
        conditions: write_conditions(&call.headers)?,
        checksum: named_algorithm(&call.headers, "x-amz-checksum-algorithm")?,
        joined_below_bytes: JOINED_BELOW_BYTES,
        options: features::copy_options(&call, &target).await?,
        source_key: features::encryption::source_key(&call)?,
    };
    let target = permission::to_compare(&call, target, &request.conditions).await?;
    let source = call.may_source::<GetObject>().await?;
    if request.options.tags.is_none() {
        request.options.tags = Box::pin(kept_tags(&mut call, &request)).await?;
    }
    let result = call.engine().copy_object(source, target, request).await;
    Ok(copied(&call, owner, "CopyObjectResult", &result.map_err(mapping::copy)?))
}

/// A copy that keeps tags reads and writes them, and needs both permissions. Returns the tags that these were checked for, or `None` if the
/// caller may keep any.
async fn kept_tags(call: &mut Call, request: &CopyRequest) -> ApiResult<Option<Tags>> {
    let (source, name) = copy_source::read(&call.headers)?;
    let scope = KeyScope::Source(name);
    let may_read = match name {
        None => call.is_implied::<GetObjectTagging>(source, scope).await?,
        Some(_) => call.is_implied::<GetObjectVersionTagging>(source, scope).await?,
    };
    if may_read
        && call.is_permitted::<PutObjectTagging>(call.object()?, KeyScope::Operation).await?
    {
        return Ok(None);
    }
    let head = GetRequest { customer_key: request.source_key.clone(), ..GetRequest::default() };
    let found = call.engine().head_object(call.may_source::<GetObject>().await?, head).await;
    let info = found.map_err(|error| mapping::copy(CopyError::Source(error)))?;
    if !info.tags.is_empty() {
        if !may_read && !call.may_source::<GetObjectTagging>().await?.allows(&info) {
            return Err(Code::AccessDenied.into());
        }
        call.late_keys = Some(of_object_tags(&info.tags));
        call.may_tag_new_object().await?;
    }
    Ok(Some(info.tags))
}

/// Another site sends the tags and the lock of a version as a copy onto itself.
async fn update_replica(call: &Call) -> ApiResult<Reply> {
    let proof = replica::may::<tenancy::action::ReplicateObject>(call, KeyScope::Operation).await?;
    let (owner, (source, tags, lock)) =
        (proof.resource().bucket.owner, replica::requested(call).await?);
    let (from, name) = copy_source::read(&call.headers)?;
    if from != call.object()? || name.map_or(0, |name| name.number()) != source.name.number() {
        return Err(ApiError::with(
            Code::InvalidRequest,
            "The copy of a replica must name the same version twice.",
        ));
    }
    let result = call.engine().update_replica(proof, &source, &tags, lock).await;
    Ok(copied(call, owner, "CopyObjectResult", &result.map_err(|error| mapping::get(error, None))?))
}

fn copied_headers(call: &Call) -> ApiResult<CopyHeaders> {
    let directive = only_header(&call.headers, "x-amz-metadata-directive")?;
    match directive.unwrap_or("COPY") {
        "REPLACE" => Ok(CopyHeaders::Replace(object_headers(&call.headers)?)),
        "COPY" => Ok(match website_redirect(&call.headers)? {
            Some(location) => CopyHeaders::KeepAndRedirect(location),
            None => CopyHeaders::Keep,
        }),
        other => Err(ApiError::with(Code::InvalidArgument, "Unknown metadata directive.")
            .detail("ArgumentName", "x-amz-metadata-directive")
            .detail("ArgumentValue", clip(other))),
    }
}

/// The reply to a copy.
pub(super) fn copied(call: &Call, owner: AccountId, root: &str, result: &WriteResult) -> Reply {
    let mut xml = Writer::new();
    xml.open_root(root);
    xml.text("LastModified", &iso8601(result.last_modified));
    xml.etag(&result.etag);
    if let Some(checksum) = &result.checksum {
        let element = checksum_element(checksum.value.algorithm());
        xml.text(element, &checksum_text(checksum));
        if root == "CopyObjectResult" {
            xml.text("ChecksumType", checksum_kind_name(checksum.kind));
        }
    }
    xml.close(root);
    let mut reply = Reply::xml(xml.finish());
    features::describe_write(call, owner, &mut reply, result);
    reply
}
