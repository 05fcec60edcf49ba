//! Applies a bucket's CORS rules: answers preflights, and adds the headers to every other reply, errors included.
//!
//! CORS grants no permission. It only tells a browser whether a page may send a request and read the reply.

use std::sync::Arc;

use bucket_web::{CorsGrant, CorsRequest, CorsRule, CorsRules};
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
use crate::features::dialect;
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
    /// The origins that may use a bucket without rules.
    default_origins: Option<Vec<String>>,
}

impl BucketCors {
    pub(crate) fn new(config: &S3Config) -> Self {
        let (gate, engine) = (config.gate.clone(), config.engine.clone());
        let default_origins = config.dialect.as_ref().map(|dialect| dialect.cors_origins.clone());
        Self { gate, engine, look_ups: Semaphore::new(LOOK_UPS_MAX), default_origins }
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
        exchange.mark_checked();
        exchange.admit_anonymous().await.map_err(|_| Code::SlowDown)?;
        let request = CorsRequest { origin, method, headers: &headers };
        let mut reply = Reply::empty(StatusCode::OK);
        let (bucket, rules) = match self.rules(target.bucket()).await {
            Ok(Some(found)) => found,
            Err(error) if error.code() != Code::NoSuchBucket => return Err(error),
            _ if self.grant_by_default(&mut reply, request) => return Ok(reply),
            _ if self.default_origins.is_some() => {
                return Err(forbidden(
                    "No CORS rule and no entry of MINIO_API_CORS_ALLOW_ORIGIN allows this origin.",
                ));
            }
            Ok(None) => {
                return Err(dialect::hint(forbidden("CORS is not enabled for this bucket.")));
            }
            Err(_) => return Err(forbidden("Bucket not found")),
        };
        let grant = rules.grant(request).ok_or_else(|| {
            forbidden(
                "This CORS request is not allowed. No CORS rule of the bucket allows its Origin together with its \
                 Access-Control-Request-Method and all of its Access-Control-Request-Headers.",
            )
        })?;
        bucket.charge()?;
        reply.headers.insert(header::VARY, VARY);
        set_grant(&mut reply, request, grant);
        Ok(reply)
    }

    /// Lets the page that sent a request read the reply, if a rule allows it. Rules that cannot be read allow nothing.
    pub(crate) async fn add_headers(
        &self,
        head: &Parts,
        bucket: Option<&BucketName>,
        reply: &mut Reply,
    ) {
        let Some(origin) = text(&head.headers, header::ORIGIN) else { return };
        let rules = match self.rules(bucket).await {
            Ok(Some((_, rules))) => rules,
            Err(error) if error.code() != Code::NoSuchBucket => return,
            _ => {
                self.grant_by_default(
                    reply,
                    CorsRequest { origin, method: head.method.as_str(), headers: &[] },
                );
                return;
            }
        };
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

    /// Applies the default of MinIO's dialect, which allows its origins everything. No cookie authorises a request here.
    fn grant_by_default(&self, reply: &mut Reply, request: CorsRequest<'_>) -> bool {
        let Some(origins) = &self.default_origins else { return false };
        reply.headers.insert(header::VARY, VARY);
        if !origins.iter().any(|pattern| minio_forms::matches_glob(pattern, request.origin)) {
            return false;
        }
        // With credentials, a browser takes no wildcard.
        let exposed_headers =
            reply.headers.keys().map(ToString::to_string).chain(["date".to_owned()]).collect();
        let rule = CorsRule {
            methods: vec![request.method.to_owned()],
            exposed_headers,
            ..CorsRule::default()
        };
        set_grant(reply, request, CorsGrant { rule: &rule, is_for_any_origin: false });
        true
    }

    async fn rules(
        &self,
        bucket: Option<&BucketName>,
    ) -> ApiResult<Option<(BucketRef, Arc<CorsRules>)>> {
        let bucket = bucket.ok_or(Code::NoSuchBucket)?;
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
