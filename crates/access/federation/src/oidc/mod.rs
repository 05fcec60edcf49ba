//! Verifies the ID tokens of OpenID Connect (<https://openid.net/specs/openid-connect-core-1_0.html#IDTokenValidation>).
//!
//! The caller finds the tenant's provider by [`WebToken::issuer`], so a token alone never makes the server call an address.

mod key_cache;
mod sign_on;
mod signing_key;
#[cfg(test)]
mod tests;
mod token;

use std::collections::HashMap;
use std::sync::Arc;

use outbound::OutboundClient;
use parking_lot::Mutex;
use runtime::Clock;
use types::UnixMillis;

use self::key_cache::ProviderKeys;
pub use self::sign_on::{SignOnOptions, SignOnProvider, SignOnSecret};
pub use self::token::{WebIdentity, WebToken};

/// The cache starts over when it holds the keys of this many providers.
const PROVIDERS_MAX: usize = 1024;

/// A token proves no identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OidcError {
    /// The token is malformed, forged, or meant for another audience.
    #[error("{0}")]
    Invalid(&'static str),
    /// The token's time is over.
    #[error("Token is expired: get a new one from the identity provider")]
    Expired,
    /// The provider's keys are not available; the text says why.
    #[error("Couldn't retrieve verification key from your identity provider: {0}")]
    Unreachable(String),
}

/// Verifies tokens, and caches the signing keys of their providers.
pub struct OidcVerifier {
    pub(crate) client: OutboundClient,
    clock: Arc<dyn Clock>,
    providers: Mutex<HashMap<String, Arc<ProviderKeys>>>,
}

impl OidcVerifier {
    pub(crate) fn new(client: OutboundClient, clock: Arc<dyn Clock>) -> Self {
        Self { client, clock, providers: Mutex::default() }
    }

    /// Verifies that the provider at `url` has issued `token` to one of `client_ids`, and that it is valid at `now`.
    ///
    /// # Errors
    /// [`OidcError`].
    #[runtime::boxed]
    pub async fn verify(
        &self,
        token: &WebToken<'_>,
        url: &str,
        client_ids: &[String],
        now: UnixMillis,
    ) -> Result<WebIdentity, OidcError> {
        let url = url.trim_end_matches('/');
        if token.issuer().trim_end_matches('/') != url {
            return Err(OidcError::Invalid("The token's issuer is not the provider's URL"));
        }
        self.provider(url).check_signature(token).await?;
        token.identity(client_ids, now)
    }

    fn provider(&self, url: &str) -> Arc<ProviderKeys> {
        let mut providers = self.providers.lock();
        if providers.len() >= PROVIDERS_MAX && !providers.contains_key(url) {
            providers.clear();
        }
        let new = || Arc::new(ProviderKeys::new(url, self.client.clone(), self.clock.clone()));
        providers.entry(url.to_owned()).or_insert_with(new).clone()
    }
}
