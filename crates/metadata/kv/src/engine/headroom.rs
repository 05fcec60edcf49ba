//! Headroom on the file system under an engine, against a reserve that merges and deletes need: long before the file
//! system is full, batches that do not make the store smaller are refused, so that deletes always find room.
//!
//! Some batches grow the store a little and still must pass, because they lead out of a full store or revoke access.
//! Tenants can send those without limit, so they get only the first half of the reserve. The second half is for batches
//! whose growth is bounded: those of operators, and those that carry the mark of [`Batch::frees_room`].

use std::collections::BTreeSet;

use crate::control::{self, ControlKind};
use crate::{Batch, Guard, Key, KvError, KvStatus, MemberStatus, Write, lease};

/// Bytes that a batch may put for each key that it removes, and still make the store smaller.
const PUT_BYTES_PER_DELETE: usize = 1024;
/// Below this share of the reserve no batch is taken, as a divisor.
const LAST_SHARE: u64 = 4;
/// Below this share of the reserve tenants add no record, as a divisor.
const SCARCE_SHARE: u64 = 2;
/// The records that an operator adds on the way out of a full store. No tenant can add one.
const OPERATOR_KINDS: [ControlKind; 14] = [
    control::CLUSTER,
    control::COLLECTION,
    control::HELD_BYTES,
    control::HOLD,
    control::JOIN_TOKEN,
    control::KEYRING_COPY,
    control::LAST_BACKUP,
    control::LAYOUT,
    control::NODE,
    control::REBALANCE,
    control::SHARES,
    control::SITE,
    control::SITE_TENANTS,
    control::SWEEP,
];
/// Operators are warned before the reserve is reached: when this share of the file system's size is left above it, as a
/// divisor, but not more than the reserve once more.
const WARNING_SHARE: u64 = 50;

// These two texts are part of the protocol: a replica's headroom reaches other processes only as its trouble.
const NO_ROOM: &str = "its file system is full, and nothing is written any more: make room";
const LOW_ROOM: &str = "its file system is nearly full, and it takes no new objects or items: make room, or delete something";

/// How much room is left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Headroom {
    /// No batch is taken; sessions still end.
    None,
    /// A batch must shrink the store, carry the mark of [`Batch::frees_room`], or only replace control records and add
    /// those of operators.
    Scarce,
    /// A batch may also add any control record, or carry the mark of [`Batch::use_reserve`].
    Low,
    /// Enough.
    Enough,
}

/// Error of a batch that is refused for want of room.
fn full() -> KvError {
    KvError::Full("the file system has less room left than is kept in reserve".to_owned())
}

impl Headroom {
    /// With this much left, where `reserve` is kept.
    pub fn of(available: u64, reserve: u64) -> Self {
        if available < reserve / LAST_SHARE {
            Self::None
        } else if available < reserve / SCARCE_SHARE {
            Self::Scarce
        } else if available < reserve {
            Self::Low
        } else {
            Self::Enough
        }
    }

    /// Whether the batch is taken.
    ///
    /// # Errors
    /// [`KvError::Full`] when it is not.
    pub fn check(self, batch: &Batch) -> Result<(), KvError> {
        let fits = match self {
            Self::Enough => true,
            Self::Low => {
                shrinks(batch) || batch.uses_reserve() || writes_control(batch, |_, _| true)
            }
            Self::Scarce => {
                let is_bounded =
                    |key: &Key, kind| OPERATOR_KINDS.contains(&kind) || replaces(batch, key);
                shrinks(batch)
                    || batch.is_freeing_room()
                    || lease::is_renewal(batch)
                    || writes_control(batch, is_bounded)
            }
            Self::None => false,
        };
        if fits { Ok(()) } else { Err(full()) }
    }
}

/// Whether a batch puts nothing but control records that `is_allowed` accepts.
fn writes_control(batch: &Batch, is_allowed: impl Fn(&Key, ControlKind) -> bool) -> bool {
    let fits = |write: &Write| match write {
        // The history of usage grows by itself, and would use up the reserve.
        Write::Put(key, _) => control::kind_of(key)
            .is_some_and(|kind| kind != control::USAGE_HISTORY && is_allowed(key, kind)),
        Write::Delete(_) | Write::DeleteRange(_) => true,
        Write::PutStamped(..) | Write::Add(..) => false,
    };
    !batch.writes.is_empty() && batch.writes.iter().all(fits)
}

fn replaces(batch: &Batch, key: &Key) -> bool {
    batch.guards.iter().any(|guard| matches!(guard, Guard::Revision(read, _) if read == key))
}

/// Whether a batch makes the store smaller: it removes at least as many keys as it puts new ones, and what it puts is
/// small. What a deletion files under a stamped key (garbage, the change that a stream reports) does not count; it goes
/// with what was deleted. An overwrite of an object removes one reference and puts three records: it does not shrink.
fn shrinks(batch: &Batch) -> bool {
    let existing = |guard: &'_ Guard| match guard {
        Guard::Exists(key) => Some(key.clone()),
        _ => None,
    };
    let existing: BTreeSet<Key> = batch.guards.iter().filter_map(existing).collect();
    let (mut removed, mut put, mut bytes) = (0, 0, 0);
    for write in &batch.writes {
        match write {
            Write::Delete(_) | Write::DeleteRange(_) => removed += 1,
            Write::Put(key, value) if !existing.contains(key) => {
                put += 1;
                bytes += value.len();
            }
            Write::Put(..) | Write::PutStamped(..) | Write::Add(..) => {}
        }
    }
    removed > 0 && put <= removed && bytes <= removed * PUT_BYTES_PER_DELETE
}

/// `available` bytes on a file system where `needed` are to stay free, as bytes of one where the usual `reserve` is: both
/// have the same [`Headroom`]. So rooms of file systems with unlike needs can be compared, also by processes that know
/// the usual reserve alone. The last part of the reserve, below which nothing is taken, does not grow with the need.
pub fn as_usual(available: u64, needed: u64, reserve: u64) -> u64 {
    let last = reserve / LAST_SHARE;
    if needed <= reserve || available <= last {
        return available;
    }
    if available >= needed {
        return available - (needed - reserve);
    }
    let share = u128::from(available - last) * u128::from(reserve - last);
    last + u64::try_from(share / u128::from(needed - last)).unwrap_or(u64::MAX)
}

/// A sentence for operators while a file system of so many bytes is full or nearly so, given what [`as_usual`] says of what
/// it has left.
pub fn warning(room: u64, total: u64, reserve: u64) -> Option<String> {
    let what = match Headroom::of(room, reserve) {
        Headroom::None => NO_ROOM,
        Headroom::Scarce | Headroom::Low => LOW_ROOM,
        Headroom::Enough if room - reserve < (total / WARNING_SHARE).min(reserve) => {
            "its file system is nearly full: soon it will take no new objects or items"
        }
        Headroom::Enough => return None,
    };
    Some(what.to_owned())
}

impl MemberStatus {
    /// Whether its disk has too little room for new objects and items.
    pub fn is_out_of_room(&self) -> bool {
        matches!(self.trouble.as_deref(), Some(NO_ROOM | LOW_ROOM))
    }
}

impl KvStatus {
    /// Whether a replica reports a [`warning`].
    pub fn is_short_of_room(&self) -> bool {
        let troubles = self.members.iter().map(|member| &member.trouble).chain([&self.trouble]);
        let mut texts = troubles.flatten();
        texts.any(|text| {
            text.contains("file system is full") || text.contains("file system is nearly full")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KeyRange;

    const MIB: u64 = 1 << 20;

    fn key(text: &str) -> Key {
        Key::control(text).expect("a path")
    }

    #[test]
    fn deletes_are_taken_and_overwrites_are_not() {
        let stamped = || Write::PutStamped(key("/garbage"), "x".into(), vec![0; 400_000].into());
        let put = |name: &str, bytes: usize| Write::Put(key(name), vec![0; bytes].into());
        let delete = |name: &str| Write::Delete(key(name));
        let of =
            |guards: Vec<Guard>, writes: Vec<Write>| Batch { guards, writes, is_ordered: false };
        let taken = [
            ("an object goes", of(vec![], vec![delete("/o"), delete("/r"), stamped()])),
            ("an item goes, a stream tells", of(vec![], vec![delete("/i"), stamped()])),
            ("a range goes", of(vec![], vec![Write::DeleteRange(KeyRange::prefix(&key("/t")))])),
            ("a blob is repaired", of(vec![], vec![put("/b", 900), delete("/task")])),
            (
                "garbage that shrinks, with some that goes",
                of(
                    vec![Guard::Exists(key("/g1")), Guard::Exists(key("/g2"))],
                    vec![put("/g1", 100), put("/g2", 100), delete("/g3")],
                ),
            ),
        ];
        for (what, batch) in taken {
            assert!(Headroom::Low.check(&batch).is_ok(), "{what}");
            assert!(Headroom::Scarce.check(&batch).is_ok(), "{what}");
            assert!(Headroom::None.check(&batch).is_err(), "{what}");
        }
        let refused = [
            ("nothing", of(vec![], vec![])),
            ("a new record", of(vec![], vec![put("/a", 1)])),
            ("counted usage", of(vec![], vec![put("/usage-history/hour/1/0", 1)])),
            (
                "an object is overwritten",
                of(
                    vec![],
                    vec![put("/o", 300), put("/r2", 50), put("/b", 300), delete("/r1"), stamped()],
                ),
            ),
            ("an item leaves an index", of(vec![], vec![put("/i", 300_000), delete("/x")])),
        ];
        for (what, batch) in refused {
            assert!(matches!(Headroom::Low.check(&batch), Err(KvError::Full(_))), "{what}");
            assert!(Headroom::Enough.check(&batch).is_ok(), "{what}");
        }
    }

    #[test]
    fn tenants_cannot_use_up_the_room_that_operators_need() {
        let put = |path: &str, read: Option<u64>| {
            let mut batch = Batch::default();
            batch.unchanged(key(path), read.map(types::Revision)).put(key(path), "{}");
            batch
        };
        for (batch, least) in [
            (put("/holds/1", None), Headroom::Scarce),
            (put("/layout", Some(1)), Headroom::Scarce),
            (put("/leases/upkeep/beat", None), Headroom::Scarce),
            (put("/access-keys/OLD", Some(1)), Headroom::Scarce),
            (put("/tombstone", None).frees_room().clone(), Headroom::Scarce),
            (put("/access-keys/NEW", None), Headroom::Low),
            (put("/marker", None).use_reserve().clone(), Headroom::Low),
            (put("/object", Some(1)).put(key("/layout"), "{}").clone(), Headroom::Enough),
        ] {
            for room in [Headroom::None, Headroom::Scarce, Headroom::Low, Headroom::Enough] {
                assert_eq!(room.check(&batch).is_ok(), room >= least, "{room:?}: {batch:?}");
            }
        }
    }

    #[test]
    fn rooms_with_unlike_needs_compare() {
        let reserve = 256 * MIB;
        for needed in [0, 100 * MIB, reserve, 1000 * MIB, 5000 * MIB] {
            let (mut before, real) = (0, needed.max(reserve));
            for available in (0..6000).map(|mib| mib * MIB) {
                let room = as_usual(available, needed, reserve);
                assert!(room >= before, "it falls at {available} of {needed}");
                before = room;
                let expected = match available {
                    _ if available < reserve / 4 => Headroom::None,
                    _ if room < reserve / 2 => Headroom::Scarce,
                    _ if available < real => Headroom::Low,
                    _ => Headroom::Enough,
                };
                assert_eq!(Headroom::of(room, reserve), expected, "{available} of {needed}");
            }
        }
        assert_eq!(Headroom::of(as_usual(0, 1000, 0), 0), Headroom::Enough, "no reserve");
    }

    #[test]
    fn a_warning_comes_before_the_first_refusal() {
        let warned = |room: u64, total: u64| warning(room * MIB, total * MIB, 256 * MIB).is_some();
        for (room, total, is_warned) in [
            (513, 1 << 20, false),
            (511, 1 << 20, true),
            (280, 1000, false),
            (270, 1000, true),
            (270, 0, false),
            (200, 1000, true),
            (10, 1000, true),
        ] {
            assert_eq!(warned(room, total), is_warned, "{room} of {total}");
        }
        assert_eq!(warning(0, 1000, 0), None, "no reserve");
        for (room, is_short) in [(0, true), (200, true), (260, true), (900, false)] {
            let trouble = warning(room, 1000, 256);
            assert_eq!(KvStatus { trouble, ..KvStatus::default() }.is_short_of_room(), is_short);
        }
    }
}
