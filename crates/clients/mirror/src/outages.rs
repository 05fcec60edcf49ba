//! Remembers that the source was unhealthy.
//!
//! Present health does not prove that a source has kept its objects. MinIO formats the empty mount points of lost
//! drives, is healthy again within 20 seconds, and then denies the objects of that erasure set like deleted ones.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::fault::{MirrorFault, MirrorResult};
use crate::run::MirrorJob;

/// Much shorter than such an outage, which could else fall between the checks of a pass.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// While a source heals, it may still list objects that it is about to drop.
const SETTLING_TIME: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct SourceOutages(Mutex<Option<LastOutage>>);

struct LastOutage {
    /// By the monotonic clock.
    seen_at: Duration,
    /// Set until a pass has taken it.
    unreported: Option<MirrorFault>,
}

/// Checks the source's health until the run ends.
pub(crate) async fn monitor(job: Arc<MirrorJob>) {
    loop {
        job.clock.sleep(CHECK_INTERVAL).await;
        job.outages.probe(&job).await;
    }
}

impl SourceOutages {
    /// Fails if the source is unhealthy, or has been since the former check.
    pub(crate) async fn check(&self, job: &MirrorJob) -> MirrorResult<()> {
        self.probe(job).await;
        self.0.lock().as_mut().and_then(|it| it.unreported.take()).map_or(Ok(()), Err)
    }

    pub(crate) fn has_any(&self) -> bool {
        self.0.lock().is_some()
    }

    /// A pass that began at `started` has found all of the target's versions in the source, which therefore lost none.
    pub(crate) fn forget_before(&self, started: Duration) {
        self.0.lock().take_if(|it| it.seen_at + SETTLING_TIME <= started);
    }

    async fn probe(&self, job: &MirrorJob) {
        if let Err(fault) = job.source.health().await {
            let seen_at = job.clock.monotonic();
            *self.0.lock() = Some(LastOutage { seen_at, unreported: Some(fault) });
        }
    }
}
