//! Keys whose id and secret the caller chooses, as applications that move here need them. They need format 3.

use keys::TokenHash;
use kv::Batch;
use kv::control::{self, FORMAT_VERSION};
use serde::{Deserialize, Serialize};
use types::{AccessKeyId, AccountId, UnixMillis};

use super::{AccessKeyError, AccessKeys, Listed, Record, StagedKey, record_key};
use crate::Secret;
use crate::credentials::random_secret;
use crate::policy::EntityId;

/// The shortest secret that a caller may choose, as in MinIO.
pub const SECRET_MIN_CHARS: usize = 8;
const SECRET_MAX_BYTES: usize = 256;
const LABEL_MAX_BYTES: usize = 256;
/// The ids of temporary keys begin so, and have 20 characters.
const SESSION_PREFIX: &str = "ASIA";

/// The limits of one key, below the rights of its user or root.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyLimits {
    /// The text of a policy that must allow each request too, like that of a session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// The time from which the key is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at_ms: Option<UnixMillis>,
}

/// The wanted state of a key. `None` keeps what a stored key has.
#[derive(Clone, Debug, Default)]
pub struct KeySettings {
    /// A new key needs one.
    pub secret: Option<Secret>,
    /// Its purpose.
    pub label: Option<String>,
    /// Whether it is refused.
    pub is_disabled: Option<bool>,
    /// See [`KeyLimits::policy`].
    pub policy: Option<Option<String>>,
    /// See [`KeyLimits::expires_at_ms`].
    pub expires_at: Option<Option<UnixMillis>>,
}

impl KeyLimits {
    /// Whether the key has fewer rights than its holder.
    pub fn exist(&self) -> bool {
        *self != Self::default()
    }
}

impl KeySettings {
    /// Checks the id, the secret and the label.
    ///
    /// # Errors
    /// The rule that one of them breaks.
    pub fn validate(&self, id: &AccessKeyId) -> Result<(), &'static str> {
        let is_secret = |text: &str| {
            text.chars().count() >= SECRET_MIN_CHARS
                && text.len() <= SECRET_MAX_BYTES
                && !text.contains(char::is_control)
        };
        let is_label =
            |text: &str| text.len() <= LABEL_MAX_BYTES && !text.contains(char::is_control);
        if id.as_str().starts_with(SESSION_PREFIX) && id.as_str().len() == 20 {
            Err("an id of 20 characters that begins with ASIA is reserved for temporary keys")
        } else if !self.secret.as_ref().is_none_or(|secret| is_secret(secret.expose())) {
            Err("a secret has 8 to 256 characters, and no control characters")
        } else if !self.label.as_deref().is_none_or(is_label) {
            Err("a key's label has at most 256 bytes, and no control characters")
        } else {
            Ok(())
        }
    }
}

impl AccessKeys {
    /// Adds the creation or the change of a key to a batch that raises the account's identity revision. `None`: the key
    /// is as wanted. The caller has validated the policy.
    ///
    /// # Errors
    /// [`AccessKeyError`].
    #[runtime::boxed]
    pub async fn stage_chosen(
        &self,
        batch: &mut Batch,
        (account, user): (AccountId, Option<EntityId>),
        id: &AccessKeyId,
        settings: &KeySettings,
    ) -> Result<Option<StagedKey>, AccessKeyError> {
        settings.validate(id).map_err(AccessKeyError::Unusable)?;
        let at = record_key(id)?;
        let (old, read) = control::read::<Record>(&*self.kv, &at).await?.unzip();
        let is_foreign = |old: &Record| (old.account, &old.user) != (account, &user);
        if old.as_ref().is_some_and(is_foreign) || self.credentials.is_configured(id.as_str()) {
            return Err(AccessKeyError::Taken(id.clone()));
        }
        let mut record = match &old {
            Some(old) => old.clone(),
            None if settings.secret.is_some() => self.blank_record(account, user),
            None => return Err(AccessKeyError::Unknown(id.clone())),
        };
        let stored = self.keychain.open(&at, &record.secret);
        let is_new = |secret: &&Secret| {
            stored.as_ref().is_none_or(|it| it[..] != *secret.expose().as_bytes())
        };
        if let Some(secret) = settings.secret.as_ref().filter(is_new) {
            let sealer = self.keychain.sealer().await?.ok_or(AccessKeyError::NoKeyring)?;
            batch.guard(sealer.guard());
            (record.secret, record.is_chosen) =
                (sealer.seal(&at, secret.expose().as_bytes()), true);
            // The bearer token of the former secret ends with it, and a chosen key gets none.
            record.token =
                TokenHash::of(random_secret(&*self.runtime.entropy).expose()).to_string();
        }
        let KeySettings { label, is_disabled, policy, expires_at, .. } = settings.clone();
        record.label = label.unwrap_or(record.label);
        record.is_disabled = is_disabled.unwrap_or(record.is_disabled);
        record.limits.policy = policy.unwrap_or(record.limits.policy);
        record.limits.expires_at_ms = expires_at.unwrap_or(record.limits.expires_at_ms);
        if old.as_ref() == Some(&record) {
            return Ok(None);
        }
        // Ends the sessions of the key, and those of a deleted key that had its id.
        record.generation = Some(self.runtime.entropy.nonzero_u64() >> 1);
        let stored = control::encode(&record)?;
        batch.unchanged(at.clone(), read).put(at.clone(), stored.clone());
        self.stage_user(batch, &record, |user| user.keys.insert(id.clone())).await?;
        Ok(Some(StagedKey { listed: Listed::new(id.clone(), record), at, stored: Some(stored) }))
    }

    /// Refuses the id of a new key if any key has it.
    ///
    /// # Errors
    /// [`AccessKeyError`].
    #[runtime::boxed]
    pub async fn check_new(&self, id: &AccessKeyId) -> Result<(), AccessKeyError> {
        if self.credentials.is_configured(id.as_str()) || self.find(id).await?.is_some() {
            return Err(AccessKeyError::Taken(id.clone()));
        }
        Ok(())
    }

    /// The secret of a recorded key. The caller has authorised its disclosure.
    ///
    /// # Errors
    /// [`AccessKeyError`].
    #[runtime::boxed]
    pub async fn secret(&self, id: &AccessKeyId) -> Result<Secret, AccessKeyError> {
        let at = record_key(id)?;
        let found = control::read::<Record>(&*self.kv, &at).await?;
        let (record, _) = found.ok_or_else(|| AccessKeyError::Unknown(id.clone()))?;
        let bytes = self.keychain.open(&at, &record.secret).ok_or(AccessKeyError::NoKeyring)?;
        Ok(Secret::new(String::from_utf8_lossy(&bytes)))
    }

    fn blank_record(&self, account: AccountId, user: Option<EntityId>) -> Record {
        Record {
            v: FORMAT_VERSION,
            account,
            secret: String::new(),
            token: String::new(),
            is_disabled: false,
            created_at_ms: self.runtime.clock.now(),
            label: String::new(),
            user,
            generation: None,
            is_chosen: true,
            configured_at: None,
            limits: KeyLimits::default(),
        }
    }
}
