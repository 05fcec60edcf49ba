//! The worker `space` keeps the record `/space` current. It writes only when the record changes.

use std::sync::Arc;
use std::time::Duration;

use kv::control::{self, SPACE};
use kv::{Batch, Key, Kv, KvError, commit_known};
use objects::{BlobWeights, Engine, Failure};
use runtime::{Clock, Progress, Urgency, Worker, timeout};
use tenancy::formats::is_format_3;

use super::record::SpaceRecord;
use super::totals::DriveTotals;
use crate::handles::Control;

/// The pause between rounds, and before the first one.
const INTERVAL: Duration = Duration::from_secs(60);
/// The next count waits this many times as long as the last one worked, up to [`REST_MAX`].
const REST_FACTOR: u32 = 100;
const REST_MAX: Duration = Duration::from_secs(24 * 3600);
const DRIVES_TIMEOUT: Duration = Duration::from_secs(10);

/// Counts the uses of the shards, and samples the occupied space. Its times are monotonic.
pub struct SpaceWorker {
    engine: Engine,
    kv: Arc<dyn Kv>,
    clock: Arc<dyn Clock>,
    has_peers: bool,
    count: BlobCount,
    /// A finished count outlasts a failed write, because the next one may be a day away.
    unpublished: Option<BlobWeights>,
    next_count: Duration,
    next_sample: Duration,
}

#[derive(Default)]
struct BlobCount {
    weights: BlobWeights,
    from: Option<Key>,
    worked: Duration,
}

impl SpaceWorker {
    /// For this server.
    pub fn new(control: &Control) -> Self {
        let first_round = control.runtime.clock.monotonic() + INTERVAL;
        Self {
            engine: control.engine.clone(),
            kv: control.kv.clone(),
            clock: control.runtime.clock.clone(),
            has_peers: control.membership.is_some(),
            count: BlobCount::default(),
            unpublished: None,
            next_count: first_round,
            next_sample: first_round,
        }
    }

    async fn advance(&mut self) -> Result<Progress, Failure> {
        let now = self.clock.monotonic();
        if now < self.next_count.min(self.next_sample) || !is_format_3(&*self.kv).await? {
            return Ok(Progress::Idle(INTERVAL));
        }
        let weights = if now >= self.next_count { self.count_page().await? } else { None };
        if weights.is_some() || now >= self.next_sample {
            self.unpublished = weights.or(self.unpublished);
            self.next_sample = now + INTERVAL;
            self.publish().await?;
        }
        Ok(if self.count.from.is_some() { Progress::More } else { Progress::Idle(INTERVAL) })
    }

    /// Returns the weights after the last page.
    async fn count_page(&mut self) -> Result<Option<BlobWeights>, Failure> {
        let _turn = self.engine.throttle().turn(Urgency::Upkeep).await;
        let (count, began) = (&mut self.count, self.clock.monotonic());
        (count.weights, count.from) =
            self.engine.weigh_blobs(count.from.as_ref(), count.weights).await?;
        count.worked += self.clock.monotonic().saturating_sub(began);
        if count.from.is_some() {
            return Ok(None);
        }
        self.next_count = began + (count.worked * REST_FACTOR).min(REST_MAX);
        Ok(Some(std::mem::take(count).weights))
    }

    async fn publish(&mut self) -> Result<(), KvError> {
        let occupied_bytes = self.occupied_bytes().await;
        let (stored, read) = SpaceRecord::read(&*self.kv).await?;
        let mut record = stored.clone();
        record.weights = self.unpublished.or(record.weights);
        record.sample(self.clock.now(), occupied_bytes);
        if record != stored {
            let mut batch = Batch::default();
            control::put(&mut batch, SPACE.key(&[])?, read, &record)?;
            if commit_known(&*self.kv, self.engine.next_batch_id(), batch).await?.is_none() {
                return Ok(());
            }
        }
        self.unpublished = None;
        Ok(())
    }

    /// A drive that leaves or returns makes one step in the samples, which the median growth ignores.
    async fn occupied_bytes(&self) -> Option<u64> {
        let drives = timeout(&*self.clock, DRIVES_TIMEOUT, self.engine.drive_statuses()).await?;
        Some(DriveTotals::new(drives.iter().map(|it| (&it.0, &it.1)), self.has_peers).occupied())
    }
}

#[async_trait::async_trait]
impl Worker for SpaceWorker {
    fn name(&self) -> &'static str {
        "space"
    }

    fn about(&self) -> &'static str {
        "Counts the uses of the raw space, and measures its growth."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.advance().await.map_err(|failure| failure.to_string())
    }

    fn round_asked(&mut self) {
        self.next_count = Duration::ZERO;
    }
}
