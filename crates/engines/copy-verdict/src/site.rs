//! Judges all blobs of a site.
//!
//! A blob can lack shards in two ways: a drive is missing or in doubt, or a read, a scrub or a sweep has met damage and filed
//! a repair task. The census rules out the first, and the blobs of the tasks are examined one by one. Without such a census,
//! every blob is.

use crate::verdict::{CopyDoubt, CopyEvidence, CopyVerdict};

/// The result of a site's census of shards, held against its drives as they are now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CensusFacts {
    /// It may not cover all blobs.
    Uncounted,
    /// Each blob has enough shards without the drives that are missing, being refilled or unverified.
    Sufficient,
    /// Some blobs may depend on such drives.
    Doubtful,
}

/// The blobs that a search must examine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchScope {
    /// Those with a repair task; the verdict is that on all others.
    RepairTasks(CopyVerdict),
    /// All.
    AllBlobs,
}

/// What a standby of release 0.4 reports. It has no census, so its verdict says that it rests on less.
#[derive(Clone, Copy, Debug)]
pub struct RepairQueue {
    /// The versions that it has found lost.
    pub lost: usize,
    /// Those that wait for drives.
    pub offline: usize,
    /// Set if it has named a reason why it may miss some.
    pub has_doubt: bool,
}

impl SearchScope {
    /// The scope for a site with this census, if it has one. While it `is_recovering`, its records name no sure places.
    pub fn of(census: Option<CensusFacts>, is_recovering: bool) -> Self {
        Self::RepairTasks(match census {
            _ if is_recovering => CopyVerdict::unknown(CopyDoubt::Recovering),
            Some(CensusFacts::Uncounted) => CopyVerdict::unknown(CopyDoubt::Uncounted),
            Some(CensusFacts::Sufficient) => CopyVerdict::fresh(CopyEvidence::Census),
            Some(CensusFacts::Doubtful) | None => return Self::AllBlobs,
        })
    }
}

impl CopyVerdict {
    /// The verdict on a copy that consists of its record and of blobs with these verdicts.
    pub fn of_blobs(blobs: impl IntoIterator<Item = Self>) -> Self {
        blobs.into_iter().reduce(Self::and).unwrap_or(Self::fresh(CopyEvidence::RecordOnly))
    }

    /// The newer of two verdicts on one copy, if there is one.
    pub fn newer(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        one.into_iter().chain(other).min_by_key(Self::age)
    }
}

impl RepairQueue {
    /// The verdict on that standby.
    pub fn verdict(&self) -> CopyVerdict {
        if self.lost > 0 {
            CopyVerdict::fresh(CopyEvidence::ShardsMissing)
        } else if self.offline > 0 || self.has_doubt {
            CopyVerdict::unknown(CopyDoubt::DrivesOffline)
        } else {
            CopyVerdict::fresh(CopyEvidence::RepairQueue)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_current_census_of_sound_drives_vouches_for_blobs_without_a_task() {
        let vouches = |census, is_recovering| matches!(SearchScope::of(census, is_recovering), SearchScope::RepairTasks(rest) if rest.is_readable());
        assert!(vouches(Some(CensusFacts::Sufficient), false));
        assert!(!vouches(Some(CensusFacts::Sufficient), true));
        for census in [None, Some(CensusFacts::Uncounted), Some(CensusFacts::Doubtful)] {
            assert!(!vouches(census, false));
        }
    }
}
