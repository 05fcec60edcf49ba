//! The S3 face behind the front's pipeline: request checks, signature, admission, operation, and the error form.

use std::sync::Arc;

use base64::Engine as _;
use front::signature::Verifier;
use front::{Api, Exchange, Face, IncomingBody};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::header::{self, HeaderName, HeaderValue};
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use objects::Shortage;
use tokio::sync::Semaphore;

use crate::address::{Domains, Target, clip};
use crate::body::Broken;
use crate::call::{Call, Shared, TREE_MAX_BYTES};
use crate::config::S3Config;
use crate::error::{ApiError, ApiResult, Code};
use crate::headers::BUCKET_REGION;
use crate::health::{Health, metadata_check};
use crate::misdirected;
use crate::pages::Pages;
use crate::reply::{Reply, ReplyBody};
use crate::request_checks::{self, Policy};
use crate::s3_control;
use crate::telemetry::describe;
use crate::veeam::VeeamDocument;

const SERVER: HeaderValue = HeaderValue::from_static("Undercroft");
const HOST_ID: HeaderName = HeaderName::from_static("x-amz-id-2");

/// Less could not hold the longest document that an operation takes, which would then wait for ever.
const XML_MEMORY_MIN_BYTES: usize = 16 << 20;

/// Answers requests.
pub(crate) struct Service {
    shared: Arc<Shared>,
    policy: Policy,
    verifier: Verifier,
    host_id: String,
    health: Health,
}

impl Face for Service {
    fn api(&self) -> Api {
        Api::S3
    }

    fn answer<'a>(
        &'a self,
        request: Request<IncomingBody>,
        exchange: &'a mut Exchange,
    ) -> BoxFuture<'a, Response<ReplyBody>> {
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let reply = self.run(&parts, body, exchange).await.unwrap_or_else(|error| {
                exchange.set_error_code(error.code().as_str());
                self.refusal(&parts, &error, exchange.info().id.as_str())
            });
            self.finish(reply)
        })
    }
}

impl Service {
    /// Over that configuration.
    pub(crate) fn new(config: S3Config) -> Self {
        let mut host_id = [0; 24];
        config.runtime.entropy.fill(&mut host_id);
        let policy = Policy {
            region: config.region.clone(),
            any_region: config.any_region,
            domains: Domains::new(&config.domains),
            version_2: config.signature_version_2,
        };
        let verifier = Verifier::new(config.credentials.clone());
        let xml_memory = config.limits.xml_memory_bytes.max(XML_MEMORY_MIN_BYTES) / 1024;
        let tree_memory = xml_memory.max(TREE_MAX_BYTES / 1024);
        let (xml_memory, tree_memory) =
            (Arc::new(Semaphore::new(xml_memory)), Arc::new(Semaphore::new(tree_memory)));
        let limits = &config.limits;
        let clock = config.runtime.clock.clone();
        let reads = metadata_check(config.engine.clone());
        let health = Health::new(reads, config.health.clone(), clock.clone());
        let pages = Pages::new(limits.page_memory_bytes, clock, limits.admission_wait);
        Self {
            shared: Arc::new(Shared { config, xml_memory, tree_memory, pages }),
            policy,
            verifier,
            host_id: base64::engine::general_purpose::STANDARD.encode(host_id),
            health,
        }
    }

    async fn run(
        &self,
        parts: &Parts,
        body: IncomingBody,
        exchange: &mut Exchange,
    ) -> ApiResult<Reply> {
        if let Some(reply) = self.health.answer(parts).await {
            describe(exchange, "HealthCheck", &Target::Service);
            return reply;
        }
        let context = exchange.info().context(self.shared.config.runtime.clock.now());
        let admitted = request_checks::check(parts, context, &self.policy)?;
        exchange.mark_checked();
        describe(exchange, admitted.operation.name(), &admitted.target);
        let verified = request_checks::verify(&self.verifier, parts, &admitted)?;
        exchange.admit(Some(verified.principal.account)).await.map_err(|_| Code::SlowDown)?;
        let wire = body.map_err(|_| Broken).boxed_unsync();
        misdirected::check_buckets(&self.shared.config, &verified.principal, &admitted).await?;
        let operation = admitted.operation;
        let call = Call::new(self.shared.clone(), admitted, verified, wire);
        let place = self.shared.pages.place_for(operation).await?;
        let answer = match VeeamDocument::read_by(operation, &call) {
            Some(document) => document.answer(operation, call).boxed(),
            None => operation.run(call),
        };
        let mut reply = match answer.await {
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
        } else if s3_control::is_request(parts) {
            reply.set_xml(error.to_control_xml(&clip(path), request_id, &self.host_id));
        } else if error.code() != Code::NotModified {
            let resource = target.map_or_else(|_| clip(path), |target| target.resource());
            reply.set_xml(error.to_xml(&resource, request_id, &self.host_id));
        }
        for (name, value) in error.headers() {
            reply.set(name.clone(), value);
        }
        reply
    }

    fn finish(&self, reply: Reply) -> Response<ReplyBody> {
        let Reply { status, mut headers, body } = reply;
        headers.insert(header::SERVER, SERVER);
        if let Ok(host_id) = HeaderValue::from_str(&self.host_id) {
            headers.insert(HOST_ID, host_id);
        }
        let mut response = Response::new(body);
        *response.status_mut() = status;
        *response.headers_mut() = headers;
        response
    }
}
