//! Sends the requests of `aws-config` through `outbound`, so that they use the same authorities and proxies as all others.

use std::fmt;
use std::time::Duration;

use aws_smithy_runtime_api::client::http::{
    HttpClient, HttpConnector, HttpConnectorFuture, HttpConnectorSettings, SharedHttpConnector,
};
use aws_smithy_runtime_api::client::orchestrator::{HttpRequest, HttpResponse};
use aws_smithy_runtime_api::client::result::ConnectorError;
use aws_smithy_runtime_api::client::runtime_components::RuntimeComponents;
use aws_smithy_types::body::SdkBody;
use bytes::Bytes;
use outbound::{CallLimits, OutboundClient, RequestBody};

const LIMITS: CallLimits =
    CallLimits { deadline: Duration::from_secs(10), reply_max_bytes: 1 << 20 };

#[derive(Clone)]
pub(crate) struct OutboundConnector(OutboundClient);

impl OutboundConnector {
    pub(crate) fn new(client: OutboundClient) -> Self {
        Self(client)
    }

    async fn exchange(self, request: HttpRequest) -> Result<HttpResponse, ConnectorError> {
        let request = request.try_into_http1x().map_err(|it| ConnectorError::user(it.into()))?;
        // No request for a key has a streamed body.
        let request = request.map(|body| {
            RequestBody::Repeatable(Bytes::copy_from_slice(body.bytes().unwrap_or_default()))
        });
        let reply = self.0.call(request, LIMITS).await;
        let reply = reply.map_err(|error| ConnectorError::io(error.into()))?;
        let mut response = HttpResponse::new(reply.status.into(), SdkBody::from(reply.body));
        *response.headers_mut() = (reply.headers.try_into())
            .map_err(|error| ConnectorError::other(Box::new(error), None))?;
        Ok(response)
    }
}

impl fmt::Debug for OutboundConnector {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("OutboundConnector")
    }
}

impl HttpConnector for OutboundConnector {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        HttpConnectorFuture::new(self.clone().exchange(request))
    }
}

impl HttpClient for OutboundConnector {
    fn http_connector(
        &self,
        _: &HttpConnectorSettings,
        _: &RuntimeComponents,
    ) -> SharedHttpConnector {
        SharedHttpConnector::new(self.clone())
    }
}
