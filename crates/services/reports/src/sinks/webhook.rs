//! Posts pages of rows as JSON.

use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method};
use outbound::{OutboundClient, RequestBody, TargetUrl};
use serde_json::Value;

use super::{CALL_DEADLINE, PageSink};
use crate::dataset::Dataset;
use crate::error::SinkError;
use crate::record::SinkSecret;

pub(super) struct WebhookSink {
    client: OutboundClient,
    url: TargetUrl,
    headers: HeaderMap,
    report: Value,
}

impl WebhookSink {
    pub(super) fn new(
        client: OutboundClient,
        report: &str,
        secret: &SinkSecret,
    ) -> Result<Self, SinkError> {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if let Some(token) = &secret.credential {
            let mut value = HeaderValue::from_str(&format!("Bearer {}", token.trim()))
                .map_err(|_| SinkError::Unusable("the token must be one line"))?;
            value.set_sensitive(true);
            headers.insert(AUTHORIZATION, value);
        }
        Ok(Self { client, url: secret.url.parse()?, headers, report: report.into() })
    }
}

#[async_trait::async_trait]
impl PageSink for WebhookSink {
    async fn send_page(&self, dataset: &Dataset, rows: &str) -> Result<(), SinkError> {
        let (report, dataset) = (&self.report, dataset.name);
        let body = format!(r#"{{"report":{report},"dataset":"{dataset}","rows":{rows}}}"#);
        let mut request = self.url.request(Method::POST, RequestBody::Repeatable(body.into()));
        *request.headers_mut() = self.headers.clone();
        // Only the status counts: the reply's body may be large, or echo the token.
        match self.client.send(request, CALL_DEADLINE).await?.status() {
            status if status.is_success() => Ok(()),
            status => Err(SinkError::Status(self.url.endpoint().clone(), status)),
        }
    }
}
