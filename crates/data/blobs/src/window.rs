//! A fetched window of stripes, as pieces of the blob.
//!
//! Absent frames are decoded a stripe at a time, when the consumer reaches them. They then stay in the processor's cache, and a
//! few pooled buffers serve a window of any size.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use erasure::{BlobShape, Codec, CodecError};
use tracing::error;
use types::BlobId;
use types::limits::FRAME_BYTES;

use crate::buffers::{Buffer, BufferPool};
use crate::error::ReadError;
use crate::plan::Grid;

/// Yields the bytes of `range` that lie in the stripes of a complete grid, in order.
pub(crate) struct Window {
    pub(crate) blob: BlobId,
    pub(crate) shape: BlobShape,
    pub(crate) codec: Codec,
    pub(crate) pool: Arc<BufferPool>,
    pub(crate) grid: Grid,
    pub(crate) range: Range<u64>,
    /// The stripe in the grid's first row.
    pub(crate) first: u64,
    /// The stripes that have not become pieces yet.
    pub(crate) stripes: Range<u64>,
    pub(crate) pieces: VecDeque<Bytes>,
}

impl Window {
    pub(crate) fn is_empty(&self) -> bool {
        self.pieces.is_empty() && self.stripes.is_empty()
    }

    fn assemble(&mut self, stripe: u64) -> Result<(), ReadError> {
        let row = (stripe - self.first) as usize;
        let mut decoded = self.decode(row, self.shape.frame_len(stripe))?.into_iter();
        for shard in self.grid.wanted(row) {
            let frame = match self.grid.frame(shard, row) {
                Some(frame) => frame.clone(),
                None => decoded.next().ok_or(ReadError::Corrupt)?,
            };
            let at = self.shape.frame_range(stripe, shard);
            let from = at.start.max(self.range.start) - at.start;
            let to = at.end.min(self.range.end) - at.start;
            self.pieces.push_back(frame.slice(from as usize..to as usize));
        }
        self.grid.release(row);
        Ok(())
    }

    /// The wanted frames of a row that did not come, in order.
    fn decode(&self, row: usize, frame_len: usize) -> Result<Vec<Bytes>, ReadError> {
        let is_absent = |shard: &usize| self.grid.frame(*shard, row).is_none();
        let absent: Vec<usize> = self.grid.wanted(row).filter(is_absent).collect();
        if absent.is_empty() {
            return Ok(Vec::new());
        }
        let frames: Vec<Option<&[u8]>> = (0..self.shape.geometry.total())
            .map(|shard| self.grid.frame(shard, row).map(|frame| frame.as_ref()))
            .collect();
        // Short frames belong to small blobs, whose budget does not pay for pooled buffers.
        let decoded = match frame_len {
            FRAME_BYTES => self.decode_pooled(&frames, &absent),
            _ => {
                let made = self.codec.reconstruct(&frames, &absent);
                made.map(|made| made.into_iter().map(Bytes::from).collect())
            }
        };
        decoded.map_err(|cause| {
            error!(blob = %self.blob, %cause, "verified frames could not be decoded");
            ReadError::Corrupt
        })
    }

    fn decode_pooled(
        &self,
        frames: &[Option<&[u8]>],
        absent: &[usize],
    ) -> Result<Vec<Bytes>, CodecError> {
        let mut buffers: Vec<Buffer> =
            absent.iter().map(|_| self.pool.take(FRAME_BYTES, None)).collect();
        let mut outputs: Vec<&mut [u8]> = buffers.iter_mut().map(Buffer::as_mut).collect();
        self.codec.reconstruct_into(frames, absent, &mut outputs)?;
        Ok(buffers.into_iter().map(Bytes::from_owner).collect())
    }
}

impl Iterator for Window {
    type Item = Result<Bytes, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.pieces.is_empty() {
            let stripe = self.stripes.next()?;
            if let Err(error) = self.assemble(stripe) {
                return Some(Err(error));
            }
        }
        self.pieces.pop_front().map(Ok)
    }
}
