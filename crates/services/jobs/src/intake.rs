//! Keeps the jobs of one kind in line with its work: submits what is due, abandons what was stopped, and bounds the history.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use serde_json::Value;
use types::Revision;

use crate::kind::{StepErrorKind, guarded};
use crate::store::RUNNING_MAX;
use crate::{Job, JobKind, JobState, Jobs, StepError};

/// Most failed jobs of one kind that are kept, and most other ended ones.
pub(crate) const HISTORY_MAX: usize = 100;

type StoredJob = (Job, Revision);

pub(crate) struct JobIntake {
    jobs: Jobs,
    pub(crate) kind: Arc<dyn JobKind>,
    /// The revision of each stopped job at which its subject was abandoned.
    abandoned: HashMap<String, Revision>,
}

impl JobIntake {
    pub(crate) fn new(jobs: Jobs, kind: Arc<dyn JobKind>) -> Self {
        Self { jobs, kind, abandoned: HashMap::new() }
    }

    /// `all` has the oldest revision first. Returns whether it submitted a job.
    pub(crate) async fn round(&mut self, all: &[StoredJob]) -> Result<bool, StepError> {
        let own: Vec<&StoredJob> =
            all.iter().filter(|(job, _)| job.kind == self.kind.name()).collect();
        let whole = own.iter().copied().find(|(job, _)| job.subject.is_empty());
        if !self.kind.has_subjects() {
            self.trim_history(&own, &[]).await?;
            let may_start = whole.is_none_or(|(job, _)| job.state == JobState::Done);
            return Ok(may_start && self.kind.is_due().await? && self.submit("", whole).await?);
        }
        if let Some((job, revision)) = whole {
            // Release 0.3 ran all subjects in this one job. It has no cursor, so nothing is lost.
            self.jobs.delete(job, *revision).await?;
        }
        let due = self.kind.due_subjects().await?;
        self.trim_history(&own, &due).await?;
        self.serve_subjects(&own, &due).await
    }

    async fn serve_subjects(
        &mut self,
        own: &[&StoredJob],
        due: &[String],
    ) -> Result<bool, StepError> {
        self.abandoned.retain(|subject, _| due.contains(subject));
        let running = own.iter().filter(|(job, _)| job.state == JobState::Running).count();
        let mut submitted = 0;
        let mut failure = None;
        for subject in due {
            let found = own.iter().copied().find(|(job, _)| job.subject == *subject);
            let is_running = found.is_some_and(|(job, _)| job.state == JobState::Running);
            if let Some((job, revision)) = found
                && let Some(cause) = job.stop_cause()
            {
                failure = self.abandon(subject, cause, *revision).await.err().or(failure);
            } else if !is_running && running + submitted < RUNNING_MAX {
                match self.submit(subject, found).await {
                    Ok(is_new) => submitted += usize::from(is_new),
                    Err(error) => failure = Some(error),
                }
            }
        }
        failure.map_or(Ok(submitted > 0), Err)
    }

    /// Returns `false` when the record has changed since it was read.
    async fn submit(&self, subject: &str, ended: Option<&StoredJob>) -> Result<bool, StepError> {
        let job = Job::new(self.kind.name(), subject, Value::Null, self.jobs.runtime.clock.now());
        let read = ended.map(|(_, revision)| *revision);
        Ok(self.jobs.write(&job, read).await?.is_some())
    }

    async fn abandon(
        &mut self,
        subject: &str,
        cause: &str,
        revision: Revision,
    ) -> Result<(), StepError> {
        if self.abandoned.get(subject) == Some(&revision) {
            return Ok(());
        }
        let outcome = guarded(self.kind.abandon(subject, cause)).await;
        let needs_retry =
            outcome.as_ref().is_err_and(|error| error.kind == StepErrorKind::Transient);
        if !needs_retry {
            self.abandoned.insert(subject.to_owned(), revision);
        }
        outcome
    }

    async fn trim_history(&self, own: &[&StoredJob], due: &[String]) -> Result<(), StepError> {
        for (job, revision) in surplus(own, due) {
            self.jobs.delete(job, *revision).await?;
        }
        Ok(())
    }
}

/// The ended jobs that the history has no room for.
fn surplus<'a>(own: &[&'a StoredJob], due: &[String]) -> Vec<&'a StoredJob> {
    // Only its record keeps a stopped job from starting by itself.
    let kept: HashSet<&str> = due.iter().map(String::as_str).chain([""]).collect();
    let newest_first = own.iter().copied().rev();
    let ended = newest_first
        .filter(|(job, _)| job.state != JobState::Running && !kept.contains(job.subject.as_str()));
    // Successes must not push a failure out of sight.
    let (failed, others): (Vec<_>, Vec<_>) =
        ended.partition(|(job, _)| job.state == JobState::Failed);
    failed.into_iter().skip(HISTORY_MAX).chain(others.into_iter().skip(HISTORY_MAX)).collect()
}
