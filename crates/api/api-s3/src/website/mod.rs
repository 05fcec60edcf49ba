//! The website face: serves buckets as static websites to anonymous visitors.
//!
//! Websites have hosts or a port of their own, so users' pages never share an origin with the API. The face takes only GET, HEAD and
//! CORS preflights, and ignores credentials and the query.

mod error_page;
mod hosts;
mod visit;

use std::sync::Arc;

use bucket_web::{PageRequest, WebsiteRules};
use front::{Api, Exchange, Face, IncomingBody};
use futures::future::BoxFuture;
use http::request::Parts;
use http::{Method, Request, Response, header};
use types::BucketName;

use self::hosts::WebsiteHosts;
use self::visit::PageVisit;
use crate::access_log::{LoggedRequest, RequestDoor};
use crate::address::{Target, clip, parse_key};
use crate::billing::BilledResource as _;
use crate::call::Shared;
use crate::cors::BucketCors;
use crate::error::{ApiError, ApiResult, Code};
use crate::headers::only_header;
use crate::mapping;
use crate::reply::{Reply, ReplyBody};
use crate::telemetry::describe;

/// Answers the requests for websites on one listener.
pub(crate) struct WebsiteFace {
    shared: Arc<Shared>,
    hosts: WebsiteHosts,
    cors: BucketCors,
}

impl Face for WebsiteFace {
    fn api(&self) -> Api {
        Api::Website
    }

    fn claims(&self, head: &Parts) -> bool {
        let host = head.headers.get(header::HOST).and_then(|host| host.to_str().ok());
        host.is_some_and(|host| self.hosts.claims(host))
    }

    fn answer<'a>(
        &'a self,
        request: Request<IncomingBody>,
        exchange: &'a mut Exchange,
    ) -> BoxFuture<'a, Response<ReplyBody>> {
        Box::pin(async move {
            let (head, _) = request.into_parts();
            let bucket = host(&head).and_then(|host| self.hosts.bucket(host));
            let mut logged = None;
            let reply = match &bucket {
                Ok(bucket) => self.run(&head, bucket, exchange, &mut logged).await,
                Err(error) => Err(error.clone()),
            };
            let mut reply = reply.unwrap_or_else(|error| {
                exchange.set_error_code(error.code().as_str());
                error_page::render(&error, None, exchange.info().id.as_str())
            });
            if let (Ok(bucket), true) = (&bucket, BucketCors::concerns(&head)) {
                self.cors.add_headers(&head, Some(bucket), &mut reply).await;
            }
            if let Some(logged) = logged {
                logged.complete(&self.shared.config, exchange, &mut reply).await;
            }
            reply.into_response()
        })
    }
}

impl WebsiteFace {
    /// The face for the website domains on the S3 listener.
    pub(crate) fn on_s3_listener(shared: Arc<Shared>) -> Self {
        let hosts = WebsiteHosts::shared(&shared.config.website.domains, &shared.config.domains);
        Self { hosts, cors: BucketCors::new(&shared.config), shared }
    }

    /// The face for a listener that serves only websites.
    pub(crate) fn on_own_listener(shared: Arc<Shared>) -> Self {
        let hosts = WebsiteHosts::own(&shared.config.website.domains);
        Self { hosts, cors: BucketCors::new(&shared.config), shared }
    }

    async fn run(
        &self,
        head: &Parts,
        bucket: &BucketName,
        exchange: &mut Exchange,
        logged: &mut Option<LoggedRequest>,
    ) -> ApiResult<Reply> {
        let path = types::percent::decode(head.uri.path()).ok_or(Code::InvalidUri)?;
        let key = path.strip_prefix('/').ok_or(Code::InvalidUri)?;
        let target = match key {
            "" => Target::Bucket(bucket.clone()),
            key => Target::Object(bucket.clone(), parse_key(key)?),
        };
        let request = (head, RequestDoor::Website);
        *logged = LoggedRequest::begin(&self.shared.config, request, &target, exchange).await;
        match head.method {
            Method::GET => describe(exchange, "GetPage", &target),
            Method::HEAD => describe(exchange, "HeadPage", &target),
            Method::OPTIONS => return self.cors.preflight(head, &target, exchange).await,
            _ => {
                let refusal =
                    ApiError::new(Code::MethodNotAllowed).header(header::ALLOW, "GET, HEAD");
                return Err(refusal.detail("Method", clip(head.method.as_str())));
            }
        }
        exchange.mark_checked();
        exchange.admit_anonymous().await.map_err(|_| Code::SlowDown)?;
        let rules = self.rules(bucket).await;
        let rules = rules.map_err(|error| error.detail("BucketName", bucket.as_str()))?;
        let info = *exchange.info();
        let request = PageRequest {
            is_secure: info.is_secure,
            host: host(head)?,
            key,
            query: head.uri.query(),
        };
        let context = info.context(self.shared.config.runtime.clock.now());
        let acl_uses = logged.as_ref().map(LoggedRequest::acl_uses);
        let visit = PageVisit {
            shared: &self.shared,
            head,
            context,
            acl_uses,
            bucket,
            rules: &rules,
            request,
        };
        match visit.page().await {
            Ok(reply) => Ok(reply),
            Err(error) => {
                exchange.set_error_code(error.code().as_str());
                Ok(visit.error_reply(&error, info.id.as_str()).await)
            }
        }
    }

    async fn rules(&self, bucket: &BucketName) -> ApiResult<Arc<WebsiteRules>> {
        let config = &self.shared.config;
        let proof = config.gate.own_settings(bucket.clone()).await.map_err(mapping::refusal)?;
        let rules = config.engine.applied_website(&proof).await.map_err(mapping::failure)?;
        let rules = rules.ok_or(Code::NoSuchWebsiteConfiguration)?;
        proof.resource().charge()?;
        Ok(rules)
    }
}

fn host(head: &Parts) -> ApiResult<&str> {
    Ok(only_header(&head.headers, header::HOST.as_str())?.unwrap_or_default())
}
