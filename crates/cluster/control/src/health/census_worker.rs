//! The worker `shard-census`: reads all blob records whenever `census` finds a pass due.

use std::sync::{Arc, Weak};
use std::time::Duration;

use copy_verdict::CensusFacts;
use kv::Key;
use objects::{CensusSource, Engine, Failure, ObjectCount};
use placement::ShardCensus;
use runtime::{Gauge, Progress, Worker};
use types::ErrorKind;

use super::census::{PassConditions, PassResult};
use super::gather::ServerHealth;
use super::redundancy::RedundancyReport;

pub(super) const NAME: &str = "shard-census";
/// How often the worker looks at the cluster by itself. Every report looks too, and wakes it.
const LOOK_EVERY: Duration = Duration::from_secs(15);
/// The pause while the metadata is unavailable.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The pages, and the time, that a start spends on its first count.
const AT_START: (usize, Duration) = (20, Duration::from_secs(5));
/// A store of this many pages is counted without a pause.
const UNPACED_PAGES: usize = AT_START.0;
/// A page that took longer has waited for an election, not for a disk.
const REST_MAX: Duration = Duration::from_secs(1);

/// Counts where the shards lie.
pub struct CensusWorker {
    /// Weak, because the health owns the workers.
    health: Weak<ServerHealth>,
    pass: Option<Pass>,
    is_asked: bool,
    blobs: u64,
}

#[derive(Default)]
struct Pass {
    result: PassResult,
    began: Duration,
    from: Option<Key>,
    census: ShardCensus,
    unreadable: ObjectCount,
    pages: usize,
    last_page_took: Duration,
}

impl CensusWorker {
    /// The worker that `health` needs.
    pub fn new(health: &Arc<ServerHealth>) -> Self {
        health.engine.use_census(Arc::<ServerHealth>::downgrade(health));
        Self { health: Arc::downgrade(health), pass: None, is_asked: false, blobs: 0 }
    }

    /// Counts a small store at once. Returns `None` for a larger one, with which the worker continues.
    pub async fn count_at_start(&mut self) -> Option<RedundancyReport> {
        let (health, (pages, limit)) = (self.health.upgrade()?, AT_START);
        let count = async {
            for _ in 0..pages {
                if !matches!(self.step().await, Ok(Progress::More)) {
                    break;
                }
            }
        };
        runtime::timeout(&*health.clock, limit, count).await?;
        Some(health.look_at_census().await.0).filter(|report| !report.is_uncounted)
    }

    /// Reads one page, and returns whether more follow. After an error it reads the same page again.
    async fn advance(&mut self, health: &ServerHealth) -> Result<bool, Failure> {
        let Some(pass) = &mut self.pass else {
            let mut result = health.census().begin();
            result.revision = health.kv.revision().await?;
            self.pass = Some(Pass { result, began: health.clock.monotonic(), ..Pass::default() });
            self.is_asked = false;
            return Ok(true);
        };
        let yields = health.engine.throttle().is_busy() && !health.census().is_urgent();
        if let Some(rest) = pass.rest().filter(|_| yields) {
            health.clock.sleep(rest).await;
        }
        let began = health.clock.monotonic();
        self.blobs += pass.read_page(&health.engine).await?;
        pass.pages += 1;
        pass.last_page_took = health.clock.monotonic().saturating_sub(began);
        if !health.census().advance(&pass.result) {
            self.pass = None;
        }
        let Some(pass) = self.pass.take_if(|pass| pass.from.is_none()) else { return Ok(true) };
        let now = health.clock.monotonic();
        let began = pass.began.max(now.saturating_sub(pass.work_max()));
        let result = PassResult { groups: pass.census.into_groups(), ..pass.result };
        health.census().end(result, began, now);
        health.counted.notify_waiters();
        Ok(self.is_asked)
    }
}

#[async_trait::async_trait]
impl CensusSource for ServerHealth {
    async fn census_facts(&self) -> CensusFacts {
        let report = self.current_redundancy().await;
        let is_safe = |group| report.domains.spare(group, &report.lost).is_some();
        if report.is_uncounted {
            CensusFacts::Uncounted
        } else if report.unreadable_objects == 0 && report.groups.iter().all(is_safe) {
            CensusFacts::Sufficient
        } else {
            CensusFacts::Doubtful
        }
    }
}

impl Pass {
    /// The pause before the next page while clients are served. A long pass leaves them half of the time. It takes no
    /// turns with the other workers, because no machine may be stopped until it ends.
    fn rest(&self) -> Option<Duration> {
        (self.pages >= UNPACED_PAGES).then(|| self.last_page_took.min(REST_MAX))
    }

    /// The longest time that counts as work. The pause after a pass grows with it, and a slow line or an election must not
    /// keep a small store's figures stale for minutes.
    fn work_max(&self) -> Duration {
        REST_MAX.saturating_mul(u32::try_from(2 * self.pages).unwrap_or(u32::MAX))
    }

    /// Returns the number of blobs. A call that fails or is cancelled changes nothing.
    async fn read_page(&mut self, engine: &Engine) -> Result<u64, Failure> {
        let PassConditions { domains, outage, is_adopting, .. } = &self.result.conditions;
        let (blobs, next) = engine.live_blobs(self.from.as_ref()).await?;
        let mut unreadable = Vec::new();
        for blob in &blobs {
            if !engine.is_readable(blob, domains, outage).await {
                unreadable.push(blob);
            }
        }
        unreadable.into_iter().for_each(|blob| self.unreadable.add(blob));
        for blob in &blobs {
            let group = blob.group(domains);
            let is_whole = group.spread.shards == blob.location.geometry.total();
            self.result.lacking += u64::from(blob.has_task || !is_whole);
            let survives = group.spread.survives_machine_and_zone();
            let is_crowded = is_whole && survives.contains(&false) && !is_adopting;
            // Repair's own hint to rebalancing does not survive a kill, so the census repeats it.
            let can_spread = is_crowded && engine.note_spread(&blob.location);
            for (exposure, survives) in self.result.exposure.iter_mut().zip(survives) {
                let count = match blob.location.asked.geometry {
                    _ if can_spread => &mut exposure.by_default,
                    // The whole copies of a small body only need to be moved.
                    Some(asked) if asked.data() > 1 || asked.parity() < 2 => &mut exposure.chosen,
                    _ => &mut exposure.by_default,
                };
                *count += u64::from(is_whole && !survives);
            }
            self.census.add(group);
        }
        (self.from, self.result.unreadable_objects) = (next, self.unreadable.total());
        Ok(blobs.len() as u64)
    }
}

#[async_trait::async_trait]
impl Worker for CensusWorker {
    fn name(&self) -> &'static str {
        NAME
    }

    fn about(&self) -> &'static str {
        "Counts where the shards lie, so that health can state the fault tolerance."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let Some(health) = self.health.upgrade() else { return Ok(Progress::Idle(LOOK_EVERY)) };
        let is_running = health.census().is_running;
        if !is_running && !health.look_at_census().await.1 && !self.is_asked {
            return Ok(Progress::Idle(LOOK_EVERY));
        }
        match self.advance(&health).await {
            Ok(true) => Ok(Progress::More),
            Ok(false) => Ok(Progress::Idle(LOOK_EVERY)),
            // Health reports that by itself.
            Err(error) if error.kind() == ErrorKind::Unavailable => Ok(Progress::Idle(RETRY_AFTER)),
            Err(error) => Err(error.to_string()),
        }
    }

    fn round_asked(&mut self) {
        self.is_asked = true;
    }

    fn gauge(&self) -> Gauge {
        Gauge { done: self.blobs, round: None, unit: "blobs" }
    }
}
