//! Tells the requests of IAM and STS from those of S3, by their head alone.

use front::signature::{Query, Service};
use http::request::Parts;
use http::{Method, header};

use crate::call::Operation;
use crate::{ops, sts};

/// IAM or STS.
pub(crate) struct QueryApi {
    pub(crate) service: Service,
    pub(crate) version: &'static str,
    pub(crate) operations: &'static [Operation],
}

pub(crate) static APIS: [QueryApi; 2] = [
    QueryApi { service: Service::STS, version: "2011-06-15", operations: sts::OPERATIONS },
    QueryApi { service: Service::IAM, version: "2010-05-08", operations: ops::OPERATIONS },
];

impl QueryApi {
    pub(crate) fn namespace(&self) -> String {
        format!("https://{}.amazonaws.com/doc/{}/", self.service.name(), self.version)
    }

    pub(crate) fn operation(&self, name: &str) -> Option<&'static Operation> {
        self.operations.iter().find(|operation| operation.name == name)
    }

    /// The API that has an operation of this name.
    pub(crate) fn of_operation(name: &str) -> Option<&'static Self> {
        APIS.iter().find(|api| api.operation(name).is_some())
    }

    /// The API that the `Authorization` header is scoped to.
    pub(crate) fn of_signature(head: &Parts) -> Option<&'static Self> {
        let text = head.headers.get(header::AUTHORIZATION)?.to_str().ok()?;
        Self::of_credential(text.split_once("Credential=")?.1)
    }

    /// A credential is `KEY/DATE/REGION/SERVICE/aws4_request`.
    fn of_credential(credential: &str) -> Option<&'static Self> {
        let service = credential.split('/').nth(3)?;
        APIS.iter().find(|api| api.service.name() == service)
    }
}

/// Whether a request is for IAM or STS. A signature decides by its service. Without one, only a host that is no bucket counts, where S3
/// has no POST and no anonymous GET.
pub(crate) fn is_ours(head: &Parts, domains: &[String]) -> bool {
    if head.uri.path() != "/" || !matches!(head.method, Method::GET | Method::POST) {
        return false;
    }
    if head.headers.contains_key(header::AUTHORIZATION) {
        return QueryApi::of_signature(head).is_some();
    }
    let Ok(query) = Query::parse(head.uri.query()) else { return false };
    if let Some(credential) = query.get("X-Amz-Credential") {
        return QueryApi::of_credential(credential).is_some();
    }
    !query.has("AWSAccessKeyId")
        && !front::is_bucket_host(head, domains)
        && (query.has("Action") || (head.method == Method::POST && is_form(head)))
}

fn is_form(head: &Parts) -> bool {
    let value = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type = value.and_then(|value| value.split(';').next()).unwrap_or_default();
    media_type.trim().eq_ignore_ascii_case("application/x-www-form-urlencoded")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_request_of_s3_is_taken() {
        const FORM: (&str, &str) =
            ("content-type", "application/x-www-form-urlencoded; charset=utf-8");
        const FOR_S3: (&str, &str) = ("authorization", "AWS4-HMAC-SHA256 Credential=K/d/iam/s3/t");
        const FOR_IAM: (&str, &str) = ("authorization", "AWS4-HMAC-SHA256 Credential=K/d//iam/t");
        const BUCKET: (&str, &str) = ("host", "Photos.s3.example.com:9000");
        for (method, uri, headers, expected) in [
            ("POST", "/", &[FORM, FOR_IAM][..], true),
            ("POST", "/", &[FORM, FOR_IAM, BUCKET], true),
            ("POST", "/", &[FORM, ("host", "s3.example.com")], true),
            ("POST", "/?Action=AssumeRoleWithWebIdentity", &[], true),
            ("GET", "/?Action=GetUser", &[FOR_IAM], true),
            ("GET", "/?Action=GetUser&X-Amz-Credential=K%2Fd%2Fr%2Fsts%2Ft", &[], true),
            ("GET", "/", &[FORM], false),
            ("GET", "/?Action=GetUser", &[FOR_S3], false),
            ("GET", "/?Action=GetUser", &[("authorization", "AWS K:signature")], false),
            ("GET", "/?Action=GetUser", &[BUCKET], false),
            ("GET", "/?Action=GetUser&X-Amz-Credential=K/d/r/s3/t", &[], false),
            ("GET", "/?Action=GetUser&AWSAccessKeyId=K", &[], false),
            ("POST", "/?delete", &[FORM, BUCKET], false),
            ("POST", "/?delete", &[FORM, FOR_S3], false),
            ("POST", "/", &[("content-type", "multipart/form-data; boundary=x")], false),
            ("POST", "/bucket?Action=GetUser", &[FORM], false),
            ("PUT", "/?Action=GetUser", &[FORM], false),
        ] {
            let request = http::Request::builder().method(method).uri(uri);
            let request =
                headers.iter().fold(request, |it, (name, value)| it.header(*name, *value));
            let (head, ()) = request.body(()).expect("a request").into_parts();
            let domains = ["example.com".to_owned(), "s3.example.com".to_owned()];
            assert_eq!(is_ours(&head, &domains), expected, "{method} {uri} {headers:?}");
        }
    }
}
