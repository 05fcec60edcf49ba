//! Entries of indexes, and the times at which items go: each is what the engine makes of its item, and none is missing.

use std::collections::BTreeMap;

use kv::{Cursor, Entry, Key, KvError, Reader, Step};

use super::{AT_ONCE, Checker, ProblemKind, shown};
use crate::codec;
use crate::engine::cached_table::CachedTable;
use crate::schema::Kind;
use crate::schema::job;
use crate::schema::place::{EXPIRY, all_entries, all_of, number_of};
use crate::settings::Expiry;
use crate::value::Item;

/// The entries of an index.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    /// Those that items should have.
    pub(super) wanted: u64,
    /// Those that are where they should be.
    found: u64,
}

/// Of all indexes of a table, by their numbers.
pub(super) type Tallies = BTreeMap<u16, Tally>;

/// An entry that was opened.
struct Opened {
    entry: Entry,
    /// What it has, and whether that is all that the index has.
    content: (Item, bool),
    /// Where its item is.
    item: Key,
}

/// Nothing is known yet of the indexes that a table has.
pub(super) fn tallies(known: &CachedTable) -> Tallies {
    let indexes = known.table.definition.indexes().map(|index| index.number);
    let expiry = (known.table.settings.expiry != Expiry::Never).then_some(EXPIRY);
    indexes.chain(expiry).map(|number| (number, Tally::default())).collect()
}

/// What the index of this number has of an item, and where.
pub(super) fn entry_of(
    known: &CachedTable,
    number: u16,
    at: &Key,
    item: &Item,
) -> Option<(Key, Vec<u8>)> {
    if number == EXPIRY {
        return known.expiry(at, Some(item));
    }
    let index = known.table.definition.indexes().find(|index| index.number == number)?;
    known.entry(index, at, Some(item))
}

/// What an index is called, for people.
fn name(known: &CachedTable, number: u16) -> String {
    let index = known.table.definition.indexes().find(|index| index.number == number);
    index.map_or("the times at which items go".to_owned(), |index| format!("index {}", index.name))
}

/// Whether an index may lack entries of items that were there before it.
fn is_filling(known: &CachedTable, number: u16) -> bool {
    let index = known.table.definition.indexes().find(|index| index.number == number);
    index.map_or(known.table.settings.is_expiry_filling, |index| index.is_filling)
}

/// The numbers that stand in a table's keys of this kind; and the keys that are too short to have one.
pub(super) async fn numbers(
    reader: &dyn Reader,
    known: &CachedTable,
    kind: Kind,
    behind: impl Fn(u16) -> Key + Sync,
) -> Result<(Vec<u16>, Vec<Vec<u8>>), KvError> {
    let (mut numbers, mut short) = (Vec::new(), Vec::new());
    let mut look = |key: &[u8], _: &[u8], _| match number_of(key) {
        Some(number) => {
            numbers.push(number);
            Step::SeekTo(behind(number))
        }
        None => {
            short.push(key.to_vec());
            Step::Next
        }
    };
    reader.visit(&all_of(known.table.id, kind), &mut look).await?;
    Ok((numbers, short))
}

impl Checker<'_> {
    /// Checks all entries of a table.
    pub(super) async fn indexes(
        &mut self,
        known: &CachedTable,
        tallies: &mut Tallies,
    ) -> Result<(), KvError> {
        let id = known.table.id;
        let behind = |number| all_entries(id, number).end().clone();
        let (numbers, short) = numbers(self.reader, known, Kind::Entry, behind).await?;
        self.short_keys(known, short);
        for number in numbers {
            match tallies.get_mut(&number) {
                Some(tally) => tally.found = self.entries(known, number).await?,
                // One that is being removed.
                None if self.has_job(known, number).await? => {}
                None => {
                    let message =
                        format!("There are entries of index {number}, which it does not have.");
                    self.problem(ProblemKind::Stray, Some(&known.place), message);
                }
            }
        }
        let lacks = |(number, tally): (&u16, &Tally)| {
            (tally.found < tally.wanted && !is_filling(known, *number)).then_some(*number)
        };
        let lacking: Vec<u16> = tallies.iter().filter_map(lacks).collect();
        if lacking.is_empty() { Ok(()) } else { self.missing(known, &lacking).await }
    }

    pub(super) fn short_keys(&mut self, known: &CachedTable, short: Vec<Vec<u8>>) {
        for key in short {
            let message = format!("The key {} is that of no record.", types::hex::encode(&key));
            self.problem(ProblemKind::Key, Some(&known.place), message);
        }
    }

    async fn has_job(&self, known: &CachedTable, number: u16) -> Result<bool, KvError> {
        let key = job::key(known.table.id, number);
        let key = key.map_err(|error| KvError::Corrupt(error.to_string()))?;
        Ok(self.reader.get(&key).await?.is_some())
    }

    /// Compares the entries of one index with their items. Gives how many are where they should be.
    async fn entries(&mut self, known: &CachedTable, number: u16) -> Result<u64, KvError> {
        let mut entries = Cursor::new(self.reader, all_entries(known.table.id, number));
        let (mut found, mut stale) = (0, 0);
        loop {
            let some = entries.next_some(AT_ONCE).await?;
            if some.is_empty() {
                break;
            }
            let opened = some.into_iter().filter_map(|entry| self.open(known, number, entry));
            let opened: Vec<Opened> = opened.collect();
            let places: Vec<Key> = opened.iter().map(|opened| opened.item.clone()).collect();
            let items = self.reader.multi_get(&places).await?;
            for (Opened { entry, content, item: at }, item) in opened.into_iter().zip(items) {
                let item = item.map(|item| known.open(&at, &item.value)).transpose();
                // One that does not open was told of where it is.
                let Ok(item) = item else { continue };
                let made = item.and_then(|item| entry_of(known, number, &at, &item));
                let kind = match made.filter(|(key, _)| *key == entry.key) {
                    Some((_, plain)) => {
                        found += 1;
                        if codec::decode_entry(&plain) == Ok(content) {
                            continue;
                        }
                        ProblemKind::IndexWrong
                    }
                    // What is left of a time that was said by another attribute.
                    None if number == EXPIRY => {
                        stale += 1;
                        continue;
                    }
                    None => ProblemKind::IndexStray,
                };
                let what = match kind {
                    ProblemKind::IndexStray => "is of no item, or of what it was before",
                    _ => "is not what the item is",
                };
                let (name, key) = (name(known, number), shown(&entry.key));
                let message = format!("The entry of {name} at {key} {what}.");
                self.problem(kind, Some(&known.place), message);
            }
        }
        if stale > 0 {
            let message = format!(
                "{stale} entries among the times at which items go are of no item, or of other times."
            );
            self.problem(ProblemKind::ExpiryStale, Some(&known.place), message);
        }
        Ok(found)
    }

    fn open(&mut self, known: &CachedTable, number: u16, entry: Entry) -> Option<Opened> {
        let content = known.open_entry(&entry.key, &entry.value).ok();
        let item = content.as_ref().and_then(|(keys, _)| known.places().of(keys, None));
        if let Some((content, item)) = content.zip(item) {
            return Some(Opened { entry, content, item });
        }
        let (name, key) = (name(known, number), shown(&entry.key));
        let message = format!("The entry of {name} at {key} cannot be read.");
        self.problem(ProblemKind::IndexUnreadable, Some(&known.place), message);
        None
    }

    /// Goes over the items once more, and names those that these indexes lack.
    async fn missing(&mut self, known: &CachedTable, numbers: &[u16]) -> Result<(), KvError> {
        let mut items = Cursor::new(self.reader, known.places().all());
        loop {
            let some = items.next_some(AT_ONCE).await?;
            if some.is_empty() {
                return Ok(());
            }
            for number in numbers {
                let wanted = some.iter().filter_map(|entry| {
                    let item = known.open(&entry.key, &entry.value).ok()?;
                    Some((entry_of(known, *number, &entry.key, &item)?.0, &entry.key))
                });
                let (wanted, items): (Vec<Key>, Vec<&Key>) = wanted.unzip();
                let found = self.reader.multi_get(&wanted).await?;
                let found = found.iter().zip(items);
                for (_, item) in found.filter(|(entry, _)| entry.is_none()) {
                    let (name, item) = (name(known, *number), shown(item));
                    let message = format!("The item at {item} is missing in {name}.");
                    self.problem(ProblemKind::IndexMissing, Some(&known.place), message);
                }
            }
        }
    }
}
