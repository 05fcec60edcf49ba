//! Requests take of a table's throughput, where it has a bound.

use std::sync::Arc;

use tenancy::TableRef;

use super::Inner;
use super::cached_table::CachedTable;
use super::write::{Change, Mutation, Written};
use crate::capacity::{Capacity, read};
use crate::definition::{Definition, Index};
use crate::error::{Failure, WriteError};
use crate::throughput::Access;
use crate::value::{Item, item_size};

impl Inner {
    /// What is known of a table that lets a request in. One that does not is looked at again: it may be another one by now.
    pub(super) async fn admitted(
        &self,
        place: &TableRef,
        admit: impl Fn(&CachedTable) -> Result<(), Failure> + Send + Sync,
    ) -> Result<Arc<CachedTable>, Failure> {
        let known = self.table(place).await?;
        if admit(&known).is_ok() {
            return Ok(known);
        }
        let newest = self.read_table(place).await?;
        admit(&newest)?;
        Ok(newest)
    }
}

impl CachedTable {
    /// Lets a read in, if there is throughput left: of the table, or of the global index that it looks through.
    pub(super) fn admit_read(&self, index: Option<&str>) -> Result<(), Failure> {
        // A local index has none of its own.
        let global = &self.table.definition.global;
        let index = index.filter(|name| global.iter().any(|global| global.name == **name));
        self.admit(index, Access::Read)
    }

    /// Lets a write in, if there is throughput left: of the table, and of each global index that it may change, as far as it says so itself.
    pub(super) fn admit_write(&self, change: &Change) -> Result<(), Failure> {
        self.table.require_writable()?;
        self.admit(None, Access::Write)?;
        let Definition { keys, global, .. } = &self.table.definition;
        let may_change = |index: &&Index| match &change.mutation {
            Mutation::Put(item) | Mutation::Insert(item) => index.entry_size(item, keys).is_some(),
            Mutation::Update(update, _) => {
                let mut changed = update.actions.iter().map(|action| &action.path().attribute);
                changed.any(|attribute| index.projects(attribute, keys))
            }
            Mutation::Delete(_) | Mutation::Check(_) => false,
        };
        let mut changed = global.iter().filter(may_change);
        changed.try_for_each(|index| self.admit(Some(&index.name), Access::Write))
    }

    /// Takes what a request turned out to need; it is reckoned only where there is a bound.
    pub(super) fn take(&self, access: Access, needed: impl FnOnce() -> Capacity) {
        if self.table.settings.has_bounds() {
            let now = self.runtime.clock.monotonic();
            self.buckets.take(&self.table.settings, access, &needed(), now);
        }
    }

    /// Takes what reading these items by their keys needed.
    pub(super) fn take_reads(&self, items: &[Option<Item>], is_consistent: bool) {
        let sizes = items.iter().map(|item| item.as_ref().map_or(0, item_size));
        self.take(Access::Read, || {
            let table = sizes.map(|size| read(size, is_consistent)).sum();
            Capacity { table, ..Capacity::default() }
        });
    }

    /// Takes what a write needed. One whose condition did not hold needs as much as if it had left the item as it is.
    pub(super) fn take_write(&self, done: &Result<Written, WriteError>) {
        let (old, new) = match done {
            Ok(Written { old, new, .. }) => (old, new),
            Err(WriteError::Condition(item)) => (item, item),
            Err(_) => return,
        };
        let definition = &self.table.definition;
        self.take(Access::Write, || Capacity::of_write(definition, old.as_deref(), new.as_deref()));
    }

    fn admit(&self, index: Option<&str>, access: Access) -> Result<(), Failure> {
        if !self.table.settings.has_bounds() {
            return Ok(());
        }
        let now = self.runtime.clock.monotonic();
        Ok(self.buckets.admit(&self.table.settings, index, access, now)?)
    }
}
