//! Posts one event, signed as <https://www.standardwebhooks.com> specifies.

use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method};
use outbound::{OutboundClient, RequestBody, TargetUrl};
use runtime::{Clock, Entropy};

use crate::error::EventError;
use crate::targets::TargetSecrets;

const SECRET_PREFIX: &str = "whsec_";
const DEADLINE: Duration = Duration::from_secs(15);
/// A longer reply costs its connection.
const REPLY_MAX_BYTES: usize = 16 << 10;

pub(crate) struct WebhookSender {
    client: OutboundClient,
    url: TargetUrl,
    headers: HeaderMap,
    key: hmac::Key,
}

pub(crate) fn new_secret(entropy: &dyn Entropy) -> String {
    let mut secret = [0; 32];
    entropy.fill(&mut secret);
    format!("{SECRET_PREFIX}{}", BASE64_STANDARD.encode(secret))
}

impl WebhookSender {
    pub(crate) fn new(client: OutboundClient, secrets: &TargetSecrets) -> Result<Self, EventError> {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if let Some(token) = &secrets.token {
            let value = HeaderValue::from_str(&format!("Bearer {token}"));
            let mut value = value.map_err(|_| EventError::invalid("the token must be one line"))?;
            value.set_sensitive(true);
            headers.insert(AUTHORIZATION, value);
        }
        let key = secrets.signing_secret.as_deref().and_then(key_of).ok_or_else(|| {
            EventError::invalid(
                "a signing secret is whsec_ and then 24 to 64 random bytes in base64",
            )
        })?;
        Ok(Self { client, url: secrets.url.parse()?, headers, key })
    }

    pub(crate) async fn send(
        &self,
        id: &str,
        body: String,
        clock: &dyn Clock,
    ) -> Result<(), String> {
        let (timestamp, server) = (clock.now().seconds().to_string(), self.url.endpoint());
        let signature = signature(&self.key, id, &timestamp, &body);
        let mut request = self.url.request(Method::POST, RequestBody::Repeatable(body.into()));
        *request.headers_mut() = self.headers.clone();
        for (name, value) in [
            ("webhook-id", id),
            ("webhook-timestamp", &timestamp),
            ("webhook-signature", &signature),
        ] {
            request
                .headers_mut()
                .insert(name, HeaderValue::from_str(value).map_err(|it| it.to_string())?);
        }
        let reply = runtime::timeout(clock, DEADLINE, self.client.send(request, DEADLINE)).await;
        let reply = reply.ok_or_else(|| format!("{server} did not answer in time"))?;
        let (head, body) = reply.map_err(|error| error.to_string())?.into_parts();
        // Only the status counts. Reading the body returns the connection to the pool.
        drop(runtime::timeout(clock, Duration::from_secs(1), body.read_all(REPLY_MAX_BYTES)).await);
        match head.status {
            status if status.is_success() => Ok(()),
            status => {
                Err(format!("the webhook at {server} answered {status}, and must answer 2xx"))
            }
        }
    }
}

fn key_of(secret: &str) -> Option<hmac::Key> {
    let bytes = BASE64_STANDARD.decode(secret.strip_prefix(SECRET_PREFIX)?).ok()?;
    (24..=64).contains(&bytes.len()).then(|| hmac::Key::new(hmac::HMAC_SHA256, &bytes))
}

fn signature(key: &hmac::Key, id: &str, timestamp: &str, body: &str) -> String {
    let tag = hmac::sign(key, format!("{id}.{timestamp}.{body}").as_bytes());
    format!("v1,{}", BASE64_STANDARD.encode(tag))
}
