//! Finds the backups whose files the drives have lost. Such a backup is not available until a drive brings them back.

use std::collections::BTreeSet;

use types::AccountId;

use crate::TableBackups;
use crate::error::BackupError;
use crate::transfer::{Transfer, TransferKind, TransferStatus};

impl Transfer {
    fn is_complete_backup(&self) -> bool {
        let is_backup = matches!(self.kind, TransferKind::Backup { is_deleted: false, .. });
        is_backup && self.status() == TransferStatus::Complete
    }
}

impl TableBackups {
    /// Asks the drives for the files of all backups, and stores the result in each.
    ///
    /// # Errors
    /// [`BackupError`].
    #[runtime::boxed]
    pub async fn examine_backups(&self) -> Result<(), BackupError> {
        let mut backups = self.read_all(None).await?;
        backups.retain(|(transfer, _)| transfer.is_complete_backup());
        let owners = backups.iter().map(|(backup, _)| backup.table.owner);
        for owner in BTreeSet::<AccountId>::from_iter(owners) {
            let Some(store) = self.find_store(owner).await? else { continue };
            let files = store.unreadable_files().await?;
            for (backup, read) in backups.iter().filter(|(it, _)| it.table.owner == owner) {
                let folder = format!("{}/", backup.id);
                let own = Vec::from_iter(files.iter().filter(|it| it.key.starts_with(&folder)));
                // An unknown verdict changes nothing.
                let stays_lost = backup.is_lost && !own.is_empty();
                let is_lost =
                    stays_lost || own.iter().any(|file| file.loss.verdict.is_proven_lost());
                if is_lost != backup.is_lost {
                    let examined = Transfer { is_lost, ..backup.clone() };
                    self.commit(examined.batch(Some(*read))?).await?;
                }
            }
        }
        Ok(())
    }
}
