//! A JSON Web Token (RFC 7519) in its compact form, and the identity in its claims.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde_json::{Map, Value};
use types::UnixMillis;

use super::OidcError;
use super::signing_key::Algorithm;

/// AWS's limit.
const TOKEN_MAX_CHARS: usize = 20_000;
/// A list repeats its name for each element, so a small token could otherwise expand to megabytes.
const EXPANDED_MAX_BYTES: usize = 64 << 10;
/// The provider's clock may be this far ahead.
const SKEW_SECONDS: f64 = 300.0;
const TAGS_CLAIM: &str = "https://aws.amazon.com/tags";
const SOURCE_IDENTITY_CLAIM: &str = "https://aws.amazon.com/source_identity";
const MALFORMED: OidcError = OidcError::Invalid("The ID token provided is not a valid JWT");

/// A token that is well-formed, but not verified.
pub struct WebToken<'a> {
    pub(super) algorithm: Algorithm,
    pub(super) key_id: Option<String>,
    pub(super) signed: &'a str,
    pub(super) signature: Vec<u8>,
    claims: Map<String, Value>,
}

/// The content of a verified token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebIdentity {
    /// `sub`.
    pub subject: String,
    /// The provider's client id that `azp` or `aud` names.
    pub audience: String,
    /// Each text, number and truth value among the claims, by name; a list repeats its name. As on AWS, `aud` is
    /// [`Self::audience`] and `oaud` is the token's own `aud`.
    pub claims: Vec<(String, String)>,
    /// The session tags that the token asks for.
    pub tags: Vec<(String, String)>,
    /// The keys of those tags that pass to chained sessions.
    pub transitive_keys: Vec<String>,
    /// The source identity that the token asks for.
    pub source_identity: Option<String>,
}

#[derive(Deserialize)]
struct TokenHeader {
    alg: String,
    kid: Option<String>,
    crit: Option<Value>,
}

impl<'a> WebToken<'a> {
    /// Parses a token. Whitespace around it is ignored, since clients send the content of a file.
    ///
    /// # Errors
    /// It is malformed, or not signed with a public key.
    pub fn parse(text: &'a str) -> Result<Self, OidcError> {
        let text = Some(text.trim()).filter(|text| text.len() <= TOKEN_MAX_CHARS);
        let (signed, signature) = text.and_then(|text| text.rsplit_once('.')).ok_or(MALFORMED)?;
        let (header, claims) = signed.split_once('.').ok_or(MALFORMED)?;
        let decode = |part| decode_base64(part).ok_or(MALFORMED);
        let header: TokenHeader = serde_json::from_slice(&decode(header)?).or(Err(MALFORMED))?;
        if header.crit.is_some() {
            return Err(OidcError::Invalid("The token has critical header parameters"));
        }
        let algorithm = Algorithm::named(&header.alg).ok_or(OidcError::Invalid(
            "The token must be signed with one of RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 and ES512",
        ))?;
        let claims = serde_json::from_slice(&decode(claims)?).or(Err(MALFORMED))?;
        Ok(Self { algorithm, key_id: header.kid, signed, signature: decode(signature)?, claims })
    }

    /// The unverified `iss`; empty without one.
    pub fn issuer(&self) -> &str {
        self.text("iss").unwrap_or_default()
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.claims.get(name)?.as_str()
    }

    /// Checks the claims of a token whose signature is verified.
    pub(super) fn identity(
        &self,
        client_ids: &[String],
        now: UnixMillis,
    ) -> Result<WebIdentity, OidcError> {
        self.check_time(now.seconds() as f64)?;
        let subject = self.text("sub").filter(|sub| (1..=255).contains(&sub.len()));
        let subject = subject.ok_or(OidcError::Invalid("Missing a required claim: sub"))?;
        let audiences = self.claims.get("aud").map(texts).unwrap_or_default();
        let mut named = self.text("azp").into_iter().chain(audiences.iter().map(String::as_str));
        let audience = named.find(|named| client_ids.iter().any(|id| id == named));
        let audience = audience.ok_or(OidcError::Invalid("Incorrect token audience"))?.to_owned();

        let mut claims = vec![("sub".into(), subject.to_owned()), ("aud".into(), audience.clone())];
        let mut room = EXPANDED_MAX_BYTES;
        claims.extend(expand(self.claims.get("aud").map(|value| ("oaud", value)), &mut room)?);
        // Condition keys ignore case, so `SUB` must not add a value to `sub`.
        let is_set =
            |name: &str| ["sub", "aud", "oaud"].iter().any(|it| it.eq_ignore_ascii_case(name));
        claims.extend(expand(self.claims.iter().filter(|(name, _)| !is_set(name)), &mut room)?);
        let of_tags = |name| self.claims.get(TAGS_CLAIM).and_then(|tags| tags.get(name));
        let tags = of_tags("principal_tags").and_then(Value::as_object).into_iter().flatten();
        Ok(WebIdentity {
            subject: subject.to_owned(),
            audience,
            claims,
            tags: expand(tags, &mut room)?,
            transitive_keys: of_tags("transitive_tag_keys").map(texts).unwrap_or_default(),
            source_identity: self.text(SOURCE_IDENTITY_CLAIM).map(str::to_owned),
        })
    }

    fn check_time(&self, now: f64) -> Result<(), OidcError> {
        let end = self.claims.get("exp").and_then(Value::as_f64);
        if end.ok_or(OidcError::Invalid("Missing a required claim: exp"))? <= now {
            return Err(OidcError::Expired);
        }
        match self.claims.get("nbf") {
            Some(start) if start.as_f64().is_none_or(|start| start > now + SKEW_SECONDS) => {
                Err(OidcError::Invalid("The token is not valid yet"))
            }
            _ => Ok(()),
        }
    }
}

/// Some providers pad, against RFC 7515.
pub(super) fn decode_base64(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

/// Pairs each name with each of its texts, and takes the memory of every pair from `room` first.
fn expand<'v>(
    members: impl IntoIterator<Item = (impl AsRef<str>, &'v Value)>,
    room: &mut usize,
) -> Result<Vec<(String, String)>, OidcError> {
    let mut pairs = Vec::new();
    for (name, value) in members {
        for text in texts(value) {
            let bytes = size_of::<(String, String)>() + name.as_ref().len() + text.len();
            *room = room.checked_sub(bytes).ok_or(OidcError::Invalid(
                "The token's claims and tags exceed 64 KiB: have the provider send fewer",
            ))?;
            pairs.push((name.as_ref().to_owned(), text));
        }
    }
    Ok(pairs)
}

/// A scalar, or the scalars of a list, as text.
fn texts(value: &Value) -> Vec<String> {
    let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    let text = |value: &Value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    };
    values.iter().filter_map(text).collect()
}
