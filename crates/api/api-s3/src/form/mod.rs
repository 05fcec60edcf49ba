//! Uploads by HTML form. [`PostedForm`] reads the fields; after the request checks have found their signer, it checks the form's policy, and turns the
//! fields into the headers of a call. So PostObject has the parsers, permissions and condition keys of PutObject.
//!
//! Not here: storing the file, and the reply (`ops/post_object.rs`).

mod policy;
mod reader;

use std::ops::RangeInclusive;
use std::pin::pin;

use futures::future::{Either, select};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use tenancy::Principal;
use xml::Element;

use self::policy::{ANY_LENGTH, FormPolicy};
use crate::address::{Target, clip, parse_key};
use crate::call::{Call, CallHead};
use crate::condition_keys::SignatureFacts;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::tags;
use crate::headers::only_header;
use crate::query::encode_url;
use crate::{mapping, not_implemented};

pub(crate) use reader::{FormFields, FormReader, read_whole};

/// The fields that act as headers of the same name.
const HEADER_FIELDS: [&str; 11] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "content-type",
    "expires",
    "x-amz-acl",
    "x-amz-storage-class",
    "x-amz-tagging",
    "x-amz-website-redirect-location",
];
/// The beginnings of further such fields.
const HEADER_PREFIXES: [&str; 5] = [
    "x-amz-checksum-",
    "x-amz-grant-",
    "x-amz-meta-",
    "x-amz-object-lock-",
    "x-amz-server-side-encryption",
];
/// The only headers of the request that the call keeps: a form's signature covers no header, so none may describe the object.
const REQUEST_HEADERS: [&str; 4] =
    ["content-length", "referer", "user-agent", "x-amz-expected-bucket-owner"];

/// The part of a form that its call's headers do not carry.
pub(crate) struct FormUpload {
    pub(crate) fields: FormFields,
    /// At the first byte of the file.
    pub(crate) reader: FormReader,
    /// The allowed lengths of the file in bytes.
    pub(crate) lengths: RangeInclusive<u64>,
    /// The URL of the new object.
    pub(crate) location: String,
}

/// A form whose fields are read.
pub(crate) struct PostedForm {
    pub(crate) request: Call,
    pub(crate) fields: FormFields,
    reader: FormReader,
}

impl PostedForm {
    /// Reads the fields of `request` within the time for a request's head, because their sender is still unknown.
    pub(crate) async fn read(mut request: Call) -> ApiResult<Self> {
        let content_type =
            only_header(&request.headers, "content-type")?.unwrap_or_default().to_owned();
        if !content_type
            .split(';')
            .next()
            .is_some_and(|it| it.trim().eq_ignore_ascii_case("multipart/form-data"))
        {
            let condition = "Bucket POST must be of the enclosure-type multipart/form-data";
            return Err(ApiError::new(Code::PreconditionFailed).detail("Condition", condition));
        }
        let body = request.take_body()?;
        let len = body.len();
        let mut reader =
            FormReader::new(&content_type, body.into_stream().await.map_err(mapping::body)?, len)?;
        let config = &request.shared.config;
        let deadline = config.runtime.clock.sleep(config.limits.header_timeout);
        let fields = match select(pin!(reader.read_fields()), pin!(deadline)).await {
            Either::Left((fields, _)) => fields?,
            Either::Right(_) => return Err(Code::RequestTimeout.into()),
        };
        Ok(Self { request, fields, reader })
    }

    /// Checks the form against its policy, and gives the call of its `signer`. `path` is that of the request.
    pub(crate) fn into_call(
        self,
        signer: Option<(Principal, SignatureFacts)>,
        path: &str,
    ) -> ApiResult<Call> {
        let (Self { request, mut fields, reader }, (principal, signature)) = (self, signer.unzip());
        let (bucket, context) = (request.bucket()?.clone(), request.context);
        let key = parse_key(required(&fields, "key")?)?;
        fields.insert("bucket".to_owned(), bucket.as_str().to_owned());
        let mut lengths = ANY_LENGTH;
        if let Some(text) = fields.get("policy") {
            let policy = FormPolicy::parse(text)?;
            policy.check(&fields, context.time)?;
            lengths = policy.lengths;
        }
        let headers = headers_of(&fields, &request.headers)?;
        not_implemented::check_headers(request.operation, &headers)?;
        let host = only_header(&request.headers, header::HOST.as_str())?.unwrap_or_default();
        let scheme = if context.is_secure { "https" } else { "http" };
        let location =
            format!("{scheme}://{host}{}/{}", path.trim_end_matches('/'), encode_url(key.as_str()));
        let (operation, query, target) =
            (request.operation, request.query.clone(), Target::Object(bucket, key));
        let acl_uses = request.acl_uses.clone();
        let head =
            CallHead { operation, principal, signature, context, target, query, headers, acl_uses };
        let mut call = Call::assemble(request.shared.clone(), head, None);
        *call.form.get_mut() = Some(Box::new(FormUpload { fields, reader, lengths, location }));
        Ok(call)
    }
}

/// The field `name`, in any case.
pub(crate) fn required<'f>(fields: &'f FormFields, name: &'static str) -> ApiResult<&'f str> {
    let missing = || {
        let message = format!(
            "Bucket POST must contain a field named '{name}'. If it is specified, please check the order of the fields."
        );
        ApiError::argument(name, "", message)
    };
    fields
        .get(&name.to_ascii_lowercase())
        .map(String::as_str)
        .filter(|value| !value.is_empty())
        .ok_or_else(missing)
}

fn headers_of(fields: &FormFields, of_request: &HeaderMap) -> ApiResult<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (name, value) in
        of_request.iter().filter(|(name, _)| REQUEST_HEADERS.contains(&name.as_str()))
    {
        headers.append(name, value.clone());
    }
    // A page sends its unused inputs empty.
    for (name, value) in
        fields.iter().filter(|(name, value)| !value.is_empty() || name.starts_with("x-amz-meta-"))
    {
        let (name, value) = match name.as_str() {
            "acl" => ("x-amz-acl", value),
            "tagging" => ("x-amz-tagging", &tagging_header(value)?),
            name if HEADER_FIELDS.contains(&name)
                || HEADER_PREFIXES.iter().any(|it| name.starts_with(it)) =>
            {
                (name, value)
            }
            _ => continue,
        };
        match (HeaderName::from_bytes(name.as_bytes()), HeaderValue::from_bytes(value.as_bytes())) {
            (Ok(name), Ok(value)) => drop(headers.append(name, value)),
            _ => {
                let error = ApiError::with(
                    Code::InvalidArgument,
                    "A field has characters that no header can have.",
                );
                return Err(error.detail("ArgumentName", clip(name)));
            }
        }
    }
    Ok(headers)
}

/// The value of `x-amz-tagging` for the document in the field `tagging`.
fn tagging_header(document: &str) -> ApiResult<String> {
    let root = Element::parse(document.as_bytes(), "Tagging").map_err(|_| Code::MalformedXml)?;
    match &root.children[..] {
        [set] if set.name == "TagSet" => {
            Ok(tags::to_header(&tags::from_element(set, tags::OBJECT_TAGS_MAX)?))
        }
        _ => Err(Code::MalformedXml.into()),
    }
}
