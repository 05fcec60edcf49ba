//! Reads the state of an access key, and compares it with the wanted one.

use std::num::NonZeroU32;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::pbkdf2::{self, PBKDF2_HMAC_SHA256};
use serde_json::json;
use tenancy::Secret;
use tenancy::access_keys::{KeySettings, Listed};
use types::{AccessKeyId, AccountId};

use super::digest_of;
use super::state::{KeyState, is_same_option};
use crate::transaction::Transaction;
use crate::{EntityKind, IamError, IamResult, ImportMark};

/// A replaced secret may still be in use elsewhere, so its hash is slow to guess.
const RETIRED_ROUNDS: NonZeroU32 = NonZeroU32::new(20_000).expect("not zero");
const RETIRED_SECRETS_MAX: usize = 16;

/// A key of the tenant.
pub(super) struct StoredKey {
    pub(super) listed: Listed,
    pub(super) user: Option<String>,
    /// Its secret, if the wanted one is another.
    pub(super) replaced_secret: Option<Secret>,
}

/// The generation stands for the secret, whose digest would let a reader of a backup guess it.
pub(super) fn fingerprint(key: &Listed) -> String {
    digest_of(&json!([key.generation, key.is_disabled]))
}

/// Adds a secret to [`ImportMark::retired_secrets`].
pub(super) fn retire(mark: &mut ImportMark, account: AccountId, id: &str, secret: &Secret) {
    let hash = retired_hash(account, id, secret);
    if !mark.retired_secrets.contains(&hash) {
        mark.retired_secrets.insert(0, hash);
        mark.retired_secrets.truncate(RETIRED_SECRETS_MAX);
    }
}

fn retired_hash(account: AccountId, id: &str, secret: &Secret) -> String {
    let salt = format!("{account}/{id}");
    let mut hash = [0; 16];
    runtime::off_the_runtime(|| {
        let secret = secret.expose().as_bytes();
        pbkdf2::derive(PBKDF2_HMAC_SHA256, RETIRED_ROUNDS, salt.as_bytes(), secret, &mut hash);
    });
    types::hex::encode(&hash)
}

impl StoredKey {
    /// The names of the fields that differ. A setting that `wanted` leaves open never does.
    pub(super) fn differences(&self, wanted: &KeyState) -> Vec<&'static str> {
        let KeySettings { secret, label, is_disabled, policy, expires_at } = &wanted.settings;
        let limits = &self.listed.limits;
        let is_own_policy =
            |it: &Option<String>| is_same_option(it.as_deref(), limits.policy.as_deref());
        let fields = [
            ("user", self.user == wanted.user),
            ("secret", secret.is_none() || self.replaced_secret.is_none()),
            ("label", label.as_ref().is_none_or(|it| *it == self.listed.label)),
            ("disabled", is_disabled.is_none_or(|it| it == self.listed.is_disabled)),
            ("policy", policy.as_ref().is_none_or(is_own_policy)),
            ("expires", expires_at.is_none_or(|it| it == limits.expires_at_ms)),
        ];
        fields.into_iter().filter(|(_, is_same)| !is_same).map(|(name, _)| name).collect()
    }

    /// Whether the wanted state would enable the key, or give it a secret that it had before.
    pub(super) fn would_revive(&self, wanted: &KeySettings, retired: &[String]) -> bool {
        let may_return = self.replaced_secret.is_some() && !retired.is_empty();
        (self.listed.is_disabled && wanted.is_disabled == Some(false))
            || (may_return && wanted.secret.as_ref().is_some_and(|it| self.is_retired(it, retired)))
    }

    /// The refusal of a source that gives the key to another holder.
    pub(super) fn taken(&self, id: &AccessKeyId) -> IamError {
        let holder =
            self.user.as_ref().map_or("root".to_owned(), |name| format!("the user {name}"));
        IamError::AlreadyExists(format!(
            "the access key id {id} is taken by {holder}: list the key there, or choose another id"
        ))
    }

    fn is_retired(&self, secret: &Secret, retired: &[String]) -> bool {
        retired.contains(&retired_hash(self.listed.account, self.listed.id.as_str(), secret))
    }

    /// The settings of `wanted` that only take access away; the others are left open.
    ///
    /// A secret is among them only if it is known to be new: a file has had another one before, or the key is still as
    /// the server has drawn it. Else it may be the very secret that an operator has replaced. A key that a file has had
    /// is known by its id alone, because its user may have been renamed.
    pub(super) fn revocation(&self, wanted: &KeyState, retired: &[String]) -> KeyState {
        let KeySettings { secret, is_disabled, policy, expires_at, .. } = wanted.settings.clone();
        let limits = &self.listed.limits;
        let is_as_drawn = self.listed.generation.is_none() && self.user == wanted.user;
        let may_rotate = self.replaced_secret.is_some() && (!retired.is_empty() || is_as_drawn);
        let expiry = expires_at.flatten();
        let settings = KeySettings {
            secret: secret.filter(|it| may_rotate && !self.is_retired(it, retired)),
            label: None,
            is_disabled: is_disabled.filter(|is_disabled| *is_disabled),
            policy: policy.filter(|_| limits.policy.is_none()),
            expires_at: expiry
                .filter(|new| limits.expires_at_ms.is_none_or(|old| *new < old))
                .map(Some),
        };
        KeyState { user: self.user.clone(), settings }
    }
}

impl Transaction<'_> {
    /// `None` also for a key of another tenant.
    pub(super) async fn stored_key(
        &self,
        id: &AccessKeyId,
        wanted: Option<&Secret>,
    ) -> IamResult<Option<StoredKey>> {
        let keys = &self.iam.access_keys;
        let Some(listed) = keys.find(id).await?.filter(|key| key.account == self.account) else {
            return Ok(None);
        };
        let user = match &listed.user {
            Some(id) => Some(self.name_by_id(EntityKind::User, id).await?),
            None => None,
        };
        let mut replaced_secret = None;
        if let Some(wanted) = wanted {
            let secret = keys.secret(id).await?;
            if verify_slices_are_equal(secret.expose().as_bytes(), wanted.expose().as_bytes())
                .is_err()
            {
                replaced_secret = Some(secret);
            }
        }
        Ok(Some(StoredKey { listed, user, replaced_secret }))
    }
}
