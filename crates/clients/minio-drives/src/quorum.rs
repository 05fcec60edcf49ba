//! Decides which versions of a key exist, when the drives disagree. Pure.
//!
//! A drive that was away lacks new versions and keeps deleted ones. So a version counts if the drives that have it
//! suffice to read it, and a marker if most drives of its set have it. Every other record is named, unless a later
//! write of the same id has replaced it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::meta::{VersionFacts, VersionRecord};

/// A version, with the drives that have it.
#[derive(Debug)]
pub struct FoundVersion {
    /// Its facts.
    pub facts: VersionFacts,
    /// The metadata that most drives have.
    pub metadata: BTreeMap<String, Vec<u8>>,
    /// Set if other metadata has as many drives, or would have with the missing ones.
    pub is_disputed: bool,
    /// Whether enough drives have it.
    pub quorum: VersionQuorum,
    /// The key's directory on each drive, and that drive's record.
    pub(crate) copies: Vec<(PathBuf, VersionRecord)>,
}

/// What the number of its drives says about a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionQuorum {
    /// It exists.
    Reached,
    /// The missing or damaged drives would decide.
    LacksDrives,
    /// MinIO would not serve it even with all drives.
    Leftover,
}

/// The state of one erasure set for one key.
pub(crate) struct SetView {
    pub(crate) records: Vec<(PathBuf, VersionRecord)>,
    /// Drives that have answered, with or without the key.
    pub(crate) known: usize,
    /// All its drives, with those that are missing or whose record is damaged.
    pub(crate) width: usize,
}

/// The versions of all sets, newest first. Leftovers come last, so that none passes for the current version.
pub(crate) fn decide(sets: Vec<SetView>) -> Vec<FoundVersion> {
    let mut all: Vec<FoundVersion> = Vec::new();
    for SetView { mut records, known, width } in sets {
        records.sort_by(|(_, a), (_, b)| {
            (&a.facts.id, a.facts.date_ns, &a.facts.data_dir).cmp(&(
                &b.facts.id,
                b.facts.date_ns,
                &b.facts.data_dir,
            ))
        });
        for copies in records.chunk_by(|(_, a), (_, b)| a.facts == b.facts) {
            let votes = |it: &&(PathBuf, VersionRecord)| {
                copies.iter().filter(|(_, other)| other.metadata == it.1.metadata).count()
            };
            let Some((_, VersionRecord { facts, metadata, .. })) = copies.iter().max_by_key(votes)
            else {
                continue;
            };
            let dissent = copies.iter().filter(|(_, it)| it.metadata != *metadata).count();
            let is_disputed = dissent > 0 && dissent + (width - known) >= copies.len() - dissent;
            let needed = if facts.is_marker { width.div_ceil(2) } else { facts.data_shards };
            let quorum = if copies.len() >= needed {
                VersionQuorum::Reached
            } else if copies.len() + (width - known) >= needed {
                VersionQuorum::LacksDrives
            } else {
                VersionQuorum::Leftover
            };
            let unreadable = match quorum {
                VersionQuorum::Reached => facts.unreadable,
                VersionQuorum::LacksDrives => Some("too few of its drives are here and intact"),
                VersionQuorum::Leftover => {
                    Some("too few drives have it: it was deleted, its write failed, or it is lost")
                }
            };
            all.push(FoundVersion {
                facts: VersionFacts { unreadable, ..facts.clone() },
                quorum,
                is_disputed,
                metadata: metadata.clone(),
                copies: copies.to_vec(),
            });
        }
    }
    let rank =
        |it: &FoundVersion| (it.quorum == VersionQuorum::Leftover, Reverse(it.facts.date_ns));
    all.sort_by_cached_key(|it| (it.facts.id.clone(), rank(it), it.facts.unreadable.is_some()));
    all.dedup_by(|later, kept| later.facts.id == kept.facts.id);
    all.sort_by_key(rank);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each write is a date and its number of drives, in a set of 3 + 3 with `unknown` drives missing.
    fn decided(writes: &[(u64, usize)], unknown: usize) -> Vec<(u64, bool)> {
        let record = |date_ns| {
            let facts = VersionFacts {
                id: "null".to_owned(),
                date_ns,
                data_shards: 3,
                ..VersionFacts::default()
            };
            (PathBuf::new(), VersionRecord { facts, ..VersionRecord::default() })
        };
        let records =
            writes.iter().flat_map(|&(date, drives)| vec![record(date); drives]).collect();
        let found = decide(vec![SetView { records, known: 6 - unknown, width: 6 }]);
        found.iter().map(|it| (it.facts.date_ns, it.facts.unreadable.is_none())).collect()
    }

    #[test]
    fn a_vote_that_missing_drives_could_turn_decides_nothing() {
        let found = |is_marker, holds: &[&str], known| {
            let facts = VersionFacts { is_marker, data_shards: 2, ..VersionFacts::default() };
            let records = holds.iter().map(|hold| {
                let metadata = BTreeMap::from([("hold".to_owned(), hold.as_bytes().to_vec())]);
                (
                    PathBuf::new(),
                    VersionRecord { facts: facts.clone(), metadata, ..VersionRecord::default() },
                )
            });
            decide(vec![SetView { records: records.collect(), known, width: 4 }]).remove(0)
        };
        assert!(found(false, &["ON", "OFF"], 2).is_disputed);
        assert!(!found(false, &["ON", "ON"], 2).is_disputed);
        assert!(!found(false, &["ON", "ON", "ON", "OFF"], 4).is_disputed);
        assert_eq!(found(true, &[""], 2).quorum, VersionQuorum::LacksDrives);
        assert_eq!(found(true, &["", ""], 2).quorum, VersionQuorum::Reached);
    }

    #[test]
    fn a_stale_or_failed_write_never_stands_for_the_object() {
        assert_eq!(decided(&[(1, 2), (2, 4)], 0), [(2, true)], "two drives missed the overwrite");
        assert_eq!(decided(&[(1, 4), (2, 2)], 0), [(1, true)], "the overwrite failed");
        assert_eq!(
            decided(&[(1, 3), (2, 1)], 2),
            [(2, false)],
            "the missing drives may have the overwrite"
        );
        assert_eq!(decided(&[(1, 2)], 0), [(1, false)], "two drives missed the delete");
    }
}
