//! Takes a [jump of the revision](kv::jump) out of the logs, as soon as it is applied.
//!
//! Release 0.3 would apply that entry without the jump, and so diverge. Once no log has it, a replica that lacks it gets
//! a snapshot, which every release installs alike.

use std::time::Duration;

use ::types::Revision;
use runtime::Clock;

use super::replica::Replica;
use super::shared::Shared;

const PATIENCE: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Purges the log of each replica of this process, up to the commit of `revision`.
pub(super) async fn purge_logs(shared: &Shared, revision: Revision) {
    let clock = &*shared.setup.runtime.clock;
    let purges = shared.open_replicas().into_iter().map(async |replica| {
        if shared.within(PATIENCE, purge(&replica, revision, clock)).await.flatten().is_none() {
            tracing::warn!(
                replica = %replica.id,
                "a metadata replica has not finished the restore: start this release before any older one"
            );
        }
    });
    futures::future::join_all(purges).await;
}

/// `None` if the replica stops meanwhile.
async fn purge(replica: &Replica, revision: Revision, clock: &dyn Clock) -> Option<()> {
    while replica.machine.revision().ok()? < revision {
        clock.sleep(POLL_INTERVAL).await;
    }
    let applied = replica.applied()?;
    while replica.log.state().purged.is_none_or(|purged| purged.index < applied) {
        if replica.durable_snapshot() < Some(applied) {
            replica.library.trigger().snapshot().await.ok()?;
        } else {
            replica.library.trigger().purge_log(applied).await.ok()?;
        }
        clock.sleep(POLL_INTERVAL).await;
    }
    Some(())
}
