//! PostObject: stores the file of a form that [`crate::form`] has checked, and answers as the form asks.

use std::ops::RangeInclusive;
use std::task::{Poll, ready};

use futures::{StreamExt as _, stream};
use http::{StatusCode, Uri, header};
use objects::{
    BodyStream, DeclaredChecksum, DeclaredDigests, DeclaredValue, ESTIMATE_ERROR_MAX_BYTES,
    PutRequest, WriteConditions, WriteResult,
};
use tenancy::action::PutObject;
use types::AccountId;
use xml::Writer;

use super::object_reply::{quoted, written};
use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::form::{FormFields, FormUpload};
use crate::headers::{checksum_value, content_md5, named_algorithm, object_headers, storage_class};
use crate::query::encode_url;
use crate::reply::Reply;
use crate::{features, mapping};

pub(super) async fn run(mut call: Call) -> ApiResult<Reply> {
    let FormUpload { fields, reader, lengths, location } =
        *call.form.get_mut().take().ok_or(Code::InternalError)?;
    let (headers, class, digests) =
        (object_headers(&call.headers)?, storage_class(&call.headers)?, digests(&call)?);
    let proof = call.may_object::<PutObject>().await?;
    let owner = proof.resource().bucket.owner;
    let options = features::write_options(&call, &proof).await?;
    let len = reader.estimated_len();
    if len > lengths.end() + ESTIMATE_ERROR_MAX_BYTES {
        return Err(
            ApiError::new(Code::EntityTooLarge).detail("MaxSizeAllowed", lengths.end().to_string())
        );
    }
    let (body, conditions) = (limited(reader.into_file(), lengths), WriteConditions::default());
    let request = PutRequest { len, headers, class, digests, conditions, body, options };
    let result = call.engine().put_estimated(proof, request).await.map_err(mapping::put)?;
    reply(&call, owner, &result, &fields, &location)
}

fn digests(call: &Call) -> ApiResult<DeclaredDigests> {
    let asked = named_algorithm(&call.headers, "x-amz-checksum-algorithm")?;
    let checksum = match checksum_value(&call.headers)? {
        Some(value) if asked.is_some_and(|asked| asked != value.algorithm()) => {
            return Err(ApiError::with(
                Code::InvalidRequest,
                "The checksum is not of x-amz-checksum-algorithm.",
            ));
        }
        Some(value) => Some(DeclaredChecksum {
            algorithm: value.algorithm(),
            value: DeclaredValue::Given(value),
        }),
        None => asked.map(|algorithm| DeclaredChecksum { algorithm, value: DeclaredValue::None }),
    };
    Ok(DeclaredDigests { md5: content_md5(&call.headers)?, checksum })
}

/// `file`, which ends with an error unless its length is one of `lengths`.
fn limited(mut file: BodyStream, lengths: RangeInclusive<u64>) -> BodyStream {
    let mut len = 0;
    Box::pin(stream::poll_fn(move |cx| {
        let piece = ready!(file.poll_next_unpin(cx)).transpose()?;
        len += piece.as_ref().map_or(0, |piece| piece.len() as u64);
        Poll::Ready(match piece {
            _ if len > *lengths.end() => Some(Err(mapping::refused_body(Code::EntityTooLarge))),
            None if len < *lengths.start() => {
                Some(Err(mapping::refused_body(Code::EntityTooSmall)))
            }
            piece => piece.map(Ok),
        })
    }))
}

fn reply(
    call: &Call,
    owner: AccountId,
    result: &WriteResult,
    fields: &FormFields,
    location: &str,
) -> ApiResult<Reply> {
    let (bucket, key, etag) = (call.bucket()?.as_str(), call.key()?.as_str(), quoted(&result.etag));
    let mut reply = written(call, owner, result);
    let mut asked =
        ["success_action_redirect", "redirect"].into_iter().filter_map(|name| fields.get(name));
    let query = format!("bucket={bucket}&key={}&etag={}", encode_url(key), encode_url(&etag));
    if let Some(url) = asked.find_map(|url| with_query(url, &query)) {
        reply.status = StatusCode::SEE_OTHER;
        reply.set(header::LOCATION, &url);
        return Ok(reply);
    }
    reply.set(header::LOCATION, location);
    reply.status = match fields.get("success_action_status").map(String::as_str) {
        Some("200") => StatusCode::OK,
        Some("201") => StatusCode::CREATED,
        _ => StatusCode::NO_CONTENT,
    };
    if reply.status == StatusCode::CREATED {
        let mut xml = Writer::new();
        xml.open("PostResponse");
        for (name, text) in
            [("Location", location), ("Bucket", bucket), ("Key", key), ("ETag", &etag)]
        {
            xml.text(name, text);
        }
        xml.close("PostResponse");
        reply.set_xml(xml.finish());
    }
    Ok(reply)
}

/// `url` with further parameters; `None` unless it is an absolute URL of HTTP.
fn with_query(url: &str, query: &str) -> Option<String> {
    let parsed =
        url.parse::<Uri>().ok().filter(|it| matches!(it.scheme_str(), Some("http" | "https")))?;
    let (front, fragment) = url.split_at(url.find('#').unwrap_or(url.len()));
    let separator = if parsed.query().is_some() { '&' } else { '?' };
    Some(format!("{front}{separator}{query}{fragment}"))
}
