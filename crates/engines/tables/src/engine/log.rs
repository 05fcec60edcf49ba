//! Turns a table's log for recovery on and off, reads it and trims it. [`crate::recovery`] explains it; a service moves it
//! to the drives.

use std::ops::RangeInclusive;
use std::sync::Arc;

use futures::future::try_join_all;
use kv::{Batch, Cursor, Key, KeyRange, Slices, Step, Write};
use serde::{Deserialize, Serialize};
use tenancy::action::{
    Action, CreateBackup, DeleteTable, ExportTableToPointInTime, UpdateContinuousBackups,
};
use tenancy::{Authorized, TableRef};
use types::{AccountId, Revision, TableId, TableName, UnixMillis};

use super::cached_table::CachedTable;
use super::{Description, Engine, Inner};
use crate::codec;
use crate::error::Failure;
use crate::recovery::{RecoveryWindow, TableLog, TablePhase};
use crate::schema::change::{self, Change, ChangeKind, Position};
use crate::schema::place::{FIRST_LOG, LOG, changes, changes_from, number_of, place_of_change};
use crate::schema::table::Table;
use crate::settings::Settings;
use crate::value::Item;

/// A table on which a permitted operation has begun work that outlives its request. Only the engine makes one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TableHandle {
    /// Its tenant.
    pub owner: AccountId,
    /// Its name.
    pub name: TableName,
    /// Its id.
    pub id: TableId,
}

impl TableHandle {
    pub(crate) fn place(&self) -> TableRef {
        TableRef { owner: self.owner, name: self.name.clone(), id: Some(self.id) }
    }
}

/// An action that may copy a table as it was at a cut.
pub trait ReadsCuts: Action<Resource = TableRef> {
    /// The table's phase meanwhile.
    const PHASE: Option<TablePhase> = None;
}

impl ReadsCuts for CreateBackup {}
impl ReadsCuts for ExportTableToPointInTime {}
impl ReadsCuts for DeleteTable {
    const PHASE: Option<TablePhase> = Some(TablePhase::Deleting);
}

/// Gives the service's part of the batch that makes it a user of a table's log, or refuses.
pub type LogUser<'a, E> = &'a (dyn Fn(&TableHandle, &Description) -> Result<Batch, E> + Sync);

/// An item before a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// The commit of the write.
    pub revision: Revision,
    /// By the writer's clock.
    pub at: UnixMillis,
    /// Whether the item existed.
    pub existed: bool,
    /// The item, or else its key, in the form of [`codec`].
    pub item: Vec<u8>,
}

impl CachedTable {
    /// Logs the item as it was, if the table has a log and the item changes.
    pub(super) fn log(
        &self,
        batch: &mut Batch,
        place: &Key,
        old: Option<&Item>,
        new: Option<&Item>,
    ) -> Result<(), Failure> {
        let Some(item) = old.or(new).filter(|_| self.table.settings.log.is_some() && old != new)
        else {
            return Ok(());
        };
        let (kind, keys) = match old {
            None => (ChangeKind::Insert, self.table.definition.keys.of(item)),
            Some(_) => (ChangeKind::Modify, Item::new()),
        };
        // A cut at a time is one revision for the logs of all slices. Other cuts lie at a commit that locks all slices.
        let has_window = self.table.settings.log.as_ref().is_some_and(|log| log.window.is_some());
        batch.is_ordered |= has_window && self.table.settings.is_spread;
        let at = self.runtime.clock.timestamp();
        self.append(
            batch,
            if self.table.settings.is_spread {
                FIRST_LOG + Slices::slice_of(place) as u16
            } else {
                LOG
            },
            &Change { kind, by_service: false, at, keys, new: None, old: old.cloned() },
        )
    }

    pub(super) fn handle(&self) -> TableHandle {
        TableHandle { owner: self.place.owner, name: self.place.name.clone(), id: self.table.id }
    }

    /// Adds a change of the log and the phase to `batch`.
    pub(super) fn rewrite(
        &self,
        mut batch: Batch,
        change: impl FnOnce(&mut TableLog, &mut Settings),
    ) -> Result<Batch, Failure> {
        let mut settings = self.table.settings.clone();
        // No write has been logged since the record that has no log.
        let mut log = settings.log.take().unwrap_or(TableLog {
            from: self.revision,
            window: None,
            cuts: Vec::new(),
        });
        change(&mut log, &mut settings);
        settings.log = Some(log).filter(|log| log.window.is_some() || !log.cuts.is_empty());
        self.replace(&mut batch, &self.table.with(self.table.definition.clone(), settings))?;
        Ok(batch)
    }

    /// The log of each slice, from this revision on.
    fn logs_from(&self, from: Revision) -> Vec<KeyRange> {
        let logs = if self.table.settings.is_spread { FIRST_LOG } else { LOG }..=LOG;
        logs.filter_map(|log| {
            changes_from(self.table.id, log, Position { revision: from, number: 0 })
        })
        .collect()
    }
}

impl Engine {
    /// Turns point-in-time recovery on for so many days, or off. Gives its window.
    ///
    /// # Errors
    /// [`Failure`], or those of `user`.
    pub async fn set_recovery<E: From<Failure> + From<kv::Contended>>(
        &self,
        proof: Authorized<UpdateContinuousBackups>,
        days: Option<u8>,
        user: LogUser<'_, E>,
    ) -> Result<Option<RecoveryWindow>, E> {
        let change = |log: &mut TableLog, _: &mut Settings| {
            log.set_days(days, self.inner.config.runtime.clock.now());
        };
        let user = |table: &TableHandle, described: &Description| {
            let mut batch = user(table, described)?;
            if days.is_none() {
                batch.frees_room();
            }
            Ok::<_, E>(batch)
        };
        let (handle, _) = self.join_log(proof.resource(), &user, &change).await?;
        Ok(self.table_of(&handle).await?.0.settings.log.as_ref().and_then(|log| log.window))
    }

    /// Keeps the log on for the cut `id`, until [`Self::end_cut`]. Gives the table as it was.
    ///
    /// # Errors
    /// [`Failure`], or those of `user`.
    pub async fn begin_cut<A: ReadsCuts, E: From<Failure> + From<kv::Contended>>(
        &self,
        proof: Authorized<A>,
        id: u64,
        user: LogUser<'_, E>,
    ) -> Result<Description, E> {
        let change = |log: &mut TableLog, settings: &mut Settings| {
            log.cuts.push(id);
            settings.phase = A::PHASE;
        };
        Ok(self.join_log(proof.resource(), user, &change).await?.1)
    }

    async fn join_log<E: From<Failure> + From<kv::Contended>>(
        &self,
        place: &TableRef,
        user: LogUser<'_, E>,
        change: &(dyn Fn(&mut TableLog, &mut Settings) + Sync),
    ) -> Result<(TableHandle, Description), E> {
        kv::transact(&self.inner.config.runtime, || async {
            let known = self.inner.read_table(place).await?;
            known.table.require_writable()?;
            let (handle, described) = (known.handle(), self.inner.describe(&known).await?);
            let batch = known.rewrite(user(&handle, &described)?, change)?;
            Ok(self.inner.commit(batch).await?.then_some((handle, described)))
        })
        .await
    }

    /// Ends a cut in `batch`, whose guards may fail: then it gives `false`. A table that waits for this cut to be
    /// complete is deleted, or else serves again.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn end_cut(
        &self,
        table: &TableHandle,
        id: u64,
        is_complete: bool,
        batch: Batch,
    ) -> Result<bool, Failure> {
        let Some(known) = self.inner.find(table).await? else {
            return self.inner.commit(batch).await;
        };
        // A cut that a gap has ended may report late. It must not decide a deletion that began meanwhile.
        let settings = &known.table.settings;
        let is_last = settings.log.iter().flat_map(|log| &log.cuts).all(|cut| *cut == id);
        let ends_deletion = is_last && settings.phase == Some(TablePhase::Deleting);
        if ends_deletion {
            // Behind a fence neither outcome is logged, so the standby would go on with a table that is being deleted.
            known.table.require_writable()?;
        }
        let batch = if ends_deletion && is_complete {
            known.removal(batch)?
        } else {
            known.rewrite(batch, |log, settings| {
                log.cuts.retain(|cut| *cut != id);
                if is_last {
                    settings.phase = None;
                }
            })?
        };
        self.inner.commit(batch).await
    }

    /// A table's record and its revision, in any phase.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn table_of(&self, table: &TableHandle) -> Result<(Arc<Table>, Revision), Failure> {
        self.inner
            .read_any_table(&table.place())
            .await
            .map(|known| (known.table.clone(), known.revision))
    }

    /// The entries of whole commits with these revisions, until they have about `max_bytes`; and whether more follow. The
    /// last revision must be settled, or a slice could still add an earlier entry.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn read_log(
        &self,
        table: &TableHandle,
        revisions: RangeInclusive<Revision>,
        max_bytes: usize,
    ) -> Result<(Vec<LogEntry>, bool), Failure> {
        let known = &self.inner.read_any_table(&table.place()).await?;
        let (logs, last) = (&known.logs_from(*revisions.start()), *revisions.end());
        // In one snapshot, so that a trim takes no entries from the middle.
        kv::read_snapshot(&*self.inner.config.kv, |reader| async move {
            let mut logs =
                Vec::from_iter(logs.iter().map(|log| Cursor::new(&*reader, log.clone())));
            let (mut entries, mut bytes) = (Vec::<LogEntry>::new(), 0);
            while let Some(record) = earliest(&mut logs).await? {
                let (Position { revision, .. }, part) =
                    place_of_change(&record.key).ok_or(Failure::Damaged)?;
                if revision > last {
                    break;
                }
                if bytes >= max_bytes
                    && entries.last().is_some_and(|last| last.revision != revision)
                {
                    return Ok((entries, true));
                }
                let plain = known.open_change(&record.key, &record.value)?;
                bytes += plain.len() + size_of::<LogEntry>();
                if part > 0 {
                    entries.last_mut().ok_or(Failure::Damaged)?.item = plain;
                    continue;
                }
                let (Change { kind, at, keys, old, .. }, _) =
                    change::decode(&plain).ok_or(Failure::Damaged)?;
                let item = codec::encode(&old.unwrap_or(keys));
                entries.push(LogEntry { revision, at, existed: kind != ChangeKind::Insert, item });
            }
            Ok((entries, false))
        })
        .await
    }

    /// Removes some of the log's entries before `before`. Gives whether it found any.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn trim_log(&self, table: &TableHandle, before: Revision) -> Result<bool, Failure> {
        // The table may be gone, so its records tell which logs it has.
        let all = KeyRange::new(changes(table.id, FIRST_LOG), changes(table.id, LOG).prefix_end())
            .ok_or(Failure::Damaged)?;
        let first = self.inner.config.kv.scan(&all, 1, kv::Direction::Forward).await?.entries.pop();
        let Some(first) = first.and_then(|entry| number_of(entry.key.as_bytes())) else {
            return Ok(false);
        };
        let trimmed =
            try_join_all((first..=LOG).map(|log| self.trim_one_log(table, log, before))).await?;
        Ok(trimmed.contains(&true))
    }

    async fn trim_one_log(
        &self,
        table: &TableHandle,
        log: u16,
        before: Revision,
    ) -> Result<bool, Failure> {
        let (all, kv) = (KeyRange::prefix(&changes(table.id, log)), &self.inner.config.kv);
        let end = changes_from(table.id, log, Position { revision: before, number: 0 })
            .map(|rest| rest.start().clone());
        let Some(old) = end.and_then(|end| all.ending_before(end)) else { return Ok(false) };
        let page =
            kv.scan(&old, types::limits::KV_DELETE_RANGE_MAX_KEYS, kv::Direction::Forward).await?;
        // A reader must find all entries of a commit or none, so a page ends with a commit if it has several.
        let revision = |entry: &kv::Entry| place_of_change(&entry.key).map(|(at, _)| at.revision);
        let open = page.entries.last().and_then(revision).filter(|_| page.more);
        let whole =
            page.entries.iter().rfind(|entry| revision(entry) != open).or(page.entries.last());
        let range = page
            .entries
            .first()
            .zip(whole)
            .and_then(|(first, last)| KeyRange::new(first.key.clone(), last.key.successor()));
        let Some(range) = range else { return Ok(false) };
        let mut batch = Batch::default();
        batch.use_reserve();
        batch.write(Write::DeleteRange(range));
        self.inner.commit(batch).await
    }

    /// If the log has over `max_bytes`, gives it up: the window begins again, and the cuts fail. Gives whether it did.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn break_long_log(
        &self,
        table: &TableHandle,
        max_bytes: usize,
    ) -> Result<bool, Failure> {
        let known = self.inner.read_any_table(&table.place()).await?;
        let Some(log) = &known.table.settings.log else { return Ok(false) };
        let (reader, mut bytes) = (self.inner.config.kv.snapshot().await?, 0);
        let mut count = |key: &[u8], value: &[u8], _| {
            bytes += key.len() + value.len();
            if bytes > max_bytes { Step::Stop } else { Step::Next }
        };
        for range in known.logs_from(log.from) {
            reader.visit(&range, &mut count).await?;
        }
        if bytes <= max_bytes {
            return Ok(false);
        }
        let newest = self.inner.config.kv.revision().await?;
        let now = self.inner.config.runtime.clock.now();
        let batch = known.rewrite(Batch::default(), |log, _| {
            (log.from, log.cuts) = (Revision(newest.0 + 1), Vec::new());
            log.window = log.window.map(|window| RecoveryWindow {
                since_ms: now,
                gap_at_ms: Some(now),
                ..window
            });
        })?;
        self.inner.commit(batch).await
    }
}

/// Takes the earliest record of several logs.
async fn earliest(logs: &mut [Cursor<'_>]) -> Result<Option<kv::Entry>, Failure> {
    let mut first = None;
    for (at, log) in logs.iter_mut().enumerate() {
        let next = log.peek().await?.map(|record| (place_of_change(&record.key), at));
        first = first.into_iter().chain(next).min();
    }
    let Some((_, at)) = first else { return Ok(None) };
    Ok(logs[at].next().await?)
}

impl Inner {
    /// `None` once the table is deleted.
    pub(super) async fn find(
        &self,
        table: &TableHandle,
    ) -> Result<Option<Arc<CachedTable>>, Failure> {
        match self.read_any_table(&table.place()).await {
            Err(Failure::NoTable) => Ok(None),
            found => found.map(Some),
        }
    }
}
