//! The work on data where it lies: snapshots and forks, inventories, functions, and the backups of tables.

use control::buckets::functions::FunctionCheck;
use control::buckets::snapshot_jobs::SnapshotJobs;
use control::health::tenant_work::{InventoryCheck, TableBackupCheck};
use table_backups::LogArchiver;

use super::Services;

/// The most that one table's log may take of the metadata while the drives refuse it.
const LOG_BACKLOG_MAX_BYTES: usize = 256 << 20;

pub(super) fn register(services: &mut Services<'_>) {
    let control = services.control;
    services
        .add_job_kind(SnapshotJobs { engine: control.engine.clone(), gate: control.gate.clone() });
    services.add_job_kind(control.inventories());
    services.add_primary_check(InventoryCheck(control.inventories()));
    services.add_check(FunctionCheck(control.functions.clone()));
    if let Some(backups) = &control.table_backups {
        services.add_job_kind(backups.clone());
        services.add_check(TableBackupCheck(backups.clone()));
        services.add_worker(LogArchiver::new(backups.clone(), LOG_BACKLOG_MAX_BYTES));
    }
}
