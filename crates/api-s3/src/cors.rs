//! Applies a bucket's CORS rules: answers preflights, and adds the headers to every other reply, errors included.
//!
//! CORS grants no permission. It only tells a browser whether a page may send a request and read the reply.

use std::sync::Arc;

use bucket_web::{CorsGrant, CorsRequest, CorsRules};
use front::Exchange;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::request::Parts;
use http::{Method, StatusCode};
use tenancy::BucketRef;
use tokio::sync::Semaphore;
use types::BucketName;

use crate::address::{Target, clip};
use crate::billing::BilledResource as _;
use crate::config::S3Config;
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
use crate::reply::Reply;
use crate::telemetry::describe;

/// Most look-ups of rules at once. A request that was refused before admission makes one, too.
const LOOK_UPS_MAX: usize = 64;
/// Most headers that a preflight may announce. Each is compared with every pattern of the bucket.
const ANNOUNCED_HEADERS_MAX: usize = 128;

const VARY: HeaderValue = HeaderValue::from_static(
    "Origin, Access-Control-Request-Headers, Access-Control-Request-Method",
);

/// Applies CORS rules for one face.
pub(crate) struct BucketCors {
    gate: tenancy::Gate,
    engine: objects::Engine,
    look_ups: Semaphore,
}

impl BucketCors {
    pub(crate) fn new(config: &S3Config) -> Self {
        let (gate, engine) = (config.gate.clone(), config.engine.clone());
        Self { gate, engine, look_ups: Semaphore::new(LOOK_UPS_MAX) }
    }

    /// Whether the reply to a request needs [`Self::add_headers`].
    pub(crate) fn concerns(head: &Parts) -> bool {
        head.headers.contains_key(header::ORIGIN) && head.method != Method::OPTIONS
    }

    /// Answers `OPTIONS`. It ignores the query and any signature, because a browser sends a presigned URL with this method, too.
    pub(crate) async fn preflight(
        &self,
        head: &Parts,
        target: &Target,
        exchange: &mut Exchange,
    ) -> ApiResult<Reply> {
        describe(exchange, "Preflight", target);
        let bad = |message: String| ApiError::with(Code::BadRequest, message);
        let origin = text(&head.headers, header::ORIGIN)
            .ok_or_else(|| bad("Insufficient information. Origin request header needed.".into()))?;
        let method = text(&head.headers, header::ACCESS_CONTROL_REQUEST_METHOD)
            .ok_or_else(|| bad("Invalid Access-Control-Request-Method: null".into()))?;
        let headers = announced_headers(&head.headers).ok_or_else(|| {
            bad(format!(
                "Access-Control-Request-Headers must list at most {ANNOUNCED_HEADERS_MAX} header names."
            ))
        })?;
        let forbidden = |why: &str| {
            ApiError::with(Code::AccessForbidden, format!("CORSResponse: {why}"))
                .detail("Method", clip(method))
                .detail("ResourceType", if target.key().is_some() { "OBJECT" } else { "BUCKET" })
        };
        let bucket = target.bucket().ok_or_else(|| forbidden("Bucket not found"))?;
        exchange.mark_checked();
        exchange.admit_anonymous().await.map_err(|_| Code::SlowDown)?;
        let (bucket, rules) = match self.rules(bucket).await {
            Err(error) if error.code() == Code::NoSuchBucket => Err(forbidden("Bucket not found")),
            found => found?.ok_or_else(|| forbidden("CORS is not enabled for this bucket.")),
        }?;
        let request = CorsRequest { origin, method, headers: &headers };
        let grant = rules.grant(request).ok_or_else(|| {
            forbidden(
                "This CORS request is not allowed. No CORS rule of the bucket allows its Origin together with its \
                 Access-Control-Request-Method and all of its Access-Control-Request-Headers.",
            )
        })?;
        bucket.charge()?;
        let mut reply = Reply::empty(StatusCode::OK);
        reply.headers.insert(header::VARY, VARY);
        set_grant(&mut reply, request, grant);
        Ok(reply)
    }

    /// Lets the page that sent a request read the reply, if a rule allows it. Rules that cannot be read allow nothing.
    pub(crate) async fn add_headers(&self, head: &Parts, bucket: &BucketName, reply: &mut Reply) {
        let Some(origin) = text(&head.headers, header::ORIGIN) else { return };
        let Ok(Some((_, rules))) = self.rules(bucket).await else { return };
        // Also without a grant: a cache must not give this reply to an allowed origin.
        reply.headers.insert(header::VARY, VARY);
        // As on AWS, an announced method counts outside a preflight, too. A page cannot set that header.
        let method = text(&head.headers, header::ACCESS_CONTROL_REQUEST_METHOD);
        let request =
            CorsRequest { origin, method: method.unwrap_or(head.method.as_str()), headers: &[] };
        if let Some(grant) = rules.grant(request) {
            set_grant(reply, request, grant);
        }
    }

    async fn rules(&self, bucket: &BucketName) -> ApiResult<Option<(BucketRef, Arc<CorsRules>)>> {
        let _turn = self.look_ups.acquire().await.map_err(|_| Code::ServiceUnavailable)?;
        let proof = self.gate.own_settings(bucket.clone()).await.map_err(mapping::refusal)?;
        let rules = self.engine.applied_cors(&proof).await.map_err(mapping::failure)?;
        Ok(rules.map(|rules| (proof.into_resource(), rules)))
    }
}

fn text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok().filter(|text| !text.is_empty())
}

/// The names in `Access-Control-Request-Headers`, in lower case; `None` if they are too many or not ASCII.
fn announced_headers(headers: &HeaderMap) -> Option<Vec<String>> {
    let mut names = Vec::new();
    for value in headers.get_all(header::ACCESS_CONTROL_REQUEST_HEADERS) {
        for name in value.to_str().ok()?.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            if names.len() == ANNOUNCED_HEADERS_MAX {
                return None;
            }
            names.push(name.to_ascii_lowercase());
        }
    }
    Some(names)
}

fn set_grant(reply: &mut Reply, request: CorsRequest<'_>, grant: CorsGrant<'_>) {
    if grant.is_for_any_origin {
        reply.set(header::ACCESS_CONTROL_ALLOW_ORIGIN, "*");
    } else {
        reply.set(header::ACCESS_CONTROL_ALLOW_ORIGIN, request.origin);
        reply.set(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, "true");
    }
    for (name, values) in [
        (header::ACCESS_CONTROL_ALLOW_METHODS, grant.rule.methods.as_slice()),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, request.headers),
        (header::ACCESS_CONTROL_EXPOSE_HEADERS, grant.rule.exposed_headers.as_slice()),
    ] {
        if !values.is_empty() {
            reply.set(name, &values.join(", "));
        }
    }
    if let Some(seconds) = grant.rule.max_age_seconds {
        reply.headers.insert(header::ACCESS_CONTROL_MAX_AGE, seconds.into());
    }
}
