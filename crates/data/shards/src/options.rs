//! The settings of a store.

use std::path::Path;
use std::str::FromStr;

use runtime::disk::Disk;
use serde::{Deserialize, Serialize};

/// Most read threads that [`StoreOptions::for_machine`] gives one drive, and all drives together.
const DRIVE_READ_THREADS: usize = 32;
const MACHINE_READ_THREADS: usize = 256;

/// Most read threads of a rotating drive: more would only move its one head between more files.
pub(crate) const ROTATING_READ_THREADS: usize = 4;

/// Most open files that [`StoreOptions::for_machine`] gives one drive.
const OPEN_FILES_MAX: usize = 4096;

/// What the operator says about the disks. Most virtual disks report that they rotate, whatever is behind them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DriveKind {
    /// Each is what its kernel reports.
    #[default]
    Auto,
    /// All rotate.
    Hdd,
    /// None rotates.
    Ssd,
}

impl DriveKind {
    /// Whether the drive at `dir` counts as rotating; `None` if that is unknown.
    pub fn rotates(self, disk: &dyn Disk, dir: &Path) -> Option<bool> {
        match self {
            Self::Auto => disk.rotates(dir),
            Self::Hdd => Some(true),
            Self::Ssd => Some(false),
        }
    }
}

impl FromStr for DriveKind {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.to_ascii_lowercase().as_str() {
            "auto" => Ok(Self::Auto),
            "hdd" => Ok(Self::Hdd),
            "ssd" => Ok(Self::Ssd),
            _ => Err("expected auto, hdd or ssd"),
        }
    }
}

/// How a store behaves.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// Used part of the file system, 0 to 1, above which the drive takes no new shards.
    pub high_watermark: f64,
    /// Free bytes below which the drive takes no new shards, whatever the watermark.
    pub min_free_bytes: u64,
    /// Threads for reads that have to wait for the device. With none here and none for writes the store has no thread
    /// at all, and its callers do all work themselves: in a simulation, equal calls then have equal effects. A rotating drive
    /// starts four at most.
    pub read_threads: usize,
    /// Threads for shards with files of their own, and for deletes. See also `read_threads`.
    pub write_threads: usize,
    /// Most files kept open for reading.
    pub open_files: usize,
    /// Size from which on a segment is sealed, in bytes.
    pub segment_bytes: u64,
    /// Records, of shards and deletes, from which on a segment is sealed: that bounds the index of the open one.
    pub segment_records: u32,
    /// Overrides what the device reports.
    pub drive_kind: DriveKind,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            high_watermark: 0.95,
            min_free_bytes: 256 << 20,
            read_threads: 4,
            write_threads: 8,
            open_files: 128,
            segment_bytes: 256 << 20,
            segment_records: 65_536,
            drive_kind: DriveKind::Auto,
        }
    }
}

impl StoreOptions {
    /// Raises the read threads and the open files to suit a machine with `cores` and `drives`, whose process may have
    /// `descriptors` files open. All drives together take an eighth of those.
    pub fn for_machine(self, cores: usize, drives: usize, descriptors: usize) -> Self {
        let drives = drives.max(1);
        let threads = (2 * cores).min(MACHINE_READ_THREADS / drives).min(DRIVE_READ_THREADS);
        let files = (descriptors / 8 / drives).min(OPEN_FILES_MAX);
        Self {
            read_threads: threads.max(self.read_threads),
            open_files: files.max(self.open_files),
            ..self
        }
    }

    pub(crate) fn has_threads(&self) -> bool {
        self.read_threads + self.write_threads > 0
    }

    /// How many threads a pool has that is to have `wanted`.
    pub(crate) fn threads(&self, wanted: usize) -> usize {
        if self.has_threads() { wanted.max(1) } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_follow_the_machine_and_never_fall_below_the_defaults() {
        let fitted = |cores, drives, descriptors| {
            let options = StoreOptions::default().for_machine(cores, drives, descriptors);
            [options.read_threads, options.open_files]
        };
        assert_eq!(fitted(1, 0, 256), [4, 128]);
        assert_eq!(fitted(8, 4, 16_384), [16, 512]);
        assert_eq!(fitted(64, 2, 1 << 20), [32, 4096]);
        assert_eq!(fitted(64, 24, 16_384), [10, 128]);
    }
}
