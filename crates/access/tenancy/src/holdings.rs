//! The records of a tenant, as its deletion sees them. Data and identities block the deletion. The rest are *leftovers*,
//! which `control::deleted_tenants` removes once the tenant's record is gone.

use std::collections::BTreeSet;

use kv::control::{self, ControlKind};
use kv::{Batch, Direction, Guard, Key, KeyRange, Kv, KvError};
use types::AccountId;

use crate::action::Action;
use crate::{Authorized, CredentialKind, account, damaged, directory};

const BLOCKING: [(ControlKind, &str); 4] = [
    (control::TENANT_BUCKET, "buckets"),
    (control::TABLE, "tables"),
    (control::TABLE_WORK, "backups, exports or imports of tables under way"),
    (control::IDENTITY, "users, groups, roles, policies or OIDC providers"),
];
const INTERNAL_BUCKET: &str =
    "backups of tables (list those of type ALL), or recovery logs that the server is removing";
const KEPT_BUCKETS: &str = "objects that this site has set aside (see `undercroft site kept`)";
/// The start of the names of buckets that a site has set aside.
pub const KEPT_BUCKET_PREFIX: &str = "kept-";
/// The buckets that are read to find the kind that blocks.
const BUCKETS_SEEN: usize = 16;

/// Selects the tenants whose leftovers are to be removed.
pub type TenantFilter<'a> = &'a (dyn Fn(AccountId) -> bool + Sync);

/// The removal of some leftovers. It commits only while the tenant is absent, so it never touches a successor's records.
pub struct LeftoverRemoval(Batch);

impl LeftoverRemoval {
    /// Guards `batch`, which removes records of `tenant`.
    ///
    /// # Errors
    /// The key of the tenant's record cannot be made.
    pub fn new(tenant: AccountId, mut batch: Batch) -> Result<Self, KvError> {
        batch.guard(Guard::Absent(account::record_key(tenant)?)).frees_room();
        Ok(Self(batch))
    }

    /// The batch to commit. It has three more operations than the one that was given.
    pub fn into_batch(self) -> Batch {
        self.0
    }
}

/// Names the first thing that blocks the deletion of a tenant.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn blocker(kv: &dyn Kv, tenant: AccountId) -> Result<Option<&'static str>, KvError> {
    // ListBuckets hides internal buckets, so "buckets" would mislead.
    let (buckets, _) = directory::list(kv, tenant, "", None, BUCKETS_SEEN).await?;
    if let Some((name, _)) = buckets.first()
        && buckets.iter().all(|(_, entry)| entry.is_internal)
    {
        let is_kept = name.as_str().starts_with(KEPT_BUCKET_PREFIX);
        return Ok(Some(if is_kept { KEPT_BUCKETS } else { INTERNAL_BUCKET }));
    }
    for (kind, noun) in BLOCKING {
        let range = range_of(kind, tenant)?;
        if !kv.scan(&range, 1, Direction::Forward).await?.entries.is_empty() {
            return Ok(Some(noun));
        }
    }
    Ok(None)
}

/// Adds the guards that [`blocker`] still finds nothing.
///
/// # Errors
/// None in practice: each kind has an account as its first part.
pub fn guard_no_blocker(batch: &mut Batch, tenant: AccountId) -> Result<(), KvError> {
    for (kind, _) in BLOCKING {
        batch.guard(Guard::EmptyRange(range_of(kind, tenant)?));
    }
    Ok(())
}

/// The guard of a batch that creates a bucket or a table: the caller's tenant was not deleted after the gate's decision.
/// A tenant with a key of the configuration cannot be deleted, and needs none.
///
/// # Errors
/// The key of the tenant's record cannot be made.
pub fn creator_guard<A: Action>(proof: &Authorized<A>) -> Result<Option<Guard>, KvError> {
    let creator = proof.principal().filter(|it| it.credential != CredentialKind::Configured);
    creator.map(|it| account::record_key(it.account).map(Guard::Exists)).transpose()
}

/// A tenant's records of a kind whose first part is an account.
///
/// # Errors
/// The kind has no parts.
pub fn range_of(kind: ControlKind, tenant: AccountId) -> Result<KeyRange, KvError> {
    Ok(KeyRange::prefix(&kind.prefix(&[&tenant])?))
}

/// The accounts with records below the prefix of such a kind, whether or not they exist.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn owners(kv: &dyn Kv, kind: ControlKind) -> Result<BTreeSet<AccountId>, KvError> {
    let prefix = kind.prefix(&[])?;
    let mut found = BTreeSet::new();
    let mut rest = Some(KeyRange::prefix(&prefix));
    while let Some(range) = rest {
        let page = kv.scan(&range, 1, Direction::Forward).await?;
        let Some(entry) = page.entries.first() else { break };
        let path = entry.key.as_bytes().strip_prefix(prefix.as_bytes()).unwrap_or_default();
        let digits = path.split(|byte| *byte == b'/').next().unwrap_or_default();
        found.insert(account::owner_of_name(digits).ok_or_else(|| damaged("a record's account"))?);
        rest = range.starting_at(Key::new([prefix.as_bytes(), digits].concat())?.prefix_end());
    }
    Ok(found)
}
