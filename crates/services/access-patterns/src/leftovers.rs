//! The names of deleted tenants' objects among the most read ones.

use kv::{Batch, Kv, KvError, control};
use tenancy::holdings::{LeftoverRemoval, TenantFilter};

use crate::history::ReadHistory;

/// Plans the removal of the names of one of these tenants. All share one record, so the next needs a new plan.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn leftovers<'a>(
    kv: &'a dyn Kv,
    is_deleted: TenantFilter<'a>,
) -> Result<Option<LeftoverRemoval>, KvError> {
    let (mut history, read) = ReadHistory::load(kv).await?;
    let counts = &mut history.top.objects;
    let Some(tenant) = counts.iter().map(|count| count.name.0).find(|owner| is_deleted(*owner))
    else {
        return Ok(None);
    };
    counts.retain(|count| count.name.0 != tenant);
    let mut batch = Batch::default();
    control::put(&mut batch, ReadHistory::key()?, read, &history)?;
    LeftoverRemoval::new(tenant, batch).map(Some)
}
