//! Builds, signs and sends one request.

use std::collections::BTreeMap;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use md5_lanes::Md5State;
use outbound::{HttpReply, ReplyBody, RequestBody};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::sign::{self, EMPTY_SHA256, UNSIGNED_PAYLOAD, Unsigned};
use crate::{BucketClient, S3Error};

/// A call fails when no byte moves for this long.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// A page of 1,000 versions with the longest keys fits.
const REPLY_MAX_BYTES: usize = 4 << 20;
const MESSAGE_MAX_CHARS: usize = 300;

/// A request in the making.
#[must_use]
pub struct S3Request {
    client: BucketClient,
    method: Method,
    path: String,
    query: BTreeMap<&'static str, String>,
    signed: BTreeMap<String, String>,
    unsigned: Vec<(&'static str, Vec<u8>)>,
    payload: String,
    body: RequestBody,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ErrorDocument {
    code: String,
    message: String,
    region: Option<String>,
}

impl S3Request {
    pub(crate) fn new(client: BucketClient, method: Method, path: String) -> Self {
        let (query, signed, unsigned) = Default::default();
        let (payload, body) = (EMPTY_SHA256.to_owned(), RequestBody::Repeatable(Bytes::new()));
        Self { client, method, path, query, signed, unsigned, payload, body }
    }

    /// Adds a parameter. That of a sub-resource has an empty value.
    pub fn query(mut self, name: &'static str, value: &str) -> Self {
        self.query.insert(name, sign::encode(value, false));
        self
    }

    /// Adds a signed header, whose name is in lower case.
    pub fn header(mut self, name: &str, value: impl Into<String>) -> Self {
        self.signed.insert(name.to_owned(), value.into());
        self
    }

    /// Adds a header that need not be signed, and may have any bytes.
    pub fn raw_header(mut self, name: &'static str, value: Vec<u8>) -> Self {
        self.unsigned.push((name, value));
        self
    }

    /// Sends a document that the signature covers.
    pub fn document(self, bytes: impl Into<Bytes>) -> Self {
        let bytes = bytes.into();
        Self {
            payload: sign::hex(digest(&SHA256, &bytes)),
            body: RequestBody::Repeatable(bytes),
            ..self
        }
    }

    /// [`Self::document`] with `Content-MD5`, which the settings of buckets need.
    pub fn checked_document(self, bytes: impl Into<Bytes>) -> Self {
        let bytes = bytes.into();
        self.header("content-md5", BASE64_STANDARD.encode(Md5State::digest(&bytes))).document(bytes)
    }

    /// Sends `len` bytes that the signature does not cover.
    pub fn body(self, body: RequestBody, len: u64) -> Self {
        let request = self.raw_header("content-length", len.to_string().into_bytes());
        Self { payload: UNSIGNED_PAYLOAD.to_owned(), body, ..request }
    }

    /// Returns a reply of status 2xx.
    ///
    /// # Errors
    /// [`S3Error`], also for an error document in a reply of status 200.
    #[runtime::boxed]
    pub async fn send(self) -> Result<HttpReply, S3Error> {
        let (head, body) = self.open().await?.into_parts();
        let body = body.read_all(REPLY_MAX_BYTES).await?;
        if body[..body.len().min(256)].windows(7).any(|tag| tag == b"<Error>") {
            return Err(refusal(StatusCode::SERVICE_UNAVAILABLE, &head.headers, &body));
        }
        Ok(HttpReply { status: head.status, headers: head.headers, body })
    }

    /// Returns a reply of status 2xx, whose body is yet to be read.
    ///
    /// # Errors
    /// [`S3Error`].
    #[runtime::boxed]
    pub async fn open(self) -> Result<Response<ReplyBody>, S3Error> {
        let client = self.client.clone();
        let request = self.build().ok_or(S3Error::Unsendable)?;
        let reply = client.0.outbound.send(request, SILENCE_MAX).await?;
        if reply.status().is_success() {
            return Ok(reply);
        }
        let (head, body) = reply.into_parts();
        Err(refusal(head.status, &head.headers, &body.read_all(REPLY_MAX_BYTES).await?))
    }

    fn build(mut self) -> Option<Request<RequestBody>> {
        let state = &self.client.0;
        let usual_port = if state.endpoint.is_tls { ":443" } else { ":80" };
        let (authority, stamp) = (state.endpoint.to_string(), sign::stamp(state.clock.now()));
        let host = authority.strip_suffix(usual_port).unwrap_or(&authority);
        let own = [("host", host), ("x-amz-date", &stamp), ("x-amz-content-sha256", &self.payload)];
        self.signed.extend(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let token = state.signer.lock().session_token().map(str::to_owned);
        self.signed.extend(token.map(|token| ("x-amz-security-token".to_owned(), token)));
        let pairs = self.query.iter().map(|(name, value)| format!("{name}={value}"));
        let query = Vec::from_iter(pairs).join("&");
        let folded =
            self.signed.values().map(|it| Vec::from_iter(it.split_ascii_whitespace()).join(" "));
        let folded = Vec::from_iter(folded);
        let headers = self.signed.keys().zip(&folded).map(|(name, value)| (&**name, &**value));
        let unsigned = Unsigned {
            method: self.method.as_str(),
            path: &self.path,
            query: &query,
            headers: &Vec::from_iter(headers),
            payload_hash: &self.payload,
        };
        let authorization = state.signer.lock().authorization(&stamp, &unsigned);
        let mark = if query.is_empty() { "" } else { "?" };
        let uri = format!("{}{}{mark}{query}", state.endpoint.origin(), self.path);
        let mut request = Request::builder().method(self.method).uri(uri).body(self.body).ok()?;
        let signed = self.signed.iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
        let others = self.unsigned.iter().map(|(name, value)| (*name, &value[..]));
        for (name, value) in
            signed.chain(others).chain([("authorization", authorization.as_bytes())])
        {
            let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
            request.headers_mut().insert(name, HeaderValue::from_bytes(value).ok()?);
        }
        Some(request)
    }
}

/// MinIO's admin API writes its errors in JSON.
fn refusal(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> S3Error {
    let document = serde_json::from_slice(body).ok().or_else(|| parse_xml(body).ok());
    let ErrorDocument { code, message, region } = document.unwrap_or_default();
    let message =
        if message.is_empty() { status.canonical_reason().unwrap_or_default() } else { &message };
    let in_header = || Some(headers.get("x-amz-bucket-region")?.to_str().ok()?.to_owned());
    let region = region.or_else(in_header).filter(|it| !it.is_empty()).map(|it| printable(&it));
    S3Error::Refused {
        status,
        code: printable(&code),
        message: printable(message.trim_end_matches('.')),
        region,
    }
}

/// Reads the document of a reply.
///
/// # Errors
/// [`S3Error::Malformed`].
pub fn parse_xml<T: DeserializeOwned>(body: &[u8]) -> Result<T, S3Error> {
    quick_xml::de::from_reader(body).map_err(|_| S3Error::Malformed)
}

/// Another server's text ends up in terminals and logs.
fn printable(text: &str) -> String {
    text.chars().filter(|it| !it.is_control()).take(MESSAGE_MAX_CHARS).collect()
}
