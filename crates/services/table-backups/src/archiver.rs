//! The worker `table-logs` moves the logs of tables from the metadata to the drives, and removes what has expired.
//!
//! `/table-logs/TABLE-ID` names each table that has a log or leftovers of one. A log that cannot be moved grows only to a
//! limit. Then it is given up, and the restorable window begins again.

use std::collections::HashMap;
use std::time::Duration;

use kv::control::{self, FORMAT_VERSION, TABLE_LOG};
use kv::{Batch, KvError, Write};
use runtime::{Progress, Worker};
use serde::{Deserialize, Serialize};
use tables::engine::TableHandle;
use tables::recovery::TableLog;
use types::{Revision, TableId, UnixMillis};

use crate::error::{BackupError, INTERNAL_ERROR};
use crate::store::QuotaRule;
use crate::{TableBackups, segment};

const SEGMENT_BYTES: usize = 1 << 20;
/// A smaller segment is written when its first entry has waited this long.
const SEGMENT_AGE_MS: u64 = 15 * 60_000;
/// Segments outlast the window by this, for a restore that begins just now.
const GRACE_MS: u64 = 3_600_000;
const POLL: Duration = Duration::from_secs(2);
/// A table whose log is short gets its next look after this.
const REST: Duration = Duration::from_secs(10);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(600);

/// A table that has a log, or leftovers of one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedTable {
    v: u32,
    /// The table.
    pub table: TableHandle,
    /// Why its log cannot be moved to the drives.
    pub failure: Option<String>,
}

impl LoggedTable {
    /// Adds the record to the batch that turns a log on or off.
    ///
    /// # Errors
    /// None in practice: the record can always be encoded.
    pub fn mark(batch: &mut Batch, table: &TableHandle) -> Result<(), KvError> {
        let record = Self { v: FORMAT_VERSION, table: table.clone(), failure: None };
        batch.put(TABLE_LOG.key(&[&table.id])?, control::encode(&record)?);
        Ok(())
    }
}

/// The worker.
pub struct LogArchiver {
    backups: TableBackups,
    backlog_max_bytes: usize,
    /// On the monotonic clock: the next look at each table, and at the transfers.
    rests: HashMap<TableId, Duration>,
    expires_at: Duration,
}

impl TableBackups {
    /// The tables that have logs.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn logged_tables(&self) -> Result<Vec<LoggedTable>, KvError> {
        Ok(control::read_all(&*self.kv, TABLE_LOG)
            .await?
            .into_iter()
            .map(|(logged, _)| logged)
            .collect())
    }
}

impl LogArchiver {
    /// Gives up a log of which `backlog_max_bytes` cannot be moved.
    pub fn new(backups: TableBackups, backlog_max_bytes: usize) -> Self {
        Self { backups, backlog_max_bytes, rests: HashMap::new(), expires_at: Duration::ZERO }
    }

    async fn round(&mut self) -> Result<Progress, BackupError> {
        let (now, mut has_more) = (self.backups.runtime.clock.monotonic(), false);
        if now >= self.expires_at {
            self.backups.expire().await?;
            self.expires_at = now + EXPIRY_INTERVAL;
            self.backups.examine_backups().await?;
        }
        self.rests.retain(|_, until| *until > now);
        for (logged, read) in control::read_all::<LoggedTable>(&*self.backups.kv, TABLE_LOG).await?
        {
            if self.rests.contains_key(&logged.table.id) {
                continue;
            }
            let tended = Box::pin(self.tend(&logged.table, read)).await;
            let failure = tended.as_ref().err().map(ToString::to_string);
            if failure != logged.failure {
                let (key, mut batch) = (TABLE_LOG.key(&[&logged.table.id])?, Batch::default());
                control::put(
                    &mut batch,
                    key,
                    Some(read),
                    &LoggedTable { failure, ..logged.clone() },
                )?;
                self.backups.commit(batch).await?;
            }
            match tended {
                Ok(true) => has_more = true,
                Ok(false) | Err(_) => drop(self.rests.insert(logged.table.id, now + REST)),
            }
        }
        Ok(if has_more { Progress::More } else { Progress::Idle(POLL) })
    }

    /// Does one piece of work on a table, whose mark was `read`. Gives whether it found any.
    async fn tend(&self, table: &TableHandle, read: Revision) -> Result<bool, BackupError> {
        let (backups, tables) = (&self.backups, &self.backups.tables);
        // Entries below `floor` belong to no log. A log that begins meanwhile has only later ones.
        let (log, floor) = match tables.table_of(table).await {
            Ok((record, revision)) => (
                record.settings.log.clone(),
                record.settings.log.as_ref().map_or(revision, |log| log.from),
            ),
            Err(tables::Failure::NoTable) => (None, Revision(u64::MAX)),
            Err(failure) => return Err(failure.into()),
        };
        if tables.sweep_cuts(table).await?
            || tables.trim_log(table, floor).await?
            || self.drop_segments(table, log.as_ref(), floor).await?
        {
            return Ok(true);
        }
        if log.is_none() {
            if let Some(store) = backups.find_store(table.owner).await? {
                store.release().await?;
            }
            let (key, mut batch) = (TABLE_LOG.key(&[&table.id])?, Batch::default());
            batch.unchanged(key.clone(), Some(read)).write(Write::Delete(key));
            return Ok(backups.commit(batch).await?);
        }
        let moved = self.archive(table, floor).await;
        if moved.is_err() && tables.break_long_log(table, self.backlog_max_bytes).await? {
            tracing::error!(table = %table.name, tenant = %table.owner, "a table's log cannot be stored, so its restorable window begins again");
        }
        moved
    }

    /// A segment keeps its dates for good. Early ones would expire it, and late ones would end every later cut before it.
    fn trusted_time(&self) -> Result<UnixMillis, BackupError> {
        let clock = &self.backups.runtime.clock;
        let timestamp = clock.timestamp();
        if timestamp > clock.now() {
            let cause = "the log waits, because this machine's clock is behind the time that it knew. \
                         Set the clock, or run `undercroft clock confirm`";
            return Err(BackupError::Failed(INTERNAL_ERROR, cause.to_owned()));
        }
        Ok(timestamp)
    }

    async fn archive(&self, table: &TableHandle, from: Revision) -> Result<bool, BackupError> {
        let tables = &self.backups.tables;
        let now = self.trusted_time()?;
        let settled = self.backups.kv.settled(kv::Slices::ALL_DATA).await?;
        let (mut entries, has_more) = tables.read_log(table, from..=settled, SEGMENT_BYTES).await?;
        // A writer's clock that runs ahead would otherwise end every later cut at its entry.
        let is_due = entries.iter().any(|entry| entry.at.0.abs_diff(now.0) >= SEGMENT_AGE_MS);
        let now = self.trusted_time()?;
        entries.iter_mut().for_each(|entry| entry.at = entry.at.min(now));
        let Some(last) = entries.last().filter(|_| has_more || is_due) else { return Ok(false) };
        // What an interrupted trim has left of a segment must not become a second, partial one.
        let (store, first) = (
            self.backups.store(table.owner).await?,
            segment::log_position(table, entries[0].revision),
        );
        let stored = store.list(&segment::log_folder(table), Some(first), 1).await?;
        let end = match stored.first().and_then(|name| segment::log_end(name)) {
            Some((end, _)) => end,
            None => {
                let (name, file) = segment::encode_log(table, &entries).expect("there are entries");
                store.create(&name, file, QuotaRule::Waived).await?;
                last.revision
            }
        };
        while tables.trim_log(table, Revision(end.0 + 1)).await? {}
        Ok(true)
    }

    /// Removes the first segments, as far as neither the window nor a cut needs them.
    async fn drop_segments(
        &self,
        table: &TableHandle,
        log: Option<&TableLog>,
        floor: Revision,
    ) -> Result<bool, BackupError> {
        let Some(store) = self.backups.find_store(table.owner).await? else { return Ok(false) };
        let window = log.filter(|log| log.cuts.is_empty()).and_then(|log| log.window);
        let needed = window.map_or(0, |window| {
            window.earliest(self.backups.runtime.clock.certain()).0.saturating_sub(GRACE_MS)
        });
        let is_old = |name: &String| {
            segment::log_end(name)
                .is_some_and(|(last, latest)| last < floor || latest < UnixMillis(needed))
        };
        let old = Vec::from_iter(
            store.list(&segment::log_folder(table), None, 64).await?.into_iter().take_while(is_old),
        );
        store.delete(&old).await.map(|()| !old.is_empty())
    }
}

#[async_trait::async_trait]
impl Worker for LogArchiver {
    fn name(&self) -> &'static str {
        "table-logs"
    }

    fn about(&self) -> &'static str {
        "Moves the recovery logs of tables to the drives, and removes expired logs and backups."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.round().await.map_err(|error| error.to_string())
    }

    fn round_asked(&mut self) {
        (self.rests, self.expires_at) = Default::default();
    }
}
