//! Chooses the buffers into which a direct connection receives frames, so that no later step has to copy them.

use runtime::disk::DIRECT_ALIGN_BYTES;
use shards::{FramePool, ShardHeader};

/// The buffers for the frames of one call.
pub struct FrameLanding {
    pool: FramePool,
    /// The number of the next frame, if the frames go into a shard's file.
    next_frame: Option<u64>,
}

impl FrameLanding {
    /// For frames that are read.
    pub(crate) fn pooled(pool: FramePool) -> Self {
        Self { pool, next_frame: None }
    }

    /// For the frames of a new shard, in order. Each gets an address that equals its offset in the file modulo the block size,
    /// so that the drive writes it from there.
    pub(crate) fn in_phase(pool: FramePool) -> Self {
        Self { pool, next_frame: Some(0) }
    }

    /// A buffer to which the next frame, of `len` bytes, is appended. The bytes that it has are padding.
    pub(crate) fn next_buffer(&mut self, len: usize) -> Vec<u8> {
        let Some(number) = &mut self.next_frame else { return self.pool.take(len) };
        let mut buffer = self.pool.take(len + DIRECT_ALIGN_BYTES);
        let offset = ShardHeader::frame_offset(*number) as usize;
        buffer.resize(offset.wrapping_sub(buffer.as_ptr().addr()) % DIRECT_ALIGN_BYTES, 0);
        *number += 1;
        buffer
    }
}
