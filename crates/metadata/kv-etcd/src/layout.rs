//! Where everything lies in etcd, and the stored forms of owners' records. Not here: the engine's own records, see
//! `record.rs`.
//!
//! | key | what |
//! |---|---|
//! | `PREFIX/control/…` | control records, under their readable paths |
//! | `PREFIX/data/…` | data records: the key without its first byte, raw |
//! | `PREFIX/state`, `PREFIX/engine/…` | the engine's own |
//!
//! The order of keys is kept, so that a range of ours is one range of etcd, also across both spaces.
//!
//! **A record carries its revision with it**, for etcd's own numbers cannot tell it: one transaction of etcd holds a
//! group of batches. A data record has it in front, as in the other engines. A control record is meant to be read by
//! people and by programs that know JSON, so there the value comes first and as it is; behind it stand a line feed
//! and 64 blanks, a tab for each one and a space for each zero of the revision, most significant first. JSON allows
//! white space behind a value, a terminal does not show it, and a record and its revision cannot part: unlike with a
//! second key beside each record, which would halve how much one transaction may change.

use bytes::Bytes;
use kv::{CONTROL_SPACE, DATA_SPACE, Key, KeyRange, KvError, Versioned};
use types::Revision;

use super::options::EtcdOptions;

/// Bytes that stand behind the value of a control record.
const TRAILER_LEN: usize = 1 + 64;
/// Bytes that stand in front of the value of a data record.
const HEADER_LEN: usize = 8;

/// Says what does not verify, and what to do about it.
pub(super) fn damaged(what: &str) -> KvError {
    KvError::Corrupt(format!(
        "{what}; somebody else may have written below the prefix: keep etcd as it is and restore a backup into an \
         empty prefix"
    ))
}

/// The keys below one prefix.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    prefix: String,
}

impl Layout {
    pub(super) fn new(options: &EtcdOptions) -> Self {
        Self { prefix: options.prefix.clone() }
    }

    /// A key of the engine.
    pub(super) fn own(&self, path: &str) -> Bytes {
        format!("{}{path}", self.prefix).into()
    }

    /// All keys below the prefix.
    pub(super) fn everything(&self) -> (Bytes, Bytes) {
        (self.own("/"), self.own("0"))
    }

    /// All keys of the engine below a path that ends with a slash.
    pub(super) fn below(&self, path: &str) -> (Bytes, Bytes) {
        let mut end = path.trim_end_matches('/').to_owned();
        end.push('0');
        (self.own(path), self.own(&end))
    }

    /// Where a record lies.
    pub(super) fn key(&self, key: &Key) -> Bytes {
        self.place(key.as_bytes())
    }

    /// A range of records.
    pub(super) fn range(&self, range: &KeyRange) -> (Bytes, Bytes) {
        (self.place(range.start().as_bytes()), self.place(range.end().as_bytes()))
    }

    /// Monotonic, also for the ends of ranges, which may lie in no space.
    fn place(&self, key: &[u8]) -> Bytes {
        let (space, rest): (&[u8], &[u8]) = match key.split_first() {
            Some((&DATA_SPACE, rest)) => (b"/data/", rest),
            Some((&first, _)) if first > DATA_SPACE => (b"/data0", &[]),
            _ => (b"/control", key),
        };
        [self.prefix.as_bytes(), space, rest].concat().into()
    }

    /// The key of what lies there.
    pub(super) fn parse(&self, stored: &Bytes) -> Result<Key, KvError> {
        let parsed = self.parse_key(stored).and_then(|key| Key::new(key).ok());
        parsed.ok_or_else(|| damaged(&format!("{} is no key of ours", stored.escape_ascii())))
    }

    fn parse_key(&self, stored: &Bytes) -> Option<Bytes> {
        let rest = stored.strip_prefix(self.prefix.as_bytes())?;
        if let Some(data) = rest.strip_prefix(b"/data/") {
            return Some([&[DATA_SPACE], data].concat().into());
        }
        let control = rest.strip_prefix(b"/control")?;
        (control.first() == Some(&CONTROL_SPACE)).then(|| stored.slice_ref(control))
    }
}

/// A record as it is stored.
pub(super) fn encode_record(key: &Key, value: &[u8], revision: Revision) -> Bytes {
    let mut bytes = Vec::with_capacity(value.len() + TRAILER_LEN);
    if is_control(key) {
        bytes.extend_from_slice(value);
        bytes.push(b'\n');
        let blank = |bit: u32| if revision.0 & (1_u64 << bit) == 0 { b' ' } else { b'\t' };
        bytes.extend((0..64).rev().map(blank));
    } else {
        bytes.extend_from_slice(&revision.0.to_be_bytes());
        bytes.extend_from_slice(value);
    }
    bytes.into()
}

/// Reads [`encode_record`]'s form.
pub(super) fn decode_record(key: &Key, stored: &Bytes) -> Result<Versioned, KvError> {
    let decoded = if is_control(key) { decode_control(stored) } else { decode_data(stored) };
    decoded.ok_or_else(|| damaged(&format!("the record of {key:?} carries no revision")))
}

fn is_control(key: &Key) -> bool {
    key.as_bytes().first() == Some(&CONTROL_SPACE)
}

fn decode_control(stored: &Bytes) -> Option<Versioned> {
    let len = stored.len().checked_sub(TRAILER_LEN)?;
    let (value, trailer) = stored.split_at_checked(len)?;
    let blanks = trailer.strip_prefix(b"\n")?;
    let mut revision = 0_u64;
    for blank in blanks {
        revision = revision << 1
            | match blank {
                b' ' => 0,
                b'\t' => 1,
                _ => return None,
            };
    }
    Some(Versioned { value: stored.slice_ref(value), revision: Revision(revision) })
}

fn decode_data(stored: &Bytes) -> Option<Versioned> {
    let (header, value) = stored.split_first_chunk::<HEADER_LEN>()?;
    let revision = Revision(u64::from_be_bytes(*header));
    Some(Versioned { value: stored.slice_ref(value), revision })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use types::Token;

    use super::*;

    fn layout() -> Layout {
        Layout::new(&EtcdOptions::parse("etcd://x/p").expect("parses"))
    }

    fn control(path: &str) -> Key {
        Key::control(path).expect("a path")
    }

    #[test]
    fn golden_places() {
        let layout = layout();
        assert_eq!(layout.key(&control("/nodes/n1/details")), "/p/control/nodes/n1/details");
        let data = Key::data(Token(0x0102_03ff), &[b"x"]).expect("a key");
        assert_eq!(layout.key(&data), &b"/p/data/\x01\x02\x03\xffx"[..]);
        assert_eq!(
            layout.below("/engine/sessions/"),
            ("/p/engine/sessions/".into(), "/p/engine/sessions0".into())
        );
    }

    #[test]
    fn golden_records() {
        let record = encode_record(&control("/a"), b"{}", Revision(5));
        assert_eq!(record, format!("{{}}\n{}\t \t", " ".repeat(61)));
        assert!(serde_json::from_slice::<serde_json::Value>(&record).is_ok(), "it is JSON still");
        let data = Key::data(Token(1), &[]).expect("a key");
        assert_eq!(encode_record(&data, b"v", Revision(0x0102)), &b"\0\0\0\0\0\0\x01\x02v"[..]);
        for foreign in
            ["", "{}", &format!("{{}}{}", " ".repeat(65)), &format!("{{}}\n{}x", " ".repeat(63))]
        {
            let foreign = Bytes::copy_from_slice(foreign.as_bytes());
            assert!(decode_record(&control("/a"), &foreign).is_err());
        }
        assert!(decode_record(&data, &Bytes::from_static(b"1234567")).is_err());
    }

    fn any_key() -> impl Strategy<Value = Key> {
        prop_oneof![
            prop::collection::vec(any::<u8>(), 0..6).prop_map(|tail| [b"/", &tail[..]].concat()),
            prop::collection::vec(any::<u8>(), 0..6)
                .prop_map(|tail| [b"t1234", &tail[..]].concat()),
        ]
        .prop_map(|bytes| Key::new(bytes).expect("a key"))
    }

    proptest! {
        #[test]
        fn places_keep_order_and_come_back(a in any_key(), b in any_key()) {
            let layout = layout();
            prop_assert_eq!(layout.key(&a).cmp(&layout.key(&b)), a.cmp(&b));
            prop_assert_eq!(layout.parse(&layout.key(&a)).expect("parses"), a.clone());
            for end in [a.prefix_end(), control("/").prefix_end(), a.successor()] {
                let placed = layout.place(end.as_bytes());
                prop_assert_eq!(layout.key(&b) < placed, b < end);
            }
        }

        #[test]
        fn records_round_trip(key in any_key(), value: Vec<u8>, revision: u64) {
            let stored = encode_record(&key, &value, Revision(revision));
            let expected = Versioned { value: value.into(), revision: Revision(revision) };
            prop_assert_eq!(decode_record(&key, &stored).expect("parses"), expected);
        }

        #[test]
        fn garbage_is_refused_without_panic(key in any_key(), stored: Vec<u8>) {
            let stored = Bytes::from(stored);
            let _ = decode_record(&key, &stored);
            let _ = layout().parse(&stored);
        }
    }
}
