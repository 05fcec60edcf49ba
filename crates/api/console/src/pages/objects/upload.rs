//! Uploads. They pass through the console, so a bucket needs no CORS rule; no body is held in memory.
//!
//! The browser sends the CRC32 of each body, which S3 verifies. An upload replaces an object only if it has the field `replace`.

use http::{Method, StatusCode, header};
use http_body::Body as _;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{header_text, names};
use crate::faces::FaceCall;
use crate::fields::Fields;
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BegunUpload {
    upload_id: String,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct CompleteMultipartUpload<'a> {
    part: Vec<UploadedPart<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct UploadedPart<'a> {
    part_number: usize,
    e_tag: &'a str,
}

/// Stores a whole object, or with `upload` and `part` one part.
pub(super) async fn put(visit: &Visit) -> Outcome {
    let (client, query, body) = (visit.client()?, &visit.query, visit.take_body()?);
    let unknown_length =
        || Problem::new(StatusCode::LENGTH_REQUIRED, "LengthRequired", "State the file's length.");
    let length = body.size_hint().exact().ok_or_else(unknown_length)?;
    let call = client.object(Method::PUT, visit.path.text("bucket"), query.text("key"))?;
    let call = match query.optional("upload") {
        Some(upload) => call.query("uploadId", upload).query("partNumber", query.required("part")?),
        None => guarded(typed(call, header_text(&visit.head.headers, header::CONTENT_TYPE)), query),
    };
    let call = call.header("x-amz-checksum-crc32", query.required("crc32")?);
    let reply = call.send_stream(body, length).await?;
    Reply::json(&json!({ "etag": header_text(reply.headers(), header::ETAG) }))
}

pub(super) async fn begin(visit: &Visit) -> Outcome {
    let (client, (bucket, key)) = (visit.client()?, target(visit)?);
    // Saves the transfer. The condition in `finish` decides.
    if !visit.form.is_checked("replace")
        && client.object(Method::HEAD, bucket, &key)?.send().await.is_ok()
    {
        let message = "An object with this name exists.";
        return Err(Problem::new(StatusCode::PRECONDITION_FAILED, "PreconditionFailed", message));
    }
    let call = typed(client.object(Method::POST, bucket, &key)?, visit.form.optional("type"));
    Reply::json(&json!({ "upload": create(call).await? }))
}

/// Makes a POST to an object a CreateMultipartUpload, and returns the upload's id.
pub(super) async fn create(call: FaceCall<'_>) -> Result<String, Problem> {
    let call = call.flag("uploads").header("x-amz-checksum-algorithm", "CRC32");
    let begun: BegunUpload = call.header("x-amz-checksum-type", "FULL_OBJECT").xml().await?;
    Ok(begun.upload_id)
}

/// The field `etags` has the parts' ETags in order, with spaces between them.
pub(super) async fn finish(visit: &Visit) -> Outcome {
    let (client, (bucket, key), form) = (visit.client()?, target(visit)?, &visit.form);
    let call =
        client.object(Method::POST, bucket, &key)?.query("uploadId", form.required("upload")?);
    completing(guarded(call, form), form.required("etags")?)?.confirm().await?;
    Reply::json(&json!({}))
}

/// Gives a CompleteMultipartUpload its list of parts.
pub(super) fn completing<'a>(call: FaceCall<'a>, etags: &str) -> Result<FaceCall<'a>, Problem> {
    let etags = (1..=usize::from(types::limits::PART_NUMBER_MAX) + 1).zip(etags.split(' '));
    let part = etags.map(|(part_number, e_tag)| UploadedPart { part_number, e_tag }).collect();
    call.document(&CompleteMultipartUpload { part })
}

pub(super) async fn cancel(visit: &Visit) -> Outcome {
    let (client, (bucket, key)) = (visit.client()?, target(visit)?);
    // Without an id, this request would delete the object.
    let upload = visit.form.required("upload")?;
    client.object(Method::DELETE, bucket, &key)?.query("uploadId", upload).send().await?;
    Reply::json(&json!({}))
}

fn target(visit: &Visit) -> Result<(&str, String), Problem> {
    Ok((visit.path.text("bucket"), names::decoded(visit.form.text("key"))?))
}

fn typed<'a>(call: FaceCall<'a>, media_type: Option<&str>) -> FaceCall<'a> {
    call.header("content-type", media_type.unwrap_or("application/octet-stream"))
}

fn guarded<'a>(call: FaceCall<'a>, fields: &Fields) -> FaceCall<'a> {
    if fields.is_checked("replace") { call } else { call.header("if-none-match", "*") }
}
