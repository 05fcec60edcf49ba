//! Finds, renames and removes the records of tables. None of this needs a tenant's keys.

use std::collections::{BTreeSet, HashSet};

use kv::{Batch, Cursor, Entry, Guard, Key, KeyRange, Kv, Write, control};
use tenancy::TableRef;
use tenancy::identity::StoredPolicy;
use tenancy::sharing::TablePolicy;
use types::{AccountId, Revision, limits};

use super::definitions::jobs_of;
use crate::engine::{Inner, policies, remove_table};
use crate::error::Failure;
use crate::schema::job::{self, Job, Work};
use crate::schema::table::{self, Table};

/// A table's record as it was read.
pub(super) struct StoredTable {
    pub(super) place: TableRef,
    pub(super) table: Table,
    pub(super) revision: Revision,
}

impl StoredTable {
    pub(super) async fn read(kv: &dyn Kv, place: TableRef) -> Result<Option<Self>, Failure> {
        let Some(found) = kv.get(&table::key(&place)?).await? else { return Ok(None) };
        let table = Table::decode(&found.value).ok_or(Failure::Damaged)?;
        Ok(Some(Self { place, table, revision: found.revision }))
    }

    /// `None` for a record of another kind, and for a damaged one, which serves no request either.
    pub(super) fn of(entry: &Entry) -> Option<Self> {
        let place = table::place_of(&entry.key)?;
        Some(Self { place, table: Table::decode(&entry.value)?, revision: entry.revision })
    }

    pub(super) async fn all(kv: &dyn Kv) -> Result<Vec<Self>, Failure> {
        let mut records = Cursor::live(kv, KeyRange::prefix(&table::all_tenants()?));
        let mut tables = Vec::new();
        while let Some(entry) = records.next().await? {
            tables.extend(Self::of(&entry));
        }
        Ok(tables)
    }

    pub(super) fn guard(&self, batch: &mut Batch) -> Result<Key, Failure> {
        let key = table::key(&self.place)?;
        batch.guard(Guard::Revision(key.clone(), self.revision));
        Ok(key)
    }

    pub(super) fn remove(&self, batch: &mut Batch) -> Result<(), Failure> {
        self.guard(batch)?;
        remove_table(batch, &self.place, &self.table)
    }

    /// A damaged policy denies everything, and so does the empty text that stands for it here.
    pub(super) async fn policy(&self, kv: &dyn Kv) -> Result<Option<StoredPolicy>, Failure> {
        let Some(found) = kv.get(&policies::key(&self.place)?).await? else { return Ok(None) };
        Ok(match control::parse::<TablePolicy>(&found.value) {
            Some(record) => (record.table == self.table.id).then_some(record.policy),
            None => Some(StoredPolicy { text: String::new(), principal_ids: Default::default() }),
        })
    }
}

/// A batch in which tables get other names. A table may take a name that an earlier step of it has freed.
#[derive(Default)]
pub(super) struct Renaming {
    pub(super) batch: Batch,
    owners: BTreeSet<AccountId>,
}

impl Renaming {
    /// Stores `table` at `to` in place of `from`, with its policy and its jobs.
    pub(super) async fn rename(
        &mut self,
        inner: &Inner,
        from: &StoredTable,
        to: &TableRef,
        table: &Table,
    ) -> Result<(), Failure> {
        let batch = &mut self.batch;
        let former_key = from.guard(batch)?;
        batch.write(Write::Delete(former_key));
        batch.write(Write::Delete(policies::key(&from.place)?));
        batch.put(table::key(to)?, table.encode()?);
        if let Some(policy) = from.policy(&*inner.config.kv).await? {
            policies::put(batch, to, table.id, &policy)?;
        }
        // A job finds its table by name.
        put_jobs(batch, to, table, jobs_of(table))?;
        if self.owners.insert(to.owner) {
            inner.config.keychain.restart_rotation(to.owner, batch).await?;
        }
        Ok(())
    }

    /// The batch, with only the last write of each key.
    pub(super) fn into_batch(mut self) -> Batch {
        let mut written = HashSet::new();
        self.batch.writes.reverse();
        self.batch.writes.retain(|write| match write {
            Write::Put(key, _) | Write::Delete(key) => written.insert(key.clone()),
            _ => true,
        });
        self.batch.writes.reverse();
        self.batch
    }
}

/// Whether a batch should take no further table.
pub(super) fn is_full(batch: &Batch) -> bool {
    batch.guards.len() + batch.writes.len() > limits::KV_BATCH_MAX_OPS / 2
        || batch.bytes() > limits::KV_BATCH_MAX_BYTES / 2
}

pub(super) fn put_jobs(
    batch: &mut Batch,
    place: &TableRef,
    table: &Table,
    jobs: Vec<(u16, Work)>,
) -> Result<(), Failure> {
    for (number, work) in jobs {
        batch.put(job::key(table.id, number)?, Job::new(place, work).encode()?);
    }
    Ok(())
}
