//! The keys of a primary's configuration, which its standby stores as records so that they work after a failover.
//!
//! A site never stores its own configured keys, because a key that an operator removes from the configuration must end.
//! The records here are in transit: their `secret` is the key's secret in hexadecimal digits, not sealed.

use kv::control::{self, FORMAT_VERSION};
use kv::{Key, KvError};
use types::{AccessKeyId, ClusterId, hex};

use super::{AccessKeys, KeyLimits, Record, id_of, record_key};
use crate::account::Account;
use crate::site;

const LABEL: &str = "configured at the other site";
/// A configured key has no bearer token, and no token has this hash.
const NO_TOKEN: [u8; 32] = [0; 32];

/// How a key of this process's configuration relates to a record with its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfiguredTwin {
    /// Both have the same secret and the same rights.
    Equal,
    /// The configured key hides the record.
    Different,
}

/// The configuration that keeps a key valid, whatever happens to its record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyConfiguration {
    /// That of this process.
    Own,
    /// That of the pair's other site, which has this address.
    OtherSite(String),
}

impl AccessKeys {
    /// The configuration that has the key `id`, if one is known to.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn configuration_of(
        &self,
        id: &AccessKeyId,
    ) -> Result<Option<KeyConfiguration>, KvError> {
        if self.credentials.is_configured(id.as_str()) {
            return Ok(Some(KeyConfiguration::Own));
        }
        let found = self.kv.get(&record_key(id)?).await?;
        let Some(home) = found.and_then(|it| configured_at(&it.value)) else { return Ok(None) };
        let site = site::read(&*self.kv).await?.filter(|(site, _)| site.other_cluster == home);
        Ok(site.map(|(site, _)| KeyConfiguration::OtherSite(site.other_url)))
    }

    /// The keys that this process's configuration gives `tenant`, as records in transit from the cluster `home`.
    ///
    /// # Errors
    /// None in practice: the keys and values are valid.
    pub fn configured_records(
        &self,
        tenant: &Account,
        home: ClusterId,
    ) -> Result<Vec<(Key, Vec<u8>)>, KvError> {
        let mut records = Vec::new();
        for key in self.credentials.configured_keys().filter(|key| key.account == tenant.id) {
            let record = Record {
                v: FORMAT_VERSION,
                account: key.account,
                secret: hex::encode(key.secret.expose().as_bytes()),
                token: hex::encode(&NO_TOKEN),
                is_disabled: false,
                created_at_ms: tenant.created_at_ms,
                label: LABEL.to_owned(),
                user: None,
                generation: None,
                is_chosen: true,
                configured_at: Some(home),
                limits: KeyLimits::default(),
            };
            records.push((record_key(&key.id)?, control::encode(&record)?));
        }
        Ok(records)
    }

    /// Whether this process's configuration has a key with the id of the record at `key`.
    pub fn has_configured_twin(&self, key: &Key) -> bool {
        id_of(key).is_some_and(|id| self.credentials.is_configured(id.as_str()))
    }

    /// Compares a record in transit with the configured key of its id, if there is one.
    pub fn configured_twin(&self, key: &Key, record: &[u8]) -> Option<ConfiguredTwin> {
        let own = self.credentials.configured(&id_of(key)?)?;
        let is_equal = control::parse::<Record>(record).is_some_and(|record| {
            let is_unlimited_root = record.user.is_none() && !record.limits.exist();
            record.account == own.account
                && record.secret == hex::encode(own.secret.expose().as_bytes())
                && is_unlimited_root
                && !record.is_disabled
        });
        Some(if is_equal { ConfiguredTwin::Equal } else { ConfiguredTwin::Different })
    }
}

/// The cluster in whose configuration the key of this record stands, if it is such a copy.
pub fn configured_at(record: &[u8]) -> Option<ClusterId> {
    control::parse::<Record>(record)?.configured_at
}
