//! Blobs that no object uses, but that a hold keeps for a backup.
//!
//! A backup names a blob by its id, so re-encoding cannot help it. Where such a blob has more shards than there are
//! drives, its shards share drives. It then survives drains and removals, but fewer failures. After a restore it has
//! owners again, and rebalancing re-encodes it.

use object_records::BlobLocation;
use placement::Layout;
use types::DriveId;

use crate::engine::Engine;
use crate::error::Failure;

impl Engine {
    /// Whether a hold that outlives its process keeps deleted and replaced blobs.
    pub(crate) async fn keeps_retired(&self) -> Result<bool, Failure> {
        let now = self.inner.runtime.clock.certain();
        Ok(self
            .holds()
            .await?
            .iter()
            .any(|(_, hold)| hold.session.is_none() && hold.until_ms > now))
    }
}

/// For each of these shards, a drive that `takes` it and has the fewest shards of the blob.
pub(super) fn pack(
    blob: &BlobLocation,
    shards: &[u8],
    layout: &Layout,
    takes: impl Fn(DriveId) -> bool,
) -> Vec<(u8, DriveId)> {
    let order = layout.place(blob.id, blob.geometry.total(), blob.asked.tier, takes);
    let staying = blob.copies.iter().filter(|copy| !shards.contains(&copy.index));
    let mut used: Vec<DriveId> = staying.map(|copy| copy.drive).collect();
    let place = |index: &u8| {
        let drive = *order.iter().min_by_key(|id| used.iter().filter(|it| it == id).count())?;
        used.push(drive);
        Some((*index, drive))
    };
    shards.iter().filter_map(place).collect()
}
