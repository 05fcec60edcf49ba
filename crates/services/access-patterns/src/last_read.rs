//! The day of each prefix's last read, in a Bloom filter whose cells hold days.
//!
//! A read raises two cells for each of its prefixes, and a look-up takes the lower one. A collision can therefore only make
//! a prefix look more recently read. The hashes are a stored format.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

const CELLS: usize = 1 << 16;
/// One level of one bucket reaches only this many cells, so a bucket with countless prefixes cannot fill the filter.
const LEVEL_CELLS: u16 = 2048;
const LEVELS_MAX: usize = 3;
const PREFIX_MAX_BYTES: usize = 256;
/// Older days merge into one, which bounds the stored form.
pub(crate) const IDLE_MAX_DAYS: u16 = 1000;

/// The tracked prefixes of a key, from the empty one down.
pub(crate) fn prefixes(key: &str) -> impl Iterator<Item = &str> {
    let ends = key.match_indices('/').take(LEVELS_MAX).map(|(at, _)| at + 1);
    let ends = ends.take_while(|end| *end <= PREFIX_MAX_BYTES);
    std::iter::once("").chain(ends.filter_map(|end| key.get(..end)))
}

pub(crate) fn hash(seed: u64, text: &str) -> u64 {
    XxHash3_64::oneshot_with_seed(seed, text.as_bytes())
}

/// The cells of all prefixes of a key.
fn cells(bucket: &str, key: &str) -> impl Iterator<Item = usize> {
    prefixes(key).zip(0..).flat_map(move |(prefix, level)| {
        let seed = hash(level, bucket);
        let (start, stride, slots) = (seed as u16, (seed >> 16) as u16 | 1, hash(seed, prefix));
        [slots as u16, (slots >> 16) as u16]
            .map(|slot| usize::from(start.wrapping_add((slot % LEVEL_CELLS).wrapping_mul(stride))))
    })
}

/// The cells that reads have touched since the last [`Self::take`].
pub(crate) struct TouchedCells(Vec<AtomicBool>);

impl Default for TouchedCells {
    fn default() -> Self {
        Self((0..CELLS).map(|_| AtomicBool::new(false)).collect())
    }
}

impl TouchedCells {
    pub(crate) fn add(&self, bucket: &str, key: &str) {
        // Most reads only load, so cores keep sharing the cache line.
        for cell in cells(bucket, key).filter(|cell| !self.0[*cell].load(Relaxed)) {
            self.0[cell].store(true, Relaxed);
        }
    }

    pub(crate) fn take(&self) -> impl Iterator<Item = usize> {
        (0..CELLS).filter(|cell| self.0[*cell].load(Relaxed) && self.0[*cell].swap(false, Relaxed))
    }
}

/// For each cell, the first observed day after its last read; 0 without a read.
#[derive(Clone, Serialize, Deserialize)]
#[serde(into = "CellsByDay", try_from = "CellsByDay")]
pub(crate) struct LastReads(Vec<u16>);

/// Base64 of the big-endian numbers of each day's cells.
type CellsByDay = BTreeMap<u16, String>;

impl Default for LastReads {
    fn default() -> Self {
        Self(vec![0; CELLS])
    }
}

impl LastReads {
    pub(crate) fn raise(&mut self, touched: &BTreeSet<usize>, day: u16) {
        for cell in touched {
            self.0[*cell] = self.0[*cell].max(day);
        }
        let oldest = day.saturating_sub(IDLE_MAX_DAYS + 2);
        self.0.iter_mut().filter(|day| **day > 0).for_each(|day| *day = oldest.max(*day));
    }

    pub(crate) fn has_idle(&self, touched: &BTreeSet<usize>, today: u16) -> bool {
        touched.iter().any(|cell| self.0[*cell] < today)
    }

    /// Whole days before `today` without a read below `prefix`.
    pub(crate) fn idle_days(&self, bucket: &str, prefix: &str, today: u16) -> u16 {
        cells(bucket, prefix).map(|cell| today.saturating_sub(self.0[cell])).max().unwrap_or(0)
    }
}

impl From<LastReads> for CellsByDay {
    fn from(reads: LastReads) -> Self {
        let mut days = BTreeMap::<u16, Vec<u8>>::new();
        for (cell, day) in (0..=u16::MAX).zip(reads.0).filter(|(_, day)| *day > 0) {
            days.entry(day).or_default().extend(cell.to_be_bytes());
        }
        days.into_iter().map(|(day, cells)| (day, BASE64_STANDARD.encode(cells))).collect()
    }
}

impl TryFrom<CellsByDay> for LastReads {
    type Error = base64::DecodeError;

    fn try_from(days: CellsByDay) -> Result<Self, Self::Error> {
        let mut reads = Self::default();
        for (day, text) in days {
            for cell in BASE64_STANDARD.decode(text)?.as_chunks::<2>().0 {
                reads.0[usize::from(u16::from_be_bytes(*cell))] = day;
            }
        }
        Ok(reads)
    }
}
