//! The job that measures prefixes, and the worker that stores reads and starts that job on each observed day.

use std::time::Duration;

use jobs::{Job, JobKind, JobProgress, Jobs, StepError, StepOutcome};
use kv::{Batch, Direction, KvError, Write, commit_known, control};
use lifecycle::{RuleCalendar, VersionFacts};
use objects::Failure;
use runtime::{Progress, Worker};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tenancy::directory;
use types::BucketName;

use crate::queries::AccessPatterns;
use crate::sizes::BucketSizes;

const JOB_KIND: &str = "prefix-sizes";
const DELETES_PER_STEP: usize = 64;
/// An object that expires within this time saves no month's price, so it counts as too young to move.
const MONTH_DAYS: u64 = 30;
const TICK_MAX_MS: u64 = 60_000;

#[derive(Default, Serialize, Deserialize)]
struct ScanCursor {
    /// The last finished bucket.
    done: Option<String>,
    /// The sums of the next bucket, and the last key in them.
    open: Option<(BucketSizes, String)>,
}

#[async_trait::async_trait]
impl JobKind for AccessPatterns {
    fn name(&self) -> &'static str {
        JOB_KIND
    }

    fn runs_on_standby(&self) -> bool {
        true
    }

    async fn step(&self, job: &Job) -> Result<StepOutcome, StepError> {
        let mut cursor = ScanCursor::deserialize(&job.cursor).unwrap_or_default();
        let (done, total) = (job.progress.done, Some(self.engine.metrics_snapshot().objects));
        let total = total.filter(|total| *total >= done);
        let mut progress = JobProgress { done, total, unit: "objects".to_owned() };
        if let Some((mut sizes, after)) = cursor.open.take() {
            match self.add_page(&mut sizes, &after, &mut progress.done).await? {
                Some(last) => cursor.open = Some((sizes, last)),
                None => {
                    self.store_sizes(&sizes).await?;
                    cursor.done = Some(sizes.bucket);
                }
            }
        } else {
            let done = cursor.done.as_deref().map(BucketName::new).transpose()?;
            let next = directory::list_all(self.kv(), done.as_ref(), 1).await?.0.pop();
            if self.forget_between(done.as_ref(), next.as_ref().map(|it| &it.0)).await? {
                let Some((name, entry)) = next else {
                    progress.total = Some(progress.done);
                    return Ok(StepOutcome { cursor: None, progress });
                };
                cursor.open = Some((BucketSizes::new(name.as_str(), entry.id), String::new()));
            }
        }
        Ok(StepOutcome { cursor: Some(serde_json::to_value(cursor)?), progress })
    }
}

impl AccessPatterns {
    /// The worker that every machine runs.
    pub fn worker(&self, jobs: Jobs) -> impl Worker + use<> {
        PatternWorker { patterns: self.clone(), jobs, is_asked: false, owes_scan: false }
    }

    /// Returns the last key if more may follow.
    async fn add_page(
        &self,
        sizes: &mut BucketSizes,
        after: &str,
        seen: &mut u64,
    ) -> Result<Option<String>, Failure> {
        let Some(rules) = self.rules_of(sizes).await? else { return Ok(None) };
        let (id, day_ms) = (sizes.id, self.recorder.day_ms);
        let now = self.recorder.runtime.clock.certain().0;
        let calendar = RuleCalendar::with_day(self.engine.lifecycle_day());
        let mut visit = |object: &VersionFacts<'_>| {
            let expiry = rules.expiry(object, calendar);
            let stays = expiry.is_none_or(|expiry| expiry.at.0 > now + MONTH_DAYS * day_ms);
            sizes
                .add(object, if stays { now.saturating_sub(object.written.0) / day_ms } else { 0 });
            *seen += 1;
        };
        let last = self.engine.visit_current(id, after, &mut visit).await?;
        sizes.trim(last.as_deref().unwrap_or_default());
        Ok(last)
    }

    /// The write has no guard, so a store that is short of reserve refuses it.
    async fn store_sizes(&self, sizes: &BucketSizes) -> Result<(), KvError> {
        let (key, mut batch) = (BucketSizes::key(&sizes.bucket)?, Batch::default());
        let value = (!sizes.prefixes.is_empty()).then(|| control::encode(sizes)).transpose()?;
        if self.kv().get(&key).await?.as_ref().map(|found| &*found.value) == value.as_deref() {
            return Ok(());
        }
        match value {
            Some(value) => batch.put(key, value),
            None => batch.write(Write::Delete(key)),
        };
        commit_known(self.kv(), (self.recorder.writer)(), batch).await.map(drop)
    }

    /// Deletes records of deleted buckets between two neighbours in the directory. Returns whether none was left.
    async fn forget_between(
        &self,
        after: Option<&BucketName>,
        before: Option<&BucketName>,
    ) -> Result<bool, KvError> {
        let mut range = Some(BucketSizes::range()?);
        if let Some(name) = after {
            let start = BucketSizes::key(name.as_str())?.successor();
            range = range.and_then(|range| range.starting_at(start));
        }
        if let Some(name) = before {
            let end = BucketSizes::key(name.as_str())?;
            range = range.and_then(|range| range.ending_before(end));
        }
        let Some(range) = range else { return Ok(true) };
        let stale = self.kv().scan(&range, DELETES_PER_STEP, Direction::Forward).await?.entries;
        if stale.is_empty() {
            return Ok(true);
        }
        let mut batch = Batch::default();
        batch.writes.extend(stale.into_iter().map(|entry| Write::Delete(entry.key)));
        commit_known(self.kv(), (self.recorder.writer)(), batch).await.map(|_| false)
    }
}

struct PatternWorker {
    patterns: AccessPatterns,
    jobs: Jobs,
    is_asked: bool,
    owes_scan: bool,
}

#[async_trait::async_trait]
impl Worker for PatternWorker {
    fn name(&self) -> &'static str {
        "access-patterns"
    }

    fn about(&self) -> &'static str {
        "Stores which objects and prefixes clients have read through this machine."
    }

    fn is_local(&self) -> bool {
        true
    }

    fn round_asked(&mut self) {
        self.is_asked = true;
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let recorder = &self.patterns.recorder;
        if self.is_asked || recorder.is_due().await.map_err(|error| error.to_string())? {
            self.owes_scan |= recorder.store().await.map_err(|error| error.to_string())?;
        }
        if self.owes_scan {
            self.jobs.submit(JOB_KIND, "", Value::Null).await.map_err(|error| error.to_string())?;
        }
        (self.is_asked, self.owes_scan) = (false, false);
        Ok(Progress::Idle(Duration::from_millis(recorder.day_ms.min(TICK_MAX_MS))))
    }
}
