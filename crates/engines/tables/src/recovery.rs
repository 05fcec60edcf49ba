//! What a table's record says about its recovery. All of it needs format 3.
//!
//! While a table has a [`TableLog`], each write also stores the item as it was before. The live table and that log give the
//! table at any revision since the log began: a *cut*. So recovery needs no full copy in advance.

use serde::{Deserialize, Serialize};
use types::{Revision, UnixMillis};

/// The longest and the default period of point-in-time recovery, as on AWS.
pub const RECOVERY_MAX_DAYS: u8 = 35;
const DAY_MS: u64 = 86_400_000;

/// The log of a table, and its users. It ends with the last of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableLog {
    /// The log has every change from this revision on. Older entries are leftovers.
    pub from: Revision,
    /// Set while point-in-time recovery is on.
    pub window: Option<RecoveryWindow>,
    /// The ids of the cuts that are being read.
    pub cuts: Vec<u64>,
}

impl TableLog {
    /// Turns point-in-time recovery on for so many days, or off.
    pub(crate) fn set_days(&mut self, days: Option<u8>, now: UnixMillis) {
        let since_ms = self.window.map_or(now, |old| old.earliest(now));
        let gap_at_ms = self.window.and_then(|old| old.gap_at_ms);
        self.window = days.map(|days| RecoveryWindow { since_ms, days, gap_at_ms });
    }
}

/// The times to which a table can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryWindow {
    /// None lies before this.
    pub since_ms: UnixMillis,
    /// None is older than this.
    pub days: u8,
    /// The time of the last gap in the log.
    pub gap_at_ms: Option<UnixMillis>,
}

impl RecoveryWindow {
    /// The earliest of them.
    pub fn earliest(&self, now: UnixMillis) -> UnixMillis {
        self.since_ms.max(UnixMillis(now.0.saturating_sub(u64::from(self.days) * DAY_MS)))
    }
}

/// A state in which a table serves no requests for items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TablePhase {
    /// A restore or an import fills it.
    Creating,
    /// It is deleted when its last backup is complete.
    Deleting,
}

/// The source of a restored table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableOrigin {
    /// The name of the source table.
    pub table: String,
    /// The id of the backup, unless it was restored to a point in time.
    pub backup: Option<String>,
    /// The time whose items it got.
    pub at_ms: UnixMillis,
}
