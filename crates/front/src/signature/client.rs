//! Signs requests as a client does, for the tests of the faces.

use aws_lc_rs::digest::{SHA256, digest};
use http::request::Parts;
use http::{HeaderName, header};
use tenancy::Secret;
use types::UnixMillis;

use super::canonical::{CanonicalRequest, Variant};
use super::signing_keys::SigningKey;
use super::{ALGORITHM, Query, Service, TERMINATOR, hex, timestamp};

/// What a client signs for.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'a> {
    /// Such as `us-east-1`.
    pub region: &'a str,
    /// Such as `dynamodb`.
    pub service: &'static str,
}

/// Signs the body and every header of a request, and adds `x-amz-date` and `Authorization`. `None` when the request cannot be signed.
pub fn sign_request(
    head: &mut Parts,
    body: &[u8],
    (access_key, secret): (&str, &Secret),
    Scope { region, service }: Scope<'_>,
    now: UnixMillis,
) -> Option<()> {
    let date = timestamp::format(now)?;
    head.headers.remove(header::AUTHORIZATION);
    head.headers.insert("x-amz-date", date.parse().ok()?);
    let mut names: Vec<&str> = head.headers.keys().map(HeaderName::as_str).collect();
    names.sort_unstable();
    let names = names.join(";");
    let request = CanonicalRequest {
        service: Service(service),
        head,
        query: &Query::parse(head.uri.query()).ok()?,
        url_headers: None,
        signed_headers: &names,
        payload: &hex::digits(digest(&SHA256, body).as_ref()),
    };
    let hash = hex::digits(request.hash(Variant::default())?.as_ref());
    let scope = [date.get(..8)?, region, service, TERMINATOR].join("/");
    let signature = SigningKey::derive(secret, &scope).sign(ALGORITHM, &date, &[hash]);
    let signature = std::str::from_utf8(&signature).ok()?;
    let text = format!(
        "{ALGORITHM} Credential={access_key}/{scope}, SignedHeaders={names}, Signature={signature}"
    );
    head.headers.insert(header::AUTHORIZATION, text.parse().ok()?);
    Some(())
}
