//! Finds out whether a bucket logs.
//!
//! Only "no" is cached. A bucket that logs is looked up for each request, so no record reaches a former target, or the target of a deleted
//! bucket whose name has a new owner.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use objects::BucketLogging;
use parking_lot::RwLock;
use runtime::timeout;
use tenancy::{BucketRef, Refusal};
use types::BucketName;

use crate::BucketLogsConfig;

/// The longest time until a gateway sees that another has turned logging on.
const SILENT_FOR: Duration = Duration::from_secs(10);
/// The longest delay that a failing store adds to a request, and the pause before the next look-up.
const LOOK_UP_LIMIT: Duration = Duration::from_secs(2);
const NAMES_MAX: usize = 1 << 15;

/// A bucket that logs, and its setting.
#[derive(Clone, Debug)]
pub struct LogSource {
    /// The bucket whose requests are logged.
    pub bucket: BucketRef,
    pub(crate) logging: Arc<BucketLogging>,
}

#[derive(Default)]
pub(crate) struct SourceFinder(RwLock<SilentBuckets>);

#[derive(Default)]
struct SilentBuckets {
    /// The monotonic time until which each name is taken to have no logging.
    until: HashMap<BucketName, Duration>,
    /// Counts changes of settings, so that a look-up that overlaps one is not cached.
    changes: u64,
}

impl SourceFinder {
    pub(crate) async fn find(
        &self,
        config: &BucketLogsConfig,
        name: &BucketName,
    ) -> Option<LogSource> {
        let clock = &*config.runtime.clock;
        let changes = {
            let silent = self.0.read();
            if silent.until.get(name).is_some_and(|until| clock.monotonic() < *until) {
                return None;
            }
            silent.changes
        };
        let silent_for = match Box::pin(timeout(clock, LOOK_UP_LIMIT, look_up(config, name))).await
        {
            Some(Ok(Some(source))) => return Some(source),
            Some(Ok(None)) => SILENT_FOR,
            Some(Err(())) | None => {
                metrics::counter!("undercroft_bucket_log_failed_look_ups_total").increment(1);
                LOOK_UP_LIMIT
            }
        };
        let mut silent = self.0.write();
        if silent.until.len() >= NAMES_MAX {
            silent.until.clear();
        }
        if silent.changes == changes {
            silent.until.insert(name.clone(), clock.monotonic() + silent_for);
        }
        None
    }

    pub(crate) fn forget(&self, name: &BucketName) {
        let mut silent = self.0.write();
        silent.until.remove(name);
        silent.changes += 1;
    }
}

/// The request itself reports a failure of the store.
async fn look_up(config: &BucketLogsConfig, name: &BucketName) -> Result<Option<LogSource>, ()> {
    let proof = match config.gate.own_settings(name.clone()).await {
        Err(Refusal::NoSuchBucket) => return Ok(None),
        proof => proof.map_err(drop)?,
    };
    let logging = config.engine.applied_logging(&proof).await.map_err(drop)?;
    // A standby cannot write into the target, so it logs no reads.
    if logging.is_some() && config.gate.is_read_only(proof.resource().owner) {
        return Ok(None);
    }
    Ok(logging.map(|logging| LogSource { bucket: proof.into_resource(), logging }))
}
