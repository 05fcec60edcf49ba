//! The guard and the signal of every change to a tenant's identities.

use std::collections::BTreeSet;

use kv::{Batch, Guard, Kv, KvError, Write, control};
use types::{AccountId, Revision};

use crate::account::{self, Account};
use crate::policy::acl::PublicAccessBlock;
use crate::site::changes::{admit_change_at, admit_settings};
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

    /// [`Self::raise`] for a batch that also gives the tenant this valid limit and this public access block.
    ///
    /// # Errors
    /// Those of the store, and as [`Self::raise`].
    #[runtime::boxed]
    pub async fn raise_restricted<'a>(
        &'a self,
        kv: &'a dyn Kv,
        batch: &'a mut Batch,
        limit: Option<String>,
        block: Option<PublicAccessBlock>,
    ) -> Result<(), KvError> {
        let mut account = self.account.clone();
        account.settings.limit = limit;
        account.settings.public_access_block = block;
        admit_settings(kv, batch, &self.account.settings, &account).await?;
        control::put(batch, account::record_key(account.id)?, Some(self.revision), &account)
    }
}

/// Prepares the commit of a batch that joins several changes of access, each of which rewrites only what exists.
///
/// The changes repeat guards and marks, which a batch may have only once. Of a key's put and its deletion, the put stays:
/// one change renews a record that another clears away as outdated.
pub fn join_changes(batch: &mut Batch) {
    let mut guarded = BTreeSet::new();
    batch.guards.retain(|guard| match guard {
        Guard::Absent(key) => guarded.insert((key.clone(), None)),
        Guard::Revision(key, revision) => guarded.insert((key.clone(), Some(*revision))),
        _ => true,
    });
    let mut written = BTreeSet::new();
    batch.writes.retain(|write| match write {
        Write::Put(key, _) => written.insert(key.clone()),
        _ => true,
    });
    batch.writes.retain(|write| match write {
        Write::Delete(key) => written.insert(key.clone()),
        _ => true,
    });
    // A full store must not keep access from being taken away.
    batch.frees_room();
}
