//! Health's view of the work that tenants order: inventories, and the backups and logs of tables.

use inventory::Inventories;
use table_backups::{LoggedTable, TableBackups};

use super::{Findings, HealthCheck};

const NAMED_MAX: usize = 5;

/// Notes the inventories that cannot be delivered. Their tenants can mend that.
pub struct InventoryCheck(pub Inventories);

/// Names the logs and the transfers of tables that make no progress.
pub struct TableBackupCheck(pub TableBackups);

fn first(mut sentences: Vec<String>, noun: &str) -> Vec<String> {
    if sentences.len() > NAMED_MAX {
        let more = sentences.split_off(NAMED_MAX).len();
        sentences.push(format!("{more} more {noun} fail"));
    }
    sentences
}

#[async_trait::async_trait]
impl HealthCheck for InventoryCheck {
    async fn findings(&self) -> Option<Findings> {
        let mut notes = Vec::new();
        for record in self.0.all().await.ok()? {
            let (id, bucket) = (record.config.id, record.bucket);
            let failure = record.failure.filter(|_| record.config.is_enabled);
            notes.extend(
                failure.map(|(_, cause)| {
                    format!("inventory {id} of {bucket} is not delivered: {cause}")
                }),
            );
        }
        let gauges = vec![("undercroft_inventories_failing", notes.len() as u64)];
        Some(Findings { notes: first(notes, "inventories"), gauges, ..Findings::default() })
    }
}

#[async_trait::async_trait]
impl HealthCheck for TableBackupCheck {
    async fn findings(&self) -> Option<Findings> {
        let (mut problems, mut notes) = (Vec::new(), Vec::new());
        for LoggedTable { table, failure, .. } in self.0.logged_tables().await.ok()? {
            problems.extend(failure.map(|cause| {
                format!(
                    "the recovery log of table {} of tenant {} cannot be written to the drives. If this lasts, \
                     the table loses its earlier restore points: {cause}",
                    table.name, table.owner
                )
            }));
        }
        for transfer in self.0.running().await.ok()? {
            let (noun, table) = (transfer.noun(), &transfer.table);
            notes.extend(transfer.failure.as_ref().map(|failure| {
                format!(
                    "the {noun} of table {} of tenant {} failed and will retry: {}",
                    table.name, table.owner, failure.message
                )
            }));
        }
        let gauges = vec![
            ("undercroft_table_logs_failing", problems.len() as u64),
            ("undercroft_table_transfers_failing", notes.len() as u64),
        ];
        let (problems, notes) = (first(problems, "logs"), first(notes, "transfers"));
        Some(Findings { problems, notes, gauges, ..Findings::default() })
    }
}
