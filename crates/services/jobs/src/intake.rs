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
        let name = self.kind.name();
        let of_kind = || all.iter().filter(|(job, _)| job.kind == name);
        let whole = of_kind().find(|(job, _)| job.subject.is_empty());
        let own: Vec<&StoredJob> = of_kind().filter(|(job, _)| !job.subject.is_empty()).collect();
        if !self.kind.has_subjects() {
            self.trim_history(&own, &[]).await?;
            let may_start = whole.is_none_or(|(job, _)| job.state == JobState::Done);
            return Ok(may_start && self.kind.is_due().await? && self.submit("", whole).await?);
        }
        let due = self.kind.due_subjects().await?;
        self.trim_history(&own, &due).await?;
        self.update_summary(whole, &own, &due).await?;
        self.end_pauses(whole, &own, &due).await?;
        self.serve_subjects(&own, &due).await
    }

    /// Keeps the kind's summary running while it has work. A cancelled one waits for its operator, and stops no new job.
    async fn update_summary(
        &self,
        summary: Option<&StoredJob>,
        own: &[&StoredJob],
        due: &[String],
    ) -> Result<(), StepError> {
        let is_stopped = |subject: &String| {
            own.iter().any(|(job, _)| job.subject == *subject && job.stop_cause().is_some())
        };
        let has_work = own.iter().any(|(job, _)| job.is_open()) || !due.iter().all(is_stopped);
        if has_work && summary.is_none_or(|(job, _)| job.state == JobState::Done) {
            self.submit("", summary).await?;
        } else if !has_work
            && let Some((job, revision)) = summary
            && job.state == JobState::Running
        {
            let mut done = job.clone();
            // Release 0.3 may have left the error of a step.
            done.resume();
            done.end(JobState::Done, self.jobs.runtime.clock.now());
            self.jobs.write(&done, Some(*revision)).await?;
        }
        Ok(())
    }

    /// Resumes a paused job whose work has ended without it, so that a step finds the outcome. Resumes all once the summary
    /// runs, because `job start` on release 0.3 changes only that record.
    async fn end_pauses(
        &self,
        summary: Option<&StoredJob>,
        own: &[&StoredJob],
        due: &[String],
    ) -> Result<(), StepError> {
        let is_started = summary.is_some_and(|(job, _)| job.state == JobState::Running);
        for (job, revision) in own.iter().copied() {
            if job.is_paused() && (is_started || !due.contains(&job.subject)) {
                let mut resumed = job.clone();
                resumed.resume();
                self.jobs.write(&resumed, Some(*revision)).await?;
            }
        }
        Ok(())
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
            if found.is_some_and(|(job, _)| job.is_open()) {
                continue;
            }
            if let Some((job, revision)) = found
                && let Some(cause) = job.stop_cause()
            {
                failure = self.abandon(subject, cause, *revision).await.err().or(failure);
            } else if running + submitted < RUNNING_MAX {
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
        let mut job =
            Job::new(self.kind.name(), subject, Value::Null, self.jobs.runtime.clock.now());
        if !subject.is_empty() {
            job.owner = self.kind.owner(subject).await?;
        }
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
    let kept: HashSet<&str> = due.iter().map(String::as_str).collect();
    let newest_first = own.iter().copied().rev();
    let ended =
        newest_first.filter(|(job, _)| !job.is_open() && !kept.contains(job.subject.as_str()));
    // Successes must not push a failure out of sight.
    let (failed, others): (Vec<_>, Vec<_>) =
        ended.partition(|(job, _)| job.state == JobState::Failed);
    failed.into_iter().skip(HISTORY_MAX).chain(others.into_iter().skip(HISTORY_MAX)).collect()
}
