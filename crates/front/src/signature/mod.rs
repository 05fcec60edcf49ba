//! Who signed a request: Signature Version 4 in the `Authorization` header, for every service but S3, which has ways of its own (`api-s3`).
//! <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv-create-signed-request.html>
//!
//! The request is signed once more, by the library that AWS's own SDK signs with, over exactly those headers that the client says it has signed;
//! then the two signatures are compared, in constant time. So nothing can be let through here that the library would not have signed. For requests
//! with nothing to normalise the same signature is made in `plain.rs`, faster.
//!
//! [`version_2`] is for URLs of S3 alone.
//!
//! Not here: Version 4 in the query, temporary credentials, Signature Version 4A.

mod plain;
mod signing_keys;
pub mod version_2;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aws_credential_types::Credentials;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use aws_sigv4::SigningOutput;
use aws_sigv4::http_request::{
    SignableBody, SignableRequest, SigningInstructions, SigningSettings, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use tenancy::Secret;
use time::PrimitiveDateTime;
use time::macros::format_description;
use types::UnixMillis;

pub use signing_keys::SigningKeys;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// How far the client's clock may be off.
const SKEW_MAX: Duration = Duration::from_secs(15 * 60);

/// Why nobody is known to have signed a request. The words are those of AWS.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    /// It is not signed.
    #[error("Request is missing Authentication Token")]
    Missing,
    /// What it says of its signature makes no sense.
    #[error("{0}")]
    Incomplete(String),
    /// Temporary credentials.
    #[error("The security token included in the request is invalid.")]
    Token,
    /// It was signed for something or somewhere else.
    #[error("{0}")]
    Scope(String),
    /// It was signed too long ago, or will be.
    #[error("Signature {what}: {signed_at} is not within 15 minutes of the server's time")]
    Time {
        /// `expired` or `not yet current`.
        what: &'static str,
        /// As the client said.
        signed_at: String,
    },
    /// It was signed by somebody else, or changed since.
    #[error(
        "The request signature we calculated does not match the signature you provided. Check your AWS Secret Access Key and signing method. Consult the service documentation for details."
    )]
    Mismatch,
}

/// What signatures must be made for.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'a> {
    /// Such as `us-east-1`.
    pub region: &'a str,
    /// Such as `dynamodb`.
    pub service: &'a str,
}

/// What a request says of its signature. Nothing of it is proven.
#[derive(Debug)]
pub struct Claim<'a> {
    access_key: &'a str,
    /// Date, region, service and `aws4_request`.
    scope: [&'a str; 4],
    headers: Vec<&'a str>,
    signature: &'a str,
    date: &'a str,
    signed_at: SystemTime,
}

impl<'a> Claim<'a> {
    /// What these headers say, when it is for this scope, of now, and covers what it must.
    ///
    /// # Errors
    /// [`SignatureError`].
    pub fn read(
        headers: &'a HeaderMap,
        expected: Scope<'_>,
        now: UnixMillis,
    ) -> Result<Self, SignatureError> {
        let text = only(headers, header::AUTHORIZATION.as_str())?.ok_or(SignatureError::Missing)?;
        let incomplete = |what: &str| SignatureError::Incomplete(what.to_owned());
        let fields = text.strip_prefix(ALGORITHM).ok_or_else(|| {
            let algorithm = text.split(' ').next().unwrap_or_default();
            SignatureError::Incomplete(format!("Unsupported AWS 'algorithm': '{algorithm}'"))
        })?;
        let [credential, signed_headers, signature] = parameters(fields)?;
        let mut parts = credential.split('/');
        let &[Some(access_key), Some(day), Some(region), Some(service), Some(end), None] =
            &[(); 6].map(|()| parts.next())
        else {
            return Err(incomplete(
                "Credential must have exactly 5 slash-delimited elements, e.g. keyid/date/region/service/term",
            ));
        };
        if only(headers, "x-amz-security-token")?.is_some() {
            return Err(SignatureError::Token);
        }
        let date = only(headers, "x-amz-date")?.ok_or_else(|| {
            incomplete("Authorization header requires existence of a 'X-Amz-Date' header.")
        })?;
        let signed_at = moment(date).ok_or_else(|| {
            SignatureError::Incomplete(format!(
                "Date must be in ISO-8601 'basic format'. Got '{date}'."
            ))
        })?;
        let claim = Self {
            access_key,
            scope: [day, region, service, end],
            headers: signed_headers.split(';').collect(),
            signature,
            date,
            signed_at,
        };
        claim.check_scope(expected)?;
        claim.check_time(now)?;
        claim.check_covers(headers)?;
        Ok(claim)
    }

    /// Whose key is said to have signed.
    pub fn access_key(&self) -> &str {
        self.access_key
    }

    /// Checks that this secret has signed the request and its body. `keys` remember what is derived from secrets.
    ///
    /// # Errors
    /// [`SignatureError::Mismatch`].
    pub fn verify(
        &self,
        request: &Parts,
        body: &[u8],
        secret: &Secret,
        keys: &SigningKeys,
    ) -> Result<(), SignatureError> {
        let [_, region, service, _] = self.scope;
        let scope = Scope { region, service };
        let key = || keys.of(self.access_key, secret, self.scope);
        let plain = plain::sign(request, &self.headers, body, key, self.scope, self.date);
        let librarys = || self.sign(request, body, secret, scope).map(String::into_bytes);
        let signature = plain.or_else(librarys).ok_or(SignatureError::Mismatch)?;
        verify_slices_are_equal(&signature, self.signature.as_bytes())
            .map_err(|_| SignatureError::Mismatch)
    }

    fn check_scope(&self, scope: Scope<'_>) -> Result<(), SignatureError> {
        let [day, region, service, end] = self.scope;
        let wrong = if self.date.get(..8) != Some(day) {
            "Date in Credential scope does not match the date of the request.".to_owned()
        } else if region != scope.region {
            format!("Credential should be scoped to a valid region, not '{region}'.")
        } else if service != scope.service {
            format!("Credential should be scoped to correct service: '{}'.", scope.service)
        } else if end != "aws4_request" {
            "Credential should be scoped with a valid terminator: 'aws4_request'.".to_owned()
        } else {
            return Ok(());
        };
        Err(SignatureError::Scope(wrong))
    }

    fn check_time(&self, now: UnixMillis) -> Result<(), SignatureError> {
        let now = UNIX_EPOCH + Duration::from_millis(now.0);
        let what = if now.duration_since(self.signed_at).is_ok_and(|ago| ago > SKEW_MAX) {
            "expired"
        } else if self.signed_at.duration_since(now).is_ok_and(|ahead| ahead > SKEW_MAX) {
            "not yet current"
        } else {
            return Ok(());
        };
        Err(SignatureError::Time { what, signed_at: self.date.to_owned() })
    }

    /// What says where a request goes, and what it wants, must be signed: else somebody on the way could change it. Each header is named once,
    /// so that what is signed is no longer than the request.
    fn check_covers(&self, headers: &HeaderMap) -> Result<(), SignatureError> {
        // In other letters it would be the same header once more.
        let is_other = |name: &&str| name.bytes().any(|byte| byte.is_ascii_uppercase());
        let is_sorted = self.headers.is_sorted_by(|one, next| one < next);
        if !is_sorted || self.headers.iter().any(is_other) {
            return Err(SignatureError::Incomplete(
                "'SignedHeaders' must be in small letters and in their order, each once."
                    .to_owned(),
            ));
        }
        let names = headers.keys().map(HeaderName::as_str);
        let needed = names.filter(|name| name.starts_with("x-amz-"));
        match needed.chain(["host"]).find(|name| self.headers.binary_search(name).is_err()) {
            Some(name) => Err(SignatureError::Incomplete(format!(
                "'{name}' must be a 'SignedHeader' in the AWS Authorization."
            ))),
            None => Ok(()),
        }
    }

    /// The signature that this secret makes. `None` when nothing like this request can be signed.
    fn sign(
        &self,
        request: &Parts,
        body: &[u8],
        secret: &Secret,
        scope: Scope<'_>,
    ) -> Option<String> {
        let mut headers = Vec::with_capacity(self.headers.len());
        for name in &self.headers {
            let mut values = request.headers.get_all(*name).iter().peekable();
            values.peek()?;
            for value in values {
                headers.push((*name, std::str::from_utf8(value.as_bytes()).ok()?));
            }
        }
        let key = (self.access_key, secret);
        let signed = sign_headers(request, &headers, body, key, scope, self.signed_at)?;
        Some(signed.signature().to_owned())
    }
}

/// Signs a request as clients do, for tests and for load: its body, and every header that it has. `None` when one of them cannot be signed.
pub fn sign_request(
    request: &mut Parts,
    body: &[u8],
    key: (&str, &Secret),
    scope: Scope<'_>,
    now: UnixMillis,
) -> Option<()> {
    let text = |(name, value): (&'_ HeaderName, &'_ HeaderValue)| {
        Some((name.to_string(), value.to_str().ok()?.to_owned()))
    };
    let headers = request.headers.iter().map(text).collect::<Option<Vec<_>>>()?;
    let headers: Vec<(&str, &str)> =
        headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let at = UNIX_EPOCH + Duration::from_millis(now.0);
    let signed = sign_headers(request, &headers, body, key, scope, at)?;
    for (name, value) in signed.output().headers() {
        let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
        request.headers.insert(name, HeaderValue::from_str(value).ok()?);
    }
    Some(())
}

/// Signs these headers of a request, and its body.
fn sign_headers(
    request: &Parts,
    headers: &[(&str, &str)],
    body: &[u8],
    (access_key, secret): (&str, &Secret),
    scope: Scope<'_>,
    at: SystemTime,
) -> Option<SigningOutput<SigningInstructions>> {
    let identity = Credentials::new(access_key, secret.expose(), None, None, "undercroft").into();
    let mut settings = SigningSettings::default();
    settings.excluded_headers = None;
    let parameters = SigningParams::builder()
        .identity(&identity)
        .region(scope.region)
        .name(scope.service)
        .time(at)
        .settings(settings)
        .build()
        .ok()?;
    let hash = digest(&SHA256, body);
    let hash: String = hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    let (method, uri) = (request.method.as_str(), request.uri.to_string());
    let headers = headers.iter().copied();
    let signable = SignableRequest::new(method, uri, headers, SignableBody::Precomputed(hash));
    sign(signable.ok()?, &parameters.into()).ok()
}

/// What the `Authorization` header says of the credential, the headers and the signature, in this order. Each must stand there, once.
fn parameters(fields: &str) -> Result<[&str; 3], SignatureError> {
    const NAMES: [&str; 3] = ["Credential", "SignedHeaders", "Signature"];
    let mut found = [None; 3];
    let mut repeated = None;
    for (name, value) in fields.split(',').filter_map(|field| field.trim().split_once('=')) {
        let Some(at) = NAMES.iter().position(|known| *known == name) else { continue };
        if found[at].replace(value).is_some() {
            repeated = Some(at);
        }
    }
    match (repeated, found) {
        (None, [Some(credential), Some(headers), Some(signature)]) => {
            Ok([credential, headers, signature])
        }
        (repeated, found) => {
            let missing = found.iter().position(Option::is_none);
            let name = NAMES[repeated.or(missing).unwrap_or_default()];
            Err(SignatureError::Incomplete(format!(
                "Authorization header requires '{name}' parameter, once."
            )))
        }
    }
}

/// The text of a header that may stand once.
fn only<'h>(headers: &'h HeaderMap, name: &str) -> Result<Option<&'h str>, SignatureError> {
    let mut values = headers.get_all(name).iter();
    let (first, second) = (values.next(), values.next());
    let Some(value) = first else { return Ok(None) };
    match std::str::from_utf8(value.as_bytes()) {
        Ok(text) if second.is_none() => Ok(Some(text.trim())),
        _ => Err(SignatureError::Incomplete(format!(
            "The header '{name}' is repeated or is not valid UTF-8."
        ))),
    }
}

/// `20150830T123600Z`
fn moment(text: &str) -> Option<SystemTime> {
    let format = format_description!("[year][month][day]T[hour][minute][second]Z");
    Some(PrimitiveDateTime::parse(text, format).ok()?.assume_utc().into())
}

#[cfg(test)]
mod tests;
