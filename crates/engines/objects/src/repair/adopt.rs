//! Adoption: makes records that went back in time name their shards where these lie today.
//!
//! A blob id is never reused, and a new geometry makes a new blob. So all copies with one blob id and index have the
//! same bytes, and any of them can replace a lost one. Adoption deletes nothing: a replaced copy becomes an orphan.
//!
//! Not here: which drives are searched, and when (`control::metadata`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kv::Batch;
use net::{ShardError, ShardHeader, ShardId};
use object_records::blob::{self, Blob};
use object_records::repair::{Fault, Missed, Reason};
use object_records::{BlobLocation, CopyPlace, Home, Record as _};
use types::{BlobId, BucketId, CopyId, DriveId};

use super::Finding;
use super::plan::Seen;
use crate::engine::Engine;
use crate::error::Failure;

/// Shards in one page of a search.
const PAGE: usize = 1024;
/// Shards that are compared with their records concurrently.
const AT_ONCE: usize = 16;
/// The most copies of one blob that a look-up finds on one drive.
const COPIES_MAX: usize = 16;
const PAGE_PATIENCE: Duration = Duration::from_secs(60);
const LOOK_UP_PATIENCE: Duration = Duration::from_secs(5);

/// One page of the search of a drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AdoptedPage {
    /// The last blob that the page covers; `None` at the end of the drive.
    pub next: Option<BlobId>,
    /// The number of changes to records.
    pub adopted: u64,
}

/// A page was not searched to its end; the caller repeats it.
#[derive(Debug, thiserror::Error)]
pub enum AdoptError {
    /// The drive failed.
    #[error(transparent)]
    Drive(#[from] ShardError),
    /// The records could not be read or changed.
    #[error(transparent)]
    Records(#[from] Failure),
}

/// The copies that a record should name.
struct Choice {
    copies: Vec<CopyPlace>,
    /// Unset if the copy that was found did not verify.
    is_verified: bool,
}

impl Engine {
    /// Whether records may name places that their shards have left. Reads then look on all drives.
    pub fn is_adopting(&self) -> bool {
        self.inner.upkeep.adopting.load(Ordering::Acquire)
    }

    /// Sets [`Self::is_adopting`]. The end of an adoption requests a sweep and a rebalancing pass.
    pub fn set_adopting(&self, is_adopting: bool) {
        if self.inner.upkeep.adopting.swap(is_adopting, Ordering::AcqRel) && !is_adopting {
            self.sweep();
            self.inner.upkeep.rebalance_asked.notify_one();
        }
    }

    /// Adopts what the records can use of one page of the shards on `drive`, behind the blob `after`.
    ///
    /// # Errors
    /// [`AdoptError`].
    #[runtime::boxed]
    pub async fn adopt_page(
        &self,
        drive: DriveId,
        after: Option<BlobId>,
    ) -> Result<AdoptedPage, AdoptError> {
        let listed = self.inner.carrier.list(drive, after.map(last_of), PAGE);
        let listed = runtime::timeout(&*self.inner.runtime.clock, PAGE_PATIENCE, listed).await;
        let headers = listed.ok_or(ShardError::Away(drive))??;
        let last = headers.last().map(|header| header.id.blob);
        // The page may end among the copies of its last blob, so the next page repeats that blob.
        let next = headers.iter().map(|header| header.id.blob).rfind(|blob| Some(*blob) != last);
        let adoptions = stream::iter(headers).map(|header| self.adopt(drive, header));
        let changes: Vec<bool> = adoptions.buffer_unordered(AT_ONCE).try_collect().await?;
        Ok(AdoptedPage { next: next.or(last), adopted: changes.into_iter().map(u64::from).sum() })
    }

    /// Whether an unnamed copy is of a shard that the blob has nowhere else. Collection must keep such a copy.
    pub(crate) async fn could_use(&self, location: &BlobLocation, header: &ShardHeader) -> bool {
        for named in location.copies.iter().filter(|copy| copy.index == header.id.index) {
            // With its frames, because the named copy may be the damaged one.
            if self.verified(named.drive, shard_of(location.id, named)).await == Seen::Whole {
                return false;
            }
        }
        fits(location, header)
    }

    /// The copies of a blob on the drives that answer, unverified; those that `location` names come first.
    pub(crate) async fn find_copies(&self, location: &BlobLocation) -> Vec<CopyPlace> {
        let before = u128::from_be_bytes(location.id.to_bytes()).checked_sub(1);
        let after = before.map(|id| last_of(BlobId::from_bytes(id.to_be_bytes())));
        let look = |drive: DriveId| async move {
            let listed = self.inner.carrier.list(drive, after, COPIES_MAX);
            let listed =
                runtime::timeout(&*self.inner.runtime.clock, LOOK_UP_PATIENCE, listed).await;
            let headers = listed.and_then(Result::ok).unwrap_or_default();
            let ours = headers.iter().filter(|header| fits(location, header));
            ours.map(|header| place_of(drive, header)).collect::<Vec<_>>()
        };
        let drives: Vec<_> = self.topology().layout.drives.iter().map(|drive| drive.id).collect();
        let mut found = join_all(drives.into_iter().map(look)).await.concat();
        found.sort_by_key(|copy| !location.copies.contains(copy));
        found
    }

    /// Returns whether the blob's record changed.
    async fn adopt(&self, drive: DriveId, header: ShardHeader) -> Result<bool, AdoptError> {
        let home = Home::of(BucketId::new(header.home));
        let key = blob::key(home, header.id.blob);
        // Each conflict is the progress of another drive's search, and a blob has few copies.
        loop {
            let found = self.inner.kv.get(&key).await.map_err(Failure::from)?;
            let Some(found) = found else { return Ok(false) };
            // `meta verify` reports a damaged record, and collection keeps its shards.
            let Ok(mut record) = Blob::decode(&found.value) else { return Ok(false) };
            let choice = self.copies_with(&record.location, drive, &header).await?;
            let Some(Choice { mut copies, is_verified }) = choice else { return Ok(false) };
            copies.sort_by_key(|copy| copy.index);
            if copies == record.location.copies {
                return Ok(false);
            }
            record.location.copies = copies;
            let mut batch = Batch::default();
            batch.unchanged(key.clone(), Some(found.revision)).put(key.clone(), record.encode());
            if self.commit_once(batch).await?.is_committed() {
                self.inner.damage.repaired(header.id.blob);
                let told = self.tell_owners(home, header.id.blob).await;
                if !is_verified {
                    let ShardId { blob, index, copy } = header.id;
                    let copies = vec![Missed { index, copy, fault: Fault::Corrupt }];
                    self.file_repair(&[Finding { home, blob, reason: Reason::Read, copies }])
                        .await?;
                }
                told?;
                return Ok(true);
            }
        }
    }

    /// The copies that the record should name, given the one on `drive`; `None` if that one is of no use.
    async fn copies_with(
        &self,
        location: &BlobLocation,
        drive: DriveId,
        header: &ShardHeader,
    ) -> Result<Option<Choice>, ShardError> {
        let found = place_of(drive, header);
        if location.copies.contains(&found) || !fits(location, header) {
            return Ok(None);
        }
        let (rivals, mut others): (Vec<CopyPlace>, Vec<CopyPlace>) =
            location.copies.iter().partition(|copy| copy.index == found.index);
        let drives: BTreeSet<DriveId> = location.copies.iter().map(|copy| copy.drive).collect();
        let is_spread = drives.len() == location.copies.len();
        if is_spread && !self.whole_among(location.id, rivals.clone()).await.is_empty() {
            return Ok(None);
        }
        let has_own_drive = is_spread && others.iter().all(|copy| copy.drive != drive);
        let is_verified = match self.verified(drive, header.id).await {
            Seen::Whole => true,
            Seen::Away => return Err(ShardError::Away(drive)),
            // A passing read error looks like damage, and no search comes here again. Repair reads the copy once more.
            Seen::Corrupt if has_own_drive && self.are_gone(location.id, &rivals).await => false,
            Seen::Corrupt | Seen::Absent => return Ok(None),
        };
        if has_own_drive {
            others.push(found);
            return Ok(Some(Choice { copies: others, is_verified }));
        }
        let mut whole = self.whole_among(location.id, self.find_copies(location).await).await;
        whole.push(found);
        let has_room = self.topology().layout.active().count() >= location.geometry.total();
        let needed = if has_room { location.geometry.data() } else { location.geometry.total() };
        Ok(Some(Choice { copies: spread(&location.copies, &whole, needed), is_verified }))
    }

    /// Whether none of `copies` can return.
    async fn are_gone(&self, blob: BlobId, copies: &[CopyPlace]) -> bool {
        for copy in copies {
            let is_member = self.topology().layout.drive(copy.drive).is_some();
            if is_member && self.presence(copy.drive, shard_of(blob, copy)).await != Seen::Absent {
                return false;
            }
        }
        true
    }

    /// Reads every frame of `copies`.
    async fn whole_among(&self, blob: BlobId, copies: Vec<CopyPlace>) -> Vec<CopyPlace> {
        let verify = |copy: CopyPlace| async move {
            (self.verified(copy.drive, shard_of(blob, &copy)).await == Seen::Whole).then_some(copy)
        };
        join_all(copies.into_iter().map(verify)).await.into_iter().flatten().collect()
    }
}

/// Chooses one copy for each shard, on as many drives as possible. Two shards share a drive only if fewer than
/// `needed` get one of their own, because repair rebuilds a missing shard but never separates two.
fn spread(named: &[CopyPlace], whole: &[CopyPlace], needed: usize) -> Vec<CopyPlace> {
    let mut by_drive = BTreeMap::new();
    for index in whole.iter().map(|copy| copy.index).collect::<BTreeSet<u8>>() {
        assign(index, whole, &mut by_drive, &mut BTreeSet::new());
    }
    let mut chosen: Vec<CopyPlace> = by_drive.into_values().collect();
    let may_share = chosen.len() < needed;
    // A named copy that did not verify keeps its entry: its drive may return.
    for copy in whole.iter().chain(named) {
        let clashes =
            |it: &CopyPlace| it.index == copy.index || (it.drive == copy.drive && !may_share);
        if !chosen.iter().any(clashes) {
            chosen.push(*copy);
        }
    }
    chosen
}

/// One augmenting path of a bipartite matching: gives the shard `index` a drive, and moves others to free it.
fn assign(
    index: u8,
    whole: &[CopyPlace],
    by_drive: &mut BTreeMap<DriveId, CopyPlace>,
    tried: &mut BTreeSet<DriveId>,
) -> bool {
    for copy in whole.iter().filter(|copy| copy.index == index) {
        let holder = by_drive.get(&copy.drive).map(|holder| holder.index);
        if tried.insert(copy.drive) && holder.is_none_or(|it| assign(it, whole, by_drive, tried)) {
            by_drive.insert(copy.drive, *copy);
            return true;
        }
    }
    false
}

fn fits(location: &BlobLocation, header: &ShardHeader) -> bool {
    let geometry = location.geometry;
    (header.id.blob, header.blob_len) == (location.id, location.len)
        && usize::from(header.data_shards) == geometry.data()
        && usize::from(header.parity_shards) == geometry.parity()
        && usize::from(header.id.index) < geometry.total()
}

fn place_of(drive: DriveId, header: &ShardHeader) -> CopyPlace {
    CopyPlace { index: header.id.index, drive, copy: header.id.copy }
}

fn shard_of(blob: BlobId, copy: &CopyPlace) -> ShardId {
    ShardId { blob, index: copy.index, copy: copy.copy }
}

fn last_of(blob: BlobId) -> ShardId {
    ShardId { blob, index: u8::MAX, copy: CopyId::new(u64::MAX) }
}
