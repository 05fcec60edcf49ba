//! The worker that decides which jobs run.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use runtime::{Backoff, Progress, Throttle, Worker, timeout};
use tenancy::formats::is_format_3;
use tokio::task::{self, JoinSet};
use types::Revision;

use crate::intake::JobIntake;
use crate::kind::guarded;
use crate::slice::{JobSlice, SLICE};
use crate::{Job, JobError, JobKind, JobState, Jobs, StepError};

/// Most slices of one kind at a time. Each kind has its own places, so a hanging target stops no other kind.
const SLICES_PER_KIND: usize = 4;
const POLL: Duration = Duration::from_secs(3);
const BACKOFF_MAX: Duration = Duration::from_secs(300);

/// Runs the jobs of the kinds that it has, and leaves all others unchanged.
pub struct JobRunner {
    jobs: Jobs,
    throttle: Arc<Throttle>,
    intakes: Vec<JobIntake>,
    slices: JoinSet<Result<(), JobError>>,
    /// The kind and id of each slice's job.
    active: HashMap<task::Id, (&'static str, String)>,
    /// The monotonic time at which the last slice of a running job ended.
    last_slices: HashMap<String, Duration>,
}

impl JobRunner {
    /// A runner whose steps take turns of `throttle`.
    pub fn new(jobs: Jobs, throttle: Arc<Throttle>, kinds: Vec<Arc<dyn JobKind>>) -> Self {
        let intakes = kinds.into_iter().map(|kind| JobIntake::new(jobs.clone(), kind)).collect();
        Self {
            jobs,
            throttle,
            intakes,
            slices: JoinSet::new(),
            active: HashMap::new(),
            last_slices: HashMap::new(),
        }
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
        let is_standby = tenancy::site::refusal(&*self.jobs.kv).await?.is_some();
        let mut all = self.jobs.read_all().await?;
        // Each slice rewrites its record, so the job that has waited longest comes first.
        all.sort_by_key(|(_, revision)| *revision);
        let running: Vec<_> =
            all.iter().filter(|(job, _)| job.state == JobState::Running).collect();
        self.last_slices.retain(|id, _| running.iter().any(|(job, _)| job.id() == *id));
        for (job, revision) in running {
            let rests = |it: &JobIntake| it.kind.name() == job.kind && !it.kind.runs_on_standby();
            if !(is_standby && self.intakes.iter().any(rests)) {
                self.start_slice(job, *revision);
            }
        }
        let mut is_busy = !self.slices.is_empty();
        let mut failure = None;
        for intake in self.intakes.iter_mut().filter(|it| !is_standby || it.kind.runs_on_standby())
        {
            match guarded(Box::pin(intake.round(&all))).await {
                Ok(has_submitted) => is_busy |= has_submitted,
                Err(error) => failure = Some(error),
            }
        }
        // A worker pauses after an error, so one kind's error counts only when no job would wait for that.
        if is_busy {
            return Ok(Progress::More);
        }
        failure.map_or(Ok(Progress::Idle(POLL)), Err)
    }

    /// Does nothing while the job has a slice or backs off, or its kind has no free place.
    fn start_slice(&mut self, job: &Job, revision: Revision) {
        let mut kinds = self.intakes.iter().map(|intake| &intake.kind);
        let Some(kind) = kinds.find(|kind| kind.name() == job.kind) else { return };
        if kind.has_subjects() && job.subject.is_empty() {
            // A summary has no steps.
            return;
        }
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
