//! One request from its head to its reply: gate, signature, admission, operation, and what every reply carries.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base64::Engine as _;
use bytes::Bytes;
use front::Idle;
use http::header::{self, HeaderName, HeaderValue};
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use http_body::Body;
use objects::Shortage;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::Instrument as _;

use crate::address::{Domains, Target};
use crate::body::{ChunkSigner, RequestBody, Wire};
use crate::call::{Call, Shared, TREE_MAX_BYTES};
use crate::config::S3Config;
use crate::error::{ApiError, ApiResult, Code};
use crate::health::{Health, metadata_check};
use crate::misdirected;
use crate::pages::Pages;
use crate::reply::{Reply, ReplyBody, Sending};
use crate::request_checks::{self, Admitted, BUCKET_REGION, Policy};
use crate::telemetry::{Record, Telemetry};
use crate::verifier::Verifier;
use crate::wire::Lingering;

const SERVER: HeaderValue = HeaderValue::from_static("Undercroft");
const REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");
const HOST_ID: HeaderName = HeaderName::from_static("x-amz-id-2");
const SERVER_TIMING: HeaderName = HeaderName::from_static("server-timing");

/// Less could not hold the longest document that an operation takes, which would then wait for ever.
const XML_MEMORY_MIN_BYTES: usize = 16 << 20;

/// Answers requests.
pub(crate) struct Service {
    shared: Arc<Shared>,
    policy: Policy,
    verifier: Verifier,
    places: Arc<Semaphore>,
    waiting: AtomicUsize,
    host_id: String,
    telemetry: Arc<Telemetry>,
    health: Health,
}

impl Service {
    /// Over that configuration.
    pub(crate) fn new(config: S3Config) -> Self {
        let mut host_id = [0; 24];
        config.runtime.entropy.fill(&mut host_id);
        let policy = Policy {
            region: config.region.clone(),
            domains: Domains::new(&config.domains),
            version_2: config.signature_version_2,
        };
        let verifier = Verifier::new(config.credentials.clone());
        let places = Arc::new(Semaphore::new(config.limits.max_in_flight));
        let xml_memory = config.limits.xml_memory_bytes.max(XML_MEMORY_MIN_BYTES) / 1024;
        let tree_memory = xml_memory.max(TREE_MAX_BYTES / 1024);
        let (xml_memory, tree_memory) =
            (Arc::new(Semaphore::new(xml_memory)), Arc::new(Semaphore::new(tree_memory)));
        let limits = &config.limits;
        let clock = config.runtime.clock.clone();
        let telemetry = Arc::new(Telemetry::new(clock.clone(), limits.slow_request));
        let reads = metadata_check(config.engine.clone());
        let health = Health::new(reads, config.health.clone(), clock.clone());
        let pages = Pages::new(limits.page_memory_bytes, clock, limits.admission_wait);
        Self {
            shared: Arc::new(Shared { config, xml_memory, tree_memory, pages }),
            policy,
            verifier,
            places,
            waiting: AtomicUsize::new(0),
            host_id: base64::engine::general_purpose::STANDARD.encode(host_id),
            telemetry,
            health,
        }
    }

    /// Answers one request. Never fails: what goes wrong is a reply too.
    pub(crate) async fn handle<B>(self: Arc<Self>, request: Request<B>) -> Response<Sending>
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
        B::Error: Send,
    {
        let runtime = &self.shared.config.runtime;
        let id = format!("{:016X}", runtime.entropy.nonzero_u64());
        let (parts, body) = request.into_parts();
        let mut record = Record::begin(self.telemetry.clone(), id, &parts);
        let expects = parts.headers.contains_key(header::EXPECT);
        // Nobody says 100 (Continue) when there is nothing to continue with, and aws-cli takes the reply behind such a
        // one apart wrongly: it waits a minute after an empty file.
        let unasked = expects && body.is_end_stream();
        let body = Lingering::new(body, expects, record.meter(), runtime.clock.clone());
        let held_back = body.held_back();
        let span = record.span().clone();
        let mut reply = match self.answer(&parts, body, &mut record).instrument(span).await {
            Ok(reply) => {
                record.answer(reply.status.as_u16(), "");
                reply
            }
            Err(error) => {
                record.answer(error.code().status_code(), error.code().as_str());
                self.refusal(&parts, &error, record.request_id())
            }
        };
        if held_back.is_true() || unasked {
            // Said, not just done: a client would send its next request into the closing connection.
            reply.headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        self.finish(reply, record)
    }

    async fn answer<B>(
        &self,
        parts: &Parts,
        body: Lingering<B>,
        record: &mut Record,
    ) -> ApiResult<Reply>
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
        B::Error: Send,
    {
        if let Some(reply) = self.health.answer(parts).await {
            record.about("HealthCheck", &Target::Service);
            return reply;
        }
        let now = self.shared.config.runtime.clock.now();
        let admitted = request_checks::check(parts, now, &self.policy);
        record.phases.gate = record.elapsed();
        let admitted = admitted?;
        record.about(admitted.operation.name(), &admitted.target);
        let verified = self.verifier.verify(parts, &admitted).await;
        record.phases.auth = record.elapsed();
        let (principal, secret) = verified?;
        let wire = body.into_authenticated_wire();
        // Only now: a stranger takes no place, none in the queue for one, and slows no repair down.
        let foreground = self.shared.config.engine.throttle().foreground();
        let place = self.admit().await;
        record.phases.wait = record.elapsed();
        record.admit(place?, foreground);
        misdirected::check_buckets(&self.shared.config, &principal, &admitted).await?;
        let operation = admitted.operation;
        let call = self.call(admitted, principal, &secret, wire);
        let place = self.shared.pages.place_for(operation).await?;
        let mut reply = match operation.run(call).await {
            Err(error) if error.code() == Code::StorageFull => {
                return Err(self.say_what_is_missing(parts, error).await);
            }
            answer => answer?,
        };
        if let Some(place) = place {
            place.attach(&mut reply);
        }
        Ok(reply)
    }

    /// Says how much room a request would have needed, if that is the drives'.
    async fn say_what_is_missing(&self, parts: &Parts, error: ApiError) -> ApiError {
        let len = parts.headers.get(header::CONTENT_LENGTH).and_then(|len| len.to_str().ok());
        let len = len.and_then(|len| len.parse().ok()).unwrap_or(0);
        let Some(missing) = self.shared.config.engine.shortage(len).await else { return error };
        let Shortage { drives, bytes } = missing;
        let message = format!(
            "{} {drives} drives have too little room for it: {bytes} bytes are missing on the fullest.",
            error.message()
        );
        ApiError::with(Code::StorageFull, message)
    }

    fn call(
        &self,
        admitted: Admitted,
        principal: tenancy::Principal,
        secret: &tenancy::Secret,
        wire: Wire,
    ) -> Call {
        let Admitted { target, query, headers, claim, payload, body_len, .. } = admitted;
        let config = &self.shared.config;
        let body = body_len.map(|len| {
            let idle = Idle::new(config.runtime.clock.clone(), config.limits.body_idle);
            let signer = || ChunkSigner::of_claim(&claim, secret.expose());
            RequestBody::new(wire, payload, len, signer, idle)
        });
        Call {
            shared: self.shared.clone(),
            principal,
            target,
            query,
            headers,
            body: Mutex::new(body),
        }
    }

    /// A place among the requests under way. Nothing of a body has been read by then.
    async fn admit(&self) -> ApiResult<OwnedSemaphorePermit> {
        if let Ok(permit) = self.places.clone().try_acquire_owned() {
            return Ok(permit);
        }
        let limits = &self.shared.config.limits;
        let waiting = Waiting::begin(&self.waiting);
        if waiting.before >= limits.max_in_flight {
            return Err(Code::SlowDown.into());
        }
        tokio::select! {
            permit = self.places.clone().acquire_owned() => {
                permit.map_err(|_| Code::ServiceUnavailable.into())
            }
            () = self.shared.config.runtime.clock.sleep(limits.admission_wait) => {
                Err(Code::SlowDown.into())
            }
        }
    }

    fn refusal(&self, parts: &Parts, error: &ApiError, request_id: &str) -> Reply {
        let mut reply = Reply::empty(error.code().status());
        let host = parts.headers.get(header::HOST).and_then(|h| h.to_str().ok());
        let path = parts.uri.path();
        let target = Target::resolve(host.unwrap_or_default(), path, &self.policy.domains);
        if parts.method == Method::HEAD {
            // Clients find a bucket's region with HeadBucket, even without permission or signature.
            if reply.status == StatusCode::FORBIDDEN && matches!(target, Ok(Target::Bucket(_))) {
                reply.set(BUCKET_REGION, &self.policy.region);
            }
        } else if error.code() != Code::NotModified {
            let resource = target.map_or_else(|_| path.to_owned(), |target| target.resource());
            reply.set_xml(error.to_xml(&resource, request_id, &self.host_id));
        }
        for (name, value) in error.headers() {
            reply.set(name.clone(), value);
        }
        reply
    }

    fn finish(&self, reply: Reply, mut record: Record) -> Response<Sending> {
        let Reply { status, mut headers, body } = reply;
        let timing = record.answered();
        headers.insert(header::SERVER, SERVER);
        for (name, value) in [
            (REQUEST_ID, record.request_id()),
            (HOST_ID, self.host_id.as_str()),
            (SERVER_TIMING, timing.as_str()),
        ] {
            if let Ok(value) = HeaderValue::from_str(value) {
                headers.insert(name, value);
            }
        }
        if let ReplyBody::Bytes(bytes) = &body {
            headers.insert(header::CONTENT_LENGTH, bytes.len().into());
        }
        let mut response = Response::new(Sending::new(body, record));
        *response.status_mut() = status;
        *response.headers_mut() = headers;
        response
    }
}

/// Counts a request that waits for a place.
struct Waiting<'s> {
    count: &'s AtomicUsize,
    before: usize,
}

impl<'s> Waiting<'s> {
    fn begin(count: &'s AtomicUsize) -> Self {
        Self { count, before: count.fetch_add(1, Ordering::Relaxed) }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
    }
}
