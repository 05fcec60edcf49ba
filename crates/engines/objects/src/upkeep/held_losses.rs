//! Lost blobs that no object uses, but that a hold keeps for a backup.
//!
//! Their damaged shards cannot move, and no client can delete them. So they delay no drain, and health reports them.

use std::collections::BTreeSet;

use object_records::{BlobLocation, Home};
use types::{BlobId, Revision, UnixMillis};

use crate::engine::Engine;
use crate::error::Failure;

/// Blobs that are remembered. Any further one counts as new each time it is found.
const KNOWN_MAX: usize = 100_000;

/// The losses that this process has found.
#[derive(Default)]
pub(crate) struct HeldLosses {
    known: BTreeSet<BlobId>,
    /// When a new one was last found. No later backup needs any of them, so finding one again must not advance this.
    pub(crate) found_at: Option<UnixMillis>,
    /// All of them were found without owners by this revision. Only a part of a transition's draft can gain one later.
    pub(crate) retired_by: Revision,
}

impl HeldLosses {
    fn note(&mut self, blob: BlobId, now: UnixMillis, revision: Revision) {
        if self.known.contains(&blob) {
            return;
        }
        self.found_at = Some(now);
        self.retired_by = self.retired_by.max(revision);
        if self.known.len() < KNOWN_MAX {
            self.known.insert(blob);
        }
    }
}

impl Engine {
    /// Whether `blob` is lost for good while only a hold keeps it. If so, health learns of the loss.
    #[runtime::boxed]
    pub(crate) async fn find_held_loss<'a>(
        &'a self,
        home: Home,
        blob: &'a BlobLocation,
    ) -> Result<bool, Failure> {
        let is_held = self.keeps_retired().await? && !self.is_live(home.token(), blob.id).await?;
        let is_lost = is_held && self.is_proven_lost(home, blob).await?;
        if is_lost && !self.is_known_loss(blob.id) {
            let revision = self.inner.kv.revision().await?;
            self.inner.upkeep.held_losses.lock().note(blob.id, self.now(), revision);
        }
        Ok(is_lost)
    }

    /// As [`Self::find_held_loss`], but only for health. A proof may read the whole blob, so a known loss needs no other.
    pub(crate) async fn report_held_loss(
        &self,
        home: Home,
        blob: &BlobLocation,
    ) -> Result<(), Failure> {
        if !self.is_known_loss(blob.id) {
            self.find_held_loss(home, blob).await?;
        }
        Ok(())
    }

    fn is_known_loss(&self, blob: BlobId) -> bool {
        self.inner.upkeep.held_losses.lock().known.contains(&blob)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_that_is_found_again_concerns_no_later_backup() {
        let mut losses = HeldLosses::default();
        losses.note(BlobId::from_bytes([1; 16]), UnixMillis(10), Revision(1));
        losses.note(BlobId::from_bytes([1; 16]), UnixMillis(20), Revision(2));
        assert_eq!(losses.found_at, Some(UnixMillis(10)));
        assert_eq!(losses.retired_by, Revision(1));
        losses.note(BlobId::from_bytes([2; 16]), UnixMillis(30), Revision(3));
        assert_eq!(losses.found_at, Some(UnixMillis(30)));
        assert_eq!(losses.retired_by, Revision(3));
    }
}
