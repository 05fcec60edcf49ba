//! The compression function of RFC 1321, written once for words of any number of lanes.
//!
//! Each of the 64 steps needs the result of the step before it, so latency limits the speed, and further lanes cost little.
//! A step first adds everything that does not depend on that result.

use std::array::from_fn;
use std::hint::black_box;

/// The unit that MD5 consumes.
pub(crate) type Block = [u8; 64];
/// The chaining value of one stream.
pub(crate) type State = [u32; 4];

/// One 32-bit word of each of `LANES` streams. All arithmetic wraps.
///
/// Implementations inline every method, so that it compiles with the processor features of its kernel.
pub(crate) trait LaneWord: Copy {
    const LANES: usize;

    fn from_lanes(lane: impl Fn(usize) -> u32) -> Self;
    fn lane(self, index: usize) -> u32;
    /// Transposes one block of each lane into the 16 little-endian words of a block.
    fn load<'a>(block: impl Fn(usize) -> &'a Block) -> [Self; 16];
    fn splat(value: u32) -> Self;
    fn add(self, other: Self) -> Self;
    fn and(self, other: Self) -> Self;
    fn or(self, other: Self) -> Self;
    fn xor(self, other: Self) -> Self;
    fn rotate(self, bits: u32) -> Self;
    /// Returns `self`, and keeps the compiler from moving operations across this point.
    fn pin(self) -> Self;
}

/// The integer parts of 2^32 × |sin(n)| for n from 1 to 64.
#[rustfmt::skip]
const SINES: [u32; 64] = [
    0xd76a_a478, 0xe8c7_b756, 0x2420_70db, 0xc1bd_ceee, 0xf57c_0faf, 0x4787_c62a, 0xa830_4613, 0xfd46_9501,
    0x6980_98d8, 0x8b44_f7af, 0xffff_5bb1, 0x895c_d7be, 0x6b90_1122, 0xfd98_7193, 0xa679_438e, 0x49b4_0821,
    0xf61e_2562, 0xc040_b340, 0x265e_5a51, 0xe9b6_c7aa, 0xd62f_105d, 0x0244_1453, 0xd8a1_e681, 0xe7d3_fbc8,
    0x21e1_cde6, 0xc337_07d6, 0xf4d5_0d87, 0x455a_14ed, 0xa9e3_e905, 0xfcef_a3f8, 0x676f_02d9, 0x8d2a_4c8a,
    0xfffa_3942, 0x8771_f681, 0x6d9d_6122, 0xfde5_380c, 0xa4be_ea44, 0x4bde_cfa9, 0xf6bb_4b60, 0xbebf_bc70,
    0x289b_7ec6, 0xeaa1_27fa, 0xd4ef_3085, 0x0488_1d05, 0xd9d4_d039, 0xe6db_99e5, 0x1fa2_7cf8, 0xc4ac_5665,
    0xf429_2244, 0x432a_ff97, 0xab94_23a7, 0xfc93_a039, 0x655b_59c3, 0x8f0c_cc92, 0xffef_f47d, 0x8584_5dd1,
    0x6fa8_7e4f, 0xfe2c_e6e0, 0xa301_4314, 0x4e08_11a1, 0xf753_7e82, 0xbd3a_f235, 0x2ad7_d2bb, 0xeb86_d391,
];

/// Bits by round, then by step modulo 4.
const ROTATIONS: [[u32; 4]; 4] =
    [[7, 12, 17, 22], [5, 9, 14, 20], [4, 11, 16, 23], [6, 10, 15, 21]];

/// Advances each state by its blocks, in `GROUPS` interleaved words. The caller passes 1 to `LANES` streams, all with the same
/// number of blocks.
#[inline(always)]
pub(crate) fn compress<W: LaneWord, const GROUPS: usize, const LANES: usize>(
    states: &mut [State],
    blocks: &[&[Block]],
) {
    const { assert!(LANES == GROUPS * W::LANES) };
    // Unused lanes repeat the last stream.
    let (last, count) = (states.len() - 1, blocks[0].len());
    let blocks: [&[Block]; LANES] = from_fn(|lane| &blocks[lane.min(last)][..count]);
    let mut chains = [[W::splat(0); 4]; GROUPS];
    for (group, chain) in chains.iter_mut().enumerate() {
        for (index, word) in chain.iter_mut().enumerate() {
            *word = W::from_lanes(|lane| states[(group * W::LANES + lane).min(last)][index]);
        }
    }
    // Without the pin, the compiler fills this with 512-bit stores, which lower the clock of a Skylake core by a quarter.
    let mut messages = [[W::splat(0).pin(); 16]; GROUPS];
    #[allow(clippy::needless_range_loop, reason = "the index selects a block in every lane")]
    for at in 0..count {
        for (group, message) in messages.iter_mut().enumerate() {
            *message = W::load(|lane| &blocks[group * W::LANES + lane][at]);
        }
        let mut next = chains;
        macro_rules! round {
            ($($step:literal)*) => {
                // Reading the message again in each round leaves the few scalar registers to the states.
                let messages = if W::LANES == 1 { black_box(&messages) } else { &messages };
                $(for group in 0..GROUPS {
                    next[group] = step::<W, $step>(next[group], &messages[group]);
                })*
            };
        }
        round!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
        round!(16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31);
        round!(32 33 34 35 36 37 38 39 40 41 42 43 44 45 46 47);
        round!(48 49 50 51 52 53 54 55 56 57 58 59 60 61 62 63);
        for group in 0..GROUPS {
            for index in 0..4 {
                chains[group][index] = chains[group][index].add(next[group][index]);
            }
        }
    }
    for (lane, state) in states.iter_mut().enumerate() {
        *state = chains[lane / W::LANES].map(|word| word.lane(lane % W::LANES));
    }
}

#[inline(always)]
fn step<W: LaneWord, const STEP: usize>([a, b, c, d]: [W; 4], message: &[W; 16]) -> [W; 4] {
    let index = const { [STEP, 5 * STEP + 1, 3 * STEP + 5, 7 * STEP][STEP / 16] % 16 };
    let early = a.add(message[index]).add(W::splat(SINES[STEP]));
    let not_d = d.xor(W::splat(!0));
    let sum = match STEP / 16 {
        0 => early.pin().add(b.and(c.xor(d)).xor(d)),
        // The two halves of this round's function share no bit, so each can be added alone.
        1 => early.add(c.and(not_d)).pin().add(b.and(d)),
        2 => early.pin().add(b.xor(c.xor(d).pin())),
        _ => early.pin().add(c.xor(b.or(not_d))),
    };
    [d, b.add(sum.rotate(ROTATIONS[STEP / 16][STEP % 4])).pin(), b, c]
}
