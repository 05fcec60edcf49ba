//! The record `/quotas/ACCOUNT`. The commit that removes a tenant deletes it.

use std::collections::BTreeMap;

use kv::control::{self, FORMAT_VERSION};
use kv::{Batch, Cursor, Guard, KeyRange, Kv, KvError, Write};
use serde::{Deserialize, Serialize};
use tenancy::metering::{Quota, RateLimit};
use tenancy::site::{RecordOwner, admit_change};
use tenancy::{account, formats};
use types::{AccountId, ErrorKind};

/// The limits of a tenant. The default has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantLimits {
    /// For its buckets and tables together.
    pub quota: Quota,
    /// For each machine.
    pub rate: RateLimit,
}

/// A tenant's limits were not changed.
#[derive(Debug, thiserror::Error)]
pub enum LimitsError {
    /// An older program would ignore them.
    #[error("quotas need format 3: upgrade all machines, then run `undercroft upgrade finalize`")]
    NotFinalized,
    /// The tenant does not exist.
    #[error("there is no tenant {0}")]
    NoTenant(AccountId),
    /// The metadata store failed.
    #[error(transparent)]
    Kv(#[from] KvError),
}

impl LimitsError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotFinalized => ErrorKind::Conflict,
            Self::NoTenant(_) => ErrorKind::NotFound,
            Self::Kv(error) => error.kind(),
        }
    }
}

impl From<kv::Contended> for LimitsError {
    fn from(error: kv::Contended) -> Self {
        Self::Kv(error.into())
    }
}

#[derive(Serialize, Deserialize)]
struct LimitsRecord {
    v: u32,
    #[serde(flatten)]
    limits: TenantLimits,
}

/// An unreadable record counts as a size of 0: it stops its own tenant's growth, shows as full, and can be replaced.
fn decode(value: &[u8]) -> TenantLimits {
    let closed =
        TenantLimits { quota: Quota { bytes: Some(0), objects: None }, rate: RateLimit::default() };
    control::parse::<LimitsRecord>(value).map_or(closed, |record| record.limits)
}

pub(crate) async fn read_all(kv: &dyn Kv) -> Result<BTreeMap<AccountId, TenantLimits>, KvError> {
    let prefix = control::QUOTA.prefix(&[])?;
    let (mut cursor, mut all) = (Cursor::live(kv, KeyRange::prefix(&prefix)), BTreeMap::new());
    while let Some(entry) = cursor.next().await? {
        let digits = entry.key.as_bytes().strip_prefix(prefix.as_bytes());
        if let Some(tenant) = digits.and_then(account::owner_of_name) {
            all.insert(tenant, decode(&entry.value));
        }
    }
    Ok(all)
}

/// The limits after `change`, and the guarded batch that stores them.
pub(crate) async fn plan(
    kv: &dyn Kv,
    tenant: AccountId,
    change: &(dyn Fn(&mut TenantLimits) + Sync),
) -> Result<(TenantLimits, Batch), LimitsError> {
    if !formats::is_format_3(kv).await? {
        return Err(LimitsError::NotFinalized);
    }
    let (_, revision) = account::find(kv, tenant).await?.ok_or(LimitsError::NoTenant(tenant))?;
    let owner = control::TENANT.key(&[&tenant]).map_err(KvError::from)?;
    let key = control::QUOTA.key(&[&tenant]).map_err(KvError::from)?;
    let found = kv.get(&key).await?;
    let mut limits = found.as_ref().map(|found| decode(&found.value)).unwrap_or_default();
    change(&mut limits);
    let mut batch = Batch::default();
    batch.guard(Guard::Revision(owner, revision)).frees_room();
    batch.unchanged(key.clone(), found.map(|found| found.revision));
    if limits == TenantLimits::default() {
        batch.write(Write::Delete(key));
    } else {
        batch.put(key, control::encode(&LimitsRecord { v: FORMAT_VERSION, limits })?);
    }
    admit_change(kv, &mut batch, RecordOwner::Tenant(tenant)).await?;
    Ok((limits, batch))
}
