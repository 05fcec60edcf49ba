//! The signer against AWS's published example, and against the verifier.

use super::*;

const S3_SCOPE: Scope<'static> = Scope { region: "us-east-1", service: "s3" };
/// S3 keeps dot segments, and escapes its path once.
const ODD_TARGET: &str = "/bucket/a%20b/..//%C3%A9%2B?versionId=a%2Bb&tagging";

/// <https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-query-string-auth.html>
#[test]
fn a_presigned_url_matches_the_example_of_aws() {
    let head = head(Request::get("/test.txt").header("host", "examplebucket.s3.amazonaws.com"));
    let key = ("AKIAIOSFODNN7EXAMPLE", &Secret::new("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"));
    let query = presign(&head, key, None, S3_SCOPE, UnixMillis(1_369_353_600_000), 86_400);
    let signature = "=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404";
    assert!(query.as_ref().is_some_and(|query| query.ends_with(signature)), "{query:?}");
}

#[test]
fn a_presigned_url_covers_its_own_parameters_and_the_token() {
    let request = |target: &str| head(Request::get(target).header("host", "store:9000"));
    let (path, _) = ODD_TARGET.split_once('?').expect("a query");
    let signed = |token| {
        let key = (KEY, &Secret::new(SECRET));
        let query = presign(&request(ODD_TARGET), key, token, S3_SCOPE, NOW, 60).expect("signed");
        format!("{path}?{query}")
    };
    let url = signed(None);
    assert!(url.starts_with(ODD_TARGET) && verify_s3(&request(&url), SECRET, NOW).is_ok());
    assert!(verify_s3(&request(&url.replace("a%2Bb", "c")), SECRET, NOW).is_err());
    assert!(verify_s3(&request(&url), SECRET, UnixMillis(NOW.0 + 61_000)).is_err());
    assert!(signed(Some(&Secret::new("a+b="))).contains("&X-Amz-Security-Token=a%2Bb%3D&"));
}

#[test]
fn a_request_to_s3_is_signed_by_its_rules() {
    let request = Request::put(ODD_TARGET).header("host", "127.0.0.1");
    let request = request.header("x-amz-content-sha256", "UNSIGNED-PAYLOAD");
    let mut head = head(request.header("x-amz-meta-note", "two \t words"));
    sign_payload(&mut head, "UNSIGNED-PAYLOAD", (KEY, &Secret::new(SECRET)), S3_SCOPE, NOW)
        .expect("signed");
    assert!(verify_s3(&head, SECRET, NOW).is_ok());
}
