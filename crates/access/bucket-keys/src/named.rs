//! A tenant's named keys for SSE-KMS: `/tenants/ACCOUNT/named-keys/NAME`, JSON.
//!
//! The record holds a name and a switch. The secrets are the bucket keys that refer to the name.

use std::time::Duration;

use kv::control::{self, FORMAT_VERSION, NAMED_KEY};
use kv::{Batch, Cursor, Key, KeyRange, commit_known};
use serde::{Deserialize, Serialize};
use tenancy::site::{RecordOwner, admit_change};
use types::{AccountId, Revision, UnixMillis};

use crate::{BucketKeys, KeyError, KeyName};

/// Other machines notice within this time that a key was disabled or enabled.
pub(crate) const STATE_LIFE: Duration = Duration::from_secs(10);

/// A key that a tenant's clients may name in requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedKey {
    v: u32,
    /// Unique within the tenant.
    pub name: KeyName,
    /// Whether objects can be written and read with it.
    pub is_enabled: bool,
    /// The time of its creation.
    pub created_at_ms: UnixMillis,
}

impl BucketKeys {
    /// Checks that `key_id`, as a client sent it, names an enabled key of `tenant`.
    ///
    /// # Errors
    /// [`KeyError`].
    #[runtime::boxed]
    pub async fn check_named(&self, tenant: AccountId, key_id: &str) -> Result<(), KeyError> {
        self.require_enabled(tenant, &KeyName::resolve(tenant, key_id)?).await
    }

    /// Creates a key. A key that exists stays as it is.
    ///
    /// # Errors
    /// When the store fails.
    #[runtime::boxed]
    pub async fn create_named(
        &self,
        tenant: AccountId,
        name: &KeyName,
    ) -> Result<NamedKey, KeyError> {
        kv::transact(&self.inner.runtime, || async {
            if let Some((found, _)) = self.read_named(tenant, name).await? {
                return Ok(Some(found));
            }
            let (name, created_at_ms) = (name.clone(), self.inner.runtime.clock.now());
            let key = NamedKey { v: FORMAT_VERSION, name, is_enabled: true, created_at_ms };
            self.write_named(tenant, key, None).await
        })
        .await
    }

    /// Disables or enables a key.
    ///
    /// # Errors
    /// When the key does not exist, or the store fails.
    #[runtime::boxed]
    pub async fn set_enabled(
        &self,
        tenant: AccountId,
        name: &KeyName,
        is_enabled: bool,
    ) -> Result<NamedKey, KeyError> {
        let changed = kv::transact(&self.inner.runtime, || async {
            let found = self.read_named(tenant, name).await?;
            let (key, revision) = found.ok_or_else(|| KeyError::NoSuchKey(name.to_string()))?;
            self.write_named(tenant, NamedKey { is_enabled, ..key }, Some(revision)).await
        })
        .await;
        self.inner.enabled.remove(&(tenant, name.clone()));
        changed
    }

    /// Lists the keys of `tenant`, without the default key.
    ///
    /// # Errors
    /// When the store fails.
    #[runtime::boxed]
    pub async fn list_named(&self, tenant: AccountId) -> Result<Vec<NamedKey>, KeyError> {
        let range = KeyRange::prefix(&NAMED_KEY.prefix(&[&tenant])?);
        let (mut cursor, mut keys) = (Cursor::live(&*self.inner.kv, range), Vec::new());
        while let Some(entry) = cursor.next().await? {
            keys.push(control::decode(&entry.key, &entry.value)?);
        }
        Ok(keys)
    }

    pub(crate) async fn require_enabled(
        &self,
        tenant: AccountId,
        name: &KeyName,
    ) -> Result<(), KeyError> {
        if name.is_default() {
            return Ok(());
        }
        let load = || async {
            let found = self.read_named(tenant, name).await?;
            let (key, _) = found.ok_or_else(|| KeyError::NoSuchKey(name.to_string()))?;
            Ok((key.is_enabled, STATE_LIFE))
        };
        let is_enabled = self.inner.enabled.get_or_load(&(tenant, name.clone()), load).await?;
        if is_enabled { Ok(()) } else { Err(KeyError::Disabled(name.clone())) }
    }

    async fn read_named(
        &self,
        tenant: AccountId,
        name: &KeyName,
    ) -> Result<Option<(NamedKey, Revision)>, KeyError> {
        Ok(control::read(&*self.inner.kv, &record_key(tenant, name)?).await?)
    }

    /// Returns `None` if the record has changed since it was `read`.
    async fn write_named(
        &self,
        tenant: AccountId,
        key: NamedKey,
        read: Option<Revision>,
    ) -> Result<Option<NamedKey>, KeyError> {
        let mut batch = Batch::default();
        control::put(&mut batch, record_key(tenant, &key.name)?, read, &key)?;
        admit_change(&*self.inner.kv, &mut batch, RecordOwner::Tenant(tenant)).await?;
        Ok(commit_known(&*self.inner.kv, (self.inner.writer)(), batch).await?.map(|_| key))
    }
}

fn record_key(tenant: AccountId, name: &KeyName) -> Result<Key, KeyError> {
    Ok(NAMED_KEY.key(&[&tenant, &name.path_part()])?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_is_golden() {
        let name: KeyName = "team/app".parse().expect("a name");
        let path = record_key(AccountId::new(42).expect("an account"), &name).expect("a key");
        assert_eq!(path.as_bytes(), b"/tenants/000000000042/named-keys/team+app");
        let key = NamedKey { v: 1, name, is_enabled: true, created_at_ms: UnixMillis(5) };
        let text = br#"{"v":1,"name":"team/app","is_enabled":true,"created_at_ms":5}"#;
        assert_eq!(control::encode(&key).expect("JSON"), text);
        assert_eq!(control::parse(text), Some(key));
    }
}
