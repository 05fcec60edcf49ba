//! Tables at rest, or in a snapshot: every record of them against every other.
//!
//! [`check`] reads one snapshot, table by table and each in the order of keys, and looks up what a record depends on. So memory does not grow with
//! the number of items, but by some bytes for each table. What an index should have of an item is what the engine would write. Items are opened with
//! the keys of the same snapshot; without a keyring they are only counted. Nothing is changed here, and nothing repaired.

mod changes;
mod indexes;
mod items;
mod policies;
mod problem;
mod strays;

use std::collections::HashSet;

use keys::Keyring;
use kv::{Cursor, Direction, Entry, KeyRange, KvError, Reader, decode_counter};
use runtime::Runtime;
use tenancy::{SeenKeys, TableRef};
use types::{AccountId, TableId};

pub use problem::{Problem, ProblemKind};

use crate::engine::cached_table::CachedTable;
use crate::schema::Kind;
use crate::schema::place::{all_of, counters, counts};
use crate::schema::table::{self, Table};

/// Records that are looked up at once: items are large, and all of these are in memory.
const AT_ONCE: usize = 32;

/// What there is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Tables.
    pub tables: u64,
    /// Their items.
    pub items: u64,
    /// What these count together, in bytes; without those that could not be opened.
    pub item_bytes: u64,
}

/// Checks all records of tables in a snapshot. What is sealed is opened with the first of `keyrings` that can. `report` is called for each problem.
///
/// # Errors
/// When the store cannot be read to its end; problems found until then have been reported.
pub async fn check(
    reader: &dyn Reader,
    keyrings: &[Keyring],
    runtime: &Runtime,
    report: &mut (dyn FnMut(Problem) + Send),
) -> Result<Counts, KvError> {
    let (counts, tables, is_uncertain) = (Counts::default(), HashSet::new(), false);
    let mut checker = Checker { reader, keyrings, runtime, report, counts, tables, is_uncertain };
    checker.tables().await?;
    checker.policies().await?;
    checker.jobs().await?;
    checker.strays().await?;
    Ok(checker.counts)
}

/// A check under way.
struct Checker<'a> {
    reader: &'a dyn Reader,
    keyrings: &'a [Keyring],
    runtime: &'a Runtime,
    report: &'a mut (dyn FnMut(Problem) + Send),
    counts: Counts,
    /// The tables that there are.
    tables: HashSet<TableId>,
    /// There are others, whose records do not even say their ids.
    is_uncertain: bool,
}

/// Whose tables are being visited.
struct Owner {
    account: AccountId,
    keys: SeenKeys,
    /// It has been told that they are not open.
    is_told: bool,
}

impl Checker<'_> {
    fn problem(&mut self, kind: ProblemKind, table: Option<&TableRef>, message: impl Into<String>) {
        (self.report)(Problem { kind, table: table.cloned(), message: message.into() });
    }

    async fn tables(&mut self) -> Result<(), KvError> {
        let all = table::all_tenants().map_err(|error| KvError::Corrupt(error.to_string()))?;
        let mut records = Cursor::new(self.reader, KeyRange::prefix(&all));
        let mut visited: Option<Owner> = None;
        while let Some(entry) = records.next().await? {
            let Some(place) = table::place_of(&entry.key) else { continue };
            let mut owner = match visited.take() {
                Some(owner) if owner.account == place.owner => owner,
                _ => {
                    let keys = SeenKeys::read(self.reader, place.owner, self.keyrings).await?;
                    Owner { account: place.owner, keys, is_told: false }
                }
            };
            self.table(place, &entry, &mut owner).await?;
            visited = Some(owner);
        }
        Ok(())
    }

    async fn table(
        &mut self,
        place: TableRef,
        record: &Entry,
        owner: &mut Owner,
    ) -> Result<(), KvError> {
        self.counts.tables += 1;
        let Some(table) = Table::decode(&record.value) else {
            match table::id_of(&record.value) {
                Some(id) => drop(self.tables.insert(id)),
                None => self.is_uncertain = true,
            }
            let message = "Its record does not decode: it is damaged, or of a newer version than this program. Its items were not checked.";
            self.problem(ProblemKind::TableUnreadable, Some(&place), message);
            return Ok(());
        };
        self.tables.insert(table.id);
        let SeenKeys::Open(keys) = &owner.keys else {
            return self.closed(&place, table.id, owner).await;
        };
        let seen =
            CachedTable::seen(place.clone(), table, record, keys.clone(), self.runtime.clone());
        let Ok(known) = seen else {
            let message =
                "The key that orders its items does not open. Its items were not checked.";
            self.problem(ProblemKind::TableUnreadable, Some(&place), message);
            return Ok(());
        };
        let mut tallies = self.items(&known).await?;
        self.indexes(&known, &mut tallies).await?;
        self.changes(&known).await
    }

    /// A table whose items cannot be opened: they are counted.
    async fn closed(
        &mut self,
        place: &TableRef,
        table: TableId,
        owner: &mut Owner,
    ) -> Result<(), KvError> {
        let (mut items, mut count) = (Cursor::new(self.reader, all_of(table, Kind::Item)), 0);
        while items.next().await?.is_some() {
            count += 1;
        }
        self.counts.items += count;
        self.compare_counters(place, table, [Some(count as i64), None]).await?;
        let mut has_some = false;
        for kind in [Kind::Item, Kind::Entry, Kind::Change] {
            let first = self.reader.scan(&all_of(table, kind), 1, Direction::Forward).await?;
            has_some |= !first.entries.is_empty();
        }
        if has_some && !owner.is_told {
            owner.is_told = true;
            let account = owner.account;
            let (kind, why) = match owner.keys {
                SeenKeys::Lost => {
                    (ProblemKind::KeysLost, "the record of its keys is not there, or damaged")
                }
                _ => (ProblemKind::KeyringMissing, "no keyring that was found opens its keys"),
            };
            let message =
                format!("The items of tenant {account} were counted and not looked into: {why}.");
            self.problem(kind, None, message);
        }
        Ok(())
    }

    /// Compares how many items a table has, and their bytes, with its counters.
    async fn compare_counters(
        &mut self,
        place: &TableRef,
        table: TableId,
        counted: [Option<i64>; 2],
    ) -> Result<(), KvError> {
        let stored = counts(&self.reader.multi_get(&counters(table, true)).await?);
        for ((stored, counted), what) in stored.into_iter().zip(counted).zip(["items", "bytes"]) {
            // A damaged part makes the sum undecodable.
            let stored = stored.map_or(Vec::new(), |sum| kv::encode_counter(sum).to_vec());
            self.compare(place, what, Some(&stored), counted);
        }
        Ok(())
    }

    /// Compares a counter with what was counted, if anybody could. None says zero.
    fn compare(
        &mut self,
        place: &TableRef,
        what: &str,
        stored: Option<&[u8]>,
        counted: Option<i64>,
    ) {
        let Some(says) = stored.map_or(Some(0), decode_counter) else {
            let message = format!("The counter of {what} does not decode.");
            return self.problem(ProblemKind::Undecodable, Some(place), message);
        };
        if let Some(counted) = counted.filter(|counted| *counted != says) {
            let message = format!("The counter of {what} says {says}, and there are {counted}.");
            self.problem(ProblemKind::Counter, Some(place), message);
        }
    }
}

/// A key, for people: what stands for a partition is no text.
fn shown(key: &kv::Key) -> String {
    types::hex::encode(key.as_bytes())
}
