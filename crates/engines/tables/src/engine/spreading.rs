//! Decides when tables spread over the slices of their store.

use kv::{Batch, Cursor, KeyRange, control};
use serde::Deserialize;

use super::{Engine, Inner};
use crate::error::Failure;
use crate::schema::table::{self, Table};
use crate::settings::Settings;

/// The first format whose programs all read spread tables.
const SPREAD_FORMAT: u32 = 3;

#[derive(Deserialize)]
struct UsedFormat {
    uses: u32,
}

impl Inner {
    pub(super) async fn may_spread(&self) -> Result<bool, Failure> {
        let kv = &*self.config.kv;
        if !kv.is_sliced() {
            return Ok(false);
        }
        let format = control::read::<UsedFormat>(kv, &control::VERSION.key(&[])?).await?;
        Ok(format.is_some_and(|(format, _)| format.uses >= SPREAD_FORMAT))
    }
}

impl Engine {
    /// Gives the tables that were moved into a sliced store their counters by slice. Returns whether all have them.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn spread_counters(&self) -> Result<bool, Failure> {
        if !self.inner.may_spread().await? {
            return Ok(false);
        }
        let (mut records, mut is_done) =
            (Cursor::live(&*self.inner.config.kv, KeyRange::prefix(&table::all_tenants()?)), true);
        while let Some(record) = records.next().await? {
            let table = table::place_of(&record.key).and_then(|_| Table::decode(&record.value));
            let Some(table) = table.filter(|table| !table.settings.counts_by_slice) else {
                continue;
            };
            let settings = Settings { counts_by_slice: true, ..table.settings.clone() };
            let mut batch = Batch::default();
            batch.unchanged(record.key.clone(), Some(record.revision));
            batch.put(record.key, table.with(table.definition.clone(), settings).encode()?);
            is_done &= self.inner.commit(batch).await?;
        }
        Ok(is_done)
    }
}
