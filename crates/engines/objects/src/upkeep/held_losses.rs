//! Lost blobs that no object uses, but that a hold keeps for a backup.
//!
//! Their damaged shards cannot move, and no client can delete them. So they delay no drain, and health reports them.

use std::collections::BTreeSet;

use object_records::{BlobLocation, Home};
use types::{BlobId, UnixMillis};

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
}

impl HeldLosses {
    fn note(&mut self, blob: BlobId, now: UnixMillis) {
        if self.known.contains(&blob) {
            return;
        }
        self.found_at = Some(now);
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
        if is_lost {
            self.inner.upkeep.held_losses.lock().note(blob.id, self.now());
        }
        Ok(is_lost)
    }

    /// As [`Self::find_held_loss`], but only for health. A proof may read the whole blob, so a known loss needs no other.
    pub(crate) async fn report_held_loss(
        &self,
        home: Home,
        blob: &BlobLocation,
    ) -> Result<(), Failure> {
        let is_known = self.inner.upkeep.held_losses.lock().known.contains(&blob.id);
        if !is_known {
            self.find_held_loss(home, blob).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_that_is_found_again_concerns_no_later_backup() {
        let mut losses = HeldLosses::default();
        losses.note(BlobId::from_bytes([1; 16]), UnixMillis(10));
        losses.note(BlobId::from_bytes([1; 16]), UnixMillis(20));
        assert_eq!(losses.found_at, Some(UnixMillis(10)));
        losses.note(BlobId::from_bytes([2; 16]), UnixMillis(30));
        assert_eq!(losses.found_at, Some(UnixMillis(30)));
    }
}
