//! The record `/jobs/ID`.

use std::time::Duration;

use kv::control::FORMAT_VERSION;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use types::{AccountId, UnixMillis};

pub(crate) const CANCELLED_CAUSE: &str = "an operator cancelled the job";

/// The latest run of one kind of work on one subject.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Job {
    v: u32,
    /// See [`crate::JobKind::name`].
    pub kind: String,
    /// What it works on, such as a bucket's name; empty for the whole cluster.
    pub subject: String,
    /// Whether it runs.
    pub state: JobState,
    /// The arguments and position of the next step. Only the kind interprets it.
    pub cursor: Value,
    /// The progress at the cursor.
    pub progress: JobProgress,
    /// Monotonic time that its successful steps took, including their waits for the throttle.
    pub worked_ms: u64,
    /// When it was submitted.
    pub began_at_ms: UnixMillis,
    /// When it stopped running.
    pub ended_at_ms: Option<UnixMillis>,
    /// Steps that failed since the last successful one.
    pub failures: u32,
    /// The error of the last step.
    pub error: Option<String>,
    /// Set when it failed for a cause that the tenant must mend; see [`crate::StepError::refused`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_refused: bool,
    /// Counts only while the job is cancelled, because release 0.3 keeps the field when it resumes one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) keeps_work: bool,
    /// See [`crate::JobKind::owner`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) owner: Option<AccountId>,
    /// Fields of a newer release survive a rewrite.
    #[serde(flatten)]
    unknown: Map<String, Value>,
}

/// Whether a job runs, or why it ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// Steps remain.
    Running,
    /// The last step succeeded.
    Done,
    /// A step failed permanently.
    Failed,
    /// An operator stopped it.
    Cancelled,
}

/// How much of a job is done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobProgress {
    /// Units done.
    pub done: u64,
    /// An estimate of all units, if the kind has one.
    pub total: Option<u64>,
    /// A plural noun, such as `bytes` or `versions`.
    pub unit: String,
}

impl Job {
    pub(crate) fn new(kind: &str, subject: &str, cursor: Value, now: UnixMillis) -> Self {
        Self {
            v: FORMAT_VERSION,
            kind: kind.to_owned(),
            subject: subject.to_owned(),
            state: JobState::Running,
            cursor,
            progress: JobProgress::default(),
            worked_ms: 0,
            began_at_ms: now,
            ended_at_ms: None,
            failures: 0,
            error: None,
            is_refused: false,
            keeps_work: false,
            owner: None,
            unknown: Map::new(),
        }
    }

    /// `KIND`, or `KIND.SUBJECT`.
    pub fn id(&self) -> String {
        match self.subject.as_str() {
            "" => self.kind.clone(),
            subject => format!("{}.{subject}", self.kind),
        }
    }

    /// The remaining time at the average speed so far; `None` unless the job advances towards a known total.
    pub fn time_left(&self) -> Option<Duration> {
        if self.state != JobState::Running || self.failures > 0 {
            return None;
        }
        let JobProgress { done, total, .. } = self.progress;
        let left = total?.checked_sub(done).filter(|left| *left > 0)?;
        let left_ms = (u128::from(self.worked_ms) * u128::from(left)).checked_div(done.into())?;
        u64::try_from(left_ms).ok().map(Duration::from_millis)
    }

    /// Whether it was cancelled by the name of its kind. Its work then waits, and does not fail.
    pub fn is_paused(&self) -> bool {
        self.state == JobState::Cancelled && self.keeps_work
    }

    /// Whether it runs or is paused.
    pub(crate) fn is_open(&self) -> bool {
        self.state == JobState::Running || self.is_paused()
    }

    /// Why the job waits for an operator; `None` if it runs or may start again by itself.
    pub(crate) fn stop_cause(&self) -> Option<&str> {
        match self.state {
            JobState::Cancelled => Some(CANCELLED_CAUSE),
            JobState::Failed if !self.is_refused => {
                Some(self.error.as_deref().unwrap_or("the job failed"))
            }
            JobState::Running | JobState::Done | JobState::Failed => None,
        }
    }

    pub(crate) fn resume(&mut self) {
        self.state = JobState::Running;
        self.ended_at_ms = None;
        self.failures = 0;
        self.error = None;
        self.is_refused = false;
        self.keeps_work = false;
    }

    pub(crate) fn end(&mut self, state: JobState, now: UnixMillis) {
        (self.state, self.ended_at_ms) = (state, Some(now));
    }
}
