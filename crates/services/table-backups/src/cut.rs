//! Copies a cut of a table into files, one page a step.
//!
//! A time becomes a revision: that of the first commit whose writer's clock was later. Everything from that commit on is
//! undone. So a cut is a state that the table has had, and splits no transaction, whatever the clocks said.

use serde::{Deserialize, Serialize};
use tables::engine::{LogEntry, TableHandle};
use types::{Revision, UnixMillis, hex};

use crate::error::BackupError;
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

impl TableBackups {
    /// Reads some of the log, or copies a page. Gives whether the copy is complete.
    pub(crate) async fn copy_step(
        &self,
        transfer: &mut Transfer,
        cut: &mut CutReader,
    ) -> Result<bool, BackupError> {
        let table = &transfer.table;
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

    /// Notes the next part of the log. Gives whether more follows.
    async fn follow_log(
        &self,
        table: &TableHandle,
        cut: &mut CutReader,
    ) -> Result<bool, BackupError> {
        let from = cut.next.unwrap_or_default();
        // A segment is stored before its entries are trimmed. So if the live log lacks some, the next read finds them.
        let (mut entries, mut has_more) =
            self.tables.read_log(table, from..=self.kv.revision().await?, LOG_PAGE_BYTES).await?;
        if let Some(store) = self.find_store(table.owner).await? {
            let most = if cut.time.is_some() { NAMES_PER_SEARCH } else { 1 };
            let names = store
                .list(&segment::log_folder(table), Some(segment::log_position(table, from)), most)
                .await?;
            let ends = names.iter().filter_map(|name| segment::log_end(name));
            if let Some((last, _)) = ends.take_while(|(_, latest)| Some(*latest) <= cut.time).last()
            {
                cut.next = Some(Revision(last.0 + 1));
                return Ok(true);
            }
            if let Some(name) = names.first() {
                (entries, has_more) = (segment::decode_log(&store.read(name).await?)?, true);
                entries.retain(|entry| entry.revision >= from);
            }
        }
        let later = match cut.time {
            Some(time) => after_time(&entries, time),
            None => &entries,
        };
        self.tables
            .note_formers(
                table,
                cut.id,
                cut.after.as_deref().and_then(hex::decode).as_deref(),
                later,
            )
            .await?;
        cut.time.take_if(|_| !later.is_empty() || !has_more);
        cut.next = entries.last().map(|last| Revision(last.revision.0 + 1)).or(cut.next);
        Ok(has_more)
    }
}

/// The entries from the first commit on that has one later than `time`.
fn after_time(entries: &[LogEntry], time: UnixMillis) -> &[LogEntry] {
    match entries.iter().find(|entry| entry.at > time) {
        Some(late) => &entries[entries.partition_point(|entry| entry.revision < late.revision)..],
        None => &[],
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
        let undone = |time| after_time(&log, UnixMillis(time)).len();
        assert_eq!([9, 10, 20, 21, 30].map(undone), [5, 4, 4, 1, 0]);
    }
}
