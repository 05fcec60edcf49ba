//! The worker `blocked-replicas`: commits the records through which every machine's health names a blocked bucket.

use std::time::Duration;

use kv::KvError;
use runtime::{Progress, Worker};

use crate::handle::Replication;

const INTERVAL: Duration = Duration::from_secs(5);

/// The worker `blocked-replicas`.
pub struct RefusalRecorder(pub Replication);

impl RefusalRecorder {
    async fn record(&self) -> Result<(), KvError> {
        let now = self.0.feeds.runtime.clock.now();
        for batch in self.0.gate.blocked_replica_changes(now).await? {
            // After a conflict, the next step reads the other machine's record.
            self.0.feeds.commit(batch).await?;
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Worker for RefusalRecorder {
    fn name(&self) -> &'static str {
        "blocked-replicas"
    }

    fn about(&self) -> &'static str {
        "Records the buckets in which a Deny stops replicas, for health."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.record().await.map_err(|error| error.to_string())?;
        Ok(Progress::Idle(INTERVAL))
    }
}
