//! Recycles the stripe buffers of writes, so that a stream of stripes neither faults in nor zeroes fresh pages.
//!
//! Not here: the budget that pays for buffers in use (`budget.rs`), and the huge pages that large bodies prefer (`slabs.rs`).

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

/// Most bytes of idle buffers.
const IDLE_BYTES: usize = 24 << 20;

/// Idle buffers.
#[derive(Default)]
pub(crate) struct BufferPool {
    state: Mutex<PoolState>,
}

#[derive(Default)]
struct PoolState {
    /// Least recently used first.
    idle: VecDeque<Vec<u8>>,
    idle_bytes: usize,
    used_bytes: usize,
    peak_bytes: usize,
}

/// Pays for a buffer until it is dropped.
pub(crate) type Credit = Box<dyn Send + Sync>;

/// A buffer of fixed length with undefined (but initialised) content.
pub(crate) struct Buffer {
    memory: Vec<u8>,
    pool: Arc<BufferPool>,
    _credit: Option<Credit>,
}

impl BufferPool {
    /// Returns a buffer of `size` bytes that holds `credit`.
    pub(crate) fn take(self: &Arc<Self>, size: usize, credit: Option<Credit>) -> Buffer {
        let mut state = self.state.lock();
        let position = state.idle.iter().rposition(|memory| memory.len() == size);
        let found = position.and_then(|position| state.idle.remove(position));
        state.idle_bytes -= found.as_ref().map_or(0, Vec::len);
        state.used_bytes += size;
        state.peak_bytes = state.peak_bytes.max(state.used_bytes);
        drop(state);
        let memory = found.unwrap_or_else(|| vec![0; size]);
        Buffer { memory, pool: self.clone(), _credit: credit }
    }

    /// Bytes in use now, and their peak.
    #[cfg(test)]
    pub(crate) fn used_and_peak(&self) -> (usize, usize) {
        let state = self.state.lock();
        (state.used_bytes, state.peak_bytes)
    }

    fn give_back(&self, memory: Vec<u8>) {
        let mut state = self.state.lock();
        state.used_bytes -= memory.len();
        state.idle_bytes += memory.len();
        state.idle.push_back(memory);
        let mut evicted = Vec::new();
        while state.idle_bytes > IDLE_BYTES
            && let Some(oldest) = state.idle.pop_front()
        {
            state.idle_bytes -= oldest.len();
            evicted.push(oldest);
        }
        // Freeing may call the kernel.
        drop(state);
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.memory
    }
}

impl AsMut<[u8]> for Buffer {
    fn as_mut(&mut self) -> &mut [u8] {
        &mut self.memory
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        self.pool.give_back(std::mem::take(&mut self.memory));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_are_reused_and_the_oldest_idle_ones_evicted() {
        let pool = Arc::new(BufferPool::default());
        let odd: Vec<_> = (1..30).map(|n| pool.take((1 << 20) + n, None)).collect();
        drop(odd);
        assert!(pool.state.lock().idle_bytes <= IDLE_BYTES);
        let mut buffer = pool.take(1 << 20, None);
        buffer.as_mut()[0] = 7;
        let slice = bytes::Bytes::from_owner(buffer).slice(0..1);
        assert_eq!(pool.used_and_peak().0, 1 << 20);
        drop(slice);
        assert_eq!(pool.used_and_peak().0, 0);
        assert!(pool.state.lock().idle_bytes <= IDLE_BYTES);
        assert_eq!(pool.take(1 << 20, None).as_ref()[0], 7);
    }
}
