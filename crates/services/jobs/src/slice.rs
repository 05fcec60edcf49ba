//! A slice: about a second of one job's steps, and the commit of their cursor.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use runtime::{Throttle, Urgency, timeout};
use types::Revision;

use crate::kind::{StepErrorKind, guarded};
use crate::{Job, JobError, JobKind, JobState, Jobs, StepError, StepOutcome};

/// A slice starts no step after this time, and a slower step gives its turn back.
pub(crate) const SLICE: Duration = Duration::from_secs(1);
/// A step that takes longer counts as failed.
const STEP_MAX: Duration = Duration::from_secs(300);
const ERROR_MAX_CHARS: usize = 500;

pub(crate) struct JobSlice {
    pub(crate) jobs: Jobs,
    pub(crate) throttle: Arc<Throttle>,
    pub(crate) kind: Arc<dyn JobKind>,
}

impl JobSlice {
    /// Drops its result when the record has changed since it was `read`.
    pub(crate) async fn run(self, mut job: Job, read: Revision) -> Result<(), JobError> {
        let clock = &*self.jobs.runtime.clock;
        let (began, worked_ms) = (clock.monotonic(), job.worked_ms);
        while job.state == JobState::Running && clock.monotonic() < began + SLICE {
            match self.step(&job).await {
                Ok(StepOutcome { cursor, progress }) => {
                    (job.progress, job.failures, job.error) = (progress, 0, None);
                    let elapsed = clock.monotonic().saturating_sub(began);
                    job.worked_ms = worked_ms.saturating_add(elapsed.as_millis() as u64);
                    match cursor {
                        Some(cursor) => job.cursor = cursor,
                        None => job.end(JobState::Done, clock.now()),
                    }
                }
                Err(StepError { message, kind }) => {
                    let error: String = message.chars().take(ERROR_MAX_CHARS).collect();
                    if job.error.as_ref() != Some(&error) {
                        tracing::warn!(job = job.id(), error, "a step of a job failed");
                    }
                    (job.failures, job.error) = (job.failures.saturating_add(1), Some(error));
                    if kind != StepErrorKind::Transient {
                        job.is_refused = kind == StepErrorKind::Refused;
                        job.end(JobState::Failed, clock.now());
                    }
                    break;
                }
            }
            tokio::task::yield_now().await;
        }
        if self.jobs.write(&job, Some(read)).await?.is_some() && job.state == JobState::Done {
            tracing::info!(job = job.id(), "a job is done");
        }
        Ok(())
    }

    async fn step(&self, job: &Job) -> Result<StepOutcome, StepError> {
        let clock = &*self.jobs.runtime.clock;
        let turn = self.throttle.turn(Urgency::Upkeep).await;
        let mut step = guarded(self.kind.step(job)).boxed();
        let mut ended = timeout(clock, SLICE, &mut step).await;
        drop(turn);
        if ended.is_none() {
            ended = timeout(clock, STEP_MAX, step).await;
        }
        match ended {
            Some(outcome) => outcome,
            None => Err(StepError::transient(format!("a step took over {} s", STEP_MAX.as_secs()))),
        }
    }
}
