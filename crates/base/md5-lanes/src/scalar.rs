//! Kernels in general-purpose registers, for any processor.

use crate::rounds::{Block, LaneWord, State, compress};

/// Advances one stream.
pub(crate) fn single(states: &mut [State], blocks: &[&[Block]]) {
    compress::<u32, 1, 1>(states, blocks);
}

/// Advances two streams. The instructions of each fill the cycles in which the other waits for a result.
pub(crate) fn pair(states: &mut [State], blocks: &[&[Block]]) {
    compress::<u32, 2, 2>(states, blocks);
}

impl LaneWord for u32 {
    const LANES: usize = 1;

    #[inline(always)]
    fn from_lanes(lane: impl Fn(usize) -> u32) -> Self {
        lane(0)
    }

    #[inline(always)]
    fn lane(self, _: usize) -> u32 {
        self
    }

    #[inline(always)]
    fn load<'a>(block: impl Fn(usize) -> &'a Block) -> [Self; 16] {
        let (words, _) = block(0).as_chunks();
        std::array::from_fn(|index| Self::from_le_bytes(words[index]))
    }

    #[inline(always)]
    fn splat(value: u32) -> Self {
        value
    }

    #[inline(always)]
    fn add(self, other: Self) -> Self {
        self.wrapping_add(other)
    }

    #[inline(always)]
    fn and(self, other: Self) -> Self {
        self & other
    }

    #[inline(always)]
    fn or(self, other: Self) -> Self {
        self | other
    }

    #[inline(always)]
    fn xor(self, other: Self) -> Self {
        self ^ other
    }

    #[inline(always)]
    fn rotate(self, bits: u32) -> Self {
        self.rotate_left(bits)
    }

    #[inline(always)]
    #[allow(unsafe_code, reason = "no safe construct fixes the order of additions")]
    fn pin(self) -> Self {
        #[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
        {
            let mut word = self;
            // SAFETY: the assembly is a comment.
            unsafe {
                #[cfg(target_arch = "x86_64")]
                std::arch::asm!("/* {0:e} */", inout(reg) word, options(pure, nomem, nostack, preserves_flags));
                #[cfg(target_arch = "aarch64")]
                std::arch::asm!("/* {0:w} */", inout(reg) word, options(pure, nomem, nostack, preserves_flags));
            }
            word
        }
        #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
        self
    }
}
