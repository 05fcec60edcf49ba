//! Recycles the buffers of frames, so that reads fault in no fresh pages and stay in the processor's cache.
//!
//! Each frame has a buffer of its own. Its only holder can therefore change it in place, and a frame that waits for a slow
//! client keeps no other frame in memory. A buffer that is dropped instead of returned costs only an allocation.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use runtime::disk::DIRECT_ALIGN_BYTES;
use types::limits::FRAME_BYTES;

/// Room for a frame and its checksum, or for a frame at any distance from a block boundary.
const BUFFER_BYTES: usize = FRAME_BYTES + DIRECT_ALIGN_BYTES;
/// Shorter frames belong to small blobs, whose budget does not pay for a whole buffer.
const POOLED_MIN_BYTES: usize = FRAME_BYTES / 2;
/// Most idle buffers: 8.5 MiB.
const IDLE_MAX: usize = 128;

/// Idle buffers, the most recently used last. Clones share them.
#[derive(Clone, Default)]
pub struct FramePool(Arc<Mutex<Vec<Vec<u8>>>>);

/// Returns its buffer to the pool when it is dropped.
struct LentFrame {
    bytes: Bytes,
    pool: FramePool,
}

impl FramePool {
    /// An empty buffer with room for `len` bytes.
    pub fn take(&self, len: usize) -> Vec<u8> {
        if !(POOLED_MIN_BYTES..=BUFFER_BYTES).contains(&len) {
            return Vec::with_capacity(len);
        }
        let idle = self.0.lock().pop();
        idle.unwrap_or_else(|| Vec::with_capacity(BUFFER_BYTES))
    }

    /// Takes back the buffer of `bytes`, if it is a pooled one and has no other holder.
    pub fn give_back(&self, bytes: Bytes) {
        let Ok(mut bytes) = bytes.try_into_mut() else { return };
        // Without this, the conversion would move the bytes to the start of their buffer.
        bytes.clear();
        self.put(bytes.into());
    }

    /// Takes back a buffer, if it is a pooled one.
    pub(crate) fn put(&self, mut buffer: Vec<u8>) {
        buffer.clear();
        let mut idle = self.0.lock();
        if buffer.capacity() == BUFFER_BYTES && idle.len() < IDLE_MAX {
            idle.push(buffer);
        }
    }

    /// The same bytes, whose buffer returns to the pool when their last holder drops them.
    pub fn lend(&self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(LentFrame { bytes, pool: self.clone() })
    }

    /// The same bytes in a buffer that has no other holder. Only shared bytes are copied.
    pub fn unshare(&self, bytes: Bytes) -> BytesMut {
        bytes.try_into_mut().unwrap_or_else(|shared| {
            let mut buffer = self.take(shared.len());
            buffer.extend_from_slice(&shared);
            Bytes::from(buffer).into()
        })
    }

    /// The number of idle buffers.
    pub fn idle_buffers(&self) -> usize {
        self.0.lock().len()
    }
}

impl AsRef<[u8]> for LentFrame {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for LentFrame {
    fn drop(&mut self) {
        self.pool.give_back(std::mem::take(&mut self.bytes));
    }
}

#[cfg(test)]
mod tests {
    use bytes::Buf as _;

    use super::*;

    fn frame_of(pool: &FramePool) -> Bytes {
        let mut buffer = pool.take(FRAME_BYTES);
        buffer.resize(FRAME_BYTES, 7);
        buffer.into()
    }

    #[test]
    fn a_buffer_is_changed_in_place_and_returns_with_its_last_holder() {
        let pool = FramePool::default();
        let mut frame = frame_of(&pool);
        let address = frame.as_ptr();
        frame.advance(100);
        let own = pool.unshare(frame);
        assert_eq!(own.as_ptr().addr(), address.addr() + 100);
        let lent = pool.lend(own.freeze());
        let slice = lent.slice(..10);
        drop(lent);
        assert_eq!(pool.idle_buffers(), 0);
        drop(slice);
        let again = pool.take(FRAME_BYTES);
        assert_eq!(again.as_ptr(), address);
        assert!(again.is_empty());
    }

    #[test]
    fn shared_bytes_are_copied_and_never_taken_back() {
        let pool = FramePool::default();
        let frame = frame_of(&pool);
        pool.unshare(frame.clone()).fill(9);
        pool.give_back(frame.clone());
        assert_eq!(pool.idle_buffers(), 0);
        assert!(frame.iter().all(|byte| *byte == 7));
    }

    #[test]
    fn only_a_bounded_number_of_whole_buffers_is_kept() {
        let pool = FramePool::default();
        assert_eq!(pool.take(4096).capacity(), 4096);
        pool.give_back(vec![0; 2 * BUFFER_BYTES].into());
        assert_eq!(pool.idle_buffers(), 0);
        let frames: Vec<Bytes> = (0..2 * IDLE_MAX).map(|_| frame_of(&pool)).collect();
        frames.into_iter().for_each(|frame| pool.give_back(frame));
        assert_eq!(pool.idle_buffers(), IDLE_MAX);
    }
}
