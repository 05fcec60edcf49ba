//! CopyObject.

use objects::{CopyHeaders, CopyRequest, WriteResult};
use tenancy::action::{GetObject, PutObject};

use super::object_reply::checksum_text;
use crate::address::clip;
use crate::call::Call;
use crate::dates::iso8601;
use crate::error::{ApiError, ApiResult, Code};
use crate::headers::{
    checksum_element, checksum_kind_name, named_algorithm, object_headers, only_header,
    read_conditions, storage_class, website_redirect, write_conditions,
};
use crate::reply::Reply;
use crate::xml::Writer;
use crate::{features, mapping};

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    let request = CopyRequest {
        headers: copied_headers(&call)?,
        class: storage_class(&call.headers)?,
        source_conditions: read_conditions(&call.headers, "x-amz-copy-source-")?,
        conditions: write_conditions(&call.headers)?,
        checksum: named_algorithm(&call.headers, "x-amz-checksum-algorithm")?,
        options: features::copy_options(&call).await?,
        source_key: features::encryption::source_key(&call)?,
    };
    let target = call.may_object::<PutObject>().await?;
    let source = call.may_source::<GetObject>().await?;
    let result = call.engine().copy_object(source, target, request).await;
    Ok(copied(&call, "CopyObjectResult", &result.map_err(mapping::copy)?))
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
pub(super) fn copied(call: &Call, root: &str, result: &WriteResult) -> Reply {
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
    features::describe_write(call, &mut reply, result);
    reply
}
