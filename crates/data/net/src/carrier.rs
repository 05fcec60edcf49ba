//! The carrier trait.

use futures::FutureExt as _;
use shards::{
    Compacted, DriveStatus, Frame, FramePool, FrameRun, Presence, ReadSource, ScrubBudget,
    ScrubSlice, ShardError, ShardHeader, ShardId,
};
use types::{DriveId, RefillId};

use crate::DeliveryMeter;

/// Carries shard operations to the drives of a cluster, wherever they are.
///
/// Frames are sealed by the writing gateway and verified by the reading one, so a carrier and a drive are
/// never trusted with the bytes.
#[async_trait::async_trait]
pub trait ShardTransport: Send + Sync + 'static {
    /// Begins a shard on `drive`. Refused at once when the drive is away, suspect or full. Another node's refusal of a small
    /// shard comes from the first write, or from the commit if that write held all frames.
    async fn create(
        &self,
        drive: DriveId,
        header: ShardHeader,
    ) -> Result<Box<dyn ShardWriter>, ShardError>;

    /// Whether `drive` is reached without the network, while others are not.
    fn is_local(&self, _drive: DriveId) -> bool {
        false
    }

    /// Whether the carrier itself ends a read of `drive` that makes no progress.
    fn watches_reads(&self, _drive: DriveId) -> bool {
        false
    }

    /// Reads `count` frames from `first` on (fewer at the end of the shard), in order and unverified: the
    /// caller verifies.
    async fn read(
        &self,
        drive: DriveId,
        id: ShardId,
        first: u64,
        count: u32,
    ) -> Result<Vec<Frame>, ShardError>;

    /// As [`Self::read`], into buffers of `pool` where the carrier can choose them. It also says where the drive found the frames.
    async fn read_pooled(
        &self,
        drive: DriveId,
        id: ShardId,
        first: u64,
        count: u32,
        _pool: &FramePool,
    ) -> Result<FrameRun, ShardError> {
        let mut read = self.read(drive, id, first, count);
        Ok(match (&mut read).now_or_never() {
            Some(frames) => FrameRun { frames: frames?, source: ReadSource::PageCache },
            None => FrameRun { frames: read.await?, source: ReadSource::Device },
        })
    }

    /// The header of a shard, verified.
    async fn header(&self, drive: DriveId, id: ShardId) -> Result<ShardHeader, ShardError>;

    /// Removes exactly this copy, durably; whether it was there.
    async fn delete(&self, drive: DriveId, id: ShardId) -> Result<bool, ShardError>;

    /// Headers of the copies on `drive` behind `after` in the order of [`ShardId`], at most `limit`.
    async fn list(
        &self,
        drive: DriveId,
        after: Option<ShardId>,
        limit: usize,
    ) -> Result<Vec<ShardHeader>, ShardError>;

    /// Whether these copies are on `drive`, in the order asked for, judged by index and header.
    async fn presence(
        &self,
        drive: DriveId,
        ids: Vec<ShardId>,
    ) -> Result<Vec<Presence>, ShardError>;

    /// The same, judged by indexes and directory listings, which takes far fewer seeks. A large shard whose file is damaged
    /// may pass for whole.
    async fn listed(&self, drive: DriveId, ids: Vec<ShardId>) -> Result<Vec<Presence>, ShardError> {
        self.presence(drive, ids).await
    }

    /// Verifies every frame of the copies on `drive` behind `after`, as many as `budget` lets: read from the disk
    /// where they are, and nothing of them carried over.
    async fn scrub(
        &self,
        drive: DriveId,
        after: Option<ShardId>,
        budget: ScrubBudget,
    ) -> Result<ScrubSlice, ShardError>;

    /// Does one piece of compaction on `drive`, moving at most about `budget_bytes`.
    async fn compact(&self, drive: DriveId, budget_bytes: u64) -> Result<Compacted, ShardError>;

    /// A drive's figures; never an error: a drive that is not there is `Away`.
    async fn status(&self, drive: DriveId) -> DriveStatus;

    /// The same after a look at the drive's file system that begins now. Takes as long as the disk does.
    async fn look_now(&self, drive: DriveId) -> DriveStatus {
        self.status(drive).await
    }

    /// The drive has every shard again that records name on it: ends this `refill` of [`DriveStatus::refill`].
    async fn refilled(&self, drive: DriveId, refill: RefillId) -> Result<(), ShardError>;
}

/// A shard being written. Dropping it before [`ShardWriter::commit`] leaves nothing.
#[async_trait::async_trait]
pub trait ShardWriter: Send {
    /// Hands over the next frames. Returns when they are accepted (not yet durable) and there is room for
    /// more; an earlier failure may surface here or at commit. A call without frames only looks for such a failure.
    async fn write(&mut self, frames: Vec<Frame>) -> Result<(), ShardError>;

    /// Returns when the whole shard is durable: bytes, index entry and directory entry.
    async fn commit(self: Box<Self>) -> Result<(), ShardError>;

    /// Shows how far its frames have come on their way to another machine, if the carrier knows that.
    fn delivery(&self) -> Option<DeliveryMeter> {
        None
    }
}
