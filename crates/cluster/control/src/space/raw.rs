//! Divides the raw space into parts that add up.

use erasure::Geometry;
use objects::BlobWeights;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::units::ByteSize;

use super::record::SpaceRecord;
use super::totals::DriveTotals;

/// Health has a note below this many days. The alert `UndercroftFullSoon` has the same threshold.
const SOON_DAYS: u64 = 14;

/// The raw space of the drives that are present. The six parts from `data_bytes` to `garbage_bytes` are estimates;
/// their sum is the measured size of all shards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RawSpace {
    /// The sum of the nine parts. A file system with several drives counts once.
    pub total_bytes: u64,
    /// Current objects. Copies that share shards count once.
    pub data_bytes: u64,
    /// Noncurrent versions.
    pub versions_bytes: u64,
    /// Parts of unfinished uploads.
    pub parts_bytes: u64,
    /// The parity of those three.
    pub parity_bytes: u64,
    /// Deleted data that the holds of backups keep, with its parity.
    pub holds_bytes: u64,
    /// Deleted data that waits for collection, with its parity.
    pub garbage_bytes: u64,
    /// Metadata with tables and inline objects, segments that wait for compaction, and other files.
    pub other_bytes: u64,
    /// The part of `other_bytes` that is the metadata; absent before 0.5.
    pub metadata_bytes: Option<u64>,
    /// Unused space that takes no shards: each drive's reserve, and drives that take no writes.
    pub reserved_bytes: u64,
    /// Space for further shards.
    pub free_bytes: u64,
    /// Drives that are left out because they are away.
    pub absent_drives: u32,
    /// Whether the shards were counted. Until then, unfinished parts and garbage appear as data and parity.
    pub is_counted: bool,
    /// The median growth of the last week; `null` without a day of history.
    pub growth_bytes_per_day: Option<i64>,
    /// Whole days until that growth uses up `free_bytes`; `null` without growth or history.
    pub days_until_full: Option<u64>,
}

/// The figures, other than the stored count, that divide the shards.
pub(crate) struct ShardUses {
    /// Gives the share of parity until a count has found data.
    pub(crate) geometry: Geometry,
    pub(crate) current_bytes: u64,
    pub(crate) noncurrent_bytes: u64,
    pub(crate) held_bytes: u64,
}

impl RawSpace {
    /// Takes shards that came after the count as live, and those that went as garbage first.
    pub(crate) fn new(totals: DriveTotals, record: &SpaceRecord, uses: &ShardUses) -> Self {
        let BlobWeights { objects, uploads, parity, unused } = record.weights.unwrap_or_default();
        let holds_bytes = uses.held_bytes.min(totals.shards);
        let beyond_live = totals.shards.saturating_sub(objects + uploads + parity);
        let deleted = unused.min(beyond_live).max(holds_bytes);
        let live = totals.shards - deleted;
        let parity_bytes = match objects + uploads {
            0 => share(live, uses.geometry.parity() as u64, uses.geometry.data() as u64),
            data => share(live, parity, data),
        };
        let parts_bytes = uploads.min(live - parity_bytes);
        let of_objects = live - parity_bytes - parts_bytes;
        let versions_bytes = share(of_objects, uses.noncurrent_bytes, uses.current_bytes);
        let growth = record.growth_bytes_per_day.and_then(|bytes| u64::try_from(bytes).ok());
        let unoccupied = totals.reserved.saturating_add(totals.free);
        Self {
            total_bytes: totals.occupied().saturating_add(unoccupied),
            data_bytes: of_objects - versions_bytes,
            versions_bytes,
            parts_bytes,
            parity_bytes,
            holds_bytes,
            garbage_bytes: deleted - holds_bytes,
            other_bytes: totals.other,
            metadata_bytes: None,
            reserved_bytes: totals.reserved,
            free_bytes: totals.free,
            absent_drives: totals.absent_drives,
            is_counted: record.weights.is_some(),
            growth_bytes_per_day: record.growth_bytes_per_day,
            days_until_full: growth.and_then(|growth| totals.free.checked_div(growth)),
        }
    }

    /// A file system that compresses may use less than the size of the metadata's files.
    pub(crate) fn set_metadata(&mut self, bytes: u64) {
        self.metadata_bytes = Some(bytes.min(self.other_bytes));
    }

    /// The part of `other_bytes` that is not the metadata: mostly the files of other programs.
    pub fn other_files_bytes(&self) -> u64 {
        self.other_bytes.saturating_sub(self.metadata_bytes.unwrap_or(0))
    }

    /// The bytes of each part, under its label in metrics.
    pub fn parts(&self) -> [(&'static str, u64); 9] {
        [
            ("data", self.data_bytes),
            ("versions", self.versions_bytes),
            ("parts", self.parts_bytes),
            ("parity", self.parity_bytes),
            ("holds", self.holds_bytes),
            ("garbage", self.garbage_bytes),
            ("other", self.other_bytes),
            ("reserved", self.reserved_bytes),
            ("free", self.free_bytes),
        ]
    }

    /// The bytes of objects that fit at `geometry`, in all and from now on. It assumes that the drives fill evenly.
    pub(crate) fn usable_in_words(&self, geometry: Geometry) -> String {
        let usable = |raw| ByteSize(share(raw, geometry.data() as u64, geometry.parity() as u64));
        let for_shards =
            self.total_bytes.saturating_sub(self.other_bytes).saturating_sub(self.reserved_bytes);
        format!(
            "about {} for objects at {geometry}, of which {} is free",
            usable(for_shards),
            usable(self.free_bytes)
        )
    }

    /// When the drives will be full, or why that is unknown.
    pub fn forecast_in_words(&self) -> String {
        let Some(growth) = self.growth_bytes_per_day else {
            return "no forecast yet (it needs a day of history)".to_owned();
        };
        let when = match self.days_until_full {
            None => return "usage is not growing".to_owned(),
            Some(0) => "less than a day".to_owned(),
            Some(1) => "about a day".to_owned(),
            Some(days @ 2..=730) => format!("about {days} days"),
            Some(_) => "more than two years".to_owned(),
        };
        format!("full in {when} at {} a day", ByteSize(growth.unsigned_abs()))
    }

    /// The note for health; `None` unless the drives will be full soon.
    pub(crate) fn note(&self) -> Option<String> {
        self.days_until_full.filter(|days| *days < SOON_DAYS)?;
        Some(format!(
            "the drives will be {}: add drives, or find data to delete with `undercroft usage`",
            self.forecast_in_words()
        ))
    }
}

/// Divides `bytes` in the ratio `part` to `rest`, and returns the first share.
fn share(bytes: u64, part: u64, rest: u64) -> u64 {
    let [bytes, part, rest] = [bytes, part, rest].map(u128::from);
    (bytes * part).checked_div(part + rest).unwrap_or(0) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const COUNT: BlobWeights = BlobWeights { objects: 400, uploads: 100, parity: 250, unused: 90 };

    fn space(shards: u64, weights: Option<BlobWeights>, growth: Option<i64>) -> RawSpace {
        let mut record = SpaceRecord::default();
        (record.weights, record.growth_bytes_per_day) = (weights, growth);
        let geometry = Geometry::new(1, 1).expect("a geometry");
        let uses = ShardUses { geometry, current_bytes: 3, noncurrent_bytes: 1, held_bytes: 40 };
        let totals = DriveTotals { shards, other: 7, reserved: 8, free: 1400, absent_drives: 0 };
        RawSpace::new(totals, &record, &uses)
    }

    #[test]
    fn the_parts_add_up_however_stale_the_count_is() {
        let parts = |shards, weights| space(shards, weights, None).parts().map(|(_, bytes)| bytes);
        assert_eq!(parts(840, Some(COUNT)), [300, 100, 100, 250, 40, 50, 7, 8, 1400]);
        assert_eq!(parts(1440, Some(COUNT)), [600, 200, 100, 450, 40, 50, 7, 8, 1400]);
        assert_eq!(parts(790, Some(COUNT)), [300, 100, 100, 250, 40, 0, 7, 8, 1400]);
        assert_eq!(parts(840, None), [300, 100, 0, 400, 40, 0, 7, 8, 1400]);
        for shards in 0..1000 {
            assert_eq!(parts(shards, Some(COUNT)).iter().sum::<u64>(), shards + 1415);
            assert_eq!(space(shards, Some(COUNT), None).total_bytes, shards + 1415);
        }
    }

    #[test]
    fn health_has_a_note_below_two_weeks() {
        for (growth, words, has_note) in [
            (None, "no forecast yet", false),
            (Some(-5), "not growing", false),
            (Some(0), "not growing", false),
            (Some(100), "about 14 days", false),
            (Some(101), "about 13 days", true),
            (Some(2048), "less than a day at 2.0 KiB a day", true),
        ] {
            let space = space(0, None, growth);
            assert!(space.forecast_in_words().contains(words), "{space:?}");
            assert_eq!(space.note().is_some(), has_note, "{space:?}");
        }
    }
}
