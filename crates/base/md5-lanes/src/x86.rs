//! Kernels with eight lanes in 256-bit registers, for AVX2 and AVX-512.
//!
//! Both have one source: with AVX-512 the compiler needs one instruction for a rotation and one for a round's function. Registers
//! of 512 bits lower the clock of older Xeons, so after a change check that the disassembly names no `zmm`.
#![allow(unsafe_code, reason = "vector instructions that are chosen at run time")]

use std::arch::asm;
use std::arch::x86_64::{
    __cpuid, __m256i, _mm256_add_epi32, _mm256_and_si256, _mm256_loadu2_m128i, _mm256_or_si256,
    _mm256_set1_epi32, _mm256_sllv_epi32, _mm256_srlv_epi32, _mm256_unpackhi_epi32,
    _mm256_unpackhi_epi64, _mm256_unpacklo_epi32, _mm256_unpacklo_epi64, _mm256_xor_si256,
};
use std::mem::transmute;

use crate::kernels::LaneKernel;
use crate::rounds::{Block, LaneWord, State, compress};

/// The AVX2 kernel, if this processor runs it.
pub(crate) fn avx2() -> Option<LaneKernel> {
    #[target_feature(enable = "avx2")]
    fn run(states: &mut [State], blocks: &[&[Block]]) {
        compress::<AvxWord, 1, 8>(states, blocks);
    }
    // SAFETY: the closure leaves this function only if the processor has the feature.
    let kernel = LaneKernel { lanes: 8, run: |states, blocks| unsafe { run(states, blocks) } };
    is_x86_feature_detected!("avx2").then_some(kernel)
}

/// The AVX-512 kernel, if this processor runs it.
pub(crate) fn avx512() -> Option<LaneKernel> {
    #[target_feature(enable = "avx2,avx512f,avx512vl")]
    fn run(states: &mut [State], blocks: &[&[Block]]) {
        compress::<AvxWord, 1, 8>(states, blocks);
    }
    // SAFETY: the closure leaves this function only if the processor has the features.
    let kernel = LaneKernel { lanes: 8, run: |states, blocks| unsafe { run(states, blocks) } };
    let has_avx512 = is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512vl");
    avx2().and(has_avx512.then_some(kernel))
}

/// Whether a vector addition takes one cycle, like a scalar one. On some AMD processors it takes two.
pub(crate) fn has_fast_vectors() -> bool {
    let vendor = __cpuid(0);
    [vendor.ebx, vendor.edx, vendor.ecx].map(u32::to_le_bytes).as_flattened() == b"GenuineIntel"
}

/// Only the two kernels above use this type, so its methods run only on a processor with AVX2. Each `unsafe` block below relies
/// on that.
#[derive(Clone, Copy)]
struct AvxWord(__m256i);

impl LaneWord for AvxWord {
    const LANES: usize = 8;

    #[inline(always)]
    fn from_lanes(lane: impl Fn(usize) -> u32) -> Self {
        // SAFETY: both types have 32 bytes and allow every bit pattern.
        Self(unsafe { transmute::<[u32; 8], __m256i>(std::array::from_fn(lane)) })
    }

    #[inline(always)]
    fn lane(self, index: usize) -> u32 {
        // SAFETY: both types have 32 bytes and allow every bit pattern.
        let lanes = unsafe { transmute::<__m256i, [u32; 8]>(self.0) };
        lanes[index]
    }

    #[inline(always)]
    fn load<'a>(block: impl Fn(usize) -> &'a Block) -> [Self; 16] {
        let mut words = [Self::splat(0); 16];
        for (quarter, words) in words.as_chunks_mut::<4>().0.iter_mut().enumerate() {
            // Each row has four words of one lane in its low half, and of the fourth lane after it in its high half.
            let mut rows = [Self::splat(0).0; 4];
            for (lane, row) in rows.iter_mut().enumerate() {
                let low: &[u8; 16] = &block(lane).as_chunks().0[quarter];
                let high: &[u8; 16] = &block(lane + 4).as_chunks().0[quarter];
                // SAFETY: AVX2; the instruction reads 16 bytes at each pointer, at any alignment.
                *row = unsafe { _mm256_loadu2_m128i(high.as_ptr().cast(), low.as_ptr().cast()) };
            }
            let [a, b, c, d] = rows;
            // SAFETY: AVX2.
            unsafe {
                let (ab, cd) = (_mm256_unpacklo_epi32(a, b), _mm256_unpacklo_epi32(c, d));
                words[0] = Self(_mm256_unpacklo_epi64(ab, cd));
                words[1] = Self(_mm256_unpackhi_epi64(ab, cd));
                let (ab, cd) = (_mm256_unpackhi_epi32(a, b), _mm256_unpackhi_epi32(c, d));
                words[2] = Self(_mm256_unpacklo_epi64(ab, cd));
                words[3] = Self(_mm256_unpackhi_epi64(ab, cd));
            }
        }
        words
    }

    #[inline(always)]
    fn splat(value: u32) -> Self {
        // SAFETY: AVX2.
        Self(unsafe { _mm256_set1_epi32(value.cast_signed()) })
    }

    #[inline(always)]
    fn add(self, other: Self) -> Self {
        // SAFETY: AVX2.
        Self(unsafe { _mm256_add_epi32(self.0, other.0) })
    }

    #[inline(always)]
    fn and(self, other: Self) -> Self {
        // SAFETY: AVX2.
        Self(unsafe { _mm256_and_si256(self.0, other.0) })
    }

    #[inline(always)]
    fn or(self, other: Self) -> Self {
        // SAFETY: AVX2.
        Self(unsafe { _mm256_or_si256(self.0, other.0) })
    }

    #[inline(always)]
    fn xor(self, other: Self) -> Self {
        // SAFETY: AVX2.
        Self(unsafe { _mm256_xor_si256(self.0, other.0) })
    }

    #[inline(always)]
    fn rotate(self, bits: u32) -> Self {
        let (left, right) = (Self::splat(bits).0, Self::splat(32 - bits).0);
        // SAFETY: AVX2.
        unsafe { Self(_mm256_sllv_epi32(self.0, left)).or(Self(_mm256_srlv_epi32(self.0, right))) }
    }

    #[inline(always)]
    fn pin(self) -> Self {
        #[inline]
        #[target_feature(enable = "avx2")]
        fn pin(mut vector: __m256i) -> __m256i {
            // SAFETY: the assembly is a comment.
            unsafe {
                asm!("/* {0} */", inout(ymm_reg) vector, options(pure, nomem, nostack, preserves_flags))
            };
            vector
        }
        // SAFETY: AVX2.
        Self(unsafe { pin(self.0) })
    }
}
