//! A commit guards the layout that it relies on, so that no blob's record gets a copy on a drive that leaves.
//!
//! Each batch that puts a blob's record is judged by a [`LayoutView`], and guards the revision of the *fence* that was
//! read with that view. A removal of drives (`repair/removal.rs`) rewrites the fence before its scan, and again with the
//! new layout. For a batch with a new copy on such a drive, that leaves three cases:
//!
//! * It commits before the first rewrite. The scan finds the copy.
//! * It commits between the two. Its view shows that the drive is not active, so it deletes the removal's *claim*. The
//!   removal guards that claim, and scans again.
//! * It comes after the second. Its view lacks the drive, so it is not committed.
//!
//! The fence is `/version`, with its value unchanged. A sliced store checks a guard on a
//! [shared](kv::control::is_shared) record without locking the control slice. `/layout` is not shared, and the list of
//! shared records cannot change while two releases run together.

use std::collections::HashSet;
use std::sync::Arc;

use blobs::{ShardCopy, StoreError, StoredBlob};
use kv::{Batch, Key, Kv, Versioned, Write, control};
use object_records::blob::Blob;
use object_records::{CopyPlace, Kind, Record as _, hold, kind_of};
use placement::{Drive, DriveRole, Layout};
use types::{DriveId, Revision, UnixMillis};

use crate::engine::Engine;
use crate::error::Failure;

/// The most guards and writes that [`Engine::guard_layout`] adds to a batch.
pub(crate) const LAYOUT_GUARD_OPS: usize = 2;

/// The stored layout and the fence, read at one revision.
pub(crate) struct LayoutView {
    fence_key: Key,
    fence: Option<Versioned>,
    /// `None` in a store that records no layout, and so has no removals.
    pub(crate) stored: Option<StoredLayout>,
}

/// The record `/layout`.
pub(crate) struct StoredLayout {
    pub(crate) layout: Layout,
    pub(crate) revision: Revision,
    active: HashSet<DriveId>,
}

/// Whether the stored layout lets a batch commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LayoutCheck {
    /// If the batch puts a blob's record, its last guard is now that on the fence.
    Passed,
    /// A new blob has a copy on a removed drive. Its writer builds the batch again, from [`Engine::staying_copies`].
    Outdated,
}

/// A blob's record in a batch.
struct PutBlob {
    key: Key,
    copies: Vec<CopyPlace>,
}

impl LayoutView {
    pub(crate) async fn read(kv: &dyn Kv) -> Result<Self, Failure> {
        let keys = [fence_key(), layout_key()];
        let mut found = kv.multi_get(&keys).await?.into_iter();
        let fence = found.next().flatten();
        let stored = found.next().flatten().map(StoredLayout::decode).transpose()?;
        Ok(Self { fence_key: fence_key(), fence, stored })
    }

    /// Makes every view that was read before `batch` commits fail its guard.
    pub(crate) fn rewrite_fence(&self, batch: &mut Batch, now: UnixMillis) {
        let value = match &self.fence {
            Some(fence) => fence.value.clone(),
            // A store without the record uses format 1.
            None => format!(r#"{{"v":1,"uses":1,"since_ms":{}}}"#, now.0).into(),
        };
        self.guard_fence(batch);
        batch.put(self.fence_key.clone(), value);
    }

    fn guard_fence(&self, batch: &mut Batch) {
        batch.unchanged(self.fence_key.clone(), self.fence.as_ref().map(|fence| fence.revision));
    }

    fn is_active(&self, drive: DriveId) -> bool {
        self.stored.as_ref().is_none_or(|stored| stored.active.contains(&drive))
    }

    /// A drive that is `Out`, as those of a banned machine, counts as lost like a removed one.
    pub(crate) fn has(&self, drive: DriveId) -> bool {
        let stays = |drive: &Drive| drive.state != DriveRole::Out;
        self.stored.as_ref().is_none_or(|stored| stored.layout.drive(drive).is_some_and(stays))
    }
}

impl StoredLayout {
    fn decode(found: Versioned) -> Result<Self, Failure> {
        let layout: Layout =
            serde_json::from_slice(&found.value).map_err(|_| Failure::Damaged("layout"))?;
        let active = layout.active().map(|drive| drive.id).collect();
        Ok(Self { layout, revision: found.revision, active })
    }
}

impl Engine {
    /// Reads the view that later commits start from. An older view may overwrite it, which costs only a conflict.
    #[runtime::boxed]
    pub(crate) async fn refresh_layout_view(&self) -> Result<Arc<LayoutView>, Failure> {
        let view = Arc::new(LayoutView::read(&*self.inner.kv).await?);
        *self.inner.layout_view.write() = view.clone();
        Ok(view)
    }

    /// Makes every later commit of a blob's record rely on the layout that is stored now.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn fence_older_layouts(&self) -> Result<(), Failure> {
        let attempt = || async {
            let mut batch = Batch::default();
            LayoutView::read(&*self.inner.kv).await?.rewrite_fence(&mut batch, self.now());
            // It does not make the store grow, and collection waits for it.
            batch.frees_room();
            Ok::<_, Failure>(self.commit_once(batch).await?.is_committed().then_some(()))
        };
        kv::transact(&self.inner.runtime, attempt).await
    }

    /// The cached view if it shows all `drives` as active, else a fresh one: a drive may have been added or enabled
    /// without a change of the fence.
    async fn layout_view_for(&self, drives: &[DriveId]) -> Result<Arc<LayoutView>, Failure> {
        let view = self.inner.layout_view.read().clone();
        // Release 0.4 removes a drive without rewriting the fence, so a newer epoch also ends a view.
        let epoch = self.topology().layout.epoch;
        let is_current = view.stored.as_ref().is_none_or(|stored| stored.layout.epoch >= epoch);
        if is_current && drives.iter().all(|drive| view.is_active(*drive)) {
            return Ok(view);
        }
        self.refresh_layout_view().await
    }

    /// A blob that was just written, with its copies on removed drives counted as missing.
    ///
    /// # Errors
    /// [`StoreError::TooFewDrives`] when the others are fewer than a write quorum.
    pub(crate) async fn staying_copies(&self, blob: &StoredBlob) -> Result<StoredBlob, Failure> {
        let drives: Vec<DriveId> = blob.copies.iter().map(|copy| copy.drive).collect();
        let view = self.layout_view_for(&drives).await?;
        let stays = |copy: &ShardCopy| view.is_active(copy.drive) || view.has(copy.drive);
        let mut staying = blob.clone();
        if blob.copies.iter().all(stays) {
            return Ok(staying);
        }
        staying.copies.retain(stays);
        if staying.copies.len() < blob.geometry.write_quorum() {
            tracing::warn!(blob = %blob.id, "a write fails, because its drives were removed meanwhile");
            return Err(StoreError::TooFewDrives.into());
        }
        let removed = blob.copies.iter().filter(|copy| !stays(copy));
        staying.missing.extend(removed.map(|copy| copy.index));
        staying.missing.sort_unstable();
        Ok(staying)
    }

    /// Judges the copies that `batch` adds to the records of blobs, and appends what that judgement relies on. It reads
    /// nothing while all copies lie on active drives.
    ///
    /// # Errors
    /// [`StoreError::TooFewDrives`] when an existing blob would get a copy on a removed drive.
    pub(crate) async fn guard_layout(&self, batch: &mut Batch) -> Result<LayoutCheck, Failure> {
        let blobs: Vec<PutBlob> = batch.writes.iter().filter_map(PutBlob::of).collect();
        if blobs.is_empty() {
            return Ok(LayoutCheck::Passed);
        }
        let drives: Vec<DriveId> =
            blobs.iter().flat_map(|blob| &blob.copies).map(|copy| copy.drive).collect();
        let view = self.layout_view_for(&drives).await?;
        if drives.iter().all(|drive| view.is_active(*drive)) {
            view.guard_fence(batch);
            return Ok(LayoutCheck::Passed);
        }
        self.guard_inactive_drives(batch, &view, &blobs).await
    }

    /// Only new copies count: a repair must be able to keep a copy on a draining or a lost drive.
    #[runtime::boxed]
    async fn guard_inactive_drives(
        &self,
        batch: &mut Batch,
        view: &LayoutView,
        blobs: &[PutBlob],
    ) -> Result<LayoutCheck, Failure> {
        // A batch that replaces a blob's record guards its revision, so it commits only over what is read here.
        let keys: Vec<Key> = blobs.iter().map(|blob| blob.key.clone()).collect();
        let former = self.inner.kv.multi_get(&keys).await?;
        let mut ends_claim = false;
        for (blob, former) in blobs.iter().zip(former) {
            let former = former.map(|found| Blob::decode(&found.value)).transpose()?;
            let named = former.as_ref().map_or(&[][..], |former| &former.location.copies);
            for copy in blob.copies.iter().filter(|copy| !named.contains(copy)) {
                if !view.has(copy.drive) {
                    return match former {
                        None => Ok(LayoutCheck::Outdated),
                        Some(_) => Err(StoreError::TooFewDrives.into()),
                    };
                }
                ends_claim |= !view.is_active(copy.drive);
            }
        }
        if ends_claim {
            // Without a guard, so that such writers do not conflict with each other.
            batch.write(Write::Delete(hold::removal_claim_key()));
        }
        view.guard_fence(batch);
        Ok(LayoutCheck::Passed)
    }
}

impl PutBlob {
    fn of(write: &Write) -> Option<Self> {
        let Write::Put(key, value) = write else { return None };
        let (_, Kind::Blob) = kind_of(key.as_bytes())? else { return None };
        let copies = Blob::decode(value).ok()?.location.copies;
        Some(Self { key: key.clone(), copies })
    }
}

#[allow(clippy::expect_used, reason = "a kind without variable parts has a key")]
fn fence_key() -> Key {
    control::VERSION.key(&[]).expect("a control key")
}

#[allow(clippy::expect_used, reason = "a kind without variable parts has a key")]
pub(crate) fn layout_key() -> Key {
    control::LAYOUT.key(&[]).expect("a control key")
}
