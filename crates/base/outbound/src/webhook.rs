//! Posts messages to a webhook, through the guard of the given client.
//!
//! Not here: retries and signatures. A caller that signs adds its headers to the message.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use runtime::disk::Disk;
use runtime::timeout;

use crate::wire::read_token;
use crate::{
    CallLimits, Endpoint, OutboundClient, OutboundError, ReplyBody, RequestBody, TargetUrl,
};

const BEARER: &str = "Bearer ";
const DRAIN_DEADLINE: Duration = Duration::from_secs(1);

/// Posts to one URL. A message may arrive twice.
pub struct WebhookSender {
    client: OutboundClient,
    url: TargetUrl,
    content_type: &'static str,
    token: Option<BearerToken>,
}

/// The content of one POST.
pub struct WebhookMessage {
    body: Bytes,
    /// Headers in addition to the content type and the token.
    pub headers: HeaderMap,
}

/// The source of the `Authorization` header.
pub struct BearerToken(TokenSource);

enum TokenSource {
    Fixed(HeaderValue),
    File(Arc<dyn Disk>, PathBuf),
}

/// How much of the reply a delivery waits for.
#[derive(Clone, Copy, Debug)]
pub enum ReplyWait {
    /// Only the head. The sender drops the body.
    Head {
        /// The longest time in which no byte moves.
        silence_max: Duration,
    },
    /// The head, within the deadline. The sender then reads the body for up to 1 s, which returns the connection to
    /// the pool. A long or slow body costs only the connection.
    Drained(CallLimits),
    /// The whole reply. A long or slow body fails the delivery.
    Whole(CallLimits),
}

/// A message was not delivered. No text quotes the reply's body, which may echo the token.
#[derive(Debug, thiserror::Error)]
pub enum WebhookError {
    /// The token's file has become unreadable or malformed.
    #[error("the token's file cannot be used: {0}")]
    TokenFile(io::Error),
    /// The guard refused the server, or the call failed.
    #[error(transparent)]
    Outbound(#[from] OutboundError),
    /// The status was not 2xx.
    #[error("the webhook at {0} answered {1}, and must answer 2xx")]
    Status(Endpoint, StatusCode),
}

impl WebhookSender {
    /// Contacts no server.
    pub fn new(
        client: OutboundClient,
        url: TargetUrl,
        content_type: &'static str,
        token: Option<BearerToken>,
    ) -> Self {
        Self { client, url, content_type, token }
    }

    /// Posts a message, and requires a status of 2xx.
    ///
    /// # Errors
    /// [`WebhookError`].
    pub fn deliver(
        &self,
        message: WebhookMessage,
        wait: ReplyWait,
    ) -> BoxFuture<'_, Result<(), WebhookError>> {
        Box::pin(async move {
            let request = self.request(message)?;
            let status = match wait {
                ReplyWait::Head { silence_max } => {
                    self.client.send(request, silence_max).await?.status()
                }
                ReplyWait::Drained(limits) => self.send_and_drain(request, limits).await?,
                ReplyWait::Whole(limits) => self.client.call(request, limits).await?.status,
            };
            if !status.is_success() {
                return Err(WebhookError::Status(self.url.endpoint().clone(), status));
            }
            Ok(())
        })
    }

    /// Posts a message, and streams a reply of any status.
    ///
    /// # Errors
    /// As [`OutboundClient::send`], and [`WebhookError::TokenFile`].
    pub fn exchange(
        &self,
        message: WebhookMessage,
        silence_max: Duration,
    ) -> BoxFuture<'_, Result<Response<ReplyBody>, WebhookError>> {
        Box::pin(async move {
            let request = self.request(message)?;
            self.client.send(request, silence_max).await.map_err(WebhookError::Outbound)
        })
    }

    fn request(&self, message: WebhookMessage) -> Result<Request<RequestBody>, WebhookError> {
        let mut request = self.url.request(Method::POST, RequestBody::Repeatable(message.body));
        let headers = request.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(self.content_type));
        if let Some(token) = &self.token {
            headers.insert(AUTHORIZATION, token.header().map_err(WebhookError::TokenFile)?);
        }
        headers.extend(message.headers);
        Ok(request)
    }

    async fn send_and_drain(
        &self,
        request: Request<RequestBody>,
        limits: CallLimits,
    ) -> Result<StatusCode, OutboundError> {
        let clock = &*self.client.0.connector.clock;
        let sent = self.client.send(request, limits.deadline);
        let Some(reply) = timeout(clock, limits.deadline, sent).await else {
            return Err(OutboundError::TimedOut(self.url.endpoint().clone()));
        };
        let (head, body) = reply?.into_parts();
        drop(timeout(clock, DRAIN_DEADLINE, body.read_all(limits.reply_max_bytes)).await);
        Ok(head.status)
    }
}

impl WebhookMessage {
    /// A message without further headers.
    pub fn new(body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), headers: HeaderMap::new() }
    }
}

impl BearerToken {
    /// A token that never changes; `None` if it is not one line.
    pub fn fixed(token: &str) -> Option<Self> {
        let mut value = HeaderValue::from_bytes(format!("{BEARER}{token}").as_bytes()).ok()?;
        value.set_sensitive(true);
        Some(Self(TokenSource::Fixed(value)))
    }

    /// A token that the sender rereads for each message, so that an operator can rotate it.
    ///
    /// # Errors
    /// When the file cannot be read now, or does not hold exactly one line.
    pub fn in_file(disk: Arc<dyn Disk>, path: PathBuf) -> io::Result<Self> {
        let token = Self(TokenSource::File(disk, path));
        token.header()?;
        Ok(token)
    }

    fn header(&self) -> io::Result<HeaderValue> {
        match &self.0 {
            TokenSource::Fixed(value) => Ok(value.clone()),
            TokenSource::File(disk, path) => read_token(&**disk, path, BEARER),
        }
    }
}
