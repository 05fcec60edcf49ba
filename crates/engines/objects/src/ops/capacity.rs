//! The room that a bucket uses and the room that the drives have left, in bytes of objects.

use erasure::Geometry;
use net::DriveState;
use object_records::Home;
use object_records::counter::{self, Counter};
use placement::DriveRole;
use tenancy::Authorized;
use tenancy::action::GetObject;

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::proof;
use crate::model::Tags;

/// A bucket's use of room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketCapacity {
    /// The lengths of all its versions together.
    pub used_bytes: u64,
    /// The length of the objects of class `STANDARD` that still fit on the drives, which all buckets share, and in its quota.
    pub available_bytes: u64,
}

impl Engine {
    /// Measures the bucket of the object that the proof names.
    ///
    /// # Errors
    /// [`Failure::AccessDenied`] or [`Failure::Kv`].
    #[runtime::boxed]
    pub async fn bucket_capacity(
        &self,
        proof: Authorized<GetObject>,
    ) -> Result<BucketCapacity, Failure> {
        let (document, check) = proof.into_object();
        // The document is not stored: it has no tags, and is private to the bucket's owner.
        proof::apply(&check, &Tags::new(), None)?;
        let home = Home::of(document.bucket.id);
        let keys =
            [Counter::Bytes, Counter::NoncurrentBytes].map(|which| counter::key(home, which));
        let counters = self.look(keys).await?.into_iter().flatten();
        let used_bytes = counters
            .filter_map(|found| u64::try_from(kv::decode_counter(&found.value)?).ok())
            .sum();
        let statuses = self.drive_statuses().await.into_iter();
        let writable = statuses.filter(|(drive, status)| {
            drive.state == DriveRole::Active && status.state == DriveState::Up
        });
        let rooms = writable.map(|(_, status)| status.room_bytes).collect();
        let (quota, used) = self.read_quota(home).await?;
        let allowed = quota.bytes.map_or(u64::MAX, |limit| limit.saturating_sub(used.bytes));
        let available_bytes = fitting_bytes(rooms, self.standard_geometry()).min(allowed);
        Ok(BucketCapacity { used_bytes, available_bytes })
    }
}

/// The bytes of objects that fit on drives with these `rooms`. A drive takes one shard of each blob, so the largest drives may stay
/// partly empty: the others must hold the remaining shards.
fn fitting_bytes(mut rooms: Vec<u64>, geometry: Geometry) -> u64 {
    let Some(geometry) = geometry.fitting(rooms.len()) else { return 0 };
    rooms.sort_unstable_by(|a, b| b.cmp(a));
    let without_largest = |skipped: usize| {
        let room = rooms.iter().skip(skipped).fold(0, |sum: u64, room| sum.saturating_add(*room));
        room / (geometry.total() - skipped) as u64
    };
    let shard_bytes = (0..geometry.total()).map(without_largest).min().unwrap_or(0);
    shard_bytes.saturating_mul(geometry.data() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parity_and_uneven_drives_reduce_the_room() {
        let geometry = Geometry::new(2, 1).expect("a geometry");
        assert_eq!(fitting_bytes(vec![30; 4], geometry), 80);
        assert_eq!(fitting_bytes(vec![10, 1000, 10], geometry), 20);
        assert_eq!(fitting_bytes(vec![10, 1000, 10, 10], geometry), 30);
        assert_eq!(fitting_bytes(Vec::new(), geometry), 0);
    }
}
