//! Brings back from a target what this site has lost.
//!
//! A link has two passes. The *refill* fetches the lost bytes of versions whose records exist. The *check* compares both
//! sides after a restore, and on request fetches the versions that were written after the backup. Neither writes to the
//! target. Both keep their position in the target's record, so they continue after a crash and on a new leader.

mod check;
mod refill;
mod rehearsal;
mod state;
mod worker;

use kv::{Batch, control, transact};

use crate::error::ReplicationError;
use crate::handle::{LinkStatus, Replication, no_rule};
use crate::target::ReplicationTarget;

pub use crate::link::RehearsalDepth;
pub use rehearsal::{LinkRehearsal, RehearsedRefill};
pub use state::{CheckPass, FailureReasons, LinkRecovery, RefillPass};
pub use worker::RecoveryWorker;

impl Replication {
    /// Starts a refill, and a check that fetches the later versions. Passes that already do so go on.
    ///
    /// # Errors
    /// [`ReplicationError`].
    #[runtime::boxed]
    pub async fn fetch(&self, link: &LinkStatus) -> Result<(), ReplicationError> {
        link.progress.as_ref().ok_or_else(no_rule)?;
        let epoch = feed::read_epoch(&*self.feeds.kv).await?;
        self.change_recovery(&link.target, &|recovery| recovery.request_fetch(epoch)).await
    }

    /// Commits only if `change` has an effect, and the target still exists.
    pub(crate) async fn change_recovery(
        &self,
        target: &ReplicationTarget,
        change: &(dyn Fn(&mut LinkRecovery) + Sync),
    ) -> Result<(), ReplicationError> {
        let key = ReplicationTarget::key(target.bucket_id, &target.name)?;
        transact(&self.feeds.runtime, || async {
            let found = self.find_target(target.bucket_id, &target.name).await?;
            let Some((mut stored, revision)) = found else { return Ok(Some(())) };
            let former = stored.recovery.clone();
            change(&mut stored.recovery);
            if stored.recovery == former {
                return Ok(Some(()));
            }
            let mut batch = Batch::default();
            control::put(&mut batch, key.clone(), Some(revision), &stored)?;
            Ok(self.feeds.commit(batch).await?.then_some(()))
        })
        .await
    }
}
