//! The sizes of all tables, from the counters that each write changes in its commit.

use kv::{Cursor, KeyRange, Kv, KvError, control};
use types::limits::SMALL_BATCH_MAX_OPS;
use types::{AccountId, TableName};

use crate::schema::place::{counters, counts};
use crate::schema::table::{Table, id_of, name_of};

/// The items of a table, without the entries of its indexes and streams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableHolding {
    /// The table's name.
    pub name: TableName,
    /// The number of items.
    pub items: u64,
    /// Their size, as `DescribeTable` gives it.
    pub bytes: u64,
}

/// The tables of `owner`, by name. Needs no key of the tenant, and skips a table whose record is damaged.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn of_tenant(kv: &dyn Kv, owner: AccountId) -> Result<Vec<TableHolding>, KvError> {
    let range = KeyRange::prefix(&control::TABLE.prefix(&[&owner])?);
    let (mut cursor, mut holdings) = (Cursor::live(kv, range), Vec::new());
    while cursor.peek().await?.is_some() {
        let (mut names, mut keys) = (Vec::new(), Vec::new());
        for entry in cursor.next_some(SMALL_BATCH_MAX_OPS / 2).await? {
            let table = Table::decode(&entry.value);
            if table.as_ref().is_some_and(Table::is_hidden) {
                continue;
            }
            if let Some((name, id)) = name_of(&entry.key, owner).zip(id_of(&entry.value)) {
                let first = keys.len();
                keys.extend(counters(id, table.is_some_and(|it| it.settings.counts_by_slice)));
                names.push((name, first..keys.len()));
            }
        }
        let found = kv.multi_get(&keys).await?;
        for (name, own) in names {
            let [items, bytes] =
                counts(&found[own]).map(|count| u64::try_from(count.unwrap_or(0)).unwrap_or(0));
            holdings.push(TableHolding { name, items, bytes });
        }
    }
    Ok(holdings)
}
