//! The machine's own records, which stand beside the data in one ordered map, version 1.
//!
//! | key | value |
//! |---|---|
//! | `!format` | [`FORMAT`]: four bytes of magic, four of version |
//! | `!applied` | [`Applied`]: version (1 byte: 1), importing (1), revision (8), log id |
//! | `!membership` | version (1 byte: 1), log id, membership as in `membership.rs` |
//! | `!o` + session id + slot (4 bytes) | an outcome, as in `kv-fjall/src/record.rs` |
//! | `!s` + session id | a session, as in `kv-fjall/src/record.rs` |
//! | any key | revision (8 bytes), then the value, as in `kv-fjall/src/record.rs` |
//!
//! All integers are big-endian. `!` comes before every key space, so that no range of keys reaches these records.
//!
//! ```text
//! log id  0 | 1, term (8), leader: drive (8), incarnation (8); index (8)
//! ```

use bytes::{Buf, BufMut};
use kv::KvError;
use kv_fjall::Slice;
use kv_fjall::record::damaged;
use openraft::vote::RaftLeaderId as _;
use types::{BatchId, Revision, SessionId};

use super::super::ids::ReplicaId;
use super::super::membership;
use super::super::types::{LogId, StoredMembership, TypeConfig};

/// The format record of machines that this code reads and writes.
pub(super) const FORMAT: [u8; 8] = *b"UCRM\0\0\0\x01";
/// First byte of the keys of all records of the machine itself.
pub(super) const OWN: u8 = b'!';
/// Key of the format record.
pub(super) const FORMAT_KEY: &[u8] = b"!format";
/// Key of what is applied.
pub(super) const APPLIED_KEY: &[u8] = b"!applied";
/// Key of the membership.
pub(super) const MEMBERSHIP_KEY: &[u8] = b"!membership";
/// What the keys of sessions begin with.
pub(super) const SESSIONS: &[u8] = b"!s";
/// What the keys of outcomes begin with.
pub(super) const OUTCOMES: &[u8] = b"!o";

const VERSION: u8 = 1;

/// How far the machine is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Applied {
    /// The newest entry of the log that is in it.
    pub(crate) log_id: Option<LogId>,
    /// The newest revision.
    pub(crate) revision: Revision,
    /// Whether it is being filled from another store, and answers nothing yet.
    pub(crate) importing: bool,
}

impl Applied {
    /// The log index, if anything was applied.
    pub(crate) fn index(&self) -> Option<u64> {
        self.log_id.map(|id| id.index())
    }

    /// Its stored form.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION, u8::from(self.importing)];
        out.put_u64(self.revision.0);
        put_log_id(&mut out, self.log_id.as_ref());
        out
    }

    /// Reads [`Self::encode`]'s form.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, KvError> {
        Self::parse(bytes).ok_or_else(|| damaged("the record of what is applied does not parse"))
    }

    fn parse(mut bytes: &[u8]) -> Option<Self> {
        let input = &mut bytes;
        (input.try_get_u8().ok()? == VERSION).then_some(())?;
        let importing = match input.try_get_u8().ok()? {
            0 => false,
            1 => true,
            _ => return None,
        };
        let revision = Revision(input.try_get_u64().ok()?);
        let log_id = log_id(input)?;
        input.is_empty().then_some(Self { log_id, revision, importing })
    }
}

/// The stored form of a membership.
pub(crate) fn encode_membership(stored: &StoredMembership) -> Vec<u8> {
    let mut out = vec![VERSION];
    put_log_id(&mut out, stored.log_id().as_ref());
    out.extend_from_slice(&membership::encode(stored.membership()));
    out
}

/// Reads [`encode_membership`]'s form.
pub(crate) fn decode_membership(bytes: &[u8]) -> Result<StoredMembership, KvError> {
    parse_membership(bytes).ok_or_else(|| damaged("the record of the membership does not parse"))
}

fn parse_membership(mut bytes: &[u8]) -> Option<StoredMembership> {
    let input = &mut bytes;
    (input.try_get_u8().ok()? == VERSION).then_some(())?;
    let at = log_id(input)?;
    Some(StoredMembership::new(at, membership::decode(input)?))
}

/// Appends the stored form of a log id.
pub(crate) fn put_log_id(out: &mut impl BufMut, log_id: Option<&LogId>) {
    let Some(log_id) = log_id else { return out.put_u8(0) };
    let leader = log_id.committed_leader_id();
    out.put_u8(1);
    out.put_u64(leader.term);
    out.put_slice(&leader.node_id.to_bytes());
    out.put_u64(log_id.index());
}

/// Reads [`put_log_id`]'s form; `None` when it is not one.
pub(crate) fn log_id(input: &mut &[u8]) -> Option<Option<LogId>> {
    match input.try_get_u8().ok()? {
        0 => Some(None),
        1 => {
            let term = input.try_get_u64().ok()?;
            let leader = Leader::new(term, ReplicaId::take(input)?);
            Some(Some(LogId::new(leader, input.try_get_u64().ok()?)))
        }
        _ => None,
    }
}

type Leader = openraft::type_config::alias::CommittedLeaderIdOf<TypeConfig>;

/// The key of a session.
pub(super) fn session_key(id: SessionId) -> Slice {
    own(&kv_fjall::record::session_key(id))
}

/// The key of an outcome.
pub(super) fn outcome_key(id: BatchId) -> Slice {
    own(&kv_fjall::record::outcome_key(id))
}

fn own<const LEN: usize>(key: &[u8; LEN]) -> Slice {
    const { assert!(LEN < 16) };
    let mut own = [OWN; 16];
    own[1..=LEN].copy_from_slice(key);
    own[..=LEN].into()
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;
    use types::{DriveId, NodeId};

    use super::super::super::ids::ReplicaNode;
    use super::super::super::types::Membership;
    use super::*;

    /// A log id of the first leader of a term.
    pub(in super::super) fn at(term: u64, index: u64) -> LogId {
        let id = ReplicaId { drive: DriveId::new(0x0a), incarnation: 0x0b };
        LogId::new(Leader::new(term, id), index)
    }

    fn membership(places: &[String]) -> StoredMembership {
        let id = |n: usize| ReplicaId { drive: DriveId::new(n as u64), incarnation: 7 };
        let nodes: BTreeMap<_, _> = places
            .iter()
            .enumerate()
            .map(|(n, place)| (id(n), ReplicaNode { node: NodeId::new(3), place: place.clone() }))
            .collect();
        let config: BTreeSet<_> = nodes.keys().copied().take(2).collect();
        let membership = Membership::new(vec![config], nodes).expect("is valid");
        StoredMembership::new(Some(at(2, 5)), membership)
    }

    #[test]
    fn golden_applied() {
        let applied =
            Applied { log_id: Some(at(2, 0x0405)), revision: Revision(0x0203), importing: false };
        let expected: &[u8] = b"\x01\0\0\0\0\0\0\0\x02\x03\
            \x01\0\0\0\0\0\0\0\x02\
            \0\0\0\0\0\0\0\x0a\0\0\0\0\0\0\0\x0b\
            \0\0\0\0\0\0\x04\x05";
        assert_eq!(applied.encode(), expected);
        assert_eq!(Applied::decode(expected).expect("parses"), applied);
        assert_eq!(Applied::default().encode(), b"\x01\0\0\0\0\0\0\0\0\0\0");
    }

    #[test]
    fn golden_membership() {
        let stored = membership(&["/a".to_owned()]);
        let expected: &[u8] = b"\x01\
            \x01\0\0\0\0\0\0\0\x02\
            \0\0\0\0\0\0\0\x0a\0\0\0\0\0\0\0\x0b\
            \0\0\0\0\0\0\0\x05\
            \x01\0\0\0\x01\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x07\
            \0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x07\
            \0\0\0\0\0\0\0\x03\0\0\0\x02/a";
        assert_eq!(encode_membership(&stored), expected);
        assert_eq!(decode_membership(expected).expect("parses"), stored);
        let none = StoredMembership::default();
        assert_eq!(decode_membership(&encode_membership(&none)).expect("parses"), none);
    }

    #[test]
    fn golden_keys() {
        let id = BatchId { session: SessionId::new(7), sequence: 65_536 + 2 };
        assert_eq!(outcome_key(id), b"!o\0\0\0\0\0\0\0\x07\0\0\0\x02");
        assert_eq!(session_key(id.session), b"!s\0\0\0\0\0\0\0\x07");
        assert_eq!(FORMAT, [0x55, 0x43, 0x52, 0x4d, 0, 0, 0, 1]);
    }

    proptest! {
        #[test]
        fn round_trips(places in proptest::collection::vec("\\PC{0,9}", 1..5), revision: u64, importing: bool) {
            let stored = membership(&places);
            let bytes = encode_membership(&stored);
            prop_assert_eq!(decode_membership(&bytes).expect("parses"), stored);
            for cut in 0..bytes.len() {
                prop_assert!(decode_membership(&bytes[..cut]).is_err());
            }
            let applied = Applied { log_id: None, revision: Revision(revision), importing };
            prop_assert_eq!(Applied::decode(&applied.encode()).expect("parses"), applied);
        }

        #[test]
        fn garbage_is_refused_without_panic(bytes: Vec<u8>) {
            let _ = Applied::decode(&bytes);
            let _ = decode_membership(&bytes);
        }
    }
}
