//! Decides which drives this process scrubs, and reads how far the scrub of each drive is.

use std::time::Duration;

use object_records::Record as _;
use object_records::scrub::{self as schema, Progress};
use placement::Drive;
use tenancy::formats::is_format_3;
use types::{DriveId, NodeId, UnixMillis};

use super::pace;
use crate::engine::Engine;
use crate::error::Failure;

/// This process's place in a cluster of machines. An engine without one scrubs all drives.
pub struct ScrubScope {
    /// The machine whose drives it scrubs.
    pub node: NodeId,
    /// Whether it holds the upkeep lease. Until format 3 the holder scrubs all drives and the others none, as
    /// the former release does.
    pub has_lease: Box<dyn Fn() -> bool + Send + Sync>,
}

/// The saved state of a drive's scrub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DriveScrub {
    /// The drive.
    pub drive: DriveId,
    /// The end of its last complete pass.
    pub ended_at: Option<UnixMillis>,
    /// Set when a pass should have ended by now, by this machine's wall clock.
    pub is_overdue: bool,
}

impl Engine {
    /// Limits the scrub to `scope`. Only the first call counts.
    pub fn set_scrub_scope(&self, scope: ScrubScope) {
        self.inner.scrub.scope.get_or_init(|| scope);
    }

    /// The scrubs of all drives of the cluster.
    ///
    /// # Errors
    /// As the metadata store has them.
    #[runtime::boxed]
    pub async fn drive_scrubs(&self) -> Result<Vec<DriveScrub>, Failure> {
        let drives: Vec<_> = self.topology().layout.drives.iter().map(|drive| drive.id).collect();
        let (now, pass) = (self.now(), self.inner.options.scrub_pass);
        let state = |(drive, progress): (DriveId, Progress)| {
            let has_begun = progress != Progress::default();
            let since = progress.ended_at_ms.unwrap_or(progress.began_at_ms);
            let age = Duration::from_millis(now.0.saturating_sub(since.0));
            let is_overdue = has_begun && pace::is_overdue(age, pass);
            DriveScrub { drive, ended_at: progress.ended_at_ms, is_overdue }
        };
        Ok(self.scrub_positions(&drives).await?.into_iter().map(state).collect())
    }

    pub(super) async fn drives_to_scrub(&self) -> Result<Vec<DriveId>, Failure> {
        let scope = self.inner.scrub.scope.get();
        let is_divided = scope.is_some() && is_format_3(&*self.inner.kv).await?;
        let is_own = |drive: &&Drive| match scope {
            Some(scope) if is_divided => drive.node == scope.node,
            Some(scope) => (scope.has_lease)(),
            None => true,
        };
        Ok(self.topology().layout.drives.iter().filter(is_own).map(|drive| drive.id).collect())
    }

    /// A record that is missing or damaged gives the default, with which a new pass begins.
    pub(super) async fn scrub_positions(
        &self,
        drives: &[DriveId],
    ) -> Result<Vec<(DriveId, Progress)>, Failure> {
        if drives.is_empty() {
            return Ok(Vec::new());
        }
        let keys: Vec<_> = drives.iter().copied().map(schema::key).collect();
        let found = self.inner.kv.multi_get(&keys).await?.into_iter();
        let positions = found.map(|found| Progress::decode(&found?.value).ok());
        Ok(drives.iter().copied().zip(positions.map(Option::unwrap_or_default)).collect())
    }
}
