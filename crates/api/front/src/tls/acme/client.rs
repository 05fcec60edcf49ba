//! The HTTPS client for the CA. The library's own client would hide the header `Retry-After`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::RETRY_AFTER;
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt as _, Full};
use instant_acme::{Account, AccountBuilder, BodyWrapper, BytesResponse, Error, HttpClient};
use outbound::{CallLimits, OutboundClient, RequestBody, TrustedRoots};
use parking_lot::Mutex;
use runtime::Clock;
use serde_json::Value;
use types::UnixMillis;

use super::Acme;

/// A CA may sign the certificate before it replies.
const LIMITS: CallLimits =
    CallLimits { deadline: Duration::from_secs(120), reply_max_bytes: 1 << 20 };

#[derive(Clone)]
pub(super) struct CaClient {
    http: OutboundClient,
    clock: Arc<dyn Clock>,
    asked_pause: Arc<Mutex<Option<Duration>>>,
}

impl CaClient {
    /// Reads the trusted roots.
    pub(super) async fn new(acme: &Acme) -> io::Result<Self> {
        let (file, clock) = (acme.options.root_file.clone(), acme.shared.clock.clone());
        let disk = acme.shared.files.disk.clone();
        let read = move || TrustedRoots::file_or_system(&*disk, file.as_deref())?.into_client();
        let tls = acme.shared.files.run(read).await?;
        let http = OutboundClient::unguarded(tls, acme.options.proxies.clone(), clock.clone());
        Ok(Self { http, clock, asked_pause: Arc::default() })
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
        let request = Request::get(url).body(BodyWrapper::default()).ok()?;
        let mut reply = self.request(request).await.ok()?;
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
            let (head, body) = request.into_parts();
            if head.uri.scheme_str() != Some("https") {
                return Err(Error::Other("the CA named a URL without https".into()));
            }
            let Ok(body) = body.collect().await;
            // The CA would refuse a second `finalize`.
            let kind =
                if head.method.is_safe() { RequestBody::Repeatable } else { RequestBody::once };
            let reply = http.call(Request::from_parts(head, kind(body.to_bytes())), LIMITS).await;
            let reply = reply.map_err(|error| Error::Other(error.into()))?;
            *asked_pause.lock() = retry_after(&reply.headers, clock.now());
            let mut response = Response::new(Full::new(reply.body));
            *response.status_mut() = reply.status;
            *response.headers_mut() = reply.headers;
            Ok(response.into())
        })
    }
}

/// The header has a number of seconds or a date.
fn retry_after(headers: &HeaderMap, now: UnixMillis) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let until_date = || UnixMillis::parse_rfc2822(text)?.seconds().checked_sub(now.seconds());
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
