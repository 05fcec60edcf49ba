//! Judges a blob by the answers of its drives.

use std::collections::BTreeSet;

use crate::verdict::{CopyDoubt, CopyEvidence, CopyVerdict};

/// The indexes of one blob's shards, by what their drives have answered.
#[derive(Debug, Default)]
pub struct ShardTally {
    /// They exist, and no damage is known.
    pub whole: BTreeSet<u8>,
    /// They exist, and some of their frames do not verify.
    pub damaged: BTreeSet<u8>,
    /// Their drives are silent, and do not count as lost yet.
    pub awaited: BTreeSet<u8>,
}

/// The reason why a read has found too few intact frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFailure {
    /// The drives have returned all that they have, and too little of it verifies.
    Checksums,
    /// Drives have answered with errors.
    Drives,
}

impl ShardTally {
    /// The verdict on a blob that needs this many shards. `None` if only a read can tell: the intact frames of damaged
    /// shards may suffice.
    pub fn verdict(&self, needed: usize) -> Option<CopyVerdict> {
        let present = &self.whole | &self.damaged;
        if self.whole.len() >= needed {
            Some(CopyVerdict::fresh(CopyEvidence::ShardsPresent))
        } else if present.len() >= needed {
            None
        } else if (&present | &self.awaited).len() >= needed {
            Some(CopyVerdict::unknown(CopyDoubt::DrivesOffline))
        } else {
            Some(CopyVerdict::fresh(CopyEvidence::ShardsMissing))
        }
    }

    /// The verdict after a read of these shards has found too few intact frames.
    pub fn after_failed_read(&self, failure: ReadFailure) -> CopyVerdict {
        match failure {
            _ if !self.awaited.is_empty() => CopyVerdict::unknown(CopyDoubt::DrivesOffline),
            ReadFailure::Checksums => CopyVerdict::fresh(CopyEvidence::ShardsMissing),
            ReadFailure::Drives => CopyVerdict::fresh(CopyEvidence::ReadsFail),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CopyState::{Lost, Readable, Unknown};

    #[test]
    fn a_blob_is_lost_only_if_no_returning_drive_can_help() {
        let state = |whole: &[u8], damaged: &[u8], awaited: &[u8]| {
            let set = |indexes: &[u8]| indexes.iter().copied().collect();
            let tally =
                ShardTally { whole: set(whole), damaged: set(damaged), awaited: set(awaited) };
            tally.verdict(2).map(|verdict| verdict.state())
        };
        assert_eq!(state(&[0, 2], &[], &[1]), Some(Readable));
        assert_eq!(state(&[0], &[1], &[]), None);
        assert_eq!(state(&[0], &[], &[1]), Some(Unknown));
        assert_eq!(state(&[0], &[0], &[0]), Some(Lost), "copies of one shard");
        assert_eq!(state(&[], &[], &[2]), Some(Lost));
    }
}
