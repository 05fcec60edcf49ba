//! A tenant's keys, for whoever only looks at the records: nothing is made, and everything is of one revision.

use std::sync::Arc;

use keys::{Keyring, TenantKeys};
use kv::{KvError, Reader, control};
use types::AccountId;

use super::{open, record_key};

/// What is seen of a tenant's keys.
pub enum SeenKeys {
    /// They are open, and so is all that was sealed under them.
    Open(Arc<TenantKeys>),
    /// They need a keyring that is not at hand.
    Closed,
    /// There are none, or their record is damaged: what was sealed under them is lost.
    Lost,
}

impl SeenKeys {
    /// The keys that are recorded, opened by one of the keyrings.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn read(
        reader: &dyn Reader,
        tenant: AccountId,
        keyrings: &[Keyring],
    ) -> Result<Self, KvError> {
        let found = reader.get(&record_key(tenant)?).await?;
        let Some(record) = found.and_then(|found| control::parse(&found.value)) else {
            return Ok(Self::Lost);
        };
        let opened = keyrings.iter().find_map(|keyring| open(tenant, &record, keyring));
        Ok(opened.map_or(Self::Closed, |keys| Self::Open(Arc::new(keys))))
    }
}
