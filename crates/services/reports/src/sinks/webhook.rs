//! Posts pages of rows as JSON.

use outbound::OutboundClient;
use outbound::webhook::{BearerToken, ReplyWait, WebhookMessage, WebhookSender};
use serde_json::Value;

use super::{CALL_DEADLINE, PageSink};
use crate::dataset::Dataset;
use crate::error::SinkError;
use crate::record::SinkSecret;

pub(super) struct WebhookSink {
    sender: WebhookSender,
    report: Value,
}

impl WebhookSink {
    pub(super) fn new(
        client: OutboundClient,
        report: &str,
        secret: &SinkSecret,
    ) -> Result<Self, SinkError> {
        let token = secret.credential.as_deref().map(|token| {
            BearerToken::fixed(token.trim())
                .ok_or(SinkError::Unusable("the token must be one line"))
        });
        let token = token.transpose()?;
        let sender = WebhookSender::new(client, secret.url.parse()?, "application/json", token);
        Ok(Self { sender, report: report.into() })
    }
}

#[async_trait::async_trait]
impl PageSink for WebhookSink {
    async fn send_page(&self, dataset: &Dataset, rows: &str) -> Result<(), SinkError> {
        let (report, dataset) = (&self.report, dataset.name);
        let body = format!(r#"{{"report":{report},"dataset":"{dataset}","rows":{rows}}}"#);
        // Only the status counts: the reply's body may be large, or echo the token.
        let wait = ReplyWait::Head { silence_max: CALL_DEADLINE };
        self.sender.deliver(WebhookMessage::new(body), wait).await.map_err(SinkError::Webhook)
    }
}
