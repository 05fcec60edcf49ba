//! ListMultipartUploads.

use objects::UploadsRequest;
use tenancy::action::ListBucketMultipartUploads;
use types::UploadId;
use xml::Writer;

use super::listing::{Listing, checksum, owner, parse_position};
use crate::address::clip;
use crate::call::Call;
use crate::dates::iso8601;
use crate::error::{ApiError, ApiResult};
use crate::features::acl;
use crate::reply::Reply;

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    let listing = Listing::read(&call, "max-uploads")?;
    let (encoding, max) = (listing.encoding, listing.max);
    let after_key = parse_position(&call.query, "key-marker")?;
    let after_upload = match &after_key {
        Some(_) => upload_marker(&call)?,
        // On its own it says nothing, and is ignored.
        None => None,
    };
    let request = UploadsRequest {
        prefix: listing.prefix.clone(),
        delimiter: listing.delimiter.clone(),
        after_key,
        after_upload,
        max,
    };
    let proof = call.may_bucket::<ListBucketMultipartUploads>().await?;
    let bucket = proof.resource().clone();
    let page = listing.fetch(call.engine().list_uploads(proof, request.clone())).await?;

    let mut xml = Writer::new();
    xml.open_root("ListMultipartUploadsResult");
    xml.text("Bucket", bucket.name.as_str());
    encoding.write(&mut xml, "KeyMarker", request.after_key.as_deref().unwrap_or_default());
    let marker = request.after_upload.map(|id| id.to_string()).unwrap_or_default();
    xml.text("UploadIdMarker", &marker);
    if let Some((key, upload)) = &page.next {
        encoding.write(&mut xml, "NextKeyMarker", key);
        xml.text("NextUploadIdMarker", &upload.map(|id| id.to_string()).unwrap_or_default());
    }
    encoding.write(&mut xml, "Prefix", &request.prefix);
    encoding.write_optional(&mut xml, "Delimiter", request.delimiter.as_deref());
    xml.number("MaxUploads", max as u64);
    xml.flag("IsTruncated", page.next.is_some());
    encoding.declare(&mut xml);
    for upload in &page.uploads {
        xml.open("Upload");
        encoding.write(&mut xml, "Key", &upload.key);
        xml.text("UploadId", &upload.upload.to_string());
        owner(&mut xml, "Initiator", upload.initiator);
        acl::write_owner(&mut xml, "Owner", upload.owner.account(&bucket));
        xml.text("StorageClass", upload.class.as_str());
        xml.text("Initiated", &iso8601(upload.initiated));
        checksum(&mut xml, upload.checksum);
        xml.close("Upload");
    }
    encoding.prefixes(&mut xml, &page.prefixes);
    xml.close("ListMultipartUploadsResult");
    Ok(Reply::xml(xml.finish()))
}

fn upload_marker(call: &Call) -> ApiResult<Option<UploadId>> {
    let Some(text) = call.query.nonempty("upload-id-marker") else { return Ok(None) };
    let wrong = |_| ApiError::argument("upload-id-marker", clip(text), "Invalid uploadId marker");
    text.parse().map(Some).map_err(wrong)
}
