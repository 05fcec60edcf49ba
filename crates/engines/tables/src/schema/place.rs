//! Where things are among the records of a table.

use kv::{Key, KeyRange, Slices};
use types::{Revision, TableId, Token, limits};

use super::Kind;
use super::change::Position;
use super::order::{OrderNumber, ScanOrder};
use crate::definition::{GLOBAL_KEYS_MAX, Index, Keys, SORT_MAX_BYTES};
use crate::expression::{Comparison, KeyCondition, SortCondition};
use crate::sortable::{encode_beginning, encode_value};
use crate::value::{Item, Value};

/// What stands for a partition key, or for an item.
const SHADOW_BYTES: usize = 16;
/// The number that stands, among those of indexes, for the times at which items go.
pub(crate) const EXPIRY: u16 = u16::MAX;
/// What is in front of a kind's own parts.
const HEAD_BYTES: usize = 1 + Token::LEN + 1 + TableId::LEN;

// The longest key: an entry whose sort keys are all zero bytes. Numbers take less than such texts of their size.
const _: () = assert!(
    HEAD_BYTES + 2 + SHADOW_BYTES + 2 * (SORT_MAX_BYTES + GLOBAL_KEYS_MAX) + SHADOW_BYTES
        <= limits::KV_KEY_MAX_BYTES
);

/// Which counter of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counter {
    /// Its items.
    Items = 0,
    /// What they count together, in bytes.
    Bytes = 1,
}

/// Behind the counters of the whole table: what the items of one partition count with their entries in local indexes.
const COLLECTION: u8 = 2;

/// All that is in one table, or in one of its indexes.
pub(crate) struct Places<'a> {
    table: TableId,
    /// `None` for the table itself.
    index: Option<OrderNumber>,
    /// Whether the entries of this local index lie in the slices of their items.
    is_with_items: bool,
    keys: &'a Keys,
    order: &'a ScanOrder,
}

impl<'a> Places<'a> {
    /// The items of a table with these keys.
    pub(crate) fn of_table(table: TableId, keys: &'a Keys, order: &'a ScanOrder) -> Self {
        Self { table, index: None, is_with_items: false, keys, order }
    }

    /// The entries of an index, into whose hashes the number `hashed` goes.
    pub(crate) fn of_index(
        table: TableId,
        index: &'a Index,
        hashed: u16,
        order: &'a ScanOrder,
    ) -> Self {
        let numbers = OrderNumber { own: index.number, hashed };
        Self { table, index: Some(numbers), is_with_items: false, keys: &index.keys, order }
    }

    /// The same for a local index of a spread table.
    pub(crate) fn with_items(self, is_with_items: bool) -> Self {
        Self { is_with_items, ..self }
    }

    /// Where the item is that has these attributes, or the entry of the item at `item`. `None` when it lacks a key, and so is
    /// nowhere.
    pub(crate) fn of(&self, attributes: &Item, item: Option<&Key>) -> Option<Key> {
        let partition = self.keys.partition.iter();
        let mut parts = self.partition(partition.map(|key| attributes.get(&key.name)))?;
        for key in &self.keys.sort {
            encode_value(attributes.get(&key.name)?, &mut parts);
        }
        if let Some(item) = item {
            // The item's key holds the table's id, which is another one at the other site.
            let original = item_at(self.order.table, position_of(item));
            parts.extend(self.order.shadow(original.as_bytes()));
        }
        Some(self.key(&parts))
    }

    /// All of it.
    pub(crate) fn all(&self) -> KeyRange {
        KeyRange::prefix(&self.key(&self.number()))
    }

    /// One of `of` parts of it that are about as large. `None` when it has nothing.
    pub(crate) fn segment(&self, number: u32, of: u32) -> Option<KeyRange> {
        let bound = |number: u32| {
            let share = (u128::from(number) << 64) / u128::from(of.max(1));
            u64::try_from(share)
                .ok()
                .map(|share| self.key(&[&self.number()[..], &share.to_be_bytes()].concat()))
        };
        let all = self.all();
        let start = bound(number)?;
        KeyRange::new(start, bound(number.saturating_add(1)).unwrap_or_else(|| all.end().clone()))
    }

    /// What a condition looks for. `None` when there can be nothing.
    pub(crate) fn matching(&self, condition: &KeyCondition) -> Option<KeyRange> {
        let mut begin = self.partition(condition.partition.iter().map(Some))?;
        condition.equal.iter().for_each(|value| encode_value(value, &mut begin));
        let all = self.having(&begin, condition.equal.len());
        let with = |value: &Value, encode: fn(&Value, &mut Vec<u8>)| {
            let mut parts = begin.clone();
            encode(value, &mut parts);
            parts
        };
        let exact = |value| self.having(&with(value, encode_value), condition.equal.len() + 1);
        match &condition.sort {
            None => Some(all),
            Some(SortCondition::Is(comparison, value)) => {
                let here = exact(value);
                match comparison {
                    Comparison::Equal => Some(here),
                    Comparison::Less => all.ending_before(here.start().clone()),
                    Comparison::AtMost => all.ending_before(here.end().clone()),
                    Comparison::Greater => all.starting_at(here.end().clone()),
                    Comparison::AtLeast => all.starting_at(here.start().clone()),
                    Comparison::Unequal => None,
                }
            }
            Some(SortCondition::Between(low, high)) => {
                KeyRange::new(exact(low).start().clone(), exact(high).end().clone())
            }
            Some(SortCondition::BeginsWith(begin)) => {
                Some(KeyRange::prefix(&self.key(&with(begin, encode_beginning))))
            }
        }
    }

    /// Where all is that has these keys: its partition's, and the first `sort` of its sort keys. A table has one item of each whole key.
    fn having(&self, parts: &[u8], sort: usize) -> KeyRange {
        let key = self.key(parts);
        let is_one = self.index.is_none() && sort == self.keys.sort.len();
        let one = KeyRange::new(key.clone(), key.successor()).filter(|_| is_one);
        one.unwrap_or_else(|| KeyRange::prefix(&key))
    }

    /// What is in front of the partition.
    fn number(&self) -> Vec<u8> {
        self.index.map(|index| index.own.to_be_bytes().to_vec()).unwrap_or_default()
    }

    /// What stands for the partition keys, behind the number of the index. `None` when one is missing.
    fn partition<'v>(&self, values: impl Iterator<Item = Option<&'v Value>>) -> Option<Vec<u8>> {
        let mut parts = self.number();
        // Equal keys of the table and of an index are not to be seen as such.
        let mut bytes =
            self.index.map(|index| index.hashed.to_be_bytes().to_vec()).unwrap_or_default();
        for value in values {
            encode_value(value?, &mut bytes);
        }
        let mut shadow = self.order.shadow(&bytes);
        if self.is_with_items {
            let of_item = self.order.shadow(&bytes[parts.len()..]);
            shadow[0] = of_item[0] & 0xf0 | shadow[0] & 0x0f;
        }
        parts.extend(shadow);
        Some(parts)
    }

    fn key(&self, parts: &[u8]) -> Key {
        let kind = if self.index.is_some() { Kind::Entry } else { Kind::Item };
        build(self.table, kind, parts)
    }
}

/// The key of a counter.
pub(crate) fn counter(table: TableId, which: Counter) -> Key {
    build(table, Kind::Counter, &[which as u8])
}

/// The key of the part of a counter that the writes of one slice change.
pub(crate) fn counter_in(table: TableId, which: Counter, slice: usize) -> Key {
    build(table, Kind::Counter, &[which as u8, (slice << 4) as u8])
}

/// The keys whose sums are a table's items and its bytes: first all of the one, then as many of the other.
pub(crate) fn counters(table: TableId, counts_by_slice: bool) -> Vec<Key> {
    let slices = if counts_by_slice { Slices::DATA } else { 0 };
    let parts = |which| {
        (0..slices).map(move |slice| counter_in(table, which, slice)).chain([counter(table, which)])
    };
    [Counter::Items, Counter::Bytes].into_iter().flat_map(parts).collect()
}

/// The items and the bytes in the records of [`counters`]; `None` where one is damaged.
pub(crate) fn counts(found: &[Option<kv::Versioned>]) -> [Option<i64>; 2] {
    let part = |found: &Option<kv::Versioned>| {
        found.as_ref().map_or(Some(0), |it| kv::decode_counter(&it.value))
    };
    let (items, bytes) = found.split_at(found.len() / 2);
    [items, bytes]
        .map(|parts| parts.iter().try_fold(0_i64, |sum, found| sum.checked_add(part(found)?)))
}

/// The key of the counter of what shares the partition of the item at `item`, in bytes.
pub(crate) fn collection(table: TableId, item: &Key) -> Key {
    let partition = item.as_bytes().get(HEAD_BYTES..HEAD_BYTES + SHADOW_BYTES);
    build(table, Kind::Counter, &[&[COLLECTION], partition.unwrap_or_default()].concat())
}

/// All counters of what shares a partition, in the order of the items.
pub(crate) fn collections(table: TableId) -> KeyRange {
    KeyRange::prefix(&build(table, Kind::Counter, &[COLLECTION]))
}

/// The number of the index that an entry is in, or of the stream that a change is in.
pub(crate) fn number_of(key: &[u8]) -> Option<u16> {
    key.get(HEAD_BYTES..)?.first_chunk().copied().map(u16::from_be_bytes)
}

/// All keys of a kind in a table.
pub(crate) fn all_of(table: TableId, kind: Kind) -> KeyRange {
    KeyRange::prefix(&build(table, kind, &[]))
}

/// A time of expiry as a spread table stores it: behind the item's slice. Times beyond two billion years are cut.
pub(crate) fn time_in(slice: usize, seconds: u64) -> u64 {
    (slice as u64) << 60 | seconds.min((1 << 56) - 1)
}

/// Where it stands that an item goes at this time, in seconds since 1970.
pub(crate) fn expiry(table: TableId, seconds: u64, item: [u8; SHADOW_BYTES]) -> Key {
    let parts = [&EXPIRY.to_be_bytes()[..], &seconds.to_be_bytes(), &item].concat();
    build(table, Kind::Entry, &parts)
}

/// What goes from the first of these times until before the second.
pub(crate) fn expiring(table: TableId, from: u64, until: u64) -> Option<KeyRange> {
    let at = |seconds: u64| {
        build(table, Kind::Entry, &[&EXPIRY.to_be_bytes()[..], &seconds.to_be_bytes()].concat())
    };
    KeyRange::new(at(from), at(until))
}

/// What the keys of a stream's changes begin with.
pub(crate) fn changes(table: TableId, stream: u16) -> Key {
    build(table, Kind::Change, &stream.to_be_bytes())
}

/// A stream's changes from this one on.
pub(crate) fn changes_from(table: TableId, stream: u16, from: Position) -> Option<KeyRange> {
    let at =
        [&stream.to_be_bytes()[..], &from.revision.0.to_be_bytes(), &from.number.to_be_bytes()];
    KeyRange::prefix(&changes(table, stream)).starting_at(build(table, Kind::Change, &at.concat()))
}

/// The record key of a part of a change.
pub(crate) fn change_part(table: TableId, stream: u16, at: Position, part: u8) -> Key {
    let position = [&at.revision.0.to_be_bytes()[..], &at.number.to_be_bytes(), &[part]].concat();
    build(table, Kind::Change, &[&stream.to_be_bytes()[..], &position].concat())
}

/// Where a change is in its stream, and which part of it is here.
pub(crate) fn place_of_change(key: &Key) -> Option<(Position, u8)> {
    let parts = key.as_bytes().get(HEAD_BYTES + 2..)?;
    let (revision, parts) = parts.split_first_chunk()?;
    let (number, part) = parts.split_first_chunk()?;
    let revision = Revision(u64::from_be_bytes(*revision));
    let &[part] = part else { return None };
    Some((Position { revision, number: u32::from_be_bytes(*number) }, part))
}

/// The number that stands, among those of streams, for the log for recovery.
pub(crate) const LOG: u16 = u16::MAX;
/// A spread table has a log in each slice, with the numbers from this one on. No stream or index has them.
pub(crate) const FIRST_LOG: u16 = LOG - (Slices::DATA as u16 - 1);

/// The part of an item's key behind the table: its position in a scan.
pub(crate) fn position_of(item: &Key) -> &[u8] {
    item.as_bytes().get(HEAD_BYTES..).unwrap_or_default()
}

/// The key of the item at `position`.
pub(crate) fn item_at(table: TableId, position: &[u8]) -> Key {
    build(table, Kind::Item, position)
}

/// The key under which a cut keeps the item at `position`.
pub(crate) fn former(table: TableId, cut: u64, position: &[u8]) -> Key {
    build(table, Kind::Former, &[&cut.to_be_bytes(), position].concat())
}

/// All entries of an index.
pub(crate) fn all_entries(table: TableId, index: u16) -> KeyRange {
    KeyRange::prefix(&build(table, Kind::Entry, &index.to_be_bytes()))
}

/// How far all that is of one kind in a table, or in one of its indexes, lies before this key, in percent: partitions are spread evenly. `None` for
/// what has no partitions.
pub(crate) fn percent_before(key: &Key) -> Option<(Kind, u8)> {
    let (head, parts) = key.as_bytes().split_at_checked(HEAD_BYTES)?;
    let kind = head.get(1 + Token::LEN)?;
    let (kind, partition) =
        match [Kind::Item, Kind::Entry].into_iter().find(|one| *one as u8 == *kind)? {
            Kind::Entry => (Kind::Entry, parts.get(2..)?),
            kind => (kind, parts),
        };
    Some((kind, (u16::from(*partition.first()?) * 100 / 256) as u8))
}

/// All records of a table share its token; within it, partitions are spread evenly.
#[allow(clippy::expect_used, reason = "the longest key fits: asserted above at compile time")]
fn build(table: TableId, kind: Kind, parts: &[u8]) -> Key {
    let id = table.to_bytes();
    let key = Key::data(Token::of(&id), &[&[kind as u8], &id, parts]);
    key.expect("a key of bounded parts")
}

#[cfg(test)]
mod tests {
    use keys::{Part, TenantKeys};
    use runtime::SimEntropy;
    use types::AccountId;

    use super::*;
    use crate::definition::KeyKind::{Number, String as Text};
    use crate::definition::Projected;
    use crate::definition::testing::keys;

    #[test]
    fn keys_of_records_are_golden() {
        let account = AccountId::new(42).expect("an account");
        let tenant = TenantKeys::new(account, &Part::random(&SimEntropy::new(1)));
        let shadow = |of: &[u8]| tenant.partition(7, of);
        let text = |text: &str| Value::String(text.to_owned());
        let item = [("a", text("x")), ("b", Value::Number(1_u64.into())), ("c", text("y\0"))];
        let item: Item = item.map(|(name, value)| (name.to_owned(), value)).into_iter().collect();
        let (table, id) = (TableId::new(7), [0, 0, 0, 0, 0, 0, 0, 7]);
        let head = |kind: u8| [&b"t"[..], &Token::of(&id).to_bytes()[..], &[kind], &id].concat();

        let keys_of_table = keys(&[("a", Text)], &[("b", Number)]);
        let order = ScanOrder::own(table, &tenant);
        let at = Places::of_table(table, &keys_of_table, &order).of(&item, None).expect("a key");
        let expected = [&head(0x60)[..], &shadow(b"x\0\x01"), &[0x81, 130, 11, 0]].concat();
        assert_eq!(at.as_bytes(), expected);
        let half = |kind, parts: &[u8]| percent_before(&build(table, kind, parts));
        assert_eq!(half(Kind::Item, &[128, 255]), Some((Kind::Item, 50)));
        assert_eq!(half(Kind::Entry, &[0, 3, 255]), Some((Kind::Entry, 99)));
        assert_eq!([half(Kind::Entry, &[0]), half(Kind::Change, &[0, 3, 255])], [None, None]);

        let entry = |keys| {
            let (name, projected) = ("g".to_owned(), Projected::All);
            let index = Index { name, number: 3, keys, projected, is_filling: false };
            let entry = Places::of_index(table, &index, 3, &order).of(&item, Some(&at));
            entry.expect("a key").as_bytes().to_vec()
        };
        let of_item = shadow(at.as_bytes());
        let partition = shadow(&[0, 3, 0x81, 130, 11, 0]);
        assert_eq!(
            entry(keys(&[("b", Number)], &[("c", Text)])),
            [&head(0x61)[..], &[0, 3], &partition, b"y\0\xff\0\x01", &of_item].concat()
        );
        let partition = shadow(b"\0\x03y\0\xff\0\x01x\0\x01");
        let sort = [0x81, 130, 11, 0, b'x', 0, 1];
        assert_eq!(
            entry(keys(&[("c", Text), ("a", Text)], &[("b", Number), ("a", Text)])),
            [&head(0x61)[..], &[0, 3], &partition, &sort, &of_item].concat()
        );
    }
}
