//! What operations take of a table's capacity.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/read-write-operations.html>

use std::collections::BTreeMap;

use crate::definition::{Definition, Index};
use crate::value::{Item, item_size};

/// Bytes that one unit writes, and reads.
const WRITE_BYTES: usize = 1024;
const READ_BYTES: usize = 4096;

/// Capacity, in halves of a unit: a read that need not be of the newest takes half of one.
pub type Halves = u64;

/// What an operation took.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Capacity {
    /// Of the table itself.
    pub table: Halves,
    /// Of its local indexes, by their names.
    pub local: BTreeMap<String, Halves>,
    /// Of its global indexes.
    pub global: BTreeMap<String, Halves>,
}

impl Capacity {
    /// Of putting `new` in the place of `old`.
    pub fn of_write(definition: &Definition, old: Option<&Item>, new: Option<&Item>) -> Self {
        let of = |indexes: &[Index]| {
            let entry = |index: &Index, item: Option<&Item>| index.entry(item?, &definition.keys);
            let taken = indexes.iter().map(|index| {
                (index.name.clone(), of_entry(index, entry(index, old), entry(index, new)))
            });
            taken.filter(|(_, taken)| *taken > 0).collect()
        };
        let size = |item: Option<&Item>| item.map_or(0, item_size);
        Self {
            table: written(size(old).max(size(new))),
            local: of(&definition.local),
            global: of(&definition.global),
        }
    }

    /// Of a consistent read of one item.
    pub fn of_get(item: Option<&Item>) -> Self {
        Self { table: read(item.map_or(0, item_size), true), ..Self::default() }
    }

    /// Of looking through so many bytes, of the table or of one of its indexes.
    pub fn of_read(
        definition: &Definition,
        index: Option<&str>,
        bytes: usize,
        is_consistent: bool,
    ) -> Self {
        let taken = read(bytes, is_consistent);
        let Some(index) = index else { return Self { table: taken, ..Self::default() } };
        let taken = BTreeMap::from([(index.to_owned(), taken)]);
        if definition.local.iter().any(|local| local.name == index) {
            Self { local: taken, ..Self::default() }
        } else {
            Self { global: taken, ..Self::default() }
        }
    }

    /// What the same takes as a part of a transaction: twice as much.
    pub fn in_transaction(mut self) -> Self {
        self += self.clone();
        self
    }

    /// All of it.
    pub fn total(&self) -> Halves {
        self.table + self.local.values().sum::<Halves>() + self.global.values().sum::<Halves>()
    }
}

impl std::ops::AddAssign for Capacity {
    fn add_assign(&mut self, other: Self) {
        self.table += other.table;
        for (sum, added) in [(&mut self.local, other.local), (&mut self.global, other.global)] {
            for (index, taken) in added {
                *sum.entry(index).or_default() += taken;
            }
        }
    }
}

/// What reading so many bytes at once takes: at least one unit, or half of one.
pub fn read(bytes: usize, is_consistent: bool) -> Halves {
    let units = bytes.div_ceil(READ_BYTES).max(1) as Halves;
    if is_consistent { 2 * units } else { units }
}

fn written(bytes: usize) -> Halves {
    2 * bytes.div_ceil(WRITE_BYTES).max(1) as Halves
}

/// An entry whose keys change is removed, and put elsewhere.
fn of_entry(index: &Index, old: Option<Item>, new: Option<Item>) -> Halves {
    let size = |entry: &Item| item_size(entry);
    match (&old, &new) {
        (None, None) => 0,
        (Some(entry), None) | (None, Some(entry)) => written(size(entry)),
        (Some(old), Some(new)) if old == new => 0,
        (Some(old), Some(new)) => {
            let stays = index.keys.all().all(|key| old.get(&key.name) == new.get(&key.name));
            if stays {
                written(size(old).max(size(new)))
            } else {
                written(size(old)) + written(size(new))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::KeyKind;
    use crate::spec::{IndexSpec, KeyRole, ProjectionType, TableSpec};
    use crate::value::Value;

    fn definition() -> Definition {
        let keys = |names: &[&str]| {
            let roles = [KeyRole::Partition, KeyRole::Sort];
            names.iter().map(|name| (*name).to_owned()).zip(roles).collect()
        };
        let index = |name: &str, of: &[&str], projection| IndexSpec {
            name: name.to_owned(),
            keys: keys(of),
            projection: Some(projection),
            attributes: None,
        };
        let asked = TableSpec {
            attributes: ["a", "b", "c"].map(|name| (name.to_owned(), KeyKind::String)).into(),
            keys: keys(&["a", "b"]),
            local: Some(vec![index("l", &["a", "c"], ProjectionType::KeysOnly)]),
            global: Some(vec![index("g", &["c"], ProjectionType::All)]),
        };
        Definition::new(&asked).expect("it is fine")
    }

    fn item(c: Option<&str>, more: usize) -> Item {
        let text = |text: &str| Value::String(text.to_owned());
        let mut item = Item::from_iter([("a".to_owned(), text("1")), ("b".to_owned(), text("2"))]);
        item.extend(c.map(|c| ("c".to_owned(), text(c))));
        item.insert("x".to_owned(), text(&"x".repeat(more)));
        item
    }

    #[test]
    fn writes_take_what_is_larger_and_what_changes_in_indexes() {
        let definition = definition();
        let taken = |old: Option<&Item>, new: Option<&Item>| {
            let taken = Capacity::of_write(&definition, old, new);
            let of = |indexes: &BTreeMap<String, Halves>| indexes.values().sum::<Halves>() / 2;
            (taken.table / 2, of(&taken.local), of(&taken.global))
        };
        let (plain, small, large) = (item(None, 9), item(Some("3"), 9), item(Some("3"), 1500));
        let moved = item(Some("4"), 1500);
        assert_eq!(taken(None, None), (1, 0, 0));
        assert_eq!(taken(None, Some(&plain)), (1, 0, 0));
        assert_eq!(taken(None, Some(&small)), (1, 1, 1));
        assert_eq!(taken(Some(&small), Some(&small)), (1, 0, 0));
        assert_eq!(taken(Some(&small), Some(&large)), (2, 0, 2));
        assert_eq!(taken(Some(&large), Some(&moved)), (2, 2, 4));
        assert_eq!(taken(Some(&large), None), (2, 1, 2));
    }

    #[test]
    fn reads_take_half_when_they_may_be_old() {
        let definition = definition();
        let read = |index, bytes, is_consistent| {
            Capacity::of_read(&definition, index, bytes, is_consistent)
        };
        assert_eq!(read(None, 0, false).table, 1);
        assert_eq!(read(None, 4097, true).table, 4);
        let mut sum = read(Some("l"), 4096, false);
        sum += read(Some("g"), 9000, false);
        sum += read(Some("l"), 1, true);
        assert_eq!(sum.local, BTreeMap::from([("l".to_owned(), 3)]));
        assert_eq!(sum.global, BTreeMap::from([("g".to_owned(), 3)]));
        assert_eq!((sum.table, sum.total()), (0, 6));
    }
}
