//! Copies a cut of a table into files, one page a step.
//!
//! A cut is one revision: the copy keeps the commits below it, and undoes the others. It is a prefix of the table's
//! acknowledged history on every engine, for these reasons:
//!
//! 1. **Transactions are whole.** All entries of a commit have its revision, and no other commit has that one.
//! 2. **Revisions follow acknowledgements.** A write that begins after the acknowledgement of another has a higher
//!    revision, through any machine. Most stores order all commits. In a sliced one, the writes of a table with
//!    point-in-time recovery [ask for that](kv::Batch::is_ordered). A reader could not supply this order: two slices
//!    share nothing but their writers' clocks.
//! 3. **Clocks only choose the prefix.** A time becomes the revision of the first commit with a later stamp. Its writer
//!    stamped it before it committed, so by 2 the cut keeps all that was acknowledged at the time, and it keeps nothing
//!    that began later. A wrong clock moves the cut by at most its error.
//! 4. **The choice is made once.** A second search could end elsewhere, because a slow commit adds an old stamp and the
//!    archiver lowers future ones. So the transfer stores the revision before any note or page depends on it.
//! 5. **A cut without a time**, such as a backup, is the commit that began it. That commit changes the table's record,
//!    which locks all slices, so each write lies wholly before or after it.
//!
//! Version 0.3 did not ask for order. A cut in what it logged in a sliced store has whole transactions and all that they
//! read, but it may lack the last writes of some slices.

use serde::{Deserialize, Serialize};
use tables::engine::{LogEntry, TableHandle};
use types::{Revision, UnixMillis, hex};

use crate::error::{BackupError, LOST_HISTORY};
use crate::transfer::Transfer;
use crate::{TableBackups, segment};

const LOG_PAGE_BYTES: usize = 4 << 20;
const NAMES_PER_SEARCH: usize = 1000;

/// The progress of a copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CutReader {
    /// Its id in the table's record.
    pub(crate) id: u64,
    /// The next revision of the log to read. `None` stands for the commit that began the transfer.
    pub(crate) next: Option<Revision>,
    /// The time of the cut, until its revision is found.
    pub(crate) time: Option<UnixMillis>,
    /// The position in the table up to which the files are written, in hexadecimal.
    pub(crate) after: Option<String>,
}

/// Whole commits of a log, in the order of their revisions.
struct LogPart {
    entries: Vec<LogEntry>,
    has_more: bool,
}

impl LogPart {
    /// The first commit that is later than `time`.
    fn first_after(&self, time: UnixMillis) -> Option<Revision> {
        self.entries.iter().find(|entry| entry.at > time).map(|entry| entry.revision)
    }
}

impl CutReader {
    fn advance_past(&mut self, part: &LogPart) {
        self.next = part.entries.last().map(|last| Revision(last.revision.0 + 1)).or(self.next);
    }

    /// Advances to the first commit that is later than `time`. That commit, or the end of the log, fixes the cut.
    fn search(&mut self, part: &LogPart, time: UnixMillis) {
        let first_late = part.first_after(time);
        match first_late {
            Some(revision) => self.next = Some(revision),
            None => self.advance_past(part),
        }
        if first_late.is_some() || !part.has_more {
            self.time = None;
        }
    }
}

impl TableBackups {
    /// Reads some of the log, or copies a page. Gives whether the copy is complete.
    pub(crate) async fn copy_step(
        &self,
        transfer: &mut Transfer,
        cut: &mut CutReader,
    ) -> Result<bool, BackupError> {
        let table = &transfer.table;
        if let Some(time) = cut.time {
            self.search_log(table, cut, time).await?;
            return Ok(false);
        }
        if self.follow_log(table, cut).await? {
            return Ok(false);
        }
        let page = self
            .tables
            .begin_cut_page(table, cut.id, cut.after.as_deref().and_then(hex::decode))
            .await?;
        while self.follow_log(table, cut).await? {}
        let (items, next) = self.tables.end_cut_page(table, page).await?;
        let (store, name) =
            (self.store(table.owner).await?, segment::page_name(&transfer.id, transfer.files));
        let mut file = bytes::Bytes::from(segment::encode(
            [next.unwrap_or_default()].into_iter().chain(items),
        ));
        if !store.create(&name, file.to_vec(), transfer.quota_rule()).await? {
            // An earlier attempt wrote this page, which may end elsewhere.
            file = store.read(&name).await?;
        }
        let pieces = segment::decode(&file)?;
        cut.after = Some(hex::encode(pieces[0]));
        transfer.files += 1;
        transfer.items += pieces.len() as u64 - 1;
        transfer.bytes += pieces[1..].iter().map(|item| item.len() as u64).sum::<u64>();
        Ok(pieces[0].is_empty())
    }

    /// Searches the next part of the log for `time`. Writes nothing.
    async fn search_log(
        &self,
        table: &TableHandle,
        cut: &mut CutReader,
        time: UnixMillis,
    ) -> Result<(), BackupError> {
        let from = cut.next.unwrap_or_default();
        if let Some(store) = self.find_store(table.owner).await? {
            let position = segment::log_position(table, from);
            let names =
                store.list(&segment::log_folder(table), Some(position), NAMES_PER_SEARCH).await?;
            let ends = names.iter().filter_map(|name| segment::log_end(name));
            if let Some((last, _)) = ends.take_while(|(_, latest)| *latest <= time).last() {
                cut.next = Some(Revision(last.0 + 1));
                return Ok(());
            }
        }
        let part = self.read_log_part(table, from).await?;
        cut.search(&part, time);
        if cut.time.is_none() {
            self.refuse_unproven(time, part.first_after(time)).await?;
        }
        Ok(())
    }

    /// Fails if a restore of the metadata without a date may have undone writes before `time`. The proof that it has
    /// not is a later write, `first_late`, that it has kept.
    async fn refuse_unproven(
        &self,
        time: UnixMillis,
        first_late: Option<Revision>,
    ) -> Result<(), BackupError> {
        for span in feed::read_lost_spans(&*self.kv).await? {
            let is_proven = first_late.is_some_and(|revision| revision <= span.kept);
            if span.from_ms.is_none() && time < span.until_ms && !is_proven {
                let cause = format!(
                    "the cluster's metadata was set back on {}, which may have undone writes before the requested \
                     time. Any time from then until the table's next write gives its last state that was kept",
                    span.until_ms.to_rfc3339_millis().unwrap_or_default()
                );
                return Err(BackupError::Failed(LOST_HISTORY, cause));
            }
        }
        Ok(())
    }

    /// Notes the next part of the log. Gives whether more follows.
    async fn follow_log(
        &self,
        table: &TableHandle,
        cut: &mut CutReader,
    ) -> Result<bool, BackupError> {
        let part = self.read_log_part(table, cut.next.unwrap_or_default()).await?;
        let after = cut.after.as_deref().and_then(hex::decode);
        self.tables.note_formers(table, cut.id, after.as_deref(), &part.entries).await?;
        cut.advance_past(&part);
        Ok(part.has_more)
    }

    async fn read_log_part(
        &self,
        table: &TableHandle,
        from: Revision,
    ) -> Result<LogPart, BackupError> {
        // A segment is stored before its entries are trimmed. So if the live log lacks some, the next read finds them.
        let newest = self.kv.revision().await?;
        let (entries, has_more) =
            self.tables.read_log(table, from..=newest, LOG_PAGE_BYTES).await?;
        if let Some(store) = self.find_store(table.owner).await? {
            let position = segment::log_position(table, from);
            let names = store.list(&segment::log_folder(table), Some(position), 1).await?;
            if let Some(name) = names.first() {
                let mut entries = segment::decode_log(&store.read(name).await?)?;
                entries.retain(|entry| entry.revision >= from);
                return Ok(LogPart { entries, has_more: true });
            }
        }
        Ok(LogPart { entries, has_more })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_within_a_commit_or_behind_a_slow_clock_still_cuts_between_commits() {
        let entry = |(revision, at)| LogEntry {
            revision: Revision(revision),
            at: UnixMillis(at),
            existed: true,
            item: Vec::new(),
        };
        let log = [(1, 10), (2, 20), (2, 21), (3, 5), (4, 30)].map(entry);
        for split in [0, 1, 3, 4, 5] {
            let parts = [
                LogPart { entries: log[..split].to_vec(), has_more: true },
                LogPart { entries: log[split..].to_vec(), has_more: false },
            ];
            for (time_ms, first_undone) in [(9, 1), (10, 2), (20, 2), (21, 4), (30, 5)] {
                let mut cut =
                    CutReader { id: 1, next: None, time: Some(UnixMillis(time_ms)), after: None };
                for part in &parts {
                    if let Some(time) = cut.time {
                        cut.search(part, time);
                    }
                }
                assert_eq!(cut.time, None);
                assert_eq!(
                    cut.next,
                    Some(Revision(first_undone)),
                    "at {time_ms}, split at {split}"
                );
            }
        }
    }
}
