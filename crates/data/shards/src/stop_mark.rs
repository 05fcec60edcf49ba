//! `stopped.json`: the mark that an orderly stop leaves on a drive.
//!
//! The next start compares it with the metadata. A drive that was rolled back has the mark of another stop, and one that lost
//! files meanwhile has fewer shards. The file is not synced: a missing or torn mark only costs a sweep.

use std::io;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::drive::Drive;

/// A longer file is no mark.
const MAX_BYTES: u64 = 1024;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct StopMark {
    /// The random id of the stop.
    pub(crate) stop: u64,
    /// Live shards after the last write.
    pub(crate) shards: u64,
}

impl StopMark {
    /// `None` unless the drive has a readable mark. May wait.
    pub(crate) fn read(drive: &Drive) -> Option<Self> {
        let file = drive.disk.open(&path(drive), false).ok()?;
        let len = file.len().ok()?.min(MAX_BYTES);
        serde_json::from_slice(&file.read_vec(len as usize, 0, true).ok()?).ok()
    }

    /// Replaces the drive's mark. May wait.
    pub(crate) fn write(self, drive: &Drive) -> io::Result<()> {
        match drive.disk.remove(&path(drive)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let text = serde_json::to_vec(&self)?;
        drive.disk.create(&path(drive))?.write_at(&[io::IoSlice::new(&text)], 0)
    }
}

fn path(drive: &Drive) -> PathBuf {
    drive.dir.join("stopped.json")
}
