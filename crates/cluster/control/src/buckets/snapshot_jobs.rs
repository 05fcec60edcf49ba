//! The jobs of the kind `snapshots`. A subject is the id of a bucket and a task: `ID-fork` fills a fork, `ID-clean`
//! empties a failed one, and `ID-free-SNAPSHOT` frees what deleted snapshots have kept.

use jobs::{Job, JobKind, JobProgress, StepError, StepOutcome, WorkOutcome};
use object_records::snapshot::SnapshotWork;
use objects::{Engine, Failure, SnapshotError, WorkStep};
use serde_json::Value;
use tenancy::Gate;
use types::{AccountId, BucketId};

const FORK_SUFFIX: &str = "-fork";

/// Continues the work that requests on snapshots and forks leave.
pub struct SnapshotJobs {
    /// Keeps the records of the work, and does its steps.
    pub engine: Engine,
    /// Decides for the authors of forks.
    pub gate: Gate,
}

impl SnapshotJobs {
    async fn fill(&self, fork: BucketId) -> Result<WorkStep, StepError> {
        let step = self.engine.advance_snapshot_work(fork, &self.gate).await;
        if let Some(cause) = self.engine.fork_failure(fork).await? {
            let message = format!(
                "the fork {} serves nothing and must be deleted: {cause}",
                self.engine.fork_name(fork).await?
            );
            return Err(match step {
                Err(Failure::Damaged(_)) => StepError::permanent(message),
                _ => StepError::refused(message),
            });
        }
        // The record of the work also ends with its bucket, which is no success.
        match self.engine.conclude_fork(fork, None).await {
            Err(Failure::NoSuchBucket) => Err(StepError::refused("the fork was deleted")),
            concluded => Ok(concluded.and(step)?),
        }
    }
}

#[async_trait::async_trait]
impl JobKind for SnapshotJobs {
    fn name(&self) -> &'static str {
        "snapshots"
    }

    async fn step(&self, job: &Job) -> Result<StepOutcome, StepError> {
        let bucket = bucket_of(&job.subject)?;
        let step = if job.subject.ends_with(FORK_SUFFIX) {
            self.fill(bucket).await?
        } else if self.due_subjects().await?.contains(&job.subject) {
            self.engine.advance_snapshot_work(bucket, &self.gate).await?
        } else {
            // The work has ended, or the job of a later deletion includes it.
            WorkStep::Done
        };
        let mut progress = JobProgress { unit: "objects".to_owned(), ..job.progress.clone() };
        let WorkStep::Advanced(count) = step else {
            return Ok(StepOutcome { cursor: None, progress });
        };
        progress.done += count;
        Ok(StepOutcome { cursor: Some(Value::Null), progress })
    }

    fn has_subjects(&self) -> bool {
        true
    }

    async fn due_subjects(&self) -> Result<Vec<String>, StepError> {
        Ok(self.engine.snapshot_work().await?.iter().map(subject_of).collect())
    }

    async fn owner(&self, subject: &str) -> Result<Option<AccountId>, StepError> {
        match self.engine.snapshot_work_owner(bucket_of(subject)?).await {
            Err(Failure::Kv(error)) => Err(error.into()),
            // The job of a deleted or damaged bucket must still start, to end the work or to report the damage.
            found => Ok(found.ok()),
        }
    }

    async fn outcome(&self, subject: &str) -> Result<Option<WorkOutcome>, StepError> {
        let due = self.due_subjects().await?;
        if !subject.ends_with(FORK_SUFFIX) || due.iter().any(|due| due == subject) {
            return Ok(None);
        }
        match self.engine.conclude_fork(bucket_of(subject)?, None).await {
            Ok(()) => Ok(Some(WorkOutcome::Complete)),
            Err(Failure::NoSuchBucket | Failure::Snapshot(SnapshotError::ForkFailed)) => {
                Ok(Some(WorkOutcome::Failed))
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn abandon(&self, subject: &str, cause: &str) -> Result<(), StepError> {
        Ok(self.engine.fail_fork(bucket_of(subject)?, cause).await?)
    }
}

fn subject_of(work: &SnapshotWork) -> String {
    let bucket = work.bucket;
    match work.source {
        Some(_) if work.failure.is_some() => format!("{bucket}-clean"),
        Some(_) => format!("{bucket}{FORK_SUFFIX}"),
        None => format!("{bucket}-free-{}", work.deleted_snapshot),
    }
}

fn bucket_of(subject: &str) -> Result<BucketId, StepError> {
    let bucket = subject.split_once('-').and_then(|(id, _)| id.parse().ok());
    bucket.ok_or_else(|| StepError::permanent("the job names no bucket"))
}
