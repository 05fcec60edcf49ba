//! Bearer tokens (RFC 6750), which replace a signature for S3 and the documents API.

use http::{HeaderMap, header};
use tenancy::{BearerKey, Credentials};

use super::SignatureError;
use crate::guesses::GuessPacer;
use crate::pipeline::trace_signer;

/// The token of a request whose `Authorization` header has the scheme `Bearer`.
pub fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    // An unset variable in a shell leaves the scheme alone.
    let (scheme, token) = value.split_once(' ').unwrap_or((value, ""));
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Verifies the token of an access key. The server generated it, so it cannot be guessed, and the right one never waits.
///
/// # Errors
/// [`SignatureError::UnknownKey`], [`SignatureError::NoKeyring`] or [`SignatureError::Throttled`].
pub async fn verify_token(
    credentials: &Credentials,
    token: &str,
    pacer: &GuessPacer,
) -> Result<BearerKey, SignatureError> {
    if let Some(found) = credentials.find_token(token) {
        trace_signer(&found.key.id);
        return Ok(found);
    }
    let key_id = token.rsplit_once('.').map_or("", |(id, _)| id);
    pacer.note_failure(credentials.find(key_id).map(|_| key_id));
    pacer.settle(key_id, true).await.map_err(|_| SignatureError::Throttled)?;
    Err(match credentials.lacks_keyring() {
        true => SignatureError::NoKeyring,
        false => SignatureError::UnknownKey,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scheme_has_any_case_and_may_stand_alone() {
        for (value, token) in [
            ("Bearer a.b", Some("a.b")),
            ("bEARER   a.b", Some("a.b")),
            ("Bearer", Some("")),
            ("Bearera.b", None),
            ("Basic a.b", None),
        ] {
            let header = (header::AUTHORIZATION, value.parse().expect("a value"));
            assert_eq!(bearer_token(&HeaderMap::from_iter([header])), token, "{value}");
        }
    }
}
