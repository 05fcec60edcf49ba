//! Signs requests as a client does, for the console and the tests of the faces.

use aws_lc_rs::digest::{SHA256, digest};
use http::request::Parts;
use http::{HeaderName, header};
use tenancy::Secret;
use types::{UnixMillis, percent};

use super::canonical::{CanonicalRequest, Variant};
use super::signing_keys::SigningKey;
use super::{ALGORITHM, Query, Service, TERMINATOR, hex};

/// What a client signs for.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'a> {
    /// Such as `us-east-1`.
    pub region: &'a str,
    /// Such as `dynamodb`.
    pub service: &'static str,
}

impl Scope<'_> {
    /// The credential scope on the day of the timestamp `date`.
    fn on(self, date: &str) -> Option<String> {
        Some([date.get(..8)?, self.region, self.service, TERMINATOR].join("/"))
    }
}

/// Signs the body and every header of a request, and adds `x-amz-date` and `Authorization`. `None` when the request cannot be signed.
pub fn sign_request(
    head: &mut Parts,
    body: &[u8],
    key: (&str, &Secret),
    scope: Scope<'_>,
    now: UnixMillis,
) -> Option<()> {
    sign_payload(head, &types::hex::encode(digest(&SHA256, body).as_ref()), key, scope, now)
}

/// [`sign_request`] with the SHA-256 of the body in hexadecimal, or with `UNSIGNED-PAYLOAD`. For S3, the caller has put the same
/// text into `x-amz-content-sha256`.
pub fn sign_payload(
    head: &mut Parts,
    payload: &str,
    (access_key, secret): (&str, &Secret),
    scope: Scope<'_>,
    now: UnixMillis,
) -> Option<()> {
    let date = now.to_iso8601_basic()?;
    head.headers.remove(header::AUTHORIZATION);
    head.headers.insert("x-amz-date", date.parse().ok()?);
    let mut names: Vec<&str> = head.headers.keys().map(HeaderName::as_str).collect();
    names.sort_unstable();
    let names = names.join(";");
    let request = CanonicalRequest {
        service: Service(scope.service),
        head,
        query: &Query::parse(head.uri.query()).ok()?,
        url_headers: None,
        signed_headers: &names,
        payload: payload.as_bytes(),
    };
    let scope = scope.on(&date)?;
    let signature = signature(&request, secret, &scope, &date)?;
    let text = format!(
        "{ALGORITHM} Credential={access_key}/{scope}, SignedHeaders={names}, Signature={signature}"
    );
    head.headers.insert(header::AUTHORIZATION, text.parse().ok()?);
    Some(())
}

/// The whole query string of a presigned URL of S3 that is valid for `seconds`. It keeps the parameters of `head`, and signs only
/// its `Host` header. `None` without that header.
pub fn presign(
    head: &Parts,
    (access_key, secret): (&str, &Secret),
    token: Option<&Secret>,
    scope: Scope<'_>,
    now: UnixMillis,
    seconds: u32,
) -> Option<String> {
    let date = now.to_iso8601_basic()?;
    let (service, scope) = (Service(scope.service), scope.on(&date)?);
    let parameter = |name: &str, value: &str| {
        format!("X-Amz-{name}={}", percent::encode(value, percent::COMPONENT))
    };
    let parameters = [
        head.uri.query().filter(|own| !own.is_empty()).map(str::to_owned),
        Some(parameter("Algorithm", ALGORITHM)),
        Some(parameter("Credential", &format!("{access_key}/{scope}"))),
        Some(parameter("Date", &date)),
        Some(parameter("Expires", &seconds.to_string())),
        token.map(|token| parameter("Security-Token", token.expose())),
        Some(parameter("SignedHeaders", "host")),
    ];
    let query = parameters.into_iter().flatten().collect::<Vec<_>>().join("&");
    let request = CanonicalRequest {
        service,
        head,
        query: &Query::parse(Some(&query)).ok()?,
        url_headers: None,
        signed_headers: "host",
        payload: b"UNSIGNED-PAYLOAD",
    };
    Some(format!("{query}&X-Amz-Signature={}", signature(&request, secret, &scope, &date)?))
}

fn signature(
    request: &CanonicalRequest<'_>,
    secret: &Secret,
    scope: &str,
    date: &str,
) -> Option<String> {
    let hash = hex::digits(request.hash(Variant::default())?.as_ref());
    String::from_utf8(SigningKey::derive(secret, scope).sign(ALGORITHM, date, &[hash]).to_vec())
        .ok()
}
