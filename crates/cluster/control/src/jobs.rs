//! Operations on jobs, and their part in health.

use jobs::{Job, JobError, Jobs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::{ErrorKind, UnixMillis};
use usage::RecountJob;

pub use jobs::JobState;

use crate::handles::Control;
use crate::health::{Findings, HealthCheck};
use crate::operation::{Operation, OperationError, Progress};

/// Health reports a running job after this many failed steps in a row.
const FAILURES_MIN: u32 = 3;
/// Most failing jobs that health names.
const NAMED_MAX: usize = 10;

/// Lists the running and the recently ended jobs, the newest first.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListJobs;

/// Shows the progress of a job.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ShowJob {
    /// The job's id.
    pub id: String,
}

/// Stops a job. The work that it has done remains.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct CancelJob {
    /// The job's id.
    pub id: String,
}

/// Continues a cancelled or failed job, or retries a failing one at once. `recount` may be started at any time.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct StartJob {
    /// The job's id.
    pub id: String,
}

/// A piece of long, resumable work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobInfo {
    /// `KIND`, or `KIND.SUBJECT`.
    pub id: String,
    /// The kind of work, such as `recount`.
    pub kind: String,
    /// `running`, `done`, `failed` or `cancelled`.
    #[schemars(with = "String")]
    pub state: JobState,
    /// Units done.
    pub done: u64,
    /// An estimate of all units; `null` if unknown.
    pub total: Option<u64>,
    /// A plural noun, such as `bytes`; empty before the first step.
    pub unit: String,
    /// The remaining time at the average speed so far; `null` if unknown.
    pub time_left_ms: Option<u64>,
    /// When it was submitted, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub began_at_ms: UnixMillis,
    /// When it ended; `null` while it runs.
    #[schemars(with = "Option<u64>")]
    pub ended_at_ms: Option<UnixMillis>,
    /// Steps that failed since the last successful one.
    pub failures: u32,
    /// The error of the last step.
    pub error: Option<String>,
}

impl From<Job> for JobInfo {
    fn from(job: Job) -> Self {
        Self {
            id: job.id(),
            time_left_ms: job.time_left().map(|left| left.as_millis() as u64),
            kind: job.kind,
            state: job.state,
            done: job.progress.done,
            total: job.progress.total,
            unit: job.progress.unit,
            began_at_ms: job.began_at_ms,
            ended_at_ms: job.ended_at_ms,
            failures: job.failures,
            error: job.error,
        }
    }
}

impl JobInfo {
    fn problem(&self) -> Option<String> {
        let verb = match self.state {
            JobState::Failed => "has failed",
            JobState::Running if self.failures >= FAILURES_MIN => "keeps failing",
            _ => return None,
        };
        let (id, error) = (&self.id, self.error.as_ref()?);
        Some(format!(
            "job {id} {verb} with {error:?}, and keeps its progress: remove the cause and run \
             `undercroft job start {id}`, or give up with `undercroft job cancel {id}`"
        ))
    }
}

impl OperationError for JobError {
    fn kind(&self) -> ErrorKind {
        JobError::kind(self)
    }
}

impl Operation for ListJobs {
    const NAME: &'static str = "jobs";
    type Reply = Vec<JobInfo>;
    type Error = JobError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        Ok(control.jobs.list().await?.into_iter().map(JobInfo::from).collect())
    }
}

impl Operation for ShowJob {
    const NAME: &'static str = "show_job";
    type Reply = JobInfo;
    type Error = JobError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        control.jobs.get(&self.id).await.map(JobInfo::from)
    }
}

impl Operation for CancelJob {
    const NAME: &'static str = "cancel_job";
    type Reply = JobInfo;
    type Error = JobError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        control.jobs.cancel(&self.id).await.map(JobInfo::from)
    }
}

impl Operation for StartJob {
    const NAME: &'static str = "start_job";
    type Reply = JobInfo;
    type Error = JobError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let job = match control.jobs.resume(&self.id).await {
            Err(JobError::NotFound(id) | JobError::AlreadyDone(id)) if id == RecountJob::NAME => {
                control.jobs.submit(&id, "", Value::Null).await
            }
            resumed => resumed,
        };
        job.map(JobInfo::from)
    }
}

/// Gives health the running jobs, and a problem for each failing one.
pub struct JobCheck(pub Jobs);

#[async_trait::async_trait]
impl HealthCheck for JobCheck {
    async fn findings(&self) -> Option<Findings> {
        Some(judge(self.0.list().await.ok()?.into_iter().map(JobInfo::from).collect()))
    }
}

fn judge(mut jobs: Vec<JobInfo>) -> Findings {
    let mut problems: Vec<String> = jobs.iter().filter_map(JobInfo::problem).collect();
    jobs.retain(|job| job.state == JobState::Running);
    let gauges = vec![
        ("undercroft_jobs_running", jobs.len() as u64),
        ("undercroft_jobs_failing", problems.len() as u64),
    ];
    if problems.len() > NAMED_MAX {
        problems.truncate(NAMED_MAX);
        problems.push("further jobs fail: see `undercroft job list`".to_owned());
    }
    Findings { problems, gauges, jobs, ..Findings::default() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn health_names_failed_and_failing_jobs_only() {
        for (state, failures, running_and_problems) in [
            ("running", 2, (1, 0)),
            ("running", 3, (1, 1)),
            ("failed", 1, (0, 1)),
            ("cancelled", 9, (0, 0)),
        ] {
            let job = json!({
                "id": "x", "kind": "x", "state": state, "done": 0, "unit": "", "began_at_ms": 0,
                "failures": failures, "error": "no\nroute",
            });
            let found = judge(vec![serde_json::from_value(job).expect("a job")]);
            assert_eq!((found.jobs.len(), found.problems.len()), running_and_problems, "{state}");
            assert!(found.problems.iter().all(|problem| problem.contains(r"no\nroute")));
        }
    }
}
