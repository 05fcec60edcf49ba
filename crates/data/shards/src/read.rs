//! Finds a shard in a segment or in its own file, and reads its header or its frames.

use std::ops::Range;
use std::sync::Arc;

use runtime::disk::ReadPart;
use types::limits;

use crate::cache::{OpenFile, ReadFailure, Trouble};
use crate::codec::{IndexEntry, RECORD_HEADER_BYTES};
use crate::frame::CHECKSUM_BYTES;
use crate::store::Core;
use crate::{Frame, FramePool, FrameRun, ReadSource, ShardError, ShardHeader, ShardId};

/// Bytes from one frame to the next.
const STRIDE: u64 = (limits::FRAME_BYTES + CHECKSUM_BYTES) as u64;

/// Where the frames of a shard are.
struct Place {
    file: Arc<OpenFile>,
    frames_offset: u64,
    /// Bytes of frames that the shard is known to have.
    stored_len: u64,
}

impl Core {
    /// The verified header of a shard. `wait`: whether to wait for the device.
    pub(crate) fn header(&self, id: &ShardId, wait: bool) -> Result<ShardHeader, Trouble> {
        match self.in_segment(id, wait)? {
            Some((entry, _)) => Ok(entry.header),
            None => self.files.header(id, &*self.files.file(id, wait)?, wait),
        }
    }

    /// Reads `count` frames from `first` on, or fewer at the end of the shard.
    pub(crate) fn read(
        &self,
        id: &ShardId,
        first: u64,
        count: u64,
        pool: &FramePool,
        wait: bool,
    ) -> Result<FrameRun, Trouble> {
        let start = first.saturating_mul(STRIDE);
        let wanted = start..first.saturating_add(count).saturating_mul(STRIDE);
        let place = self.place(id, &wanted, wait)?;
        let end = wanted.end.min(place.stored_len);
        if start >= end {
            return Ok(FrameRun { frames: Vec::new(), source: ReadSource::PageCache });
        }
        let numbers = first..end.div_ceil(STRIDE);
        let part = |number: u64| {
            let len = STRIDE.min(end - number * STRIDE) as usize;
            ReadPart { buffer: pool.take(len), len }
        };
        let mut parts: Vec<ReadPart> = numbers.clone().map(part).collect();
        let offset = place.frames_offset.saturating_add(start);
        let now = self.drive.runtime.clock.monotonic();
        match place.file.read_frames(numbers, &mut parts, offset, wait, now) {
            Ok(source) => {
                let frames = parts.into_iter().filter_map(|part| Frame::of_stored(part.buffer));
                Ok(FrameRun { frames: frames.collect(), source })
            }
            Err(ReadFailure::WouldBlock) => {
                parts.into_iter().for_each(|part| pool.put(part.buffer));
                Err(Trouble::WouldBlock)
            }
            Err(ReadFailure::Short) => {
                Err(ShardError::Corrupt { id: *id, frame: Some(first) }.into())
            }
            Err(ReadFailure::Failed(error)) => {
                Err(self.drive.read_failed(&place.file.path, offset, &error).into())
            }
        }
    }

    /// `wanted` counts bytes from the shard's first frame.
    fn place(&self, id: &ShardId, wanted: &Range<u64>, wait: bool) -> Result<Place, Trouble> {
        if let Some((entry, file)) = self.in_segment(id, wait)? {
            let stored_len = entry.header.stored_len();
            return Ok(Place { file, frames_offset: entry.frames_offset(), stored_len });
        }
        let file = self.files.file(id, wait)?;
        let frames_offset = RECORD_HEADER_BYTES as u64;
        // The header would cost a range another seek. The frames' checksums bind the id too, so only a read at the end
        // needs it, to tell the last frame from a cut one.
        let is_inside =
            file.own_len.is_some_and(|len| wanted.end.saturating_add(frames_offset) <= len);
        let stored_len = if wanted.start > 0 && is_inside && file.header.get().is_none() {
            wanted.end
        } else {
            self.files.header(id, &file, wait)?.stored_len()
        };
        Ok(Place { file, frames_offset, stored_len })
    }

    fn in_segment(
        &self,
        id: &ShardId,
        wait: bool,
    ) -> Result<Option<(IndexEntry, Arc<OpenFile>)>, Trouble> {
        while let Some(found) = self.segments.find(id, wait)? {
            match self.segments.file(&found.segment, wait) {
                Ok(file) => return Ok(Some((found.entry, file))),
                // It was moved or deleted meanwhile, and the file removed.
                Err(Trouble::Gone) => {}
                Err(trouble) => return Err(trouble),
            }
        }
        Ok(None)
    }
}
