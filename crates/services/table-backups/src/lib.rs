//! Backups, point-in-time recovery, exports and imports of tables. It needs format 3.
//!
//! Each is a [`Transfer`] with a job of its own (`job.rs`), which runs its steps (`steps.rs`). Most begin by copying a *cut*
//! of a table (`cut.rs`; see `tables::recovery`) into files. A backup keeps these files; a restore and an export deliver
//! them, and remove them. The files lie in a bucket that only this service reaches (`store.rs`), where `archiver.rs` also
//! moves the tables' logs. So they have the drives' redundancy and a bucket's keys, outlive the table and its keys, and
//! count as the tenant's usage.
//!
//! Not here: DynamoDB's wire forms (`api-dynamodb`).

mod archiver;
mod authority;
mod cut;
mod error;
mod export;
mod import;
mod job;
mod json_rows;
mod kept;
mod losses;
mod manifest;
mod requests;
mod segment;
mod steps;
mod store;
#[cfg(test)]
mod tests;
mod transfer;

use std::collections::HashMap;
use std::sync::Arc;

use kv::Kv;
use kv::lease::BatchIds;
use parking_lot::Mutex;
use runtime::Runtime;
use tables::Item;
use tenancy::Gate;

pub use archiver::{LogArchiver, LoggedTable};
pub use error::{BackupError, LOST_FILES};
pub use kept::{KeptBackup, KeptBackups};
pub use requests::{ExportOrder, ImportOrder, RestoreSource, RestoreTarget};
pub use transfer::{
    BucketFolder, ExportEncryption, ImportFormat, Transfer, TransferFailure, TransferKind,
    TransferStatus,
};

/// The handles of [`TableBackups`].
#[derive(Clone)]
pub struct BackupConfig {
    /// The cluster's records.
    pub kv: Arc<dyn Kv>,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// Batch ids of this process.
    pub writer: BatchIds,
    /// Has the tables.
    pub tables: tables::engine::Engine,
    /// Stores the files.
    pub objects: objects::Engine,
    /// Decides on each step of an export or an import.
    pub gate: Gate,
    /// The region in manifests.
    pub region: String,
    /// Writes `{"Item": …}` in DynamoDB's JSON.
    pub write_item: fn(&Item) -> String,
    /// Reads that, or says what is wrong with it.
    pub read_item: fn(&[u8]) -> Result<Item, String>,
}

/// The backups of a cluster's tables. It is also the kind of the jobs that make them.
#[derive(Clone)]
pub struct TableBackups {
    config: Arc<BackupConfig>,
    /// The files that imports are reading, by the id of the transfer.
    open_files: Arc<Mutex<HashMap<String, import::OpenFile>>>,
}

impl TableBackups {
    /// Reads nothing yet.
    pub fn new(config: BackupConfig) -> Self {
        Self { config: Arc::new(config), open_files: Arc::default() }
    }
}

impl std::ops::Deref for TableBackups {
    type Target = BackupConfig;

    fn deref(&self) -> &BackupConfig {
        &self.config
    }
}
