//! Tables whose deletion was acknowledged, and waits for their last backup. A switchover waits for that backup too.
//!
//! The standby has them in the same phase, so it serves none of them, and a promotion sets them aside (`mode.rs`).

use std::collections::HashMap;

use tenancy::TableRef;
use types::TableId;

use super::SiteTables;
use super::sending::LogPage;
use super::stored::StoredTable;
use crate::error::Failure;
use crate::recovery::TablePhase;
use crate::schema::site_log::{EntryKind, SiteEntry, TablePayload};
use crate::schema::table::Table;

/// The tables that are being deleted. One scan finds them, and the log keeps the list current.
pub struct DeletingTables {
    by_shared_id: HashMap<TableId, TableRef>,
}

impl DeletingTables {
    /// Takes in the next commits of the log. They may be older than the scan: the list is exact once they have passed it.
    ///
    /// # Errors
    /// [`Failure::Damaged`].
    pub fn follow(&mut self, log: &LogPage) -> Result<(), Failure> {
        for SiteEntry { header, payload } in log.commits.iter().flat_map(|commit| &commit.entries) {
            if !matches!(header.kind, EntryKind::Table | EntryKind::Removal) {
                continue;
            }
            self.by_shared_id.remove(&header.shared_id);
            if header.kind == EntryKind::Table {
                let TablePayload { table, .. } =
                    serde_json::from_slice(payload).map_err(|_| Failure::Damaged)?;
                self.note(TableRef::new(header.owner, header.name.clone()), &table);
            }
        }
        Ok(())
    }

    /// The tables, in no order.
    pub fn places(&self) -> impl Iterator<Item = &TableRef> {
        self.by_shared_id.values()
    }

    fn note(&mut self, place: TableRef, table: &Table) {
        if table.settings.phase == Some(TablePhase::Deleting) {
            self.by_shared_id.insert(table.shared_id(), place);
        }
    }
}

impl SiteTables {
    /// Reads the records of all tables.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn deleting_tables(&self) -> Result<DeletingTables, Failure> {
        let mut deleting = DeletingTables { by_shared_id: HashMap::new() };
        for stored in StoredTable::all(self.kv()).await? {
            deleting.note(stored.place, &stored.table);
        }
        Ok(deleting)
    }
}
