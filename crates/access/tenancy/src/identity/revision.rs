//! The guard and the signal of every change to a tenant's identities.

use kv::{Batch, Kv, KvError, control};
use types::{AccountId, Revision};

use crate::account::{self, Account};

/// A tenant's record at one revision. A change reads it before anything else and raises it in its batch: the changes of one
/// tenant then commit one at a time, and each invalidates the caches of all gates.
#[derive(Clone, Debug)]
pub struct IdentityRevision {
    /// The record that [`Self::raise`] writes back.
    pub account: Account,
    revision: Revision,
}

impl IdentityRevision {
    /// `None` when the tenant does not exist.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn read(kv: &dyn Kv, account: AccountId) -> Result<Option<Self>, KvError> {
        let found = account::find(kv, account).await?;
        Ok(found.map(|(account, revision)| Self { account, revision }))
    }

    /// Adds the guarded rewrite of the tenant's record to `batch`.
    ///
    /// # Errors
    /// The record cannot be encoded.
    pub fn raise(&self, batch: &mut Batch) -> Result<(), KvError> {
        let key = account::record_key(self.account.id)?;
        control::put(batch, key, Some(self.revision), &self.account)
    }
}
