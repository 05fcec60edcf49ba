//! Finds the service that a request is signed for, so that one listener can route it. Verifies nothing.

use http::header;
use http::request::Parts;

/// The header that names the operation in the JSON protocols of AWS.
pub const TARGET_HEADER: &str = "x-amz-target";
/// The only algorithm of Version 4 that the server verifies.
pub(crate) const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The last element of every credential scope.
pub(crate) const TERMINATOR: &str = "aws4_request";
const NAME_MAX_BYTES: usize = 64;

/// The service in the credential scope of Signature Version 4, in the `Authorization` header or in the query.
///
/// A malformed credential has none. A secret that was sent as the key's id may hold slashes, and no part of it may count as a name.
pub fn signing_name(head: &Parts) -> Option<&str> {
    if let Some(value) = head.headers.get(header::AUTHORIZATION) {
        let fields = value.to_str().ok()?.strip_prefix(ALGORITHM)?;
        return service_of(credential_in(fields)?.split('/'));
    }
    let mut parameters = head.uri.query()?.split('&');
    let credential = parameters.find_map(|pair| pair.strip_prefix("X-Amz-Credential="))?;
    ["%2F", "%2f", "/"].into_iter().find_map(|slash| service_of(credential.split(slash)))
}

fn credential_in(fields: &str) -> Option<&str> {
    const FIELD: &str = "Credential=";
    // Every request passes here, and SDKs put this field first. A search costs several times as much.
    let first = fields.trim_ascii_start().strip_prefix(FIELD);
    let rest = first.or_else(|| fields.split_once(FIELD).map(|(_, rest)| rest))?;
    let end = rest.bytes().position(|byte| matches!(byte, b',' | b' '));
    rest.get(..end.unwrap_or(rest.len()))
}

/// A credential is `KEY/DATE/REGION/SERVICE/aws4_request`.
fn service_of<'a>(mut elements: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let service = elements.nth(3)?;
    (elements.eq([TERMINATOR]) && is_plain_name(service)).then_some(service)
}

/// Whether a client's text looks like the name of a service or an operation, which replies and logs can quote without escapes.
pub(crate) fn is_plain_name(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    (1..=NAME_MAX_BYTES).contains(&text.len()) && text.bytes().all(is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_scope_names_a_service() {
        let header = |credential| format!("AWS4-HMAC-SHA256 Credential={credential}, Signature=0");
        let reordered = "AWS4-HMAC-SHA256 Signature=0,Credential=K/d/r/kms/aws4_request";
        for (uri, authorization, expected) in [
            ("/", Some(reordered.to_owned()), Some("kms")),
            ("/", Some(header("K/d/r/kms/aws4_request")), Some("kms")),
            ("/", Some(header("K/d//s3/aws4_request")), Some("s3")),
            ("/?a&X-Amz-Credential=K%2Fd%2Fr%2Fpolly%2Faws4_request&b", None, Some("polly")),
            ("/?X-Amz-Credential=K/d/r/s3/aws4_request", None, Some("s3")),
            ("/?X-Amz-Credential=K/d/r/kms/aws4_request", Some("AWS K:0".to_owned()), None),
            ("/", Some(header("se/c/r/et/d/r/s3/aws4_request")), None),
            ("/", Some(header("K/d/r/aws4_request")), None),
            ("/", Some(header("K/d/r/<a>/aws4_request")), None),
            ("/", None, None),
        ] {
            let mut request = http::Request::get(uri);
            if let Some(value) = &authorization {
                request = request.header("authorization", value);
            }
            let (head, ()) = request.body(()).expect("a request").into_parts();
            assert_eq!(signing_name(&head), expected, "{uri} {authorization:?}");
        }
    }
}
