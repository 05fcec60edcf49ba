//! Hashes of a machine's state by ranges of keys. They depend on what is stored and on nothing of how; two replicas at
//! the same entry that differ have diverged.

use std::ops::ControlFlow;

use kv::engine::closed;
use kv::{DATA_SPACE, KvError};
use twox_hash::XxHash3_64;

use super::record::{Applied, OWN};
use super::store::MachineView;

/// The hashes of one state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in super::super) struct Hashes {
    /// The entry that they are of.
    pub(in super::super) applied: Applied,
    /// All ranges that hold something, in order.
    pub(in super::super) ranges: Vec<RangeHash>,
}

/// The hash of one range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in super::super) struct RangeHash {
    /// What all its keys begin with: the machine's own records, a key space, or a 256th of the tokens.
    pub(in super::super) prefix: Vec<u8>,
    /// Records in it.
    pub(in super::super) count: u64,
    /// Of each record, in order: xxh3-64, seeded with that of the record before (0 at first), of the length of the key
    /// (4 bytes, big-endian), the key, the length of what is stored (4) and that.
    pub(in super::super) hash: u64,
}

/// A hash of records, in order.
#[derive(Default)]
pub(super) struct Hasher {
    count: u64,
    hash: u64,
    record: Vec<u8>,
}

impl Hasher {
    pub(super) fn add(&mut self, key: &[u8], stored: &[u8]) {
        self.record.clear();
        for bytes in [key, stored] {
            // Both are bounded far below by `types::limits`.
            let len = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
            self.record.extend_from_slice(&len.to_be_bytes());
            self.record.extend_from_slice(bytes);
        }
        self.count += 1;
        self.hash = XxHash3_64::oneshot_with_seed(self.hash, &self.record);
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    pub(super) fn hash(&self) -> u64 {
        self.hash
    }
}

/// Records between two looks whether to go on.
const BETWEEN_LOOKS: u64 = 256;

/// Hashes all that a view shows, as long as nobody says that it is over.
pub(super) fn of(
    view: &dyn MachineView,
    applied: Applied,
    is_over: &dyn Fn() -> bool,
) -> Result<Hashes, KvError> {
    let mut ranges = Vec::new();
    let mut open: Option<(Vec<u8>, Hasher)> = None;
    let (mut shown, mut was_ended) = (0u64, false);
    view.walk(&[], &mut |key, stored| {
        was_ended = shown.is_multiple_of(BETWEEN_LOOKS) && is_over();
        if was_ended {
            return ControlFlow::Break(());
        }
        shown += 1;
        let prefix = prefix(key);
        match &mut open {
            Some((current, hasher)) if *current == prefix => hasher.add(key, stored),
            _ => {
                let mut hasher = Hasher::default();
                hasher.add(key, stored);
                ranges.extend(open.replace((prefix.to_vec(), hasher)).map(range));
            }
        }
        ControlFlow::Continue(())
    })?;
    if was_ended {
        return Err(closed());
    }
    ranges.extend(open.take().map(range));
    Ok(Hashes { applied, ranges })
}

fn range((prefix, hasher): (Vec<u8>, Hasher)) -> RangeHash {
    RangeHash { prefix, count: hasher.count(), hash: hasher.hash() }
}

fn prefix(key: &[u8]) -> &[u8] {
    match key.first() {
        Some(&DATA_SPACE) => key.get(..2).unwrap_or(key),
        // One for sessions, one for outcomes, one for each of the others.
        Some(&OWN) => key.get(..2).unwrap_or(key),
        _ => key.get(..1).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replicas of different builds are compared by these.
    #[test]
    fn golden_hashes() {
        let mut hasher = Hasher::default();
        assert_eq!((hasher.count(), hasher.hash()), (0, 0));
        hasher.add(b"k", b"v");
        assert_eq!((hasher.count(), hasher.hash()), (1, 0x18bb_f665_8b32_0297));
        hasher.add(b"kk", b"");
        assert_eq!((hasher.count(), hasher.hash()), (2, 0x3f23_e12f_be3a_768c));
    }
}
