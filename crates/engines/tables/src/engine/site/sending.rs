//! What the primary reads for its standby: the commits of its log, and the pages of a fresh copy.

use futures::future::try_join_all;
use keys::generation_of;
use kv::{Cursor, Direction, Entry, KeyRange, Slices, control};
use tenancy::TableRef;
use types::{Revision, hex};

use super::SiteTables;
use super::forward::{header, table_entry};
use super::session::Session;
use super::stored::StoredTable;
use crate::engine::TableHandle;
use crate::error::{Failure, SiteError};
use crate::schema::order::ScanOrder;
use crate::schema::place::{item_at, position_of};
use crate::schema::site::{
    CopyCursor, CopyStage, LogPosition, OwnLog, SiteMark, SiteState, TableMode,
};
use crate::schema::site_log::{self, EntryKind, Header, PolicyChange, SiteEntry, TablePayload};
use crate::schema::table;

/// Each costs the standby a commit.
const TABLES_PER_PAGE: usize = 32;
const ITEMS_PER_SCAN: usize = 2048;

/// The changes of one commit.
pub struct LoggedCommit {
    /// Its revision at the primary.
    pub revision: Revision,
    /// In their order.
    pub entries: Vec<SiteEntry>,
}

/// Consecutive commits of the log.
pub struct LogPage {
    /// In their order.
    pub commits: Vec<LoggedCommit>,
    /// The log has no other commit up to this revision.
    pub through: Revision,
}

/// Some tables and items as they were a moment ago.
pub struct CopyPage {
    /// Each table comes before its items.
    pub entries: Vec<SiteEntry>,
    /// The damaged records that were passed.
    pub unreadable: u64,
    /// The stage of the copy after this page.
    pub next: CopyStage,
}

impl CopyPage {
    fn bytes(&self) -> usize {
        self.entries.iter().map(SiteEntry::bytes).sum()
    }
}

impl SiteTables {
    /// The log of this site, if it has one to send and every table is marked.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn own_log(&self) -> Result<Option<OwnLog>, Failure> {
        let state = SiteState::read(self.kv()).await?.map(|(state, _)| state);
        Ok(state.filter(|state| state.is_marked && state.replica.is_none()).and_then(|it| it.log))
    }

    /// The commits above `after` and up to `through`, until they have about `max_bytes`. `None` if the log lacks one of
    /// them. `through` must come from [`kv::Kv::revision`], so that no slice adds an earlier commit.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn read_log(
        &self,
        log: &OwnLog,
        after: Revision,
        through: Revision,
        max_bytes: usize,
    ) -> Result<Option<LogPage>, Failure> {
        let ranges = (0..Slices::DATA).filter_map(|slice| site_log::between(slice, after, through));
        let mut slices: Vec<_> = ranges.map(|range| Cursor::live(self.kv(), range)).collect();
        try_join_all(slices.iter_mut().map(Cursor::peek)).await?;
        let mut page = LogPage { commits: Vec::new(), through };
        let mut bytes = 0;
        while let Some((revision, record)) = earliest(&mut slices).await? {
            let last = page.commits.last().map(|commit| commit.revision);
            if let Some(last) = last.filter(|last| *last != revision && bytes >= max_bytes) {
                page.through = last;
                break;
            }
            let entry = match self.open_entry(&record).await {
                Ok(entry) if entry.header.kind != EntryKind::Gap => entry,
                Ok(_) | Err(Failure::Damaged) => return Ok(None),
                Err(failure) => return Err(failure),
            };
            bytes += entry.bytes();
            match page.commits.last_mut().filter(|commit| commit.revision == revision) {
                Some(commit) => commit.entries.push(entry),
                None => page.commits.push(LoggedCommit { revision, entries: vec![entry] }),
            }
        }
        // After the reads: the floor rises before anything is trimmed.
        let newest = SiteState::read(self.kv()).await?.and_then(|(state, _)| state.log);
        let is_whole = newest.is_some_and(|newest| newest.id == log.id && newest.floor <= after);
        Ok(is_whole.then_some(page))
    }

    async fn open_entry(&self, record: &Entry) -> Result<SiteEntry, Failure> {
        let (header, stored) = Header::split(&record.value).ok_or(Failure::Damaged)?;
        if !header.kind.is_of_items() {
            return self.with_order_key(SiteEntry { header, payload: stored.to_vec() }).await;
        }
        let keychain = &self.inner().config.keychain;
        let keys = keychain.of(header.owner, generation_of(stored)?).await?;
        let slice = Slices::slice_of(&record.key);
        let place = site_log::seal_place(slice, site_log::number_of(&record.key), &header);
        let payload = keys.ok_or(Failure::NoKeys)?.open(&place, stored)?;
        Ok(SiteEntry { header, payload })
    }

    /// Adds the key of its order to the entry of a table's record.
    async fn with_order_key(&self, mut entry: SiteEntry) -> Result<SiteEntry, Failure> {
        if entry.header.kind != EntryKind::Table {
            return Ok(entry);
        }
        let mut payload: TablePayload =
            serde_json::from_slice(&entry.payload).map_err(|_| Failure::Damaged)?;
        let recorded = self.inner().config.keychain.recorded(entry.header.owner).await?;
        let keys = recorded.ok_or(Failure::NoKeys)?.keys;
        // With a damaged key the table serves no client. It must not hold up the others.
        let order = ScanOrder::of(&payload.table, &keys);
        let order = order.unwrap_or_else(|_| ScanOrder::own(payload.table.id, &keys));
        payload.order_key = Some(order.sent_key());
        entry.payload = control::encode(&payload)?;
        Ok(entry)
    }

    /// Lets the log be trimmed up to a position in it that the standby has stored.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn release_log(&self, position: LogPosition) -> Result<(), SiteError> {
        let mut session = Session::open(self.inner()).await?;
        let mut next = session.state.clone();
        // In another mode this commit would disturb the change of roles, and the log does not grow.
        let is_leading = next.mode == TableMode::Leading && next.is_marked;
        let is_behind = |log: &&mut OwnLog| log.id == position.log && log.floor < position.through;
        let Some(log) = next.log.as_mut().filter(|log| is_leading && is_behind(log)) else {
            return Ok(());
        };
        log.floor = position.through;
        log.confirmed = Some(position);
        match session.store(next).await {
            Err(SiteError::Superseded) => Ok(()),
            stored => stored,
        }
    }

    /// The next tables and items of a fresh copy, of about `max_bytes`.
    ///
    /// The page is no snapshot. It must be read after the commits that the standby applies before it, so that it is not
    /// older than those. The log's later commits then correct it.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn read_copy_page(
        &self,
        mut cursor: Option<CopyCursor>,
        max_bytes: usize,
    ) -> Result<CopyPage, Failure> {
        let mut page =
            CopyPage { entries: Vec::new(), unreadable: 0, next: CopyStage::Reading(None) };
        let mut tables = 0;
        while tables < TABLES_PER_PAGE && page.bytes() < max_bytes {
            if let Some(cursor) = &mut cursor
                && self.copy_items(cursor, &mut page).await?
            {
                continue;
            }
            cursor = self.copy_next_table(cursor.as_ref(), &mut page).await?;
            if cursor.is_none() {
                page.next = CopyStage::CatchingUp(self.kv().revision().await?);
                return Ok(page);
            }
            tables += 1;
        }
        page.next = CopyStage::Reading(cursor);
        Ok(page)
    }

    /// Adds some items of the cursor's table. Gives whether it may have more.
    async fn copy_items(
        &self,
        cursor: &mut CopyCursor,
        page: &mut CopyPage,
    ) -> Result<bool, Failure> {
        let handle = TableHandle { owner: cursor.owner, name: cursor.name.clone(), id: cursor.id };
        // A later table of this name is in the log from its beginning.
        let Some(known) = self.inner().find(&handle).await? else { return Ok(false) };
        let mut rest = Some(known.places().all());
        if let Some(after) = &cursor.after {
            let after = item_at(cursor.id, &hex::decode(after).ok_or(Failure::Damaged)?);
            rest = rest.and_then(|all| all.starting_at(after.successor()));
        }
        let Some(rest) = rest else { return Ok(false) };
        let found = self.kv().scan(&rest, ITEMS_PER_SCAN, Direction::Forward).await?;
        let header = header(EntryKind::Put, &known.place, &known.table);
        for item in &found.entries {
            match known.tenant.open(item.key.as_bytes(), &item.value).map_err(Failure::from) {
                Ok(payload) => page.entries.push(SiteEntry { header: header.clone(), payload }),
                Err(Failure::Damaged) => page.unreadable += 1,
                Err(failure) => return Err(failure),
            }
        }
        if let Some(last) = found.entries.last() {
            cursor.after = Some(hex::encode(position_of(&last.key)));
        }
        Ok(found.more)
    }

    /// Adds the definition of the table behind that of `cursor`. `None` behind the last.
    async fn copy_next_table(
        &self,
        cursor: Option<&CopyCursor>,
        page: &mut CopyPage,
    ) -> Result<Option<CopyCursor>, Failure> {
        let mut rest = Some(KeyRange::prefix(&table::all_tenants()?));
        if let Some(cursor) = cursor {
            let done = table::key(&TableRef::new(cursor.owner, cursor.name.clone()))?;
            rest = rest.and_then(|all| all.starting_at(done.successor()));
        }
        let Some(rest) = rest else { return Ok(None) };
        let mut records = Cursor::live(self.kv(), rest).page_entries(TABLES_PER_PAGE);
        while let Some(record) = records.next().await? {
            let Some(stored) = StoredTable::of(&record) else {
                page.unreadable += u64::from(table::place_of(&record.key).is_some());
                continue;
            };
            if !matches!(stored.table.site, Some(SiteMark::Forwarded | SiteMark::ReadOnly)) {
                continue;
            }
            let policy = PolicyChange::to(stored.policy(self.kv()).await?);
            let entry = table_entry(&stored.place, &stored.table, policy)?;
            page.entries.push(self.with_order_key(entry).await?);
            let TableRef { owner, name, .. } = stored.place;
            return Ok(Some(CopyCursor { owner, name, id: stored.table.id, after: None }));
        }
        Ok(None)
    }
}

/// Takes the earliest record of the log's slices.
async fn earliest(slices: &mut [Cursor<'_>]) -> Result<Option<(Revision, Entry)>, Failure> {
    let mut first = None;
    for (slice, cursor) in slices.iter_mut().enumerate() {
        let Some(record) = cursor.peek().await? else { continue };
        let revision = site_log::revision_of(record.key.as_bytes()).ok_or(Failure::Damaged)?;
        // The entries of one item lie in one slice, so the order of a commit's slices does not matter.
        first = first.into_iter().chain([(revision, slice)]).min();
    }
    let Some((revision, slice)) = first else { return Ok(None) };
    Ok(slices[slice].next().await?.map(|record| (revision, record)))
}
