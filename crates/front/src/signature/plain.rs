//! The signature of a request that is canonical as it is, which almost all of DynamoDB's are: a path of letters, no query, and headers that stand once
//! and without spaces to take away. Everything else is for the library, whose signature this one is: the tests compare them.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use http::request::Parts;

/// The signature of these headers and of a body, in hexadecimal, as the key of the day makes it. `None` when the request is not as it must be.
pub(crate) fn sign(
    request: &Parts,
    names: &[&str],
    body: &[u8],
    key: impl FnOnce() -> Arc<hmac::Key>,
    scope: [&str; 4],
    date: &str,
) -> Option<Vec<u8>> {
    let path = request.uri.path();
    if !is_plain_path(path) || request.uri.query().is_some() {
        return None;
    }
    let mut text = Vec::with_capacity(1024);
    push(&mut text, &[request.method.as_str(), "\n", path, "\n\n"]);
    for name in names {
        let mut values = request.headers.get_all(*name).iter();
        let value = values.next()?.as_bytes();
        if values.next().is_some() || !is_plain_value(value) {
            return None;
        }
        push(&mut text, &[name, ":"]);
        text.extend_from_slice(value);
        text.push(b'\n');
    }
    text.push(b'\n');
    for (at, name) in names.iter().enumerate() {
        push(&mut text, &[if at == 0 { "" } else { ";" }, name]);
    }
    text.push(b'\n');
    push_hex(&mut text, digest(&SHA256, body).as_ref());
    let canonical = digest(&SHA256, &text);
    text.clear();
    let [day, region, service, end] = scope;
    push(&mut text, &[super::ALGORITHM, "\n", date, "\n"]);
    push(&mut text, &[day, "/", region, "/", service, "/", end, "\n"]);
    push_hex(&mut text, canonical.as_ref());
    let signature = hmac::sign(&key(), &text);
    text.clear();
    push_hex(&mut text, signature.as_ref());
    Some(text)
}

fn push(text: &mut Vec<u8>, parts: &[&str]) {
    parts.iter().for_each(|part| text.extend_from_slice(part.as_bytes()));
}

fn push_hex(text: &mut Vec<u8>, bytes: &[u8]) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let digit = |value: u8| DIGITS[usize::from(value & 15)];
    let begin = text.len();
    text.resize(begin + 2 * bytes.len(), 0);
    let (digits, _) = text[begin..].as_chunks_mut();
    for (digits, byte) in digits.iter_mut().zip(bytes) {
        *digits = [digit(byte >> 4), digit(*byte)];
    }
}

/// Nothing in it is encoded, or could be shortened.
fn is_plain_path(path: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'/');
    path.bytes().all(is_plain) && !path.contains("//")
}

fn is_plain_value(value: &[u8]) -> bool {
    let is_plain = |byte: &u8| byte.is_ascii_graphic() || *byte == b' ';
    let has_wide_space = || value.windows(2).any(|pair| pair == b"  ");
    value.iter().all(is_plain) && value.trim_ascii() == value && !has_wide_space()
}

#[cfg(test)]
mod tests {
    use http::Request;
    use proptest::prelude::*;

    use super::super::*;

    #[test]
    fn requests_of_dynamodb_are_plain() {
        let request = Request::post("/")
            .header("host", "localhost")
            .header("x-amz-target", "DynamoDB_20120810.GetItem");
        let (parts, ()) = request.body(()).expect("a request").into_parts();
        let scope = ["20150830", "us-east-1", "dynamodb", "aws4_request"];
        let sign = |names: &[&str]| {
            let key = || SigningKeys::default().of("KEY", &Secret::new("x"), scope);
            super::sign(&parts, names, b"{}", key, scope, "20150830T123600Z")
        };
        assert!(sign(&["host", "x-amz-target"]).is_some());
        assert!(sign(&["host", "x-missing"]).is_none());
    }

    proptest! {
        #[test]
        fn it_is_the_librarys(
            headers in prop::collection::btree_map("x-[a-z]{1,8}", "[ -~]{0,20}", 0..5),
            path in "/[a-zA-Z0-9/_.%-]{0,12}",
            body in "[ -~]{0,20}",
            secret in "[ -~]{1,50}",
        ) {
            let scope = ["20150830", "us-east-1", "dynamodb", "aws4_request"];
            let mut request = Request::post(&path).header("host", "localhost:8000").header("x-amz-date", "20150830T123600Z");
            for (name, value) in &headers {
                request = request.header(name, value);
            }
            let (parts, ()) = request.body(()).expect("a request").into_parts();
            let mut names: Vec<&str> = parts.headers.keys().map(HeaderName::as_str).collect();
            names.sort_unstable();
            let claim = Claim {
                access_key: "KEY",
                scope,
                headers: names.clone(),
                signature: "",
                date: "20150830T123600Z",
                signed_at: moment("20150830T123600Z").expect("a time"),
            };
            let secret = Secret::new(secret);
            let librarys = claim.sign(&parts, body.as_bytes(), &secret, Scope { region: scope[1], service: scope[2] });
            let key = || SigningKeys::default().of("KEY", &secret, scope);
            let ours = super::sign(&parts, &names, body.as_bytes(), key, scope, claim.date);
            if ours.is_some() {
                prop_assert_eq!(ours, librarys.map(String::into_bytes));
            }
        }
    }
}
