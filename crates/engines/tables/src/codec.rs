//! Items as bytes, as they are stored (inside what seals them).
//!
//! ```text
//! item    01  map
//! entry   01  map        what an index has of an item
//!         02  map        the keys of one that is large: the rest is in the table
//! map     count  (length name value)…        names ascending
//! value   00 null   01 false   02 true
//!         03 length text   04 length bytes   05 map   06 count value…
//!         07 count (length text)…   08 count (length bytes)…   09 count number…
//!         number
//! number  40 + pairs, 60 + pairs below zero   magnitude + 130   pair…
//! ```
//! Counts and lengths are LEB128. A number has a byte for two digits, from the first one on; the magnitude is its power of ten. Zero is `40` alone.
//! There is one way to write an item: what is written otherwise is refused, as damaged.

use bytes::Bytes;

use crate::number::Number;
use crate::value::{DEPTH_MAX, Item, Set, Value};

const VERSION: u8 = 1;
const KEYS_ALONE: u8 = 2;
const MAGNITUDE_OFFSET: i64 = 130;
const POSITIVE: u8 = 0x40;
const NEGATIVE: u8 = 0x60;
const PAIRS_MAX: u8 = 0x1f;
/// Attributes that room is made for before they are read: the count may be a lie.
const AT_ONCE: usize = 64;

/// What is no item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a stored item is damaged")]
pub struct DamagedItem;

/// The bytes of an item.
pub fn encode(item: &Item) -> Vec<u8> {
    with_tag(VERSION, item)
}

/// The bytes of an entry that has the keys of an item alone.
pub(crate) fn encode_keys(keys: &Item) -> Vec<u8> {
    with_tag(KEYS_ALONE, keys)
}

fn with_tag(tag: u8, item: &Item) -> Vec<u8> {
    let mut out = vec![tag];
    put_map(item, &mut out);
    out
}

/// The item of these bytes.
///
/// # Errors
/// When they are none.
pub fn decode(bytes: &[u8]) -> Result<Item, DamagedItem> {
    match decode_entry(bytes)? {
        (item, true) => Ok(item),
        (_, false) => Err(DamagedItem),
    }
}

/// What an entry of an index has of an item, and whether that is all that the index has.
///
/// # Errors
/// When these bytes are no entry.
pub(crate) fn decode_entry(bytes: &[u8]) -> Result<(Item, bool), DamagedItem> {
    let mut input = Input(bytes);
    let is_whole = match input.byte()? {
        VERSION => true,
        KEYS_ALONE => false,
        _ => return Err(DamagedItem),
    };
    let item = input.map(DEPTH_MAX)?;
    if input.0.is_empty() { Ok((item, is_whole)) } else { Err(DamagedItem) }
}

fn put_count(mut count: usize, out: &mut Vec<u8>) {
    while count >= 0x80 {
        out.push(count as u8 | 0x80);
        count >>= 7;
    }
    out.push(count as u8);
}

fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_count(bytes.len(), out);
    out.extend_from_slice(bytes);
}

fn put_map(members: &Item, out: &mut Vec<u8>) {
    put_count(members.len(), out);
    for (name, value) in members {
        put_bytes(name.as_bytes(), out);
        put_value(value, out);
    }
}

fn put_number(number: Number, out: &mut Vec<u8>) {
    let pairs = number.pairs();
    let sign = if number.signum() < 0 { NEGATIVE } else { POSITIVE };
    out.push(sign + pairs.len() as u8);
    if !pairs.is_empty() {
        out.push((number.magnitude() + MAGNITUDE_OFFSET) as u8);
        out.extend(pairs);
    }
}

fn put_value(value: &Value, out: &mut Vec<u8>) {
    let mut begin = |tag, count| {
        out.push(tag);
        put_count(count, out);
    };
    match value {
        Value::Null => out.push(0),
        Value::Bool(is_true) => out.push(1 + u8::from(*is_true)),
        Value::String(text) => {
            out.push(3);
            put_bytes(text.as_bytes(), out);
        }
        Value::Binary(bytes) => {
            out.push(4);
            put_bytes(bytes, out);
        }
        Value::Map(members) => {
            out.push(5);
            put_map(members, out);
        }
        Value::List(members) => {
            begin(6, members.len());
            members.iter().for_each(|member| put_value(member, out));
        }
        Value::StringSet(members) => {
            begin(7, members.len());
            members.iter().for_each(|member| put_bytes(member.as_bytes(), out));
        }
        Value::BinarySet(members) => {
            begin(8, members.len());
            members.iter().for_each(|member| put_bytes(member, out));
        }
        Value::NumberSet(members) => {
            begin(9, members.len());
            members.iter().for_each(|member| put_number(*member, out));
        }
        Value::Number(number) => put_number(*number, out),
    }
}

/// What is left to read.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn byte(&mut self) -> Result<u8, DamagedItem> {
        let (byte, rest) = self.0.split_first().ok_or(DamagedItem)?;
        self.0 = rest;
        Ok(*byte)
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], DamagedItem> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or(DamagedItem)?;
        self.0 = rest;
        Ok(taken)
    }

    /// A count of things that each take a byte at least: never more than there are bytes.
    fn count(&mut self) -> Result<usize, DamagedItem> {
        let mut count = 0;
        for shift in (0..35).step_by(7) {
            let byte = self.byte()?;
            count |= usize::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                let is_short = byte != 0 || shift == 0;
                return if is_short && count <= self.0.len() {
                    Ok(count)
                } else {
                    Err(DamagedItem)
                };
            }
        }
        Err(DamagedItem)
    }

    fn bytes(&mut self) -> Result<&'a [u8], DamagedItem> {
        let len = self.count()?;
        self.take(len)
    }

    fn text(&mut self) -> Result<String, DamagedItem> {
        let text = std::str::from_utf8(self.bytes()?);
        text.map(str::to_owned).map_err(|_| DamagedItem)
    }

    /// `levels` may lie in it.
    fn map(&mut self, levels: usize) -> Result<Item, DamagedItem> {
        let count = self.count()?;
        let mut members = Item::with_capacity(count.min(AT_ONCE));
        for _ in 0..count {
            let name = self.text()?;
            if members.try_append(name, self.value(levels)?).is_some() {
                return Err(DamagedItem);
            }
        }
        Ok(members)
    }

    /// The members of a set, in their order, each once.
    fn set<T: Ord>(
        &mut self,
        mut member: impl FnMut(&mut Self) -> Result<T, DamagedItem>,
    ) -> Result<Set<T>, DamagedItem> {
        let count = self.count()?;
        let members = (0..count).map(|_| member(self)).collect::<Result<Vec<T>, _>>()?;
        Set::sorted(members).filter(|members| !members.is_empty()).ok_or(DamagedItem)
    }

    fn number(&mut self) -> Result<Number, DamagedItem> {
        let first = self.byte()?;
        self.number_behind(first)
    }

    fn number_behind(&mut self, first: u8) -> Result<Number, DamagedItem> {
        let (sign, count) = (first & !PAIRS_MAX, first & PAIRS_MAX);
        let signum = match (sign, count) {
            (POSITIVE, 0) => return Ok(Number::ZERO),
            (POSITIVE, _) => 1,
            (NEGATIVE, 1..) => -1,
            _ => return Err(DamagedItem),
        };
        let magnitude = i64::from(self.byte()?) - MAGNITUDE_OFFSET;
        let pairs = self.take(count.into())?;
        let number = Number::from_pairs(signum, magnitude, pairs).ok_or(DamagedItem)?;
        // Zeros at its end would be another way to write it.
        if number.pair_count() == pairs.len() { Ok(number) } else { Err(DamagedItem) }
    }

    fn value(&mut self, levels: usize) -> Result<Value, DamagedItem> {
        let below = levels.checked_sub(1).ok_or(DamagedItem)?;
        Ok(match self.byte()? {
            0 => Value::Null,
            1 => Value::Bool(false),
            2 => Value::Bool(true),
            3 => Value::String(self.text()?),
            4 => Value::Binary(Bytes::copy_from_slice(self.bytes()?)),
            5 => Value::Map(self.map(below)?),
            6 => {
                let count = self.count()?;
                Value::List((0..count).map(|_| self.value(below)).collect::<Result<_, _>>()?)
            }
            7 => Value::StringSet(self.set(Self::text)?),
            8 => Value::BinarySet(self.set(|input| input.bytes().map(Bytes::copy_from_slice))?),
            9 => Value::NumberSet(self.set(Self::number)?),
            first => Value::Number(self.number_behind(first)?),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::number::testing::numbers;

    fn values() -> impl Strategy<Value = Value> {
        let binary = || prop::collection::vec(any::<u8>(), 0..9).prop_map(Bytes::from);
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::Bool),
            ".{0,9}".prop_map(Value::String),
            binary().prop_map(Value::Binary),
            numbers().prop_map(Value::Number),
            prop::collection::vec(".{0,3}", 1..4)
                .prop_map(|all| Value::StringSet(all.into_iter().collect())),
            prop::collection::vec(binary(), 1..4)
                .prop_map(|all| Value::BinarySet(all.into_iter().collect())),
            prop::collection::vec(numbers(), 1..4)
                .prop_map(|all| Value::NumberSet(all.into_iter().collect())),
        ];
        leaf.prop_recursive(4, 40, 5, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..5).prop_map(Value::List),
                prop::collection::vec((".{0,5}", inner), 0..5)
                    .prop_map(|all| Value::Map(all.into_iter().collect())),
            ]
        })
    }

    #[test]
    fn golden_bytes() {
        let number = |text: &str| text.parse::<Number>().expect("a number");
        let item = Item::from_iter([
            ("a".to_owned(), Value::String("é".to_owned())),
            (
                "b".to_owned(),
                Value::List(vec![
                    Value::Null,
                    Value::Bool(true),
                    Value::Number(number("-12.5")),
                    Value::Number(Number::ZERO),
                ]),
            ),
            ("c".to_owned(), Value::NumberSet(Set::from_iter([number("1"), number("1e125")]))),
        ]);
        let bytes = [
            &[1, 3][..],
            &[1, b'a', 3, 2, 0xc3, 0xa9],
            &[1, b'b', 6, 4, 0, 2, 0x62, 131, 12, 50, 0x40],
            &[1, b'c', 9, 2, 0x41, 130, 10, 0x41, 255, 10],
        ]
        .concat();
        assert_eq!(encode(&item), bytes);
        assert_eq!(decode(&bytes), Ok(item.clone()));
        let mut keys = bytes;
        keys[0] = 2;
        assert_eq!(encode_keys(&item), keys);
        assert_eq!(decode(&keys), Err(DamagedItem));
        assert_eq!(decode_entry(&keys), Ok((item, false)));
    }

    #[test]
    fn what_is_written_otherwise_is_refused() {
        let refused: [&[u8]; 10] = [
            &[],
            &[3, 0],
            &[1, 0, 0],
            &[1, 0x80, 0],
            &[1, 2, 1, b'b', 0, 1, b'a', 0],
            &[1, 1, 1, b'a', 7, 0],
            &[1, 1, 1, b'a', 9, 2, 0x40, 0x40],
            &[1, 1, 1, b'a', 0x60],
            &[1, 1, 1, b'a', 0x42, 130, 10, 0],
            &[1, 1, 1, 0xff, 0],
        ];
        for bytes in refused {
            assert_eq!(decode(bytes), Err(DamagedItem), "{bytes:?}");
        }
        let nested = |levels: usize| [&[1, 1, 1, b'a'][..], &[6, 1].repeat(levels), &[0]].concat();
        assert!(decode(&nested(DEPTH_MAX - 1)).is_ok());
        assert_eq!(decode(&nested(DEPTH_MAX)), Err(DamagedItem));
        assert_eq!(decode(&nested(100_000)), Err(DamagedItem));
    }

    proptest! {
        #[test]
        fn items_come_back(item in prop::collection::vec((".{0,9}", values()), 0..6)) {
            let item: Item = item.into_iter().collect();
            prop_assert_eq!(decode(&encode(&item)), Ok(item));
        }

        #[test]
        fn any_bytes_are_refused_or_written_so(bytes in prop::collection::vec(0..12_u8, 0..40)) {
            if let Ok(item) = decode(&bytes) {
                prop_assert_eq!(encode(&item), bytes);
            }
        }
    }
}
