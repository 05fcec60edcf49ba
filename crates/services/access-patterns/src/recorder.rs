//! Counts this machine's reads, and merges them into the cluster's history.

use std::sync::Arc;
use std::time::Duration;

use kv::lease::BatchIds;
use kv::{Batch, Kv, KvError, commit_known, control, transact};
use runtime::Runtime;
use tenancy::ObjectRef;
use tenancy::formats::is_format_3;
use tenancy::metering::{MeteredRequest, Payer, RequestMeter, Resource};
use tokio::sync::{Mutex, MutexGuard};
use types::{AccountId, SessionId};

use crate::history::{DAY_MS, HOUR_MS, ReadHistory, ServerReport};
use crate::last_read::{TouchedCells, hash};
use crate::top::{ObjectName, ReadCounters, TopReads};

/// The longest wait of reads that end no prefix's idleness.
const BUSY_INTERVAL_MS: u64 = 5 * 60_000;

pub(crate) struct ReadRecorder {
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) runtime: Runtime,
    pub(crate) writer: BatchIds,
    /// The length of a day of lifecycle rules.
    pub(crate) day_ms: u64,
    session: SessionId,
    touched: TouchedCells,
    counters: ReadCounters,
    unstored: Mutex<UnstoredReads>,
}

#[derive(Default)]
struct UnstoredReads {
    report: ServerReport,
    /// Waits until the report's counts are known to be stored.
    next_top: TopReads,
    stored_at_ms: Option<u64>,
}

impl RequestMeter for ReadRecorder {
    fn count(&self, request: &MeteredRequest<'_>) {
        if let (Some(Payer { tenant, resource: Resource::Bucket(bucket) }), Some(key)) =
            (request.payer, request.read_key)
        {
            self.add(*tenant, bucket.as_str(), key.as_str());
        }
    }

    fn count_copy_source(&self, ObjectRef { bucket, key }: &ObjectRef) {
        self.add(bucket.owner, bucket.name.as_str(), key.as_str());
    }
}

impl ReadRecorder {
    pub(crate) fn new(kv: Arc<dyn Kv>, runtime: Runtime, writer: BatchIds, day: Duration) -> Self {
        let (session, day_ms) = (writer().session, day.as_millis().max(1) as u64);
        let (touched, counters, unstored) = Default::default();
        Self { kv, runtime, writer, day_ms, session, touched, counters, unstored }
    }

    /// The stored history with this machine's latest reads.
    pub(crate) async fn history(&self) -> Result<ReadHistory, KvError> {
        let unstored = self.gather().await;
        let (mut history, _) = ReadHistory::load(&*self.kv).await?;
        history.add(self.session, &unstored.report);
        history.top.merge(&unstored.next_top);
        Ok(history)
    }

    /// Whether [`Self::store`] is worth a write.
    pub(crate) async fn is_due(&self) -> Result<bool, KvError> {
        let unstored = self.gather().await;
        let ServerReport { uptime_ms, touched, .. } = &unstored.report;
        let waited_ms = unstored.stored_at_ms.map_or(u64::MAX, |at| uptime_ms - at);
        if touched.is_empty() {
            return Ok(waited_ms >= HOUR_MS);
        }
        let (history, _) = ReadHistory::load(&*self.kv).await?;
        Ok(waited_ms >= BUSY_INTERVAL_MS || history.last_reads.has_idle(touched, history.day()))
    }

    /// Returns whether the write began a new observed day. A failed or cancelled call keeps the reads for the next.
    pub(crate) async fn store(&self) -> Result<bool, KvError> {
        if !is_format_3(&*self.kv).await? {
            return Ok(false);
        }
        let mut unstored = self.gather().await;
        let UnstoredReads { report, next_top, stored_at_ms } = &mut *unstored;
        if report.top.is_none() {
            (report.top, report.sequence) = (Some(std::mem::take(next_top)), report.sequence + 1);
        }
        let sent = &*report;
        let is_new_day = transact(&self.runtime, || self.commit(sent)).await?;
        report.touched.clear();
        (report.top, *stored_at_ms) = (None, Some(report.uptime_ms));
        Ok(is_new_day)
    }

    fn add(&self, owner: AccountId, bucket: &str, key: &str) {
        self.touched.add(bucket, key);
        let name = || ObjectName(owner, bucket.to_owned(), key.to_owned());
        self.counters.add(hash(hash(owner.get(), bucket), key), name);
    }

    async fn commit(&self, report: &ServerReport) -> Result<Option<bool>, KvError> {
        let (mut history, read) = ReadHistory::load(&*self.kv).await?;
        let (last_day, mut batch) = (history.day(), Batch::default());
        history.add(self.session, report);
        control::put(&mut batch, ReadHistory::key()?, read, &history)?;
        let revision = commit_known(&*self.kv, (self.writer)(), batch).await?;
        Ok(revision.map(|_| history.day() > last_day))
    }

    async fn gather(&self) -> MutexGuard<'_, UnstoredReads> {
        let mut unstored = self.unstored.lock().await;
        let uptime_ms = self.runtime.clock.monotonic().as_millis();
        unstored.report.uptime_ms =
            (uptime_ms * u128::from(DAY_MS) / u128::from(self.day_ms)) as u64;
        unstored.report.touched.extend(self.touched.take());
        unstored.next_top.merge(&self.counters.take());
        unstored
    }
}
