//! Making some shards of a blob again from the others: read, verified and decoded as for a client, a window of stripes
//! at a time, and only the wanted shards encoded and written. The stripes behind are on their way while those before
//! them are written. Where a shard only goes from one drive to another, its own frames are taken over instead.
//!
//! Not here: which shards, on which drives, and what becomes of the new copies (`repair`).

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use erasure::{BlobShape, Codec, Geometry};
use futures::future::join_all;
use net::{Frame, ShardError, ShardHeader, ShardId, ShardWriter};
use tracing::warn;
use types::limits::{FRAME_BYTES, SHARD_FILE_MIN_BYTES};
use types::{BlobId, BucketId, DriveId};

use super::budget::Held;
use super::fetch::Fetcher;
use super::states::SLOW_ROUND_TRIP;
use super::{BlobStore, Inner, OnDamage, ShardCopy, StoredBlob, VoidQueue, copy_id};
use crate::error::ReadError;

/// Bytes of a blob that are read at once, however small the budget is.
const WINDOW_MIN_BYTES: u64 = 2 << 20;
/// Most frames in one read of a shard: 4 MiB, which a spinning disk transfers in the time of two or three seeks.
const WINDOW_MAX_STRIPES: u64 = 64;
/// A window grows until its rebuild holds one such part of the budget.
const BUDGET_PARTS: usize = 8;
/// A drive that has not taken a step by now will not.
const STEP_MAX: Duration = Duration::from_secs(30);
/// A drive that takes longer to give frames of a shard that leaves it is not asked again: they are decoded.
const TAKE_OVER_MAX: Duration = Duration::from_secs(5);

/// Some shards of a blob on their way to drives. Dropping it leaves nothing but void copies.
pub struct Rebuild {
    store: Arc<Inner>,
    fetcher: Fetcher,
    shape: BlobShape,
    codec: Codec,
    shards: Vec<NewShard>,
    /// A copy of each new shard that is thought to be whole, in their order; `None` when they are decoded.
    originals: Option<Vec<ShardCopy>>,
    /// Stripes that are read at once.
    window: u64,
    /// The next stripe to read.
    next: u64,
    /// Stripes that were read and not yet written.
    ready: Option<Rows>,
    _held: Held,
}

struct NewShard {
    id: ShardId,
    drive: DriveId,
    /// `None` once it has failed.
    writer: Option<Box<dyn ShardWriter>>,
}

/// What was read of some stripes.
enum Read {
    /// The frames of the new shards, from these copies.
    TakenOver(Vec<ShardCopy>, Rows),
    /// The bytes of the blob.
    Decoded(VecDeque<Bytes>),
}

/// Consecutive frames of each new shard.
struct Rows {
    first: u64,
    /// In the order of the new shards.
    shards: Vec<Vec<Bytes>>,
}

/// Durable copies that no record names yet: void when this is dropped, unless it was released.
pub struct Made {
    copies: Vec<ShardCopy>,
    blob: BlobId,
    void: Arc<VoidQueue>,
    held: bool,
}

impl Made {
    /// Which: none when every drive failed.
    pub fn copies(&self) -> &[ShardCopy] {
        &self.copies
    }

    /// From now on nobody may remove them: a commit that names them is under way or has succeeded.
    pub fn release(&mut self) {
        self.held = false;
    }

    /// It is certain that no record names them.
    pub fn hold(&mut self) {
        self.held = true;
    }
}

impl Drop for Made {
    fn drop(&mut self) {
        if self.held {
            self.void.add(self.copies.iter().map(|copy| copy.void(self.blob)));
        }
    }
}

impl BlobStore {
    /// Bytes of memory that a rebuild of `count` shards holds.
    pub fn rebuild_bytes(&self, geometry: Geometry, len: u64, count: usize) -> usize {
        let shape = BlobShape { geometry, len };
        // One window is read while the one before it is written.
        let stripes = shape.stripes().min(2 * self.rebuild_window(shape, count)) as usize;
        let frame = shape.frame_len(0);
        let windows = stripes * (geometry.data() + count) * frame;
        // Small shards stay in memory until they are committed.
        let small = shape.shard_len() <= SHARD_FILE_MIN_BYTES + FRAME_BYTES as u64;
        windows + if small { count * shape.shard_len() as usize } else { 0 }
    }

    /// Whether one of these drives is behind a slow line.
    pub fn is_any_distant(&self, drives: &[DriveId]) -> bool {
        self.inner.drives.round_trips(drives).iter().any(|time| *time >= SLOW_ROUND_TRIP)
    }

    /// Stripes that a rebuild of `count` shards reads at once.
    fn rebuild_window(&self, shape: BlobShape, count: usize) -> u64 {
        let held_per_stripe = 2 * (shape.geometry.data() + count) * FRAME_BYTES;
        let affordable = self.budget().total_bytes() / BUDGET_PARTS / held_per_stripe;
        (affordable as u64).min(WINDOW_MAX_STRIPES).max(least_window(shape))
    }

    /// Begins to make shards of `blob` again, each with the drive it goes to; `blob.copies` are those that may be
    /// read, also where only some of their frames are whole. Its record is under `home`. `held` is what
    /// [`Self::rebuild_bytes`] says.
    pub async fn rebuild(
        &self,
        home: BucketId,
        blob: StoredBlob,
        wanted: &[(u8, DriveId)],
        on_damage: OnDamage,
        held: Held,
    ) -> Rebuild {
        let store = self.inner.clone();
        let shape = BlobShape { geometry: blob.geometry, len: blob.len };
        let codec = store.codec(blob.geometry, blob.matrix);
        let new = wanted.iter().map(|&(index, drive)| {
            let copy = copy_id::rebuilt(&*store.runtime.entropy);
            (ShardId { blob: blob.id, index, copy }, drive)
        });
        let create = |(id, drive): (ShardId, DriveId)| {
            let header = ShardHeader {
                id,
                data_shards: shape.geometry.data() as u8,
                parity_shards: shape.geometry.parity() as u8,
                blob_len: shape.len,
                payload_len: shape.shard_len(),
                home: home.get(),
            };
            let store = &store;
            async move {
                let writer = store.in_time(drive, store.carrier.create(drive, header)).await;
                NewShard { id, drive, writer: store.noted(id, drive, writer) }
            }
        };
        let shards = join_all(new.collect::<Vec<_>>().into_iter().map(create)).await;
        let fetcher = Fetcher::new(store.clone(), blob, on_damage, None);
        // A distant line may be narrow too, and a window that misses its deadline would fail at every attempt.
        let targets: Vec<DriveId> = wanted.iter().map(|(_, drive)| *drive).collect();
        let is_distant = fetcher.round_trip() >= SLOW_ROUND_TRIP || self.is_any_distant(&targets);
        let window = match is_distant {
            true => least_window(shape),
            false => self.rebuild_window(shape, wanted.len()),
        };
        Rebuild {
            store,
            fetcher,
            shape,
            codec,
            shards,
            originals: None,
            window,
            next: 0,
            ready: None,
            _held: held,
        }
    }
}

fn least_window(shape: BlobShape) -> u64 {
    (WINDOW_MIN_BYTES / shape.stripe_bytes()).max(1)
}

impl Rebuild {
    /// Takes the frames of the new shards from `copies` of them, if there is one of each, for as long as they verify.
    pub fn taking_over(self, copies: &[ShardCopy]) -> Self {
        let copy_of = |shard: &NewShard| copies.iter().find(|copy| copy.index == shard.id.index);
        let originals = self.shards.iter().map(|shard| copy_of(shard).copied()).collect();
        Self { originals, ..self }
    }

    /// Reads the next stripes and writes those before. Whether there is more to do.
    ///
    /// # Errors
    /// See [`ReadError`]: the shards cannot be made.
    pub async fn advance(&mut self) -> Result<bool, ReadError> {
        let ready = self.ready.take();
        let stripes = self.next..self.shape.stripes().min(self.next + self.window);
        let range = 0..self.shape.len;
        let (store, shards) = (&*self.store, &mut self.shards);
        let write = async {
            if let Some(rows) = &ready {
                write(store, shards, rows).await;
            }
        };
        if stripes.is_empty() {
            write.await;
            return Ok(false);
        }
        let (fetcher, shape, originals) = (&mut self.fetcher, self.shape, self.originals.take());
        let read = async {
            if let Some(originals) = originals {
                let blob = fetcher.id();
                let rows = store.take_over(blob, shape, &originals, stripes.clone()).await;
                if let Some(rows) = rows {
                    return Ok(Read::TakenOver(originals, rows));
                }
            }
            fetcher.fetch(stripes.clone(), &range).await.map(Read::Decoded)
        };
        let (read, ()) = futures::join!(read, write);
        self.ready = Some(match read? {
            Read::TakenOver(originals, rows) => {
                self.originals = Some(originals);
                rows
            }
            Read::Decoded(pieces) => self.encode(stripes.clone(), pieces.into_iter())?,
        });
        self.next = stripes.end;
        Ok(self.shards.iter().any(|shard| shard.writer.is_some()))
    }

    /// Makes the shards durable.
    pub async fn commit(self) -> Made {
        let Self { store, shards, shape, next, .. } = self;
        let complete = next == shape.stripes();
        let blob = self.fetcher.id();
        let begun = shards.iter().filter(|shard| shard.writer.is_some());
        let begun = begun.map(NewShard::copy).collect();
        let mut made = Made { copies: begun, blob, void: store.void.clone(), held: true };
        let store = &store;
        let commits = shards.into_iter().map(|shard| async move {
            let copy = shard.copy();
            let committed = store.in_time(copy.drive, shard.writer?.commit()).await;
            store.noted(shard.id, copy.drive, committed).map(|()| copy)
        });
        let durable: Vec<ShardCopy> = match complete {
            true => join_all(commits).await.into_iter().flatten().collect(),
            false => Vec::new(),
        };
        // What failed may be durable nevertheless, now or later.
        let failed = made.copies.iter().filter(|copy| !durable.contains(copy));
        store.void.add(failed.map(|copy| copy.void(blob)));
        made.copies = durable;
        made
    }

    fn encode(
        &self,
        stripes: Range<u64>,
        mut pieces: impl Iterator<Item = Bytes>,
    ) -> Result<Rows, ReadError> {
        let (data, total) = (self.shape.geometry.data(), self.shape.geometry.total());
        let mut shards = vec![Vec::with_capacity(stripes.clone().count()); self.shards.len()];
        let is_parity = |shard: &&NewShard| usize::from(shard.id.index) >= data;
        let parity = self.shards.iter().filter(is_parity);
        let parity: Vec<usize> = parity.map(|shard| usize::from(shard.id.index)).collect();
        for stripe in stripes.clone() {
            let mut frames = Vec::with_capacity(data);
            for shard in 0..data {
                frames.push(self.frame(stripe, shard, &mut pieces)?);
            }
            let made = match parity.is_empty() {
                true => Vec::new(),
                false => {
                    let data = frames.iter().map(|frame| Some(frame.as_ref()));
                    let none = std::iter::repeat_n(None, total - frames.len());
                    let known: Vec<Option<&[u8]>> = data.chain(none).collect();
                    // Whole stripes always encode.
                    self.codec.reconstruct(&known, &parity).map_err(|_| ReadError::Corrupt)?
                }
            };
            let mut made = made.into_iter().map(Bytes::from);
            for (shard, row) in self.shards.iter().zip(&mut shards) {
                let frame = match frames.get(usize::from(shard.id.index)) {
                    Some(frame) => Some(frame.clone()),
                    None => made.next(),
                };
                row.push(frame.ok_or(ReadError::Corrupt)?);
            }
        }
        Ok(Rows { first: stripes.start, shards })
    }

    /// The frame of a data shard, padded as it is stored.
    fn frame(
        &self,
        stripe: u64,
        shard: usize,
        pieces: &mut impl Iterator<Item = Bytes>,
    ) -> Result<Bytes, ReadError> {
        let len = self.shape.frame_len(stripe);
        let piece = match self.shape.frame_range(stripe, shard).is_empty() {
            true => Bytes::new(),
            false => pieces.next().ok_or(ReadError::Corrupt)?,
        };
        if piece.len() == len {
            return Ok(piece);
        }
        let mut padded = piece.to_vec();
        padded.resize(len, 0);
        Ok(padded.into())
    }
}

impl NewShard {
    fn copy(&self) -> ShardCopy {
        ShardCopy { index: self.id.index, drive: self.drive, copy: self.id.copy }
    }
}

async fn write(store: &Inner, shards: &mut [NewShard], rows: &Rows) {
    let writes = shards.iter_mut().zip(&rows.shards).map(|(shard, frames)| async move {
        let Some(writer) = &mut shard.writer else { return };
        let sealed = (rows.first..).zip(frames);
        let sealed = sealed.map(|(number, frame)| Frame::seal(&shard.id, number, frame.clone()));
        let written = store.in_time(shard.drive, writer.write(sealed.collect())).await;
        if store.noted(shard.id, shard.drive, written).is_none() {
            shard.writer = None;
        }
    });
    join_all(writes).await;
}

impl Inner {
    /// The frames of some stripes from these copies, verified; `None` when one does not give its own.
    async fn take_over(
        &self,
        blob: BlobId,
        shape: BlobShape,
        originals: &[ShardCopy],
        stripes: Range<u64>,
    ) -> Option<Rows> {
        let count = u32::try_from(stripes.clone().count()).ok()?;
        let read = |copy: &ShardCopy| {
            let (drive, id) = (copy.drive, ShardId { blob, index: copy.index, copy: copy.copy });
            let (first, stripes) = (stripes.start, stripes.clone());
            async move {
                let frames = tokio::select! {
                    biased;
                    frames = self.carrier.read(drive, id, first, count) => frames.ok()?,
                    () = self.runtime.clock.sleep(TAKE_OVER_MAX) => return None,
                };
                let is_sound = |(stripe, frame): (u64, &Frame)| {
                    frame.payload.len() == shape.frame_len(stripe) && frame.verifies(&id, stripe)
                };
                let is_whole = frames.len() == count as usize && stripes.zip(&frames).all(is_sound);
                is_whole.then(|| frames.into_iter().map(|frame| frame.payload).collect())
            }
        };
        let shards = join_all(originals.iter().map(read)).await;
        let shards = shards.into_iter().collect::<Option<Vec<Vec<Bytes>>>>()?;
        Some(Rows { first: stripes.start, shards })
    }

    async fn in_time<T>(
        &self,
        drive: DriveId,
        step: impl Future<Output = Result<T, ShardError>>,
    ) -> Result<T, ShardError> {
        tokio::select! {
            biased;
            done = step => done,
            () = self.runtime.clock.sleep(STEP_MAX) => Err(ShardError::Away(drive)),
        }
    }

    fn noted<T>(&self, id: ShardId, drive: DriveId, done: Result<T, ShardError>) -> Option<T> {
        match done {
            Ok(done) => Some(done),
            Err(cause) => {
                warn!(%drive, shard = ?id, %cause, "a shard could not be made again");
                self.drives.forget();
                None
            }
        }
    }
}
