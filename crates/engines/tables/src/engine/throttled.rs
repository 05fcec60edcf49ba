//! Requests take of a table's throughput, where it has a bound.

use std::sync::Arc;

use tenancy::TableRef;

use super::cached_table::CachedTable;
use super::write::{Change, Mutation, Written};
use super::{Engine, Inner};
use crate::capacity::{Capacity, read};
use crate::definition::{Definition, Index};
use crate::error::{Failure, WriteError};
use crate::throughput::{Access, ProvisionedCapacity, Throttled, ThrottledTable};
use crate::value::{Item, item_size};

impl Engine {
    /// The limits that have refused requests to this process in the last five minutes.
    pub fn throttled_tables(&self) -> Vec<ThrottledTable> {
        self.inner.refusals.list(self.inner.config.runtime.clock.monotonic())
    }
}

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
        admit(&newest).inspect_err(|failure| self.record_refusal(&newest, failure))?;
        Ok(newest)
    }

    /// Keeps a refusal by the throughput of `known` for the operators.
    pub(super) fn record_refusal(&self, known: &CachedTable, failure: &Failure) {
        let Failure::Throttled(Throttled { index, access, is_on_demand }) = failure else { return };
        let units = known.table.settings.units_per_second(index.as_deref(), *access);
        let limit = ThrottledTable {
            tenant: known.place.owner,
            table: known.place.name.clone(),
            index: index.clone(),
            access: *access,
            units: units.unwrap_or_default(),
            is_on_demand: *is_on_demand,
        };
        self.refusals.record(limit, self.config.runtime.clock.monotonic());
    }
}

impl CachedTable {
    /// Whether this process holds the table to a throughput.
    pub(super) fn is_limited(&self) -> bool {
        let settings = &self.table.settings;
        let is_enforced = self.provisioned == ProvisionedCapacity::Enforced;
        settings.has_bounds() && (is_enforced || settings.is_on_demand())
    }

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
        if self.is_limited() {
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
        if !self.is_limited() {
            return Ok(());
        }
        let now = self.runtime.clock.monotonic();
        Ok(self.buckets.admit(&self.table.settings, index, access, now)?)
    }
}
