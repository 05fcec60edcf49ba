//! Posts one event, signed as <https://www.standardwebhooks.com> specifies.

use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use feed::DeliveryOutcome;
use http::HeaderValue;
use outbound::webhook::{BearerToken, ReplyWait, WebhookError, WebhookMessage, WebhookSender};
use outbound::{CallLimits, OutboundClient};
use runtime::{Clock, Entropy};

use crate::error::EventError;
use crate::targets::TargetSecrets;

const SECRET_PREFIX: &str = "whsec_";
const REPLY_WAIT: ReplyWait =
    ReplyWait::Drained(CallLimits { deadline: Duration::from_secs(15), reply_max_bytes: 16 << 10 });
/// Statuses that concern the address, the token or the moment, and so every event alike.
const OUTAGE_STATUSES: [u16; 11] = [401, 403, 404, 405, 407, 408, 410, 429, 502, 503, 504];

pub(crate) struct SignedWebhook {
    sender: WebhookSender,
    key: hmac::Key,
}

pub(crate) fn new_secret(entropy: &dyn Entropy) -> String {
    let mut secret = [0; 32];
    entropy.fill(&mut secret);
    format!("{SECRET_PREFIX}{}", BASE64_STANDARD.encode(secret))
}

impl SignedWebhook {
    pub(crate) fn new(client: OutboundClient, secrets: &TargetSecrets) -> Result<Self, EventError> {
        let token = secrets.token.as_deref().map(|token| {
            BearerToken::fixed(token)
                .ok_or_else(|| EventError::invalid("the token must be one line"))
        });
        let token = token.transpose()?;
        let key = secrets.signing_secret.as_deref().and_then(key_of).ok_or_else(|| {
            EventError::invalid(
                "a signing secret is whsec_ and then 24 to 64 random bytes in base64",
            )
        })?;
        let sender = WebhookSender::new(client, secrets.url.parse()?, "application/json", token);
        Ok(Self { sender, key })
    }

    pub(crate) async fn send(
        &self,
        id: &str,
        body: String,
        clock: &dyn Clock,
    ) -> Result<DeliveryOutcome, String> {
        let timestamp = clock.now().seconds().to_string();
        let signature = signature(&self.key, id, &timestamp, &body);
        let mut message = WebhookMessage::new(body);
        for (name, value) in [
            ("webhook-id", id),
            ("webhook-timestamp", &timestamp),
            ("webhook-signature", &signature),
        ] {
            let value = HeaderValue::from_str(value).map_err(|error| error.to_string())?;
            message.headers.insert(name, value);
        }
        let Err(error) = self.sender.deliver(message, REPLY_WAIT).await else {
            return Ok(DeliveryOutcome::Done);
        };
        // A webhook cannot be probed without an event, but any other error shows that its application runs.
        match &error {
            WebhookError::Status(_, status)
                if !status.is_redirection() && !OUTAGE_STATUSES.contains(&status.as_u16()) =>
            {
                Ok(DeliveryOutcome::Stalled(error.to_string()))
            }
            _ => Err(error.to_string()),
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
