//! Cuts a body into stripes. Each byte is copied once, into a pooled buffer from which the digests read and local drives write.
//! Parity and frame checksums are computed while the stripe is in the processor's cache. A sealed body passes `sealer.rs` first.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Buf, Bytes};
use erasure::{BlobShape, Codec};
use futures::StreamExt;
use keys::frames::FrameCipher;
use net::{Frame, ShardHeader, ShardId, frame};
use runtime::Clock;
use runtime::disk::DIRECT_ALIGN_BYTES;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use types::limits::{FRAME_BYTES, SHARD_FILE_MIN_BYTES};

use super::Inner;
use super::budget::{Budget, Busy, Held};
use super::buffers::Credit;
use super::sealer::{self, StripeSealer};
use super::slabs::SLAB_BYTES;
use crate::BodyStream;
use crate::digest::Hasher;
use crate::error::BodyError;

/// Bytes of a large body in its first batch, and in every batch while many bodies share the budget. A batch ends with a whole buffer.
const BATCH_MIN_BYTES: u64 = 1 << 20;
/// Batches grow to this many stripes: each drive then writes 1 MiB at once.
const BATCH_MAX_STRIPES: u64 = 16;
/// Bytes by which each frame of a file lies further behind a block boundary than the one before.
const PHASE_STEP_BYTES: usize =
    (ShardHeader::frame_offset(1) - ShardHeader::frame_offset(0)) as usize % DIRECT_ALIGN_BYTES;
const _: () = assert!(FRAME_BYTES.is_multiple_of(DIRECT_ALIGN_BYTES));
/// Stripes that a write may hold in any case: one being filled, one at the drives, one about to be.
const BASE_STRIPES: u64 = 3;
/// After this long without a free buffer a drive must be sitting on them all; one more is made, so that the
/// next hand-over finds that drive out.
const STARVED: Duration = Duration::from_secs(10);

/// Consecutive stripes of all shards.
#[derive(Clone)]
pub(crate) struct Batch {
    first: u64,
    /// The copies for which the frames are sealed, by index.
    ids: Arc<[ShardId]>,
    /// For each stripe, the frames of all shards by index.
    stripes: Arc<[Vec<Frame>]>,
}

impl Batch {
    /// The frames of one shard, sealed for the copy `id`.
    pub(crate) fn frames(&self, id: &ShardId) -> Vec<Frame> {
        let index = usize::from(id.index);
        let frames = self.stripes.iter().map(|stripe| stripe[index].clone());
        if self.ids[index] == *id {
            return frames.collect();
        }
        // This copy replaces one whose drive failed.
        let numbered = (self.first..).zip(frames);
        numbered.map(|(number, frame)| Frame::seal(id, number, frame.payload)).collect()
    }
}

/// The memory that a write may hold, for its whole life.
pub(crate) struct Allowance {
    budget: Budget,
    /// Paid for by `base`; one permit for each stripe.
    stripes: Arc<Semaphore>,
    base: Arc<Held>,
    /// Whether `base` pays for all stripes that there are.
    whole: bool,
    shape: BlobShape,
    /// Memory that a full stripe takes.
    stripe_bytes: usize,
}

impl Allowance {
    /// Takes the memory that a blob needs at least. Small shards stay in memory until they are committed, so
    /// blobs of those need all of theirs.
    pub(crate) async fn acquire(
        budget: &Budget,
        shape: BlobShape,
        is_sealed: bool,
    ) -> Result<Self, Busy> {
        let small = !has_files(shape);
        let stripes = if small { shape.stripes() } else { BASE_STRIPES } as usize;
        let total = shape.geometry.total();
        let slack = slack_bytes(shape);
        let stripe_bytes = total * FRAME_BYTES + slack;
        let whole = total.saturating_mul(usize::try_from(shape.shard_len()).unwrap_or(usize::MAX));
        let bytes = (stripes * stripe_bytes).min(whole.saturating_add(stripes * slack));
        let bytes = bytes + if is_sealed { sealer::base_bytes(shape) } else { 0 };
        Ok(Self {
            budget: budget.clone(),
            stripes: Arc::new(Semaphore::new(stripes)),
            base: Arc::new(budget.acquire(bytes).await?),
            whole: small,
            shape,
            stripe_bytes,
        })
    }

    /// Pays for the next stripe of a batch. The base is for the first of each batch: when it is all there
    /// is, one batch can be cut while another is at the drives and a third waits for its repetition.
    fn try_stripe(&self, is_first: bool) -> Option<Credit> {
        if (is_first || self.whole)
            && let Ok(permit) = self.stripes.clone().try_acquire_owned()
        {
            return Some(self.base_credit(permit));
        }
        Some(Box::new(self.budget.try_extra(self.stripe_bytes)?))
    }

    async fn stripe(&self, clock: &dyn Clock) -> Option<Credit> {
        tokio::select! {
            biased;
            permit = self.stripes.clone().acquire_owned() => {
                permit.ok().map(|permit| self.base_credit(permit))
            }
            () = clock.sleep(STARVED) => None,
        }
    }

    fn base_credit(&self, permit: OwnedSemaphorePermit) -> Credit {
        Box::new((permit, self.base.clone()))
    }
}

/// Whether each shard gets a file of its own, which its drive writes past the page cache.
fn has_files(shape: BlobShape) -> bool {
    shape.shard_len() >= SHARD_FILE_MIN_BYTES
}

/// Bytes that a buffer needs before its first stripe, to put that in phase with the files.
fn slack_bytes(shape: BlobShape) -> usize {
    if has_files(shape) { DIRECT_ALIGN_BYTES } else { 0 }
}

/// A body on its way into stripes.
pub(crate) struct Cutter<'a> {
    store: &'a Inner,
    input: BodyInput<'a>,
    sealer: Option<StripeSealer<'a>>,
    shape: BlobShape,
    codec: Codec,
    ids: Arc<[ShardId]>,
    allowance: Allowance,
    /// The next stripe to cut.
    next: u64,
}

impl<'a> Cutter<'a> {
    /// Cuts the blob that `allowance` was taken for, and seals its frames for `ids`, the copies by index.
    pub(crate) fn new(
        store: &'a Inner,
        input: BodyInput<'a>,
        codec: Codec,
        ids: Vec<ShardId>,
        allowance: Allowance,
    ) -> Self {
        store.cutters.fetch_add(1, Ordering::Relaxed);
        let (shape, ids) = (allowance.shape, ids.into());
        let sealer = input.cipher.map(|it| StripeSealer::new(it, shape, allowance.base.clone()));
        Self { store, input, sealer, shape, codec, ids, allowance, next: 0 }
    }

    /// The next stripes: as many as make a good batch and memory allows. `None` behind the last one, when
    /// the body has been seen to end there.
    pub(crate) async fn batch(&mut self) -> Result<Option<Batch>, BodyError> {
        let (first, left) = (self.next, self.shape.stripes() - self.next);
        if left == 0 {
            self.input.expect_end().await?;
            return Ok(None);
        }
        let most = self.batch_stripes().min(left) as usize;
        let mut stripes = Vec::with_capacity(most);
        while stripes.len() < most {
            if let Some(count) = self.slab_stripes()
                && let Some(slab) = self.store.budget.try_slab()
            {
                self.cut(slab, count, &mut stripes).await?;
                continue;
            }
            let credit = match self.allowance.try_stripe(stripes.is_empty()) {
                Some(credit) => Some(credit),
                None if !stripes.is_empty() => break,
                None => {
                    // The digests must not be what holds the buffers that we wait for.
                    self.input.digests.settle().await;
                    self.allowance.stripe(self.store.runtime.clock.as_ref()).await
                }
            };
            let len = self.shape.geometry.total() * self.shape.frame_len(self.next);
            let buffer = self.store.pool.take(len + slack_bytes(self.shape), credit);
            self.cut(buffer, 1, &mut stripes).await?;
        }
        Ok(Some(Batch { first, ids: self.ids.clone(), stripes: stripes.into() }))
    }

    /// Stripes that the next batch should have. Larger batches save thread hops and disk requests, so they double until two of them
    /// fill this body's share of the spare memory.
    fn batch_stripes(&self) -> u64 {
        // Small shards stay in memory anyway. In one batch they reach another node in one round trip, and a drive that refuses
        // its shard only at the commit can still be replaced.
        if !has_files(self.shape) {
            return self.shape.stripes();
        }
        let least = BATCH_MIN_BYTES.div_ceil(self.shape.stripe_bytes());
        let share =
            self.store.budget.slab_share_bytes() / self.store.cutters.load(Ordering::Relaxed);
        let affordable = (share / (2 * self.allowance.stripe_bytes)) as u64;
        self.next.min(affordable).min(BATCH_MAX_STRIPES).max(least)
    }

    /// The number of next stripes that fit into a slab, if they fill more than half of it.
    fn slab_stripes(&self) -> Option<u64> {
        let stripe_bytes = (self.shape.geometry.total() * FRAME_BYTES) as u64;
        let room = (SLAB_BYTES - DIRECT_ALIGN_BYTES) as u64;
        let count = room / (stripe_bytes + PHASE_STEP_BYTES as u64);
        let count = count.min(self.shape.stripes() - self.next);
        (has_files(self.shape) && 2 * count * stripe_bytes > SLAB_BYTES as u64).then_some(count)
    }

    /// Cuts the next `count` stripes into `buffer`, and appends their frames to `stripes`.
    async fn cut(
        &mut self,
        mut buffer: impl AsRef<[u8]> + AsMut<[u8]> + Send + 'static,
        count: u64,
        stripes: &mut Vec<Vec<Frame>>,
    ) -> Result<(), BodyError> {
        let (mut filled, mut end) = (Vec::new(), 0);
        for number in self.next..self.next + count {
            let start = end + self.padding(&buffer.as_ref()[end..], number);
            end = start + self.shape.geometry.total() * self.shape.frame_len(number);
            let checksums = self.stripe(&mut buffer.as_mut()[start..end], number).await?;
            filled.push((start..end, checksums));
        }
        let bytes = Bytes::from_owner(buffer);
        for (range, checksums) in filled {
            let (stripe, frame_len) = (bytes.slice(range), self.shape.frame_len(self.next));
            let payloads = stripe.chunks(frame_len).map(|frame| stripe.slice_ref(frame));
            let frames = payloads.zip(checksums);
            stripes.push(frames.map(|(payload, checksum)| Frame { payload, checksum }).collect());
            if self.sealer.is_none() {
                self.input.digests.update(stripe.slice(..self.body_len(self.next))).await;
            }
            self.next += 1;
        }
        Ok(())
    }

    /// Bytes of `room` to skip so that the address of stripe `number` equals its offset in the files modulo the block size. Full
    /// frames are whole blocks, so each of them is then written without a copy.
    fn padding(&self, room: &[u8], number: u64) -> usize {
        let offset = ShardHeader::frame_offset(number) as usize;
        let padding = offset.wrapping_sub(room.as_ptr().addr()) % DIRECT_ALIGN_BYTES;
        if has_files(self.shape) { padding } else { 0 }
    }

    fn body_len(&self, stripe: u64) -> usize {
        let range = self.shape.stripe_range(stripe);
        (range.end - range.start) as usize
    }

    /// Fills `stripe` with the data and parity of stripe `number`; returns the checksums of its frames.
    async fn stripe(&mut self, stripe: &mut [u8], number: u64) -> Result<Vec<u64>, BodyError> {
        let (frame_len, body_len) = (self.shape.frame_len(number), self.body_len(number));
        let (data, parity) = stripe.split_at_mut(self.shape.geometry.data() * frame_len);
        let room = &mut data[..body_len];
        match &self.sealer {
            Some(sealer) => sealer.fill(self.store, &mut self.input, number, room).await?,
            None => self.input.fill(room).await?,
        }
        data[body_len..].fill(0);
        let data: Vec<&[u8]> = data.chunks(frame_len).collect();
        let mut parity: Vec<&mut [u8]> = parity.chunks_mut(frame_len).collect();
        self.codec.encode(&data, &mut parity).expect("the stripe is cut by the codec's geometry");
        let frames = self.ids.iter().zip(stripe.chunks(frame_len));
        Ok(frames.map(|(id, payload)| frame::checksum(id, number, payload)).collect())
    }
}

/// The bytes that a write takes, and the digests and the cipher that they pass.
pub(crate) struct BodyInput<'a> {
    body: &'a mut BodyStream,
    pub(crate) digests: &'a mut Hasher,
    pub(crate) cipher: Option<&'a FrameCipher>,
    /// The unread end of the body's last piece.
    rest: Bytes,
}

impl<'a> BodyInput<'a> {
    pub(crate) fn new(
        body: &'a mut BodyStream,
        digests: &'a mut Hasher,
        cipher: Option<&'a FrameCipher>,
    ) -> Self {
        Self { body, digests, cipher, rest: Bytes::new() }
    }

    /// Copies the next bytes of the body into all of `room`.
    pub(crate) async fn fill(&mut self, mut room: &mut [u8]) -> Result<(), BodyError> {
        while !room.is_empty() {
            if self.rest.is_empty() {
                // An empty slice would keep the connection from reusing its buffer.
                self.rest = Bytes::new();
                self.rest = self.body.next().await.ok_or(BodyError::Incomplete)??;
                continue;
            }
            let (now, later) = room.split_at_mut(self.rest.len().min(room.len()));
            self.rest.copy_to_slice(now);
            room = later;
        }
        Ok(())
    }

    async fn expect_end(&mut self) -> Result<(), BodyError> {
        while self.rest.is_empty() {
            match self.body.next().await {
                Some(bytes) => self.rest = bytes?,
                None => return Ok(()),
            }
        }
        Err(BodyError::TooLong)
    }
}

impl Drop for Cutter<'_> {
    fn drop(&mut self) {
        self.store.cutters.fetch_sub(1, Ordering::Relaxed);
    }
}
