//! The engine's own records in etcd. Those that a person may want to see are JSON.
//!
//! | key below the prefix | form | what |
//! |---|---|---|
//! | `/state` | JSON, [`State`] | format, identity, the newest revision; changes with every transaction |
//! | `/engine/changes` | protobuf, [`Changes`] | what the newest transaction changed; its history is what watchers follow |
//! | `/engine/sessions/ID` | JSON, [`StoredSession`] | a writer session |
//! | `/engine/outcomes/ID/SLOT` | protobuf, [`Block`] | outcomes of 64 batches of a session |
//! | `/engine/holds/ID` | text: a revision of etcd | a snapshot that compaction must spare; hangs on a lease |
//!
//! A number in a key is hexadecimal. Outcomes have a window of `WINDOW_SLOTS` sequences for each session, in blocks of
//! [`BLOCK`], so that a group of batches of one session rewrites a block or two and not a record for each of them.

use bytes::Bytes;
use kv::engine::{Memo, SessionRecord, WINDOW_SLOTS};
use kv::{KvError, SessionInfo};
use prost::Message;
use serde::{Deserialize, Serialize};
use types::{BatchId, Revision, SessionId, UnixMillis};

use super::layout::{Layout, damaged};

/// The format that this code reads and writes.
pub(super) const FORMAT: u32 = 1;
/// Outcomes in one block.
pub(super) const BLOCK: u64 = 64;
const BLOCKS: u64 = WINDOW_SLOTS / BLOCK;

/// `PREFIX/state`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    /// [`FORMAT`].
    pub(super) format: u32,
    /// Which store it is: random, made with it.
    pub(super) store: String,
    /// Our newest revision.
    pub(super) revision: u64,
    /// Changes up to this revision were brought here from another store, without their history.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) history_floor: u64,
    /// The attempt to fill it that is under way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) importing: Option<String>,
}

impl State {
    /// Of an empty store.
    pub(super) fn new(store: String) -> Self {
        Self { format: FORMAT, store, revision: 0, history_floor: 0, importing: None }
    }

    pub(super) fn key(layout: &Layout) -> Bytes {
        layout.own("/state")
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        json(self)
    }

    /// Reads it, whatever else it says.
    ///
    /// # Errors
    /// [`KvError::Corrupt`] also when it is of a newer format.
    pub(super) fn decode(stored: &[u8]) -> Result<Self, KvError> {
        let state: Self = serde_json::from_slice(stored)
            .map_err(|_| damaged("the record `state` does not parse"))?;
        if state.format == FORMAT {
            return Ok(state);
        }
        Err(KvError::Corrupt(format!(
            "the store in etcd has format {}, and this version knows {FORMAT}: use a newer version",
            state.format
        )))
    }
}

fn json(value: &impl Serialize) -> Vec<u8> {
    // Of structs of numbers and texts, so that this cannot fail; an empty record would not parse again.
    serde_json::to_vec(value).unwrap_or_default()
}

/// `PREFIX/engine/sessions/ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredSession {
    label: String,
    opened_at_ms: u64,
    oldest_read: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ended: Option<u64>,
    last_sequence: u64,
    /// Nobody can say what became of batches below this sequence.
    #[serde(default, skip_serializing_if = "is_zero")]
    floor: u64,
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde asks for it")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl StoredSession {
    pub(super) fn key(layout: &Layout, id: SessionId) -> Bytes {
        layout.own(&format!("/engine/sessions/{id}"))
    }

    pub(super) fn all(layout: &Layout) -> (Bytes, Bytes) {
        layout.below("/engine/sessions/")
    }

    pub(super) fn encode(record: &SessionRecord) -> Vec<u8> {
        let info = &record.info;
        json(&Self {
            label: info.label.clone(),
            opened_at_ms: info.opened_at.0,
            oldest_read: info.oldest_read.0,
            ended: info.ended.map(|revision| revision.0),
            last_sequence: info.last_sequence,
            floor: record.floor,
        })
    }

    pub(super) fn decode(
        layout: &Layout,
        key: &[u8],
        stored: &[u8],
    ) -> Result<SessionRecord, KvError> {
        let (below, _) = Self::all(layout);
        let id =
            key.strip_prefix(&below[..]).and_then(|id| std::str::from_utf8(id).ok()?.parse().ok());
        let parsed = id.zip(serde_json::from_slice::<Self>(stored).ok());
        let Some((id, stored)) = parsed else {
            return Err(damaged("the record of a session does not parse"));
        };
        let info = SessionInfo {
            id,
            label: stored.label,
            opened_at: UnixMillis(stored.opened_at_ms),
            oldest_read: Revision(stored.oldest_read),
            ended: stored.ended.map(Revision),
            last_sequence: stored.last_sequence,
        };
        Ok(SessionRecord { info, floor: stored.floor })
    }
}

/// `PREFIX/engine/outcomes/ID/SLOT`.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Block {
    /// The first sequence of the block; a multiple of [`BLOCK`].
    #[prost(uint64, tag = "1")]
    pub(super) base: u64,
    /// By place in the block: 0 for none, twice the revision for one that committed, twice the guard plus one for
    /// one that did not.
    #[prost(uint64, repeated, tag = "2")]
    memos: Vec<u64>,
}

impl Block {
    /// Where the outcome of a batch lies.
    pub(super) fn key(layout: &Layout, id: BatchId) -> Bytes {
        let slot = id.sequence / BLOCK % BLOCKS;
        layout.own(&format!("/engine/outcomes/{}/{slot:03x}", id.session))
    }

    /// All of a session.
    pub(super) fn all(layout: &Layout, session: SessionId) -> (Bytes, Bytes) {
        layout.below(&format!("/engine/outcomes/{session}/"))
    }

    pub(super) fn read(stored: &[u8]) -> Result<Self, KvError> {
        let block = Self::decode(stored).ok();
        let sound =
            |block: &Self| block.base.is_multiple_of(BLOCK) && block.memos.len() as u64 <= BLOCK;
        block.filter(sound).ok_or_else(|| damaged("a record of outcomes does not parse"))
    }

    /// The highest sequence in the batch's slot that has an outcome.
    pub(super) fn slot(&self, sequence: u64) -> Option<(u64, Memo)> {
        let offset = sequence % BLOCK;
        match self.base.cmp(&(sequence - offset)) {
            std::cmp::Ordering::Less => None,
            std::cmp::Ordering::Equal => {
                let memo = self.memos.get(offset as usize).copied().filter(|memo| *memo != 0)?;
                let number = memo / 2;
                Some(match memo % 2 {
                    0 => (sequence, Memo::Committed(Revision(number))),
                    _ => (sequence, Memo::Conflict(u32::try_from(number).unwrap_or(u32::MAX))),
                })
            }
            // The block moved on as a whole, and what a batch in the place of this one came to is of no interest.
            std::cmp::Ordering::Greater => Some((self.base + offset, Memo::Conflict(0))),
        }
    }

    /// Adds an outcome; an older block makes room.
    pub(super) fn remember(&mut self, sequence: u64, memo: Memo) {
        let offset = (sequence % BLOCK) as usize;
        let base = sequence - sequence % BLOCK;
        if self.base < base {
            self.base = base;
            self.memos.clear();
        }
        if self.memos.len() <= offset {
            self.memos.resize(offset + 1, 0);
        }
        if let Some(place) = self.memos.get_mut(offset) {
            *place = match memo {
                Memo::Committed(revision) => 2 * revision.0,
                Memo::Conflict(index) => 2 * u64::from(index) + 1,
            };
        }
    }
}

/// `PREFIX/engine/changes`.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Changes {
    /// By revision, ascending.
    #[prost(message, repeated, tag = "1")]
    pub(super) batches: Vec<BatchChanges>,
}

/// What one batch changed.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct BatchChanges {
    #[prost(uint64, tag = "1")]
    pub(super) revision: u64,
    /// Keys that were put, and have the value that the same transaction put.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(super) put: Vec<Bytes>,
    /// Keys that were put and changed again by a later batch of the same transaction, with their value.
    #[prost(message, repeated, tag = "3")]
    pub(super) passing: Vec<Passing>,
    /// Keys that were removed.
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub(super) removed: Vec<Bytes>,
    /// All keys of these ranges that were there before the transaction, which has no other batch, were removed.
    #[prost(message, repeated, tag = "5")]
    pub(super) ranges: Vec<Span>,
}

/// A value that no later reader can find.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Passing {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) value: Bytes,
}

/// Keys from the first to the last, both of which are in it.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Span {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) first: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) last: Bytes,
}

impl Changes {
    pub(super) fn key(layout: &Layout) -> Bytes {
        layout.own("/engine/changes")
    }

    pub(super) fn read(stored: &[u8]) -> Result<Self, KvError> {
        Self::decode(stored).map_err(|_| damaged("the record `changes` does not parse"))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::options::EtcdOptions;
    use super::*;

    fn layout() -> Layout {
        Layout::new(&EtcdOptions::parse("etcd://x/p").expect("parses"))
    }

    fn info(ended: Option<u64>) -> SessionInfo {
        SessionInfo {
            id: SessionId::new(0xab),
            label: "node \"1\"".to_owned(),
            opened_at: UnixMillis(10),
            oldest_read: Revision(3),
            ended: ended.map(Revision),
            last_sequence: 9,
        }
    }

    #[test]
    fn golden_state() {
        let mut state = State::new("0a".to_owned());
        state.revision = 7;
        assert_eq!(state.encode(), br#"{"format":1,"store":"0a","revision":7}"#);
        (state.history_floor, state.importing) = (6, Some("b".to_owned()));
        let stored = state.encode();
        let expected =
            br#"{"format":1,"store":"0a","revision":7,"history_floor":6,"importing":"b"}"#;
        assert_eq!(stored, expected);
        assert_eq!(State::decode(&stored).expect("parses"), state);
        let newer = br#"{"format":2,"store":"0a","revision":7}"#;
        assert!(State::decode(newer).expect_err("is newer").to_string().contains("format 2"));
        assert!(State::decode(b"").is_err());
    }

    #[test]
    fn golden_session() {
        let layout = layout();
        let key = StoredSession::key(&layout, SessionId::new(0xab));
        assert_eq!(key, "/p/engine/sessions/00000000000000ab");
        let live = br#"{"label":"node \"1\"","opened_at_ms":10,"oldest_read":3,"last_sequence":9}"#;
        assert_eq!(StoredSession::encode(&SessionRecord::new(info(None))), live);
        let record = SessionRecord::without_outcomes(info(Some(5)));
        let ended = StoredSession::encode(&record);
        assert_eq!(
            ended,
            br#"{"label":"node \"1\"","opened_at_ms":10,"oldest_read":3,"ended":5,"last_sequence":9,"floor":10}"#
        );
        let read = StoredSession::decode(&layout, &key, &ended).expect("parses");
        assert_eq!(read, record);
        assert!(StoredSession::decode(&layout, b"/p/engine/sessions/x", live).is_err());
        assert!(StoredSession::decode(&layout, &key, b"{}").is_err());
    }

    #[test]
    fn golden_block() {
        let id = BatchId { session: SessionId::new(0xab), sequence: 65_536 + 64 * 17 + 2 };
        assert_eq!(Block::key(&layout(), id), "/p/engine/outcomes/00000000000000ab/011");
        let mut block = Block::default();
        block.remember(66, Memo::Committed(Revision(150)));
        block.remember(64, Memo::Conflict(3));
        let stored = block.encode_to_vec();
        assert_eq!(stored, [0x08, 64, 0x12, 4, 7, 0, 0xac, 0x02]);
        assert_eq!(Block::read(&stored).expect("parses"), block);
        assert!(Block::read(&[0x08, 65]).is_err());
        assert_eq!(block.slot(66), Some((66, Memo::Committed(Revision(150)))));
        assert_eq!(block.slot(64), Some((64, Memo::Conflict(3))));
        assert_eq!((block.slot(65), block.slot(127)), (None, None));
        let (older, newer) = (block.slot(1), block.slot(65_536 + 66));
        assert!(older.is_some_and(|(held, _)| held > 1) && newer.is_none());
        block.remember(65_536 + 64, Memo::Conflict(0));
        assert!(block.slot(66).is_some_and(|(held, _)| held == 65_536 + 66), "it moved on");
    }

    #[test]
    fn golden_changes() {
        let changes = Changes {
            batches: vec![BatchChanges {
                revision: 5,
                put: vec![Bytes::from_static(b"/a")],
                passing: vec![Passing {
                    key: Bytes::from_static(b"/b"),
                    value: Bytes::from_static(b"v"),
                }],
                removed: vec![Bytes::from_static(b"/c")],
                ranges: vec![Span {
                    first: Bytes::from_static(b"/d"),
                    last: Bytes::from_static(b"/e"),
                }],
            }],
        };
        let expected: &[u8] = &[
            0x0a, 29, 0x08, 5, 0x12, 2, b'/', b'a', 0x1a, 7, 0x0a, 2, b'/', b'b', 0x12, 1, b'v',
            0x22, 2, b'/', b'c', 0x2a, 8, 0x0a, 2, b'/', b'd', 0x12, 2, b'/', b'e',
        ];
        assert_eq!(changes.encode_to_vec(), expected);
        assert_eq!(Changes::read(expected).expect("parses"), changes);
    }

    proptest! {
        #[test]
        fn garbage_is_refused_without_panic(key: Vec<u8>, stored: Vec<u8>, sequence: u64) {
            let _ = State::decode(&stored);
            let _ = StoredSession::decode(&layout(), &key, &stored);
            let _ = Changes::read(&stored);
            if let Ok(block) = Block::read(&stored) {
                let _ = block.slot(sequence);
            }
        }
    }
}
