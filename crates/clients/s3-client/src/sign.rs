//! Keys, and the settings with which `aws-sigv4` signs for S3.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SignatureLocation,
    SigningInstructions, SigningSettings, UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use aws_smithy_runtime_api::client::identity::Identity;
use http::{HeaderValue, Request};
use types::{UnixMillis, percent};

/// An access key and its secret; the secret does not show in debug output.
#[derive(Clone)]
pub struct Credentials {
    /// The access key id.
    pub access_key_id: String,
    /// The secret.
    pub secret_access_key: String,
    /// The token of temporary credentials.
    pub session_token: Option<String>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("access_key_id", &self.access_key_id)
            .finish_non_exhaustive()
    }
}

/// The key of a client.
#[derive(Clone, Debug)]
pub struct ClientKey {
    /// The first key.
    pub credentials: Credentials,
    /// The source of its successors, if it is temporary.
    pub renewal: Option<Arc<dyn KeyRenewal>>,
}

/// A source of temporary keys.
#[async_trait::async_trait]
pub trait KeyRenewal: fmt::Debug + Send + Sync {
    /// The key for the next request. While no new key can be had, it is the last one.
    async fn current(&self) -> Credentials;
}

impl From<Credentials> for ClientKey {
    fn from(credentials: Credentials) -> Self {
        Self { credentials, renewal: None }
    }
}

impl Credentials {
    /// No key: requests are not signed, as for a public bucket.
    pub const fn anonymous() -> Self {
        Self { access_key_id: String::new(), secret_access_key: String::new(), session_token: None }
    }

    pub(crate) fn into_identity(self) -> Option<Identity> {
        let Self { access_key_id: id, secret_access_key: secret, session_token: token } = self;
        if id.is_empty() {
            return None;
        }
        Some(aws_credential_types::Credentials::new(id, secret, token, None, "undercroft").into())
    }
}

/// Lower-case hexadecimal.
pub fn hex(bytes: impl AsRef<[u8]>) -> String {
    types::hex::encode(bytes.as_ref())
}

/// Percent-encodes all but `A-Z a-z 0-9 - . _ ~`, and the slash only where it separates.
pub fn encode(text: &str, keep_slash: bool) -> String {
    percent::encode(text, if keep_slash { percent::PATH } else { percent::COMPONENT }).collect()
}

/// The characters that a server folds into one space when it verifies a header. The header itself is sent unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SpaceFolding {
    /// All white space, such as U+202F: MinIO and Undercroft.
    Unicode,
    /// Spaces and tabs: AWS.
    Ascii,
}

impl SpaceFolding {
    /// Whether the two foldings sign `value` differently.
    pub(crate) fn matters_for(value: &[u8]) -> bool {
        std::str::from_utf8(value).is_ok_and(|it| Self::Unicode.fold(it) != Self::Ascii.fold(it))
    }

    pub(crate) const fn other(self) -> Self {
        match self {
            Self::Unicode => Self::Ascii,
            Self::Ascii => Self::Unicode,
        }
    }

    /// The library then trims the spaces and joins their runs.
    fn fold(self, value: &str) -> Cow<'_, str> {
        let is_folded =
            |it: char| it != ' ' && it.is_whitespace() && (it.is_ascii() || self == Self::Unicode);
        if value.contains(is_folded) { value.replace(is_folded, " ").into() } else { value.into() }
    }
}

/// The inputs of a signature other than the request.
pub(crate) struct SigningScope<'a> {
    pub(crate) identity: &'a Identity,
    pub(crate) region: &'a str,
    pub(crate) folding: SpaceFolding,
    pub(crate) now: UnixMillis,
}

impl SigningScope<'_> {
    /// Adds the signature's headers. `None` if the key has no form in HTTP.
    pub(crate) fn sign(&self, request: &mut Request<()>, payload: SignableBody<'_>) -> Option<()> {
        let mut settings = SigningSettings::default();
        settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
        for header in self.instructions(request, payload, settings)?.into_parts().0 {
            let value = HeaderValue::from_bytes(header.value().as_bytes()).ok()?;
            request.headers_mut().insert(header.name(), value);
        }
        Some(())
    }

    /// The URL with which anyone can make the request during `term`.
    pub(crate) fn presign(&self, request: &Request<()>, term: Duration) -> Option<String> {
        let mut settings = SigningSettings::default();
        settings.signature_location = SignatureLocation::QueryParams;
        settings.expires_in = Some(term);
        let instructions = self.instructions(request, SignableBody::UnsignedPayload, settings)?;
        let mut url = request.uri().to_string();
        for (name, value) in instructions.params() {
            let separator = if url.contains('?') { "&" } else { "?" };
            url.extend([separator, name, "=", &encode(value, false)]);
        }
        Some(url)
    }

    fn instructions(
        &self,
        request: &Request<()>,
        payload: SignableBody<'_>,
        mut settings: SigningSettings,
    ) -> Option<SigningInstructions> {
        settings.percent_encoding_mode = PercentEncodingMode::Single;
        // `a/../b` and `a//b` are keys.
        settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
        let parameters = SigningParams::builder()
            .identity(self.identity)
            .region(self.region)
            .name("s3")
            .time(UNIX_EPOCH + Duration::from_millis(self.now.0))
            .settings(settings)
            .build()
            .ok()?;
        let mut folded = Vec::new();
        for (name, value) in request.headers() {
            if let Some(text) = signed_text(name.as_str(), value.as_bytes()) {
                folded.push((name.as_str(), self.folding.fold(text)));
            }
        }
        let headers = folded.iter().map(|(name, value)| (*name, &**value));
        let method = request.method().as_str();
        let signable =
            SignableRequest::new(method, request.uri().to_string(), headers, payload).ok()?;
        let (instructions, _) = sign(signable, &parameters.into()).ok()?.into_parts();
        Some(instructions)
    }
}

/// `None` for a header whose signature would not verify everywhere.
fn signed_text<'a>(name: &str, value: &'a [u8]) -> Option<&'a str> {
    let is_signed = match name {
        // Proxies and Google Cloud Storage rewrite these.
        "accept-encoding" | "content-length" => false,
        // Servers decode bytes above ASCII differently, so those are signed only where S3 demands it.
        _ => value.is_ascii() || name == "content-type" || name.starts_with("x-"),
    };
    std::str::from_utf8(value).ok().filter(|_| is_signed)
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE_URL: &str = "https://examplebucket.s3.amazonaws.com/test.txt";
    const EXAMPLE_TIME: UnixMillis = UnixMillis(1_369_353_600_000);

    fn example_identity() -> Identity {
        let credentials = Credentials {
            access_key_id: "AKIAIOSFODNN7EXAMPLE".to_owned(),
            secret_access_key: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".to_owned(),
            session_token: None,
        };
        credentials.into_identity().unwrap()
    }

    fn authorization(header: &str, value: &str, folding: SpaceFolding) -> String {
        let identity = &example_identity();
        let request = Request::get(EXAMPLE_URL);
        let mut request = request.header(header, value.as_bytes()).body(()).unwrap();
        let scope = SigningScope { identity, region: "us-east-1", folding, now: EXAMPLE_TIME };
        scope.sign(&mut request, SignableBody::empty()).unwrap();
        assert_eq!(request.headers()[header].as_bytes(), value.as_bytes());
        request.headers()["authorization"].to_str().unwrap().to_owned()
    }

    /// <https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html>
    #[test]
    fn the_published_example_has_its_signature() {
        let signed = authorization("range", "bytes=0-9", SpaceFolding::Unicode);
        assert!(
            signed.ends_with("f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41")
        );
    }

    /// <https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-query-string-auth.html>
    #[test]
    fn the_published_presigned_url_has_its_signature() {
        let identity = &example_identity();
        let folding = SpaceFolding::Ascii;
        let scope = SigningScope { identity, region: "us-east-1", folding, now: EXAMPLE_TIME };
        let request = Request::get(EXAMPLE_URL).body(()).unwrap();
        let url = scope.presign(&request, Duration::from_secs(86_400)).unwrap();
        assert!(url.contains("=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404"));
    }

    #[test]
    fn unicode_spaces_are_folded_only_in_the_signature() {
        let signed = |value, folding| authorization("x-amz-meta-name", value, folding);
        let plain = signed("9.41 AM", SpaceFolding::Ascii);
        assert_eq!(signed("\u{a0}9.41\u{202f} AM", SpaceFolding::Unicode), plain);
        assert_eq!(signed("9.41\t AM", SpaceFolding::Ascii), plain);
        assert_ne!(signed("9.41\u{202f}AM", SpaceFolding::Ascii), plain);
    }

    #[test]
    fn stored_headers_are_signed() {
        for header in ["content-type", "cache-control", "content-md5"] {
            assert!(authorization(header, "a", SpaceFolding::Unicode).contains(header));
        }
    }

    #[test]
    fn encoding() {
        assert_eq!(encode("a b/ü~", true), "a%20b/%C3%BC~");
        assert_eq!(encode("a/b+", false), "a%2Fb%2B");
        assert_eq!(hex([0, 0x9f, 0xff]), "009fff");
    }
}
