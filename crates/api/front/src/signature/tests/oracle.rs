//! Whatever AWS's own signer signs must verify, and must fail after a change. The seed is fixed.

use std::time::{Duration, UNIX_EPOCH};

use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SignatureLocation,
    SigningSettings, UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

type Headers = Vec<(String, String)>;

/// A request that AWS's library has signed at [`NOW`].
fn signed_by_aws(
    (uri, headers): &(String, Headers),
    body: SignableBody<'_>,
    Scope { region, service }: Scope<'_>,
    settings: SigningSettings,
) -> Parts {
    let identity = aws_credential_types::Credentials::new(KEY, SECRET, None, None, "test").into();
    let parameters = SigningParams::builder()
        .identity(&identity)
        .region(region)
        .name(service)
        .time(UNIX_EPOCH + Duration::from_millis(NOW.0))
        .settings(settings)
        .build()
        .expect("parameters");
    let pairs = || {
        let given = headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        given.chain([("host", "localhost:9000")])
    };
    let signable = SignableRequest::new("PUT", uri, pairs(), body).expect("a signable request");
    let (instructions, _) = sign(signable, &parameters.into()).expect("signed").into_parts();
    let request = pairs()
        .fold(Request::put(uri), |request, (name, value)| request.header(name, value.as_bytes()));
    let mut request = request.body(()).expect("a request");
    instructions.apply_to_request_http1x(&mut request);
    request.into_parts().0
}

/// A URI with dot segments, escapes and repeated or empty parameters, and headers that repeat and need folding.
fn requests() -> impl Strategy<Value = (String, Headers)> {
    let path = r"(/(\.|\.\.|([a-cZ0._~+=@(-]|%20|%2F|%25|%C3%A9){0,4})){1,4}";
    let word = "([abZ0._~+/:*-]|%20|%2B|%26|%3d|%C3%A9){0,3}";
    let query = vec((word, any::<bool>(), word), 0..5).prop_map(|pairs| {
        let pair = |(name, has_value, value): (String, bool, String)| match has_value {
            true => format!("{name}={value}"),
            false => name,
        };
        pairs.into_iter().map(pair).collect::<Vec<_>>().join("&")
    });
    let headers = vec(("(x-amz-meta-|my-)[ab]{1,2}(-c)?", "([ -~é€]|  ){0,8}"), 0..5);
    (path, query, headers).prop_map(|(path, query, headers)| (format!("{path}?{query}"), headers))
}

fn with_another_parameter(mut head: Parts) -> Parts {
    head.uri = format!("{}&more", head.uri).parse().expect("a URI");
    head
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(15), ..ProptestConfig::default() })]

    #[test]
    fn other_services_agree_with_aws(request in requests(), body in ".{0,20}", region in "[a-z0-9-]{1,12}") {
        let (body, scope) = (body.as_bytes(), Scope { region: &region, service: "dynamodb" });
        let head = signed_by_aws(&request, SignableBody::Bytes(body), scope, SigningSettings::default());
        prop_assert_eq!(verify(&head, body, Service::DYNAMODB).map(drop), Ok(()));
        let mut ours = head.clone();
        sign_request(&mut ours, body, (KEY, &Secret::new(SECRET)), scope, NOW).expect("signed");
        prop_assert_eq!(&ours.headers["authorization"], &head.headers["authorization"]);
        let changed = verify(&with_another_parameter(head), body, Service::DYNAMODB);
        prop_assert_eq!(changed, Err(SignatureError::Mismatch));
    }

    #[test]
    fn s3_agrees_with_aws(request in requests(), is_presigned in any::<bool>()) {
        let mut settings = SigningSettings::default();
        settings.percent_encoding_mode = PercentEncodingMode::Single;
        settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
        settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
        let mut body = SignableBody::Bytes(b"body");
        if is_presigned {
            settings.signature_location = SignatureLocation::QueryParams;
            settings.expires_in = Some(Duration::from_secs(60));
            body = SignableBody::UnsignedPayload;
        }
        let head = signed_by_aws(&request, body, Scope { region: "here", service: "s3" }, settings);
        prop_assert_eq!(verify_s3(&head, SECRET, NOW).map(drop), Ok(()));
        prop_assert_eq!(verify_s3(&head, "another", NOW), Err(SignatureError::Mismatch));
        let changed = verify_s3(&with_another_parameter(head), SECRET, NOW);
        prop_assert_eq!(changed, Err(SignatureError::Mismatch));
    }
}
