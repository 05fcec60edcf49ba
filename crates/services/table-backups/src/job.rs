//! The jobs of the kind `table-backups`: `ID.ACCOUNT` runs one transfer, and `ID.ACCOUNT.clean` removes its files.
//!
//! The transfer's record has the progress and the result; its job only repeats them for operators. The clean-up is a job
//! of its own, because it must also follow a cancellation.

use std::fmt;

use jobs::{Job, JobKind, JobProgress, StepError, StepOutcome, WorkOutcome};
use serde_json::Value;
use types::AccountId;

use crate::TableBackups;
use crate::error::{DATA_CORRUPTED, INTERNAL_ERROR, INVALID_ITEM};
use crate::transfer::{Transfer, TransferFailure, TransferStage, TransferStatus};

/// A transfer fails after so many failed steps in a row, which take about a day. A count is immune to a wrong clock.
const FAILURES_MAX: u32 = 300;
const CLEAN_UP_SUFFIX: &str = ".clean";

struct JobSubject<'a> {
    id: &'a str,
    owner: AccountId,
    is_clean_up: bool,
}

impl<'a> JobSubject<'a> {
    fn of(transfer: &'a Transfer) -> Self {
        let is_clean_up = transfer.stage == TransferStage::Clean;
        Self { id: &transfer.id, owner: transfer.table.owner, is_clean_up }
    }

    fn parse(text: &'a str) -> Result<Self, StepError> {
        let invalid = || StepError::permanent(format!("{text:?} names no transfer of a table"));
        let cleaned = text.strip_suffix(CLEAN_UP_SUFFIX);
        let (id, owner) = cleaned.unwrap_or(text).split_once('.').ok_or_else(invalid)?;
        let owner = owner.parse().map_err(|_| invalid())?;
        Ok(Self { id, owner, is_clean_up: cleaned.is_some() })
    }
}

impl fmt::Display for JobSubject<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = if self.is_clean_up { CLEAN_UP_SUFFIX } else { "" };
        write!(f, "{}.{}{suffix}", self.id, self.owner)
    }
}

#[async_trait::async_trait]
impl JobKind for TableBackups {
    fn name(&self) -> &'static str {
        "table-backups"
    }

    fn has_subjects(&self) -> bool {
        true
    }

    async fn due_subjects(&self) -> Result<Vec<String>, StepError> {
        let due = self.read_unfinished(None).await?;
        // Closing the file of an import that has ended also ends its thread.
        self.open_files.lock().retain(|id, _| {
            due.iter().any(|(transfer, _)| transfer.id == *id && transfer.ended_at_ms.is_none())
        });
        Ok(due.iter().map(|(transfer, _)| JobSubject::of(transfer).to_string()).collect())
    }

    async fn step(&self, job: &Job) -> Result<StepOutcome, StepError> {
        let JobSubject { id, owner, is_clean_up } = JobSubject::parse(&job.subject)?;
        if job.failures >= FAILURES_MAX {
            let error = job.error.as_deref().unwrap_or_default();
            let cause = format!("{FAILURES_MAX} attempts failed, the last with: {error}");
            self.abort(owner, id, INTERNAL_ERROR, &cause).await?;
        }
        let mut progress = job.progress.clone();
        let Some((transfer, read)) = self.read(owner, id).await? else {
            return Ok(StepOutcome { cursor: None, progress });
        };
        if is_clean_up {
            let has_files = transfer.stage == TransferStage::Clean;
            if has_files {
                progress.done += self.clean(transfer, read).await? as u64;
                progress.unit = "files".to_owned();
            }
            return Ok(StepOutcome { cursor: has_files.then_some(Value::Null), progress });
        }
        if transfer.ended_at_ms.is_some() {
            return outcome_of(&transfer);
        }
        match self.take_step(transfer, read).await? {
            Some(stored) => outcome_of(&stored),
            None => Ok(StepOutcome { cursor: Some(Value::Null), progress }),
        }
    }

    async fn owner(&self, subject: &str) -> Result<Option<AccountId>, StepError> {
        Ok(Some(JobSubject::parse(subject)?.owner))
    }

    async fn outcome(&self, subject: &str) -> Result<Option<WorkOutcome>, StepError> {
        let JobSubject { id, owner, is_clean_up } = JobSubject::parse(subject)?;
        if is_clean_up {
            return Ok(None);
        }
        Ok(match self.read(owner, id).await?.map(|(transfer, _)| transfer.status()) {
            Some(TransferStatus::Running) => None,
            Some(TransferStatus::Complete) => Some(WorkOutcome::Complete),
            Some(TransferStatus::Failed) | None => Some(WorkOutcome::Failed),
        })
    }

    async fn abandon(&self, subject: &str, cause: &str) -> Result<(), StepError> {
        let JobSubject { id, owner, .. } = JobSubject::parse(subject)?;
        Ok(self.abort(owner, id, "Aborted", cause).await?)
    }
}

fn outcome_of(transfer: &Transfer) -> Result<StepOutcome, StepError> {
    if let Some(failure) = &transfer.failure {
        return Err(error_of(transfer, failure));
    }
    let progress = JobProgress { done: transfer.items, total: None, unit: "items".to_owned() };
    Ok(StepOutcome { cursor: transfer.ended_at_ms.is_none().then_some(Value::Null), progress })
}

fn error_of(transfer: &Transfer, failure: &TransferFailure) -> StepError {
    let cause = match failure.code.as_str() {
        // The message may quote the tenant's data, which must not reach health or the log.
        INVALID_ITEM => "a row is no valid item; DescribeImport names it",
        _ => failure.message.as_str(),
    };
    let message = format!("the {} of table {}: {cause}", transfer.noun(), transfer.table.name);
    match failure.code.as_str() {
        _ if transfer.ended_at_ms.is_none() => StepError::transient(message),
        DATA_CORRUPTED | INTERNAL_ERROR => StepError::permanent(message),
        _ => StepError::refused(message),
    }
}
