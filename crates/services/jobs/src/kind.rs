//! The trait that a service implements to have its work run as a job.

use std::error::Error;

use serde_json::Value;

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
    /// The job keeps its cursor.
    async fn step(&self, job: &Job) -> Result<StepOutcome, StepError>;

    /// Whether the runner should submit this kind's job without a subject. The runner calls this every few seconds while
    /// that job is absent or done.
    ///
    /// # Errors
    /// The runner reports the error and calls again.
    async fn is_due(&self) -> Result<bool, StepError> {
        Ok(false)
    }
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
    /// Set when a retry cannot help; the job ends as failed.
    pub is_permanent: bool,
}

impl StepError {
    /// An error that the runner retries with back-off.
    pub fn transient(message: impl Into<String>) -> Self {
        Self { message: message.into(), is_permanent: false }
    }
}

impl<E: Error> From<E> for StepError {
    fn from(error: E) -> Self {
        Self::transient(error.to_string())
    }
}
