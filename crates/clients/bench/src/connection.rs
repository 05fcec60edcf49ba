//! One persistent HTTP/1.1 connection that signs what it sends.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http::{HeaderValue, Method, Request, Response, header};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1::SendRequest;
use runtime::Clock;

use crate::discard::DiscardSwitch;
use crate::payload::Payload;
use crate::sign::{EMPTY_SHA256, SigningKey, UNSIGNED_PAYLOAD};
use crate::{Credentials, Endpoint, Failure};

/// Most bytes kept of a reply that is read into memory; a page of a listing is well below.
const REPLY_MAX_BYTES: usize = 16 << 20;
/// DynamoDB tells its protocols apart by this.
const TABLES_CONTENT_TYPE: &str = "application/x-amz-json-1.0";

/// A request, before it is signed.
#[derive(Default)]
pub(crate) struct Call {
    pub(crate) method: Method,
    /// Percent-encoded.
    pub(crate) path: String,
    /// Percent-encoded, in the order of the names.
    pub(crate) query: String,
    pub(crate) body: Payload,
    /// The value of the `Range` header.
    pub(crate) range: Option<String>,
    /// What DynamoDB is to do.
    pub(crate) target: Option<String>,
}

/// What to do with the body of a successful reply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Take {
    /// Count its bytes and let them go.
    Length,
    /// Keep it.
    Bytes,
}

/// A successful reply.
pub(crate) struct Reply {
    /// Length of the body in bytes.
    pub(crate) len: u64,
    /// The body, when it was to be kept.
    pub(crate) bytes: Bytes,
    pub(crate) etag: Option<HeaderValue>,
}

/// A connection to the endpoint, made when it is first needed and again after it broke.
pub(crate) struct Connection {
    endpoint: Endpoint,
    authority: String,
    credentials: Credentials,
    region: String,
    service: &'static str,
    sign_payload: bool,
    clock: Arc<dyn Clock>,
    sender: Option<SendRequest<Payload>>,
    discard: DiscardSwitch,
    key: SigningKey,
}

impl Connection {
    pub(crate) fn new(
        endpoint: &Endpoint,
        credentials: Credentials,
        region: &str,
        sign_payload: bool,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            endpoint: endpoint.clone(),
            authority: endpoint.authority(),
            credentials,
            region: region.to_owned(),
            service: "s3",
            sign_payload,
            clock,
            sender: None,
            discard: DiscardSwitch::default(),
            key: SigningKey::default(),
        }
    }

    /// One for DynamoDB's API, which has every body signed.
    pub(crate) fn for_tables(
        endpoint: &Endpoint,
        credentials: Credentials,
        region: &str,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self { service: "dynamodb", ..Self::new(endpoint, credentials, region, true, clock) }
    }

    /// Connects now.
    pub(crate) async fn connect(&mut self) -> std::io::Result<()> {
        // Boxed, so that the future of each request does not carry the size of a handshake.
        let connecting = Box::pin(self.endpoint.connect(self.discard.clone(), &*self.clock));
        self.sender = Some(connecting.await?);
        Ok(())
    }

    /// Sends a request and reads the whole reply.
    ///
    /// A kept connection that the server closed meanwhile is replaced once: all requests that are
    /// made here may be repeated.
    ///
    /// # Errors
    /// [`Failure::Status`] for a reply that is not a success; other failures close the connection.
    pub(crate) async fn call(&mut self, call: &Call, take: Take) -> Result<Reply, Failure> {
        let kept = self.sender.is_some();
        let response = match self.send(call).await {
            Err(Failure::Broken) if kept => self.send(call).await?,
            outcome => outcome?,
        };
        let status = response.status();
        let take = if status.is_success() { take } else { Take::Bytes };
        // A chunked body has its framing between its bytes.
        self.discard.set(take == Take::Length && response.body().size_hint().exact().is_some());
        let reply = match read(response, take).await {
            Ok(reply) => reply,
            Err(failure) => {
                self.sender = None;
                return Err(failure);
            }
        };
        if status.is_success() {
            return Ok(reply);
        }
        let text = String::from_utf8_lossy(&reply.bytes);
        let code =
            xml::scan::text_of(&text, "Code").or_else(|| json_code(&text)).unwrap_or_default();
        // What a stranger sends goes into a report only if it looks like a code.
        let plain = code.len() <= 64 && code.bytes().all(|b| b.is_ascii_alphanumeric());
        let code = if plain { code } else { String::new() };
        Err(Failure::Status { status: status.as_u16(), code })
    }

    async fn send(&mut self, call: &Call) -> Result<Response<Incoming>, Failure> {
        let request = self.sign(call).ok_or(Failure::Broken)?;
        self.discard.set(false);
        if self.sender.is_none() {
            self.connect().await.map_err(|_| Failure::Connect)?;
        }
        // Taken out, so that a call that is dropped halfway leaves no connection behind.
        let mut sender = self.sender.take().ok_or(Failure::Connect)?;
        sender.ready().await.map_err(|_| Failure::Broken)?;
        let response = sender.send_request(request).await.map_err(|_| Failure::Broken)?;
        self.sender = Some(sender);
        Ok(response)
    }

    /// `None` when the path or a header holds what HTTP cannot carry.
    fn sign(&mut self, call: &Call) -> Option<Request<Payload>> {
        let now = self.clock.now();
        if self.key.second != Some(now.seconds()) {
            self.key = SigningKey::new(&self.credentials, &self.region, self.service, now);
        }
        let hash = match (call.body.len(), self.sign_payload) {
            (0, _) => EMPTY_SHA256.to_owned(),
            (_, true) => call.body.sha256(),
            (_, false) => UNSIGNED_PAYLOAD.to_owned(),
        };
        let token = self.credentials.session_token.as_deref();
        let mut headers = Vec::new();
        headers.extend(call.target.as_ref().map(|_| ("content-type", TABLES_CONTENT_TYPE)));
        headers.push(("host", self.authority.as_str()));
        headers.extend(call.range.as_deref().map(|range| ("range", range)));
        headers.extend([("x-amz-content-sha256", hash.as_str()), ("x-amz-date", &self.key.stamp)]);
        headers.extend(token.map(|token| ("x-amz-security-token", token)));
        headers.extend(call.target.as_deref().map(|target| ("x-amz-target", target)));
        let authorization = self.key.authorization(call, &headers, &hash);
        let target = match call.query.as_str() {
            "" => call.path.clone(),
            query => format!("{}?{query}", call.path),
        };
        let mut request = Request::builder().method(call.method.clone()).uri(target);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        if matches!(call.method, Method::PUT | Method::POST) && call.body.len() == 0 {
            // hyper leaves this out when there is no body, and S3 refuses an object of undeclared length.
            request = request.header(header::CONTENT_LENGTH, 0);
        }
        let authorization = HeaderValue::try_from(authorization).ok()?;
        request.header(header::AUTHORIZATION, authorization).body(call.body.clone()).ok()
    }
}

/// The code of a refusal of DynamoDB's: the end of its `__type`.
fn json_code(text: &str) -> Option<String> {
    let refusal: serde_json::Value = serde_json::from_str(text).ok()?;
    refusal["__type"].as_str()?.rsplit('#').next().map(str::to_owned)
}

async fn read(response: Response<Incoming>, take: Take) -> Result<Reply, Failure> {
    let (mut head, mut body) = response.into_parts();
    let (mut len, mut kept) = (0, BytesMut::new());
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|_| Failure::Broken)?;
        let Some(data) = frame.data_ref() else { continue };
        len += data.len() as u64;
        if take == Take::Bytes {
            if kept.len() + data.len() > REPLY_MAX_BYTES {
                return Err(Failure::WrongLength);
            }
            kept.extend_from_slice(data);
        }
    }
    Ok(Reply { len, bytes: kept.freeze(), etag: head.headers.remove(header::ETAG) })
}
