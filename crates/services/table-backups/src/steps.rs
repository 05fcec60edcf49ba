//! The job `table-backups`: each step advances the transfer that has waited longest.

use jobs::{Job, JobKind, JobProgress, StepError, StepOutcome};
use kv::control::TABLE_TRANSFER;
use kv::{Batch, Write};
use serde_json::Value;
use tables::{Item, codec};
use types::{Revision, UnixMillis};

use crate::error::BackupError;
use crate::transfer::{Transfer, TransferFailure, TransferKind, TransferStage, TransferStatus};
use crate::{TableBackups, segment};

const RETRY_MS: u64 = 5000;
const DAY_MS: u64 = 86_400_000;
/// AWS shows exports and imports for so long.
const HISTORY_MS: u64 = 90 * DAY_MS;

impl Transfer {
    fn is_due(&self, now: UnixMillis) -> bool {
        self.failure.as_ref().is_none_or(|failure| failure.at_ms.0.abs_diff(now.0) >= RETRY_MS)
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
    /// Does the work of one step, and changes `transfer` for the next.
    async fn advance(&self, transfer: &mut Transfer) -> Result<(), BackupError> {
        let now = self.runtime.clock.now();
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
            TransferStage::Import { .. } | TransferStage::Done => {}
            TransferStage::Clean => {
                if let Some(store) = self.find_store(transfer.table.owner).await? {
                    let names = store.list(&format!("{}/", transfer.id), None, 1000).await?;
                    if !names.is_empty() {
                        return store.delete(&names).await;
                    }
                    store.release().await?;
                }
                transfer.stage = TransferStage::Done;
            }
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
        let (batch, is_good) = (new.batch(Some(read))?, new.failure.is_none());
        let has_ended = old.ended_at_ms.is_none() && new.ended_at_ms.is_some();
        let filled = match &new.kind {
            TransferKind::Restore { target, .. } => Some(target),
            TransferKind::Import { .. } => Some(&new.table),
            TransferKind::Backup { .. } | TransferKind::Export { .. } => None,
        };
        Ok(match (&old.stage, &new.stage, filled.filter(|_| has_ended)) {
            (TransferStage::Copy(_), TransferStage::Copy(_), _) => self.commit(batch).await?,
            (TransferStage::Copy(cut), _, failed) => {
                if let Some(target) = failed {
                    // The next attempt fails too, if this process ends here.
                    self.tables.end_loading(target, false, guard_of(&batch)).await?;
                }
                self.tables.end_cut(&new.table, cut.id, is_good, batch).await?
            }
            (.., Some(target)) => self.tables.end_loading(target, is_good, batch).await?,
            _ => self.commit(batch).await?,
        })
    }

    /// Deletes the backups that have expired, and forgets old transfers of other kinds.
    pub(crate) async fn expire(&self) -> Result<(), BackupError> {
        let now = self.runtime.clock.now();
        for (mut transfer, read) in self.read_all(None).await? {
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

    async fn next_due(&self) -> Result<Option<(Transfer, Revision)>, kv::KvError> {
        let now = self.runtime.clock.now();
        Ok(self.read_unfinished(None).await?.into_iter().find(|(transfer, _)| transfer.is_due(now)))
    }
}

fn guard_of(batch: &Batch) -> Batch {
    Batch { guards: batch.guards.clone(), ..Batch::default() }
}

#[async_trait::async_trait]
impl JobKind for TableBackups {
    fn name(&self) -> &'static str {
        "table-backups"
    }

    async fn step(&self, job: &Job) -> Result<StepOutcome, StepError> {
        let mut progress = JobProgress { unit: "items".to_owned(), ..job.progress.clone() };
        let Some((mut old, read)) = self.next_due().await? else {
            self.open_files.lock().clear();
            return Ok(StepOutcome { cursor: None, progress });
        };
        if let TransferStage::Copy(cut) = &mut old.stage {
            cut.next.get_or_insert(read);
        }
        let mut new = old.clone();
        new.failure.take_if(|_| old.ended_at_ms.is_none());
        // One tenant's fault must not stop the transfers of others, so its record takes the error.
        if let Err(error) = Box::pin(self.advance(&mut new)).await {
            if old.ended_at_ms.is_some() {
                self.commit(old.batch(Some(read))?).await?;
                return Err(error.into());
            }
            let (permanent, at_ms) = (error.permanent(), self.runtime.clock.now());
            let (code, message) =
                permanent.clone().unwrap_or_else(|| ("Retrying", error.to_string()));
            new = Transfer {
                failure: Some(TransferFailure { code: code.to_owned(), message, at_ms }),
                ..old.clone()
            };
            if permanent.is_some() {
                new.end(at_ms);
            }
        }
        if self.save(&old, &new, read).await? {
            progress.done += new.items - old.items;
        }
        Ok(StepOutcome { cursor: Some(Value::Null), progress })
    }

    async fn is_due(&self) -> Result<bool, StepError> {
        Ok(self.next_due().await?.is_some())
    }
}
