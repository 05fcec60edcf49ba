//! Gathers consecutive bytes of a file into the aligned blocks that a direct write needs.
//!
//! A slice whose address equals its file offset modulo the block size lends its whole blocks to the write. Only its ends, and
//! slices at other addresses, are copied into a staging buffer.

use std::io::IoSlice;
use std::ops::Range;

use parking_lot::Mutex;
use runtime::disk::DIRECT_ALIGN_BYTES as BLOCK_BYTES;
use types::limits::FRAME_BYTES;

use crate::codec::RECORD_HEADER_BYTES;
use crate::frame::CHECKSUM_BYTES;

/// Most frames in one write: 1 MiB.
pub(super) const WRITE_FRAMES: usize = 16;
/// Room for those frames behind the file's header or the partial block that the previous write left.
const STAGING_BYTES: usize = BLOCK_BYTES + WRITE_FRAMES * (FRAME_BYTES + CHECKSUM_BYTES);
const _: () = assert!(RECORD_HEADER_BYTES <= BLOCK_BYTES);

/// Idle staging buffers: at most one for each write thread.
#[derive(Default)]
pub(super) struct Stagings(Mutex<Vec<Vec<u8>>>);

impl Stagings {
    /// Starts a write at a block boundary of the file.
    pub(super) fn gather(&self) -> Gather<'_> {
        let idle = self.0.lock().pop();
        let staging = idle.unwrap_or_else(|| vec![0; STAGING_BYTES + BLOCK_BYTES]);
        let start = bytes_to_boundary(&staging);
        Gather { stagings: self, staging, closed: Vec::new(), open: start..start }
    }
}

/// The bytes of one write, in the order of the file.
pub(super) struct Gather<'a> {
    stagings: &'a Stagings,
    staging: Vec<u8>,
    /// Whole blocks: a range of `staging`, then lent ones.
    closed: Vec<(Range<usize>, &'a [u8])>,
    /// The range of `staging` that follows `closed`; it starts at an aligned address.
    open: Range<usize>,
}

impl<'a> Gather<'a> {
    /// Appends `bytes`. One write takes [`WRITE_FRAMES`] frames and less than a block more.
    pub(super) fn push(&mut self, bytes: &'a [u8]) {
        let head_len = bytes_to_boundary(bytes);
        let is_in_phase = (self.open.len() + head_len).is_multiple_of(BLOCK_BYTES);
        if !is_in_phase || bytes.len() < head_len + BLOCK_BYTES {
            return self.copy(bytes);
        }
        let (head, aligned) = bytes.split_at(head_len);
        let (blocks, tail) = split_blocks(aligned);
        self.copy(head);
        self.closed.push((self.open.clone(), blocks));
        self.open.start = self.open.end;
        self.copy(tail);
    }

    /// Returns all whole blocks, and the partial block behind them.
    pub(super) fn blocks_and_rest(&self) -> (Vec<IoSlice<'_>>, &[u8]) {
        let (last, rest) = split_blocks(&self.staging[self.open.clone()]);
        let closed = self.closed.iter();
        let slices = closed.flat_map(|(staged, lent)| [&self.staging[staged.clone()], lent]);
        let slices = slices.chain([last]).filter(|slice| !slice.is_empty());
        (slices.map(IoSlice::new).collect(), rest)
    }

    /// Appends a copy of `bytes`.
    pub(super) fn copy(&mut self, bytes: &[u8]) {
        let end = self.open.end + bytes.len();
        self.staging[self.open.end..end].copy_from_slice(bytes);
        self.open.end = end;
    }
}

impl Drop for Gather<'_> {
    fn drop(&mut self) {
        self.stagings.0.lock().push(std::mem::take(&mut self.staging));
    }
}

fn bytes_to_boundary(bytes: &[u8]) -> usize {
    bytes.as_ptr().addr().wrapping_neg() % BLOCK_BYTES
}

fn split_blocks(bytes: &[u8]) -> (&[u8], &[u8]) {
    bytes.split_at(bytes.len() / BLOCK_BYTES * BLOCK_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slices_in_phase_are_lent_and_all_others_copied() {
        let memory: Vec<u8> = (0..3 * FRAME_BYTES).map(|n| (n % 251) as u8).collect();
        let aligned = &memory[bytes_to_boundary(&memory)..];
        let stagings = Stagings::default();
        for before in [0, 1, 88, BLOCK_BYTES - 8, BLOCK_BYTES - 1] {
            for shift in [0, 1, 8] {
                let (mut gather, mut expected) = (stagings.gather(), vec![7; before]);
                gather.copy(&expected);
                for len in [FRAME_BYTES; WRITE_FRAMES - 1].into_iter().chain([100]) {
                    let payload = &aligned[(expected.len() + shift) % BLOCK_BYTES..][..len];
                    gather.push(payload);
                    gather.copy(&[9; CHECKSUM_BYTES]);
                    expected.extend([payload, &[9; CHECKSUM_BYTES]].concat());
                }
                let (blocks, rest) = gather.blocks_and_rest();
                let (mut found, mut lent) = (Vec::new(), 0);
                for slice in &blocks {
                    assert_eq!((bytes_to_boundary(slice), slice.len() % BLOCK_BYTES), (0, 0));
                    found.extend_from_slice(slice);
                    lent += usize::from(memory.as_ptr_range().contains(&slice.as_ptr()));
                }
                assert!(rest.len() < BLOCK_BYTES);
                assert!([&found, rest].concat() == expected, "{before} {shift}");
                assert_eq!(lent, if shift == 0 { WRITE_FRAMES - 1 } else { 0 });
            }
        }
        assert_eq!(stagings.0.lock().len(), 1);
    }
}
