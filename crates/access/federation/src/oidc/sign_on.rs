//! Gets an ID token for a browser: the authorization code flow with PKCE (OpenID Connect Core, 3.1; RFC 7636).
//!
//! The state, the nonce and the code verifier derive from one secret that the browser keeps, so any machine can finish a sign-on.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, header};
use outbound::{CallLimits, HttpReply, OutboundClient, OutboundError, TargetUrl};
use runtime::disk::Disk;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use types::percent;
use zeroize::Zeroizing;

use super::{OidcError, WebToken};

const LIMITS: CallLimits =
    CallLimits { deadline: Duration::from_secs(10), reply_max_bytes: 256 << 10 };

/// The flags for signing in to the console through an OpenID Connect provider.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct SignOnOptions {
    /// OIDC provider that signs users in to the console.
    ///
    /// The tenant of --console-oidc-role must have this provider and client id in IAM.
    #[arg(
        long,
        value_name = "URL",
        env = "UNDERCROFT_CONSOLE_OIDC_ISSUER",
        requires_all = ["console_oidc_client_id", "console_oidc_role"]
    )]
    console_oidc_issuer: Option<String>,

    /// Client id of the console at the provider.
    #[arg(long, value_name = "ID", env = "UNDERCROFT_CONSOLE_OIDC_CLIENT_ID")]
    console_oidc_client_id: Option<String>,

    /// File with the client's secret. [default: a public client]
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_CONSOLE_OIDC_SECRET_FILE")]
    console_oidc_secret_file: Option<PathBuf>,

    /// Role of the provider's users; repeat for more.
    ///
    /// A user gets the first role whose trust policy accepts the user's token.
    #[arg(long, value_name = "ARN", env = "UNDERCROFT_CONSOLE_OIDC_ROLE", value_delimiter = ' ')]
    console_oidc_role: Vec<String>,

    /// Scopes that the console asks the provider for.
    #[arg(
        long,
        value_name = "SCOPES",
        env = "UNDERCROFT_CONSOLE_OIDC_SCOPES",
        default_value = "openid profile email"
    )]
    console_oidc_scopes: String,
}

/// The provider of the console.
pub struct SignOnProvider {
    /// The ARNs of the roles to try, in order.
    pub roles: Vec<String>,
    /// Without a final `/`.
    issuer: String,
    discovery: TargetUrl,
    client_id: String,
    client_secret: Option<Zeroizing<Vec<u8>>>,
    scopes: String,
    client: OutboundClient,
    /// The lock lets visitors cause only one fetch at a time.
    endpoints: tokio::sync::Mutex<Option<ProviderEndpoints>>,
}

#[derive(Clone, Deserialize)]
struct ProviderEndpoints {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
}

#[derive(Deserialize)]
struct TokenReply {
    id_token: String,
}

/// The random text that ties one sign-on to one browser.
#[derive(Clone, Copy)]
pub struct SignOnSecret<'a>(pub &'a str);

impl SignOnSecret<'_> {
    fn derive(self, purpose: &str) -> String {
        sha256(&format!("{purpose} {}", self.0))
    }

    /// Whether the provider has returned the `state` of this sign-on.
    pub fn has_state(self, state: &str) -> bool {
        verify_slices_are_equal(self.derive("state").as_bytes(), state.as_bytes()).is_ok()
    }
}

fn sha256(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(digest(&SHA256, text.as_bytes()))
}

fn encode(text: &str) -> String {
    percent::encode(text, percent::COMPONENT).to_string()
}

fn form(pairs: &[(&str, &str)]) -> String {
    let pairs = pairs.iter().map(|(name, value)| format!("{name}={}", encode(value)));
    pairs.collect::<Vec<_>>().join("&")
}

impl SignOnProvider {
    pub(crate) fn new(
        options: &SignOnOptions,
        client: &OutboundClient,
        disk: &dyn Disk,
    ) -> io::Result<Option<Self>> {
        let Some(issuer) = &options.console_oidc_issuer else { return Ok(None) };
        let issuer = issuer.trim_end_matches('/').to_owned();
        let wrong = |cause: String| io::Error::other(format!("`console-oidc-issuer`: {cause}"));
        let discovery = format!("{issuer}/.well-known/openid-configuration").parse::<TargetUrl>();
        let discovery = discovery.map_err(|error| wrong(error.to_string()))?;
        client.guard().check(discovery.endpoint()).map_err(|error| wrong(error.to_string()))?;
        let read = |path: &PathBuf| {
            let secret = crate::ldap::read_password(disk, path);
            secret.map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
        };
        Ok(Some(Self {
            roles: options.console_oidc_role.clone(),
            issuer,
            discovery,
            client_id: options.console_oidc_client_id.clone().unwrap_or_default(),
            client_secret: options.console_oidc_secret_file.as_ref().map(read).transpose()?,
            scopes: options.console_oidc_scopes.clone(),
            client: client.clone(),
            endpoints: tokio::sync::Mutex::default(),
        }))
    }

    /// The provider's host, by which users know it.
    pub fn host(&self) -> &str {
        self.issuer.split('/').nth(2).unwrap_or(&self.issuer)
    }

    /// The provider's page that asks the user to sign in, and then sends the browser to `return_url`.
    ///
    /// # Errors
    /// The provider does not answer.
    #[runtime::boxed]
    pub async fn authorization_url<'a>(
        &'a self,
        secret: SignOnSecret<'a>,
        return_url: &str,
    ) -> Result<String, OidcError> {
        let page = self.endpoints().await?.authorization_endpoint;
        let query = form(&[
            ("response_type", "code"),
            ("client_id", &self.client_id),
            ("redirect_uri", return_url),
            ("scope", &self.scopes),
            ("state", &secret.derive("state")),
            ("nonce", &secret.derive("nonce")),
            ("code_challenge", &sha256(&secret.derive("verifier"))),
            ("code_challenge_method", "S256"),
        ]);
        Ok(format!("{page}{}{query}", if page.contains('?') { '&' } else { '?' }))
    }

    /// Exchanges a code for the ID token of this sign-on. The caller must still verify the token's signature and time.
    ///
    /// # Errors
    /// The provider refuses the code, or its token belongs to another issuer, client or sign-on.
    #[runtime::boxed]
    pub async fn redeem<'a>(
        &'a self,
        secret: SignOnSecret<'a>,
        return_url: &str,
        code: &str,
    ) -> Result<String, OidcError> {
        let url = self.endpoints().await?.token_endpoint.parse::<TargetUrl>();
        let url = url.map_err(|error| self.failure("its token endpoint", &error))?;
        let body = form(&[
            ("grant_type", "authorization_code"),
            ("code", code),
            ("client_id", &self.client_id),
            ("redirect_uri", return_url),
            ("code_verifier", &secret.derive("verifier")),
        ]);
        let mut headers = HeaderMap::new();
        let media_type = HeaderValue::from_static("application/x-www-form-urlencoded");
        headers.insert(header::CONTENT_TYPE, media_type);
        if let Some(password) = &self.client_secret {
            let password = encode(&String::from_utf8_lossy(password));
            let pair = STANDARD.encode(format!("{}:{password}", encode(&self.client_id)));
            let value = HeaderValue::try_from(format!("Basic {pair}"));
            headers.extend(value.ok().map(|value| (header::AUTHORIZATION, value)));
        }
        let reply = self.client.post(&url, headers, Bytes::from(body), LIMITS).await;
        let TokenReply { id_token } = self.read(reply, "the ID token")?;
        let token = WebToken::parse(&id_token)?;
        let is_ours = token.issuer().trim_end_matches('/') == self.issuer
            && token.is_for(&self.client_id)
            && token.text("nonce") == Some(secret.derive("nonce").as_str());
        let foreign = OidcError::Invalid("The provider's token was not issued for this sign-in");
        if is_ours { Ok(id_token) } else { Err(foreign) }
    }

    async fn endpoints(&self) -> Result<ProviderEndpoints, OidcError> {
        const WHAT: &str = "its discovery document";
        let mut known = self.endpoints.lock().await;
        if let Some(endpoints) = &*known {
            return Ok(endpoints.clone());
        }
        let found: ProviderEndpoints =
            self.read(self.client.get(&self.discovery, LIMITS).await, WHAT)?;
        if found.issuer.trim_end_matches('/') != self.issuer {
            return Err(self.failure(WHAT, &"it names another issuer"));
        }
        Ok(known.insert(found).clone())
    }

    fn read<T: DeserializeOwned>(
        &self,
        reply: Result<HttpReply, OutboundError>,
        what: &str,
    ) -> Result<T, OidcError> {
        let reply = reply.map_err(|error| self.failure(what, &error))?;
        if !reply.status.is_success() {
            let body = serde_json::from_slice::<serde_json::Value>(&reply.body).unwrap_or_default();
            let code = body.get("error").and_then(|code| code.as_str()).unwrap_or_default();
            return Err(self.failure(what, &format!("status {} {code:.64}", reply.status)));
        }
        serde_json::from_slice(&reply.body).map_err(|_| self.failure(what, &"unexpected JSON"))
    }

    fn failure(&self, what: &str, cause: &dyn std::fmt::Display) -> OidcError {
        let cause = cause.to_string();
        tracing::warn!(provider = self.issuer, cause, "the console's provider did not give {what}");
        OidcError::Unreachable(format!("it did not give {what}; the server's log has the cause"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_challenge_is_that_of_rfc_7636() {
        let verifier = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";
        assert_eq!(sha256(verifier), "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM");
    }

    #[test]
    fn a_state_belongs_to_one_secret() {
        let (secret, other) = (SignOnSecret("a"), SignOnSecret("b"));
        assert!(secret.has_state(&secret.derive("state")));
        for wrong in [other.derive("state"), secret.derive("nonce"), String::new()] {
            assert!(!secret.has_state(&wrong));
        }
    }
}
