//! Calls a function. Its reply counts only if it repeats the route and the token of the event.

use std::collections::BTreeMap;
use std::time::Duration;

use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, StatusCode};
use outbound::webhook::{BearerToken, WebhookMessage, WebhookSender};
use outbound::{ReplyBody, TargetUrl};
use serde_json::json;
use types::percent;

use crate::registry::FunctionSecrets;
use crate::ticket::{InputObject, TICKET_PARAMETER};
use crate::{FunctionError, ObjectFunctions};

/// Less than the minute for which SDKs wait.
const SILENCE_MAX: Duration = Duration::from_secs(50);

/// A client's request for a function's result.
pub struct FunctionCall<'a> {
    /// The function.
    pub name: &'a str,
    /// The names of the bucket and the object.
    pub path: (&'a str, &'a str),
    /// The revision that the client may have.
    pub object: InputObject,
    /// The client's query and headers, without credentials.
    pub request: (String, BTreeMap<String, Vec<String>>),
    /// The client's access key; empty for an anonymous one.
    pub access_key: &'a str,
}

/// What a function has answered.
pub enum FunctionReply {
    /// A result, with the status and the headers that the function wants the client to get.
    Result(StatusCode, HeaderMap, ReplyBody),
    /// A refusal for the client: its status, code and message.
    Refusal(StatusCode, String, String),
}

impl ObjectFunctions {
    /// Posts the event, and gives the start of the reply.
    ///
    /// # Errors
    /// [`FunctionError`].
    #[runtime::boxed]
    pub async fn call<'a>(
        &'a self,
        call: FunctionCall<'a>,
    ) -> Result<FunctionReply, FunctionError> {
        let (function, secrets) = self.open(call.object.tenant, call.name).await?;
        let (now, (bucket, key)) = (self.runtime.clock.now(), call.path);
        // A key with a part `..` must reach the server as it is.
        let url =
            format!("{}/{bucket}/{}", function.s3_url, percent::encode(key, percent::COMPONENT));
        let ticket = secrets.issue(&self.keychain, call.name, call.object, key, now)?;
        let echo = [(); 2].map(|()| format!("{:032x}", self.runtime.entropy.u128()));
        let (query, headers) = call.request;
        let event = json!({
            "protocolVersion": "1.00",
            "getObjectContext": {
                "inputS3Url": format!("{url}?{TICKET_PARAMETER}={ticket}"),
                "outputRoute": echo[0],
                "outputToken": echo[1],
            },
            "userRequest": { "url": format!("/{bucket}/{}?{query}", percent::encode(key, percent::PATH)), "headers": headers },
            "userIdentity": { "type": "IAMUser", "principalId": call.access_key, "accessKeyId": call.access_key },
        });
        let reply = self.post(&secrets, event.to_string(), &echo).await;
        let (id, mut failures) = ((function.tenant, function.name), self.failures.lock());
        match &reply {
            Ok(_) => failures.remove(&id),
            Err(cause) => failures.insert(id, (now, cause.clone())),
        };
        reply.map_err(FunctionError::Failed)
    }

    async fn post(
        &self,
        secrets: &FunctionSecrets,
        event: String,
        echo: &[String; 2],
    ) -> Result<FunctionReply, String> {
        let url = secrets.url.parse::<TargetUrl>().map_err(|error| error.to_string())?;
        let usable = |text| BearerToken::fixed(text).ok_or("its token is not one line");
        let token = secrets.token.as_deref().map(usable).transpose()?;
        let sender = WebhookSender::new(self.client.clone(), url, "application/json", token);
        let reply = sender.exchange(WebhookMessage::new(event), SILENCE_MAX).await;
        let (head, body) = reply.map_err(|error| error.to_string())?.into_parts();
        let text = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        if [text("x-amz-request-route"), text("x-amz-request-token")]
            != echo.each_ref().map(|it| Some(it.as_str()))
        {
            return Err(format!(
                "it answered {} without the event's x-amz-request-route and x-amz-request-token",
                head.status
            ));
        }
        let forwarded = text("x-amz-fwd-status")
            .map(|status| status.parse().map_err(|_| "its x-amz-fwd-status is no status"));
        let status = forwarded.transpose()?.unwrap_or(head.status);
        if let Some(code) = text("x-amz-fwd-error-code")
            .or(text("x-amz-fwd-status").map(|_| "").filter(|_| status.as_u16() >= 400))
        {
            let status = if status.as_u16() >= 400 { status } else { StatusCode::BAD_REQUEST };
            let message =
                text("x-amz-fwd-error-message").unwrap_or("The function has refused the request.");
            return Ok(FunctionReply::Refusal(status, code.to_owned(), message.to_owned()));
        }
        if let Some(failure) = [head.status, status].into_iter().find(|it| !it.is_success()) {
            return Err(format!("it answered {failure}"));
        }
        let mut headers = HeaderMap::new();
        headers.extend(head.headers.get(CONTENT_TYPE).map(|value| (CONTENT_TYPE, value.clone())));
        for (name, value) in &head.headers {
            let own = name.as_str().strip_prefix("x-amz-fwd-header-");
            if let Some(Ok(name)) = own.map(|name| HeaderName::from_bytes(name.as_bytes())) {
                headers.insert(name, value.clone());
            }
        }
        Ok(FunctionReply::Result(status, headers, body))
    }
}
