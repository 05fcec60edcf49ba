//! Asks the drives whether blobs have enough shards to be read.

use std::collections::BTreeMap;
use std::time::Duration;

use copy_verdict::{BodyDigests, CopyDoubt, CopyVerdict, ReadFailure, ShardTally};
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _};
use net::{Presence, ShardId};
use object_records::blob::{self, Blob};
use object_records::hold::{self, Switch};
use object_records::repair::Fault;
use object_records::{BlobLocation, Home, Record as _};
use types::DriveId;

use super::BodyPiece;
use crate::engine::Engine;
use crate::error::{Failure, ReadError};
use crate::metadata::layout_guard::LayoutView;
use crate::repair::Stored;

/// The wait for a drive to say which shards it has.
const PATIENCE: Duration = Duration::from_secs(5);

fn is_filed_as_corrupt(tasks: &[Stored], shard: ShardId) -> bool {
    let mut missed = tasks.iter().flat_map(|stored| &stored.task.copies);
    missed.any(|it| it.fault == Fault::Corrupt && it.index == shard.index && it.copy == shard.copy)
}

impl Engine {
    /// The verdict on each piece's blob, with two reads of the store and one question to each drive.
    pub(super) async fn judge_blobs(
        &self,
        pieces: &[BodyPiece],
    ) -> Result<Vec<CopyVerdict>, Failure> {
        let keys = Vec::from_iter(pieces.iter().map(|it| blob::key(it.home, it.blob.id)));
        let mut locations = Vec::with_capacity(pieces.len());
        for (piece, found) in pieces.iter().zip(self.inner.kv.multi_get(&keys).await?) {
            // The owner's record has only a hint of the places.
            let record = found.map(|found| Blob::decode(&found.value)).transpose()?;
            locations.push(record.map_or_else(|| piece.blob.clone(), |record| record.location));
        }
        let blobs = Vec::from_iter(pieces.iter().map(|piece| piece.home).zip(&locations));
        let tasks = self.tasks_of_all(&blobs).await?;
        let counts = self.count_shards(&locations, &tasks, |drive| !self.is_out(drive)).await;
        let mut verdicts = Vec::with_capacity(pieces.len());
        for ((home, blob), count) in blobs.into_iter().zip(counts) {
            verdicts.push(match count.verdict(blob.geometry.data()) {
                Some(verdict) if verdict.is_readable() => verdict,
                _ if self.is_adopting() => self.search_drives(blob).await,
                Some(verdict) => verdict,
                None => self.read_through(home, blob, &count).await,
            });
        }
        Ok(verdicts)
    }

    /// Whether the drives prove that `blob` can never be read whole again. Unlike [`Self::judge_blobs`], it counts on every
    /// drive of the layout however long that is silent, because the answer permits giving up the other shards.
    pub(crate) async fn is_proven_lost(
        &self,
        home: Home,
        blob: &BlobLocation,
    ) -> Result<bool, Failure> {
        if self.may_miss_places().await? {
            return Ok(false);
        }
        let tasks = [self.tasks_of(home, blob).await?];
        let mut counts = self.count_shards(std::slice::from_ref(blob), &tasks, |_| true).await;
        let Some(count) = counts.pop() else { return Ok(false) };
        let is_lost = match count.verdict(blob.geometry.data()) {
            Some(verdict) => verdict.is_lost(),
            None => self.read_from_layout(home, blob, |_| true).await == Err(ReadError::Corrupt),
        };
        if !is_lost {
            return Ok(false);
        }
        // A move or a collection also takes shards from their places, but it changes the record first.
        let found = self.inner.kv.get(&blob::key(home, blob.id)).await?;
        let record = found.map(|found| Blob::decode(&found.value)).transpose()?;
        Ok(record.is_some_and(|record| record.location == *blob))
    }

    /// Whether shards may lie where this process would not look: on drives that only a newer layout has, or on those that
    /// the search after a restore has not reached. That search outlasts [`Self::is_adopting`] while a drive is offline.
    async fn may_miss_places(&self) -> Result<bool, Failure> {
        let stored = LayoutView::read(&*self.inner.kv).await?.stored;
        let is_behind = stored.is_some_and(|it| it.layout.epoch > self.topology().layout.epoch);
        let switch = self.inner.kv.get(&hold::switch_key()).await?;
        let may_search =
            |value: &[u8]| !Switch::decode(value).is_ok_and(|it| it.adoption.is_none());
        Ok(is_behind || self.is_adopting() || switch.is_some_and(|found| may_search(&found.value)))
    }

    /// Reads all of `blob` from the awaited drives of the layout. An ordinary read counts on the return of any drive.
    async fn read_from_layout(
        &self,
        home: Home,
        blob: &BlobLocation,
        is_awaited: impl Fn(DriveId) -> bool,
    ) -> Result<(), ReadError> {
        let topology = self.topology();
        let mut stored = blob.to_stored();
        stored
            .copies
            .retain(|copy| topology.layout.drive(copy.drive).is_some() && is_awaited(copy.drive));
        let (on_damage, _) = self.callbacks(home);
        let mut bytes = self.inner.blobs.open(stored, 0..blob.len, on_damage, None).await?;
        while bytes.try_next().await?.is_some() {}
        Ok(())
    }

    /// `is_awaited` says whether a silent drive of the layout may return.
    async fn count_shards(
        &self,
        blobs: &[BlobLocation],
        tasks: &[Vec<Stored>],
        is_awaited: impl Fn(DriveId) -> bool,
    ) -> Vec<ShardTally> {
        let topology = self.topology();
        let mut by_drive: BTreeMap<DriveId, Vec<(usize, ShardId)>> = BTreeMap::new();
        for (at, blob) in blobs.iter().enumerate() {
            for place in blob.copies.iter().filter(|it| topology.layout.drive(it.drive).is_some()) {
                let shard = ShardId { blob: blob.id, index: place.index, copy: place.copy };
                by_drive.entry(place.drive).or_default().push((at, shard));
            }
        }
        let ask = |(drive, shards): (DriveId, Vec<(usize, ShardId)>)| async move {
            let ids = shards.iter().map(|(_, shard)| *shard).collect();
            let asked = self.inner.carrier.presence(drive, ids);
            let answer = runtime::timeout(&*self.inner.runtime.clock, PATIENCE, asked).await;
            (drive, shards, answer.and_then(Result::ok).unwrap_or_default())
        };
        let mut answers = FuturesUnordered::from_iter(by_drive.into_iter().map(ask));
        let mut counts = Vec::from_iter(blobs.iter().map(|_| ShardTally::default()));
        while let Some((drive, shards, presences)) = answers.next().await {
            let may_return = is_awaited(drive);
            for (position, (at, shard)) in shards.into_iter().enumerate() {
                let count = &mut counts[at];
                let is_suspect = is_filed_as_corrupt(&tasks[at], shard)
                    || self.inner.damage.has_met_corrupt(shard);
                let indexes = match presences.get(position) {
                    Some(Presence::Whole) if !is_suspect => &mut count.whole,
                    Some(Presence::Whole | Presence::Damaged) => &mut count.damaged,
                    None if may_return => &mut count.awaited,
                    Some(Presence::Absent) | None => continue,
                };
                indexes.insert(shard.index);
            }
            // A hanging drive must not delay the answer about readable blobs.
            if counts.iter().zip(blobs).all(|(it, blob)| it.whole.len() >= blob.geometry.data()) {
                break;
            }
        }
        counts
    }

    /// After a restore, the shards may lie on other drives than the record names. No blob counts as lost meanwhile.
    async fn search_drives(&self, blob: &BlobLocation) -> CopyVerdict {
        let whole = self.find_copies(blob).await.iter().map(|it| it.index).collect();
        let found = ShardTally { whole, ..ShardTally::default() }.verdict(blob.geometry.data());
        found
            .filter(CopyVerdict::is_readable)
            .unwrap_or(CopyVerdict::unknown(CopyDoubt::Recovering))
    }

    async fn read_through(
        &self,
        home: Home,
        blob: &BlobLocation,
        count: &ShardTally,
    ) -> CopyVerdict {
        let read = async {
            let bytes = self.open_blob(home, blob, None, 0..blob.len).await?;
            // Each frame has its checksum.
            let expected = BodyDigests { len: blob.len, ..BodyDigests::default() };
            copy_verdict::read_whole(bytes.map_err(Failure::from).boxed(), &expected).await
        };
        match read.await {
            Ok(verdict) => verdict,
            Err(Failure::Read(ReadError::Corrupt)) => {
                count.after_failed_read(ReadFailure::Checksums)
            }
            Err(Failure::Read(ReadError::Unavailable)) => {
                // Either a drive has failed, or the read has missed only drives that are given up.
                let is_rotted = count.awaited.is_empty()
                    && self.read_from_layout(home, blob, |drive| !self.is_out(drive)).await
                        == Err(ReadError::Corrupt);
                count.after_failed_read(if is_rotted {
                    ReadFailure::Checksums
                } else {
                    ReadFailure::Drives
                })
            }
            Err(_) => CopyVerdict::unknown(CopyDoubt::NoAnswer),
        }
    }
}
