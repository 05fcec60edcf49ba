//! One request from its head to its reply.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, checksum};
use front::signature::{Claim, Scope, SignatureError, SigningKeys};
use front::{BodyError, Budget, Reply, Share, receive};
use http::header::{self, HeaderName, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body::Body;
use memchr::memchr3_iter;

use crate::call::{Call, with_texts};
use crate::config::Config;
use crate::error::{ApiError, ApiResult, Code};
use crate::ops;

const JSON: HeaderValue = HeaderValue::from_static("application/x-amz-json-1.0");
const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");
const CHECKSUM: HeaderName = HeaderName::from_static("x-amz-crc32");
const TARGET: &str = "x-amz-target";
/// Before the name of an operation.
const TARGETS: [&str; 2] = ["DynamoDB_20120810.", "DynamoDBStreams_20120810."];
const SERVICE: &str = "dynamodb";
/// As the S3 face counts its own: operations have other names.
const REQUESTS: &str = "undercroft_http_requests_total";
const DURATION: &str = "undercroft_http_request_duration_seconds";
/// The part of all memory that bodies may take while they arrive.
const ARRIVING: usize = 4;
/// What is made of a value takes so much memory at most, beside its own bytes: as it was sent, as what it means, and for those to come.
const VALUE_BYTES: usize = 160;
/// So many are worth a closer look.
const MANY_VALUES: usize = 10_000;
/// So many are in the expressions and statements of a request at most: a hundred statements of 8 KiB.
const IN_EXPRESSIONS_MAX: usize = 100 * 8192 / 2;
const KIB: usize = 1024;

/// Answers requests. A clone is another handle of the same.
#[derive(Clone)]
pub struct Service {
    config: Arc<Config>,
    /// Memory for bodies that arrive: anybody who knows the name of a key can send one.
    arriving: Budget,
    /// Memory for what is made of those that were signed, and for replies.
    memory: Budget,
    memory_bytes: usize,
    signing_keys: Arc<SigningKeys>,
    request_ids: Arc<RequestIds>,
}

/// Names for requests: a random number for the first, and the next ones for the others.
struct RequestIds {
    first: u128,
    given: AtomicU64,
}

impl RequestIds {
    fn next(&self) -> String {
        let number = self.given.fetch_add(1, Ordering::Relaxed);
        format!("{:032X}", self.first.wrapping_add(number.into()))
    }
}

impl Service {
    /// Over that configuration.
    pub fn new(config: Config) -> Self {
        let limits = &config.limits;
        // Less could not hold the longest body, which would then wait for ever.
        let arriving = (limits.memory_bytes / ARRIVING).max(limits.body_max_bytes + KIB);
        let memory_bytes = limits.memory_bytes;
        let budget =
            |bytes| Budget::new(bytes, config.runtime.clock.clone(), limits.admission_wait);
        let (arriving, memory) = (budget(arriving), budget(memory_bytes));
        let request_ids =
            RequestIds { first: config.runtime.entropy.u128(), given: AtomicU64::new(0) };
        let (signing_keys, request_ids) = (Arc::default(), Arc::new(request_ids));
        let config = Arc::new(config);
        Self { arriving, memory, memory_bytes, signing_keys, request_ids, config }
    }

    /// Whether this face answers a request, and not another one that shares its address.
    pub fn is_for(headers: &HeaderMap) -> bool {
        headers.contains_key(TARGET)
    }

    /// Answers one request. Never fails: what goes wrong is a reply, too.
    pub async fn handle<B>(&self, request: Request<B>) -> Response<Reply>
    where
        B: Body<Data = Bytes> + Send,
    {
        let runtime = &self.config.runtime;
        let id = self.request_ids.next();
        let (head, body) = request.into_parts();
        let (begun, operation) = (runtime.clock.monotonic(), operation(&head));
        let mut held = Share::default();
        let answer = match operation {
            Some(operation) => self.answer(&head, body, operation, &mut held).await,
            None => Err(ApiError::new(Code::UnknownOperation, "")),
        };
        let code = answer.as_ref().err().map(ApiError::code);
        let (status, body) = match answer {
            Ok(body) => (StatusCode::OK, body),
            Err(error) => error.into_reply(),
        };
        // Some are longer than could be known before. When there is no memory for so long, what was done is told anyway.
        let _ = held.grow(&self.memory, body.len().min(self.memory_bytes)).await;
        let elapsed = (runtime.clock.monotonic() - begun).as_secs_f64();
        // Strangers cannot make up names of metrics.
        let name = operation.filter(|_| !code.is_some_and(Code::is_of_strangers));
        let known = name.and_then(ops::name).unwrap_or("unknown");
        metrics::counter!(REQUESTS, "operation" => known, "status" => status_text(status))
            .increment(1);
        metrics::histogram!(DURATION, "operation" => known).record(elapsed);
        let (code, ms) = (code.map_or("", Code::name), elapsed * 1000.0);
        let (status_code, operation) = (status.as_u16(), operation.unwrap_or_default());
        tracing::info!(target: "api_dynamodb::access", request_id = id, operation, status = status_code, code, ms);
        reply(status, &id, body, held)
    }

    /// The body of the reply. `held` is the memory that it takes, or what is told instead.
    async fn answer<B>(
        &self,
        head: &Parts,
        body: B,
        operation: &str,
        held: &mut Share,
    ) -> ApiResult<Vec<u8>>
    where
        B: Body<Data = Bytes> + Send,
    {
        let config = &self.config;
        let (scope, now) =
            (Scope { region: &config.region, service: SERVICE }, config.runtime.clock.now());
        let claim = Claim::read(&head.headers, scope, now).map_err(|error| unsigned(&error))?;
        // Nothing is read for a stranger.
        let key = config.credentials.find(claim.access_key()).ok_or_else(|| {
            ApiError::new(
                Code::UnknownClient,
                "The security token included in the request is invalid.",
            )
        })?;
        let limits = &config.limits;
        let received = receive(body, limits.body_max_bytes, limits.body_wait, &self.arriving).await;
        let (body, arrived) = received.map_err(no_body)?;
        let signed = claim.verify(head, &body, &key.secret, &self.signing_keys);
        signed.map_err(|error| unsigned(&error))?;
        let wanted = made_of(&body) + ops::reply_bytes(operation);
        // One that wants more than there is has all to itself.
        let memory = self.memory.reserve(wanted.min(self.memory_bytes)).await;
        *held = memory.map_err(|busy| no_body(busy.into()))?;
        drop(arrived);
        let principal = key.principal();
        let host = head.headers.get(header::HOST).and_then(|host| host.to_str().ok());
        let host = host.map(str::to_owned);
        let call = Call { config: config.clone(), principal, body, host };
        ops::run(&call, operation).await
    }
}

/// How much memory a body and what is made of it take at most: each value stands behind a comma or a bracket.
fn made_of(body: &[u8]) -> usize {
    let all = memchr3_iter(b',', b'[', b'{', body).count();
    let mut signs = all;
    if all > MANY_VALUES {
        // Texts have them, too, and only some texts are expressions or statements.
        let is_sign = |(byte, is_text): &(u8, bool)| !is_text && b",[{".contains(byte);
        let outside = with_texts(body).filter(is_sign).count();
        signs = outside + (all - outside).min(IN_EXPRESSIONS_MAX);
    }
    body.len() * 2 + VALUE_BYTES * signs
}

fn no_body(error: BodyError) -> ApiError {
    match error {
        BodyError::TooLong => ApiError::new(Code::TooLarge, "Request size exceeded the limit"),
        BodyError::Broken => ApiError::new(Code::Serialization, error),
        BodyError::Late | BodyError::Busy(_) => ApiError::new(Code::Unavailable, error),
    }
}

/// What a request asks for.
fn operation(head: &Parts) -> Option<&str> {
    let target = head.headers.get(TARGET)?.to_str().ok()?;
    let is_plain =
        head.method == Method::POST && head.uri.path() == "/" && head.uri.query().is_none();
    let operation = TARGETS.iter().find_map(|begin| target.strip_prefix(begin));
    operation.filter(|_| is_plain)
}

/// Labels without allocation.
fn status_text(status: StatusCode) -> &'static str {
    match status {
        StatusCode::OK => "200",
        StatusCode::BAD_REQUEST => "400",
        StatusCode::PAYLOAD_TOO_LARGE => "413",
        StatusCode::INTERNAL_SERVER_ERROR => "500",
        StatusCode::NOT_IMPLEMENTED => "501",
        StatusCode::SERVICE_UNAVAILABLE => "503",
        _ => "other",
    }
}

fn unsigned(error: &SignatureError) -> ApiError {
    let code = match error {
        SignatureError::Missing => Code::MissingToken,
        SignatureError::Incomplete(_) => Code::IncompleteSignature,
        SignatureError::Token => Code::UnknownClient,
        SignatureError::Scope(_) | SignatureError::Time { .. } | SignatureError::Mismatch => {
            Code::InvalidSignature
        }
    };
    ApiError::new(code, error)
}

fn reply(status: StatusCode, id: &str, body: Vec<u8>, held: Share) -> Response<Reply> {
    let crc = checksum(CrcAlgorithm::Crc32IsoHdlc, &body);
    let mut reply = Response::new(Reply::new(body, held));
    *reply.status_mut() = status;
    let headers = reply.headers_mut();
    headers.insert(header::CONTENT_TYPE, JSON);
    headers.insert(CHECKSUM, HeaderValue::from(crc));
    if let Ok(id) = HeaderValue::from_str(id) {
        headers.insert(REQUEST_ID, id);
    }
    reply
}
