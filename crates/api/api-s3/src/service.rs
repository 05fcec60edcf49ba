//! The S3 face behind the front's pipeline: request checks, signature, admission, operation, and the error form.

use std::sync::Arc;

use base64::Engine as _;
use front::signature::Verifier;
use front::{Api, Budget, Exchange, Face, IncomingBody};
use futures::future::BoxFuture;
use http::header::{self, HeaderName};
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use tenancy::Principal;

use crate::access_log::{LoggedRequest, RequestDoor};
use crate::address::{Domains, Target, clip};
use crate::billing::slow_down;
use crate::blocking::SCAN_BYTES;
use crate::body::Broken;
use crate::call::{AclUses, Call, Shared, TREE_MAX_BYTES};
use crate::config::S3Config;
use crate::cors::BucketCors;
use crate::dispatch;
use crate::error::{ApiError, ApiResult, Code};
use crate::form::PostedForm;
use crate::headers::BUCKET_REGION;
use crate::health::{Health, metadata_check};
use crate::misdirected;
use crate::ops::Operation;
use crate::pages::PAGE_BYTES;
use crate::reply::{Reply, ReplyBody};
use crate::request_checks::{self, Policy};
use crate::s3_control;
use crate::telemetry::describe;

const HOST_ID: HeaderName = HeaderName::from_static("x-amz-id-2");

/// In each part of this, one tenant's share holds the longest document that an operation takes.
const XML_MEMORY_MIN_BYTES: usize = 18 << 20;

/// Answers requests.
pub(crate) struct Service {
    pub(crate) shared: Arc<Shared>,
    cors: BucketCors,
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
            // A request that fails its checks, such as an expired link, must also show under its bucket.
            if exchange.is_traced()
                && let Ok(target) = self.target(&parts)
            {
                front::trace_object(target.bucket(), target.key());
            }
            let logged = self.begin_access_log(&parts, exchange).await;
            let acl_uses = logged.as_ref().map(LoggedRequest::acl_uses);
            let mut reply =
                self.run(&parts, body, acl_uses, exchange).await.unwrap_or_else(|error| {
                    exchange.set_error_code(error.code().as_str());
                    self.refusal(&parts, &error, exchange.info().id.as_str())
                });
            if BucketCors::concerns(&parts)
                && let Ok(target) = self.target(&parts)
            {
                Box::pin(self.cors.add_headers(&parts, target.bucket(), &mut reply)).await;
            }
            if let Some(logged) = logged {
                logged.complete(&self.shared.config, exchange, &mut reply).await;
            }
            self.finish(reply)
        })
    }
}

/// Waits for the request's turn.
pub(crate) async fn admit(exchange: &mut Exchange, principal: Option<&Principal>) -> ApiResult<()> {
    exchange.set_signer(principal);
    let admitted = match principal {
        Some(principal) => exchange.admit(Some(principal.account)).await,
        None => exchange.admit_anonymous().await.map_err(Into::into),
    };
    admitted.map_err(slow_down)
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
            version_2_headers: config.signature_version_2_headers,
        };
        let verifier = Verifier::new(config.credentials.clone());
        let limits = &config.limits;
        let clock = config.runtime.clock.clone();
        let reads = metadata_check(config.engine.clone());
        let health =
            Health::new([reads, config.health.clone(), config.may_stop.clone()], clock.clone());
        let budget = |bytes| Budget::new(bytes, clock.clone(), limits.admission_wait);
        let text_bytes = limits.xml_memory_bytes.max(XML_MEMORY_MIN_BYTES);
        let completion_bytes = text_bytes / 3;
        let completion_memory = budget(completion_bytes);
        let xml_memory = budget(text_bytes - completion_bytes);
        let tree_memory = budget(limits.xml_memory_bytes.max(TREE_MAX_BYTES));
        let page_memory = budget(limits.page_memory_bytes.max(PAGE_BYTES));
        let scan_memory = budget(limits.page_memory_bytes.max(4 * SCAN_BYTES));
        let query_memory = runtime::FairSemaphore::new(limits.query_memory_bytes);
        Self {
            cors: BucketCors::new(&config),
            shared: Arc::new(Shared {
                config,
                xml_memory,
                completion_memory,
                tree_memory,
                page_memory,
                scan_memory,
                query_memory,
            }),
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
        acl_uses: Option<AclUses>,
        exchange: &mut Exchange,
    ) -> ApiResult<Reply> {
        if parts.method == Method::OPTIONS {
            return Box::pin(self.cors.preflight(parts, &self.target(parts)?, exchange)).await;
        }
        if let Some(reply) = self.health.answer(parts).await {
            describe(exchange, "HealthCheck", &Target::Service);
            exchange.exempt_from_usage();
            return Ok(reply);
        }
        let context = exchange.info().context(self.shared.config.runtime.clock.now());
        let admitted = request_checks::check(parts, context, &self.policy)?;
        exchange.mark_checked();
        describe(exchange, admitted.operation.name(), &admitted.target);
        let info = *exchange.info();
        let verified =
            request_checks::verify(&self.verifier, parts, &admitted, &info, &exchange.pacer())
                .await?;
        let wire = body.map_err(|_| Broken).boxed_unsync();
        if admitted.operation == Operation::PostObject {
            let request = Call::new(self.shared.clone(), admitted, verified, wire, acl_uses);
            return Box::pin(self.run_form(request, parts.uri.path(), exchange)).await;
        }
        let principal = verified.as_ref().map(|verified| &verified.principal);
        admit(exchange, principal).await?;
        misdirected::check_buckets(&self.shared.config, principal, &admitted).await?;
        if admitted.operation == Operation::ListenBucketNotification {
            exchange.begin_waiting();
        }
        dispatch::perform(Call::new(self.shared.clone(), admitted, verified, wire, acl_uses)).await
    }

    /// A form names its signer and its key in its body, so its fields are read before admission.
    async fn run_form(
        &self,
        request: Call,
        path: &str,
        exchange: &mut Exchange,
    ) -> ApiResult<Reply> {
        let (form, checks) = (PostedForm::read(request).await?, (&self.verifier, &self.policy));
        let signer =
            request_checks::verify_form(&form.request, &form.fields, checks, &exchange.pacer())
                .await?;
        admit(exchange, signer.as_ref().map(|(principal, _)| principal)).await?;
        let call = form.into_call(signer, path)?;
        describe(exchange, call.operation.name(), &call.target);
        dispatch::perform(call).await
    }

    async fn begin_access_log(
        &self,
        parts: &Parts,
        exchange: &mut Exchange,
    ) -> Option<LoggedRequest> {
        // A probe of the process must not wait for the store.
        if Health::claims(parts) {
            return None;
        }
        let request = (parts, RequestDoor::Rest(&self.host_id));
        LoggedRequest::begin(&self.shared.config, request, &self.target(parts).ok()?, exchange)
            .await
    }

    /// The target of a request that has not passed the request checks.
    fn target(&self, parts: &Parts) -> ApiResult<Target> {
        let host = parts.headers.get(header::HOST).and_then(|host| host.to_str().ok());
        Target::resolve(host.unwrap_or_default(), parts.uri.path(), &self.policy.domains)
    }

    fn refusal(&self, parts: &Parts, error: &ApiError, request_id: &str) -> Reply {
        let mut reply = Reply::empty(error.code().status());
        let (path, target) = (parts.uri.path(), self.target(parts));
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

    fn finish(&self, mut reply: Reply) -> Response<ReplyBody> {
        reply.set(HOST_ID, &self.host_id);
        reply.into_response()
    }
}
