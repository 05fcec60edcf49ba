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
    _scratch: Option<TempDir>,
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
        let source = self.source(text, runtime).await?;
        let mut scratch = None;
        if runtime::off_the_runtime(|| source.needs_copy(&*disk)) {
            let made = tempfile::Builder::new().prefix("undercroft-backup-").tempdir_in(temporary);
            scratch = Some(made.with_context(|| {
                format!(
                    "nothing was changed: this backup needs a plain copy, and {} takes none. Name a directory \
                     with room in TMPDIR, or in --drill for a drill",
                    temporary.display()
                )
            })?);
        }
        let copy_dir = scratch.as_ref().map_or(temporary, TempDir::path);
        let fetched = source.fetch(&disk, keyring, copy_dir, &progress).await;
        Ok(PlainBackup { fetched: fetched.context("nothing was changed")?, _scratch: scratch })
    }
}
