//! What has to be done again and again, on one node at a time.

use std::sync::Arc;
use std::time::Duration;

use runtime::{Gauge, Progress, Throttle, Urgency, Worker};
use types::AccountId;

use super::Engine;
use super::indexes::sum_of;
use super::site::{LOG_MAX_BYTES, LogTrimmer};

/// How often it is looked for indexes to be filled and for items whose time has come.
const LOOK: Duration = Duration::from_millis(500);
/// The same where each look reads every slice.
const LOOK_IN_SLICES: Duration = Duration::from_secs(3);
/// How often it is looked for tables that are gone.
const SWEEP: Duration = Duration::from_secs(5);
/// How often it is looked for tenants whose keys were replaced.
const SEAL: Duration = Duration::from_secs(2);

impl Engine {
    /// The background loops of this engine, to be started once in a cluster.
    pub fn workers(&self, throttle: Arc<Throttle>) -> Vec<Box<dyn Worker>> {
        let (indexes, gone) = (self.clone(), self.clone());
        let site_log = LogTrimmer::new(self.clone(), LOG_MAX_BYTES);
        vec![
            Box::new(Indexer { engine: indexes, done: 0 }),
            Box::new(Sweeper { engine: gone, site_log, done: 0, has_spread: false }),
            self.sealer(throttle),
        ]
    }

    /// The one of them that ends replacements of keys. It has work, too, where there are no tables.
    pub fn sealer(&self, throttle: Arc<Throttle>) -> Box<dyn Worker> {
        Box::new(Sealer { engine: self.clone(), throttle, passed: None, done: 0 })
    }
}

struct Indexer {
    engine: Engine,
    done: u64,
}

#[async_trait::async_trait]
impl Worker for Indexer {
    fn name(&self) -> &'static str {
        "table-indexes"
    }

    fn about(&self) -> &'static str {
        "Fills new indexes of tables, removes old ones, items whose time has come and changes that streams have told long enough."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let done = self.engine.tend_indexes().await.map_err(|error| error.to_string())?;
        self.done += done as u64;
        let pause = if self.engine.inner.config.kv.is_sliced() { LOOK_IN_SLICES } else { LOOK };
        Ok(if done > 0 { Progress::More } else { Progress::Idle(pause) })
    }

    fn gauge(&self) -> Gauge {
        Gauge { done: self.done, round: None, unit: "records" }
    }
}

struct Sweeper {
    engine: Engine,
    site_log: LogTrimmer,
    done: u64,
    has_spread: bool,
}

#[async_trait::async_trait]
impl Worker for Sweeper {
    fn name(&self) -> &'static str {
        "table-sweep"
    }

    fn about(&self) -> &'static str {
        "Removes what is left of tables that were deleted, and changes that a standby has received."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.has_spread = self.has_spread
            || self.engine.spread_counters().await.map_err(|error| error.to_string())?;
        // A failure of one must not hold up the other.
        let trimmed = self.site_log.step().await;
        let swept = self.engine.sweep().await;
        let done = sum_of(vec![trimmed, swept]).map_err(|error| error.to_string())?;
        self.done += done as u64;
        Ok(if done > 0 { Progress::More } else { Progress::Idle(SWEEP) })
    }

    fn gauge(&self) -> Gauge {
        Gauge { done: self.done, round: None, unit: "records" }
    }
}

struct Sealer {
    engine: Engine,
    throttle: Arc<Throttle>,
    /// The last tenant that something was in the way of.
    passed: Option<AccountId>,
    done: u64,
}

#[async_trait::async_trait]
impl Worker for Sealer {
    fn name(&self) -> &'static str {
        "table-keys"
    }

    fn about(&self) -> &'static str {
        "Seals tables anew whose tenant's keys were replaced, and forgets the old ones then."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let keychain = &self.engine.inner.config.keychain;
        let found = keychain.rotations(self.passed, 1).await.map_err(|error| error.to_string())?;
        let Some(rotation) = found.first() else {
            // Those that were passed come again.
            return Ok(self.passed.take().map_or(Progress::Idle(SEAL), |_| Progress::More));
        };
        let turn = self.throttle.turn(Urgency::Upkeep).await;
        let sealed = self.engine.seal_anew(rotation).await;
        drop(turn);
        if sealed.is_err() {
            // What stands in the way of one is no reason to leave the others.
            self.passed = Some(rotation.tenant);
        }
        let sealed = sealed.map_err(|error| format!("tenant {}: {error}", rotation.tenant))?;
        self.done += sealed as u64;
        Ok(Progress::More)
    }

    fn gauge(&self) -> Gauge {
        Gauge { done: self.done, round: None, unit: "records" }
    }
}
