//! Calls the faces of S3, DynamoDB, SQS and usage in this process, signed with the visitor's key and from the visitor's address.

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use front::signature::{Scope, Service, sign_payload};
use front::{ExactRequest, OutgoingBody, Pipeline};
use http::{Method, Request, Response, StatusCode, header};
use http_body::Body;
use http_body_util::{BodyExt as _, Full, Limited};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::{ErrorKind, hex, percent};

use crate::config::ConsoleConfig;
use crate::login::Login;
use crate::problem::Problem;
use crate::visit::Visit;

/// The longest reply that the console reads into memory.
const REPLY_MAX_BYTES: usize = 8 << 20;

/// A client of the faces. It may outlive its request, as in a stream of many objects.
#[derive(Clone)]
pub(crate) struct FaceClient {
    config: std::sync::Arc<ConsoleConfig>,
    login: Login,
    info: front::RequestInfo,
    user_agent: Option<http::HeaderValue>,
}

/// A request under construction.
#[must_use]
pub(crate) struct FaceCall<'a> {
    client: &'a FaceClient,
    pipeline: &'a Pipeline,
    service: Service,
    request: http::request::Builder,
    target: String,
    body: Bytes,
}

/// The error documents of all faces.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorDocument {
    #[serde(alias = "Code", alias = "__type")]
    code: String,
    #[serde(alias = "Message")]
    message: String,
}

impl Visit {
    pub(crate) fn client(&self) -> Result<FaceClient, Problem> {
        Ok(FaceClient {
            config: self.config.clone(),
            login: self.login()?.clone(),
            info: self.info,
            user_agent: self.head.headers.get(header::USER_AGENT).cloned(),
        })
    }
}

/// The path of an object; of its bucket for an empty key, and of the service for an empty bucket.
pub(crate) fn s3_path(bucket: &str, key: &str) -> String {
    let bucket = percent::encode(bucket, percent::COMPONENT);
    match key {
        "" => format!("/{bucket}"),
        _ => format!("/{bucket}/{}", percent::encode(key, percent::PATH)),
    }
}

impl FaceClient {
    /// A request to a bucket, or to the service if `bucket` is empty.
    pub(crate) fn bucket(&self, method: Method, bucket: &str) -> FaceCall<'_> {
        self.call(&self.config.s3, Service::S3, method, s3_path(bucket, ""))
    }

    /// A request to an object. Refuses an empty key, which would name the bucket.
    pub(crate) fn object(
        &self,
        method: Method,
        bucket: &str,
        key: &str,
    ) -> Result<FaceCall<'_>, Problem> {
        if bucket.is_empty() || key.is_empty() {
            return Err(Problem::invalid("The request names no object."));
        }
        Ok(self.call(&self.config.s3, Service::S3, method, s3_path(bucket, key)))
    }

    /// A request for the tenant's own usage or costs.
    pub(crate) fn usage(&self, path: &str) -> FaceCall<'_> {
        self.call(&self.config.s3, Service::CE, Method::GET, path.to_owned())
    }

    /// A request to the tenant's queues.
    pub(crate) async fn sqs(&self, operation: &str, input: &Value) -> Result<Value, Problem> {
        self.call(&self.config.s3, Service::SQS, Method::POST, "/".to_owned())
            .header("content-type", "application/x-amz-json-1.0")
            .header("x-amz-target", &format!("AmazonSQS.{operation}"))
            .body(input.to_string())
            .json()
            .await
    }

    /// A request to the tenant's webhooks. The face takes JSON for SNS as it does for SQS.
    pub(crate) async fn sns(&self, operation: &str, input: &Value) -> Result<Value, Problem> {
        self.call(&self.config.s3, Service::SNS, Method::POST, "/".to_owned())
            .header("content-type", "application/x-amz-json-1.0")
            .header("x-amz-target", operation)
            .body(input.to_string())
            .json()
            .await
    }

    pub(crate) async fn dynamodb(&self, operation: &str, input: &Value) -> Result<Value, Problem> {
        let absent = || Problem::of_kind(ErrorKind::NotImplemented, "This server has no tables.");
        let pipeline = self.config.tables.as_ref().ok_or_else(absent)?;
        self.call(pipeline, Service::DYNAMODB, Method::POST, "/".to_owned())
            .header("content-type", "application/x-amz-json-1.0")
            .header("x-amz-target", &format!("DynamoDB_20120810.{operation}"))
            .body(input.to_string())
            .json()
            .await
    }

    fn call<'a>(
        &'a self,
        pipeline: &'a Pipeline,
        service: Service,
        method: Method,
        target: String,
    ) -> FaceCall<'a> {
        // An address is never taken for the name of a bucket.
        let mut request = Request::builder().method(method).header(header::HOST, "127.0.0.1");
        request = request.header("x-amz-security-token", self.login.token.expose());
        if let Some(agent) = &self.user_agent {
            request = request.header(header::USER_AGENT, agent);
        }
        FaceCall { client: self, pipeline, service, request, target, body: Bytes::new() }
    }
}

impl FaceCall<'_> {
    /// Adds a parameter without a value, such as `versioning`.
    pub(crate) fn flag(mut self, name: &str) -> Self {
        self.target.push(if self.target.contains('?') { '&' } else { '?' });
        self.target.push_str(name);
        self
    }

    /// Adds a parameter, unless its value is empty.
    pub(crate) fn query(self, name: &str, value: &str) -> Self {
        match value {
            "" => self,
            _ => self.flag(&format!("{name}={}", percent::encode(value, percent::COMPONENT))),
        }
    }

    pub(crate) fn header(self, name: &'static str, value: &str) -> Self {
        Self { request: self.request.header(name, value.as_bytes()), ..self }
    }

    pub(crate) fn exact(self, request: ExactRequest) -> Self {
        Self { request: self.request.extension(request), ..self }
    }

    /// Adds headers whose names or bytes a reply has given.
    pub(crate) fn headers(mut self, headers: http::HeaderMap) -> Self {
        if let Some(own) = self.request.headers_mut() {
            own.extend(headers);
        }
        self
    }

    pub(crate) fn body(self, body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..self }
    }

    /// Sends `document` as XML, under the name of its type.
    pub(crate) fn document(self, document: &impl Serialize) -> Result<Self, Problem> {
        Ok(self.body(quick_xml::se::to_string(document).map_err(Problem::internal)?))
    }

    /// Adds the checksum of the body, which S3 demands for settings and for DeleteObjects.
    pub(crate) fn checksummed(self) -> Self {
        let checksum = STANDARD.encode(digest(&SHA256, &self.body));
        self.header("x-amz-checksum-sha256", &checksum)
    }

    /// Returns a reply of status 2xx or 304 with its body unread. Any other is a [`Problem`] with the face's code.
    pub(crate) async fn send(self) -> Result<Response<OutgoingBody>, Problem> {
        let body = self.body.clone();
        let payload = hex::encode(digest(&SHA256, &body).as_ref());
        let length = body.len() as u64;
        self.exchange(Full::new(body), length, &payload).await
    }

    /// [`Self::send`] with a body that passes through without a copy.
    pub(crate) async fn send_stream(
        self,
        body: impl Body<Data = Bytes> + Send + 'static,
        length: u64,
    ) -> Result<Response<OutgoingBody>, Problem> {
        self.exchange(body, length, "UNSIGNED-PAYLOAD").await
    }

    pub(crate) async fn bytes(self) -> Result<Bytes, Problem> {
        collect(self.send().await?.into_body()).await
    }

    /// For a copy or a completion: S3 reports their late failures in the body of a reply of status 200.
    pub(crate) async fn confirm(self) -> Result<(), Problem> {
        let body = self.bytes().await?;
        let problem = refusal(StatusCode::SERVICE_UNAVAILABLE, &body);
        if problem.code.is_empty() { Ok(()) } else { Err(problem) }
    }

    pub(crate) async fn xml<T: DeserializeOwned>(self) -> Result<T, Problem> {
        quick_xml::de::from_reader(&*self.bytes().await?).map_err(Problem::internal)
    }

    pub(crate) async fn json<T: DeserializeOwned>(self) -> Result<T, Problem> {
        serde_json::from_slice(&self.bytes().await?).map_err(Problem::internal)
    }

    async fn exchange(
        self,
        body: impl Body<Data = Bytes> + Send + 'static,
        length: u64,
        payload: &str,
    ) -> Result<Response<OutgoingBody>, Problem> {
        let FaceClient { config, login, info, .. } = self.client;
        let request = self.request.uri(self.target).header(header::CONTENT_LENGTH, length);
        let request = request.header("x-amz-content-sha256", payload).body(body);
        let unusable = || Problem::invalid("A value is too long or has a control character.");
        let (mut head, body) = request.map_err(|_| unusable())?.into_parts();
        let scope = Scope { region: config.control.gate.region(), service: self.service.name() };
        let (key, now) = (&login.key, config.control.runtime.clock.now());
        sign_payload(&mut head, payload, (key.id.as_str(), &key.secret), scope, now)
            .ok_or_else(unusable)?;
        let response = self.pipeline.handle_for(Request::from_parts(head, body), info).await;
        if response.status().is_success() || response.status() == StatusCode::NOT_MODIFIED {
            return Ok(response);
        }
        Err(refusal(response.status(), &collect(response.into_body()).await?))
    }
}

async fn collect(body: OutgoingBody) -> Result<Bytes, Problem> {
    let collected = Limited::new(body, REPLY_MAX_BYTES).collect().await;
    collected.map(http_body_util::Collected::to_bytes).map_err(|_| {
        let message = "The answer broke off, or is too large for the console. Ask for less.";
        Problem::of_kind(ErrorKind::Unavailable, message)
    })
}

fn refusal(status: StatusCode, body: &[u8]) -> Problem {
    let document = match body.trim_ascii_start().first() {
        Some(b'<') => quick_xml::de::from_reader(body).ok(),
        _ => serde_json::from_slice(body).ok(),
    };
    let ErrorDocument { code, message } = document.unwrap_or_default();
    let code = code.rsplit('#').next().unwrap_or_default();
    let status = match code {
        "AccessDeniedException" => StatusCode::FORBIDDEN,
        "ResourceNotFoundException" | "TableNotFoundException" | "BackupNotFoundException" => {
            StatusCode::NOT_FOUND
        }
        "QueueDoesNotExist" => StatusCode::NOT_FOUND,
        // SQS gives it 403, which a page would show as a missing permission.
        "RequestThrottled" => StatusCode::SERVICE_UNAVAILABLE,
        "ExpiredToken" | "ExpiredTokenException" => return Problem::signed_out(),
        _ => status,
    };
    // The reply to HEAD has no document.
    let reason = status.canonical_reason().unwrap_or_default();
    let message = if message.is_empty() { reason.to_owned() } else { message };
    Problem::new(status, code.to_owned(), message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_errors_of_all_faces_are_read() {
        for (body, status, code, message) in [
            ("<Error><Code>A</Code><Message>b &amp; c</Message><Key/></Error>", 400, "A", "b & c"),
            (
                r#"{"__type":"x#AccessDeniedException","Message":"b"}"#,
                403,
                "AccessDeniedException",
                "b",
            ),
            (r#"{"code":"A","message":"b"}"#, 400, "A", "b"),
            (r#"{"__type":"x#QueueDoesNotExist","message":"b"}"#, 404, "QueueDoesNotExist", "b"),
            (r#"{"__type":"x#RequestThrottled","message":"b"}"#, 503, "RequestThrottled", "b"),
            ("", 400, "", "Bad Request"),
        ] {
            let problem = refusal(StatusCode::BAD_REQUEST, body.as_bytes());
            assert_eq!(
                (problem.status.as_u16(), &*problem.code, &*problem.message),
                (status, code, message)
            );
        }
    }
}
