//! Calls to the other site.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{HeaderMap, Method};
use outbound::{OutboundClient, RequestBody, TargetUrl};
use runtime::Runtime;
use serde::{Deserialize, Serialize};
use tenancy::site::{self, SiteRecord};
use types::ClusterId;

use crate::answers::{IDENTIFY, STANDING};
use crate::error::SiteError;
use crate::link::{BODY_BYTES_MAX, LinkError, decode, encode};
use crate::report::LossReport;
use crate::roles::{CallTerms, SiteStanding};
use crate::serials::CallSerials;
use crate::site::LocalSite;
use crate::wire::{self, CallReply, CallSigner, PATH_PREFIX, SIGNATURE_HEADER, SigningKey};

/// A call fails when no byte has moved for this long.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// A site that takes longer for a question counts as silent.
pub(crate) const ANSWER_WAIT: Duration = Duration::from_secs(5);

/// Carries one request to a site.
#[async_trait::async_trait]
pub trait SiteTransport: Send + Sync + 'static {
    /// Sends a POST that is safe to repeat. The error is the cause, for people.
    async fn post(&self, url: &str, headers: HeaderMap, body: Bytes) -> Result<CallReply, String>;
}

/// The transport over HTTP.
pub struct OutboundTransport(OutboundClient);

impl OutboundTransport {
    /// Has a pool of its own, and the trust and proxies of `client`.
    pub fn new(client: &OutboundClient) -> Self {
        // `checked_url` allows plain HTTP only on loopback.
        Self(client.for_service(client.guard().lenient()))
    }
}

#[async_trait::async_trait]
impl SiteTransport for OutboundTransport {
    async fn post(&self, url: &str, headers: HeaderMap, body: Bytes) -> Result<CallReply, String> {
        let url = url.parse::<TargetUrl>().map_err(|error| error.to_string())?;
        let mut request = url.request(Method::POST, RequestBody::Repeatable(body));
        *request.headers_mut() = headers;
        let media_type = HeaderValue::from_static("application/octet-stream");
        request.headers_mut().insert(CONTENT_TYPE, media_type);
        let reply = self.0.send(request, SILENCE_MAX).await.map_err(|error| error.to_string())?;
        let (head, body) = reply.into_parts();
        let body = body.read_all(wire::REPLY_BYTES_MAX).await.map_err(|error| error.to_string())?;
        let signature = head.headers.get(SIGNATURE_HEADER).and_then(|it| it.to_str().ok());
        Ok(CallReply { status: head.status, signature: signature.map(str::to_owned), body })
    }
}

/// The address of a site without a closing slash, if secrets may travel to it.
pub(crate) fn checked_url(text: &str, flag: &'static str) -> Result<String, SiteError> {
    let url = text.parse::<TargetUrl>().ok().filter(|url| url.path() == "/" && !text.contains('#'));
    let url = url.ok_or(SiteError::MalformedUrl { flag })?;
    let text = text.trim_end_matches('/').to_owned();
    if url.endpoint().is_tls || is_loopback(&text) {
        Ok(text)
    } else {
        Err(SiteError::NotEncrypted(text))
    }
}

pub(crate) fn is_loopback(url: &str) -> bool {
    url.parse::<TargetUrl>().is_ok_and(|url| {
        let host = &url.endpoint().host;
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    })
}

#[derive(Serialize, Deserialize)]
pub(crate) struct StandingQuestion {
    /// The asking site has changed, so the other should look at it soon.
    pub(crate) has_news: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct StandingAnswer {
    pub(crate) standing: SiteStanding,
    pub(crate) report: LossReport,
}

/// Signs calls to one address.
pub(crate) struct SiteLine {
    url: String,
    signer: CallSigner,
    transport: Arc<dyn SiteTransport>,
    runtime: Runtime,
}

impl LocalSite {
    pub(crate) fn signed_line(&self, url: &str, signer: &str, key: SigningKey) -> SiteLine {
        SiteLine {
            url: url.to_owned(),
            signer: CallSigner { id: signer.to_owned(), key, cluster: self.config.cluster },
            transport: self.config.transport.clone(),
            runtime: self.config.runtime.clone(),
        }
    }

    pub(crate) fn pair_key(&self, site: &SiteRecord) -> Result<SigningKey, SiteError> {
        let secret = self.config.keychain.open(&site::key()?, &site.sealed_secret);
        Ok(SigningKey::new(&secret.ok_or(SiteError::NoKeyring)?))
    }

    /// The line to the other site of the pair.
    pub(crate) fn line(&self, site: &SiteRecord) -> Result<SiteLine, SiteError> {
        let url = checked_url(&site.other_url, "the recorded address")?;
        Ok(self.signed_line(&url, &site.pair, self.pair_key(site)?))
    }

    /// Whether `url` leads to `cluster`. It needs no key, so it only guards against mistakes.
    pub(crate) async fn is_at(&self, url: &str, cluster: ClusterId) -> Result<bool, LinkError> {
        let line = self.signed_line(url, "none", SigningKey::new(&[]));
        let head = line.sign(IDENTIFY, CallTerms::default(), CallSerials::default(), &[]);
        let reply = line.within(ANSWER_WAIT, line.post(&head, Bytes::new())).await?;
        if !reply.status.is_success() || reply.body.len() != wire::fingerprint(cluster, 0).len() {
            return Err(LinkError::Unreachable(reply.hearsay()));
        }
        Ok(reply.body == wire::fingerprint(cluster, head.nonce))
    }
}

impl SiteLine {
    pub(crate) async fn call(
        &self,
        name: &str,
        terms: CallTerms,
        serials: CallSerials,
        body: Bytes,
    ) -> Result<Bytes, LinkError> {
        if body.len() > BODY_BYTES_MAX {
            return Err(LinkError::Refused(format!("a call of {} bytes is too long", body.len())));
        }
        let head = self.sign(name, terms, serials, &body);
        head.open(&self.signer.key, self.post(&head, body).await?)
    }

    /// A call that the other site answers in any role, within `wait`.
    pub(crate) async fn question(
        &self,
        name: &str,
        body: Bytes,
        wait: Duration,
    ) -> Result<Bytes, LinkError> {
        self.within(wait, self.call(name, CallTerms::default(), CallSerials::default(), body)).await
    }

    /// The other site's standing, as it was at some moment during this call, and its report, aged until the call's end.
    pub(crate) async fn ask(
        &self,
        question: StandingQuestion,
        wait: Duration,
    ) -> Result<StandingAnswer, LinkError> {
        let began_at = self.runtime.clock.monotonic();
        let body =
            self.question(STANDING, encode(&question).map_err(LinkError::Part)?, wait).await?;
        let StandingAnswer { standing, report } = decode(&body).map_err(LinkError::Part)?;
        let duration = self.runtime.clock.monotonic().saturating_sub(began_at);
        Ok(StandingAnswer { standing, report: report.aged(duration) })
    }

    /// The other site's standing alone.
    pub(crate) async fn standing(&self) -> Result<SiteStanding, LinkError> {
        Ok(self.ask(StandingQuestion { has_news: false }, ANSWER_WAIT).await?.standing)
    }

    fn sign(
        &self,
        name: &str,
        terms: CallTerms,
        serials: CallSerials,
        body: &[u8],
    ) -> wire::CallHead {
        self.signer.sign(name, terms, serials, self.runtime.entropy.nonzero_u64(), body)
    }

    async fn post(&self, head: &wire::CallHead, body: Bytes) -> Result<CallReply, LinkError> {
        let malformed = || LinkError::Refused("the key's id is malformed".to_owned());
        let headers = head.headers().ok_or_else(malformed)?;
        let url = format!("{}{PATH_PREFIX}{}", self.url, head.name);
        self.transport.post(&url, headers, body).await.map_err(LinkError::Unreachable)
    }

    async fn within<T>(
        &self,
        wait: Duration,
        call: impl Future<Output = Result<T, LinkError>>,
    ) -> Result<T, LinkError> {
        let late = || LinkError::Unreachable(format!("no reply in {} seconds", wait.as_secs()));
        runtime::timeout(&*self.runtime.clock, wait, call).await.ok_or_else(late)?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_travel_only_under_tls_or_on_loopback() {
        for url in ["https://b.example", "http://127.0.0.2:9", "http://[::1]:9", "http://localhost"]
        {
            assert_eq!(checked_url(&format!("{url}/"), "--to").unwrap(), url);
        }
        for url in ["http://b.example", "http://10.0.0.1", "http://a.localhost", "http://0.0.0.0"] {
            assert!(matches!(checked_url(url, "--to"), Err(SiteError::NotEncrypted(_))), "{url}");
        }
        for url in
            ["", "b.example", "https://b/bucket", "https://b?a", "https://b#a", "https://u:p@b"]
        {
            assert!(
                matches!(checked_url(url, "--to"), Err(SiteError::MalformedUrl { .. })),
                "{url}"
            );
        }
    }
}
