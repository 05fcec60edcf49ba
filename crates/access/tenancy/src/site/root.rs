//! `/access-keys-root`, JSON, format 4: a standby has taken over its primary's root account.
//!
//! Each cluster draws a root account when it is made, and its machines' files of keys name that number. Those files and
//! `/cluster` never change, so this record names the present root account.
//!
//! It also ends all keys of this cluster's configuration ([`Credentials`](crate::Credentials)). They were chosen for an
//! empty cluster, and the primary's tenants have never granted them anything. A promotion or the end of the pair does not
//! change that, because the tenants' data stays.

use kv::control::{self, ADOPTED_ROOT, FORMAT_VERSION};
use kv::{Batch, Key, Kv, KvError};
use serde::{Deserialize, Serialize};
use types::{AccountId, Revision};

/// The record. It stays when the pair ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptedRoot {
    v: u32,
    /// The root account with which this cluster was made.
    pub first: AccountId,
    /// The root account that it has.
    pub account: AccountId,
}

impl AdoptedRoot {
    /// The record and its revision; `None` in a cluster that has kept its first root account.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn read(kv: &dyn Kv) -> Result<Option<(Self, Revision)>, KvError> {
        control::read(kv, &Self::key()?).await
    }

    /// Adds the adoption of `account` to `batch`, unless that is the root account already.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn stage(
        kv: &dyn Kv,
        batch: &mut Batch,
        first: AccountId,
        account: AccountId,
    ) -> Result<(), KvError> {
        let (stored, read) = Self::read(kv).await?.unzip();
        if stored.map_or(first, |stored| stored.account) == account {
            return Ok(());
        }
        control::put(batch, Self::key()?, read, &Self { v: FORMAT_VERSION, first, account })
    }

    pub(crate) fn key() -> Result<Key, KvError> {
        Ok(ADOPTED_ROOT.key(&[])?)
    }
}
