//! Reads one segment file from front to back and says how far it is whole.
//!
//! A power cut leaves the last group torn: some of its sectors are there, in any order. Nothing behind it was
//! written, because a group is written only when the one before it is durable; and every record says where its
//! group begins. So a record behind the first broken one tells the two cases apart for certain: if its group
//! begins behind the break, the break was durable once and is damage; if not, it belongs to the torn group.

use std::io;

use runtime::disk::File;

use super::format::{
    ALIGN_BYTES, BLANK_MAX_BYTES, HEADER_BYTES, Header, Op, RECORD_BYTES, Record, Tag, Undecodable,
    decode_header, decode_record, payload_sum,
};

const CHUNK_BYTES: usize = 1 << 20;

/// What a segment file holds.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Scan {
    /// Behind the last whole record.
    pub(super) end: u64,
    /// Where the last group begins: everything before it is certainly on the disk.
    pub(super) group: u64,
    /// Of the last whole record, or of the header.
    pub(super) tag: Tag,
    /// Of the record before that.
    pub(super) tag_before: Tag,
    /// Whether there are records.
    pub(super) has_records: bool,
    /// Number of the successor, if the last record is a seal.
    pub(super) sealed: Option<u64>,
    pub(super) rest: Rest,
    /// Where a record stands that was written when the first broken one was durable.
    pub(super) damaged: Option<u64>,
}

/// What follows the last whole record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rest {
    Nothing,
    /// Only zeroes, and no more than the writer puts ahead of its groups.
    Blank,
    Torn,
}

/// Why a segment could not be read.
#[derive(Debug)]
pub(super) enum ScanError {
    Io(io::Error),
    /// A record that verifies but is of a newer version.
    Newer(u8),
    /// What `visit` found wrong with the whole record at this offset.
    Refused(u64, &'static str),
}

impl From<io::Error> for ScanError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// A part of a file in memory.
pub(super) struct Window<'a> {
    file: &'a dyn File,
    len: u64,
    at: u64,
    bytes: Vec<u8>,
}

impl<'a> Window<'a> {
    pub(super) fn new(file: &'a dyn File) -> io::Result<Self> {
        Ok(Self { len: file.len()?, file, at: 0, bytes: Vec::new() })
    }

    /// The `len` bytes at `offset`; `None` when the file ends before.
    fn get(&mut self, offset: u64, len: u64) -> io::Result<Option<&[u8]>> {
        if offset.checked_add(len).is_none_or(|end| end > self.len) {
            return Ok(None);
        }
        let end = self.at + self.bytes.len() as u64;
        if offset < self.at || offset + len > end {
            let more = len.max(CHUNK_BYTES as u64).min(self.len - offset);
            self.bytes = self.file.read_vec(more as usize, offset, true)?;
            self.at = offset;
        }
        let begin = (offset - self.at) as usize;
        Ok(self.bytes.get(begin..begin + len as usize))
    }
}

/// The header of a segment.
pub(super) fn header(file: &dyn File) -> io::Result<Result<(Header, Tag), Undecodable>> {
    let len = file.len()?.min(HEADER_BYTES as u64) as usize;
    Ok(decode_header(&file.read_vec(len, 0, true)?))
}

/// Reads all records behind the header, whose salt and tag are given.
pub(super) fn scan(
    file: &dyn File,
    salt: u64,
    tag: Tag,
    mut visit: impl FnMut(u64, &Record) -> Result<(), &'static str>,
) -> Result<Scan, ScanError> {
    let mut window = Window::new(file)?;
    let start = HEADER_BYTES as u64;
    let mut scan = Scan {
        end: start,
        group: start,
        tag,
        tag_before: tag,
        has_records: false,
        sealed: None,
        rest: Rest::Nothing,
        damaged: None,
    };
    while let Some((record, tag)) = whole_record(&mut window, salt, &scan)? {
        visit(scan.end, &record).map_err(|why| ScanError::Refused(scan.end, why))?;
        if let Op::Seal { next } = record.op {
            scan.sealed = Some(next);
        }
        scan.group = scan.end - u64::from(record.group);
        scan.end += record.disk_len();
        (scan.tag_before, scan.tag) = (scan.tag, tag);
        scan.has_records = true;
    }
    scan.rest = rest(&mut window, scan.end)?;
    if scan.rest == Rest::Torn {
        scan.damaged = later_group(&mut window, salt, scan.end)?;
    }
    if !scan.has_records {
        scan.group = 0;
    }
    Ok(scan)
}

fn rest(window: &mut Window<'_>, from: u64) -> io::Result<Rest> {
    let is_zero = |bytes: &[u8]| bytes.iter().all(|byte| *byte == 0);
    Ok(match window.len.saturating_sub(from) {
        0 => Rest::Nothing,
        len if len <= BLANK_MAX_BYTES && window.get(from, len)?.is_some_and(is_zero) => Rest::Blank,
        _ => Rest::Torn,
    })
}

/// The record at the end of the scan, if all of it is there and it continues what is before it.
fn whole_record(
    window: &mut Window<'_>,
    salt: u64,
    scan: &Scan,
) -> Result<Option<(Record, Tag)>, ScanError> {
    let at = scan.end;
    let Some(head) = window.get(at, RECORD_BYTES as u64)? else { return Ok(None) };
    let (record, tag) = match decode_record(head, salt, at) {
        Ok(decoded) => decoded,
        Err(Undecodable::Damaged) => return Ok(None),
        Err(Undecodable::Newer(version)) => return Err(ScanError::Newer(version)),
    };
    let group = at.checked_sub(u64::from(record.group));
    let continues = group == Some(at) || (scan.has_records && group == Some(scan.group));
    if scan.sealed.is_some() || record.before != scan.tag || !continues {
        return Ok(None);
    }
    let Some(bytes) = window.get(at, record.disk_len())? else { return Ok(None) };
    let body = bytes.get(RECORD_BYTES..).unwrap_or_default();
    Ok(body_verifies(&record, body).then_some((record, tag)))
}

/// Whether `body`, the payload and the zeroes behind it, is the record's.
pub(super) fn body_verifies(record: &Record, body: &[u8]) -> bool {
    match body.split_at_checked(record.len as usize) {
        Some((payload, padding)) => {
            payload_sum(payload) == record.payload_sum && padding.iter().all(|byte| *byte == 0)
        }
        None => false,
    }
}

/// Where, behind a break at `at`, a record of a group stands that begins behind the break.
fn later_group(window: &mut Window<'_>, salt: u64, at: u64) -> io::Result<Option<u64>> {
    any_record(window, salt, at, |offset, record| offset - u64::from(record.group) > at)
}

/// Where, at `from` or behind, the head of a record stands that `is_it`.
fn any_record(
    window: &mut Window<'_>,
    salt: u64,
    from: u64,
    is_it: impl Fn(u64, &Record) -> bool,
) -> io::Result<Option<u64>> {
    let mut at = from;
    while let Some(head) = window.get(at, RECORD_BYTES as u64)? {
        let reaches_back = |record: &Record| u64::from(record.group) <= at;
        match decode_record(head, salt, at) {
            Ok((record, _)) if reaches_back(&record) && is_it(at, &record) => return Ok(Some(at)),
            // What only a newer version knows is no wreck.
            Err(Undecodable::Newer(_)) => return Ok(Some(at)),
            _ => at += ALIGN_BYTES as u64,
        }
    }
    Ok(None)
}

/// Where a segment that should have none has a record.
pub(super) fn stray_record(file: &dyn File, salt: u64) -> io::Result<Option<u64>> {
    any_record(&mut Window::new(file)?, salt, HEADER_BYTES as u64, |_, _| true)
}
