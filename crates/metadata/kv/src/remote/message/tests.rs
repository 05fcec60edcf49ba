//! Messages: each survives its bytes, the bytes are golden, and what is damaged is an error and never a panic.

use proptest::prelude::*;
use types::{BatchId, SessionId, UnixMillis};

use super::*;
use crate::{Batch, BatchTooLarge, Guard, Outcome, Write};

fn key(text: &str) -> Key {
    Key::control(text).expect("a path")
}

fn questions(value: &Bytes) -> Vec<Question> {
    let range = KeyRange::prefix(&key("/a"));
    let id = SessionId::new(5);
    let mut batch = Batch::default();
    batch.guard(Guard::Revision(key("/a"), Revision(9))).put(key("/a"), value.clone());
    batch.write(Write::DeleteRange(range.clone()));
    let commit = Demand::Commit { id: BatchId { session: id, sequence: 6 }, batch };
    let open = Demand::OpenSession { id, label: "gateway".to_owned(), now: UnixMillis(7) };
    vec![
        Question::Get(vec![key("/a"), key("/b")]),
        Question::Get(vec![]),
        Question::Scan(range.clone(), 1, Direction::Forward),
        Question::Scan(range, limits::KV_SCAN_MAX_ENTRIES, Direction::Backward),
        Question::Change(commit),
        Question::Change(open),
        Question::Change(Demand::ReportOldestRead { id, oldest: Revision(8) }),
        Question::Change(Demand::EndSession { id }),
        Question::Sessions,
        Question::Revision,
        Question::Status,
        Question::Snapshot(None),
        Question::Snapshot(Some(Duration::from_millis(1500))),
        Question::Watch(key("/a"), Revision(3)),
        // Shorter than any key.
        Question::Watch(Key::spaces()[1].clone(), Revision(0)),
    ]
}

#[test]
fn floors_are_golden_and_come_back() {
    let question = Question::GetFrom(ReadFloor::at(Revision(3)), vec![key("/a")]);
    let bytes = question.encode();
    assert_eq!(bytes[..11], *b"\x01\x09\x01\0\0\0\0\0\0\0\x03");
    assert_eq!(bytes[11..], Question::Get(vec![key("/a")]).encode()[2..]);
    assert_eq!(Question::decode(bytes), Ok(question));
    let answer = || Answer::FoundFrom(ReadFloor::default(), vec![None]);
    let bytes = encode_answer(&Ok(answer()));
    assert_eq!(bytes, &b"\x01\x09\0\0\0\0\x01\0"[..]);
    assert_eq!(decode_answer(bytes).expect("parses").expect("is no refusal"), answer());
}

fn status() -> KvStatus {
    let state = [
        MemberState::Leader,
        MemberState::Follower,
        MemberState::Learner,
        MemberState::Candidate,
        MemberState::Down,
    ];
    let member = |(number, state): (u64, MemberState)| MemberStatus {
        id: format!("drive {number}"),
        drive: DriveId::new(number),
        state,
        applied: (number > 0).then_some(number),
        lag: (number > 1).then_some(2),
        disk_bytes: (number > 2).then_some(3),
        trouble: (number > 3).then(|| "it is away".to_owned()),
    };
    KvStatus {
        engine: "raft",
        replicas: 3,
        disk_bytes: 4,
        commits: 5,
        syncs: 6,
        members: (0..).zip(state).map(member).collect(),
        ..KvStatus::default()
    }
}

#[test]
fn a_lapse_of_the_lease_reaches_a_process_without_a_replica() {
    let received = |status: &KvStatus| {
        let bytes = encode_answer(&Ok(Answer::Status(status.clone())));
        decode_answer(bytes).expect("parses").expect("is no refusal")
    };
    let mut lapsed = status();
    lapsed.add_lapse(Some("the line is slow"));
    let of_leader = lapsed.members[0].trouble.as_deref();
    let words =
        "writes fail, because no leader gets timely answers from a majority: the line is slow";
    assert_eq!(of_leader, Some(words), "release 0.4 sends these words");

    let mut troubled = status();
    troubled.members.iter_mut().for_each(|member| member.trouble = Some("it is slow".to_owned()));
    troubled.add_lapse(None);
    assert!(troubled.members[0].trouble.as_ref().is_some_and(|it| it.starts_with("it is slow; ")));

    for status in [lapsed, troubled] {
        assert!(status.refuses_writes);
        assert_eq!(received(&status), Answer::Status(status));
    }
}

fn answers(value: &Bytes) -> Vec<Result<Answer, KvError>> {
    let found = Versioned { value: value.clone(), revision: Revision(2) };
    let entry = Entry { key: key("/a"), value: value.clone(), revision: Revision(3) };
    let event = |value| Event { key: key("/a"), value, revision: Revision(4) };
    let session = |ended| SessionInfo {
        id: SessionId::new(5),
        label: "gateway".to_owned(),
        opened_at: UnixMillis(6),
        oldest_read: Revision(7),
        ended,
        last_sequence: 8,
    };
    let server =
        BatchTooLarge::Server { operations: 1, most_operations: 2, bytes: 3, most_bytes: 4 };
    let mut all = vec![
        Ok(Answer::Found(vec![Some(found), None])),
        Ok(Answer::Page(Page { entries: vec![entry], more: true })),
        Ok(Answer::Page(Page::default())),
        Ok(Answer::Sessions(vec![session(None), session(Some(Revision(9)))])),
        Ok(Answer::Revision(Revision(1))),
        Ok(Answer::Status(status())),
        Ok(Answer::Events(vec![event(Some(value.clone())), event(None)])),
        Ok(Answer::Events(vec![])),
        Ok(Answer::Closed),
    ];
    let outcomes =
        [Outcome::Committed(Revision(1)), Outcome::Conflict(2), Outcome::Fenced, Outcome::Unknown];
    let done =
        outcomes.map(Done::Outcome).into_iter().chain([Done::Unit, Done::Revision(Revision(3))]);
    all.extend(done.map(|done| Ok(Answer::Done(done))));
    let errors = [
        KvError::Unavailable("a".to_owned()),
        KvError::Full("b".to_owned()),
        KvError::Corrupt("c".to_owned()),
        KvError::Compacted(Revision(7)),
        KvError::SnapshotExpired,
        BatchTooLarge::Operations(1).into(),
        BatchTooLarge::Bytes(2).into(),
        BatchTooLarge::Value(3).into(),
        BatchTooLarge::Range.into(),
        server.into(),
    ];
    all.extend(errors.map(Err));
    all
}

/// By these nodes of different releases understand each other: a change of any is another version.
#[test]
fn the_bytes_are_golden() {
    let value = Bytes::from_static(b"v");
    assert_eq!(Question::Get(vec![key("/a")]).encode(), &b"\x01\x01\0\0\0\x01\0\0\0\x02/a"[..]);
    let found = Versioned { value: value.clone(), revision: Revision(5) };
    assert_eq!(
        encode_answer(&Ok(Answer::Found(vec![Some(found), None]))),
        &b"\x01\x01\0\0\0\x02\x01\0\0\0\x01v\0\0\0\0\0\0\0\x05\0"[..]
    );
    let sum = |messages: Vec<Bytes>| twox_hash::XxHash3_64::oneshot(&messages.concat());
    let questions = sum(questions(&value).iter().map(Question::encode).collect());
    let answers = sum(answers(&value).iter().map(encode_answer).collect());
    assert_eq!((questions, answers), (QUESTIONS, ANSWERS));
}

/// Checksums of all questions, and of all answers, one behind the other.
const QUESTIONS: u64 = 2_157_406_657_336_192_340;
const ANSWERS: u64 = 13_976_762_546_167_555_826;

#[test]
fn a_newer_version_is_named() {
    let newer = Bytes::from_static(b"\x02\x05");
    assert!(Question::decode(newer.clone()).is_err_and(|why| why.contains("version 2")));
    assert!(decode_answer(newer).is_err_and(|why| why.contains("version 2")));
}

#[test]
fn no_more_is_taken_than_may_be_asked_for() {
    let keys = |count| Question::Get(vec![key("/a"); count]).encode();
    assert!(Question::decode(keys(KEYS_MAX)).is_ok());
    assert!(Question::decode(keys(KEYS_MAX + 1)).is_err());
    let scan = |limit| Question::Scan(KeyRange::prefix(&key("/a")), limit, Direction::Forward);
    assert!(Question::decode(scan(0).encode()).is_err());
    assert!(Question::decode(scan(limits::KV_SCAN_MAX_ENTRIES + 1).encode()).is_err());
    // Counted, and not there.
    assert!(decode_answer(Bytes::from_static(b"\x01\x07\xff\xff\xff\xff\0\0\0\0")).is_err());
}

proptest! {
    #[test]
    fn every_message_goes_there_and_back(value: Vec<u8>) {
        let value = Bytes::from(value);
        for question in questions(&value) {
            prop_assert_eq!(Question::decode(question.encode()), Ok(question));
        }
        for answer in answers(&value) {
            let again = decode_answer(encode_answer(&answer)).expect("parses");
            prop_assert_eq!(format!("{again:?}"), format!("{answer:?}"));
        }
    }

    #[test]
    fn what_is_cut_or_garbled_is_refused_without_panic(at: usize, byte: u8) {
        let value = Bytes::from_static(b"value");
        let withstands = |whole: Bytes, is_read: &dyn Fn(Bytes) -> bool| {
            let at = at % whole.len();
            assert!(!is_read(whole.slice(..at)), "{at} of {whole:?}");
            let mut garbled = whole.to_vec();
            garbled[at] = byte;
            is_read(garbled.into());
        };
        for question in questions(&value) {
            withstands(question.encode(), &|bytes| Question::decode(bytes).is_ok());
        }
        for answer in answers(&value) {
            withstands(encode_answer(&answer), &|bytes| decode_answer(bytes).is_ok());
        }
    }

    #[test]
    fn garbage_is_refused_without_panic(kind in 0..10_u8, bytes: Vec<u8>) {
        let message = Bytes::from([&[1, kind], &bytes[..]].concat());
        let _ = Question::decode(message.clone());
        let _ = decode_answer(message);
    }
}
