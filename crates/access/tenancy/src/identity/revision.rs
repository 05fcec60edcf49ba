//! The guard and the signal of every change to a tenant's identities.

use kv::{Batch, Kv, KvError, control};
use types::{AccountId, Revision};

use crate::account::{self, Account};
use crate::site::changes::admit_change_at;
use crate::site::{self, NotPrimary, RecordOwner, SiteReading};

/// A tenant's record at one revision. A change reads it before anything else and raises it in its batch: the changes of one
/// tenant then commit one at a time, and each invalidates the caches of all gates.
#[derive(Clone, Debug)]
pub struct IdentityRevision {
    /// The record that [`Self::raise`] writes back.
    pub account: Account,
    revision: Revision,
    site: SiteReading,
}

impl IdentityRevision {
    /// `None` when the tenant does not exist.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn read(kv: &dyn Kv, account: AccountId) -> Result<Option<Self>, KvError> {
        let keys = [account::record_key(account)?, site::key()?];
        let mut found = kv.multi_get(&keys).await?.into_iter();
        let Some(tenant) = found.next().flatten() else { return Ok(None) };
        Ok(Some(Self {
            account: control::decode(&keys[0], &tenant.value)?,
            revision: tenant.revision,
            site: SiteReading::from_stored(found.next().flatten())?,
        }))
    }

    /// Passes in an unpaired cluster and on a primary.
    ///
    /// # Errors
    /// This site takes no changes.
    pub fn require_writable(&self) -> Result<(), NotPrimary> {
        self.site.require_writable()
    }

    /// Adds the guarded rewrite of the tenant's record to `batch`, and what [`site::admit_change`] adds.
    ///
    /// # Errors
    /// This site takes no changes, or the record cannot be encoded.
    pub fn raise(&self, batch: &mut Batch) -> Result<(), KvError> {
        admit_change_at(&self.site, batch, RecordOwner::Tenant(self.account.id))?;
        let key = account::record_key(self.account.id)?;
        control::put(batch, key, Some(self.revision), &self.account)
    }
}
