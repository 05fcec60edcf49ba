//! Turns the frames of a fetched window into the pieces of its blob, a stripe at a time.

use std::ops::Range;

use bytes::{Buf as _, Bytes};
use erasure::{BlobShape, Codec, CodecError};
use net::FramePool;
use tracing::error;
use types::BlobId;

use crate::error::ReadError;
use crate::plan::Grid;

/// Yields the bytes of `range` that lie in each stripe of a complete grid, in order.
pub(crate) struct Window {
    pub(crate) blob: BlobId,
    pub(crate) shape: BlobShape,
    pub(crate) codec: Codec,
    pub(crate) pool: FramePool,
    pub(crate) grid: Grid,
    pub(crate) range: Range<u64>,
    /// The stripe in the grid's first row.
    pub(crate) first: u64,
    /// The stripes that have not become pieces yet.
    pub(crate) stripes: Range<u64>,
}

impl Window {
    /// Each piece takes over the buffer of its frame. The parity returns to the pool, where the next stripe's decoding finds it.
    fn assemble(&mut self, stripe: u64) -> Result<Vec<Bytes>, ReadError> {
        let row = (stripe - self.first) as usize;
        let decoded = self.decode(row, self.shape.frame_len(stripe)).map_err(|cause| {
            error!(blob = %self.blob, %cause, "the frames of a stripe could not be decoded");
            ReadError::Corrupt
        });
        let mut decoded = decoded?.into_iter();
        let wanted: Vec<usize> = self.grid.wanted(row).collect();
        let mut pieces = Vec::with_capacity(wanted.len());
        for shard in wanted {
            let frame = self.grid.take(shard, row).or_else(|| decoded.next().map(Bytes::from));
            let mut frame = frame.ok_or(ReadError::Corrupt)?;
            let at = self.shape.frame_range(stripe, shard);
            frame.truncate((at.end.min(self.range.end) - at.start) as usize);
            frame.advance((at.start.max(self.range.start) - at.start) as usize);
            pieces.push(frame);
        }
        let unused = (0..self.shape.geometry.total()).filter_map(|it| self.grid.take(it, row));
        unused.for_each(|frame| self.pool.give_back(frame));
        Ok(pieces)
    }

    /// The wanted frames of a row that did not come, in order.
    fn decode(&self, row: usize, frame_len: usize) -> Result<Vec<Vec<u8>>, CodecError> {
        let is_absent = |shard: &usize| self.grid.frame(*shard, row).is_none();
        let absent: Vec<usize> = self.grid.wanted(row).filter(is_absent).collect();
        if absent.is_empty() {
            return Ok(Vec::new());
        }
        let frames: Vec<Option<&[u8]>> = (0..self.shape.geometry.total())
            .map(|shard| self.grid.frame(shard, row).map(|frame| frame.as_ref()))
            .collect();
        let mut buffers: Vec<Vec<u8>> = absent.iter().map(|_| self.pool.take(frame_len)).collect();
        buffers.iter_mut().for_each(|buffer| buffer.resize(frame_len, 0));
        let mut outputs: Vec<&mut [u8]> = buffers.iter_mut().map(Vec::as_mut_slice).collect();
        self.codec.reconstruct_into(&frames, &absent, &mut outputs)?;
        Ok(buffers)
    }
}

impl Iterator for Window {
    type Item = Result<Vec<Bytes>, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        let stripe = self.stripes.next()?;
        Some(self.assemble(stripe))
    }
}
