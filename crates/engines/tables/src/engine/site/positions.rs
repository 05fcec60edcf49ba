//! The positions that clients hold, and that would not lead to the same data at the standby.

use kv::{Cursor, KeyRange};
use tenancy::TableRef;
use types::Revision;

use super::SiteTables;
use super::session::Session;
use super::stored::StoredTable;
use crate::error::{Failure, SiteError};
use crate::schema::change::TRIMMED;
use crate::schema::place::{changes, place_of_change};
use crate::schema::site::{OrderSharing, OwnLog, SiteMark, SiteState, StandbyTables, TableMode};
use crate::schema::table::Table;

/// What a change of roles would cost the readers of tables.
#[derive(Debug, Default)]
pub struct LostPositions {
    /// The number of tables that the standby scans in another order.
    pub scans: u64,
    /// The tables whose streams have records that the other site lacks.
    pub streams: Vec<TableRef>,
}

impl SiteTables {
    /// Stores what the primary has learnt about its standby's tables, unless the log or the mode has changed.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn note_standby(
        &self,
        log: &OwnLog,
        standby: StandbyTables,
    ) -> Result<(), SiteError> {
        let mut session = Session::open(self.inner()).await?;
        let mut next = session.state.clone();
        let is_sending =
            matches!(next.mode, TableMode::Leading | TableMode::Frozen) && next.is_marked;
        let Some(own) = next.log.as_mut().filter(|own| is_sending && own.id == log.id) else {
            return Ok(());
        };
        own.standby = standby;
        match session.store(next).await {
            Err(SiteError::Superseded) => Ok(()),
            stored => stored,
        }
    }

    /// Reads the records of all tables, unless the other site has all positions. A standby names only its streams.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn lost_positions(&self) -> Result<LostPositions, Failure> {
        let mut lost = LostPositions::default();
        let Some((state, _)) = SiteState::read(self.kv()).await? else { return Ok(lost) };
        let standby = match (state.replica, state.log) {
            (Some(_), _) => StandbyTables {
                order: OrderSharing::Shared,
                copied_through: state.unshared_through,
            },
            (None, Some(log)) => log.standby,
            (None, None) => return Ok(lost),
        };
        if !standby.order.is_separate() && standby.copied_through.is_none() {
            return Ok(lost);
        }
        for StoredTable { place, table, .. } in StoredTable::all(self.kv()).await? {
            if !matches!(table.site, Some(SiteMark::Forwarded | SiteMark::ReadOnly)) {
                continue;
            }
            lost.scans += u64::from(standby.order.is_separate());
            if let Some(through) = standby.copied_through
                && self.has_changes_through(&table, through).await?
            {
                lost.streams.push(place);
            }
        }
        Ok(lost)
    }

    async fn has_changes_through(&self, table: &Table, through: Revision) -> Result<bool, Failure> {
        for shard in table.settings.streams.iter().flat_map(|stream| stream.shards()) {
            let all = KeyRange::prefix(&changes(table.id, shard));
            let mut parts = Cursor::live(self.kv(), all).page_entries(2);
            while let Some(entry) = parts.next().await? {
                match place_of_change(&entry.key).ok_or(Failure::Damaged)? {
                    (_, TRIMMED) => {}
                    (at, _) if at.revision <= through => return Ok(true),
                    _ => break,
                }
            }
        }
        Ok(false)
    }
}
