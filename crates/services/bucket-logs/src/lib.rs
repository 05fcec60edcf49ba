//! The access logs of buckets: each gateway collects records in bounded memory, and writes them as objects to the target buckets.
//!
//! As on AWS, delivery is best effort: a crash loses the records that were waiting.
//!
//! Not here: the text of a record (crate `api-s3`), and the stored setting (crate `objects`).

mod batches;
mod delivery;
mod names;
mod sources;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use objects::Engine;
use parking_lot::Mutex;
use runtime::{Progress, Runtime, Worker, timeout};
use tenancy::Gate;
use types::{BucketName, UnixMillis};

use batches::{LogBatch, LogBatches};
pub use sources::LogSource;
use sources::SourceFinder;

/// The longest pause of the worker, and so the longest wait of a full batch.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const DELIVERIES_AT_ONCE: usize = 8;
/// The longest wait for the last deliveries at shutdown.
const FLUSH_LIMIT: Duration = Duration::from_secs(5);

/// The handles and settings of [`BucketLogs`].
pub struct BucketLogsConfig {
    /// Reads the settings and stores the logs.
    pub engine: Engine,
    /// Decides whether a target takes a log.
    pub gate: Gate,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// The region in partitioned keys.
    pub region: String,
    /// The time for which a record waits for others.
    pub interval: Duration,
}

/// Collects and delivers access logs. Clones share the records. Run a clone as a [`Worker`], and call [`Self::flush`] at shutdown.
#[derive(Clone)]
pub struct BucketLogs(Arc<SharedLogs>);

struct SharedLogs {
    config: BucketLogsConfig,
    sources: SourceFinder,
    batches: Mutex<LogBatches>,
    /// Held during a round, so that a flush waits for the worker's deliveries.
    round: tokio::sync::Mutex<()>,
}

impl BucketLogs {
    /// Without any record.
    pub fn new(config: BucketLogsConfig) -> Self {
        let (sources, batches, round) = Default::default();
        count_lost(0);
        Self(Arc::new(SharedLogs { config, sources, batches, round }))
    }

    /// The bucket of this name, if it logs. A bucket without logging costs one read of the store in ten seconds.
    #[runtime::boxed]
    pub async fn source(&self, bucket: &BucketName) -> Option<LogSource> {
        self.0.sources.find(&self.0.config, bucket).await
    }

    /// Makes this gateway see at once that the bucket has begun to log.
    pub fn setting_changed(&self, bucket: &BucketName) {
        self.0.sources.forget(bucket);
    }

    /// Takes the records of a request at `time`, as whole `lines`. Drops them when the memory for records is full.
    pub fn append(&self, source: LogSource, time: UnixMillis, lines: &str) {
        let due = self.now() + self.0.config.interval;
        if !self.0.batches.lock().append(source, time, lines, due) {
            count_lost(lines.lines().count() as u64);
        }
    }

    /// Delivers all records, and gives up after five seconds.
    #[runtime::boxed]
    pub async fn flush(&self) {
        timeout(&*self.0.config.runtime.clock, FLUSH_LIMIT, self.deliver_due(Duration::MAX)).await;
        let lost = self.0.batches.lock().held_records();
        if lost > 0 {
            tracing::error!(lost, "the shutdown has lost records of buckets' access logs");
        }
    }

    fn now(&self) -> Duration {
        self.0.config.runtime.clock.monotonic()
    }

    async fn deliver_due(&self, now: Duration) {
        let _round = self.0.round.lock().await;
        let (due, dropped) = self.0.batches.lock().take_due(now);
        if dropped > 0 {
            tracing::warn!(
                lost = dropped,
                "buckets' access logs have lost records, because their delivery is too slow"
            );
        }
        let deliver = |batch| Box::pin(self.deliver(batch));
        futures::stream::iter(due).for_each_concurrent(DELIVERIES_AT_ONCE, deliver).await;
    }

    async fn deliver(&self, batch: LogBatch) {
        let Err(error) = delivery::deliver(&self.0.config, &batch).await else {
            metrics::counter!("undercroft_bucket_log_objects_total").increment(1);
            return self.0.batches.lock().release(&batch);
        };
        metrics::counter!("undercroft_bucket_log_failed_deliveries_total").increment(1);
        let (bucket, target) =
            (batch.source.bucket.name.clone(), batch.source.logging.target.clone());
        let retries = error.is_passing() && batch.may_retry();
        let lost = if retries { 0 } else { batch.records };
        if retries {
            self.0.batches.lock().retry(batch, self.now());
        } else {
            self.0.batches.lock().release(&batch);
        }
        count_lost(lost);
        tracing::warn!(%bucket, %target, lost, "an access log was not delivered: {error}");
    }
}

fn count_lost(records: u64) {
    metrics::counter!("undercroft_bucket_log_lost_records_total").increment(records);
}

#[async_trait::async_trait]
impl Worker for BucketLogs {
    fn name(&self) -> &'static str {
        "bucket-logs"
    }

    fn about(&self) -> &'static str {
        "Writes the access logs of buckets to their target buckets."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.deliver_due(self.now()).await;
        Ok(Progress::Idle(POLL_INTERVAL.min(self.0.config.interval)))
    }

    fn round_asked(&mut self) {
        self.0.batches.lock().close_all();
    }
}
