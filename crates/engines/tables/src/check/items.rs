//! Items: whether they open and are where their keys say; and counters of what they count.

use kv::{Cursor, Entry, Key, KvError};

use super::indexes::{Tallies, entry_of, tallies};
use super::{Checker, ProblemKind, shown};
use crate::engine::cached_table::CachedTable;
use crate::schema::place::{collection, collections};
use crate::value::{Item, item_size};

/// What the items of one partition count with their entries in local indexes; `None` when one of them cannot be opened.
struct Partition {
    counter: Key,
    bytes: Option<i64>,
}

impl Checker<'_> {
    /// Checks all items and counters of a table. Gives how many entries its indexes should have.
    pub(super) async fn items(&mut self, known: &CachedTable) -> Result<Tallies, KvError> {
        let id = known.table.id;
        let (mut tallies, mut sums) = (tallies(known), [Some(0), Some(0)]);
        let mut items = Cursor::new(self.reader, known.places().all());
        let mut counters = Cursor::new(self.reader, collections(id));
        let counts_collections = known.table.settings.counts_collections;
        let mut visited: Option<Partition> = None;
        while let Some(entry) = items.next().await? {
            let item = self.item(known, &entry);
            let size = item.as_ref().map(|item| item_size(item) as i64);
            for (sum, more) in sums.iter_mut().zip([Some(1), size]) {
                *sum = sum.zip(more).map(|(sum, more)| sum + more);
            }
            self.counts.items += 1;
            self.counts.item_bytes += size.unwrap_or_default() as u64;
            for (number, tally) in &mut tallies {
                let entry = item.as_ref().and_then(|i| entry_of(known, *number, &entry.key, i));
                tally.wanted += u64::from(entry.is_some());
            }
            if counts_collections {
                let counter = collection(id, &entry.key);
                if let Some(done) = visited.take_if(|visited| visited.counter != counter) {
                    self.collection(known, &mut counters, Some(&done)).await?;
                }
                let partition = visited.get_or_insert(Partition { counter, bytes: Some(0) });
                let size = item.as_ref().map(|item| known.collection_size(Some(item)));
                partition.bytes = partition.bytes.zip(size).map(|(sum, more)| sum + more);
            }
        }
        if let Some(last) = &visited {
            self.collection(known, &mut counters, Some(last)).await?;
        }
        if counts_collections {
            self.collection(known, &mut counters, None).await?;
        }
        self.compare_counters(&known.place, id, sums).await?;
        Ok(tallies)
    }

    fn item(&mut self, known: &CachedTable, entry: &Entry) -> Option<Item> {
        let item = match known.open(&entry.key, &entry.value) {
            Ok(item) => item,
            Err(failure) => {
                let message = format!("The item at {} is lost: {failure}.", shown(&entry.key));
                self.problem(ProblemKind::ItemUnreadable, Some(&known.place), message);
                return None;
            }
        };
        if known.places().of(&item, None).as_ref() != Some(&entry.key) {
            let message = format!("The item at {} has keys of another place.", shown(&entry.key));
            self.problem(ProblemKind::ItemMisplaced, Some(&known.place), message);
        }
        Some(item)
    }

    /// Compares the counter of a partition, and those in front of it, which have no items; all that are left when there is no partition any more.
    async fn collection(
        &mut self,
        known: &CachedTable,
        counters: &mut Cursor<'_>,
        partition: Option<&Partition>,
    ) -> Result<(), KvError> {
        let what = |counter: &Key| format!("bytes of the partition at {}", shown(counter));
        let is_in_front = |counter: &Key| partition.is_none_or(|of| *counter < of.counter);
        while counters.peek().await?.is_some_and(|next| is_in_front(&next.key)) {
            let Some(entry) = counters.next().await? else { break };
            self.compare(&known.place, &what(&entry.key), Some(&entry.value), Some(0));
        }
        let Some(Partition { counter, bytes }) = partition else { return Ok(()) };
        let stored = match counters.peek().await? {
            Some(next) if next.key == *counter => counters.next().await?,
            _ => None,
        };
        let stored = stored.as_ref().map(|entry| &*entry.value);
        self.compare(&known.place, &what(counter), stored, *bytes);
        Ok(())
    }
}
