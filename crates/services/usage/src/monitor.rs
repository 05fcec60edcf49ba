//! The figures for health and metrics.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::time::Duration;

use tenancy::metering::Resource;
use types::{AccountId, BucketName};

use crate::close::LEAP_HOURS;
use crate::handle::Usage;
use crate::model::{Amount, Holding, Traffic};

const STALL_AFTER: Duration = Duration::from_secs(300);
/// Metrics name this many of the largest buckets, and as many of the busiest others.
const NAMED_BUCKETS: usize = 100;
const BUCKETS_FRESH: Duration = Duration::from_secs(15);
/// A scrape must also succeed while the metadata is unavailable.
const BUCKETS_WAIT: Duration = Duration::from_secs(2);

/// The metrics of one bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketMetrics {
    /// Its owner.
    pub tenant: AccountId,
    /// Its name.
    pub bucket: BucketName,
    /// See [`Holding::total`].
    pub stored: Amount,
    /// Its quota of bytes.
    pub quota_bytes: Option<u64>,
    /// The requests that this process has answered.
    pub traffic: Traffic,
}

#[derive(Default)]
pub(crate) struct BucketCache {
    stale_at: Duration,
    buckets: Vec<BucketMetrics>,
}

/// Times on the monotonic clock.
pub(crate) struct StallWatch {
    pub(crate) flushed_at: Duration,
    late_since: Option<Duration>,
}

impl StallWatch {
    pub(crate) fn new(now: Duration) -> Self {
        Self { flushed_at: now, late_since: None }
    }
}

impl Usage {
    /// A sentence for operators while counting stalls. Reads no record.
    pub fn stall(&self) -> Option<String> {
        let (hour, now) = (self.clock_hour(), self.clock().monotonic());
        let closed = self.0.last_mark.lock().as_ref()?.closed;
        let mut watch = self.0.watch.lock();
        let is_late = hour.0.abs_diff(closed.0) > 1;
        watch.late_since = is_late.then_some(watch.late_since.unwrap_or(now));
        if now > watch.flushed_at + STALL_AFTER {
            let minutes = (now - watch.flushed_at).as_secs() / 60;
            return Some(format!(
                "this machine has stored no usage for {minutes} minutes, and a restart would lose its counts: see \
                 the worker usage-flush"
            ));
        }
        let remedy = match hour.since(closed) {
            0 => {
                "correct the clock if it is wrong; the history continues when the clock reaches its end"
            }
            1..=LEAP_HOURS => "see the worker usage-history, and compare the machines' clocks",
            _ => "correct the clock if it is wrong; otherwise the history catches up after a day",
        };
        (now > watch.late_since? + STALL_AFTER).then(|| {
            format!(
                "the history of usage ends at {closed}, but this machine's hour is {hour}: {remedy}"
            )
        })
    }

    /// The largest and the busiest buckets, at most 15 s old. If the metadata is unavailable, the last known ones.
    #[runtime::boxed]
    pub async fn bucket_metrics(&self) -> Vec<BucketMetrics> {
        let mut cache = self.0.buckets.lock().await;
        if self.clock().monotonic() >= cache.stale_at {
            let holdings = runtime::timeout(self.clock(), BUCKETS_WAIT, self.holdings(None)).await;
            if let Some(Ok(holdings)) = holdings {
                cache.buckets = self.choose_buckets(&holdings);
            }
            cache.stale_at = self.clock().monotonic() + BUCKETS_FRESH;
        }
        cache.buckets.clone()
    }

    fn choose_buckets(&self, holdings: &[Holding]) -> Vec<BucketMetrics> {
        let existing: HashSet<_> = holdings.iter().map(|holding| &holding.payer).collect();
        let mut served = self.0.served.lock();
        served.payers.retain(|payer, _| existing.contains(payer));
        let mut buckets = Vec::from_iter(holdings.iter().filter_map(|holding| {
            let Resource::Bucket(bucket) = &holding.payer.resource else { return None };
            Some(BucketMetrics {
                tenant: holding.payer.tenant,
                bucket: bucket.clone(),
                stored: holding.total(),
                quota_bytes: holding.quota.bytes,
                traffic: served.payers.get(&holding.payer).copied().unwrap_or_default(),
            })
        }));
        buckets.sort_by_key(|bucket| Reverse(bucket.stored.bytes));
        if let Some(others) = buckets.get_mut(NAMED_BUCKETS..) {
            others.sort_by_key(|bucket| Reverse(bucket.traffic.requests()));
        }
        buckets.truncate(2 * NAMED_BUCKETS);
        buckets
    }
}
