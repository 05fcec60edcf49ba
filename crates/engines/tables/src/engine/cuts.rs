//! Reads a table as it was at a cut, while it is written.
//!
//! The reader notes the first former state of each item that has changed since the cut, from the log. A page is the live
//! items, corrected by these notes. It is exact if the notes cover the log up to the moment at which the items were read.

use std::collections::BTreeMap;
use std::sync::Arc;

use kv::{Batch, Direction, Entry, Guard, Key, KeyRange};

use super::Engine;
use super::cached_table::CachedTable;
use super::log::{LogEntry, TableHandle};
use crate::codec;
use crate::error::Failure;
use crate::schema::Kind;
use crate::schema::place::{all_of, former, item_at, position_of};

const ITEMS_PER_PAGE: usize = 4096;
const NOTES_PER_BATCH: usize = 1024;
const NOTES_PER_READ: usize = 64;
const NOTES_MAX_BYTES: usize = 2 << 20;

/// Live items that await their correction.
pub struct CutPage {
    known: Arc<CachedTable>,
    cut: u64,
    after: Option<Vec<u8>>,
    live: Vec<Entry>,
    has_more: bool,
}

impl CutPage {
    fn range(&self, key: impl Fn(&[u8]) -> Key) -> Option<KeyRange> {
        let all = KeyRange::prefix(&key(&[]));
        self.after
            .as_ref()
            .map_or(Some(all.clone()), |after| all.starting_at(key(after).successor()))
    }
}

impl Engine {
    /// `None` if a gap in the log has ended the cut.
    async fn table_with_cut(
        &self,
        table: &TableHandle,
        cut: u64,
    ) -> Result<Option<Arc<CachedTable>>, Failure> {
        let known = self.inner.find(table).await?;
        Ok(known.filter(|known| {
            known.table.settings.log.as_ref().is_some_and(|log| log.cuts.contains(&cut))
        }))
    }

    /// Notes the items of `entries` that lie behind the position `after` and have no note yet. The caller gives the
    /// entries since the cut in their order, and may repeat them.
    ///
    /// # Errors
    /// [`Failure::NoTable`] once the cut has ended, or another [`Failure`].
    #[runtime::boxed]
    pub async fn note_formers(
        &self,
        table: &TableHandle,
        cut: u64,
        after: Option<&[u8]>,
        entries: &[LogEntry],
    ) -> Result<(), Failure> {
        let mut rest = entries;
        while !rest.is_empty() {
            let mut bytes = 0;
            let fits = |entry: &&LogEntry| {
                bytes += entry.item.len();
                bytes <= NOTES_MAX_BYTES
            };
            let (some, later) =
                rest.split_at(rest.iter().take(NOTES_PER_BATCH).take_while(fits).count().max(1));
            kv::transact(&self.inner.config.runtime, || self.try_note(table, cut, after, some))
                .await?;
            rest = later;
        }
        Ok(())
    }

    async fn try_note(
        &self,
        table: &TableHandle,
        cut: u64,
        after: Option<&[u8]>,
        entries: &[LogEntry],
    ) -> Result<Option<()>, Failure> {
        let (known, mut notes) =
            (self.table_with_cut(table, cut).await?.ok_or(Failure::NoTable)?, BTreeMap::new());
        for entry in entries {
            let at =
                known.places().of(&codec::decode(&entry.item)?, None).ok_or(Failure::Damaged)?;
            if after < Some(position_of(&at)) {
                // An empty note says that the item did not exist.
                notes.entry(former(table.id, cut, position_of(&at))).or_insert(if entry.existed {
                    &entry.item[..]
                } else {
                    &[]
                });
            }
        }
        let (keys, mut batch) = (Vec::from_iter(notes.keys().cloned()), Batch::default());
        for keys in keys.chunks(NOTES_PER_READ) {
            for (key, _) in keys
                .iter()
                .zip(self.inner.config.kv.multi_get(keys).await?)
                .filter(|(_, found)| found.is_none())
            {
                batch
                    .guard(Guard::Absent(key.clone()))
                    .put(key.clone(), known.seal(key, notes[key])?);
            }
        }
        known.guard(&mut batch);
        Ok((batch.writes.is_empty() || self.inner.commit(batch).await?).then_some(()))
    }

    /// Reads the live items behind the position `after`.
    ///
    /// # Errors
    /// As [`Self::note_formers`].
    #[runtime::boxed]
    pub async fn begin_cut_page(
        &self,
        table: &TableHandle,
        cut: u64,
        after: Option<Vec<u8>>,
    ) -> Result<CutPage, Failure> {
        let known = self.table_with_cut(table, cut).await?.ok_or(Failure::NoTable)?;
        let mut page = CutPage { known, cut, after, live: Vec::new(), has_more: false };
        if let Some(range) = page.range(|position| item_at(table.id, position)) {
            let found =
                self.inner.config.kv.scan(&range, ITEMS_PER_PAGE, Direction::Forward).await?;
            (page.live, page.has_more) = (found.entries, found.more);
        }
        Ok(page)
    }

    /// Gives the items of the page as they were at the cut, in the form of [`codec`], and the position of the next page.
    /// Since the page began, the caller has noted the log up to its end.
    ///
    /// # Errors
    /// As [`Self::note_formers`].
    #[runtime::boxed]
    pub async fn end_cut_page(
        &self,
        table: &TableHandle,
        page: CutPage,
    ) -> Result<(Vec<Vec<u8>>, Option<Vec<u8>>), Failure> {
        let mut end =
            page.live.last().filter(|_| page.has_more).map(|last| position_of(&last.key).to_vec());
        let note = |position: &[u8]| former(table.id, page.cut, position);
        let mut range = page.range(note);
        if let Some(end) = &end {
            range = range.and_then(|range| range.ending_before(note(end).successor()));
        }
        let mut items = BTreeMap::new();
        let tenant = &page.known.tenant;
        for entry in &page.live {
            items.insert(
                position_of(&entry.key).to_vec(),
                tenant.open(entry.key.as_bytes(), &entry.value)?,
            );
        }
        if let Some(range) = range {
            let notes =
                self.inner.config.kv.scan(&range, ITEMS_PER_PAGE, Direction::Forward).await?;
            let position = |entry: &Entry| position_of(&entry.key)[size_of::<u64>()..].to_vec();
            for entry in &notes.entries {
                items.insert(position(entry), tenant.open(entry.key.as_bytes(), &entry.value)?);
            }
            end = notes.entries.last().filter(|_| notes.more).map(position).or(end);
        }
        // The notes of a cut that has ended may be partly removed.
        self.table_with_cut(table, page.cut).await?.ok_or(Failure::NoTable)?;
        items.retain(|position, item| {
            !item.is_empty() && end.as_ref().is_none_or(|end| position <= end)
        });
        Ok((items.into_values().collect(), end))
    }

    /// Removes some notes of cuts that have ended. Gives whether it found any.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn sweep_cuts(&self, table: &TableHandle) -> Result<bool, Failure> {
        let Some(known) = self.inner.find(table).await? else { return Ok(false) };
        let mut rest = Some(all_of(table.id, Kind::Former));
        while let Some(range) = rest {
            let Some(first) =
                self.inner.config.kv.scan(&range, 1, Direction::Forward).await?.entries.pop()
            else {
                break;
            };
            let cut =
                u64::from_be_bytes(*position_of(&first.key).first_chunk().ok_or(Failure::Damaged)?);
            let notes = KeyRange::prefix(&former(table.id, cut, &[]));
            if !known.table.settings.log.as_ref().is_some_and(|log| log.cuts.contains(&cut)) {
                self.inner
                    .remove_some(&notes, Some(Guard::Revision(known.key.clone(), known.revision)))
                    .await?;
                return Ok(true);
            }
            rest = range.starting_at(notes.end().clone());
        }
        Ok(false)
    }
}
