//! Slices: the parts of the key space that a sliced store commits independently.
//!
//! Each slice has a *head*, the revision of its last commit. A commit locks the heads of the slices that it reads or writes,
//! and takes a revision above all of them. So revisions rise within a slice, and heads drift apart.
//!
//! Control records have one slice, and data has [`Slices::DATA`]. A key's slice is that of its token, unless its kind is in
//! [`SPREAD`]. It depends on the key alone, so records move between engines unchanged. This mapping is a stored format.

use types::{Revision, Token};

use crate::engine::Demand;
use crate::{Batch, CONTROL_SPACE, DATA_SPACE, Guard, Key, KeyRange, Write, control};

/// Kinds of data whose slice is four bits of the key: the kind, the index of that byte behind the owner's id, and the shift.
/// They are the records of tables.
const SPREAD: [(u8, usize, u8); 6] =
    [(0x60, 0, 4), (0x61, 2, 4), (0x62, 1, 4), (0x63, 4, 4), (0x64, 1, 0), (0x65, 8, 4)];
const KIND_AT: usize = 1 + Token::LEN;
const BEHIND_OWNER: usize = KIND_AT + 1 + 8;
/// Revisions of a sliced store advance by up to this, so that each slice has its own.
const STRIDE: u64 = 32;

/// A set of slices.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Slices(u32);

/// A server of a sliced store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardStatus {
    /// Its name.
    pub name: String,
    /// The slices of which it holds a part. The last of all is that of the control records.
    pub slices: Vec<usize>,
    /// The records that it holds, the engine's own included.
    pub records: u64,
    /// Their size on its disk.
    pub disk_bytes: u64,
    /// Why it does not answer.
    pub trouble: Option<String>,
}

impl Slices {
    /// The number of slices of data. They are numbered from 0.
    pub const DATA: usize = 16;
    /// The number of all slices.
    pub const COUNT: usize = Self::DATA + 1;
    /// The slice of the control records.
    pub const CONTROL: Self = Self::one(Self::DATA);
    /// The slices of data.
    pub const ALL_DATA: Self = Self(Self::CONTROL.0 - 1);
    /// All slices.
    pub const ALL: Self = Self::ALL_DATA.and(Self::CONTROL);

    /// Only this slice.
    pub const fn one(slice: usize) -> Self {
        Self(1 << slice)
    }

    /// The union.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The difference.
    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Whether both have a slice in common.
    pub const fn meets(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// The numbers of its slices, ascending.
    pub fn iter(self) -> impl Iterator<Item = usize> + Clone {
        (0..Self::COUNT).filter(move |slice| self.meets(Self::one(*slice)))
    }

    /// Its first slice; that of the control records if it is empty.
    pub fn lowest(self) -> usize {
        (self.0.trailing_zeros() as usize).min(Self::DATA)
    }

    /// The slice that holds `key`.
    pub fn slice_of(key: &Key) -> usize {
        Self::of_prefix(key.as_bytes()).lowest()
    }

    /// The slices that may hold keys of `range`.
    pub fn of_range(range: &KeyRange) -> Self {
        let (start, end) = (range.start().as_bytes(), range.end().as_bytes());
        let mut shared = start.iter().zip(end).take_while(|(one, other)| one == other).count();
        let is_next = |byte: &u8| end.get(shared..) == Some(&[byte.wrapping_add(1)]);
        if start.get(shared).is_some_and(is_next) {
            shared += 1 + start[shared + 1..].iter().take_while(|byte| **byte == 0xff).count();
        }
        Self::of_prefix(&start[..shared])
    }

    fn of_prefix(prefix: &[u8]) -> Self {
        let (token, kind) = match prefix {
            [CONTROL_SPACE, ..] => return Self::CONTROL,
            [DATA_SPACE, token, _, _, _, kind, ..] => (token, kind),
            [DATA_SPACE, ..] => return Self::ALL_DATA,
            _ => return Self::ALL,
        };
        let bits = match SPREAD.iter().find(|(spread, ..)| spread == kind) {
            Some((_, at, shift)) => prefix.get(BEHIND_OWNER + at).map(|byte| (byte >> shift) & 15),
            None => Some(token >> 4),
        };
        bits.map_or(Self::ALL_DATA, |slice| Self::one(slice.into()))
    }

    /// The heads that a demand locks. A change of a [shared](control::is_shared) record or of the set of sessions locks all, so
    /// any one head protects what a batch has read of them.
    pub fn of_demand(demand: &Demand) -> Self {
        match demand {
            Demand::Commit { batch, .. } => Self::of_batch(batch),
            Demand::ReportOldestRead { .. } => Self::CONTROL,
            Demand::OpenSession { .. } | Demand::EndSession { .. } => Self::ALL,
        }
    }

    /// See [`Self::of_demand`].
    pub fn of_batch(batch: &Batch) -> Self {
        if batch.jump().is_some() || batch.forgotten_sessions().next().is_some() {
            return Self::ALL;
        }
        let own = |key| Self::one(Self::slice_of(key));
        let read = batch.guards.iter().map(|guard| match guard {
            Guard::EmptyRange(range) => Self::of_range(range),
            Guard::Absent(key) if crate::batch::is_mark(key) => Self(0),
            Guard::Absent(key)
            | Guard::Exists(key)
            | Guard::Revision(key, _)
            | Guard::AtMost(key, _) => {
                if control::is_shared(key) {
                    Self(0)
                } else {
                    own(key)
                }
            }
        });
        let unknown_keys =
            |slices: Self| if slices.meets(Self::CONTROL) { Self::ALL } else { slices };
        let written = batch.writes.iter().map(|write| match write {
            Write::Put(key, _) | Write::Delete(key) | Write::Add(key, _) => {
                if control::is_shared(key) { Self::ALL } else { own(key) }
            }
            Write::PutStamped(prefix, ..) => unknown_keys(Self::of_prefix(prefix.as_bytes())),
            Write::DeleteRange(range) => unknown_keys(Self::of_range(range)),
        });
        let all = read.chain(written).fold(Self(0), Self::and);
        all.and(Self::one(all.lowest()))
    }

    /// The first revision after `revision` that only a holder of these heads can take.
    pub fn revision_after(self, revision: Revision) -> Revision {
        let own = revision.0 - revision.0 % STRIDE + self.lowest() as u64;
        Revision(if own > revision.0 { own } else { own + STRIDE })
    }
}

impl FromIterator<usize> for Slices {
    fn from_iter<I: IntoIterator<Item = usize>>(slices: I) -> Self {
        slices.into_iter().map(Self::one).fold(Self(0), Self::and)
    }
}

#[cfg(test)]
mod tests {
    use runtime::{Entropy as _, SimEntropy};

    use super::*;

    fn data(kind: u8, rest: &[u8]) -> Key {
        Key::data(Token(0x9000_0000), &[&[kind], &[7; 8], rest]).expect("a key")
    }

    #[test]
    fn the_slices_of_keys_are_golden() {
        let rest = [0x1a, 0x2b, 0x3c, 0, 0x5e, 0, 0, 0, 0xf0];
        let slices = [0x10, 0x60, 0x61, 0x62, 0x63, 0x64, 0x65]
            .map(|kind| Slices::slice_of(&data(kind, &rest)));
        assert_eq!(slices, [9, 1, 3, 2, 5, 0xb, 15]);
        assert_eq!(Slices::slice_of(&data(0x62, &[1])), 0);
        assert_eq!(Slices::slice_of(&Key::control("/layout").expect("a key")), 16);
    }

    #[test]
    fn a_range_names_the_slice_of_each_of_its_keys_and_a_narrow_one_no_other() {
        let noise = SimEntropy::new(3);
        let pick = |of: &[u8]| of[noise.nonzero_u64() as usize % of.len()];
        let key = || {
            let rest: Vec<u8> =
                (0..pick(&[0, 1, 2, 3, 4])).map(|_| pick(&[0, 0x0f, 0x10, 0xfe, 0xff])).collect();
            data(pick(&[0x5f, 0x60, 0x60, 0x61, 0x64]), &rest)
        };
        for _ in 0..50_000 {
            let (start, inside) = (key(), key());
            let ends = [key(), key().prefix_end(), start.prefix_end(), start.successor()];
            for range in ends.into_iter().filter_map(|end| KeyRange::new(start.clone(), end)) {
                let slice = Slices::one(Slices::slice_of(&inside));
                assert!(
                    !range.contains(&inside) || Slices::of_range(&range).meets(slice),
                    "{range:?} {inside:?}"
                );
            }
        }
        assert_eq!(Slices::of_range(&KeyRange::prefix(&data(0x60, &[0xff]))), Slices::one(15));
        assert_eq!(Slices::of_range(&KeyRange::prefix(&data(0x10, &[]))), Slices::one(9));
    }

    #[test]
    fn a_guard_on_a_shared_record_locks_nothing_and_its_change_everything() {
        let [table, beat] = ["/tenants/1/tables/t", "/leases/upkeep/beat"]
            .map(|path| Key::control(path).expect("a key"));
        let of = |guarded: &Key, written: &Key| {
            Slices::of_batch(
                Batch::default()
                    .frees_room()
                    .unchanged(guarded.clone(), None)
                    .put(written.clone(), ""),
            )
        };
        let item = data(0x60, &[0x40]);
        assert_eq!(of(&table, &item), Slices::one(4));
        assert_eq!(of(&beat, &item), Slices::one(4).and(Slices::CONTROL));
        assert_eq!(of(&beat, &beat), Slices::CONTROL);
        assert_eq!(of(&table, &table), Slices::ALL);
    }
}
