//! `/event-targets/ACCOUNT/NAME`: a webhook or a NATS subject. It needs format 3, or 4 for several NATS servers
//! and for [`NatsOptions`].

use feed::DeliveryOutcome;
use kv::control::{self, EVENT_TARGET, FORMAT_VERSION};
use kv::{Batch, Write, transact};
use outbound::{OutboundClient, TargetUrl};
use serde::{Deserialize, Serialize};
use tenancy::formats::is_format_4;
use types::{AccountId, Revision};

use crate::error::EventError;
use crate::handle::{Events, record_key};
use crate::message;
use crate::nats::{self, NatsOptions, NatsPublisher};
use crate::webhook::{self, SignedWebhook};

const TARGETS_MAX: usize = 100;
/// Holds a chain of certificates with its key.
const SECRETS_MAX_BYTES: usize = 32 * 1024;

/// A stored target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushTarget {
    v: u32,
    /// The tenant whose buckets may send to it.
    pub tenant: AccountId,
    /// Its name within the tenant.
    pub name: String,
    /// Its protocol.
    pub kind: PushKind,
    /// Its URL without the secret parts.
    pub address: String,
    /// Set if the operator has made it. Only such a target may lie in a private network without being listed.
    pub is_operators: bool,
    /// A sealed [`TargetSecrets`]. `host` reseals the field of this name in a rotation of the keyring.
    sealed_secret: String,
}

/// The protocol of a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PushKind {
    /// Signed POST requests.
    Webhook,
    /// A subject of a JetStream stream.
    Nats,
}

/// A request for a target. It has secrets, and so no `Debug` form.
#[derive(Clone)]
pub struct NewTarget {
    /// See [`PushTarget::tenant`].
    pub tenant: AccountId,
    /// Its name.
    pub name: String,
    /// `https://HOST/PATH`, `nats://HOST/SUBJECT` or `tls://HOST/SUBJECT`. NATS takes several hosts, with commas.
    pub url: String,
    /// A webhook's `whsec_…`. By default a replaced target keeps its own, and a new one gets a random one.
    pub signing_secret: Option<String>,
    /// A webhook's bearer token; for NATS a token or `USER:PASSWORD`.
    pub token: Option<String>,
    /// Further settings for NATS.
    pub nats: NatsOptions,
    /// Whether the operator asks.
    pub is_operators: bool,
    /// Whether it may replace a target of its name.
    pub replaces: bool,
}

/// The whole URL counts as secret, because webhooks often carry a token in their path.
#[derive(Serialize, Deserialize)]
pub(crate) struct TargetSecrets {
    pub(crate) url: String,
    pub(crate) signing_secret: Option<String>,
    pub(crate) token: Option<String>,
    #[serde(default, skip_serializing_if = "NatsOptions::is_empty")]
    pub(crate) nats: NatsOptions,
}

impl PushKind {
    /// Its name in MinIO's ARNs and in lists.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Nats => "nats",
        }
    }
}

impl Events {
    /// Stores a target. It connects to NATS first; a webhook may be down.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn add_target(&self, new: NewTarget) -> Result<PushTarget, EventError> {
        let key = record_key(EVENT_TARGET, new.tenant, &new.name)?;
        let trimmed = |text: &Option<String>| text.as_ref().map(|it| it.trim().to_owned());
        let mut secrets = TargetSecrets {
            url: new.url.trim().to_owned(),
            signing_secret: trimmed(&new.signing_secret),
            token: trimmed(&new.token),
            nats: new.nats.clone(),
        };
        if control::encode(&secrets)?.len() > SECRETS_MAX_BYTES {
            return Err(EventError::invalid("a target's URL and secrets may have 32 KiB together"));
        }
        self.require_format_3().await?;
        let former = self.replaced_by(&new).await?;
        let (kind, address) =
            self.identify(&new, &mut secrets, former.as_ref().map(|it| &it.0)).await?;
        transact(&self.feeds.runtime, || async {
            let read = self.replaced_by(&new).await?.map(|(_, revision)| revision);
            let sealer = self.keychain.sealer().await?.ok_or(EventError::NoKeyring)?;
            let target = PushTarget {
                v: FORMAT_VERSION,
                tenant: new.tenant,
                name: new.name.clone(),
                kind,
                address: address.clone(),
                is_operators: new.is_operators,
                sealed_secret: sealer.seal(&key, &control::encode(&secrets)?),
            };
            let mut batch = Batch::default();
            control::put(batch.guard(sealer.guard()), key.clone(), read, &target)?;
            Ok(self.commit_definition(target.tenant, batch).await?.then_some(target))
        })
        .await
    }

    /// Whether storing `new` would leave the target of its name as it is.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn is_stored_as(&self, new: &NewTarget) -> Result<bool, EventError> {
        let stored = self.secrets_of(&self.target(new.tenant, &new.name).await?)?;
        let signing_secret = new.signing_secret.as_deref().map(str::trim);
        Ok(stored.url == new.url.trim()
            && stored.token.as_deref() == new.token.as_deref().map(str::trim)
            && stored.nats == new.nats
            && (signing_secret.is_none() || stored.signing_secret.as_deref() == signing_secret))
    }

    /// Checks that `new` has a place, and returns the target that it replaces.
    async fn replaced_by(
        &self,
        new: &NewTarget,
    ) -> Result<Option<(PushTarget, Revision)>, EventError> {
        match self.find_target(new.tenant, &new.name).await? {
            Some((old, _)) if old.is_operators && !new.is_operators => {
                Err(EventError::OperatorsTarget(old.name))
            }
            Some((old, _)) if !new.replaces => Err(EventError::Exists(old.name)),
            None if self.targets(Some(new.tenant)).await?.len() >= TARGETS_MAX => {
                Err(EventError::TooMany(TARGETS_MAX, "targets"))
            }
            found => Ok(found),
        }
    }

    /// Checks the URL, and completes the secrets. Returns the kind and the address.
    async fn identify(
        &self,
        new: &NewTarget,
        secrets: &mut TargetSecrets,
        former: Option<&PushTarget>,
    ) -> Result<(PushKind, String), EventError> {
        let client = self.client_for(new.is_operators);
        match secrets.url.split_once("://").unwrap_or_default().0 {
            "https" | "http" => {
                if !secrets.nats.is_empty() {
                    return Err(EventError::invalid(
                        "only NATS takes credentials, a client certificate and --tls-first",
                    ));
                }
                let url: TargetUrl = secrets.url.parse()?;
                client.guard().check(url.endpoint())?;
                let kept = || self.secrets_of(former?).ok()?.signing_secret;
                let secret = secrets.signing_secret.take().or_else(kept);
                let random = || webhook::new_secret(&*self.feeds.runtime.entropy);
                secrets.signing_secret = Some(secret.unwrap_or_else(random));
                SignedWebhook::new(client, secrets)?;
                Ok((PushKind::Webhook, url.endpoint().origin()))
            }
            "nats" | "tls" if new.is_operators => {
                if secrets.signing_secret.is_some() {
                    return Err(EventError::invalid("only a webhook has a signing secret"));
                }
                secrets.token.as_deref().map_or(Ok(()), nats::check_token)?;
                let publisher = NatsPublisher::new(client, self.feeds.runtime.clone(), secrets)?;
                if nats::needs_format_4(secrets) && !is_format_4(&*self.feeds.kv).await? {
                    return Err(EventError::NeedsFormat4(
                        "a target with several servers, credentials, a client certificate or --tls-first",
                    ));
                }
                publisher.test().await.map_err(EventError::Invalid)?;
                Ok((PushKind::Nats, secrets.url.clone()))
            }
            _ if new.is_operators => Err(EventError::invalid(
                "a target is https://HOST/PATH, nats://HOST/SUBJECT or tls://HOST/SUBJECT",
            )),
            _ => Err(EventError::invalid(
                "a webhook is https://HOST/PATH; only the operator names brokers",
            )),
        }
    }

    /// The targets of one tenant, or of all.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn targets(&self, tenant: Option<AccountId>) -> Result<Vec<PushTarget>, kv::KvError> {
        self.read_all(EVENT_TARGET, tenant).await
    }

    /// One target.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn target(&self, tenant: AccountId, name: &str) -> Result<PushTarget, EventError> {
        let found = self.find_target(tenant, name).await?;
        found.map(|(target, _)| target).ok_or_else(|| EventError::NoTarget(name.to_owned()))
    }

    /// Removes a target. The events of buckets that still name it wait for a new target of this name.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn remove_target(
        &self,
        tenant: AccountId,
        name: &str,
        is_operators: bool,
    ) -> Result<PushTarget, EventError> {
        let key = record_key(EVENT_TARGET, tenant, name)?;
        transact(&self.feeds.runtime, || async {
            let found = self.find_target(tenant, name).await?;
            let (target, read) = found.ok_or_else(|| EventError::NoTarget(name.to_owned()))?;
            if target.is_operators && !is_operators {
                return Err(EventError::OperatorsTarget(target.name));
            }
            let mut batch = Batch::default();
            batch.unchanged(key.clone(), Some(read)).write(Write::Delete(key.clone()));
            Ok(self.commit_definition(target.tenant, batch).await?.then_some(target))
        })
        .await
    }

    /// Posts AWS's `s3:TestEvent` to a webhook, once. Returns the cause unless the webhook answers 2xx.
    ///
    /// # Errors
    /// [`EventError`] if `target` is no webhook, or its secrets cannot be opened.
    #[runtime::boxed]
    pub async fn post_test_event(
        &self,
        target: &PushTarget,
        bucket: &str,
    ) -> Result<Option<String>, EventError> {
        let runtime = &self.feeds.runtime;
        let client = self.client_for(target.is_operators);
        let webhook = SignedWebhook::new(client, &self.secrets_of(target)?)?;
        let id = message::uuid(runtime.entropy.u128());
        let body = message::test_event(bucket, runtime.clock.now(), runtime.entropy.nonzero_u64());
        Ok(match webhook.send(&id, body, &*runtime.clock).await {
            Ok(DeliveryOutcome::Stalled(cause)) | Err(cause) => Some(cause),
            Ok(_) => None,
        })
    }

    /// The secret with which a receiver verifies the requests of a webhook.
    ///
    /// # Errors
    /// [`EventError::NoKeyring`].
    pub fn signing_secret(&self, target: &PushTarget) -> Result<Option<String>, EventError> {
        Ok(self.secrets_of(target)?.signing_secret)
    }

    pub(crate) async fn find_target(
        &self,
        tenant: AccountId,
        name: &str,
    ) -> Result<Option<(PushTarget, Revision)>, EventError> {
        Ok(control::read(&*self.feeds.kv, &record_key(EVENT_TARGET, tenant, name)?).await?)
    }

    pub(crate) fn secrets_of(&self, target: &PushTarget) -> Result<TargetSecrets, EventError> {
        let key = record_key(EVENT_TARGET, target.tenant, &target.name)?;
        let opened = self.keychain.open(&key, &target.sealed_secret);
        opened.and_then(|json| serde_json::from_slice(&json).ok()).ok_or(EventError::NoKeyring)
    }

    pub(crate) fn client_for(&self, is_operators: bool) -> OutboundClient {
        if is_operators { &self.for_operators } else { &self.for_tenants }.clone()
    }
}
