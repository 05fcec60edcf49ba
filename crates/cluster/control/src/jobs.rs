//! Operations on jobs, and their part in health.

use std::collections::BTreeSet;
use std::sync::Arc;

use jobs::{Job, JobError, JobKind, Jobs};
use runtime::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::{ErrorKind, UnixMillis};
use usage::RecountJob;

pub use jobs::JobState;

use crate::buckets::snapshot_jobs::SnapshotJobs;
use crate::handles::Control;
use crate::health::{Findings, HealthCheck};
use crate::operation::{Operation, OperationError, Progress};

/// Health reports a running job after this many failed steps in a row.
const FAILURES_MIN: u32 = 3;
/// Most failing jobs that health names.
const NAMED_MAX: usize = 10;
/// Health notes a refused job for a day.
const NOTED_MS: u64 = 86_400_000;

/// Lists the running and the recently ended jobs, the newest first.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListJobs;

/// Shows the progress of a job.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ShowJob {
    /// The job's id.
    pub id: String,
}

/// Stops a job, or dismisses a failed one. A fork or a table's transfer then fails. A kind's name only pauses its jobs.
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
    /// Whether it failed for a cause that its tenant must mend, such as a denial. That does not degrade health.
    #[serde(default)]
    pub is_refused: bool,
    /// Whether it was cancelled by the name of its kind. Its work waits until the job starts again.
    #[serde(default)]
    pub is_paused: bool,
}

impl From<Job> for JobInfo {
    fn from(job: Job) -> Self {
        Self {
            id: job.id(),
            time_left_ms: job.time_left().map(|left| left.as_millis() as u64),
            is_paused: job.is_paused(),
            kind: job.kind,
            state: job.state,
            done: job.progress.done,
            total: job.progress.total,
            unit: job.progress.unit,
            began_at_ms: job.began_at_ms,
            ended_at_ms: job.ended_at_ms,
            failures: job.failures,
            error: job.error,
            is_refused: job.is_refused,
        }
    }
}

impl JobInfo {
    /// Whether it only sums up running jobs of its kind.
    fn is_summary_of(&self, all: &[Self]) -> bool {
        let is_part = |job: &Self| job.kind == self.kind && job.id != self.id;
        self.id == self.kind && all.iter().any(|job| is_part(job) && job.state == JobState::Running)
    }

    fn note(&self, now: UnixMillis) -> Option<String> {
        let is_recent = self.ended_at_ms?.0.abs_diff(now.0) < NOTED_MS;
        let error = self.error.as_ref()?;
        let id = &self.id;
        (self.state == JobState::Failed && self.is_refused && is_recent).then(|| {
            format!("job {id} has failed with {error:?}; `undercroft job cancel {id}` dismisses this note")
        })
    }

    fn problem(&self) -> Option<String> {
        let verb = match self.state {
            JobState::Failed if !self.is_refused => "has failed",
            JobState::Running if self.failures >= FAILURES_MIN => "keeps failing",
            _ => return None,
        };
        let (id, error) = (&self.id, self.error.as_ref()?);
        let exception = match self.state {
            JobState::Failed => " (a fork or a table's transfer needs a new request instead)",
            _ => "",
        };
        Some(format!(
            "job {id} {verb} with {error:?}: remove the cause and run \
             `undercroft job start {id}`{exception}, or give up with `undercroft job cancel {id}`"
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
        let kinds = awaited_kinds(control);
        control.jobs.cancel_work(&self.id, &kinds).await.map(JobInfo::from)
    }
}

impl Operation for StartJob {
    const NAME: &'static str = "start_job";
    type Reply = JobInfo;
    type Error = JobError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let kinds = awaited_kinds(control);
        let job = match control.jobs.resume_work(&self.id, &kinds).await {
            Err(JobError::NotFound(id) | JobError::AlreadyDone(id)) if id == RecountJob::NAME => {
                control.jobs.submit(&id, "", Value::Null).await
            }
            resumed => resumed,
        };
        job.map(JobInfo::from)
    }
}

/// The kinds whose outcome a client awaits.
fn awaited_kinds(control: &Control) -> Vec<Arc<dyn JobKind>> {
    let snapshots = SnapshotJobs { engine: control.engine.clone(), gate: control.gate.clone() };
    let mut kinds: Vec<Arc<dyn JobKind>> = vec![Arc::new(snapshots)];
    if let Some(backups) = &control.table_backups {
        kinds.push(Arc::new(backups.clone()));
    }
    kinds
}

/// Gives health the running jobs, a problem for each failing one, and notes on refused and paused ones.
pub struct JobCheck {
    /// The cluster's jobs.
    pub jobs: Jobs,
    /// Gives the age of a note.
    pub clock: Arc<dyn Clock>,
}

#[async_trait::async_trait]
impl HealthCheck for JobCheck {
    async fn findings(&self) -> Option<Findings> {
        let jobs = self.jobs.list().await.ok()?;
        Some(judge(jobs.into_iter().map(JobInfo::from).collect(), self.clock.now()))
    }
}

fn judge(mut jobs: Vec<JobInfo>, now: UnixMillis) -> Findings {
    let mut notes: Vec<String> = jobs.iter().filter_map(|job| job.note(now)).collect();
    let distinct = || jobs.iter().filter(|job| !job.is_summary_of(&jobs));
    let mut problems: Vec<String> = distinct().filter_map(JobInfo::problem).collect();
    let running = distinct().filter(|job| job.state == JobState::Running).count();
    let gauges = vec![
        ("undercroft_jobs_running", running as u64),
        ("undercroft_jobs_failing", problems.len() as u64),
    ];
    for sentences in [&mut problems, &mut notes] {
        if sentences.len() > NAMED_MAX {
            sentences.truncate(NAMED_MAX);
            sentences.push("further jobs fail: see `undercroft job list`".to_owned());
        }
    }
    notes.extend(pause_notes(&jobs));
    jobs.retain(|job| job.state == JobState::Running);
    Findings { problems, notes, gauges, jobs, ..Findings::default() }
}

fn pause_notes(jobs: &[JobInfo]) -> Vec<String> {
    let paused = jobs.iter().filter(|job| job.is_paused);
    let kinds: BTreeSet<&str> = paused.map(|job| job.kind.as_str()).collect();
    let note = |kind: &str| {
        format!("jobs of the kind {kind} are paused; `undercroft job start {kind}` continues them")
    };
    kinds.into_iter().map(note).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_refused_job_is_a_note_for_a_day_or_until_it_is_dismissed() {
        for (state, hours, notes) in [("failed", 23, 1), ("failed", 25, 0), ("cancelled", 1, 0)] {
            let job = json!({
                "id": "x", "kind": "x", "state": state, "done": 0, "unit": "", "began_at_ms": 0,
                "ended_at_ms": 0, "failures": 1, "error": "denied", "is_refused": true,
            });
            let found = judge(
                vec![serde_json::from_value(job).expect("a job")],
                UnixMillis(hours * 3_600_000),
            );
            assert_eq!(found.notes.len(), notes, "{state} after {hours} hours");
            assert!(found.problems.is_empty());
        }
    }

    #[test]
    fn health_notes_a_pause_and_counts_no_job_twice() {
        let jobs =
            [("x", "running"), ("x.a", "running"), ("x.b", "cancelled")].map(|(id, state)| {
                json!({
                    "id": id, "kind": "x", "state": state, "done": 0, "unit": "", "began_at_ms": 0,
                    "failures": 3, "error": "offline", "is_paused": state == "cancelled",
                })
            });
        let found = judge(serde_json::from_value(json!(jobs)).expect("jobs"), UnixMillis(0));
        assert_eq!(found.gauges, [("undercroft_jobs_running", 1), ("undercroft_jobs_failing", 1)]);
        assert!(matches!(found.notes.as_slice(), [note] if note.contains("job start x`")));
    }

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
            let found = judge(vec![serde_json::from_value(job).expect("a job")], UnixMillis(0));
            assert_eq!((found.jobs.len(), found.problems.len()), running_and_problems, "{state}");
            assert!(found.problems.iter().all(|problem| problem.contains(r"no\nroute")));
        }
    }
}
