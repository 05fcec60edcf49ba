//! Fetches and caches the signing keys of one provider.
//!
//! A fetch happens when the keys are old, or when none of them has signed a token, as after a rotation. Any client can send such a token,
//! so fetches are rationed.

use std::sync::Arc;
use std::time::Duration;

use outbound::{CallLimits, OutboundClient, TargetUrl};
use parking_lot::Mutex;
use runtime::Clock;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::signing_key::{SigningKey, any_has_signed};
use super::{OidcError, WebToken};

/// A key that the provider has withdrawn signs for at most this long.
const FRESH: Duration = Duration::from_secs(5 * 60);
/// The same while the provider does not answer.
const USABLE: Duration = Duration::from_secs(60 * 60);
/// After a burst, a provider gets one fetch in this time.
const FETCH_INTERVAL: Duration = Duration::from_secs(10);
const FETCH_BURST: u32 = 4;
const LIMITS: CallLimits =
    CallLimits { deadline: Duration::from_secs(5), reply_max_bytes: 256 << 10 };
/// AWS's limit.
const KEYS_MAX: usize = 100;

#[derive(Deserialize)]
struct DiscoveryDocument {
    issuer: String,
    jwks_uri: String,
}

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<serde_json::Value>,
}

#[derive(Clone, Default)]
struct CachedKeys {
    keys: Arc<[SigningKey]>,
    /// Monotonic; `None` before the first success.
    fetched_at: Option<Duration>,
    /// The cause, if the last fetch failed.
    failure: Option<String>,
    /// The count of finished fetches.
    fetches: u64,
}

pub(super) struct ProviderKeys {
    /// Without a final `/`.
    url: String,
    client: OutboundClient,
    clock: Arc<dyn Clock>,
    cached: Mutex<CachedKeys>,
    /// The monotonic time at which the ration is full again. A fetch holds the lock.
    ration: Arc<tokio::sync::Mutex<Duration>>,
}

impl ProviderKeys {
    pub(super) fn new(url: &str, client: OutboundClient, clock: Arc<dyn Clock>) -> Self {
        Self {
            url: url.to_owned(),
            client,
            clock,
            cached: Mutex::default(),
            ration: Arc::default(),
        }
    }

    pub(super) async fn check_signature(
        self: Arc<Self>,
        token: &WebToken<'_>,
    ) -> Result<(), OidcError> {
        let is_within = |cached: &CachedKeys, age_max| {
            cached.fetched_at.is_some_and(|at| self.clock.monotonic() < at + age_max)
        };
        let before = self.cached.lock().clone();
        let was_fresh = is_within(&before, FRESH);
        if was_fresh && any_has_signed(&before.keys, token) {
            return Ok(());
        }
        self.clone().refresh(before.fetches).await;
        let cached = self.cached.lock().clone();
        let is_tried = was_fresh && Arc::ptr_eq(&before.keys, &cached.keys);
        if !is_tried && is_within(&cached, USABLE) && any_has_signed(&cached.keys, token) {
            return Ok(());
        }
        let invalid = OidcError::Invalid("No key of the identity provider has signed the token");
        Err(cached.failure.map_or(invalid, OidcError::Unreachable))
    }

    /// Fetches the keys, unless another request has done so meanwhile or the ration is used up.
    async fn refresh(self: Arc<Self>, seen_fetches: u64) {
        let mut ration = self.ration.clone().lock_owned().await;
        let now = self.clock.monotonic();
        let full_at = (*ration).max(now) + FETCH_INTERVAL;
        if self.cached.lock().fetches != seen_fetches
            || full_at > now + FETCH_INTERVAL * FETCH_BURST
        {
            return;
        }
        *ration = full_at;
        // The task outlives a client that disconnects, which could otherwise waste every fetch.
        let fetch = tokio::spawn(async move {
            let fetched = self.fetch().await;
            let mut cached = self.cached.lock();
            cached.fetches += 1;
            cached.failure = fetched.as_ref().err().cloned();
            if let Ok(keys) = fetched {
                (cached.keys, cached.fetched_at) = (keys, Some(now));
            }
            drop(ration);
        });
        // After a panic the cache is unchanged, and the caller denies.
        let _ = fetch.await;
    }

    async fn fetch(&self) -> Result<Arc<[SigningKey]>, String> {
        let url = format!("{}/.well-known/openid-configuration", self.url);
        let discovery: DiscoveryDocument = self.get(&url, "discovery document").await?;
        if discovery.issuer.trim_end_matches('/') != self.url {
            return Err("its discovery document names another issuer".to_owned());
        }
        let set: KeySet = self.get(&discovery.jwks_uri, "key set").await?;
        let keys = set.keys.into_iter().filter_map(|key| serde_json::from_value(key).ok());
        Ok(keys.take(KEYS_MAX).collect())
    }

    /// The client learns of the guard's refusals only. Other details would let a tenant probe the server's network, so they go to the log.
    async fn get<T: DeserializeOwned>(&self, url: &str, what: &str) -> Result<T, String> {
        let url: TargetUrl =
            url.parse().map_err(|error| format!("the URL of its {what}: {error}"))?;
        let cause = match self.client.get(&url, LIMITS).await {
            Err(error) if error.is_refusal() => return Err(error.to_string()),
            Err(error) => error.to_string(),
            Ok(reply) if matches!(reply.status.as_u16(), 401 | 403) => {
                format!(
                    "status {}; it must be public (for Kubernetes, see docs/access/sts.md)",
                    reply.status
                )
            }
            Ok(reply) if !reply.status.is_success() => format!("status {}", reply.status),
            Ok(reply) => match serde_json::from_slice(&reply.body) {
                Ok(document) => return Ok(document),
                Err(error) => format!("unexpected JSON at line {}", error.line()),
            },
        };
        tracing::warn!(provider = ?self.url, cause, "the {what} of an OIDC provider cannot be fetched");
        Err(format!("its {what} cannot be fetched; the server's log has the cause"))
    }
}
