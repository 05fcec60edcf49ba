//! The choice of a kernel for this processor and a number of streams.

use std::sync::LazyLock;

use crate::rounds::{Block, State};
use crate::scalar;

/// The most lanes of any kernel.
pub(crate) const LANES_MAX: usize = 8;

/// A compression function that this processor can run.
#[derive(Clone, Copy)]
pub(crate) struct LaneKernel {
    pub(crate) lanes: usize,
    /// Takes 1 to `lanes` states, and the same number of blocks for each.
    pub(crate) run: fn(&mut [State], &[&[Block]]),
}

pub(crate) const SINGLE: LaneKernel = LaneKernel { lanes: 1, run: scalar::single };
pub(crate) const PAIR: LaneKernel = LaneKernel { lanes: 2, run: scalar::pair };

/// The fastest kernels for one, two and more streams.
#[derive(Clone, Copy)]
pub(crate) struct KernelSet(pub(crate) [LaneKernel; 3]);

impl KernelSet {
    /// The choice for this processor.
    pub(crate) fn best() -> &'static Self {
        static BEST: LazyLock<KernelSet> = LazyLock::new(KernelSet::detect);
        &BEST
    }

    /// The most streams that advance at once.
    pub(crate) fn lanes(&self) -> usize {
        self.0[2].lanes
    }

    /// The kernel for 1 to [`Self::lanes`] streams.
    pub(crate) fn for_streams(&self, streams: usize) -> LaneKernel {
        self.0[streams.min(3) - 1]
    }

    #[cfg(target_arch = "x86_64")]
    fn detect() -> Self {
        use crate::x86;
        match x86::avx512() {
            // A step takes four instructions in a row instead of four and a half, so even one stream gains.
            Some(avx512) if x86::has_fast_vectors() => Self([avx512; 3]),
            avx512 => Self([SINGLE, PAIR, avx512.or_else(x86::avx2).unwrap_or(PAIR)]),
        }
    }

    #[cfg(not(target_arch = "x86_64"))]
    fn detect() -> Self {
        Self([SINGLE, PAIR, PAIR])
    }
}
