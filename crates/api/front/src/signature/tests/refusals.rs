//! Requests that are changed, stale, incomplete or malformed.

use super::*;

fn refusal(request: Builder) -> SignatureError {
    verify(&head(request), b"", IAM).expect_err("refused")
}

#[test]
fn a_changed_request_is_refused() {
    for changed in [
        example().uri("/?Action=ListKeys&Version=2010-05-08"),
        example().uri("/?Action=%ff"),
        example().method("POST"),
        example().header("content-type", "text/plain"),
    ] {
        assert_eq!(refusal(changed), SignatureError::Mismatch);
    }
    assert_eq!(verify(&head(example()), b"x", IAM), Err(SignatureError::Mismatch));
    let mut less = head(example());
    less.headers.remove("content-type");
    assert_eq!(
        verify(&less, b"", IAM),
        Err(SignatureError::AbsentHeader("content-type".to_owned()))
    );
    let token = example().header("x-amz-security-token", "x");
    assert_eq!(refusal(token), SignatureError::SessionToken);
}

#[test]
fn another_secret_or_key_is_refused() {
    let example = head(example());
    let check = |verifier: &Verifier| {
        verifier
            .check_head(&example, Claim::from_header(&example.headers, IAM)?, NOW)?
            .verify(b"")
            .map(drop)
    };
    assert_eq!(check(&verifier("another")), Err(SignatureError::Mismatch));
    assert_eq!(check(&Verifier::new(Credentials::default())), Err(SignatureError::UnknownKey));
}

#[test]
fn a_cached_key_verifies_like_a_new_one() {
    let (verifier, example) = (verifier(SECRET), head(example()));
    let check = |body: &[u8]| {
        verifier
            .check_head(&example, Claim::from_header(&example.headers, IAM)?, NOW)?
            .verify(body)
            .map(drop)
    };
    for _ in 0..2 {
        assert_eq!((check(b"x"), check(b"")), (Err(SignatureError::Mismatch), Ok(())));
    }
}

#[test]
fn host_and_every_amz_header_must_be_signed() {
    let unsigned = |names: &[&str]| {
        SignatureError::UnsignedHeaders(names.iter().copied().map(str::to_owned).collect())
    };
    let target = example().header("x-amz-target", "DynamoDB_20120810.DeleteTable");
    assert_eq!(refusal(target), unsigned(&["x-amz-target"]));
    for (names, missing) in [
        ("x-amz-date", &["host"][..]),
        ("host", &["x-amz-date"]),
        ("host;x-amz-absent", &["x-amz-date"]),
        ("content-type", &["x-amz-date", "host"]),
    ] {
        let text = authorization(IAM, names, IAM_SIGNATURE);
        assert_eq!(refusal(unsigned_example().header("authorization", text)), unsigned(missing));
    }
}

#[test]
fn a_name_that_is_listed_twice_covers_no_other_header() {
    let text = authorization(Service::S3, "host;x-amz-date;x-amz-date", IAM_SIGNATURE);
    let request = unsigned_example().header("x-amz-acl", "private").header("authorization", text);
    let expected = SignatureError::UnsignedHeaders(vec!["x-amz-acl".to_owned()]);
    assert_eq!(verify_s3(&head(request), SECRET, NOW), Err(expected));
}

#[test]
fn clocks_may_differ_by_fifteen_minutes() {
    let claim = Claim::from_header(&head(example()).headers, IAM).expect("a claim");
    let at =
        |seconds: i64| claim.check_time(UnixMillis(NOW.0.saturating_add_signed(seconds * 1000)));
    assert_eq!((at(-900), at(900)), (Ok(()), Ok(())));
    assert_eq!(at(901), Err(SignatureError::Stale(DATE.to_owned())));
    assert_eq!(at(-901), Err(SignatureError::Premature(DATE.to_owned())));
}

#[test]
fn a_malformed_header_is_refused() {
    let read = |text: &str| refusal(unsigned_example().header("authorization", text));
    assert_eq!(refusal(unsigned_example()), SignatureError::Missing);
    assert_eq!(read(""), SignatureError::UnsupportedScheme(String::new()));
    assert_eq!(read("KEY.a-token"), SignatureError::UnsupportedScheme(String::new()));
    assert_eq!(read("AWS AKIDEXAMPLE:x"), SignatureError::UnsupportedScheme("AWS".to_owned()));
    let twice = example().header("authorization", "x");
    assert_eq!(refusal(twice), SignatureError::InvalidHeader("authorization"));
    let good = authorization(IAM, IAM_HEADERS, IAM_SIGNATURE);
    for (text, fault) in [
        (ALGORITHM.to_owned(), Malformed::MissingField("Credential")),
        (good.replace("Signature=", "Other="), Malformed::MissingField("Signature")),
        (format!("{good}, Signature=y"), Malformed::RepeatedField("Signature")),
        (good.replace("/iam", ""), Malformed::Credential),
        (good.replace("/iam", "/s3").replace(',', ""), Malformed::Service(IAM)),
        (good.replace("/iam", "/s3"), Malformed::Service(IAM)),
        (good.replace("aws4_", "aws2_"), Malformed::Terminator),
        (good.replace("/20150830", "/20150829"), Malformed::ScopeDate),
        (good.replace(IAM_HEADERS, "x-amz-date;host"), Malformed::SignedHeaders),
        (good.replace(IAM_HEADERS, "host;host;x-amz-date"), Malformed::SignedHeaders),
        (good.replace(IAM_HEADERS, "HOST;host;x-amz-date"), Malformed::SignedHeaders),
    ] {
        assert_eq!(read(&text), SignatureError::Malformed(fault), "{text}");
    }
}
