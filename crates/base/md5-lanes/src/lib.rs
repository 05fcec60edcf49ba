//! MD5 (RFC 1321) of several streams at once.
//!
//! One stream cannot use a processor's width, because each step waits for the step before it. [`update_together`] advances up to
//! [`lanes`] streams in little more time than one: eight with AVX2 or AVX-512, two on any other processor.
//!
//! Not here: threads and queues. The crate `objects` decides which streams advance together.

mod kernels;
mod rounds;
mod scalar;
#[cfg(target_arch = "x86_64")]
mod x86;

use kernels::{KernelSet, LANES_MAX, SINGLE};
use rounds::{Block, State};

const BLOCK_BYTES: usize = size_of::<Block>();

/// The MD5 of the bytes taken so far.
#[derive(Clone)]
pub struct Md5State {
    state: State,
    len_bytes: u64,
    /// Starts with the bytes after the last whole block.
    partial: Block,
}

impl Default for Md5State {
    fn default() -> Self {
        let state = [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476];
        Self { state, len_bytes: 0, partial: [0; BLOCK_BYTES] }
    }
}

impl Md5State {
    /// The digest of `bytes`.
    pub fn digest(bytes: &[u8]) -> [u8; 16] {
        let mut md5 = Self::default();
        md5.update(bytes);
        md5.finish()
    }

    /// Takes the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        let blocks = self.take_edges(bytes);
        if !blocks.is_empty() {
            (KernelSet::best().for_streams(1).run)(
                std::slice::from_mut(&mut self.state),
                &[blocks],
            );
        }
    }

    /// The digest of all bytes taken.
    pub fn finish(mut self) -> [u8; 16] {
        let len_bits = self.len_bytes.wrapping_mul(8);
        let zeroes = (2 * BLOCK_BYTES - 9 - self.partial_len()) % BLOCK_BYTES;
        self.update(&[0x80]);
        self.update(&[0; BLOCK_BYTES][..zeroes]);
        self.update(&len_bits.to_le_bytes());
        let words = self.state.map(u32::to_le_bytes);
        std::array::from_fn(|at| words[at / 4][at % 4])
    }

    fn partial_len(&self) -> usize {
        (self.len_bytes % BLOCK_BYTES as u64) as usize
    }

    /// Completes the partial block from the start of `bytes` and begins the next from their end. Returns the whole blocks in
    /// between, which the caller must compress before it takes more bytes.
    fn take_edges<'a>(&mut self, mut bytes: &'a [u8]) -> &'a [Block] {
        let filled = self.partial_len();
        self.len_bytes = self.len_bytes.wrapping_add(bytes.len() as u64);
        if filled > 0 {
            let head;
            (head, bytes) = bytes.split_at(bytes.len().min(BLOCK_BYTES - filled));
            self.partial[filled..filled + head.len()].copy_from_slice(head);
            if filled + head.len() == BLOCK_BYTES {
                (SINGLE.run)(std::slice::from_mut(&mut self.state), &[&[self.partial]]);
            }
        }
        let (blocks, tail) = bytes.as_chunks();
        self.partial[..tail.len()].copy_from_slice(tail);
        blocks
    }
}

/// The most streams that this processor advances at once.
pub fn lanes() -> usize {
    KernelSet::best().lanes()
}

/// The most streams that each advance as fast as a stream alone; 1 to [`lanes`].
pub fn full_speed_lanes() -> usize {
    KernelSet::best().for_streams(1).lanes
}

/// Updates each digest with its pieces, in order. Streams and pieces may have any number and length; streams of equal length
/// gain most.
pub fn update_together<'a, P: AsRef<[u8]> + 'a>(
    streams: impl IntoIterator<Item = (&'a mut Md5State, &'a [P])>,
) {
    update_with(KernelSet::best(), streams);
}

fn update_with<'a, P: AsRef<[u8]> + 'a>(
    kernels: &KernelSet,
    streams: impl IntoIterator<Item = (&'a mut Md5State, &'a [P])>,
) {
    let mut waiting =
        streams.into_iter().map(|(md5, pieces)| PieceCursor { md5, blocks: &[], pieces });
    let mut lanes: Vec<PieceCursor<'a, P>> = Vec::with_capacity(kernels.lanes());
    loop {
        lanes.retain_mut(PieceCursor::refill);
        let free = kernels.lanes() - lanes.len();
        lanes.extend(waiting.by_ref().filter_map(|mut l| l.refill().then_some(l)).take(free));
        let Some(count) = lanes.iter().map(|lane| lane.blocks.len()).min() else { return };
        let mut states = [State::default(); LANES_MAX];
        let mut blocks: [&[Block]; LANES_MAX] = [&[]; LANES_MAX];
        for (index, lane) in lanes.iter_mut().enumerate() {
            states[index] = lane.md5.state;
            (blocks[index], lane.blocks) = lane.blocks.split_at(count);
        }
        let used = lanes.len();
        (kernels.for_streams(used).run)(&mut states[..used], &blocks[..used]);
        lanes.iter_mut().zip(states).for_each(|(lane, state)| lane.md5.state = state);
    }
}

/// A stream's position in its pieces.
struct PieceCursor<'a, P> {
    md5: &'a mut Md5State,
    /// The rest of the current piece.
    blocks: &'a [Block],
    pieces: &'a [P],
}

impl<P: AsRef<[u8]>> PieceCursor<'_, P> {
    /// Moves on to the next whole block; false at the end of the stream.
    fn refill(&mut self) -> bool {
        while self.blocks.is_empty() {
            let Some(piece) = self.pieces.split_off_first() else { return false };
            self.blocks = self.md5.take_edges(piece.as_ref());
        }
        true
    }
}

#[cfg(test)]
mod tests;
