//! Prepared space: zeroes behind the records of the open segment, on a rotating drive.
//!
//! A sync that extends a file also commits the file system's journal, which costs a second flush and two seeks. A small
//! group therefore writes zeroes behind itself, and the next groups overwrite them. `fallocate` would not help: the first
//! write to each of its blocks changes metadata too.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use runtime::disk::File;

use crate::codec::{self, RECORD_HEADER_BYTES};
use crate::drive::Drive;

/// The zeroes reach to the next multiple of this, so a start recognises a prepared file by its length.
const STEP_BYTES: u64 = 256 << 10;
/// Larger groups prepare nothing: too few of them would share a step.
const SMALL_GROUP_BYTES: u64 = 64 << 10;
/// The least time between two steps. It keeps the zeroes below 2.5 MiB/s, however busy the drive is.
const STEP_INTERVAL: Duration = Duration::from_millis(100);
/// The end of a record that holds its last checksum, whatever its padding.
const MARK_BYTES: usize = 16;
/// What a disk writes whole or not at all.
const SECTOR_BYTES: u64 = 512;

/// The prepared space of one segment. The default never prepares any.
#[derive(Default)]
pub(crate) struct PreparedSpace {
    /// `None` unless the drive rotates.
    drive: Option<Arc<Drive>>,
    /// The end of the last zeroes that were written.
    end: u64,
    /// The last bytes of the last group, in reverse.
    mark: Vec<u8>,
    /// The earliest time of the next step, on the monotonic clock.
    next_step_at: Duration,
}

impl PreparedSpace {
    pub(super) fn on(drive: &Arc<Drive>) -> Self {
        Self { drive: (drive.rotates == Some(true)).then(|| drive.clone()), ..Self::default() }
    }

    /// Whether the file is as the last group, which ends at `records_end`, has left it.
    pub(super) fn is_unchanged(&self, file: &dyn File, records_end: u64) -> io::Result<bool> {
        if file.len()? != records_end.max(self.end) {
            return Ok(false);
        }
        if self.end <= records_end {
            return Ok(true);
        }
        // An older copy of this file, or another prepared segment, may have the same length.
        match file.read_vec(MARK_BYTES, records_end - MARK_BYTES as u64, true) {
            Ok(found) => Ok(found.iter().rev().eq(&self.mark)),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Notes a group that was written at `offset`. Returns the range of the file that must get zeroes before
    /// the group's sync.
    pub(super) fn add_group(&mut self, group: &[IoSlice<'_>], offset: u64) -> Option<Range<u64>> {
        let drive = self.drive.as_ref()?;
        let backwards = group.iter().rev().flat_map(|buffer| buffer.iter().rev());
        self.mark = backwards.take(MARK_BYTES).copied().collect();
        let len: u64 = group.iter().map(|buffer| buffer.len() as u64).sum();
        let group_end = offset + len;
        let now = drive.runtime.clock.monotonic();
        let is_due = group_end > self.end && len <= SMALL_GROUP_BYTES && now >= self.next_step_at;
        // On a full drive, zeroes must not take the room that deletes need.
        if !is_due || drive.room_bytes() < STEP_BYTES {
            return None;
        }
        self.end = group_end.next_multiple_of(STEP_BYTES);
        self.next_step_at = now + STEP_INTERVAL;
        Some(group_end..self.end).filter(|zeroes| !zeroes.is_empty())
    }

    /// Cuts the zeroes off, because the trailer must end the file.
    pub(super) fn cut(&self, file: &dyn File, records_end: u64) -> io::Result<()> {
        if self.end > records_end { file.set_len(records_end) } else { Ok(()) }
    }
}

/// Whether the bytes from `offset` on are a write into prepared space that never ended: a sector of the record there
/// still holds zeroes. A record that was written whole and has rotted has no such sector.
///
/// # Errors
/// When the disk fails a read.
pub(super) fn is_torn_overwrite(file: &dyn File, offset: u64, salt: u64) -> io::Result<bool> {
    let file_len = file.len()?;
    let rest = file_len.saturating_sub(offset);
    if !file_len.is_multiple_of(STEP_BYTES) || rest > SMALL_GROUP_BYTES + STEP_BYTES {
        return Ok(false);
    }
    let tail = file.read_vec(rest as usize, offset, true)?;
    let header = tail.get(..RECORD_HEADER_BYTES);
    let record = header.and_then(|header| codec::decode_record(header, salt).ok());
    let record_len = record.and_then(|it| it.disk_len()).unwrap_or(RECORD_HEADER_BYTES as u64);
    let mut bytes = &tail[..record_len.min(rest) as usize];
    let mut in_sector = SECTOR_BYTES - offset % SECTOR_BYTES;
    while !bytes.is_empty() {
        let (sector, behind) = bytes.split_at(bytes.len().min(in_sector as usize));
        if sector.iter().all(|byte| *byte == 0) {
            return Ok(true);
        }
        bytes = behind;
        in_sector = SECTOR_BYTES;
    }
    Ok(false)
}
