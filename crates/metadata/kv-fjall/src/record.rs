//! The stored forms that the engines have in common: what stands around an owner's value, and the engines' own
//! records. Not here: values, which an engine never interprets, and the format record. In the embedded engine:
//!
//! | keyspace | key | value |
//! |---|---|---|
//! | `data` | the key | revision (8 bytes, big-endian), then the value |
//! | `meta` | `format` | [`FORMAT`]: four bytes of magic, four of version |
//! | `meta` | `revision` | the newest revision, 8 bytes, big-endian |
//! | `meta` | `import` | empty; only while the store is being filled from another one |
//! | `meta` | `s` + session id | [`SessionRecord`] |
//! | `meta` | `o` + session id + slot (4 bytes, big-endian) | [`Memo`], the outcome of one batch |
//!
//! All integers are big-endian. A batch's slot is its sequence modulo [`WINDOW_SLOTS`].
//! Not here: what sessions and outcomes mean, see `kv::engine`.

use std::io::Read as _;

use bytes::Bytes;
use kv::engine::{Memo, SessionRecord, WINDOW_SLOTS};
use kv::{Key, KvError, SessionInfo, Versioned};
use types::{BatchId, Revision, SessionId, UnixMillis};

use crate::Slice;

/// The format record of stores that this code reads and writes.
pub const FORMAT: [u8; 8] = *b"UCKV\0\0\0\x01";
/// Key of the format record.
pub const FORMAT_KEY: &[u8] = b"format";
/// Key of the newest revision.
pub const REVISION_KEY: &[u8] = b"revision";
/// Key of the marker of a store that is being filled and holds only a part.
pub const IMPORT_KEY: &[u8] = b"import";
/// First byte of the keys of session records.
pub const SESSION_KEYS: u8 = b's';
/// First byte of the keys of outcomes.
pub const OUTCOME_KEYS: u8 = b'o';
/// Length of the revision in front of a value.
pub(crate) const PREFIX_LEN: usize = 8;

const SESSION_VERSION: u8 = 2;
const SESSION_FIXED_LEN: usize = 1 + 8 * 5;
/// The version before kept, in place of the floor, one byte that says whether all outcomes were dropped.
const SESSION_VERSION_1: u8 = 1;
const SESSION_FIXED_LEN_1: usize = 1 + 8 * 4 + 1;
const MEMO_LEN: usize = 8 + 1 + 8;

/// Says what does not verify, and what to do about it.
pub fn damaged(what: &str) -> KvError {
    KvError::Corrupt(format!(
        "{what}; keep the directory as it is, and restore a backup or another replica"
    ))
}

/// A value with its revision in front, in the buffer that the library keeps.
///
/// # Panics
/// Never: the two parts have the length that is read.
pub fn encode_value(revision: Revision, value: &[u8]) -> Slice {
    let prefix = revision.0.to_be_bytes();
    let encoded = Slice::from_reader(&mut prefix.chain(value), PREFIX_LEN + value.len());
    encoded.expect("memory can be read")
}

/// Splits what [`encode_value`] made.
pub fn split_value(stored: &[u8]) -> Result<(Revision, &[u8]), KvError> {
    match stored.split_first_chunk::<PREFIX_LEN>() {
        Some((prefix, value)) => Ok((Revision(u64::from_be_bytes(*prefix)), value)),
        None => Err(damaged("a stored value is shorter than its revision")),
    }
}

/// A key that was stored.
pub fn stored_key(bytes: &[u8]) -> Result<Key, KvError> {
    Key::new(Bytes::copy_from_slice(bytes)).map_err(|_| damaged("a stored key is in no space"))
}

/// Splits what [`encode_value`] made, and copies the value out.
pub fn decode_value(stored: &[u8]) -> Result<Versioned, KvError> {
    let (revision, value) = split_value(stored)?;
    Ok(Versioned { value: Bytes::copy_from_slice(value), revision })
}

/// The key of a session.
pub fn session_key(id: SessionId) -> [u8; 9] {
    let mut key = [SESSION_KEYS; 9];
    key[1..].copy_from_slice(&id.to_bytes());
    key
}

/// version · opened at · oldest read · ended (0: lives) · last sequence · floor · label
pub fn encode_session(record: &SessionRecord) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(SESSION_FIXED_LEN + record.info.label.len());
    bytes.push(SESSION_VERSION);
    let ended = record.info.ended.map_or(0, |revision| revision.0);
    let info = &record.info;
    for number in [info.opened_at.0, info.oldest_read.0, ended, info.last_sequence, record.floor] {
        bytes.extend_from_slice(&number.to_be_bytes());
    }
    bytes.extend_from_slice(record.info.label.as_bytes());
    bytes
}

/// Reads [`encode_session`]'s form, given the key it stood under.
pub fn decode_session(key: &[u8], bytes: &[u8]) -> Result<SessionRecord, KvError> {
    parse_session(key, bytes).ok_or_else(|| damaged("a session record does not parse"))
}

fn parse_session(key: &[u8], bytes: &[u8]) -> Option<SessionRecord> {
    let id = SessionId::from_slice(key.strip_prefix(&[SESSION_KEYS])?)?;
    let len = match *bytes.first()? {
        SESSION_VERSION => SESSION_FIXED_LEN,
        SESSION_VERSION_1 => SESSION_FIXED_LEN_1,
        _ => return None,
    };
    let (fixed, label) = bytes.split_at_checked(len)?;
    let number = |index: usize| {
        let slice = fixed.get(1 + 8 * index..9 + 8 * index)?;
        slice.try_into().ok().map(u64::from_be_bytes)
    };
    let last_sequence = number(3)?;
    let floor = match fixed.get(SESSION_FIXED_LEN_1 - 1..)? {
        [0] => 0,
        [1] => last_sequence.saturating_add(1),
        [_] => return None,
        _ => number(4)?,
    };
    let ended = number(2)?;
    Some(SessionRecord {
        info: SessionInfo {
            id,
            label: String::from_utf8(label.to_vec()).ok()?,
            opened_at: UnixMillis(number(0)?),
            oldest_read: Revision(number(1)?),
            ended: (ended != 0).then_some(Revision(ended)),
            last_sequence,
        },
        floor,
    })
}

/// The key of a batch's outcome.
pub fn outcome_key(id: BatchId) -> [u8; 13] {
    let mut key = [OUTCOME_KEYS; 13];
    key[1..9].copy_from_slice(&id.session.to_bytes());
    let slot = (id.sequence % WINDOW_SLOTS) as u32;
    key[9..].copy_from_slice(&slot.to_be_bytes());
    key
}

/// sequence · 1: committed, 2: conflict · revision or index
pub fn encode_outcome(memo: Memo, sequence: u64) -> [u8; MEMO_LEN] {
    let (tag, number) = match memo {
        Memo::Committed(revision) => (1, revision.0),
        Memo::Conflict(index) => (2, u64::from(index)),
    };
    let mut bytes = [tag; MEMO_LEN];
    bytes[..8].copy_from_slice(&sequence.to_be_bytes());
    bytes[9..].copy_from_slice(&number.to_be_bytes());
    bytes
}

/// Reads a key and a value back into the batch and its outcome.
pub fn decode_outcome(key: &[u8], bytes: &[u8]) -> Result<(BatchId, Memo), KvError> {
    parse_outcome(key, bytes).ok_or_else(|| damaged("the record of an outcome does not parse"))
}

fn parse_outcome(key: &[u8], bytes: &[u8]) -> Option<(BatchId, Memo)> {
    let session = SessionId::from_slice(key.strip_prefix(&[OUTCOME_KEYS])?.get(..8)?)?;
    let bytes: &[u8; MEMO_LEN] = bytes.try_into().ok()?;
    let sequence = u64::from_be_bytes(bytes[..8].try_into().ok()?);
    let number = u64::from_be_bytes(bytes[9..].try_into().ok()?);
    let id = BatchId { session, sequence };
    let memo = match bytes[8] {
        1 => Memo::Committed(Revision(number)),
        2 => Memo::Conflict(u32::try_from(number).ok()?),
        _ => return None,
    };
    (outcome_key(id) == *key).then_some((id, memo))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn record(label: &str, ended: Option<u64>) -> SessionRecord {
        SessionRecord {
            info: SessionInfo {
                id: SessionId::new(0x0102_0304_0506_0708),
                label: label.to_owned(),
                opened_at: UnixMillis(0x0a0b),
                oldest_read: Revision(3),
                ended: ended.map(Revision),
                last_sequence: 9,
            },
            floor: 0x0b,
        }
    }

    #[test]
    fn golden_value() {
        let bytes = encode_value(Revision(0x0102), b"v");
        assert_eq!(bytes, b"\0\0\0\0\0\0\x01\x02v");
        assert_eq!(split_value(&bytes).expect("parses"), (Revision(0x0102), &b"v"[..]));
        assert!(split_value(b"1234567").is_err());
    }

    #[test]
    fn golden_format() {
        assert_eq!(FORMAT, [0x55, 0x43, 0x4b, 0x56, 0, 0, 0, 1]);
    }

    #[test]
    fn golden_session() {
        let key = session_key(SessionId::new(0x0102_0304_0506_0708));
        assert_eq!(key, *b"s\x01\x02\x03\x04\x05\x06\x07\x08");
        let expected: &[u8] = b"\x02\
            \0\0\0\0\0\0\x0a\x0b\
            \0\0\0\0\0\0\0\x03\
            \0\0\0\0\0\0\0\x05\
            \0\0\0\0\0\0\0\x09\
            \0\0\0\0\0\0\0\x0bnode-1";
        assert_eq!(encode_session(&record("node-1", Some(5))), expected);
    }

    #[test]
    fn golden_sessions_of_the_first_version_are_read() {
        let key = session_key(SessionId::new(0x0102_0304_0506_0708));
        let stored = |forgotten: u8| {
            let mut bytes = b"\x01\
                \0\0\0\0\0\0\x0a\x0b\
                \0\0\0\0\0\0\0\x03\
                \0\0\0\0\0\0\0\x05\
                \0\0\0\0\0\0\0\x09"
                .to_vec();
            bytes.push(forgotten);
            bytes.extend_from_slice(b"node-1");
            decode_session(&key, &bytes)
        };
        let kept = SessionRecord { floor: 0, ..record("node-1", Some(5)) };
        assert_eq!(stored(0).expect("parses"), kept);
        assert_eq!(stored(1).expect("parses"), SessionRecord { floor: 10, ..kept });
        assert!(stored(2).is_err());
    }

    #[test]
    fn golden_outcome() {
        let id = BatchId { session: SessionId::new(7), sequence: 65_536 + 2 };
        assert_eq!(outcome_key(id), *b"o\0\0\0\0\0\0\0\x07\0\0\0\x02");
        let committed = Memo::Committed(Revision(0x0304));
        assert_eq!(
            encode_outcome(committed, id.sequence),
            *b"\0\0\0\0\0\x01\0\x02\x01\0\0\0\0\0\0\x03\x04"
        );
        assert_eq!(
            encode_outcome(Memo::Conflict(1), 2),
            *b"\0\0\0\0\0\0\0\x02\x02\0\0\0\0\0\0\0\x01"
        );
    }

    proptest! {
        #[test]
        fn sessions_round_trip(label in "\\PC{0,40}", ended: Option<u64>, floor: u64) {
            let ended = ended.filter(|revision| *revision != 0);
            let record = SessionRecord { floor, ..record(&label, ended) };
            let key = session_key(record.info.id);
            prop_assert_eq!(decode_session(&key, &encode_session(&record)).expect("parses"), record);
        }

        #[test]
        fn outcomes_round_trip(session: u64, sequence: u64, number: u32, committed: bool) {
            let id = BatchId { session: SessionId::new(session), sequence };
            let memo = if committed {
                Memo::Committed(Revision(u64::from(number)))
            } else {
                Memo::Conflict(number)
            };
            let decoded = decode_outcome(&outcome_key(id), &encode_outcome(memo, sequence)).expect("parses");
            prop_assert_eq!(decoded, (id, memo));
        }

        #[test]
        fn garbage_is_refused_without_panic(key: Vec<u8>, bytes: Vec<u8>) {
            let _ = decode_session(&key, &bytes);
            let _ = decode_outcome(&key, &bytes);
            let _ = decode_value(&bytes);
        }
    }
}
