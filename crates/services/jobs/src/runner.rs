//! The worker that decides which jobs run, and bounds their history.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use runtime::{Backoff, Progress, Throttle, Worker, timeout};
use serde_json::Value;
use tenancy::formats::is_format_3;
use tokio::task::{self, JoinSet};
use types::Revision;

use crate::slice::{JobSlice, SLICE};
use crate::{Job, JobError, JobKind, JobState, Jobs, StepError};

/// Most jobs that are kept after their end.
pub(crate) const HISTORY_MAX: usize = 100;
/// Most slices of one kind at a time. Each kind has its own places, so a hanging target stops no other kind.
const SLICES_PER_KIND: usize = 4;
const POLL: Duration = Duration::from_secs(3);
const BACKOFF_MAX: Duration = Duration::from_secs(300);

/// Runs the jobs of the kinds that it has, and leaves all others unchanged.
pub struct JobRunner {
    jobs: Jobs,
    throttle: Arc<Throttle>,
    kinds: Vec<Arc<dyn JobKind>>,
    slices: JoinSet<Result<(), JobError>>,
    /// The kind and id of each slice's job.
    active: HashMap<task::Id, (&'static str, String)>,
    /// The monotonic time at which the last slice of a running job ended.
    last_slices: HashMap<String, Duration>,
}

impl JobRunner {
    /// A runner whose steps take turns of `throttle`.
    pub fn new(jobs: Jobs, throttle: Arc<Throttle>, kinds: Vec<Arc<dyn JobKind>>) -> Self {
        let (active, last_slices) = (HashMap::new(), HashMap::new());
        Self { jobs, throttle, kinds, slices: JoinSet::new(), active, last_slices }
    }

    async fn round(&mut self) -> Result<Progress, StepError> {
        let clock = self.jobs.runtime.clock.clone();
        let mut ended = timeout(&*clock, SLICE, self.slices.join_next_with_id()).await.flatten();
        while let Some(joined) = ended {
            let task = joined.as_ref().map_or_else(|error| error.id(), |(task, _)| *task);
            if let Some((_, id)) = self.active.remove(&task) {
                self.last_slices.insert(id, clock.monotonic());
            }
            joined?.1?;
            ended = self.slices.try_join_next_with_id();
        }
        if !is_format_3(&*self.jobs.kv).await? {
            return Ok(Progress::Idle(POLL));
        }
        let mut all = self.jobs.read_all().await?;
        all.retain(|(job, _)| self.kinds.iter().any(|kind| kind.name() == job.kind));
        // Each slice rewrites its record, so the job that has waited longest comes first.
        all.sort_by_key(|(_, revision)| *revision);
        let (running, history): (Vec<_>, Vec<_>) =
            all.iter().partition(|(job, _)| job.state == JobState::Running);
        self.last_slices.retain(|id, _| running.iter().any(|(job, _)| job.id() == *id));
        for (job, revision) in running {
            self.start_slice(job, *revision);
        }
        for (job, revision) in history.into_iter().rev().skip(HISTORY_MAX) {
            // The record of a job without a subject keeps a cancelled job from starting by itself.
            if !job.subject.is_empty() {
                self.jobs.delete(job, *revision).await?;
            }
        }
        let is_busy = self.submit_due(&all).await? || !self.slices.is_empty();
        Ok(if is_busy { Progress::More } else { Progress::Idle(POLL) })
    }

    /// Does nothing while the job has a slice or backs off, or its kind has no free place.
    fn start_slice(&mut self, job: &Job, revision: Revision) {
        let Some(kind) = self.kinds.iter().find(|kind| kind.name() == job.kind) else { return };
        let (id, now) = (job.id(), self.jobs.runtime.clock.monotonic());
        let of_kind = || self.active.values().filter(|(kind, _)| *kind == job.kind);
        if of_kind().count() >= SLICES_PER_KIND
            || of_kind().any(|(_, active)| *active == id)
            || self.last_slices.get(&id).is_some_and(|last| now < *last + backoff(job.failures))
        {
            return;
        }
        let (jobs, throttle) = (self.jobs.clone(), self.throttle.clone());
        let slice = JobSlice { jobs, throttle, kind: kind.clone() };
        let task = self.slices.spawn(slice.run(job.clone(), revision));
        self.active.insert(task.id(), (kind.name(), id));
    }

    /// Returns whether it submitted a job.
    async fn submit_due(&self, all: &[(Job, Revision)]) -> Result<bool, StepError> {
        let mut has_submitted = false;
        for kind in &self.kinds {
            let found = all.iter().find(|(job, _)| job.id() == kind.name());
            if found.is_none_or(|(job, _)| job.state == JobState::Done) && kind.is_due().await? {
                let job = Job::new(kind.name(), "", Value::Null, self.jobs.runtime.clock.now());
                let read = found.map(|(_, revision)| *revision);
                has_submitted |= self.jobs.write(&job, read).await?.is_some();
            }
        }
        Ok(has_submitted)
    }
}

#[async_trait::async_trait]
impl Worker for JobRunner {
    fn name(&self) -> &'static str {
        "jobs"
    }

    fn about(&self) -> &'static str {
        "Runs the long, resumable work that `undercroft job list` shows."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.round().await.map_err(|error| error.message)
    }
}

/// 0, 1, 3, 7, … seconds.
fn backoff(failures: u32) -> Duration {
    // Each pause is a second short, so that a job without failures does not wait.
    let second = Duration::from_secs(1);
    Backoff::new(second, BACKOFF_MAX + second).nth_pause(failures) - second
}
