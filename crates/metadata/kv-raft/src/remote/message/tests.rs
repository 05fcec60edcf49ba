//! Messages of the wire: each survives its bytes, the bytes are golden, and what is damaged is an error and never a panic.

use std::collections::{BTreeMap, BTreeSet};

use kv::engine::Done;
use kv::{BatchTooLarge, KvError, Outcome};
use openraft::EntryPayload;
use proptest::prelude::*;
use types::{DriveId, NodeId, Revision};

use super::super::super::census::{Holds, Running, Spot};
use super::super::super::ids::ReplicaNode;
use super::super::super::machine::RangeHash;
use super::super::super::types::{Membership, StoredMembership};
use super::*;

fn id(drive: u64) -> ReplicaId {
    ReplicaId { drive: DriveId::new(drive), incarnation: 7 }
}

fn at(index: u64) -> LogId {
    LogId { leader_id: Vote::new(2, id(1)).leader_id, index }
}

fn membership() -> Membership {
    let node = |n| ReplicaNode { node: NodeId::new(n), place: format!("/d{n}") };
    let nodes: BTreeMap<_, _> = (1..4).map(|n| (id(n), node(n))).collect();
    Membership::new(vec![BTreeSet::from([id(1), id(2)])], nodes).expect("is valid")
}

fn questions() -> Vec<What> {
    let vote = Vote::new(2, id(1));
    let entry = |index, payload| Entry { log_id: at(index), payload };
    let entries = vec![
        entry(5, EntryPayload::Blank),
        entry(6, EntryPayload::Normal(Payload(Bytes::from_static(b"abc")))),
        entry(7, EntryPayload::Membership(membership())),
    ];
    let leadership_transfer_from = Some(Vote::new_committed(1, id(3)));
    let vote_request = VoteRequest { vote, last_log_id: Some(at(9)), leadership_transfer_from };
    vec![
        What::Ask(Ask::Append(AppendRequest {
            vote: Vote::new_committed(2, id(1)),
            prev_log_id: Some(at(4)),
            entries,
            leader_commit: None,
        })),
        What::Ask(Ask::Vote(vote_request.clone())),
        What::Ask(Ask::PreVote(VoteRequest::new(vote, None))),
        What::Ask(Ask::Transfer(TransferRequest::new(vote, id(3), Some(at(1))))),
        What::Ask(Ask::Propose(Payload(Bytes::from_static(b"xyz")))),
        What::Ask(Ask::ReadIndex),
        What::Ask(Ask::Hash(9)),
        What::Snapshot(
            vote,
            SnapshotMeta {
                last_log_id: Some(at(8)),
                last_membership: StoredMembership::new(Some(at(7)), membership()),
            },
        ),
    ]
}

fn report() -> Report {
    let spot = |drive, holds| Spot {
        drive: DriveId::new(drive),
        node: ReplicaNode { node: NodeId::new(1), place: "/d".to_owned() },
        holds,
    };
    let running =
        |applied| Running { id: id(1), applied, is_well: true, room: Some(5), disk_bytes: None };
    let empty = Holds::Nothing { may_fill: true, is_ready: false, aside: vec![3, 4] };
    Report {
        spots: vec![
            spot(1, Holds::Open(running(None))),
            spot(2, Holds::Open(running(Some(9)))),
            spot(3, Holds::Closed(id(3))),
            spot(4, Holds::Foreign),
            spot(5, empty),
            spot(6, Holds::Unclear),
        ],
        lost: BTreeMap::from([(id(7), "why".to_owned())]),
        known: vec![crate::fence::Claim { id: id(8), term: 2, index: 9 }],
        make: vec![DriveId::new(5)],
        voters: Some((9, vec![id(1), id(2)])),
    }
}

fn asked(from: Option<ReplicaId>, ask: What) -> Bytes {
    said(Asked::Replica { from, to: id(2), ask })
}

fn said(what: Asked) -> Bytes {
    Question { history: HistoryId::from_u64(0xff).expect("is one"), what }.encode()
}

fn answers() -> Vec<Answer> {
    let vote = Vote::new_committed(2, id(1));
    let told = |told| Answer::Told(told);
    let results = vec![
        Ok(Done::Outcome(Outcome::Committed(Revision(5)))),
        Ok(Done::Outcome(Outcome::Conflict(3))),
        Ok(Done::Outcome(Outcome::Fenced)),
        Ok(Done::Outcome(Outcome::Unknown)),
        Ok(Done::Unit),
        Ok(Done::Revision(Revision(6))),
        Err(KvError::Unavailable("a".to_owned())),
        Err(KvError::Full("b".to_owned())),
        Err(KvError::Corrupt("c".to_owned())),
        Err(KvError::Compacted(Revision(7))),
        Err(KvError::SnapshotExpired),
        Err(KvError::TooLarge(BatchTooLarge::Operations(1))),
        Err(KvError::TooLarge(BatchTooLarge::Bytes(2))),
        Err(KvError::TooLarge(BatchTooLarge::Value(3))),
        Err(KvError::TooLarge(BatchTooLarge::Range)),
    ];
    vec![
        Answer::None("why".to_owned()),
        told(Told::Append(AppendAnswer::Success)),
        told(Told::Append(AppendAnswer::PartialSuccess(Some(at(3))))),
        told(Told::Append(AppendAnswer::Conflict)),
        told(Told::Append(AppendAnswer::HigherVote(vote))),
        told(Told::Vote(VoteAnswer { vote, vote_granted: true, last_log_id: Some(at(3)) })),
        told(Told::Transfer(Ok(()))),
        told(Told::Transfer(Err(TransferLeaderError::VoteChanged {
            expected: vote,
            actual: Vote::new(3, id(2)),
        }))),
        told(Told::Transfer(Err(TransferLeaderError::LogNotFlushed {
            expected: Some(at(3)),
            actual: None,
        }))),
        told(Told::Proposed(Proposed::Done(results))),
        told(Told::Proposed(Proposed::NotHere)),
        told(Told::Proposed(Proposed::Doubtful("d".to_owned()))),
        told(Told::ReadIndex(ReadIndex::At(4))),
        told(Told::ReadIndex(ReadIndex::NotHere("e".to_owned()))),
        told(Told::Hashes(vec![RangeHash { prefix: vec![1, 2], count: 3, hash: 4 }])),
        Answer::Installed(vote),
        Answer::Report(report()),
    ]
}

/// What is read is written again in the same way, and no part of it is a message.
fn goes_there_and_back(bytes: &Bytes, again: impl Fn(Bytes) -> Result<Bytes, Unread>) {
    assert_eq!(again(bytes.clone()).as_ref(), Ok(bytes));
    for len in 0..bytes.len() {
        assert!(again(bytes.slice(..len)).is_err(), "{len} of {bytes:?}");
    }
    let longer = Bytes::from([&bytes[..], &[0]].concat());
    assert!(again(longer).is_err());
    let newer = Bytes::from([&[2], &bytes[1..]].concat());
    assert!(again(newer).is_err_and(|why| why.contains("version 2")));
}

#[test]
fn every_message_goes_there_and_back() {
    let questions = questions().into_iter().map(|ask| asked(Some(id(1)), ask));
    for question in questions.chain([said(Asked::Report(report()))]) {
        goes_there_and_back(&question, |bytes| Question::decode(bytes).map(|q| q.encode()));
    }
    for answer in answers() {
        goes_there_and_back(&answer.encode(), |bytes| Answer::decode(bytes).map(|a| a.encode()));
    }
}

/// By these nodes of different releases understand each other: a change of any is another version.
#[test]
fn witnesses_are_golden_and_come_back() {
    let seen = || Witnesses { leader: Vote::new(2, id(1)).leader_id, voters: vec![id(3)] };
    let body = [&2u64.to_be_bytes()[..], &id(1).to_bytes(), &[0, 0, 0, 1], &id(3).to_bytes()];
    let ending = |kind: u8| [&[kind][..], &body.concat()].concat();
    for (kind, ask) in [(9, Ask::WitnessedIndex(seen())), (10, Ask::Witness(seen()))] {
        let bytes = asked(None, What::Ask(ask));
        assert!(bytes.ends_with(&ending(kind)), "{bytes:?}");
        assert_eq!(Question::decode(bytes.clone()).expect("parses").encode(), bytes);
    }
    let bytes = Answer::Told(Told::Witnessed(seen())).encode();
    assert_eq!(bytes[1..], ending(9));
    assert_eq!(Answer::decode(bytes.clone()).expect("parses").encode(), bytes);
}

#[test]
fn the_bytes_are_golden() {
    let sum = |messages: Vec<Bytes>| twox_hash::XxHash3_64::oneshot(&messages.concat());
    let read_index = asked(None, What::Ask(Ask::ReadIndex));
    let expected: &[u8] = b"\x01\0\0\0\0\0\0\0\xff\x01\x00\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x07\x06";
    assert_eq!(read_index, expected);
    assert_eq!(
        Answer::Told(Told::ReadIndex(ReadIndex::At(4))).encode(),
        &b"\x01\x05\0\0\0\0\0\0\0\0\x04"[..]
    );
    let questions = questions().into_iter().map(|ask| asked(None, ask));
    assert_eq!(sum(questions.collect()), QUESTIONS);
    assert_eq!(sum(answers().iter().map(Answer::encode).collect()), ANSWERS);
}

/// Checksums of all questions, and of all answers, one behind the other.
const QUESTIONS: u64 = 11_215_455_791_442_528_711;
const ANSWERS: u64 = 8_208_459_114_393_248_013;

proptest! {
    #[test]
    fn garbage_is_refused_without_panic(kind in 0..9_u8, bytes: Vec<u8>) {
        let _ = Answer::decode([&[1, kind], &bytes[..]].concat().into());
        let head = [1, 0, 0, 0, 0, 0, 0, 0, 7];
        let _ = Question::decode([&head[..], &[0], &bytes].concat().into());
        let _ = Question::decode([&head[..], &[1, 0], &[0; 16], &[kind], &bytes].concat().into());
    }
}
