//! Signatures: the documentation's example, and what is not signed.

use http::Request;

use super::*;

const SIGNED: &str = "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/iam/aws4_request, \
    SignedHeaders=content-type;host;x-amz-date, \
    Signature=5d672d79c15b13162d9279b0855cfba6789a8edb4c82c400e06b5924a6f2b5d7";
const IAM: Scope<'_> = Scope { region: "us-east-1", service: "iam" };
/// 2015-08-30T12:36:00Z
const SIGNED_AT: UnixMillis = UnixMillis(1_440_938_160_000);

/// The example of the documentation, which says what its signature is.
fn example() -> http::request::Builder {
    Request::builder()
        .uri("/?Action=ListUsers&Version=2010-05-08")
        .header("host", "iam.amazonaws.com")
        .header("content-type", "application/x-www-form-urlencoded; charset=utf-8")
        .header("x-amz-date", "20150830T123600Z")
}

fn secret() -> Secret {
    Secret::new("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY")
}

fn verify(
    request: http::request::Builder,
    body: &[u8],
    secret: &Secret,
    scope: Scope<'_>,
    now: UnixMillis,
) -> Result<(), SignatureError> {
    let (parts, ()) = request.body(()).expect("a request").into_parts();
    let claim = Claim::read(&parts.headers, scope, now)?;
    assert_eq!(claim.access_key(), "AKIDEXAMPLE");
    claim.verify(&parts, body, secret, &SigningKeys::default())
}

#[test]
fn the_example_of_the_documentation_is_signed() {
    let signed = || example().header("authorization", SIGNED);
    for minutes in [0, 14] {
        for now in [SIGNED_AT.0 + minutes * 60_000, SIGNED_AT.0 - minutes * 60_000] {
            assert_eq!(verify(signed(), b"", &secret(), IAM, UnixMillis(now)), Ok(()));
        }
    }
}

#[test]
fn what_was_changed_is_not_signed() {
    let signed = || example().header("authorization", SIGNED);
    let check = |request, body: &[u8], secret: &Secret, scope| {
        verify(request, body, secret, scope, SIGNED_AT).expect_err("it is refused")
    };
    let elsewhere = signed().uri("/?Action=ListKeys&Version=2010-05-08");
    assert_eq!(check(elsewhere, b"", &secret(), IAM), SignatureError::Mismatch);
    assert_eq!(check(signed().method("POST"), b"", &secret(), IAM), SignatureError::Mismatch);
    assert_eq!(check(signed(), b"x", &secret(), IAM), SignatureError::Mismatch);
    assert_eq!(check(signed(), b"", &Secret::new("other"), IAM), SignatureError::Mismatch);
    let added = signed().header("content-type", "text/plain");
    assert_eq!(check(added, b"", &secret(), IAM), SignatureError::Mismatch);
    let target = signed().header("x-amz-target", "DynamoDB_20120810.DeleteTable");
    assert!(matches!(check(target, b"", &secret(), IAM), SignatureError::Incomplete(_)));
    let token = signed().header("x-amz-security-token", "x");
    assert_eq!(check(token, b"", &secret(), IAM), SignatureError::Token);
    for scope in [Scope { region: "eu-west-1", ..IAM }, Scope { service: "s3", ..IAM }] {
        assert!(matches!(check(signed(), b"", &secret(), scope), SignatureError::Scope(_)));
    }
}

#[test]
fn old_and_future_requests_are_refused() {
    for now in [SIGNED_AT.0 + 15 * 60_000 + 1000, SIGNED_AT.0 - 15 * 60_000 - 1000] {
        let signed = example().header("authorization", SIGNED);
        let refused = verify(signed, b"", &secret(), IAM, UnixMillis(now));
        assert!(matches!(refused, Err(SignatureError::Time { .. })), "{refused:?}");
    }
}

#[test]
fn what_makes_no_sense_is_refused() {
    let read = |authorization: &str| {
        let request = example().header("authorization", authorization).body(()).expect("a request");
        Claim::read(request.headers(), IAM, SIGNED_AT).map(drop)
    };
    let (missing, ()) = example().body(()).expect("a request").into_parts();
    let refused = Claim::read(&missing.headers, IAM, SIGNED_AT).map(drop);
    assert_eq!(refused, Err(SignatureError::Missing));
    for malformed in [
        "",
        "AWS AKIDEXAMPLE:x",
        "AWS4-HMAC-SHA256",
        "AWS4-HMAC-SHA256 Credential=a/b/c/d, SignedHeaders=host, Signature=x",
        "AWS4-HMAC-SHA256 Credential=a/b/c/d/e, SignedHeaders=host",
        "AWS4-HMAC-SHA256 Credential=a/b/c/d/e, SignedHeaders=host, Signature=x, Signature=y",
    ] {
        assert!(matches!(read(malformed), Err(SignatureError::Incomplete(_))), "{malformed}");
    }
    assert_eq!(read(SIGNED), Ok(()));
    for headers in
        ["x-amz-date", "host", "x-amz-date;host", "host;host;x-amz-date", "HOST;host;x-amz-date"]
    {
        let signed = SIGNED.replace("content-type;host;x-amz-date", headers);
        assert!(matches!(read(&signed), Err(SignatureError::Incomplete(_))), "{headers}");
    }
}

#[test]
fn what_is_signed_here_is_taken_here() {
    let (scope, secret) = (Scope { service: "dynamodb", ..IAM }, Secret::new("of any length"));
    let request = Request::post("/").header("host", "localhost").header("x-amz-target", "x");
    let (mut parts, ()) = request.body(()).expect("a request").into_parts();
    sign_request(&mut parts, b"{}", ("KEY", &secret), scope, SIGNED_AT).expect("it is signed");
    let claim = Claim::read(&parts.headers, scope, SIGNED_AT).expect("a claim");
    assert_eq!(claim.verify(&parts, b"{}", &secret, &SigningKeys::default()), Ok(()));
    assert_eq!(
        claim.verify(&parts, b"{ }", &secret, &SigningKeys::default()),
        Err(SignatureError::Mismatch)
    );
}
