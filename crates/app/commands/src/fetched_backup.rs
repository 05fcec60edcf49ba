//! The plain file of the backup that a restore or a recovery was given.

use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use control::backups::FetchedBackup;
use keys::Keyring;
use runtime::Runtime;
use runtime::disk::{Disk, RealDisk};
use tempfile::TempDir;

use crate::backup_source::BackupSourceArgs;
use crate::output::progress;

/// A verified backup. If it had to be downloaded or decrypted, dropping this removes the copy.
pub(crate) struct PlainBackup {
    fetched: FetchedBackup,
    // Not on a drive: nothing there may change before the operator agrees, and it may be a forgotten mount point.
    _scratch: TempDir,
}

impl PlainBackup {
    pub(crate) fn path(&self) -> &Path {
        self.fetched.path()
    }
}

impl BackupSourceArgs {
    /// Finds, downloads and decrypts the backup that `text` names. A copy lies below `temporary`.
    pub(crate) async fn fetch(
        &self,
        text: &Path,
        keyring: Option<&Keyring>,
        temporary: &Path,
        runtime: &Runtime,
    ) -> anyhow::Result<PlainBackup> {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let scratch = tempfile::Builder::new().prefix("undercroft-backup-").tempdir_in(temporary);
        let scratch =
            scratch.with_context(|| format!("cannot write to {}", temporary.display()))?;
        let fetched =
            self.source(text, runtime)?.fetch(&disk, keyring, scratch.path(), &progress).await;
        Ok(PlainBackup { fetched: fetched.context("nothing was changed")?, _scratch: scratch })
    }
}
