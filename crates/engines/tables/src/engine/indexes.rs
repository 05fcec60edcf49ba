//! Indexes that come and go while their table is used.
//!
//! From the commit on that adds an index, every write puts what the index has of its item, for each guards the table's record. What was there before
//! is added page by page, each item guarded to be what was read; so it does not matter who was first, and a crash in between costs a page. The times
//! at which items go are such an index, too.

use std::sync::Arc;

use futures::future::join_all;
use kv::{Batch, Cursor, Direction, Entry, Guard, Key, KeyRange, Slices, Write};
use types::{Revision, TableId, limits};

use super::cached_table::{CachedTable, ENTRY_MAX_BYTES};
use super::restored::is_unreconciled;
use super::site::Cause;
use super::{Engine, Inner};
use crate::definition::Definition;
use crate::error::{Failure, UpdateTableError};
use crate::schema::job::{self, Job, Work};
use crate::schema::place::{EXPIRY, all_entries, expiring, time_in};
use crate::schema::table::Table;
use crate::settings::{Changes, Expiry, IndexChange};

/// Items that are added at once: each is guarded and put, and all must fit into a batch.
const ITEMS_AT_ONCE: usize = 512;
const _: () = assert!(2 * ITEMS_AT_ONCE + 4 <= limits::KV_BATCH_MAX_OPS);
const _: () = assert!(
    ITEMS_AT_ONCE * (ENTRY_MAX_BYTES + 3 * limits::KV_KEY_MAX_BYTES) <= limits::KV_BATCH_MAX_BYTES
);

/// Items that are removed at once.
const EXPIRED_AT_ONCE: usize = 100;
/// What went longer ago was never a time: five years, as AWS has it.
const EXPIRED_MAX_SECONDS: u64 = 5 * 365 * 24 * 3600;

/// A job, as it was found.
pub(super) struct Found {
    key: Key,
    revision: Revision,
    pub(super) table: TableId,
    /// Or of a stream.
    pub(super) index: u16,
}

impl Engine {
    /// Goes on with filling indexes that were added, with removing what is left of others, and with removing items whose time has come: a page
    /// of each. Gives how many records that were; for now there is nothing left to do when it is none.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn tend_indexes(&self) -> Result<usize, Failure> {
        let mut jobs = Cursor::live(&*self.inner.config.kv, KeyRange::prefix(&job::all()?));
        let (mut done, mut failed) = (0, None);
        while let Some(entry) = jobs.next().await? {
            // What stands in the way of one is no reason to leave the others.
            match self.inner.tend(entry).await {
                Ok(records) => done += records,
                Err(failure) => failed = failed.or(Some(failure)),
            }
        }
        // Nor are the others to wait for it.
        failed.filter(|_| done == 0).map_or(Ok(done), Err)
    }
}

/// The work that several slices have done. A failure counts only if none has got on.
pub(super) fn sum_of(done: Vec<Result<usize, Failure>>) -> Result<usize, Failure> {
    match done.iter().flatten().sum() {
        0 => done.into_iter().sum(),
        sum => Ok(sum),
    }
}

/// What a change of its indexes makes of a table, and what is to be done for it then.
pub(super) fn changed(
    table: &Table,
    changes: &Changes,
) -> Result<(Definition, Option<(u16, Work)>), UpdateTableError> {
    let mut definition = table.definition.clone();
    if changes.index.is_some() && definition.global.iter().any(|index| index.is_filling) {
        return Err(UpdateTableError::Busy);
    }
    let work = match &changes.index {
        None => expiry_work(table, changes)?,
        Some(IndexChange::Add { index, attributes }) => {
            let number = definition.next_index;
            definition = definition.with_index(index, attributes)?;
            Some((number, Work::Fill))
        }
        Some(IndexChange::Remove(name)) => {
            let at = definition.global.iter().position(|index| index.name == *name);
            let at = at.ok_or_else(|| UpdateTableError::NoIndex(name.clone()))?;
            Some((definition.global.remove(at).number, Work::Drop))
        }
    };
    Ok((definition, work))
}

/// What is to be done when items are to go at another time, or no longer.
fn expiry_work(table: &Table, changes: &Changes) -> Result<Option<(u16, Work)>, UpdateTableError> {
    let Some(change) = &changes.expiry else { return Ok(None) };
    let work = match (&table.settings.expiry, change.is_on) {
        (Expiry::At(current), _) if *current != change.attribute => {
            return Err(UpdateTableError::OtherExpiry(current.clone()));
        }
        (Expiry::Never, false) => return Err(UpdateTableError::StaysAnyway),
        (Expiry::At(_), true) => return Err(UpdateTableError::GoesAlready),
        (Expiry::Never, true) => Work::Fill,
        (Expiry::At(_), false) => Work::Drop,
    };
    Ok(Some((EXPIRY, work)))
}

impl Inner {
    /// Goes on with one job.
    async fn tend(&self, entry: Entry) -> Result<usize, Failure> {
        let Some((table, index)) = job::index_of(&entry.key) else { return Ok(0) };
        let job = Job::decode(&entry.value).ok_or(Failure::Damaged)?;
        let found = Found { key: entry.key, revision: entry.revision, table, index };
        match job.work {
            Work::Fill => self.fill(&found, &job).await,
            Work::Drop => self.drop_entries(&found).await,
            Work::Expire => self.expire(&found, &job).await,
            Work::Trim => self.trim(&found, &job).await,
        }
    }

    /// Removes a page of items whose time has come for certain. Gives how many.
    async fn expire(&self, found: &Found, job: &Job) -> Result<usize, Failure> {
        let known = self.table_of(found, job).await?;
        let is_wanted = |known: &Arc<CachedTable>| known.table.settings.expiry != Expiry::Never;
        let Some(known) = known.filter(is_wanted) else {
            return self.finish(found, Batch::default()).await;
        };
        // A standby gets the primary's removals.
        if known.table.require_writable().is_err() {
            return Ok(0);
        }
        let now = self.config.runtime.clock.certain().seconds();
        let slices = 0..if known.table.settings.is_spread { Slices::DATA } else { 1 };
        let due = |slice| {
            expiring(
                found.table,
                time_in(slice, now.saturating_sub(EXPIRED_MAX_SECONDS)),
                time_in(slice, now),
            )
        };
        sum_of(join_all(slices.filter_map(due).map(|due| self.expire_in(&known, due))).await)
    }

    async fn expire_in(&self, known: &CachedTable, due: KeyRange) -> Result<usize, Failure> {
        let mut due = Cursor::live(&*self.config.kv, due).page_entries(EXPIRED_AT_ONCE);
        let mut failed = None;
        // A page of which no item can be removed must not block later pages.
        while due.peek().await?.is_some() && !is_unreconciled(&*self.config.kv).await? {
            let page = due.next_some(EXPIRED_AT_ONCE).await?;
            let done = join_all(page.iter().map(|entry| self.expire_one(known, entry))).await;
            match done.iter().flatten().sum() {
                0 => failed = failed.or(done.into_iter().find_map(Result::err)),
                removed => return Ok(removed),
            }
        }
        failed.map_or(Ok(0), Err)
    }

    /// Removes the item that goes at the time of this entry; or the entry alone, when it is of another time. Gives how many: none when something
    /// changed meanwhile.
    async fn expire_one(&self, known: &CachedTable, entry: &Entry) -> Result<usize, Failure> {
        let (keys, _) = known.open_entry(&entry.key, &entry.value)?;
        let at = known.places().of(&keys, None).ok_or(Failure::Damaged)?;
        let stored = self.config.kv.get(&at).await?;
        let item = stored.as_ref().map(|stored| known.open(&at, &stored.value)).transpose()?;
        let mut batch = Batch::default();
        known.guard(&mut batch);
        let is_due = known.expiry(&at, item.as_ref()).is_some_and(|(key, _)| key == entry.key);
        if is_due {
            let revision = stored.map(|stored| stored.revision);
            let growth = known.change(&mut batch, &at, revision, item.as_ref(), None)?;
            known.grow(&mut batch, growth);
            known.tell(&mut batch, &at, item.as_ref(), None, true)?;
            known.forward(&mut batch, &at, item.as_ref(), None, Cause::Expiry)?;
        } else {
            batch.guard(Guard::Revision(entry.key.clone(), entry.revision));
            batch.write(Write::Delete(entry.key.clone()));
        }
        let is_done = self.commit(batch).await?;
        if is_done && is_due {
            self.forget_collection(known, &at).await;
        }
        Ok(usize::from(is_done))
    }

    /// The table that a job is of. `None` when it is gone, with all its indexes.
    pub(super) async fn table_of(
        &self,
        found: &Found,
        job: &Job,
    ) -> Result<Option<Arc<CachedTable>>, Failure> {
        match self.read_any_table(&job.table().ok_or(Failure::Damaged)?).await {
            Ok(known) => Ok(Some(known).filter(|known| known.table.id == found.table)),
            Err(Failure::NoTable) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Adds a page of items to an index. Gives how many.
    async fn fill(&self, found: &Found, job: &Job) -> Result<usize, Failure> {
        let Some(known) = self.table_of(found, job).await? else {
            return self.finish(found, Batch::default()).await;
        };
        let indexes = &known.table.definition.global;
        let index = indexes.iter().find(|index| index.is_filling && index.number == found.index);
        let is_expiry = found.index == EXPIRY && known.table.settings.is_expiry_filling;
        if index.is_none() && !is_expiry {
            return self.finish(found, Batch::default()).await;
        }
        let all = known.places().all();
        let rest = match job.after() {
            Some(after) => all.starting_at(Key::new(after)?.successor()),
            None => Some(all),
        };
        let page = match rest {
            Some(rest) => self.config.kv.scan(&rest, ITEMS_AT_ONCE, Direction::Forward).await?,
            None => kv::Page::default(),
        };
        let mut batch = Batch::default();
        known.guard(&mut batch);
        let Some(last) = page.entries.last() else {
            let (mut definition, mut settings) =
                (known.table.definition.clone(), known.table.settings.clone());
            for index in &mut definition.global {
                index.is_filling &= index.number != found.index;
            }
            settings.is_expiry_filling &= !is_expiry;
            let table = known.table.with(definition, settings);
            batch.put(known.key.clone(), table.encode()?);
            return match is_expiry {
                true => self.go_on(found, &job.then(Work::Expire), batch).await.map(usize::from),
                false => self.finish(found, batch).await,
            };
        };
        // The job is as old as the index. What was written since is in it.
        let since = job.since.unwrap_or(found.revision);
        for entry in page.entries.iter().filter(|entry| entry.revision <= since) {
            let item = match known.open(&entry.key, &entry.value) {
                // Nobody can read it, here or there.
                Err(Failure::Damaged) => continue,
                item => item?,
            };
            let made = match index {
                Some(index) => known.entry(index, &entry.key, Some(&item)),
                None => known.expiry(&entry.key, Some(&item)),
            };
            if let Some((key, plain)) = made {
                batch.guard(Guard::Revision(entry.key.clone(), entry.revision));
                batch.put(key.clone(), known.seal(&key, &plain)?);
            }
        }
        // When one of them changed meanwhile, the page comes again, without it.
        self.go_on(found, &job.behind(&last.key, since), batch).await?;
        Ok(page.entries.len())
    }

    /// Says what comes next of a job, with what else is in the batch.
    async fn go_on(&self, found: &Found, next: &Job, mut batch: Batch) -> Result<bool, Failure> {
        batch.guard(Guard::Revision(found.key.clone(), found.revision));
        batch.put(found.key.clone(), next.encode()?);
        self.commit(batch).await
    }

    /// Removes a page of an index's entries. Gives how many.
    async fn drop_entries(&self, found: &Found) -> Result<usize, Failure> {
        // Not when the times of items are wanted again meanwhile.
        let guard = Guard::Revision(found.key.clone(), found.revision);
        match self.remove_some(&all_entries(found.table, found.index), Some(guard)).await? {
            0 => self.finish(found, Batch::default()).await,
            removed => Ok(removed),
        }
    }

    /// Ends a job, with what else is in the batch.
    pub(super) async fn finish(&self, found: &Found, mut batch: Batch) -> Result<usize, Failure> {
        batch.guard(Guard::Revision(found.key.clone(), found.revision));
        batch.write(Write::Delete(found.key.clone()));
        self.commit(batch).await.map(usize::from)
    }
}
