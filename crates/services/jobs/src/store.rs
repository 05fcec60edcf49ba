//! Reads and changes the records of jobs.

use std::sync::Arc;

use kv::control::{self, JOB};
use kv::lease::BatchIds;
use kv::{Batch, Contended, Cursor, Key, KeyRange, Kv, KvError, Write, commit_known, transact};
use runtime::Runtime;
use serde_json::Value;
use tenancy::formats::is_format_3;
use types::{ErrorKind, Revision};

use crate::summary::summarize;
use crate::{Job, JobState};

/// Most running jobs of one kind. Concurrent submissions may exceed it by one each.
pub(crate) const RUNNING_MAX: usize = 256;
const ID_MAX_BYTES: usize = 320;

/// The jobs of a cluster.
#[derive(Clone)]
pub struct Jobs {
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) runtime: Runtime,
    writer: BatchIds,
}

/// An operation on jobs failed.
#[derive(Debug, thiserror::Error)]
pub enum JobError {
    /// No job has this id.
    #[error("there is no job {0:?}; `undercroft job list` shows the jobs")]
    NotFound(String),
    /// No job can have this id.
    #[error(
        "the id of a job has 1 to {ID_MAX_BYTES} letters, digits, dots, hyphens and underscores"
    )]
    InvalidId,
    /// The job has no steps left to cancel or resume.
    #[error("job {0} is already done; nothing was changed")]
    AlreadyDone(String),
    /// The job is cancelled, but its work could not be abandoned for this cause.
    #[error("job {0} is cancelled, but its work may still finish: {1}; cancel it again")]
    NotStopped(String, String),
    /// The client may have seen the failure, so the work cannot continue.
    #[error(
        "the work of job {0} has failed and cannot continue: its tenant must request it again, and \
         `undercroft job cancel {0}` dismisses the failure"
    )]
    WorkFailed(String),
    /// The limit of running jobs is reached.
    #[error("{RUNNING_MAX} jobs of this kind are running; wait for one to end, or cancel one")]
    TooMany,
    /// The cluster does not use format 3.
    #[error("jobs need a finalized upgrade: run `undercroft upgrade finalize`")]
    NotFinalized,
    /// The metadata store failed.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl From<Contended> for JobError {
    fn from(error: Contended) -> Self {
        Self::Store(error.into())
    }
}

impl JobError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotFound(_) => ErrorKind::NotFound,
            Self::InvalidId => ErrorKind::Invalid,
            Self::AlreadyDone(_) | Self::WorkFailed(_) | Self::NotFinalized => ErrorKind::Conflict,
            Self::TooMany | Self::NotStopped(..) => ErrorKind::Unavailable,
            Self::Store(error) => error.kind(),
        }
    }
}

impl Jobs {
    /// A handle that commits under the ids of `writer`.
    pub fn new(kv: Arc<dyn Kv>, runtime: Runtime, writer: BatchIds) -> Self {
        Self { kv, runtime, writer }
    }

    /// Starts a job at `cursor`, or returns the running job of this kind and subject. Replaces one that has ended.
    ///
    /// # Errors
    /// [`JobError::NotFinalized`], [`JobError::InvalidId`], [`JobError::TooMany`], and those of the store.
    #[runtime::boxed]
    pub async fn submit(&self, kind: &str, subject: &str, cursor: Value) -> Result<Job, JobError> {
        if !is_format_3(&*self.kv).await? {
            return Err(JobError::NotFinalized);
        }
        let new = Job::new(kind, subject, cursor, self.runtime.clock.now());
        self.change(&new.id(), &|found| {
            Ok(found.filter(|job| job.state == JobState::Running).unwrap_or_else(|| new.clone()))
        })
        .await
    }

    /// All jobs that this release can read, the newest first.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn list(&self) -> Result<Vec<Job>, JobError> {
        let mut jobs: Vec<Job> = self.read_all().await?.into_iter().map(|(job, _)| job).collect();
        jobs.sort_by_key(|job| std::cmp::Reverse(job.began_at_ms));
        Ok(jobs.iter().map(|job| summarize(job.clone(), &jobs)).collect())
    }

    /// One job.
    ///
    /// # Errors
    /// [`JobError::NotFound`], [`JobError::InvalidId`], and those of the store.
    #[runtime::boxed]
    pub async fn get(&self, id: &str) -> Result<Job, JobError> {
        let found = control::read::<Job>(&*self.kv, &key(id)?).await?;
        let (job, _) = found.ok_or_else(|| JobError::NotFound(id.to_owned()))?;
        Ok(summarize(job, &self.list().await?))
    }

    /// The part of [`Self::cancel_work`] that changes the records of jobs. A slice under way still finishes.
    pub(crate) async fn cancel(&self, id: &str) -> Result<Job, JobError> {
        self.change_with_parts(id, &|job| {
            // Work fails only when the operator names its own job.
            job.keeps_work = job.id() != id;
            if job.state != JobState::Cancelled {
                job.end(JobState::Cancelled, self.runtime.clock.now());
            }
        })
        .await
    }

    /// The part of [`Self::resume_work`] that changes the records of jobs.
    pub(crate) async fn resume(&self, id: &str) -> Result<Job, JobError> {
        self.change_with_parts(id, &Job::resume).await
    }

    /// Edits a job that is not done. If it is a summary, the open jobs of its kind follow; a repetition completes that.
    async fn change_with_parts(
        &self,
        id: &str,
        edit: &(dyn Fn(&mut Job) + Sync),
    ) -> Result<Job, JobError> {
        let edit_named = |found: Option<Job>| -> Result<Job, JobError> {
            let mut job = unfinished(id, found)?;
            edit(&mut job);
            Ok(job)
        };
        let edit_part = |found: Option<Job>| -> Result<Job, JobError> {
            edit_named(found.filter(Job::is_open))
        };
        let named = self.change(id, &edit_named).await?;
        for part in self.list().await? {
            if part.kind != id || part.subject.is_empty() || !part.is_open() {
                continue;
            }
            match self.change(&part.id(), &edit_part).await {
                // A job that has ended meanwhile keeps its outcome.
                Ok(_) | Err(JobError::NotFound(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(summarize(named, &self.list().await?))
    }

    async fn change(
        &self,
        id: &str,
        decide: &(dyn Fn(Option<Job>) -> Result<Job, JobError> + Sync),
    ) -> Result<Job, JobError> {
        let takes_place = |job: &Job| job.state == JobState::Running && !job.subject.is_empty();
        transact(&self.runtime, || async move {
            let (before, read) = control::read::<Job>(&*self.kv, &key(id)?).await?.unzip();
            let after = decide(before.clone())?;
            if before.as_ref() == Some(&after) {
                return Ok(Some(after));
            }
            let starts = takes_place(&after) && !before.as_ref().is_some_and(takes_place);
            let competes = |job: &Job| takes_place(job) && job.kind == after.kind;
            if starts && self.list().await?.into_iter().filter(competes).count() >= RUNNING_MAX {
                return Err(JobError::TooMany);
            }
            Ok(self.write(&after, read).await?.map(|_| after))
        })
        .await
    }

    /// Skips records that this release cannot read, so that they stop no other job.
    pub(crate) async fn read_all(&self) -> Result<Vec<(Job, Revision)>, KvError> {
        let range = KeyRange::prefix(&JOB.prefix(&[])?);
        let mut cursor = Cursor::live(&*self.kv, range).page_entries(usize::MAX);
        let mut jobs = Vec::new();
        while let Some(entry) = cursor.next().await? {
            jobs.extend(control::parse(&entry.value).map(|job| (job, entry.revision)));
        }
        Ok(jobs)
    }

    /// Returns `None` when the record has changed since it was `read`.
    pub(crate) async fn write(
        &self,
        job: &Job,
        read: Option<Revision>,
    ) -> Result<Option<Revision>, JobError> {
        let mut batch = Batch::default();
        control::put(&mut batch, key(&job.id())?, read, job)?;
        // Jobs free what snapshots and backups kept. Each stands for work that the store has accepted already.
        batch.frees_room();
        Ok(commit_known(&*self.kv, (self.writer)(), batch).await?)
    }

    /// Keeps a record that has changed since it was `read`.
    pub(crate) async fn delete(&self, job: &Job, read: Revision) -> Result<(), JobError> {
        let (mut batch, key) = (Batch::default(), key(&job.id())?);
        batch.unchanged(key.clone(), Some(read)).write(Write::Delete(key));
        commit_known(&*self.kv, (self.writer)(), batch).await?;
        Ok(())
    }
}

fn key(id: &str) -> Result<Key, JobError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    if id.len() > ID_MAX_BYTES || !id.bytes().all(is_allowed) {
        return Err(JobError::InvalidId);
    }
    JOB.key(&[&id]).map_err(|_| JobError::InvalidId)
}

fn unfinished(id: &str, found: Option<Job>) -> Result<Job, JobError> {
    match found {
        None => Err(JobError::NotFound(id.to_owned())),
        Some(job) if job.state == JobState::Done => Err(JobError::AlreadyDone(id.to_owned())),
        Some(job) => Ok(job),
    }
}
