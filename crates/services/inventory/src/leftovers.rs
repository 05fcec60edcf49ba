//! The inventories of deleted tenants. Only its next run notices that a bucket is gone, and a disabled one never runs.

use kv::control::{self, INVENTORY};
use kv::{Batch, Cursor, KeyRange, Kv, KvError, Write};
use tenancy::holdings::{LeftoverRemoval, TenantFilter};

use crate::store::InventoryRecord;

/// Plans the removal of these tenants' inventories.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn leftovers<'a>(
    kv: &'a dyn Kv,
    is_deleted: TenantFilter<'a>,
) -> Result<Vec<LeftoverRemoval>, KvError> {
    let range = KeyRange::prefix(&INVENTORY.prefix(&[])?);
    let mut cursor = Cursor::live(kv, range);
    let mut removals = Vec::new();
    while let Some(entry) = cursor.next().await? {
        // An unreadable record stays. Its key has the id of its bucket, which no later tenant can have.
        let record = control::parse::<InventoryRecord>(&entry.value);
        if let Some(record) = record.filter(|record| is_deleted(record.owner)) {
            let mut batch = Batch::default();
            batch.write(Write::Delete(entry.key));
            removals.push(LeftoverRemoval::new(record.owner, batch)?);
        }
    }
    Ok(removals)
}
