//! The HTTPS client for the CA. The library's own client would hide the header `Retry-After`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{RETRY_AFTER, USER_AGENT};
use http::{HeaderMap, Request};
use http_body_util::Limited;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use instant_acme::{Account, AccountBuilder, BodyWrapper, BytesResponse, Error, HttpClient};
use outbound::TrustedRoots;
use parking_lot::Mutex;
use runtime::Clock;
use rustls::crypto::aws_lc_rs::default_provider;
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;
use types::UnixMillis;

use super::Acme;

/// The addresses of the CA's name share this time.
const CONNECT_MAX: Duration = Duration::from_secs(20);
const REPLY_MAX_BYTES: usize = 1 << 20;

#[derive(Clone)]
pub(super) struct CaClient {
    http: Client<HttpsConnector<HttpConnector>, BodyWrapper<Bytes>>,
    clock: Arc<dyn Clock>,
    asked_pause: Arc<Mutex<Option<Duration>>>,
}

impl CaClient {
    /// Reads the trusted roots.
    pub(super) async fn new(acme: &Acme) -> io::Result<Self> {
        let (files, builder) = (&acme.shared.files, HttpsConnectorBuilder::new());
        let builder = match &acme.options.root_file {
            Some(path) => {
                let mut roots = TrustedRoots::empty();
                roots.add_pem(&files.read(path).await.map_err(io::Error::other)?)?;
                builder.with_tls_config(roots.into_config()?)
            }
            None => {
                files
                    .run(|| builder.with_provider_and_platform_verifier(default_provider()))
                    .await?
            }
        };
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_connect_timeout(Some(CONNECT_MAX));
        let connector = builder.https_only().enable_http1().enable_http2().wrap_connector(tcp);
        let http = Client::builder(TokioExecutor::new()).build(connector);
        Ok(Self { http, clock: acme.shared.clock.clone(), asked_pause: Arc::default() })
    }

    pub(super) fn account(&self) -> AccountBuilder {
        Account::builder_with_http(Box::new(self.clone()))
    }

    /// The `Retry-After` of the latest reply.
    pub(super) fn take_asked_pause(&self) -> Option<Duration> {
        self.asked_pause.lock().take()
    }

    /// Fetches a document that needs no account.
    pub(super) async fn get_json(&self, url: &str) -> Option<Value> {
        let request = Request::get(url).header(USER_AGENT, "undercroft");
        let mut reply = self.request(request.body(BodyWrapper::default()).ok()?).await.ok()?;
        let body = reply.body.into_bytes().await.ok()?;
        serde_json::from_slice(&body).ok().filter(|_| reply.parts.status.is_success())
    }
}

impl HttpClient for CaClient {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let Self { http, clock, asked_pause } = self.clone();
        Box::pin(async move {
            let reply = http.request(request).await.map_err(|error| Error::Other(error.into()))?;
            *asked_pause.lock() = retry_after(reply.headers(), clock.now());
            Ok(reply.map(|body| Limited::new(body, REPLY_MAX_BYTES)).into())
        })
    }
}

/// The header has a number of seconds or a date.
fn retry_after(headers: &HeaderMap, now: UnixMillis) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let until_date = || {
        let date = OffsetDateTime::parse(text, &Rfc2822).ok()?;
        u64::try_from(date.unix_timestamp()).ok()?.checked_sub(now.seconds())
    };
    text.parse().ok().or_else(until_date).map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        for (text, seconds) in
            [("7", Some(7)), ("Thu, 01 Jan 1970 00:01:00 GMT", Some(59)), ("x", None)]
        {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, text.parse().unwrap())]);
            assert_eq!(retry_after(&headers, UnixMillis(1000)), seconds.map(Duration::from_secs));
        }
    }
}
