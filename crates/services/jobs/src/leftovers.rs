//! The jobs of deleted tenants. Their ids and errors name the tenant's tables, buckets and users.

use kv::control::{self, JOB};
use kv::{Batch, Cursor, KeyRange, Kv, KvError, Write};
use tenancy::holdings::{LeftoverRemoval, TenantFilter};

use crate::Job;

/// The removals of these tenants' jobs. A slice that is still under way then meets a conflict, and stores nothing.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn leftovers<'a>(
    kv: &'a dyn Kv,
    is_deleted: TenantFilter<'a>,
) -> Result<Vec<LeftoverRemoval>, KvError> {
    let range = KeyRange::prefix(&JOB.prefix(&[])?);
    let mut cursor = Cursor::live(kv, range);
    let mut removals = Vec::new();
    while let Some(entry) = cursor.next().await? {
        let owner = control::parse::<Job>(&entry.value).and_then(|job| job.owner);
        if let Some(owner) = owner.filter(|owner| is_deleted(*owner)) {
            let mut batch = Batch::default();
            batch.write(Write::Delete(entry.key));
            removals.push(LeftoverRemoval::new(owner, batch)?);
        }
    }
    Ok(removals)
}
