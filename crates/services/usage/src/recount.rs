//! The job `recount` completes the counters of the buckets that were made before format 3.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use jobs::{Job, JobKind, JobProgress, StepError, StepOutcome};
use kv::Kv;
use objects::{BucketUsage, Engine, Failure};
use runtime::Clock;
use serde::{Deserialize, Serialize};
use tenancy::directory;
use types::{BucketId, BucketName, ErrorKind};

/// A search that finds no uncounted bucket repeats after this many times its duration, within the two limits.
const REST_FACTOR: u32 = 1000;
const REST_MIN_S: u64 = 30;
const REST_MAX_S: u64 = 3600;

/// Recounts the buckets in order of name.
pub struct RecountJob {
    engine: Engine,
    kv: Arc<dyn Kv>,
    clock: Arc<dyn Clock>,
    /// Monotonic.
    next_search_s: AtomicU64,
}

#[derive(Default, Serialize, Deserialize)]
struct RecountCursor {
    /// The last bucket that this pass has finished.
    after: Option<String>,
    /// The engine's cursor. It holds only for this id, because buckets come and go meanwhile.
    within: Option<(BucketId, Vec<u8>)>,
    /// The first pass skips damaged buckets, so that they block no other. A second pass reports them.
    has_skipped: bool,
    is_second_pass: bool,
}

impl RecountJob {
    /// The name of the kind, and the id of its job.
    pub const NAME: &'static str = "recount";

    /// For the buckets of `engine`, whose directory is in `kv`.
    pub fn new(engine: Engine, kv: Arc<dyn Kv>, clock: Arc<dyn Clock>) -> Self {
        Self { engine, kv, clock, next_search_s: AtomicU64::new(0) }
    }

    async fn estimate(&self) -> Result<JobProgress, Failure> {
        let records =
            |it: &BucketUsage| if it.is_counted { 1 } else { 1 + it.objects() + it.markers };
        let total = self.engine.bucket_usages(None).await?.iter().map(records).sum();
        Ok(JobProgress { done: 0, total: Some(total), unit: "records".to_owned() })
    }

    /// Returns the next cursor, and the number of records that this step has passed.
    async fn advance(
        &self,
        mut cursor: RecountCursor,
    ) -> Result<(Option<RecountCursor>, u64), StepError> {
        let after = cursor.after.as_deref().map(BucketName::new).transpose()?;
        let (mut page, _) = directory::list_all(&*self.kv, after.as_ref(), 1).await?;
        let Some((name, bucket)) = page.pop() else {
            let second = RecountCursor { is_second_pass: true, ..RecountCursor::default() };
            return Ok((cursor.has_skipped.then_some(second), 0));
        };
        let within = cursor.within.take().filter(|(id, _)| *id == bucket.id);
        let (from, mut records) = (within.map(|(_, from)| from).unwrap_or_default(), 0);
        match self.engine.recount_step(bucket.id, &from).await {
            Ok(step) => {
                (cursor.within, records) = (step.next.map(|next| (bucket.id, next)), step.examined);
            }
            Err(Failure::NoSuchBucket) => {}
            Err(error) if error.kind() == ErrorKind::Corrupt && !cursor.is_second_pass => {
                cursor.has_skipped = true;
            }
            Err(error) => return Err(StepError::transient(format!("bucket {name}: {error}"))),
        }
        if cursor.within.is_none() {
            (cursor.after, records) = (Some(name.to_string()), records + 1);
        }
        Ok((Some(cursor), records))
    }
}

#[async_trait::async_trait]
impl JobKind for RecountJob {
    fn name(&self) -> &'static str {
        Self::NAME
    }

    fn runs_on_standby(&self) -> bool {
        true
    }

    async fn step(&self, job: &Job) -> Result<StepOutcome, StepError> {
        let stored: Option<RecountCursor> = serde_json::from_value(job.cursor.clone())?;
        let (cursor, mut progress) = match stored {
            Some(cursor) => (cursor, job.progress.clone()),
            None => (RecountCursor::default(), self.estimate().await?),
        };
        let (cursor, records) = self.advance(cursor).await?;
        progress.done += records;
        progress.total = progress.total.filter(|_| cursor.is_some()).max(Some(progress.done));
        Ok(StepOutcome { cursor: cursor.map(serde_json::to_value).transpose()?, progress })
    }

    async fn is_due(&self) -> Result<bool, StepError> {
        let began = self.clock.monotonic();
        if began.as_secs() < self.next_search_s.load(Ordering::Relaxed) {
            return Ok(false);
        }
        let is_due = self.engine.bucket_usages(None).await?.iter().any(|it| !it.is_counted);
        if !is_due {
            let rest = self.clock.monotonic().saturating_sub(began) * REST_FACTOR;
            let next = began.as_secs() + rest.as_secs().clamp(REST_MIN_S, REST_MAX_S);
            self.next_search_s.store(next, Ordering::Relaxed);
        }
        Ok(is_due)
    }
}
