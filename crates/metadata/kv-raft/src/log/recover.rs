//! Opens a log: reads all of it, finds out what the last life left, and only when all of it is understood puts the
//! end in order.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use runtime::disk::{Disk, File};

use super::error::OpenError;
use super::format::{HEADER_BYTES, Header, Op, Record, Stamp, State, Tag, Undecodable};
use super::memory::{Index, Place, Segment};
use super::scan::{self, Rest, Scan, ScanError};

/// Bytes that are written back at once.
const CHUNK_BYTES: u64 = 1 << 20;

/// A log as it was found, with its end in order.
pub(super) struct Recovered {
    pub(super) state: State,
    /// Index of the oldest entry that is there.
    pub(super) begin: u64,
    pub(super) index: Index,
    pub(super) segments: BTreeMap<u64, Arc<Segment>>,
    pub(super) tail: Tail,
}

/// Where the next record goes.
#[derive(Clone)]
pub(super) struct Tail {
    pub(super) segment: Arc<Segment>,
    pub(super) end: u64,
    /// Of the last record, or of the header.
    pub(super) tag: Tag,
    /// The file may have zeroes from `end` up to here.
    pub(super) blank_end: u64,
}

/// Path of a segment's file.
pub(super) fn segment_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:016x}.log"))
}

fn segment_number(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".log")?;
    let number = u64::from_str_radix(digits, 16).ok()?;
    (format!("{number:016x}") == digits).then_some(number)
}

/// Numbers of the segments that are there, ascending.
fn numbers(disk: &dyn Disk, dir: &Path) -> Result<Vec<u64>, OpenError> {
    let entries = match disk.list(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(OpenError::io("list", dir, &error)),
    };
    let mut found: Vec<u64> =
        entries.iter().filter_map(|entry| segment_number(&entry.name)).collect();
    found.sort_unstable();
    Ok(found)
}

/// Makes room for a log that was never opened: removes what an interrupted creation has left.
pub(super) fn clear_unfinished(disk: &dyn Disk, dir: &Path) -> Result<(), OpenError> {
    let found = numbers(disk, dir)?;
    let [number] = *found.as_slice() else {
        let exists = OpenError::Exists { dir: dir.to_owned() };
        return if found.is_empty() { Ok(()) } else { Err(exists) };
    };
    let path = segment_path(dir, number);
    let file = disk.open(&path, false).map_err(|e| OpenError::io("open", &path, &e))?;
    if number != 1 || file.len().map_err(|e| OpenError::io("measure", &path, &e))? > HEADER_LEN {
        return Err(OpenError::Exists { dir: dir.to_owned() });
    }
    drop(file);
    disk.remove(&path).map_err(|e| OpenError::io("remove", &path, &e))
}

const HEADER_LEN: u64 = HEADER_BYTES as u64;

/// What the segments read so far add up to.
struct Replay<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    stamp: Stamp,
    sparse: u64,
    state: State,
    begin: u64,
    /// Entries up to this one stood in segments that are gone.
    gone: Option<u64>,
    index: Index,
    done: Vec<(Arc<Segment>, Scan)>,
}

/// Opens the log in `dir`.
pub(super) fn recover(
    disk: &dyn Disk,
    dir: &Path,
    stamp: Stamp,
    sparse: u64,
) -> Result<Recovered, OpenError> {
    let numbers = numbers(disk, dir)?;
    let Some(&newest) = numbers.last() else {
        return Err(OpenError::Missing { dir: dir.to_owned() });
    };
    // Purging removes the oldest in any order; what stands before a gap is a left-over of that, or the gap is damage.
    let row = numbers.iter().rev().zip((0..=newest).rev()).take_while(|(a, b)| **a == *b).count();
    let (stale, row) = numbers.split_at(numbers.len() - row);
    let mut replay = Replay {
        disk,
        dir,
        stamp,
        sparse,
        state: State::default(),
        begin: 0,
        gone: None,
        index: Index::default(),
        done: Vec::new(),
    };
    let mut unfinished = None;
    for &number in row {
        if replay.is_unfinished(number, newest)? {
            unfinished = Some(number);
        } else {
            replay.segment(number)?;
        }
    }
    replay.check(newest)?;
    for number in stale.iter().copied().chain(unfinished) {
        let path = segment_path(dir, number);
        disk.remove(&path).map_err(|e| OpenError::io("remove", &path, &e))?;
    }
    replay.settle()
}

impl Replay<'_> {
    fn open(&self, number: u64) -> Result<(PathBuf, Box<dyn File>), OpenError> {
        let path = segment_path(self.dir, number);
        let file = self.disk.open(&path, true).map_err(|e| OpenError::io("open", &path, &e))?;
        Ok((path, file))
    }

    /// The header; `None` when it is not whole.
    fn header(&self, path: &Path, file: &dyn File) -> Result<Option<(Header, Tag)>, OpenError> {
        match scan::header(file).map_err(|e| OpenError::io("read", path, &e))? {
            Ok((header, _)) if header.stamp != self.stamp => {
                Err(OpenError::Foreign { path: path.to_owned() })
            }
            Ok(found) => Ok(Some(found)),
            Err(Undecodable::Newer(version)) => {
                Err(OpenError::Newer { path: path.to_owned(), version })
            }
            Err(Undecodable::Damaged) => Ok(None),
        }
    }

    /// Whether this is a segment that was being made, so that nothing was ever written to it: its predecessor is
    /// sealed before anything is.
    fn is_unfinished(&self, number: u64, newest: u64) -> Result<bool, OpenError> {
        if number != newest {
            return Ok(false);
        }
        let before = self.done.last().map(|(_, scan)| scan);
        let is_expected = before.is_some_and(|scan| scan.sealed == Some(number));
        let (path, file) = self.open(number)?;
        let failed = |e: io::Error| OpenError::io("read", &path, &e);
        let header = self.header(&path, &*file)?;
        let len = file.len().map_err(failed)?;
        match (before, header) {
            _ if is_expected => Ok(false),
            // The very first: it was not made to its end, or it is damaged.
            (None, None) if number == 1 && len <= HEADER_LEN => {
                Err(OpenError::Missing { dir: self.dir.to_owned() })
            }
            (None, _) => Ok(false),
            (Some(_), None) if len > HEADER_LEN => {
                Err(OpenError::damaged(&path, 0, "a segment with records has no header"))
            }
            (Some(_), None) => Ok(true),
            (Some(scan), Some((header, _))) => {
                let stray = scan::stray_record(&*file, header.salt).map_err(failed)?;
                let before = segment_path(self.dir, number - 1);
                let what = "its end is missing, as there is a record in the segment that follows";
                stray.map_or(Ok(true), |_| Err(OpenError::damaged(&before, scan.end, what)))
            }
        }
    }

    /// Reads the next segment.
    fn segment(&mut self, number: u64) -> Result<(), OpenError> {
        let (path, file) = self.open(number)?;
        let damaged = |at, what| OpenError::damaged(&path, at, what);
        let Some((header, tag)) = self.header(&path, &*file)? else {
            return Err(damaged(0, "the header does not verify"));
        };
        if header.number != number {
            return Err(damaged(0, "it is another segment under this name"));
        }
        match self.done.last() {
            Some((before, scan)) => {
                if scan.sealed != Some(number) || scan.rest != Rest::Nothing {
                    let what = "what was written before the next segment does not verify";
                    return Err(OpenError::damaged(&before.path, scan.end, what));
                }
                if header.state != self.state || header.before != scan.tag_before {
                    return Err(damaged(0, "it does not continue the segment before it"));
                }
            }
            None => {
                self.state = header.state;
                self.gone = header.state.last.map(|last| last.index);
                self.begin = header.state.next_index().unwrap_or(0);
            }
        }
        let after = header.state.last.map(|last| last.index);
        let segment = Arc::new(Segment { number, salt: header.salt, after, path, file });
        let (salt, path) = (segment.salt, segment.path.clone());
        let visit = |at, record: &Record| self.record(number, at, record);
        let scan = match scan::scan(&*segment.file, salt, tag, visit) {
            Ok(scan) => scan,
            Err(ScanError::Io(error)) => return Err(OpenError::io("read", &path, &error)),
            Err(ScanError::Newer(version)) => return Err(OpenError::Newer { path, version }),
            Err(ScanError::Refused(at, what)) => return Err(OpenError::damaged(&path, at, what)),
        };
        if scan.damaged.is_some() {
            let what = "a record does not verify, and later ones were written when it was durable";
            return Err(OpenError::damaged(&path, scan.end, what));
        }
        self.done.push((segment, scan));
        Ok(())
    }

    fn record(&mut self, segment: u64, offset: u64, record: &Record) -> Result<(), &'static str> {
        let was_empty = self.state.last.is_none();
        self.state.step(&record.op)?;
        match record.op {
            Op::Entry { id, .. } => {
                self.index.note(id.index, Place { segment, offset }, self.sparse);
                if was_empty {
                    self.begin = id.index;
                }
            }
            Op::Truncate { last } => {
                let from = last.map_or(0, |last| last.index.saturating_add(1));
                self.index.cut(from);
                self.begin = self.begin.min(from);
                self.gone = self.gone.and_then(|gone| Some(gone.min(from.checked_sub(1)?)));
            }
            Op::Purge(id) => self.begin = self.begin.max(id.index.saturating_add(1)),
            Op::Vote(_) | Op::Committed(_) | Op::Seal { .. } | Op::Mark => {}
        }
        Ok(())
    }

    /// Looks at the whole.
    fn check(&self, newest: u64) -> Result<(), OpenError> {
        let State { vote, purged, last, .. } = self.state;
        if let Some(next) = self.done.last().and_then(|(_, scan)| scan.sealed) {
            let path = segment_path(self.dir, next);
            return Err(OpenError::damaged(&path, 0, "this segment is missing"));
        }
        if self.gone > purged.map(|id| id.index) {
            let oldest = self.done.first().map_or(newest, |(segment, _)| segment.number);
            let path = segment_path(self.dir, oldest.saturating_sub(1));
            return Err(OpenError::damaged(&path, 0, "this segment is missing"));
        }
        let last_term = last.filter(|_| self.state.has_entries()).map(|last| last.term);
        // The first entry of all, of term 0, is written before any vote.
        if last_term > Some(vote.map_or(0, |vote| vote.term)) {
            let path = segment_path(self.dir, newest);
            let what = "there are entries of a term for which there is no vote";
            return Err(OpenError::damaged(&path, 0, what));
        }
        Ok(())
    }

    /// Cuts what is torn, and makes sure that what was read is on the disk: a sync that failed in the last life
    /// may have left what reads well from the cache only. Nothing before the last group can be in doubt.
    fn settle(self) -> Result<Recovered, OpenError> {
        let mut rest = self.done.iter().rev();
        if let Some((last, scan)) = rest.next() {
            settle_end(last, scan)?;
            // Only when the successor has records is the seal known to be durable.
            if let Some((before, scan)) = rest.next().filter(|_| !scan.has_records) {
                settle_end(before, scan)?;
            }
        }
        self.disk.sync_dir(self.dir).map_err(|e| OpenError::io("sync", self.dir, &e))?;
        let Some((segment, scan)) = self.done.last() else {
            return Err(OpenError::Missing { dir: self.dir.to_owned() });
        };
        let tail = Tail { segment: segment.clone(), end: scan.end, tag: scan.tag, blank_end: 0 };
        let segments = self.done.into_iter().map(|(segment, _)| (segment.number, segment));
        Ok(Recovered {
            state: self.state,
            begin: self.begin,
            index: self.index,
            segments: segments.collect(),
            tail,
        })
    }
}

fn settle_end(segment: &Segment, scan: &Scan) -> Result<(), OpenError> {
    let failed = |call| move |e: io::Error| OpenError::io(call, &segment.path, &e);
    if scan.rest == Rest::Torn {
        tracing::warn!(
            path = %segment.path.display(), at = scan.end,
            "the end of the raft log was torn; what was never acknowledged is cut off"
        );
    }
    // Also when nothing is torn: an earlier attempt may have cut it, and its sync have failed.
    segment.file.set_len(scan.end).map_err(failed("cut"))?;
    let mut at = scan.group;
    while at < scan.end {
        let len = CHUNK_BYTES.min(scan.end - at);
        let bytes = segment.file.read_vec(len as usize, at, true).map_err(failed("read"))?;
        segment.file.write_at(&[IoSlice::new(&bytes)], at).map_err(failed("write"))?;
        at += len;
    }
    segment.file.sync().map_err(failed("sync"))
}
