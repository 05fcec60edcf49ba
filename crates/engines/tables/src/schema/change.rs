//! Changes of items, as a table's stream has them. Each lies under the commit that made it, so their order is that of the commits; and in one commit,
//! in the order in which they were made.
//!
//! ```text
//! key     …, stream (2), revision (8), number in the commit (4), part (1)
//! part 0  01  kind (1)  by the service (1)  time in ms (8)  keys  new  old
//! part 1  the item as it is      where it is not in part 0
//! part 2  the item as it was     where it is not in part 0
//! part 3  an empty item          trim marker: all that is left of the newest trimmed change
//! image   0 not there, or not told: nothing   1 here: length (4) item   2 in a part of its own
//! ```
//! The trim marker tells whether a consumer missed a change. Readers skip parts without a part 0.
//!
//! Items are [`crate::codec`]'s bytes, and integers big-endian. All of it is sealed, for the table and the part.

use types::{Revision, UnixMillis, limits};

use crate::codec;
use crate::value::Item;

const VERSION: u8 = 1;
/// Part number of the trim marker.
pub(crate) const TRIMMED: u8 = 3;
/// Longest part: what seals it takes some bytes, too.
const PART_MAX_BYTES: usize = limits::KV_VALUE_MAX_BYTES - 256;

/// Where a change is in its stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The commit that made it.
    pub revision: Revision,
    /// Which of the commit's changes.
    pub number: u32,
}

impl Position {
    /// The one behind it.
    #[must_use]
    pub fn next(self) -> Self {
        match self.number.checked_add(1) {
            Some(number) => Self { number, ..self },
            None => Self { revision: Revision(self.revision.0 + 1), number: 0 },
        }
    }
}

/// What became of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ChangeKind {
    /// It was made.
    Insert = 0,
    /// It was changed.
    Modify = 1,
    /// It was removed.
    Remove = 2,
}

/// A change of an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// What became of it.
    pub kind: ChangeKind,
    /// Whether its time had come, and nobody asked for it.
    pub by_service: bool,
    /// When, by the clock of whoever did it.
    pub at: UnixMillis,
    /// Its key.
    pub keys: Item,
    /// It as it is, where the stream tells it.
    pub new: Option<Item>,
    /// It as it was, where the stream tells it.
    pub old: Option<Item>,
}

/// The parts of a change, with their numbers. There is always the first.
pub(crate) fn encode(change: &Change) -> Vec<(u8, Vec<u8>)> {
    let mut first = vec![VERSION, change.kind as u8, u8::from(change.by_service)];
    first.extend(change.at.0.to_be_bytes());
    put(&codec::encode(&change.keys), &mut first);
    let mut parts = Vec::new();
    for (part, image) in [(1, &change.new), (2, &change.old)] {
        match image.as_ref().map(codec::encode) {
            None => first.push(0),
            // What comes behind it takes at least a byte.
            Some(image) if first.len() + 5 + image.len() < PART_MAX_BYTES => {
                first.push(1);
                put(&image, &mut first);
            }
            Some(image) => {
                first.push(2);
                parts.push((part, image));
            }
        }
    }
    parts.insert(0, (0, first));
    parts
}

fn put(bytes: &[u8], out: &mut Vec<u8>) {
    out.extend((bytes.len() as u32).to_be_bytes());
    out.extend(bytes);
}

/// The first part of a change, and which other parts there are.
pub(crate) fn decode(first: &[u8]) -> Option<(Change, Vec<u8>)> {
    let (&[VERSION, kind, by_service], rest) = first.split_first_chunk()? else { return None };
    let kind = [ChangeKind::Insert, ChangeKind::Modify, ChangeKind::Remove]
        .into_iter()
        .find(|known| *known as u8 == kind)?;
    let (at, mut rest) = rest.split_first_chunk()?;
    let keys = codec::decode(take(&mut rest)?).ok()?;
    let (mut images, mut others) = ([None, None], Vec::new());
    for (part, image) in [1, 2].into_iter().zip(&mut images) {
        let (how, behind) = rest.split_first()?;
        rest = behind;
        match how {
            0 => {}
            1 => *image = Some(codec::decode(take(&mut rest)?).ok()?),
            2 => others.push(part),
            _ => return None,
        }
    }
    let [new, old] = images;
    let at = UnixMillis(u64::from_be_bytes(*at));
    let change = Change { kind, by_service: by_service == 1, at, keys, new, old };
    rest.is_empty().then_some((change, others))
}

fn take<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, behind) = rest.split_first_chunk()?;
    let (taken, behind) = behind.split_at_checked(u32::from_be_bytes(*len) as usize)?;
    *rest = behind;
    Some(taken)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::Value;

    fn item(text: &str) -> Item {
        Item::from_iter([("a".to_owned(), Value::String(text.to_owned()))])
    }

    #[test]
    fn the_stored_form_is_golden() {
        let change = Change {
            kind: ChangeKind::Modify,
            by_service: true,
            at: UnixMillis(5),
            keys: item("k"),
            new: None,
            old: Some(item("o")),
        };
        let parts = encode(&change);
        let hex = types::hex::encode(&parts[0].1);
        let expected = "0101010000000000000005000000070101016103016b00010000000701010161\
                        03016f";
        assert_eq!((parts.len(), hex.as_str()), (1, expected));
        assert_eq!(decode(&parts[0].1), Some((change, vec![])));
        for end in 0..parts[0].1.len() {
            assert_eq!(decode(&parts[0].1[..end]), None, "{end} bytes are enough");
        }
    }

    #[test]
    fn what_is_too_long_stands_apart() {
        let long = |letter: &str| Some(item(&letter.repeat(400_000)));
        let change = Change {
            kind: ChangeKind::Modify,
            by_service: false,
            at: UnixMillis(5),
            keys: item("k"),
            new: long("n"),
            old: long("o"),
        };
        let parts = encode(&change);
        assert_eq!(parts.iter().map(|(part, _)| *part).collect::<Vec<_>>(), [0, 2]);
        let (read, others) = decode(&parts[0].1).expect("a change");
        assert_eq!((read.new, read.old, others), (change.new, None, vec![2]));
        assert_eq!(codec::decode(&parts[1].1).ok(), change.old);
    }
}
