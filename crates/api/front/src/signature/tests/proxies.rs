//! Requests that a proxy has changed after the client signed them.

use super::*;

const EMPTY_SHA256: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

fn proxied(name: &'static str, signed: &str, arrived: Option<&str>) -> Parts {
    let request = Request::get("/b/k").header("host", "s3.test").header(name, signed);
    let mut head = head(request.header("x-amz-content-sha256", EMPTY_SHA256));
    let scope = Scope { region: "us-east-1", service: "s3" };
    sign_request(&mut head, b"", (KEY, &Secret::new(SECRET)), scope, NOW).expect("signed");
    head.headers.remove(name);
    if let Some(value) = arrived {
        head.headers.insert(name, value.parse().expect("a value"));
    }
    head
}

#[test]
fn a_proxy_may_answer_expect_and_choose_its_own_encoding() {
    for head in [
        proxied("expect", "100-continue", None),
        proxied("accept-encoding", "identity", Some("gzip, br")),
        proxied("accept-encoding", "gzip", None),
    ] {
        assert!(verify_s3(&head, SECRET, NOW).is_ok(), "{head:?}");
        assert_eq!(verify_s3(&head, "another", NOW), Err(SignatureError::Mismatch));
    }
    let changed = proxied("content-encoding", "identity", Some("gzip"));
    assert_eq!(verify_s3(&changed, SECRET, NOW), Err(SignatureError::Mismatch));
}

#[test]
fn a_refusal_names_the_absent_header_or_shows_the_request_without_secrets() {
    let refusal = verify_s3(&proxied("x-amz-meta-a_b", "1", None), SECRET, NOW);
    assert_eq!(refusal, Err(SignatureError::AbsentHeader("x-amz-meta-a_b".to_owned())));
    for name in ["cookie", "x-amz-security-token", "x-amz-server-side-encryption-customer-key"] {
        let (head, query) = (proxied(name, "a", Some("hunter2")), Query::parse(None).unwrap());
        let claim = Claim::for_s3(Means::Header, &head.headers, &query).unwrap();
        let shown = expected_s3_request(&claim, &head, &query, &head.headers).unwrap();
        assert!(
            shown.starts_with("GET\n/b/k\n\n") && shown.contains("\nhost:s3.test\n"),
            "{shown}"
        );
        assert!(shown.contains(&format!("\n{name}:(hidden)\n")) && !shown.contains("hunter2"));
    }
}
