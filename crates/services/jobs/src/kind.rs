//! The trait that a service implements to have its work run as a job.

use std::error::Error;

use serde_json::Value;
use types::AccountId;

use crate::{Job, JobProgress};

/// One kind of long work, cut into steps.
#[async_trait::async_trait]
pub trait JobKind: Send + Sync + 'static {
    /// A stable name of lowercase letters and hyphens. Records store it.
    fn name(&self) -> &'static str;

    /// Does about a tenth of a second of work from `job.cursor`. The runner holds the throttle's turn meanwhile.
    ///
    /// Steps must be repeatable: the runner stores the cursor about once a second, may abandon a step at any await, and
    /// may overlap with the runner of another machine.
    ///
    /// # Errors
    /// The job keeps its cursor. A panic counts as [`StepError::permanent`].
    async fn step(&self, job: &Job) -> Result<StepOutcome, StepError>;

    /// Whether the runner should submit this kind's job without a subject. The runner calls this every few seconds while
    /// that job is absent or done.
    ///
    /// # Errors
    /// The runner reports the error and calls again.
    async fn is_due(&self) -> Result<bool, StepError> {
        Ok(false)
    }

    /// Whether its jobs also run on a site that is not the primary. Only a kind that changes no tenant's data may.
    fn runs_on_standby(&self) -> bool {
        false
    }

    /// Whether the kind keeps its own records of accepted work, and names them in [`Self::due_subjects`]. Each then gets
    /// a job of its own, so that its failure or cancellation stops no other. The job without a subject only sums them up.
    fn has_subjects(&self) -> bool {
        false
    }

    /// The pieces of work that need steps. The runner submits a job for each, unless that job runs, was cancelled, or has
    /// failed permanently. Later work must therefore have another subject.
    ///
    /// # Errors
    /// The runner reports the error and calls again.
    async fn due_subjects(&self) -> Result<Vec<String>, StepError> {
        Ok(Vec::new())
    }

    /// The tenant whose work a due subject is. The job's record is removed with that tenant.
    ///
    /// # Errors
    /// The runner reports the error, and submits the job later.
    async fn owner(&self, _subject: &str) -> Result<Option<AccountId>, StepError> {
        Ok(None)
    }

    /// Records `cause` for the client whose work is still due, although its job was cancelled or has failed permanently.
    /// It must be short and repeatable: a long clean-up becomes due under another subject. Work that has ended keeps its
    /// outcome.
    ///
    /// By default the work waits until an operator starts the job again.
    ///
    /// # Errors
    /// The runner reports the error, and calls again if it is transient.
    async fn abandon(&self, _subject: &str, _cause: &str) -> Result<(), StepError> {
        Ok(())
    }

    /// How the work has ended for its client; `None` while it can continue, or if no client awaits it.
    ///
    /// # Errors
    /// The outcome is unknown.
    async fn outcome(&self, _subject: &str) -> Result<Option<WorkOutcome>, StepError> {
        Ok(None)
    }
}

/// The final state of accepted work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkOutcome {
    /// The client has its result.
    Complete,
    /// The client has no result, or has deleted it.
    Failed,
}

/// The result of a step.
#[derive(Clone, Debug, PartialEq)]
pub struct StepOutcome {
    /// Where the next step starts; `None` when the job is done.
    pub cursor: Option<Value>,
    /// The progress of the whole job.
    pub progress: JobProgress,
}

/// A failed step. `?` converts any error into one that the runner retries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepError {
    /// The cause, for operators.
    pub message: String,
    pub(crate) kind: StepErrorKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepErrorKind {
    Transient,
    Permanent,
    Refused,
}

impl StepError {
    /// An error that the runner retries with back-off.
    pub fn transient(message: impl Into<String>) -> Self {
        Self { message: message.into(), kind: StepErrorKind::Transient }
    }

    /// A fault of the cluster that no retry mends. The job fails, and health is degraded until an operator acts.
    pub fn permanent(message: impl Into<String>) -> Self {
        Self { message: message.into(), kind: StepErrorKind::Permanent }
    }

    /// A failure that the tenant must mend, such as a denial or a malformed file. The job fails, and health only notes it.
    /// The kind records the failure first, because a subject that is still due starts again.
    pub fn refused(message: impl Into<String>) -> Self {
        Self { message: message.into(), kind: StepErrorKind::Refused }
    }
}

/// Awaits a method of a kind. A panic is permanent, because the same input would cause it again.
pub(crate) async fn guarded<T>(
    call: impl Future<Output = Result<T, StepError>>,
) -> Result<T, StepError> {
    let caught = runtime::catch_async_panic(call).await;
    caught.unwrap_or_else(|panicked| Err(StepError::permanent(panicked.to_string())))
}

impl<E: Error> From<E> for StepError {
    fn from(error: E) -> Self {
        Self::transient(error.to_string())
    }
}
