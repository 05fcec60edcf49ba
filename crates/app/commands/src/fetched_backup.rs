//! The plain file of the backup that a restore or a recovery was given.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use control::backups::FetchedBackup;
use keys::Keyring;
use runtime::Runtime;
use runtime::disk::{Disk, RealDisk};

use crate::backup_source::BackupSourceArgs;
use crate::output::progress;

impl BackupSourceArgs {
    /// Finds, downloads and decrypts the backup that `text` names. A copy lies in one of `copy_dirs`.
    pub(crate) async fn fetch(
        &self,
        text: &Path,
        keyring: Option<&Keyring>,
        copy_dirs: &[PathBuf],
        runtime: &Runtime,
    ) -> anyhow::Result<FetchedBackup> {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let source = self.source(text, runtime).await?;
        source.fetch(&disk, keyring, copy_dirs, &progress).await.context("nothing was changed")
    }
}

/// The directories that may take the copy for the store with the metadata directory `meta`, best first. In a container,
/// only the volumes may be writable.
pub(crate) fn copy_dirs(meta: &Path) -> Vec<PathBuf> {
    // A new drive lacks that directory, and nothing may be created before the operator agrees.
    let on_drive = meta.ancestors().find(|dir| dir.is_dir());
    [std::env::temp_dir()].into_iter().chain(on_drive.map(Path::to_owned)).collect()
}
