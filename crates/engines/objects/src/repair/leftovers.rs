//! Decides whether a blob needs a drive, and which blobs a removal would leave behind on it.

use std::collections::BTreeSet;

use kv::Cursor;
use object_records::reference::{self, Owner, Target};
use object_records::{BlobLocation, Home};
use types::{BlobId, DriveId};

use super::rebalance::PAGE;
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::scan::Homes;

/// The blobs on drives that no object, upload or backup needs. An open read may still use them.
#[derive(Default)]
pub(super) struct Leftovers {
    /// Set if some wait for collection.
    pub(super) has_retired: bool,
    /// What a read would pin to use those that are lost while a hold keeps them. Parts of such a blob may be intact.
    pub(super) lost: BTreeSet<Target>,
}

impl Leftovers {
    pub(super) fn add(&mut self, other: Self) {
        self.has_retired |= other.has_retired;
        self.lost.extend(other.lost);
    }
}

impl Engine {
    /// Whether anything would be missed without this drive: a blob that something refers to has a copy there. A write that
    /// began under an older layout may make it true again, so a removal uses [`Self::judge_removal`].
    /// Blobs without references may still lie there: they never get another one, and count only while a hold may keep them
    /// and they are not lost. Goes over blob records up to the first that is needed.
    ///
    /// # Errors
    /// As the metadata store has them.
    #[runtime::boxed]
    pub async fn is_needed(&self, drive: DriveId) -> Result<bool, Failure> {
        Ok(self.leftovers_on(drive).await?.is_none())
    }

    /// `None` if the drive [is needed](Self::is_needed).
    pub(super) async fn leftovers_on(&self, drive: DriveId) -> Result<Option<Leftovers>, Failure> {
        let mut leftovers = Leftovers::default();
        let mut homes = Homes::default();
        let mut from = None;
        let keeps_retired = self.keeps_retired().await?;
        loop {
            let mut there = Vec::new();
            let mut look = |token, blob: BlobLocation| {
                if blob.copies.iter().any(|copy| copy.drive == drive) {
                    there.push((token, blob));
                }
            };
            from = self.visit_blobs(from.as_ref(), PAGE, &mut look).await?;
            for (token, blob) in there {
                // A blob of an unknown bucket counts.
                let Some(home) = homes.find(self, token, &blob).await? else { return Ok(None) };
                if !keeps_retired && !self.is_referenced(home, Target::Blob(blob.id)).await? {
                    leftovers.has_retired = true;
                } else if self.find_held_loss(home, &blob).await? {
                    leftovers.lost.extend(self.pin_targets(home, blob.id).await?);
                } else {
                    return Ok(None);
                }
            }
            if from.is_none() {
                return Ok(Some(leftovers));
            }
        }
    }

    /// A read pins a blob, or the part set that has it.
    async fn pin_targets(&self, home: Home, blob: BlobId) -> Result<Vec<Target>, Failure> {
        let mut targets = vec![Target::Blob(blob)];
        let mut owners = Cursor::live(&*self.inner.kv, reference::range(home, Target::Blob(blob)));
        while let Some(entry) = owners.next().await? {
            if let Some((_, Owner::Part(set, _))) = reference::parse_key(entry.key.as_bytes()) {
                targets.push(Target::PartSet(set));
            }
        }
        Ok(targets)
    }
}
