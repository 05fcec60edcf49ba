//! Settles new blobs whose commit has no known outcome: the store did not tell, or the client left before it did.
//!
//! A blob that has a record was committed, perhaps long after it was written, so its copies are checked. For one without
//! a record the commit may still be on its way. Every such commit guards the [fence](crate::metadata::layout_guard), so
//! none can succeed once that is rewritten. If the record is absent after that, the copies are garbage. They are filed
//! and not deleted, because the blob may also have come and gone meanwhile.

use std::time::Duration;

use object_records::blob::{self, Blob};
use object_records::{BlobLocation, Record as _};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::ledger::Ledger;
use crate::metadata::pending::DoubtedBlob;

/// The time between two rounds. Most commits arrive within it, and a new fence costs each writer one conflict.
const ROUND: Duration = Duration::from_secs(10);
/// After this time the collector goes on with its other work, because each blob may wait for a hanging drive.
const STEP_MAX: Duration = Duration::from_millis(500);

/// The blobs that are settled together.
#[derive(Default)]
pub(super) struct DoubtRound {
    blobs: Vec<DoubtedBlob>,
    /// On the monotonic clock.
    due_at: Duration,
    /// Whether the fence was rewritten after the last attempt to commit any of them.
    is_fenced: bool,
}

impl Engine {
    /// Continues `round` if it is due, and begins the next one after it. A failure does not stop collection.
    pub(super) async fn settle_doubts(&self, round: &mut DoubtRound) {
        let clock = &self.inner.runtime.clock;
        if clock.monotonic() >= round.due_at
            && let Err(failure) = self.settle_some_doubts(round).await
        {
            tracing::warn!(%failure, "writes of unknown outcome are not settled yet");
            round.due_at = clock.monotonic() + ROUND;
        }
        if round.blobs.is_empty() {
            let blobs = self.inner.doubts.take();
            *round = DoubtRound { blobs, due_at: clock.monotonic() + ROUND, is_fenced: false };
        }
    }

    async fn settle_some_doubts(&self, round: &mut DoubtRound) -> Result<(), Failure> {
        let clock = &self.inner.runtime.clock;
        let ends_at = clock.monotonic() + STEP_MAX;
        while clock.monotonic() < ends_at
            && let Some(doubt) = round.blobs.last()
        {
            match self.inner.kv.get(&blob::key(doubt.home, doubt.blob.id)).await? {
                Some(found) => {
                    // `check` reports a damaged record. It must not hold up the other blobs.
                    if let Ok(record) = Blob::decode(&found.value) {
                        self.recheck_copies(doubt.home, record.location).await;
                    }
                }
                None if round.is_fenced => self.file_uncommitted(doubt).await?,
                None => {
                    self.fence_older_layouts().await?;
                    round.is_fenced = true;
                    continue;
                }
            }
            round.blobs.pop();
        }
        Ok(())
    }

    async fn file_uncommitted(&self, doubt: &DoubtedBlob) -> Result<(), Failure> {
        // Metadata that was set back may have lost the record. The copies then wait with all other orphans.
        if !self.may_collect_orphans().await? {
            return Ok(());
        }
        let mut ledger = Ledger::new(self.now());
        ledger.file_copies(doubt.home, doubt.blob.id, BlobLocation::of(&doubt.blob).copies);
        let mut batch = ledger.finish();
        batch.frees_room();
        self.commit_once(batch).await?;
        tracing::info!(blob = %doubt.blob.id, "a write of unknown outcome has no record; its shards go");
        Ok(())
    }
}
