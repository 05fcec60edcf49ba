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
const FLAT_TAG_PREFIX: &str = "https://aws.amazon.com/tags/principal_tags/";
const FLAT_TRANSITIVE_CLAIM: &str = "https://aws.amazon.com/tags/transitive_tag_keys";
const SOURCE_IDENTITY_CLAIM: &str = "https://aws.amazon.com/source_identity";
const MALFORMED: OidcError = OidcError::Invalid("The ID token provided is not a valid JWT");
const UNREADABLE_TAGS: OidcError =
    OidcError::Invalid("The token's session tags have neither the nested nor the flattened form");
const TOO_LARGE: OidcError =
    OidcError::Invalid("The token's claims and tags exceed 64 KiB: have the provider send fewer");

type ClaimMembers<'v> = Vec<(&'v str, &'v Value)>;

/// A token that is well-formed, but not verified.
pub struct WebToken<'a> {
    pub(super) algorithm: Algorithm,
    pub(super) key_id: Option<String>,
    pub(super) signed: &'a str,
    /// In base64url, without padding.
    pub(super) signature: &'a str,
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
        let signature = decode(signature).map(|_| signature.trim_end_matches('='))?;
        Ok(Self { algorithm, key_id: header.kid, signed, signature, claims })
    }

    /// The unverified `iss`; empty without one.
    pub fn issuer(&self) -> &str {
        self.text("iss").unwrap_or_default()
    }

    /// An unverified claim that is a text.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.claims.get(name)?.as_str()
    }

    pub(super) fn is_for(&self, client_id: &str) -> bool {
        let audiences = self.claims.get("aud").map(texts).unwrap_or_default();
        audiences.iter().any(|audience| audience == client_id)
            && self.text("azp").is_none_or(|party| party == client_id)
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
        for (name, value) in
            self.claims.iter().filter(|(name, _)| !is_set(name) && *name != TAGS_CLAIM)
        {
            flatten(name, value, &mut claims, &mut room)?;
        }
        let (tags, transitive_keys) = self.session_tags()?;
        let mut tags = expand(tags, &mut room)?;
        // A provider may send both forms. STS refuses a key with two different values.
        tags.sort_unstable();
        tags.dedup();
        let source_identity =
            self.claims.get(SOURCE_IDENTITY_CLAIM).and_then(|it| texts(it).into_iter().next());
        let subject = subject.to_owned();
        Ok(WebIdentity { subject, audience, claims, tags, transitive_keys, source_identity })
    }

    /// The tags and the transitive keys of AWS's nested and flattened forms. A tag that cannot be read refuses the
    /// token, because a policy may deny by it.
    fn session_tags(&self) -> Result<(ClaimMembers<'_>, Vec<String>), OidcError> {
        let flat = self
            .claims
            .iter()
            .filter_map(|(name, it)| Some((name.strip_prefix(FLAT_TAG_PREFIX)?, it)));
        let mut tags: ClaimMembers<'_> = flat.collect();
        let mut transitive = self.claims.get(FLAT_TRANSITIVE_CLAIM).map(texts).unwrap_or_default();
        for nested in self.claims.get(TAGS_CLAIM).map_or(&[][..], elements) {
            if !nested.is_object() {
                return Err(UNREADABLE_TAGS);
            }
            for members in elements(&nested["principal_tags"]) {
                let members = members.as_object().ok_or(UNREADABLE_TAGS)?;
                tags.extend(members.iter().map(|(name, value)| (name.as_str(), value)));
            }
            transitive.extend(texts(&nested["transitive_tag_keys"]));
        }
        if tags
            .iter()
            .flat_map(|(_, value)| elements(value))
            .any(|it| it.is_object() || it.is_array())
        {
            return Err(UNREADABLE_TAGS);
        }
        transitive.sort_unstable();
        transitive.dedup();
        Ok((tags, transitive))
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
            *room = room.checked_sub(bytes).ok_or(TOO_LARGE)?;
            pairs.push((name.as_ref().to_owned(), text));
        }
    }
    Ok(pairs)
}

/// Adds a claim to `claims`. The members of an object get names such as `realm_access.roles`. The JSON parser has
/// bounded the depth.
fn flatten(
    name: &str,
    value: &Value,
    claims: &mut Vec<(String, String)>,
    room: &mut usize,
) -> Result<(), OidcError> {
    claims.extend(expand([(name, value)], room)?);
    for (member, value) in value.as_object().into_iter().flatten() {
        *room = room.checked_sub(name.len()).ok_or(TOO_LARGE)?;
        flatten(&format!("{name}.{member}"), value, claims, room)?;
    }
    Ok(())
}

/// The elements of a list, or a single value.
fn elements(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(values) => values,
        single => std::slice::from_ref(single),
    }
}

/// A scalar, or the scalars of a list, as text.
fn texts(value: &Value) -> Vec<String> {
    let text = |value: &Value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    };
    elements(value).iter().filter_map(text).collect()
}
