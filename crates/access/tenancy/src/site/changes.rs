//! The fence and the log of the control records that follow to a standby, such as identities and queues.
//!
//! Each batch that changes one guards `/site`, so none commits once the site has stopped being the primary. On a paired
//! primary it also rewrites two records:
//!
//! * `/site-tenants/changed/{account or cluster}`, which the sender deletes once the standby has that owner's records. So
//!   the log has at most one entry for each tenant, however long the standby is away.
//! * `/site-tenants/last/change`, whose revision in a snapshot names the state of all these records.
//!
//! The deletion of a tenant also leaves `/site-tenants/deleted/{account}`, until this site stops leading. The standby may
//! still get that tenant's tables, even if it never gets its record. For as long, a change of a tenant's public access
//! block or limit leaves `/site-tenants/restricted/{account}`, whose revision tells one such change from the next.

use std::fmt;

use kv::control::{self, FORMAT_VERSION, SITE_TENANTS};
use kv::{Batch, Cursor, Key, KeyRange, Kv, KvError, Reader};
use serde::{Deserialize, Serialize};
use types::{AccountId, Revision};

use super::SiteReading;
use crate::account::{Account, TenantSettings};
use crate::{account, damaged};

const CHANGED: &str = "changed";
const CLUSTER: &str = "cluster";
const DELETED: &str = "deleted";
const RESTRICTED: &str = "restricted";

/// Whose a followed record is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecordOwner {
    /// No single tenant's, such as the price book.
    Cluster,
    /// One tenant's.
    Tenant(AccountId),
}

impl fmt::Display for RecordOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("the cluster"),
            Self::Tenant(account) => write!(f, "tenant {account}"),
        }
    }
}

/// An entry of the log: the standby may lack changes of this owner.
#[derive(Clone, Debug)]
pub struct UnsentChange {
    /// Whose records have changed.
    pub owner: RecordOwner,
    /// The entry's key.
    pub key: Key,
    /// The revision of the last of these changes.
    pub revision: Revision,
}

#[derive(Serialize)]
struct ChangeMark {
    v: u32,
}

/// Prepares `batch`, which changes followed records of `owner`: see the module. The caller repeats it after a conflict.
///
/// # Errors
/// Those of the store, and as [`admit_change_at`].
#[runtime::boxed]
pub async fn admit_change(
    kv: &dyn Kv,
    batch: &mut Batch,
    owner: RecordOwner,
) -> Result<(), KvError> {
    admit_change_at(&SiteReading::read(kv).await?, batch, owner)
}

/// [`admit_change`] for the batch that deletes a tenant.
#[runtime::boxed]
pub(crate) async fn admit_deletion(
    kv: &dyn Kv,
    batch: &mut Batch,
    tenant: AccountId,
) -> Result<(), KvError> {
    admit_marked(kv, batch, tenant, deletion_key(tenant)?).await
}

/// [`admit_change`] for a batch that gives `tenant` other settings than it had `before`.
#[runtime::boxed]
pub(crate) async fn admit_settings(
    kv: &dyn Kv,
    batch: &mut Batch,
    before: &TenantSettings,
    tenant: &Account,
) -> Result<(), KvError> {
    let after = &tenant.settings;
    if before.public_access_block == after.public_access_block && before.limit == after.limit {
        return admit_change(kv, batch, RecordOwner::Tenant(tenant.id)).await;
    }
    admit_marked(kv, batch, tenant.id, restriction_key(tenant.id)?).await
}

/// Admits a change of `tenant`, and on a paired primary also writes the record `mark`.
async fn admit_marked(
    kv: &dyn Kv,
    batch: &mut Batch,
    tenant: AccountId,
    mark: Key,
) -> Result<(), KvError> {
    let site = SiteReading::read(kv).await?;
    admit_change_at(&site, batch, RecordOwner::Tenant(tenant))?;
    if site.record().is_some() {
        batch.put(mark, control::encode(&ChangeMark { v: FORMAT_VERSION })?);
    }
    Ok(())
}

/// The record that says that this primary has deleted a tenant with this number.
///
/// # Errors
/// None in practice: the key is valid.
pub fn deletion_key(tenant: AccountId) -> Result<Key, KvError> {
    Ok(SITE_TENANTS.key(&[&DELETED, &tenant])?)
}

/// The record that this primary rewrites with each change of the tenant's public access block or limit.
///
/// # Errors
/// None in practice: the key is valid.
pub fn restriction_key(tenant: AccountId) -> Result<Key, KvError> {
    Ok(SITE_TENANTS.key(&[&RESTRICTED, &tenant])?)
}

/// The ranges of all [`deletion_key`]s and [`restriction_key`]s.
///
/// # Errors
/// None in practice: the keys are valid.
pub fn marks() -> Result<[KeyRange; 2], KvError> {
    let range = |kind: &str| SITE_TENANTS.prefix(&[&kind]).map(|prefix| KeyRange::prefix(&prefix));
    Ok([range(DELETED)?, range(RESTRICTED)?])
}

/// [`admit_change`] for a caller that has read `/site`.
///
/// # Errors
/// [`KvError::Unavailable`] if this site is not the primary. The role has then changed since the gate's decision, and
/// the caller's next attempt gets the gate's refusal.
pub(crate) fn admit_change_at(
    site: &SiteReading,
    batch: &mut Batch,
    owner: RecordOwner,
) -> Result<(), KvError> {
    site.require_writable().map_err(|refusal| KvError::Unavailable(refusal.to_string()))?;
    site.guard(batch)?;
    if site.record().is_some() { log_change(batch, owner) } else { Ok(()) }
}

/// Adds the two records of the log to `batch`, without the fence.
///
/// # Errors
/// None in practice: the keys and values are valid.
pub fn log_change(batch: &mut Batch, owner: RecordOwner) -> Result<(), KvError> {
    let key = match owner {
        RecordOwner::Cluster => SITE_TENANTS.key(&[&CHANGED, &CLUSTER])?,
        RecordOwner::Tenant(account) => SITE_TENANTS.key(&[&CHANGED, &account])?,
    };
    let mark = control::encode(&ChangeMark { v: FORMAT_VERSION })?;
    batch.put(key, mark.clone()).put(last_change_key()?, mark);
    Ok(())
}

/// The whole log, oldest first.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn unsent(kv: &dyn Kv) -> Result<Vec<UnsentChange>, KvError> {
    let prefix = SITE_TENANTS.prefix(&[&CHANGED])?;
    let mut entries = Cursor::live(kv, KeyRange::prefix(&prefix));
    let mut changes = Vec::new();
    while let Some(entry) = entries.next().await? {
        let subject = entry.key.as_bytes().strip_prefix(prefix.as_bytes()).unwrap_or_default();
        let owner = match account::owner_of_name(subject) {
            Some(account) => RecordOwner::Tenant(account),
            None if subject == CLUSTER.as_bytes() => RecordOwner::Cluster,
            None => return Err(damaged("an entry in the log of unsent changes")),
        };
        changes.push(UnsentChange { owner, key: entry.key, revision: entry.revision });
    }
    changes.sort_by_key(|change| change.revision);
    Ok(changes)
}

/// The revision of the last logged change that `snapshot` shows. A snapshot's own revision would not do, because a sliced
/// store gives only a bound.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn last_change(snapshot: &dyn Reader) -> Result<Revision, KvError> {
    let found = snapshot.get(&last_change_key()?).await?;
    Ok(found.map_or(Revision(0), |found| found.revision))
}

fn last_change_key() -> Result<Key, KvError> {
    Ok(SITE_TENANTS.key(&[&"last", &"change"])?)
}
