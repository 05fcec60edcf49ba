//! Reading a segment without its footer: record by record, and on past what is damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use runtime::disk::File;
use types::limits;

use crate::codec::{
    self, DeadRecord, IndexEntry, RECORD_HEADER_BYTES, Record, RecordBody, SEGMENT_RECORDS_OFFSET,
    Undecodable,
};
use crate::window::Window;
use crate::{ShardHeader, ShardId, frame};

/// What counts as a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    /// A header that verifies: the segment was sealed, so all its records were durable once.
    Headers,
    /// A header and frames that all verify: the segment was not sealed, and a power failure may have torn it.
    WholeRecords,
}

/// What a scan found.
#[derive(Default)]
pub(crate) struct Scan {
    /// Shard records in the order of the file.
    pub(crate) shards: Vec<IndexEntry>,
    /// Deletes in the order of the file: the dead record, and whose it is.
    pub(crate) deletes: Vec<(ShardId, DeadRecord)>,
    /// End of the last record.
    pub(crate) end: u64,
    /// Bytes before `end` that are no record.
    skipped: u64,
}

impl Scan {
    /// The skipped bytes of segment `number` that its deletes do not explain: a deleted shard may leave a hole.
    pub(crate) fn torn_bytes(&self, number: u64) -> u64 {
        let found: BTreeSet<u32> = self.shards.iter().map(|shard| shard.number).collect();
        let dead = self.deletes.iter().map(|(_, dead)| dead);
        let holes = dead.filter(|dead| dead.segment == number && !found.contains(&dead.number));
        self.skipped.saturating_sub(holes.map(|dead| u64::from(dead.bytes)).sum())
    }

    /// The shard records by id.
    pub(crate) fn entries(&self) -> BTreeMap<ShardId, IndexEntry> {
        self.shards.iter().map(|entry| (entry.header.id, *entry)).collect()
    }
}

/// Whether what stands at `offset` is what a process leaves that ended in the middle of a write: the beginning of a
/// record that the file does not hold to its end. Nothing of that was ever acknowledged.
///
/// # Errors
/// When the disk fails a read.
pub(crate) fn is_torn_write(
    file: &dyn File,
    offset: u64,
    number: u64,
    salt: u64,
) -> io::Result<bool> {
    let rest = file.len()?.saturating_sub(offset);
    if rest < RECORD_HEADER_BYTES as u64 {
        return Ok(true);
    }
    let header = file.read_vec(RECORD_HEADER_BYTES, offset, true)?;
    Ok(codec::decode_record(&header, salt).is_ok_and(|record| {
        let is_here = record.segment == number && record.offset == offset;
        is_here && record.disk_len().is_none_or(|len| len > rest)
    }))
}

/// Scans the records of segment `number` with this salt.
///
/// # Errors
/// When the disk fails a read.
pub(crate) fn scan(file: &dyn File, number: u64, salt: u64, trust: Trust) -> io::Result<Scan> {
    let mut window = Window::new(file)?;
    let mut found = Scan { end: SEGMENT_RECORDS_OFFSET, ..Scan::default() };
    let (mut at, mut skipped) = (SEGMENT_RECORDS_OFFSET, 0);
    while at.saturating_add(RECORD_HEADER_BYTES as u64) <= window.file_len {
        match record_at(&mut window, at, number, salt, trust)? {
            Some((record, len)) => {
                found.add(&record);
                at += len;
                found.end = at;
                found.skipped = skipped;
            }
            None => {
                let next = next_magic(&mut window, at + 8)?;
                skipped += next - at;
                at = next;
            }
        }
    }
    Ok(found)
}

impl Scan {
    fn add(&mut self, record: &Record) {
        match record.body {
            RecordBody::Shard(header) => {
                let Record { number, offset, .. } = *record;
                self.shards.push(IndexEntry { header, number, offset });
            }
            RecordBody::Delete { id, segment, number, bytes } => {
                let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
                self.deletes.push((id, DeadRecord { segment, number, bytes }));
            }
        }
    }
}

/// The record at `at` and its length, if there is one.
fn record_at(
    window: &mut Window<'_>,
    at: u64,
    segment: u64,
    salt: u64,
    trust: Trust,
) -> io::Result<Option<(Record, u64)>> {
    let header = window.get(at, RECORD_HEADER_BYTES)?;
    let record = match codec::decode_record(&header, salt) {
        Ok(record) if record.segment == segment && record.offset == at => record,
        Ok(_) | Err(Undecodable::Damaged | Undecodable::Newer(_)) => return Ok(None),
    };
    let shard = match record.body {
        RecordBody::Shard(shard) => shard,
        RecordBody::Delete { .. } => return Ok(record.disk_len().map(|len| (record, len))),
    };
    let small = shard.payload_len < limits::SHARD_FILE_MIN_BYTES;
    let Some(len) = record.disk_len().filter(|len| small && at + len <= window.file_len) else {
        return Ok(None);
    };
    if trust == Trust::WholeRecords {
        let frames = window.get(at + RECORD_HEADER_BYTES as u64, shard.stored_len() as usize)?;
        if !frames_verify(&shard, frames) {
            return Ok(None);
        }
    }
    Ok(Some((record, len)))
}

fn frames_verify(header: &ShardHeader, bytes: Bytes) -> bool {
    let frames = frame::split(bytes);
    frames.len() as u64 == header.frames()
        && (0..).zip(&frames).all(|(number, frame)| frame.verifies(&header.id, number))
}

/// The next place from `at` on, in steps of the records' alignment, where a record may begin, or the end of
/// what this looked at.
fn next_magic(window: &mut Window<'_>, at: u64) -> io::Result<u64> {
    if at.saturating_add(RECORD_HEADER_BYTES as u64) > window.file_len {
        return Ok(window.file_len);
    }
    window.get(at, RECORD_HEADER_BYTES)?;
    let bytes = window.rest(at);
    let steps =
        bytes.as_chunks::<8>().0.iter().position(|chunk| chunk.starts_with(&codec::RECORD_MAGIC));
    Ok(at + steps.unwrap_or(bytes.len() / 8) as u64 * 8)
}

#[cfg(test)]
mod tests {
    use types::{BlobId, CopyId, SessionId};

    use super::*;

    #[test]
    fn only_the_holes_of_deleted_shards_are_not_torn() {
        let blob = BlobId { session: SessionId::new(1), sequence: 1 };
        let id = ShardId { blob, index: 0, copy: CopyId::new(1) };
        let header = ShardHeader {
            id,
            data_shards: 1,
            parity_shards: 0,
            blob_len: 1,
            payload_len: 1,
            home: 0,
        };
        let delete = |segment, number, bytes| (id, DeadRecord { segment, number, bytes });
        let (punched, still_whole, elsewhere) =
            (delete(7, 0, 100), delete(7, 1, 20), delete(6, 0, 3));
        let scan = |skipped| Scan {
            shards: vec![IndexEntry { header, number: 1, offset: 0 }],
            deletes: vec![punched, still_whole, elsewhere],
            skipped,
            ..Scan::default()
        };
        assert_eq!([100, 164].map(|skipped| scan(skipped).torn_bytes(7)), [0, 64]);
    }
}
