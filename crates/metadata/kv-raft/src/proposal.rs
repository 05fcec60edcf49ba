//! What a log entry proposes, and its stored form, version 1.
//!
//! Fields are as in `kv::codec`.
//!
//! ```text
//! proposal  version (1 byte: 1), kind (1 byte), body
//!  kind 1   a group: count (4), demands
//!  kind 2   import: count (4), events
//!  kind 3   the import's end: revision (8), count (4), sessions
//! ```
//!
//! An entry holds requests, not their results, because a guard must see everything before it in the log and only the log
//! decides that order. One entry carries all requests that waited during the previous sync, so they share one append and
//! one sync on each replica.

use bytes::{BufMut as _, BytesMut};
use kv::codec::{In, Out};
use kv::engine::Demand;
use kv::{Event, KvError, SessionInfo};
use types::Revision;

use super::types::Payload;

const VERSION: u8 = 1;

/// What a log entry proposes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Proposal {
    /// Demands, to be evaluated in order.
    Group(Vec<Demand>),
    /// Records of another store.
    Import(Vec<Event>),
    /// All records were imported.
    Imported { revision: Revision, sessions: Vec<SessionInfo> },
}

impl Proposal {
    /// Its stored form.
    pub(crate) fn encode(&self) -> Payload {
        let mut out = Out(BytesMut::with_capacity(256));
        out.0.put_u8(VERSION);
        match self {
            Self::Group(demands) => {
                out.0.reserve(demands.iter().map(Demand::waiting_bytes).sum());
                out.0.put_u8(1);
                out.all(demands, Out::demand);
            }
            Self::Import(events) => {
                out.0.put_u8(2);
                out.all(events, Out::event);
            }
            Self::Imported { revision, sessions } => {
                out.0.put_u8(3);
                out.0.put_u64(revision.0);
                out.all(sessions, Out::session);
            }
        }
        Payload(out.0.freeze())
    }

    /// Reads [`Self::encode`]'s form; keys and values share its memory.
    ///
    /// # Errors
    /// [`KvError::Corrupt`] when it is damaged, or of a newer version.
    pub(crate) fn decode(payload: &Payload) -> Result<Self, KvError> {
        let mut input = In(payload.0.clone());
        match input.u8() {
            Some(VERSION) => {}
            version => {
                return Err(KvError::Corrupt(format!(
                    "a log entry has version {version:?}, and this program knows only {VERSION}"
                )));
            }
        }
        let proposal = read_proposal(&mut input).filter(|_| input.0.is_empty());
        proposal.ok_or_else(|| KvError::Corrupt("a log entry does not parse".to_owned()))
    }
}

fn read_proposal(input: &mut In) -> Option<Proposal> {
    Some(match input.u8()? {
        1 => Proposal::Group(input.all(In::demand)?),
        2 => Proposal::Import(input.all(In::event)?),
        3 => Proposal::Imported {
            revision: Revision(input.u64()?),
            sessions: input.all(In::session)?,
        },
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kv::{Batch, Guard, Key, KeyRange, Write};
    use proptest::prelude::*;
    use types::{BatchId, SessionId, UnixMillis};

    use super::*;

    fn key(n: u8) -> Key {
        Key::control(&format!("/k{n}")).expect("a path")
    }

    fn every_kind(n: u8, value: Vec<u8>) -> Vec<Proposal> {
        let range = KeyRange::prefix(&key(n));
        let id = BatchId { session: SessionId::new(u64::from(n) + 1), sequence: 7 };
        let mut batch = Batch::default();
        batch
            .guard(Guard::Absent(key(1)))
            .guard(Guard::Revision(key(2), Revision(9)))
            .guard(Guard::Exists(key(3)))
            .guard(Guard::EmptyRange(range.clone()))
            .guard(Guard::AtMost(key(4), -3))
            .put(key(5), value.clone())
            .write(Write::PutStamped(key(6), value.clone().into(), Bytes::new()))
            .write(Write::Delete(key(7)))
            .write(Write::DeleteRange(range))
            .write(Write::Add(key(8), i64::MIN));
        let info = SessionInfo {
            id: id.session,
            label: "gateway".to_owned(),
            opened_at: UnixMillis(1),
            oldest_read: Revision(2),
            ended: n.is_multiple_of(2).then_some(Revision(3)),
            last_sequence: 4,
        };
        let event = |value: Option<Vec<u8>>| Event {
            key: key(n),
            value: value.map(Bytes::from),
            revision: Revision(5),
        };
        vec![
            Proposal::Group(vec![
                Demand::Commit { id, batch },
                Demand::OpenSession {
                    id: id.session,
                    label: info.label.clone(),
                    now: info.opened_at,
                },
                Demand::ReportOldestRead { id: id.session, oldest: Revision(8) },
                Demand::EndSession { id: id.session },
            ]),
            Proposal::Import(vec![event(Some(value)), event(None)]),
            Proposal::Imported { revision: Revision(6), sessions: vec![info] },
        ]
    }

    #[test]
    fn the_stored_form_is_golden() {
        let mut batch = Batch::default();
        batch.guard(Guard::Exists(key(1))).put(key(2), "v");
        let id = BatchId { session: SessionId::new(0x0a), sequence: 3 };
        let encoded = Proposal::Group(vec![Demand::Commit { id, batch }]).encode();
        let expected: &[u8] = b"\x01\x01\0\0\0\x01\
            \x01\0\0\0\0\0\0\0\x0a\0\0\0\0\0\0\0\x03\
            \0\0\0\x01\x03\0\0\0\x03/k1\
            \0\0\0\x01\x01\0\0\0\x03/k2\0\0\0\x01v";
        assert_eq!(encoded.0, expected);
    }

    #[test]
    fn the_ends_of_ranges_need_not_be_keys() {
        let longest = Key::new(vec![b'/'; ::types::limits::KV_KEY_MAX_BYTES]).expect("a key");
        let [control, data] = Key::spaces();
        let raw = |bytes: &'static [u8]| Key::new(Bytes::from_static(bytes)).expect("a key");
        let (last, token) = (raw(b"t\xff\xff\xff\xff\xff"), raw(b"t\x01\x02\x03\xff\xff"));
        let behind = KeyRange::new(key(1).min(longest.clone()), longest.successor());
        for range in [control, data, last, token].iter().map(KeyRange::prefix).chain(behind) {
            let mut batch = Batch::default();
            batch.guard(Guard::EmptyRange(range.clone())).write(Write::DeleteRange(range));
            let id = BatchId { session: SessionId::new(1), sequence: 1 };
            let group = Proposal::Group(vec![Demand::Commit { id, batch }]);
            assert_eq!(Proposal::decode(&group.encode()).expect("parses"), group);
        }
    }

    #[test]
    fn a_newer_version_is_named() {
        let refused = Proposal::decode(&Payload(Bytes::from_static(b"\x02\x01")));
        assert!(refused.expect_err("newer").to_string().contains("version Some(2)"));
    }

    proptest! {
        #[test]
        fn round_trip(n: u8, value: Vec<u8>) {
            for proposal in every_kind(n, value) {
                prop_assert_eq!(Proposal::decode(&proposal.encode()).expect("parses"), proposal);
            }
        }

        #[test]
        fn what_is_cut_or_garbled_is_refused_without_panic(n: u8, at: usize, byte: u8) {
            for proposal in every_kind(n, vec![1; 9]) {
                let whole = proposal.encode().0;
                let at = at % whole.len();
                let _ = Proposal::decode(&Payload(whole.slice(..at))).expect_err("cut");
                let mut garbled = whole.to_vec();
                garbled[at] = byte;
                let _ = Proposal::decode(&Payload(garbled.into()));
            }
        }
    }
}
