//! The steps of a transfer, its end as complete or failed, and its expiry.

use kv::control::TABLE_TRANSFER;
use kv::{Batch, Write};
use tables::{Item, codec};
use types::{AccountId, Revision, UnixMillis};

use crate::error::{BackupError, INTERNAL_ERROR, NO_ROOM_FOR_LAST_BACKUP};
use crate::transfer::{Transfer, TransferFailure, TransferKind, TransferStage, TransferStatus};
use crate::{TableBackups, segment};

const DAY_MS: u64 = 86_400_000;
/// AWS shows exports and imports for so long.
const HISTORY_MS: u64 = 90 * DAY_MS;

impl Transfer {
    /// Ends it as failed. The message adds what remains of it.
    fn fail(&mut self, code: &str, cause: &str, now: UnixMillis) {
        let remains = match self.kind {
            TransferKind::Backup { expires_at_ms: Some(_), .. } => {
                "The table was kept: delete it again"
            }
            TransferKind::Backup { .. } => "No backup was made",
            TransferKind::Restore { .. } | TransferKind::Import { .. } => "No table was made",
            TransferKind::Export { .. } => "Delete any files that the export has left",
        };
        let message = format!("{}. {remains}.", cause.trim_end_matches('.'));
        self.failure = Some(TransferFailure { code: code.to_owned(), message, at_ms: now });
        self.end(now);
    }

    /// Ends it for its user. Only a complete backup keeps its files.
    fn end(&mut self, now: UnixMillis) {
        let keeps_files =
            matches!(self.kind, TransferKind::Backup { .. }) && self.failure.is_none();
        (self.ended_at_ms, self.stage) =
            (Some(now), if keeps_files { TransferStage::Done } else { TransferStage::Clean });
    }
}

impl TableBackups {
    /// Does one step of a running transfer, and stores its result or its error. Gives the stored transfer, or `None` after
    /// a conflict.
    #[runtime::boxed]
    pub(crate) async fn take_step(
        &self,
        mut old: Transfer,
        read: Revision,
    ) -> Result<Option<Transfer>, BackupError> {
        if let TransferStage::Copy(cut) = &mut old.stage {
            cut.next.get_or_insert(read);
        }
        let mut new = Transfer { failure: None, ..old.clone() };
        if let Err(error) = Box::pin(self.advance(&mut new)).await {
            let at_ms = self.runtime.clock.now();
            new = old.clone();
            match error.permanent() {
                Some((code, cause)) => new.fail(code, &cause, at_ms),
                // A closed table serves no client, holds its room, and holds up a switchover.
                None if old.is_last_backup() && error.is_full() && old.failure.is_some() => {
                    new.fail(INTERNAL_ERROR, NO_ROOM_FOR_LAST_BACKUP, at_ms);
                }
                None => {
                    let code = "Retrying".to_owned();
                    new.failure = Some(TransferFailure { code, message: error.to_string(), at_ms });
                }
            }
        }
        if self.save(&old, &new, read).await? {
            return Ok(Some(new));
        }
        // A cancellation and its clean-up may have overtaken the file that this step wrote.
        let current = self.read(old.table.owner, &old.id).await?;
        if current.is_some_and(|(current, _)| current.status() == TransferStatus::Failed) {
            self.remove_files(&old).await?;
        }
        Ok(None)
    }

    /// Fails a transfer, unless it has ended.
    #[runtime::boxed]
    pub(crate) async fn abort(
        &self,
        owner: AccountId,
        id: &str,
        code: &str,
        cause: &str,
    ) -> Result<(), BackupError> {
        kv::transact(&self.runtime, || async {
            let found = self.read(owner, id).await?;
            let Some((old, read)) = found.filter(|(old, _)| old.ended_at_ms.is_none()) else {
                return Ok(Some(()));
            };
            let mut new = old.clone();
            new.fail(code, cause, self.runtime.clock.now());
            Ok(self.save(&old, &new, read).await?.then_some(()))
        })
        .await
    }

    /// Removes some files of a transfer that has ended, and gives their number. After the last it has no steps left.
    #[runtime::boxed]
    pub(crate) async fn clean(
        &self,
        mut transfer: Transfer,
        read: Revision,
    ) -> Result<usize, BackupError> {
        let removed = self.remove_files(&transfer).await?;
        if removed > 0 {
            return Ok(removed);
        }
        // A running transfer may be about to store its first file. Its own clean-up releases the bucket.
        let owner = transfer.table.owner;
        if self.count_running(owner).await? == 0
            && let Some(store) = self.find_store(owner).await?
        {
            store.release().await?;
        }
        transfer.stage = TransferStage::Done;
        self.commit(transfer.batch(Some(read))?).await?;
        Ok(0)
    }

    async fn remove_files(&self, transfer: &Transfer) -> Result<usize, BackupError> {
        let Some(store) = self.find_store(transfer.table.owner).await? else { return Ok(0) };
        let names = store.list(&format!("{}/", transfer.id), None, 1000).await?;
        store.delete(&names).await?;
        Ok(names.len())
    }

    /// Does the work of one step, and changes `transfer` for the next.
    async fn advance(&self, transfer: &mut Transfer) -> Result<(), BackupError> {
        Box::pin(self.authorize_table(transfer)).await?;
        if let TransferKind::Restore { target, .. } = &transfer.kind {
            // A step that stores no item would not notice that the new table was deleted.
            self.tables.table_of(target).await.map_err(|failure| match failure {
                tables::Failure::NoTable => {
                    let cause = format!("the new table {} was deleted", target.name);
                    BackupError::Failed("TableNotFound", cause)
                }
                other => BackupError::from(other),
            })?;
        }
        let now = self.runtime.clock.timestamp();
        match transfer.stage.clone() {
            TransferStage::Copy(mut cut) => match self.copy_step(transfer, &mut cut).await? {
                true if matches!(transfer.kind, TransferKind::Backup { .. }) => transfer.end(now),
                true => transfer.stage = TransferStage::Deliver(0),
                false => transfer.stage = TransferStage::Copy(cut),
            },
            TransferStage::Deliver(number) if number < transfer.files => {
                self.deliver(transfer, number).await?;
                transfer.stage = TransferStage::Deliver(number + 1);
            }
            TransferStage::Deliver(_) => {
                if let TransferKind::Export { at_ms, to } = &transfer.kind {
                    self.write_manifests(transfer, to, *at_ms).await?;
                }
                transfer.end(now);
            }
            TransferStage::Import { .. } if self.import_step(transfer).await? => transfer.end(now),
            TransferStage::Import { .. } | TransferStage::Clean | TransferStage::Done => {}
        }
        Ok(())
    }

    async fn deliver(&self, transfer: &Transfer, number: u64) -> Result<(), BackupError> {
        let folder = match &transfer.kind {
            TransferKind::Restore { backup: Some(backup), .. } => backup,
            _ => &transfer.id,
        };
        let store = self
            .find_store(transfer.table.owner)
            .await?
            .ok_or_else(|| BackupError::damaged("the backup"))?;
        let file = store.read(&segment::page_name(folder, number)).await?;
        let items = segment::decode(&file)?
            .into_iter()
            .skip(1)
            .map(codec::decode)
            .collect::<Result<Vec<Item>, _>>();
        let items = items.map_err(|_| BackupError::damaged("an item"))?;
        match &transfer.kind {
            TransferKind::Restore { target, .. } => {
                Ok(self.tables.load_items(target, &items).await?)
            }
            TransferKind::Export { to, .. } => self.export_file(transfer, to, number, &items).await,
            TransferKind::Backup { .. } | TransferKind::Import { .. } => Ok(()),
        }
    }

    /// Stores the result of a step, in one commit with the change to a table that it causes.
    async fn save(
        &self,
        old: &Transfer,
        new: &Transfer,
        read: Revision,
    ) -> Result<bool, BackupError> {
        let batch = new.batch(Some(read))?;
        let has_succeeded = new.failure.is_none();
        let ended_table = new.filled_table().filter(|_| new.ended_at_ms.is_some());
        if let TransferStage::Copy(cut) = &old.stage
            && !matches!(new.stage, TransferStage::Copy(_))
        {
            let Some(table) = ended_table else {
                return Ok(self.tables.end_cut(&new.table, cut.id, has_succeeded, batch).await?);
            };
            // Only a failure ends a restore during its copy. The table goes first: after a crash between the two
            // commits, the restore fails for lack of it.
            if !self.tables.end_loading(table, false, guard_of(&batch)).await? {
                return Ok(false);
            }
            return Box::pin(self.save_failed_copy(new, cut.id, read)).await;
        }
        match ended_table {
            Some(table) => Ok(self.tables.end_loading(table, has_succeeded, batch).await?),
            None => Ok(self.commit(batch).await?),
        }
    }

    /// Stores a failed restore whose new table is gone, unless the transfer has changed since `read`.
    ///
    /// Other transfers change the source's record too. Such a conflict must not repeat the step, which would name the
    /// missing table as the cause.
    async fn save_failed_copy(
        &self,
        failed: &Transfer,
        cut: u64,
        read: Revision,
    ) -> Result<bool, BackupError> {
        kv::transact(&self.runtime, || async {
            let batch = failed.batch(Some(read))?;
            if self.tables.end_cut(&failed.table, cut, false, batch).await? {
                return Ok(Some(true));
            }
            let current = self.read(failed.table.owner, &failed.id).await?;
            let has_changed = current.is_none_or(|(_, revision)| revision != read);
            Ok(has_changed.then_some(false))
        })
        .await
    }

    /// Deletes the backups that have expired, and forgets old transfers of other kinds.
    pub(crate) async fn expire(&self) -> Result<(), BackupError> {
        let now = self.runtime.clock.certain();
        for (mut transfer, read) in self.read_all(None).await? {
            if transfer.stage == TransferStage::Clean {
                // The job that cleans up may have been cancelled. An error must not hold up the recovery logs.
                if let Err(error) = self.clean(transfer, read).await {
                    tracing::warn!(%error, "the files of a table's transfer were not removed");
                }
                continue;
            }
            let age = transfer.ended_at_ms.map_or(0, |ended| now.0.saturating_sub(ended.0));
            let is_complete = transfer.status() == TransferStatus::Complete;
            let is_old = match &mut transfer.kind {
                _ if transfer.stage != TransferStage::Done => false,
                TransferKind::Backup { expires_at_ms, is_deleted, .. } if is_complete => {
                    if expires_at_ms.is_some_and(|at| at <= now) {
                        (*is_deleted, transfer.stage) = (true, TransferStage::Clean);
                        self.commit(transfer.batch(Some(read))?).await?;
                    }
                    false
                }
                TransferKind::Backup { .. } | TransferKind::Restore { .. } => age > 7 * DAY_MS,
                TransferKind::Export { .. } | TransferKind::Import { .. } => age > HISTORY_MS,
            };
            if is_old {
                let (key, mut batch) =
                    (TABLE_TRANSFER.key(&[&transfer.table.owner, &transfer.id])?, Batch::default());
                batch.unchanged(key.clone(), Some(read)).write(Write::Delete(key));
                self.commit(batch).await?;
            }
        }
        Ok(())
    }
}

fn guard_of(batch: &Batch) -> Batch {
    Batch { guards: batch.guards.clone(), ..Batch::default() }
}
