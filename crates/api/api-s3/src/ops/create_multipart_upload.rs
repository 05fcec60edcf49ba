//! CreateMultipartUpload.

use http::HeaderMap;
use objects::{ChecksumAlgorithm, ChecksumKind, NewUpload};
use xml::Writer;

use crate::call::Call;
use crate::condition_keys::KeyScope;
use crate::error::{ApiError, ApiResult, Code};
use crate::headers::{
    checksum_kind, checksum_kind_name, checksum_name, named_algorithm, object_headers,
    storage_class,
};
use crate::reply::Reply;
use crate::{features, mapping};

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    // MinIO's replication names a type without an algorithm.
    let is_unnamed = call.is_replica() && !call.headers.contains_key("x-amz-checksum-algorithm");
    let checksum = if is_unnamed { None } else { checksum(&call.headers)? };
    let (headers, class) = (object_headers(&call.headers)?, storage_class(&call.headers)?);
    let proof = features::replica::may_write(&call).await?;
    let owner = proof.resource().bucket.owner;
    let options = features::write_options(&call, &proof).await?;
    let condition_keys = call.keys(KeyScope::Operation).of_upload();
    let request = NewUpload { headers, class, checksum, options, condition_keys };
    let upload = call.engine().create_upload(proof, request).await.map_err(mapping::upload)?;
    let mut xml = Writer::new();
    xml.open_root("InitiateMultipartUploadResult");
    xml.text("Bucket", call.bucket()?.as_str());
    xml.text("Key", call.key()?.as_str());
    xml.text("UploadId", &upload.id.to_string());
    xml.close("InitiateMultipartUploadResult");
    let mut reply = Reply::xml(xml.finish());
    features::encryption::describe(&call, owner, &mut reply, upload.encryption.as_ref());
    features::expiration::describe_abort(&mut reply, upload.abort_date.as_ref());
    if let Some((algorithm, kind)) = checksum {
        reply.set_amz("x-amz-checksum-algorithm", checksum_name(algorithm));
        reply.set_amz("x-amz-checksum-type", checksum_kind_name(kind));
    }
    Ok(reply)
}

/// Algorithm and kind of the object's checksum. Only CRCs have a whole-object form, because no other can be combined from
/// parts; CRC-64/NVME has only that one.
fn checksum(headers: &HeaderMap) -> ApiResult<Option<(ChecksumAlgorithm, ChecksumKind)>> {
    let kind = checksum_kind(headers)?;
    let Some(algorithm) = named_algorithm(headers, "x-amz-checksum-algorithm")? else {
        return match kind {
            None => Ok(None),
            Some(_) => Err(ApiError::with(
                Code::InvalidRequest,
                "The x-amz-checksum-type header can only be used with the x-amz-checksum-algorithm header.",
            )),
        };
    };
    let usual = match algorithm {
        ChecksumAlgorithm::Crc64Nvme => ChecksumKind::FullObject,
        _ => ChecksumKind::Composite,
    };
    let both = matches!(algorithm, ChecksumAlgorithm::Crc32 | ChecksumAlgorithm::Crc32c);
    match kind {
        Some(kind) if kind != usual && !both => Err(ApiError::with(
            Code::InvalidRequest,
            format!(
                "The {} checksum type cannot be used with the {} checksum algorithm.",
                checksum_kind_name(kind),
                checksum_name(algorithm).to_ascii_lowercase()
            ),
        )),
        kind => Ok(Some((algorithm, kind.unwrap_or(usual)))),
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn ask(algorithm: Option<&'static str>, kind: Option<&'static str>) -> Option<String> {
        let mut headers = HeaderMap::new();
        for (name, value) in
            [("x-amz-checksum-algorithm", algorithm), ("x-amz-checksum-type", kind)]
        {
            if let Some(value) = value {
                headers.insert(name, HeaderValue::from_static(value));
            }
        }
        match checksum(&headers) {
            Ok(found) => {
                found.map(|(a, k)| format!("{} {}", checksum_name(a), checksum_kind_name(k)))
            }
            Err(error) => Some(error.code().as_str().to_owned()),
        }
    }

    #[test]
    fn kinds_and_algorithms() {
        for (algorithm, kind, expected) in [
            (None, None, None),
            (Some("CRC32"), None, Some("CRC32 COMPOSITE")),
            (Some("crc32c"), Some("FULL_OBJECT"), Some("CRC32C FULL_OBJECT")),
            (Some("CRC64NVME"), None, Some("CRC64NVME FULL_OBJECT")),
            (Some("SHA256"), None, Some("SHA256 COMPOSITE")),
            (Some("SHA1"), Some("FULL_OBJECT"), Some("InvalidRequest")),
            (Some("CRC64NVME"), Some("COMPOSITE"), Some("InvalidRequest")),
            (Some("MD5"), None, Some("MD5 COMPOSITE")),
            (Some("XXHASH3"), Some("FULL_OBJECT"), Some("InvalidRequest")),
            (Some("BLAKE3"), None, Some("InvalidRequest")),
            (None, Some("COMPOSITE"), Some("InvalidRequest")),
            (Some("CRC32"), Some("PARTIAL"), Some("InvalidRequest")),
        ] {
            assert_eq!(ask(algorithm, kind).as_deref(), expected, "{algorithm:?} {kind:?}");
        }
    }
}
