//! Answers the requests for AWS's other services with 501, each in the protocol that its SDK reads.
//!
//! With one `AWS_ENDPOINT_URL`, a program sends all its calls here. The reply depends only on the request's head, so it needs no
//! signature check and no admission. See <https://smithy.io/2.0/aws/protocols/> for the forms of errors.

use futures::future::BoxFuture;
use http::header::{self, HeaderName, HeaderValue};
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};

use crate::hosts::is_bucket_host;
use crate::pipeline::{Api, Exchange, Face, IncomingBody, ReplyBody};
use crate::signing_name::{TARGET_HEADER, signing_name};

const CODE: &str = "NotImplemented";
const ERROR_TYPE: HeaderName = HeaderName::from_static("x-amzn-errortype");
const SMITHY_PROTOCOL: HeaderName = HeaderName::from_static("smithy-protocol");
const CBOR: HeaderValue = HeaderValue::from_static("rpc-v2-cbor");

/// The last face of the S3 listener. It takes what is not meant for S3, and what no earlier face has claimed.
pub struct OtherServicesFace {
    domains: Vec<String>,
}

/// The form of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ErrorForm {
    /// The protocols with `X-Amz-Target`, in this media type.
    TargetJson(&'static str),
    RestJson,
    Cbor,
    /// The query protocol, and REST with XML but for S3.
    WrappedXml,
    Ec2Xml,
    S3Xml,
}

impl OtherServicesFace {
    /// `domains` are those of virtual-hosted buckets.
    pub fn new(domains: Vec<String>) -> Self {
        Self { domains }
    }
}

impl Face for OtherServicesFace {
    /// These requests concern no bucket and no table, so they share the logs and metrics of IAM.
    fn api(&self) -> Api {
        Api::Iam
    }

    fn claims(&self, head: &Parts) -> bool {
        match signing_name(head) {
            // The face of IAM and STS has taken their requests. One that is left is for S3, which names the wrong scope.
            Some(service) => !["s3", "iam", "sts"].contains(&service),
            None => is_call_of_target(head) && !is_bucket_host(head, &self.domains),
        }
    }

    fn allows_any_origin(&self) -> bool {
        true
    }

    fn answer<'a>(
        &'a self,
        request: Request<IncomingBody>,
        exchange: &'a mut Exchange,
    ) -> BoxFuture<'a, Response<ReplyBody>> {
        let (head, _) = request.into_parts();
        let service = signing_name(&head);
        exchange.set_target(service.unwrap_or_default().to_owned());
        exchange.set_error_code(CODE);
        let form = ErrorForm::of(&head, service.unwrap_or_default());
        Box::pin(std::future::ready(form.reply(&message(service), exchange.info().id.as_str())))
    }
}

/// S3 has no `POST /` outside a bucket's host.
fn is_call_of_target(head: &Parts) -> bool {
    head.method == Method::POST
        && head.uri.path() == "/"
        && head.headers.contains_key(TARGET_HEADER)
}

/// The text has no character that XML must escape.
fn message(service: Option<&str>) -> String {
    const SERVED: &str = "This server implements S3, DynamoDB, SQS, IAM and STS.";
    match service {
        Some(service) => format!(
            "The request is signed for the service {service}, which is not implemented. {SERVED}"
        ),
        None => format!("This operation is not implemented without Signature Version 4. {SERVED}"),
    }
}

impl ErrorForm {
    fn of(head: &Parts, service: &str) -> Self {
        let media_type = head.headers.get(header::CONTENT_TYPE).map(HeaderValue::as_bytes);
        let has_type = |start: &str| media_type.is_some_and(|it| it.starts_with(start.as_bytes()));
        let mut parameters = head.uri.query().unwrap_or_default().split('&');
        let is_query = head.uri.path() == "/"
            && (has_type("application/x-www-form-urlencoded")
                || parameters.any(|pair| pair.starts_with("Action=")));
        if head.headers.get(SMITHY_PROTOCOL) == Some(&CBOR) {
            return Self::Cbor;
        }
        if head.headers.contains_key(TARGET_HEADER) {
            let types = ["application/x-amz-json-1.0", "application/x-amz-json-1.1"];
            return types
                .into_iter()
                .find(|it| has_type(it))
                .map_or(Self::RestJson, Self::TargetJson);
        }
        // A REST request without a body does not show its format. Only these services use XML.
        match service {
            "ec2" => Self::Ec2Xml,
            "s3-outposts" if head.uri.path().starts_with("/S3Outposts/") => Self::RestJson,
            "s3express" | "s3-outposts" | "s3-object-lambda" => Self::S3Xml,
            "cloudfront" | "route53" | "sqs" | "sns" => Self::WrappedXml,
            _ if is_query => Self::WrappedXml,
            _ => Self::RestJson,
        }
    }

    fn reply(self, message: &str, request_id: &str) -> Response<ReplyBody> {
        let json = || serde_json::json!({ "__type": CODE, "message": message }).to_string().into();
        let error = format!("<Code>{CODE}</Code><Message>{message}</Message>");
        let id = format!("<RequestId>{request_id}</RequestId>");
        let xml = |document: String| ("text/xml", document.into_bytes());
        let (media_type, body) = match self {
            Self::TargetJson(media_type) => (media_type, json()),
            Self::RestJson => ("application/json", json()),
            Self::Cbor => ("application/cbor", cbor_map([("__type", CODE), ("message", message)])),
            Self::WrappedXml => xml(format!(
                "<ErrorResponse><Error><Type>Sender</Type>{error}</Error>{id}</ErrorResponse>"
            )),
            Self::Ec2Xml => xml(format!(
                "<Response><Errors><Error>{error}</Error></Errors><RequestID>{request_id}</RequestID></Response>"
            )),
            Self::S3Xml => xml(format!("<Error>{error}{id}</Error>")),
        };
        let mut reply = Response::new(ReplyBody::Bytes(body.into()));
        *reply.status_mut() = StatusCode::NOT_IMPLEMENTED;
        let headers = reply.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
        match self {
            Self::TargetJson(_) | Self::RestJson => {
                headers.insert(ERROR_TYPE, HeaderValue::from_static(CODE));
            }
            Self::Cbor => {
                headers.insert(SMITHY_PROTOCOL, CBOR);
            }
            Self::WrappedXml | Self::Ec2Xml | Self::S3Xml => {}
        }
        reply
    }
}

/// A map of texts, by RFC 8949. Each text has its length in four bytes, which is valid though not the shortest form.
fn cbor_map(pairs: [(&str, &str); 2]) -> Vec<u8> {
    const MAP_OF_TWO: u8 = 0xA2;
    const TEXT_WITH_U32_LENGTH: u8 = 0x7A;
    let mut bytes = vec![MAP_OF_TWO];
    for text in pairs.into_iter().flat_map(|(name, value)| [name, value]) {
        bytes.push(TEXT_WITH_U32_LENGTH);
        bytes.extend((text.len() as u32).to_be_bytes());
        bytes.extend(text.as_bytes());
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_request_of_s3_is_taken() {
        let face = OtherServicesFace::new(vec!["localhost".to_owned()]);
        for (line, host, service, has_target, expected) in [
            ("POST /", "localhost", Some("kms"), true, true),
            ("GET /2015-03-31/functions", "photos.localhost", Some("lambda"), false, true),
            ("POST /", "localhost", None, true, true),
            ("POST /", "localhost", Some("s3"), true, false),
            ("GET /photos/a", "localhost", Some("sts"), false, false),
            ("POST /", "photos.localhost", None, true, false),
            ("POST /photos", "localhost", None, true, false),
            ("GET /", "localhost", None, true, false),
            ("POST /", "localhost", None, false, false),
        ] {
            let (method, uri) = line.split_once(' ').expect("a method");
            let mut request = Request::builder().method(method).uri(uri).header("host", host);
            if let Some(service) = service {
                let value = format!("AWS4-HMAC-SHA256 Credential=K/d/r/{service}/aws4_request");
                request = request.header("authorization", value);
            }
            if has_target {
                request = request.header("x-amz-target", "TrentService.ListKeys");
            }
            let (head, ()) = request.body(()).expect("a request").into_parts();
            assert_eq!(face.claims(&head), expected, "{line} {host} {service:?}");
        }
    }
}
