//! Blobs: immutable byte strings, cut into erasure-coded shards on drives.
//!
//! This crate moves bytes between a body and the drives, with bounded memory, and knows nothing of objects,
//! keys or records: its caller commits the [`StoredBlob`] that a write returns, and hands it back to read.
//! A blob whose caller never commits it is garbage that a collector can prove to be so.

mod budget;
mod buffers;
pub mod copy_id;
mod cutter;
pub mod digest;
mod distance;
mod drives;
mod error;
mod fetch;
mod latency;
mod opener;
mod pace;
mod patience;
mod plan;
mod read;
mod rebuild;
mod sealer;
mod slabs;
mod spans;
mod states;
mod task;
mod topology;
mod under_way;
mod void;
mod window;
mod writers;

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use erasure::{BlobShape, Codec, Geometry, Matrix};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt as _};
use keys::frames::FrameCipher;
use net::{FramePool, ShardId, ShardTransport};
use parking_lot::Mutex;
use placement::Layout;
use runtime::Runtime;
use tracing::Instrument as _;
use types::{BlobId, BucketId, CopyId, DriveId, SessionId};

pub use budget::{Budget, Busy, Held, charged_to};
pub use drives::BlobSpec;
pub use error::{BodyError, ReadError, StoreError};
pub use read::ReadBase;
pub use rebuild::{Made, Rebuild};
pub use task::prefetch;
pub use topology::{Topology, default_geometry};
pub use under_way::{ListedBlob, ListedWrite, WritePlaces};
pub use void::{VoidCopy, VoidQueue};

use crate::digest::Hasher;
use buffers::BufferPool;
use cutter::{Allowance, BodyInput, Cutter};
use distance::OwnZone;
use drives::Drives;
use latency::Latency;
use read::ReadOrder;
use under_way::WriteList;
use writers::{What, Writers, Written};

/// How long the removal of garbage may hold a request up.
const REMOVE_MAX: Duration = Duration::from_secs(2);

/// Bytes on their way in, in order; at most a few hundred KiB each.
pub type BodyStream = Pin<Box<dyn Stream<Item = Result<Bytes, BodyError>> + Send>>;

/// Bytes on their way out. An error after the first byte can only break the connection.
pub type OutputStream = Pin<Box<dyn Stream<Item = Result<Bytes, ReadError>> + Send + Sync>>;

/// One durable copy of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardCopy {
    /// Which shard: `0..k` data, `k..k+m` parity.
    pub index: u8,
    /// Where.
    pub drive: DriveId,
    /// Which physical copy.
    pub copy: CopyId,
}

/// A blob on the drives: what its record says, and what a read needs to know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredBlob {
    /// Its id.
    pub id: BlobId,
    /// How it is cut.
    pub geometry: Geometry,
    /// The geometry and the tier that its storage class asked for.
    pub asked: BlobSpec,
    /// How its parity is computed.
    pub matrix: Matrix,
    /// Length in bytes.
    pub len: u64,
    /// The durable copies, by index.
    pub copies: Vec<ShardCopy>,
    /// Indexes without a durable copy: work for repair. Reads ignore this.
    pub missing: Vec<u8>,
}

/// What is wrong with a copy that a read wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageKind {
    /// Its drive is there and does not have it.
    Missing,
    /// Bytes of it do not verify.
    Corrupt,
    /// Its drive is away.
    Away,
    /// Its drive failed the call.
    Failed,
}

/// A copy that a read could not use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damage {
    /// Which copy, where.
    pub copy: ShardCopy,
    /// What is wrong with it.
    pub kind: DamageKind,
}

/// Called at most once per shard and read for each copy that could not be used. Must not block.
pub type OnDamage = Arc<dyn Fn(BlobId, Damage) + Send + Sync>;

/// Called now and then during a read, when a copy is not where the hint says: the true copies, from the blob's
/// record; `None` when that cannot be read.
pub type Relocate = Arc<dyn Fn(BlobId) -> BoxFuture<'static, Option<Vec<ShardCopy>>> + Send + Sync>;

/// Writes and reads blobs. Cheap to clone; all clones are one.
#[derive(Clone)]
pub struct BlobStore {
    inner: Arc<Inner>,
}

struct Inner {
    carrier: Arc<dyn ShardTransport>,
    drives: Drives,
    runtime: Runtime,
    session: SessionId,
    sequence: AtomicU64,
    budget: Budget,
    pool: Arc<BufferPool>,
    frames: FramePool,
    /// Bodies that are being cut.
    cutters: AtomicUsize,
    fetches: read::FetchCount,
    latency: Latency,
    own_zone: OwnZone,
    void: Arc<VoidQueue>,
    under_way: Arc<Mutex<WriteList>>,
    codecs: Mutex<HashMap<(Geometry, Matrix), Codec>>,
}

impl BlobStore {
    /// `geometry` is what new blobs should have; `memory_budget_bytes` is what all bodies under way may hold
    /// together.
    pub fn new(
        carrier: Arc<dyn ShardTransport>,
        layout: Layout,
        geometry: Geometry,
        runtime: Runtime,
        session: SessionId,
        memory_budget_bytes: usize,
    ) -> Self {
        let inner = Inner {
            drives: Drives::new(
                carrier.clone(),
                runtime.clock.clone(),
                Topology::new(layout, geometry),
            ),
            carrier,
            budget: Budget::new(memory_budget_bytes, runtime.clock.clone()),
            runtime,
            session,
            sequence: AtomicU64::new(1),
            pool: Arc::default(),
            frames: FramePool::default(),
            cutters: AtomicUsize::new(0),
            fetches: read::FetchCount::default(),
            latency: Latency::default(),
            own_zone: OwnZone::default(),
            void: Arc::default(),
            under_way: Arc::default(),
            codecs: Mutex::default(),
        };
        Self { inner: Arc::new(inner) }
    }

    /// The memory of all bodies under way: for those that do not come through here.
    pub fn budget(&self) -> &Budget {
        &self.inner.budget
    }

    /// Where copies wait that no record will ever name, and that could not be deleted at once.
    pub fn void(&self) -> &Arc<VoidQueue> {
        &self.inner.void
    }

    /// The layout and the geometry that count now: an operation takes them once, and keeps them to its end.
    pub fn topology(&self) -> Arc<Topology> {
        self.inner.drives.topology()
    }

    /// Puts `next` in the place of what counts, unless that is of a later epoch: what counted before.
    pub fn replace_topology(&self, next: Topology) -> Option<Arc<Topology>> {
        self.inner.drives.replace_topology(next)
    }

    /// What a blob should have of which this was `asked`. One that has fewer shards, because drives were away, is to be
    /// encoded again.
    pub fn wanted(&self, asked: BlobSpec) -> Geometry {
        self.topology().wanted(asked)
    }

    /// Makes the next write probe all drives, however recent their last answers are.
    pub fn forget_drives(&self) {
        self.inner.drives.forget();
    }

    /// Stores exactly `len` bytes of `body`, which must end there. The caller will put the blob's record under
    /// `home`, which every shard repeats. Every byte goes through `digests` too. It is cut as was `asked`, or as follows
    /// from the number of drives; with fewer shards while drives are away.
    /// When this returns a blob it is durable on at least a write quorum of drives. Nothing is read of the
    /// body before there is memory for it. Dropping the future leaves nothing that a reader can see.
    ///
    /// # Errors
    /// See [`StoreError`]; nothing is left behind but garbage of this session.
    pub async fn write(
        &self,
        home: BucketId,
        asked: BlobSpec,
        len: u64,
        body: &mut BodyStream,
        digests: &mut Hasher,
    ) -> Result<StoredBlob, StoreError> {
        Ok(self.write_sealed(home, asked, len, body, digests, None).await?.blob)
    }

    /// As [`Self::write`], and seals the bytes if there is a `cipher`. `len` and `digests` are those of the plaintext.
    /// The blob stays among [`Self::writes_under_way`], as one must that is to get a record.
    pub async fn write_sealed(
        &self,
        home: BucketId,
        asked: BlobSpec,
        len: u64,
        body: &mut BodyStream,
        digests: &mut Hasher,
        cipher: Option<&FrameCipher>,
    ) -> Result<ListedBlob, StoreError> {
        let len = cipher.map_or(len, FrameCipher::sealed_len);
        let what = What { blob: self.next_id(), asked, len, home };
        self.write_on(what, HashSet::new(), body, digests, cipher).await
    }

    /// Writes a blob on drives that did not fail it before.
    async fn write_on(
        &self,
        what: What,
        failed: HashSet<DriveId>,
        body: &mut BodyStream,
        digests: &mut Hasher,
        cipher: Option<&FrameCipher>,
    ) -> Result<ListedBlob, StoreError> {
        let (inner, What { blob: id, asked, len, home }) = (&*self.inner, what);
        let (mut writers, allowance) = inner.begin(what, failed, cipher.is_some()).await?;
        let (geometry, matrix) = (writers.geometry(), Matrix::default());
        let codec = inner.codec(geometry, matrix);
        let input = BodyInput::new(body, digests, cipher);
        let mut cutter = Cutter::new(inner, input, codec, writers.ids(), allowance);
        let mut batch = None;
        while let Some(next) = writers.feed_until(batch, cutter.batch()).await? {
            batch = Some(next);
        }
        drop(cutter);
        let Written { copies, missing, failed, listed } = writers.commit().await?;
        let blob = StoredBlob { id, geometry, asked, matrix, len, copies, missing };
        if blob.copies.len() >= geometry.write_quorum() {
            return Ok(ListedBlob { blob, listed });
        }
        // This one is never acknowledged.
        drop(listed);
        // Also when this future is dropped.
        let mut left = Left { queue: inner.void.clone(), copies: blob.void_copies() };
        // The second write needs the memory that the digests may still hold.
        digests.settle().await;
        let narrower = self.write_narrower(&blob, home, failed).await;
        // The caller does not have the new blob yet, so a drop during the removal of the first must make it void.
        let new = narrower.as_ref().ok();
        left.copies = new.map(|new| new.blob.void_copies()).unwrap_or_default();
        self.discard(&blob).await;
        left.copies.clear();
        narrower
    }

    /// Writes the bytes of a blob as a new one, in the geometry that fits the drives without those that `failed`: too few
    /// drives hold `short` for a write to be acknowledged, and enough to read it.
    fn write_narrower<'a>(
        &'a self,
        short: &'a StoredBlob,
        home: BucketId,
        failed: HashSet<DriveId>,
    ) -> BoxFuture<'a, Result<ListedBlob, StoreError>> {
        Box::pin(async move {
            tracing::info!(blob = %short.id, geometry = %short.geometry, ?failed,
                "too few drives took a blob: it is written again for those that are left");
            let on_damage: OnDamage = Arc::new(|_, _| {});
            let read = self.open(short.clone(), 0..short.len, on_damage, None).await;
            let read = read.map_err(|error| match error {
                ReadError::Busy => StoreError::Busy,
                _ => StoreError::TooFewDrives,
            })?;
            let mut body: BodyStream =
                Box::pin(read.map(|piece| piece.map_err(|_| BodyError::Incomplete)));
            let what = What { blob: self.next_id(), asked: short.asked, len: short.len, home };
            let mut digests = Hasher::new(false, None);
            let written = self.write_on(what, failed, &mut body, &mut digests, None);
            // The client sent all of it: that it cannot be read back is the drives' doing.
            written.await.map_err(|error| match error {
                StoreError::Body(_) => StoreError::TooFewDrives,
                error => error,
            })
        })
    }

    /// Removes the copies of a blob that will never be committed (a digest did not match, a condition no
    /// longer holds); those whose drives do not answer become void. Never to be called when the outcome of a
    /// commit that names the blob is unknown.
    pub async fn discard(&self, blob: &StoredBlob) {
        self.remove(blob.id, &blob.copies).await;
    }

    /// As [`Self::discard`], for some copies of a blob: those of a repair that will never be committed.
    pub async fn remove(&self, blob: BlobId, copies: &[ShardCopy]) {
        self.inner.remove(copies.iter().map(|copy| copy.void(blob)).collect()).await;
    }

    /// Begins to read `range`, which lies within the blob: the first bytes have been read and verified when
    /// this returns, so that its caller can still answer with an error.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn open(
        &self,
        blob: StoredBlob,
        range: Range<u64>,
        on_damage: OnDamage,
        relocate: Option<Relocate>,
    ) -> Result<OutputStream, ReadError> {
        self.open_sealed(blob, None, range, on_damage, relocate).await
    }

    /// As [`Self::open`], and decrypts the bytes if there is a `cipher`. `range` is then one of the plaintext.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn open_sealed(
        &self,
        blob: StoredBlob,
        cipher: Option<FrameCipher>,
        range: Range<u64>,
        on_damage: OnDamage,
        relocate: Option<Relocate>,
    ) -> Result<OutputStream, ReadError> {
        read::open(self.inner.clone(), ReadOrder { blob, cipher, range, on_damage, relocate }).await
    }

    /// What pays for the blobs of a body of `len` bytes, a stripe at a time, all of them cut `like` the first.
    /// A reader that waited for memory in mid-body could wait for ever: for those who hold memory until they get its bytes.
    ///
    /// # Errors
    /// [`ReadError::Busy`] after a few seconds.
    pub async fn base(&self, len: u64, like: Geometry) -> Result<Arc<ReadBase>, ReadError> {
        ReadBase::acquire(&self.inner, len, like).await
    }

    /// As [`Self::open_sealed`], but begins with the first poll and never waits for memory, because `base` pays: for the
    /// blobs of one body, which are read one after the other.
    pub fn read(
        &self,
        blob: StoredBlob,
        cipher: Option<FrameCipher>,
        range: Range<u64>,
        on_damage: OnDamage,
        relocate: Option<Relocate>,
        base: Arc<ReadBase>,
    ) -> OutputStream {
        read::lazy(self.inner.clone(), ReadOrder { blob, cipher, range, on_damage, relocate }, base)
    }

    fn next_id(&self) -> BlobId {
        let sequence = self.inner.sequence.fetch_add(1, Ordering::Relaxed);
        BlobId { session: self.inner.session, sequence }
    }
}

impl Inner {
    fn codec(&self, geometry: Geometry, matrix: Matrix) -> Codec {
        let mut codecs = self.codecs.lock();
        codecs.entry((geometry, matrix)).or_insert_with(|| Codec::new(geometry, matrix)).clone()
    }

    /// Takes the memory, chooses drives that have not `failed` and begins a shard on each. Drives that fail at this point
    /// are left out and the choice is made again, with a smaller geometry if need be.
    async fn begin(
        &self,
        what: What,
        mut failed: HashSet<DriveId>,
        is_sealed: bool,
    ) -> Result<(Writers<'_>, Allowance), StoreError> {
        let mut last = None;
        loop {
            let chosen = self.drives.choose(what.blob, what.asked, &failed);
            let choice = match chosen.instrument(spans::placement()).await {
                Ok(choice) => choice,
                Err(error) => return Err(last.unwrap_or(error)),
            };
            let shape = BlobShape { geometry: choice.geometry, len: what.len };
            let allowance = Allowance::acquire(&self.budget, shape, is_sealed);
            let allowance = allowance.instrument(spans::memory()).await;
            let allowance = allowance.map_err(|Busy| StoreError::Busy)?;
            let before = failed.len();
            match Writers::open(self, what, choice, &mut failed).await {
                Ok(writers) => return Ok((writers, allowance)),
                Err(error) if failed.len() == before => return Err(error),
                Err(error) => last = Some(error),
            }
        }
    }

    /// Deletes copies as far as their drives answer in time; the others become void.
    async fn remove(&self, copies: Vec<VoidCopy>) {
        // Also when this future is dropped.
        let mut left = Left { queue: self.void.clone(), copies: copies.clone() };
        let delete = |copy: VoidCopy| async move {
            (copy, self.carrier.delete(copy.drive, copy.shard).await)
        };
        let mut deletes: FuturesUnordered<_> = copies.into_iter().map(delete).collect();
        let mut limit = self.runtime.clock.sleep(REMOVE_MAX);
        loop {
            tokio::select! {
                biased;
                deleted = deletes.next() => match deleted {
                    Some((copy, Ok(true))) => left.copies.retain(|left| *left != copy),
                    // One that is not there may be on its way: its write was given up.
                    Some((_, Ok(false) | Err(_))) => {}
                    None => return,
                },
                () = &mut limit => return,
            }
        }
    }
}

/// Copies that are still to be deleted: void when this is dropped.
struct Left {
    queue: Arc<VoidQueue>,
    copies: Vec<VoidCopy>,
}

impl Drop for Left {
    fn drop(&mut self) {
        self.queue.add(self.copies.drain(..));
    }
}

impl StoredBlob {
    fn void_copies(&self) -> Vec<VoidCopy> {
        self.copies.iter().map(|copy| copy.void(self.id)).collect()
    }
}

impl ShardCopy {
    fn void(self, blob: BlobId) -> VoidCopy {
        let shard = ShardId { blob, index: self.index, copy: self.copy };
        VoidCopy { drive: self.drive, shard }
    }
}

#[cfg(test)]
mod tests;
