//! The sizes of all tables, from the counters that each write changes in its commit.

use kv::{Cursor, KeyRange, Kv, KvError, control, decode_counter};
use types::limits::SMALL_BATCH_MAX_OPS;
use types::{AccountId, TableName};

use crate::schema::place::{Counter, counter};
use crate::schema::table::{id_of, name_of};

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
pub async fn of_tenant(kv: &dyn Kv, owner: AccountId) -> Result<Vec<TableHolding>, KvError> {
    let range = KeyRange::prefix(&control::TABLE.prefix(&[&owner])?);
    let (mut cursor, mut holdings) = (Cursor::live(kv, range), Vec::new());
    while cursor.peek().await?.is_some() {
        let (mut names, mut keys) = (Vec::new(), Vec::new());
        for entry in cursor.next_some(SMALL_BATCH_MAX_OPS / 2).await? {
            if let Some((name, id)) = name_of(&entry.key, owner).zip(id_of(&entry.value)) {
                names.push(name);
                keys.extend([counter(id, Counter::Items), counter(id, Counter::Bytes)]);
            }
        }
        let mut found = kv.multi_get(&keys).await?.into_iter();
        let mut next = || u64::try_from(decode_counter(&found.next()??.value)?).ok();
        for name in names {
            let (items, bytes) = (next().unwrap_or(0), next().unwrap_or(0));
            holdings.push(TableHolding { name, items, bytes });
        }
    }
    Ok(holdings)
}
