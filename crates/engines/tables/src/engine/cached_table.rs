//! This process's cached copy of a table's record, and how the table stores items.
//!
//! An index stores what it projects only up to `ENTRY_MAX_BYTES`. For a larger item it stores the keys, and readers fetch
//! the rest from the table. Otherwise a 400 KB item with twenty indexes would put 8 MB into one batch and onto every
//! metadata disk.

use std::sync::Arc;

use keys::TenantKeys;
use kv::{Batch, Entry, Guard, Key, NewKeyRun, Slices, Write};
use parking_lot::Mutex;
use runtime::Runtime;
use tenancy::TableRef;
use types::Revision;

use super::quota::counted_bytes;
use crate::codec;
use crate::definition::{Definition, Index};
use crate::error::Failure;
use crate::schema::order::ScanOrder;
use crate::schema::place::{Counter, Places, collection, counter, counter_in, expiry, time_in};
use crate::schema::table::Table;
use crate::settings::Expiry;
use crate::throughput::{Buckets, ProvisionedCapacity};
use crate::value::{Item, Value, item_size};

/// What an index has of an item at most, as items count: of a larger one it has the keys, and the rest is read from the table. So all that is
/// stored of an item fits into one batch, however many indexes it is in.
pub(super) const ENTRY_MAX_BYTES: usize = 4096;

/// A table's record at one revision, with the tenant's keys. It may be stale: each write guards the revision, and each read
/// compares it.
pub(crate) struct CachedTable {
    pub(crate) place: TableRef,
    pub(crate) table: Arc<Table>,
    /// Of its record.
    pub(super) key: Key,
    pub(super) revision: Revision,
    pub(super) tenant: Arc<TenantKeys>,
    pub(super) order: ScanOrder,
    pub(super) runtime: Runtime,
    /// What is left of its throughput: those of the same table have the same.
    pub(super) buckets: Arc<Buckets>,
    pub(super) provisioned: ProvisionedCapacity,
    /// The latest writes at this revision that created their items.
    pub(super) new_items: Mutex<NewKeyRun>,
}

impl CachedTable {
    /// A read-only view of the table in `record`, opened with its owner's keys.
    pub(crate) fn seen(
        place: TableRef,
        table: Table,
        record: &Entry,
        tenant: Arc<TenantKeys>,
        runtime: Runtime,
    ) -> Result<Self, Failure> {
        Ok(Self {
            place,
            key: record.key.clone(),
            revision: record.revision,
            order: ScanOrder::of(&table, &tenant)?,
            table: Arc::new(table),
            tenant,
            runtime,
            buckets: Arc::default(),
            provisioned: ProvisionedCapacity::default(),
            new_items: Mutex::default(),
        })
    }

    /// Whether the next put probably creates its item.
    pub(super) fn expects_new_item(&self) -> bool {
        self.new_items.lock().predicts(self.runtime.clock.monotonic())
    }

    /// Extends the run of new items, or ends it.
    pub(super) fn count_write(&self, has_created: bool) {
        let (now, mut run) = (self.runtime.clock.monotonic(), self.new_items.lock());
        *run = if has_created { run.extended(now) } else { NewKeyRun::default() };
    }

    /// Its items.
    pub(crate) fn places(&self) -> Places<'_> {
        Places::of_table(self.table.id, &self.table.definition.keys, &self.order)
    }

    /// The entries of one of its indexes.
    pub(super) fn entries<'a>(&'a self, index: &'a Index) -> Places<'a> {
        let is_local = self.table.definition.local.iter().any(|local| local.number == index.number);
        Places::of_index(self.table.id, index, self.table.order_number(index), &self.order)
            .with_items(is_local && self.table.has_entries_with_items())
    }

    pub(super) fn seal(&self, at: &Key, plain: &[u8]) -> Result<Vec<u8>, Failure> {
        self.seal_at(at.as_bytes(), plain)
    }

    /// The same for what has no key yet.
    pub(super) fn seal_at(&self, place: &[u8], plain: &[u8]) -> Result<Vec<u8>, Failure> {
        let (generation, entropy) = (self.table.generation(), &*self.runtime.entropy);
        self.tenant.seal(generation, entropy, place, plain).ok_or(Failure::NoKeys)
    }

    /// Where an index has the item at `at`, and what it has of it. `None` when it has nothing.
    pub(crate) fn entry(
        &self,
        index: &Index,
        at: &Key,
        item: Option<&Item>,
    ) -> Option<(Key, Vec<u8>)> {
        let (item, table) = (item?, &self.table.definition.keys);
        let size = index.entry_size(item, table)?;
        let key = self.entries(index).of(item, Some(at))?;
        let plain = if size > ENTRY_MAX_BYTES {
            codec::encode_keys(&index.keys_of(item, table))
        } else {
            codec::encode(&index.entry(item, table)?)
        };
        Some((key, plain))
    }

    /// Where it stands when the item at `at` goes, and its key. `None` when it stays.
    pub(crate) fn expiry(&self, at: &Key, item: Option<&Item>) -> Option<(Key, Vec<u8>)> {
        let (item, Expiry::At(attribute)) = (item?, &self.table.settings.expiry) else {
            return None;
        };
        let Some(Value::Number(time)) = item.get(attribute) else { return None };
        let shadow = self.tenant.partition(self.table.id.get(), at.as_bytes());
        let seconds = time.whole()?;
        let time = if self.table.settings.is_spread {
            time_in(Slices::slice_of(at), seconds)
        } else {
            seconds
        };
        let key = expiry(self.table.id, time, shadow);
        Some((key, codec::encode_keys(&self.table.definition.keys.of(item))))
    }

    /// What an index has at `at`, and whether that is all that it has of the item.
    pub(crate) fn open_entry(&self, at: &Key, sealed: &[u8]) -> Result<(Item, bool), Failure> {
        Ok(codec::decode_entry(&self.tenant.open(at.as_bytes(), sealed)?)?)
    }

    /// The item that is stored at `at`.
    pub(crate) fn open(&self, at: &Key, sealed: &[u8]) -> Result<Item, Failure> {
        Ok(codec::decode(&self.tenant.open(at.as_bytes(), sealed)?)?)
    }

    /// Guards that the table's record still has the cached revision.
    pub(super) fn guard(&self, batch: &mut Batch) {
        batch.guard(Guard::Revision(self.key.clone(), self.revision));
    }

    /// Adds what makes `new` of `old` at `at`, where `old` was put by `revision`: the item, and all that indexes have of it.
    pub(super) fn change(
        &self,
        batch: &mut Batch,
        at: &Key,
        revision: Option<Revision>,
        old: Option<&Item>,
        new: Option<&Item>,
    ) -> Result<Growth, Failure> {
        batch.unchanged(at.clone(), revision);
        self.log(batch, at, old, new)?;
        match new {
            Some(item) => batch.put(at.clone(), self.seal(at, &codec::encode(item))?),
            None => batch.write(Write::Delete(at.clone())),
        };
        let of_indexes = self.table.definition.indexes().map(|index| {
            (index.is_filling, self.entry(index, at, old), self.entry(index, at, new))
        });
        let is_filling = self.table.settings.is_expiry_filling;
        let expiry = (is_filling, self.expiry(at, old), self.expiry(at, new));
        for (is_filling, before, after) in of_indexes.chain([expiry]) {
            // What is still being filled may lack what was there before.
            if before == after && !is_filling {
                continue;
            }
            if let Some((key, _)) = &before
                && after.as_ref().is_none_or(|(new, _)| new != key)
            {
                batch.write(Write::Delete(key.clone()));
            }
            if let Some((key, entry)) = after {
                let sealed = self.seal(&key, &entry)?;
                batch.put(key, sealed);
            }
        }
        if self.table.settings.counts_collections {
            let growth = self.collection_size(new) - self.collection_size(old);
            if growth != 0 {
                batch.write(Write::Add(collection(self.table.id, at), growth));
            }
        }
        let items = i64::from(new.is_some()) - i64::from(old.is_some());
        Ok(Growth {
            items,
            bytes: counted_bytes(new) - counted_bytes(old),
            slice: Slices::slice_of(at),
        })
    }

    /// What an item counts together with its entries in local indexes, in bytes.
    pub(crate) fn collection_size(&self, item: Option<&Item>) -> i64 {
        let Some(item) = item else { return 0 };
        let Definition { keys, local, .. } = &self.table.definition;
        let entries = local.iter().filter_map(|index| index.entry_size(item, keys));
        (item_size(item) + entries.sum::<usize>()) as i64
    }

    /// Adds by how much the table grows.
    pub(super) fn grow(&self, batch: &mut Batch, growth: Growth) {
        let counts = [(Counter::Items, growth.items), (Counter::Bytes, growth.bytes)];
        for (which, change) in counts.into_iter().filter(|(_, change)| *change != 0) {
            let (id, by_slice) = (self.table.id, self.table.settings.counts_by_slice);
            batch.write(Write::Add(
                if by_slice { counter_in(id, which, growth.slice) } else { counter(id, which) },
                change,
            ));
        }
    }
}

/// By how much a table grows, or shrinks.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Growth {
    pub(super) items: i64,
    pub(super) bytes: i64,
    /// A slice that the batch writes anyway. Only the sum over all slices has a meaning.
    slice: usize,
}

impl std::ops::AddAssign for Growth {
    fn add_assign(&mut self, more: Self) {
        *self = Self { items: self.items + more.items, bytes: self.bytes + more.bytes, ..more };
    }
}
