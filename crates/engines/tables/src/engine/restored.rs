//! After a restore, items do not expire until the operator has reconciled: their time, or the table's setting, may have been
//! changed after the backup, and the operator must be able to repeat that first.

use kv::{Kv, KvError, control};
use serde::Deserialize;

/// The field of `/collection` that matters here; `object-records` owns the record.
#[derive(Deserialize)]
struct Collection {
    orphans: String,
}

/// Whether the metadata was set back, and has not been reconciled since.
pub(super) async fn is_unreconciled(kv: &dyn Kv) -> Result<bool, KvError> {
    let found = control::read::<Collection>(kv, &control::COLLECTION.key(&[])?).await?;
    Ok(found.is_some_and(|(collection, _)| collection.orphans != "on"))
}
