//! Filling a machine from another store.

use bytes::Bytes;
use kv::engine::{Demand, Done};
use kv::{Batch, Event, Key, KvError, Outcome, SessionInfo};
use types::{BatchId, ErrorKind, Revision, SessionId, UnixMillis};

use super::super::{Machine, MemoryPlace};
use super::{entry, in_memory};
use crate::proposal::Proposal;

fn key(n: u8) -> Key {
    Key::control(&format!("/k/{n}")).expect("a key")
}

fn event(n: u8, value: Option<&'static str>, revision: u64) -> Event {
    Event { key: key(n), value: value.map(Bytes::from), revision: Revision(revision) }
}

fn session(ended: Option<u64>, last_sequence: u64) -> SessionInfo {
    SessionInfo {
        id: SessionId::new(1),
        label: "writer".to_owned(),
        opened_at: UnixMillis(1),
        oldest_read: Revision(3),
        ended: ended.map(Revision),
        last_sequence,
    }
}

fn commit(sequence: u64, n: u8) -> Proposal {
    let mut batch = Batch::default();
    batch.put(key(n), "new");
    let id = BatchId { session: SessionId::new(1), sequence };
    Proposal::Group(vec![Demand::Commit { id, batch }])
}

/// Applies one entry with one answer.
fn apply(machine: &Machine, index: u64, proposal: &Proposal) -> Result<Done, KvError> {
    let mut answers = machine.apply_group(vec![entry(index, proposal)]).expect("applies");
    let mut answers = answers.pop().expect("one entry").0;
    assert_eq!(answers.len(), 1);
    answers.pop().expect("one answer")
}

#[test]
fn a_machine_is_filled_and_then_serves() {
    let place = MemoryPlace::default();
    let machine = in_memory(&place);
    let handle = machine.handle();
    let first = Proposal::Import(vec![event(1, Some("a"), 7), event(2, Some("b"), 3)]);
    assert!(matches!(apply(&machine, 1, &first), Ok(Done::Unit)));
    assert_eq!(handle.get(&key(1)).expect_err("is being filled").kind(), ErrorKind::Unavailable);
    let refused = apply(&machine, 2, &commit(10, 5)).expect_err("is being filled");
    assert_eq!(refused.kind(), ErrorKind::Unavailable);
    // The process ends on the way: it still is being filled.
    drop(machine);
    let machine = in_memory(&place);
    let handle = machine.handle();
    assert!(handle.revision().is_err() && handle.applied().importing);
    let more =
        Proposal::Import(vec![event(2, None, 4), event(3, Some("c"), 9), event(1, Some("z"), 5)]);
    assert!(matches!(apply(&machine, 3, &more), Ok(Done::Unit)));
    let early = Proposal::Imported { revision: Revision(8), sessions: vec![] };
    assert!(apply(&machine, 4, &early).is_err(), "a record is newer than that");
    let end = Proposal::Imported { revision: Revision(20), sessions: vec![session(None, 9)] };
    assert!(matches!(apply(&machine, 5, &end), Ok(Done::Unit)));
    assert_eq!(handle.revision().expect("answers"), Revision(20));
    let read = |n| handle.get(&key(n)).expect("reads").map(|found| (found.value, found.revision.0));
    assert_eq!(read(1), Some((Bytes::from("z"), 5)), "of one that comes twice, the later counts");
    assert_eq!(read(2), None);
    assert_eq!(read(3), Some((Bytes::from("c"), 9)));
    assert!(matches!(
        handle.history().expect("is open").watch(&key(0), Revision(19)),
        Err(KvError::Compacted(_))
    ));
    assert_eq!(handle.sessions().expect("answers"), [session(None, 9)]);
    let outcome = |index, sequence| match apply(&machine, index, &commit(sequence, 5)) {
        Ok(Done::Outcome(outcome)) => outcome,
        other => panic!("{other:?}"),
    };
    assert_eq!(outcome(6, 9), Outcome::Unknown, "what came of it is not known here");
    assert_eq!(outcome(7, 10), Outcome::Committed(Revision(21)));
    assert_eq!(outcome(8, 10), Outcome::Committed(Revision(21)));
    assert!(apply(&machine, 9, &first).is_err(), "it is not empty any more");
    assert_eq!(read(1), Some((Bytes::from("z"), 5)));
}

#[test]
fn only_an_empty_machine_is_filled() {
    let machine = in_memory(&MemoryPlace::default());
    let id = SessionId::new(1);
    let open = Demand::OpenSession { id, label: String::new(), now: UnixMillis(1) };
    machine.apply_group(vec![entry(1, &Proposal::Group(vec![open]))]).expect("applies");
    for (index, proposal) in [
        (2, Proposal::Import(vec![event(1, Some("a"), 7)])),
        (3, Proposal::Imported { revision: Revision(9), sessions: vec![session(Some(3), 1)] }),
    ] {
        let refused = apply(&machine, index, &proposal).expect_err("is refused");
        assert!(refused.to_string().contains("only an empty one"), "{refused}");
    }
    let handle = machine.handle();
    assert_eq!(handle.revision().expect("answers"), Revision(0));
    assert_eq!(handle.applied().index(), Some(3));
}
