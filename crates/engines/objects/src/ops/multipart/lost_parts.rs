//! Finds the parts of an upload that can never be read again, so that no unreadable object replaces a good one.
//!
//! A loss after this check has the same result as one just after the commit, so the batch needs no guard for it.

use kv::{Key, Reader};
use object_records::blob::{self, Blob};
use object_records::part::Part;
use object_records::{BlobLocation, CopyPlace, Home, Record as _};
use types::Revision;

use crate::engine::Engine;
use crate::error::{CompleteError, Failure};

const PARTS_PER_READ: usize = 128;

/// The result of a check that has found no loss.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PartsCheck {
    Passed,
    /// Shards have moved since the snapshot, so the caller reads again.
    Outdated,
}

/// The record of a part's blob.
struct PartBlob {
    number: u16,
    key: Key,
    revision: Revision,
    location: BlobLocation,
}

impl Engine {
    /// A copy is lost if its drive was removed or banned, or if the drive says that it lacks the copy, as a replaced one
    /// does. A drive that does not answer may return, so its copies count.
    ///
    /// # Errors
    /// [`CompleteError::InvalidPart`] for the first part with too few copies.
    #[runtime::boxed]
    pub(super) async fn check_parts_remain(
        &self,
        reader: &dyn Reader,
        home: Home,
        parts: &[(u16, Part)],
    ) -> Result<PartsCheck, CompleteError> {
        // After a restore, shards may lie on other drives than the records say.
        if self.is_adopting() {
            return Ok(PartsCheck::Passed);
        }
        let view = self.refresh_layout_view().await?;
        let mut blobs = Vec::with_capacity(parts.len());
        for parts in parts.chunks(PARTS_PER_READ) {
            blobs.extend(read_blobs(reader, home, parts).await?);
        }
        let absent = self.absent_copies(home, blobs.iter().map(|it| it.location.clone())).await;
        let is_lost = |PartBlob { location, .. }: &&PartBlob| {
            let remains = |place: &&CopyPlace| {
                view.has(place.drive) && !absent.contains(&(location.id, place.index, place.copy))
            };
            location.copies.iter().filter(remains).count() < location.geometry.data()
        };
        let Some(lost) = blobs.iter().find(is_lost) else { return Ok(PartsCheck::Passed) };
        // The snapshot does not keep collection from the former copies of a blob that has moved.
        let current = self.inner.kv.get(&lost.key).await.map_err(Failure::from)?;
        if current.is_none_or(|current| current.revision != lost.revision) {
            return Ok(PartsCheck::Outdated);
        }
        let number = lost.number;
        tracing::warn!(blob = %lost.location.id, number, "a part of an upload was lost with its drives");
        Err(CompleteError::InvalidPart { number })
    }
}

/// Parts that lie in their records have no blob.
async fn read_blobs(
    reader: &dyn Reader,
    home: Home,
    parts: &[(u16, Part)],
) -> Result<Vec<PartBlob>, CompleteError> {
    let key_of =
        |(number, part): &(u16, Part)| Some((*number, blob::key(home, part.blob.as_ref()?.id)));
    let (numbers, keys): (Vec<u16>, Vec<Key>) = parts.iter().filter_map(key_of).unzip();
    let records = reader.multi_get(&keys).await?;
    let mut blobs = Vec::with_capacity(keys.len());
    for ((number, key), found) in numbers.into_iter().zip(keys).zip(records) {
        let found = found.ok_or(CompleteError::InvalidPart { number })?;
        let location = Blob::decode(&found.value).map_err(Failure::from)?.location;
        blobs.push(PartBlob { number, key, revision: found.revision, location });
    }
    Ok(blobs)
}
