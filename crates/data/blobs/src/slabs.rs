//! Huge pages for the stripes of large bodies.
//!
//! A direct write from small pages makes the kernel pin, and the device fetch, each 4 KiB on its own; a virtual disk then takes
//! little more than half as many bytes a second. Where the kernel gives no huge page, a slab is ordinary memory.
//!
//! The budget pays for slabs in use. Idle ones stay within its free part (see [`SlabPool::trim`]) and are unmapped after seconds.

use std::sync::{Arc, Weak};
use std::time::Duration;

use memmap2::MmapMut;
use parking_lot::Mutex;
use runtime::Clock;

/// The size of a huge page on x86-64, and on arm64 with pages of 4 KiB.
pub(crate) const SLAB_BYTES: usize = 2 << 20;
/// A slab that stays idle for one such period is unmapped. A new one may cost a compaction of memory, so short pauses keep it.
const SWEEP_PERIOD: Duration = Duration::from_secs(2);

/// The idle slabs of a process.
pub(crate) struct SlabPool {
    state: Mutex<PoolState>,
    clock: Arc<dyn Clock>,
}

#[derive(Default)]
struct PoolState {
    /// Least recently used first.
    idle: Vec<Mapping>,
    /// The shortest length of `idle` since the last sweep.
    unneeded: usize,
    used: usize,
    has_sweeper: bool,
}

/// Address space with an aligned slab in it; the rest is never touched.
struct Mapping {
    memory: MmapMut,
    start: usize,
}

/// [`SLAB_BYTES`] of undefined (but initialised) content, and the `credit` that pays for them.
pub(crate) struct Slab<C> {
    /// `None` only during the drop.
    mapping: Option<Mapping>,
    pool: Arc<SlabPool>,
    _credit: C,
}

impl SlabPool {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { state: Mutex::default(), clock })
    }

    /// Returns `None` if the kernel refuses the memory.
    pub(crate) fn take<C>(self: &Arc<Self>, credit: C) -> Option<Slab<C>> {
        let idle = self.state.lock().idle.pop();
        let mapping = idle.or_else(Mapping::new)?;
        let mut state = self.state.lock();
        state.used += 1;
        state.unneeded = state.unneeded.min(state.idle.len());
        if !std::mem::replace(&mut state.has_sweeper, true) {
            tokio::spawn(sweep_while_needed(Arc::downgrade(self), self.clock.clone()));
        }
        Some(Slab { mapping: Some(mapping), pool: self.clone(), _credit: credit })
    }

    /// Unmaps the idle slabs that do not fit into `free_bytes`.
    pub(crate) fn trim(&self, free_bytes: usize) {
        let mut state = self.state.lock();
        let excess = state.idle.len().saturating_sub(free_bytes / SLAB_BYTES);
        let evicted = state.evict(excess);
        drop((state, evicted));
    }

    #[cfg(test)]
    pub(crate) fn idle_bytes(&self) -> usize {
        self.state.lock().idle.len() * SLAB_BYTES
    }

    /// Unmaps the slabs that were idle since the last sweep; returns whether any slab is left.
    fn sweep(&self) -> bool {
        let mut state = self.state.lock();
        let unneeded = state.unneeded.min(state.idle.len());
        let evicted = state.evict(unneeded);
        state.unneeded = state.idle.len();
        let is_needed = state.used + state.idle.len() > 0;
        state.has_sweeper = is_needed;
        drop((state, evicted));
        is_needed
    }
}

impl PoolState {
    /// Removes the oldest slabs. The caller drops them after the lock, because that calls the kernel.
    fn evict(&mut self, count: usize) -> Vec<Mapping> {
        self.unneeded = self.unneeded.saturating_sub(count);
        self.idle.drain(..count).collect()
    }
}

async fn sweep_while_needed(pool: Weak<SlabPool>, clock: Arc<dyn Clock>) {
    loop {
        clock.sleep(SWEEP_PERIOD).await;
        if !pool.upgrade().is_some_and(|pool| pool.sweep()) {
            return;
        }
    }
}

impl Mapping {
    fn new() -> Option<Self> {
        let memory = MmapMut::map_anon(2 * SLAB_BYTES).ok()?;
        let start = memory.as_ptr().addr().wrapping_neg() % SLAB_BYTES;
        // A kernel without transparent huge pages refuses the advice.
        #[cfg(target_os = "linux")]
        let _ = memory.advise_range(memmap2::Advice::HugePage, start, SLAB_BYTES);
        Some(Self { memory, start })
    }
}

impl<C> AsRef<[u8]> for Slab<C> {
    fn as_ref(&self) -> &[u8] {
        self.mapping.as_ref().map_or(&[], |it| &it.memory[it.start..][..SLAB_BYTES])
    }
}

impl<C> AsMut<[u8]> for Slab<C> {
    fn as_mut(&mut self) -> &mut [u8] {
        self.mapping.as_mut().map_or(&mut [], |it| &mut it.memory[it.start..][..SLAB_BYTES])
    }
}

impl<C> Drop for Slab<C> {
    fn drop(&mut self) {
        let mut state = self.pool.state.lock();
        state.used -= 1;
        state.idle.extend(self.mapping.take());
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimClock;

    use super::*;

    #[tokio::test]
    async fn slabs_are_aligned_reused_and_unmapped_when_they_stay_idle() {
        let clock = Arc::new(SimClock::default());
        let pool = SlabPool::new(clock.clone());
        for _ in 0..2 {
            let mut slabs: Vec<_> = (0..3).map(|_| pool.take(()).expect("memory")).collect();
            assert!(slabs.iter().all(|slab| slab.as_ref().as_ptr().addr() % SLAB_BYTES == 0));
            slabs[2].as_mut()[SLAB_BYTES - 1] = 7;
            drop(slabs);
            assert_eq!(pool.idle_bytes(), 3 * SLAB_BYTES);
            for _ in 0..4 {
                assert_eq!(pool.take(()).expect("memory").as_ref()[SLAB_BYTES - 1], 7);
                clock.advance(SWEEP_PERIOD);
                tokio::task::yield_now().await;
            }
            assert_eq!(pool.idle_bytes(), SLAB_BYTES, "one slab was needed in each period");
            for _ in 0..3 {
                clock.advance(SWEEP_PERIOD);
                tokio::task::yield_now().await;
            }
            assert_eq!((pool.idle_bytes(), pool.state.lock().has_sweeper), (0, false));
        }
    }
}
