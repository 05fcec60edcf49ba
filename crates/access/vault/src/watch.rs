//! Renews the token and tries the key, so that health knows of a failure before the cached bucket keys run out.

use std::sync::Arc;
use std::time::Duration;

use bucket_keys::{KeyService as _, ServiceError};
use runtime::{Progress, Worker};
use serde_json::{Value, json};

use crate::VaultTransit;
use crate::transit::unusable;

const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// A call can fail while the trial succeeds, as for a former key. It is reported for this long.
const FAILED_CALL_LIFE: Duration = Duration::from_secs(5 * 60);
/// The remaining time that earns a warning. A short-lived token earns it in the last tenth of its life, which leaves an
/// agent the time to replace it.
const EXPIRY_NOTICE: Duration = Duration::from_secs(14 * 24 * 3600);

/// The result of the latest calls to Vault.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VaultCondition {
    /// The reason for which bucket keys cannot be wrapped or opened.
    pub failure: Option<String>,
    /// The reason for which the token cannot be looked up or renewed.
    pub renewal_failure: Option<String>,
    /// `None` for a token without an end, and before Vault's first answer.
    pub token: Option<TokenLife>,
}

/// The life of a token that ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenLife {
    /// The time until its end.
    pub remaining: Duration,
    /// Whether renewals can extend it without limit.
    pub is_periodic: bool,
    /// Whether its end was near even after the latest renewal.
    pub is_expiring: bool,
}

/// Each time is the monotonic time of the observation.
#[derive(Default)]
pub(crate) struct VaultObservations {
    pub(crate) failed_call: Option<(Duration, String)>,
    failed_trial: Option<String>,
    failed_renewal: Option<String>,
    token: Option<(Duration, TokenLife)>,
}

impl VaultTransit {
    /// Reports what [`VaultWatch`] and the requests have observed. Does not contact Vault.
    pub fn condition(&self) -> VaultCondition {
        let (observed, now) = (self.observed.lock(), self.clock.monotonic());
        let call = observed.failed_call.clone().filter(|(at, _)| now < *at + FAILED_CALL_LIFE);
        VaultCondition {
            failure: observed.failed_trial.clone().or(call.map(|(_, reason)| reason)),
            renewal_failure: observed.failed_renewal.clone(),
            token: observed.token.map(|(at, life)| TokenLife {
                remaining: life.remaining.saturating_sub(now.saturating_sub(at)),
                ..life
            }),
        }
    }

    /// Renews once a tenth of the token's life is used, so that it also outlasts a long stop of the server.
    async fn renew_token(&self, token: &Value) -> Result<(), ServiceError> {
        let seconds = |value: &Value| value.as_u64().filter(|it| *it > 0).map(Duration::from_secs);
        let Some(full) = seconds(&token["period"]).or(seconds(&token["creation_ttl"])) else {
            self.observed.lock().token = None;
            return Ok(());
        };
        let (left, is_renewable) =
            (seconds(&token["ttl"]).unwrap_or_default(), token["renewable"] == true);
        let mut renewed = Ok(left);
        if is_renewable && left <= full - full / 10 {
            let reply = self.ask("renew-self", "auth/token/renew-self", Some(json!({}))).await;
            renewed = reply.and_then(|reply| {
                seconds(&reply["auth"]["lease_duration"]).ok_or_else(|| unusable("lease_duration"))
            });
        }
        let remaining = *renewed.as_ref().unwrap_or(&left);
        let has_limit =
            seconds(&token["period"]).is_none() || seconds(&token["explicit_max_ttl"]).is_some();
        let is_expiring = remaining < EXPIRY_NOTICE.min(full / 10);
        let life = TokenLife { remaining, is_periodic: is_renewable && !has_limit, is_expiring };
        self.observed.lock().token = Some((self.clock.monotonic(), life));
        renewed.map(drop)
    }

    async fn try_key(&self) -> Result<(), ServiceError> {
        self.decrypt(&self.encrypt(b"trial").await?).await.map(drop)
    }
}

/// The worker that keeps the token alive.
pub struct VaultWatch(pub Arc<VaultTransit>);

#[async_trait::async_trait]
impl Worker for VaultWatch {
    fn name(&self) -> &'static str {
        "vault"
    }

    fn about(&self) -> &'static str {
        "Renews Vault's token, and checks that Vault's key works."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let vault = &self.0;
        let lookup = vault.ask("lookup-self", "auth/token/lookup-self", None).await;
        let renewal = match &lookup {
            Ok(reply) => vault.renew_token(&reply["data"]).await.map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        // While keys leave Vault, the token may lack the right to encrypt.
        let trial = match vault.wraps_new_keys() || renewal.is_err() {
            true => vault.try_key().await.map_err(|error| error.to_string()),
            false => Ok(()),
        };
        let mut observed = vault.observed.lock();
        if observed.failed_trial.is_some() {
            observed.failed_call = None;
        }
        (observed.failed_trial, observed.failed_renewal) = (trial.clone().err(), renewal.err());
        let pause = observed.token.map_or(INTERVAL_MAX, |(_, life)| life.remaining / 4);
        if lookup.is_err() && trial.is_ok() {
            // The file may hold another token than the one whose end is known.
            observed.token = None;
        }
        trial.map(|()| Progress::Idle(pause.clamp(INTERVAL_MIN, INTERVAL_MAX)))
    }
}
