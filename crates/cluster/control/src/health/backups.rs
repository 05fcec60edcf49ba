//! The part of backups and their holds in a cluster's health.

use net::DriveState;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::units::ByteSize;

use super::report::{DriveReport, Report};

/// The backups of the metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupHealth {
    /// Seconds since the last backup, manual or scheduled; `null` if none is on record.
    pub last_age_s: Option<u64>,
    /// Its URL, or its file on the machine that wrote it.
    pub last_file: Option<String>,
    /// Seconds until this machine's next scheduled backup; `null` if it has no schedule.
    #[serde(default)]
    pub next_in_s: Option<u64>,
    /// The holds that keep deleted data for backups.
    pub holds: u64,
    /// The id of the hold that keeps the most.
    pub oldest_hold: Option<String>,
    /// Bytes on the drives that only holds keep, as of the last count; `null` before format 3.
    pub held_bytes: Option<u64>,
}

impl BackupHealth {
    /// The sentence for an operator who needs space; `None` without holds.
    pub fn hold_advice(&self) -> Option<String> {
        let oldest = self.oldest_hold.as_ref()?;
        let amount =
            self.held_bytes.map(|bytes| format!(" ({} now)", ByteSize(bytes))).unwrap_or_default();
        Some(format!(
            "deleting objects frees no space while backup holds keep their shards{amount}: `undercroft meta holds` \
             lists the holds, and `undercroft meta holds --remove {oldest}` releases the oldest, whose backup then cannot \
             restore deleted objects"
        ))
    }
}

impl Report {
    /// Holds are a problem only while a drive is short of space.
    pub(super) fn add_backups(&mut self, backups: Option<BackupHealth>) {
        let is_short = |drive: &DriveReport| match drive.state {
            DriveState::Up => {
                !drive.is_silent && (drive.missing_bytes > 0 || drive.is_nearly_full())
            }
            state => state == DriveState::Full,
        };
        if self.nodes.iter().flat_map(|node| &node.drives).any(is_short) {
            self.problems.extend(backups.as_ref().and_then(BackupHealth::hold_advice));
        }
        self.backups = backups;
    }
}
