//! An operator's orders to cancel or continue a job.
//!
//! A job's record follows its work by up to a slice. Where the kind records the outcome for a client, that record
//! therefore decides whether an order comes in time.

use std::sync::Arc;

use crate::kind::guarded;
use crate::record::CANCELLED_CAUSE;
use crate::{Job, JobError, JobKind, JobState, Jobs, StepError, WorkOutcome};

impl Jobs {
    /// Stops a job, or dismisses a failed one. Work of one of the `kinds` is abandoned before this returns. The name of a
    /// kind with subjects only pauses its running jobs.
    ///
    /// # Errors
    /// As [`Self::get`], [`JobError::AlreadyDone`] and [`JobError::NotStopped`].
    #[runtime::boxed]
    pub async fn cancel_work(&self, id: &str, kinds: &[Arc<dyn JobKind>]) -> Result<Job, JobError> {
        let job = self.get(id).await?;
        let Some(kind) = kind_of(&job, kinds) else { return self.cancel(id).await };
        let outcome = guarded(Box::pin(abandon(kind, &job))).await;
        if job.is_open() && outcome == Ok(Some(WorkOutcome::Complete)) {
            return Err(JobError::AlreadyDone(id.to_owned()));
        }
        // Work with a damaged record cannot be abandoned, and its job must still stop.
        let cancelled = self.cancel(id).await?;
        outcome.map_err(|error| JobError::NotStopped(id.to_owned(), error.message))?;
        Ok(cancelled)
    }

    /// Continues a cancelled or failed job, or ends the back-off of a failing one. The name of a kind with subjects does
    /// so for its paused and running jobs.
    ///
    /// # Errors
    /// As [`Self::get`], [`JobError::AlreadyDone`] and [`JobError::TooMany`]; [`JobError::WorkFailed`] for the `kinds`.
    #[runtime::boxed]
    pub async fn resume_work(&self, id: &str, kinds: &[Arc<dyn JobKind>]) -> Result<Job, JobError> {
        let job = self.get(id).await?;
        if let Some(kind) = kind_of(&job, kinds) {
            // If the outcome cannot be read, the next step reports why.
            let outcome = guarded(kind.outcome(&job.subject)).await;
            if outcome == Ok(Some(WorkOutcome::Failed)) {
                return Err(JobError::WorkFailed(id.to_owned()));
            }
        }
        self.resume(id).await
    }
}

/// `None` for a summary and for a job that is done, which have no work of their own.
fn kind_of(job: &Job, kinds: &[Arc<dyn JobKind>]) -> Option<Arc<dyn JobKind>> {
    if job.subject.is_empty() || job.state == JobState::Done {
        return None;
    }
    kinds.iter().find(|kind| kind.name() == job.kind).cloned()
}

async fn abandon(kind: Arc<dyn JobKind>, job: &Job) -> Result<Option<WorkOutcome>, StepError> {
    kind.abandon(&job.subject, job.stop_cause().unwrap_or(CANCELLED_CAUSE)).await?;
    kind.outcome(&job.subject).await
}
