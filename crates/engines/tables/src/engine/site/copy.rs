//! Begins to follow a log, with a fresh copy unless the tables are exactly the state at which that log began.
//!
//! The former tables stay readable, consistent and promotable until the copy is consistent. One batch then exchanges them.
//! If there are too many for one batch, all former tables go before the first new one appears, so no read sees both.

use std::collections::HashSet;

use kv::{Batch, Cursor, Slices};
use serde::{Deserialize, Serialize};
use tenancy::TableRef;
use types::{Revision, TableId, TableName};

use super::SiteTables;
use super::definitions::set_recovery;
use super::replay::{Delivery, ReplicaStatus, advance};
use super::session::{Conflicts, Session};
use super::stored::{Renaming, StoredTable, is_full};
use crate::engine::TableHandle;
use crate::error::{Failure, SiteError};
use crate::schema::site::{
    CopyStage, FreshCopy, HIDDEN_PREFIX, KeepCause, LogPosition, OrderSharing, OwnLog, Replica,
    SiteMark, SiteState, Unsent,
};
use crate::schema::site_log::{self, EntryKind, Header};

/// A primary's request that the standby follow its log.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Beginning {
    /// The version of the standby's status.
    pub expected: Revision,
    /// The primary's log.
    pub log: OwnLog,
    /// The pair's number `copy`.
    pub copy: u64,
    /// The primary's newest revision. A fresh copy follows the log from there.
    pub newest: Revision,
    /// The order that the primary offers for a fresh copy.
    #[serde(default)]
    pub order: OrderSharing,
}

/// The tables that have changes which the primary lacks, by their shared ids.
enum UnsentTables {
    These(HashSet<TableId>),
    All,
}

impl UnsentTables {
    fn contains(&self, table: TableId) -> bool {
        match self {
            Self::These(tables) => tables.contains(&table),
            Self::All => true,
        }
    }

    fn is_empty(&self) -> bool {
        matches!(self, Self::These(tables) if tables.is_empty())
    }
}

/// The name of a hidden table. A tenant cannot take it first, because `random` is never shown.
pub(super) fn hidden_name(random: u64, table: TableId) -> Result<TableName, Failure> {
    TableName::new(&format!("{HIDDEN_PREFIX}{random:016x}.{table}")).map_err(|_| Failure::Damaged)
}

impl SiteTables {
    /// Gives up any copy that is under way, and begins to follow the primary's log.
    ///
    /// # Errors
    /// [`SiteError::Superseded`] if the status is not the expected one, and the others of [`SiteError`].
    #[runtime::boxed]
    pub async fn begin(&self, beginning: Beginning) -> Result<ReplicaStatus, SiteError> {
        let mut session = self.follow_session().await?;
        if session.revision != Some(beginning.expected) {
            return Err(SiteError::Superseded);
        }
        self.discard_copy(&mut session).await?;
        let Beginning { log, copy, newest, .. } = beginning;
        let unsent = unsent(&session.state, &beginning);
        // After a switchover. A changed `copy` tells that this site may have gone back, and so may lack what it has sent.
        let is_at_start = matches!(unsent, Unsent::After(_))
            && log.base.is_some_and(|base| base.copy == copy)
            && self.unsent_tables(unsent).await?.is_empty();
        let position = |through| LogPosition { log: log.id, copy, through };
        let next = if is_at_start {
            let replica = Replica {
                position: Some(position(log.start)),
                order: log.standby.order,
                ..Replica::default()
            };
            following(&session.state, replica)
        } else {
            let fresh = FreshCopy {
                id: self.runtime().entropy.nonzero_u64(),
                position: position(newest),
                stage: CopyStage::Reading(None),
                items: 0,
                unreadable: 0,
                unsent,
                order: match beginning.order {
                    OrderSharing::Shared => self.possible_order().await?,
                    OrderSharing::Separate => OrderSharing::Separate,
                },
            };
            session.with_replica(|replica| replica.copy = Some(fresh))
        };
        session.store(next).await?;
        self.status_of(&session).await
    }

    async fn discard_copy(&self, session: &mut Session<'_>) -> Result<(), SiteError> {
        let mut conflicts = Conflicts::default();
        loop {
            let mut batch = Batch::default();
            for stored in StoredTable::all(self.kv()).await?.iter().filter(|it| is_copy(it)) {
                stored.remove(&mut batch)?;
                if is_full(&batch) {
                    break;
                }
            }
            if batch.writes.is_empty() {
                return Ok(());
            }
            batch.frees_room();
            let next = session.with_replica(|replica| replica.copy = None);
            conflicts.count(session.commit(batch, next).await?)?;
        }
    }

    /// Stores that the hidden tables have all of `delivery`, and exchanges the tables if that completes the copy.
    pub(super) async fn advance_copy(
        &self,
        session: &mut Session<'_>,
        delivery: &Delivery,
    ) -> Result<(), SiteError> {
        let next = session.with_replica(|replica| {
            advance(replica, Some(delivery.log.through));
            let Some(copy) = &mut replica.copy else { return };
            if let Some(page) = &delivery.page {
                let items = page.entries.iter().filter(|entry| entry.header.kind.is_of_items());
                copy.items += items.count() as u64;
                copy.unreadable += page.unreadable;
                copy.stage = page.next.clone();
            }
            if matches!(copy.stage, CopyStage::CatchingUp(end) if end <= copy.position.through) {
                copy.stage = CopyStage::Retiring;
            }
        });
        session.store(next).await?;
        self.finish_swap(session).await
    }

    /// Exchanges the tables for a complete copy, if there is one. Each call and each change of the mode does this first.
    pub(super) async fn finish_swap(&self, session: &mut Session<'_>) -> Result<(), SiteError> {
        let mut conflicts = Conflicts::default();
        loop {
            let copy = session.state.replica.as_ref().and_then(|replica| replica.copy.clone());
            let is_complete =
                |copy: &FreshCopy| matches!(copy.stage, CopyStage::Retiring | CopyStage::Revealing);
            let Some(mut copy) = copy.filter(is_complete) else { return Ok(()) };
            let tables = StoredTable::all(self.kv()).await?;
            let mut renaming = Renaming::default();
            if copy.stage == CopyStage::Retiring
                && self.retire(&mut renaming, &tables, &copy).await?
            {
                copy.stage = CopyStage::Revealing;
            }
            let is_done =
                copy.stage == CopyStage::Revealing && self.reveal(&mut renaming, &tables).await?;
            let next = if is_done {
                let FreshCopy { position, unreadable, order, .. } = copy;
                following(
                    &session.state,
                    Replica { position: Some(position), unreadable, copy: None, order },
                )
            } else {
                session.with_replica(|replica| replica.copy = Some(copy))
            };
            let mut batch = renaming.into_batch();
            batch.use_reserve();
            conflicts.count(session.commit(batch, next).await?)?;
        }
    }

    /// Removes the former tables, or sets them aside. Gives whether all of them fit into the batch.
    async fn retire(
        &self,
        renaming: &mut Renaming,
        tables: &[StoredTable],
        copy: &FreshCopy,
    ) -> Result<bool, SiteError> {
        // A former table may have the only good copy of what is damaged at the primary.
        let unsent = if copy.unreadable > 0 { Unsent::Unknown } else { copy.unsent };
        let unsent = self.unsent_tables(unsent).await?;
        let copies = || tables.iter().filter(|stored| is_copy(stored));
        let copied: HashSet<TableId> = copies().map(|stored| stored.table.shared_id()).collect();
        let needed: HashSet<TableRef> = copies().filter_map(revealed_place).collect();
        for stored in tables {
            if is_full(&renaming.batch) {
                return Ok(false);
            }
            let id = stored.table.shared_id();
            match stored.table.site {
                Some(SiteMark::Shown) if needed.contains(&stored.place) => {
                    self.hide(renaming, stored).await?;
                }
                Some(SiteMark::Copying { .. } | SiteMark::Kept | SiteMark::Shown) => {}
                _ if unsent.contains(id) => {
                    self.set_aside(renaming, stored, KeepCause::Unsent).await?;
                }
                _ if copied.contains(&id) => stored.remove(&mut renaming.batch)?,
                _ => self.set_aside(renaming, stored, KeepCause::Deleted).await?,
            }
        }
        Ok(true)
    }

    /// Gives the hidden tables their names. Gives whether all of them fit into the batch.
    async fn reveal(
        &self,
        renaming: &mut Renaming,
        tables: &[StoredTable],
    ) -> Result<bool, SiteError> {
        for stored in tables {
            let Some(SiteMark::Copying { name, recovery_days }) = &stored.table.site else {
                continue;
            };
            if is_full(&renaming.batch) {
                return Ok(false);
            }
            let owner = stored.place.owner;
            let mut table = stored.table.marked(Some(SiteMark::ReadOnly));
            if recovery_days.is_some() {
                set_recovery(
                    &mut table,
                    *recovery_days,
                    stored.revision,
                    self.runtime().clock.now(),
                );
                let handle = TableHandle { owner, name: name.clone(), id: table.id };
                (self.mark_recovery)(&mut renaming.batch, &handle)?;
            }
            let place = TableRef::new(owner, name.clone());
            renaming.rename(self.inner(), stored, &place, &table).await?;
        }
        Ok(true)
    }

    async fn unsent_tables(&self, unsent: Unsent) -> Result<UnsentTables, Failure> {
        let mut tables = HashSet::new();
        let after = match unsent {
            Unsent::Nothing => return Ok(UnsentTables::These(tables)),
            Unsent::Unknown => return Ok(UnsentTables::All),
            Unsent::After(after) => after,
        };
        let all = |slice| site_log::between(slice, after, Revision(u64::MAX));
        for range in (0..Slices::DATA).filter_map(all) {
            let mut entries = Cursor::live(self.kv(), range).page_entries(usize::MAX);
            while let Some(entry) = entries.next().await? {
                match Header::split(&entry.value) {
                    None | Some((Header { kind: EntryKind::Gap, .. }, _)) => {
                        return Ok(UnsentTables::All);
                    }
                    Some((header, _)) => tables.extend([header.shared_id]),
                }
            }
        }
        Ok(UnsentTables::These(tables))
    }
}

/// What the tables of `state` may have, and the primary not.
fn unsent(state: &SiteState, beginning: &Beginning) -> Unsent {
    if let Some(position) = state.replica.as_ref().and_then(|replica| replica.position) {
        // Under another `copy`, the primary may have been restored to a time before this position.
        let is_confirmed = beginning.log.confirmed.is_some_and(|confirmed| {
            confirmed.copy == position.copy && confirmed.through >= position.through
        });
        let is_same_history =
            position.log == beginning.log.id && (position.copy == beginning.copy || is_confirmed);
        let is_ahead = position.through > beginning.newest;
        return if is_same_history && !is_ahead { Unsent::Nothing } else { Unsent::Unknown };
    }
    let logs = state.log.zip(beginning.log.base);
    let Some((own, base)) = logs.filter(|(own, base)| own.id == base.log) else {
        return Unsent::Unknown;
    };
    let mut shared = base.through;
    // Under another `copy`, this site may have gone back, and given other commits the revisions that it had sent.
    if base.copy != beginning.copy {
        shared = shared.min(own.confirmed.map_or(own.start, |confirmed| confirmed.through));
    }
    if own.floor <= shared { Unsent::After(shared) } else { Unsent::Unknown }
}

/// The state of a site whose visible tables are those of `replica`. It needs its own former log no more.
fn following(state: &SiteState, replica: Replica) -> SiteState {
    let mut next = state.clone();
    next.log = None;
    next.replica = Some(replica);
    next
}

fn is_copy(stored: &StoredTable) -> bool {
    matches!(stored.table.site, Some(SiteMark::Copying { .. }))
}

fn revealed_place(stored: &StoredTable) -> Option<TableRef> {
    let Some(SiteMark::Copying { name, .. }) = &stored.table.site else { return None };
    Some(TableRef::new(stored.place.owner, name.clone()))
}
