//! The state is a function of the entries, and only of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use futures::stream;
use kv::engine::{Demand, Done, Seen, WINDOW_SLOTS};
use kv::{
    Batch, Direction, Guard, Key, KeyRange, KvError, Outcome, Page, SessionInfo, Versioned,
    Watcher as _, Write, encode_counter,
};
use kv_fjall::reader::{Cursor, Show, Shown};
use openraft::storage::RaftStateMachine as _;
use parking_lot::Mutex;
use proptest::prelude::*;
use runtime::{Entropy as _, Runtime, SimEntropy, spawn_thread};
use types::{BatchId, ErrorKind, Revision, SessionId, UnixMillis};

use super::super::record::Applied;
use super::super::store::{Changes, MachinePlace, MachineStore, MachineView};
use super::super::{Cause, Faults, Machine, MemoryPlace};
use super::workload::Model;
use super::{entry, in_memory, on_disk, options};
use crate::proposal::Proposal;
use crate::types::Entry;

fn key(n: u8) -> Key {
    Key::control(&format!("/k/{n}")).expect("a key")
}

fn all() -> KeyRange {
    KeyRange::prefix(&Key::control("/k/").expect("a key"))
}

fn put(n: u8, value: &'static str) -> Batch {
    let mut batch = Batch::default();
    batch.put(key(n), value);
    batch
}

fn commit(session: u64, sequence: u64, batch: Batch) -> Demand {
    let id = BatchId { session: SessionId::new(session), sequence };
    Demand::Commit { id, batch }
}

fn open_session(session: u64) -> Demand {
    Demand::OpenSession {
        id: SessionId::new(session),
        label: "writer".to_owned(),
        now: UnixMillis(1),
    }
}

fn guards() -> impl Strategy<Value = Guard> {
    prop_oneof![
        (0..6u8).prop_map(|n| Guard::Absent(key(n))),
        (0..6u8).prop_map(|n| Guard::Exists(key(n))),
        (0..6u8, 0..30u64).prop_map(|(n, at)| Guard::Revision(key(n), Revision(at))),
        Just(Guard::EmptyRange(all())),
        (0..3u8, -3..6i64).prop_map(|(n, most)| Guard::AtMost(key(n), most)),
    ]
}

fn writes() -> impl Strategy<Value = Write> {
    prop_oneof![
        4 => (0..6u8, 0..40usize).prop_map(|(n, len)| Write::Put(key(n), vec![n; len].into())),
        2 => (0..6u8).prop_map(|n| Write::Delete(key(n))),
        3 => (0..6u8, -2..3i64).prop_map(|(n, by)| Write::Add(key(n), by)),
        1 => (0..6u8).prop_map(|n| Write::PutStamped(key(n), Bytes::new(), Bytes::from("x"))),
        1 => Just(Write::DeleteRange(all())),
    ]
}

/// Few sessions, and sequences that share slots of their windows.
fn demands() -> impl Strategy<Value = Demand> {
    let batch =
        (proptest::collection::vec(guards(), 0..2), proptest::collection::vec(writes(), 0..3))
            .prop_map(|(guards, writes)| Batch { guards, writes, is_ordered: false });
    prop_oneof![
        8 => (1..6u64, 0..4u64, 0..3u64, batch)
            .prop_map(|(session, low, laps, batch)| commit(session, low + laps * WINDOW_SLOTS, batch)),
        3 => (1..6u64).prop_map(open_session),
        1 => (1..6u64, 0..20u64).prop_map(|(session, oldest)| Demand::ReportOldestRead {
            id: SessionId::new(session),
            oldest: Revision(oldest),
        }),
        1 => (1..6u64).prop_map(|session| Demand::EndSession { id: SessionId::new(session) }),
    ]
}

/// Sessions as another store had them: some live, some ended there.
fn brought_over() -> impl Strategy<Value = Vec<SessionInfo>> {
    let session = (any::<bool>(), 0..4u64).prop_map(|(lives, last)| (!lives, last));
    proptest::collection::vec(session, 0..5).prop_map(|sessions| {
        let numbered = (1..).zip(sessions);
        numbered.map(|(id, (ended, last))| session_info(id, ended, last)).collect()
    })
}

fn session_info(id: u64, ended: bool, last_sequence: u64) -> SessionInfo {
    SessionInfo {
        id: SessionId::new(id),
        label: "brought over".to_owned(),
        opened_at: UnixMillis(1),
        oldest_read: Revision(0),
        ended: ended.then_some(Revision(id)),
        last_sequence,
    }
}

fn imported(sessions: Vec<SessionInfo>) -> Proposal {
    Proposal::Imported { revision: Revision(9), sessions }
}

fn entries() -> impl Strategy<Value = Vec<Entry>> {
    let groups = proptest::collection::vec(proptest::collection::vec(demands(), 1..4), 1..40);
    (proptest::option::of(brought_over()), groups).prop_map(|(sessions, groups)| {
        let first = sessions.map(imported);
        let proposals = first.into_iter().chain(groups.into_iter().map(Proposal::Group));
        (1..).zip(proposals).map(|(index, proposal)| entry(index, &proposal)).collect()
    })
}

/// Applies entries in calls whose sizes come from the dice; what came of each, as text.
fn apply(machine: &Machine, mut entries: &[Entry], dice: &SimEntropy) -> Vec<String> {
    let mut told = Vec::new();
    while !entries.is_empty() {
        let (now, rest) = entries.split_at(entries.len().min(1 + dice.nonzero_u64() as usize % 7));
        let answers = machine.apply_group(now.to_vec()).expect("applies");
        told.extend(answers.iter().map(|answers| format!("{answers:?}")));
        entries = rest;
    }
    told
}

fn rest<'a>(machine: &Machine, entries: &'a [Entry]) -> &'a [Entry] {
    &entries[machine.handle().applied().index().unwrap_or(0) as usize..]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn calls_restarts_and_power_cuts_make_no_difference(entries in entries(), seed in 1..u64::MAX) {
        let dice = SimEntropy::new(seed);
        let alone = in_memory(&MemoryPlace::default());
        let mut expected = Vec::new();
        for entry in &entries {
            let answers = alone.apply_group(vec![entry.clone()]).expect("applies");
            expected.extend(answers.iter().map(|answers| format!("{answers:?}")));
        }
        let expected_hashes = alone.handle().hashes().expect("reads");

        let together = in_memory(&MemoryPlace::default());
        prop_assert_eq!(&apply(&together, &entries, &dice), &expected);
        prop_assert_eq!(&together.handle().hashes().expect("reads"), &expected_hashes);

        let place = MemoryPlace::default();
        let mut machine = in_memory(&place);
        for _ in 0..4 {
            let now = rest(&machine, &entries);
            let now = &now[..now.len() / 2];
            let from = entries.len() - rest(&machine, &entries).len();
            let told = apply(&machine, now, &dice);
            prop_assert_eq!(&told[..], &expected[from..from + now.len()]);
            if dice.nonzero_u64().is_multiple_of(2) {
                machine.handle().persist().expect("persists");
            }
            let persisted = machine.handle().status().persisted;
            drop(machine);
            if dice.nonzero_u64().is_multiple_of(2) {
                place.power_cut(dice.nonzero_u64());
            }
            machine = in_memory(&place);
            prop_assert!(machine.handle().applied().index() >= persisted);
        }
        let from = entries.len() - rest(&machine, &entries).len();
        let told = apply(&machine, rest(&machine, &entries), &dice);
        prop_assert_eq!(&told[..], &expected[from..]);
        prop_assert_eq!(&machine.handle().hashes().expect("reads"), &expected_hashes);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(6))]

    #[test]
    fn what_it_is_stored_in_makes_no_difference(entries in entries(), seed in 1..u64::MAX) {
        let dice = SimEntropy::new(seed);
        let memory = in_memory(&MemoryPlace::default());
        let expected = apply(&memory, &entries, &dice);
        let dir = tempfile::tempdir().expect("a directory");
        let half = entries.len() / 2;
        let machine = on_disk(dir.path());
        let mut told = apply(&machine, &entries[..half], &dice);
        machine.handle().persist().expect("persists");
        drop(machine);
        let machine = on_disk(dir.path());
        told.extend(apply(&machine, &entries[half..], &dice));
        prop_assert_eq!(told, expected);
        let hashes = |machine: &Machine| machine.handle().hashes().expect("reads");
        prop_assert_eq!(hashes(&machine), hashes(&memory));
    }
}

#[test]
fn a_long_log_comes_to_the_same_on_a_disk() {
    let model = Model::new();
    let dir = tempfile::tempdir().expect("a directory");
    let mut machine = on_disk(dir.path());
    let mut next = 1;
    for stretch in [3, 150, 1, 200, 64] {
        machine.apply_group(model.entries(next..=next + stretch)).expect("applies");
        next += stretch + 1;
        assert_eq!(model.check(&machine), Ok(next - 1));
        machine.handle().persist().expect("persists");
        drop(machine);
        machine = on_disk(dir.path());
        assert_eq!(model.check(&machine), Ok(next - 1));
    }
}

#[test]
fn only_the_two_sessions_that_ended_last_keep_their_outcomes() {
    let machine = in_memory(&MemoryPlace::default());
    let mut index = 0;
    let mut apply = |demands: Vec<Demand>| {
        index += 1;
        let entries = vec![entry(index, &Proposal::Group(demands))];
        machine.apply_group(entries).expect("applies").remove(0).0
    };
    for session in 1..=4 {
        apply(vec![open_session(session), commit(session, 9, put(1, "x"))]);
        apply(vec![Demand::EndSession { id: SessionId::new(session) }]);
    }
    let mut again = |session| match &apply(vec![commit(session, 9, put(1, "y"))])[..] {
        [Ok(Done::Outcome(outcome))] => *outcome,
        other => panic!("{other:?}"),
    };
    assert_eq!([again(1), again(2)], [Outcome::Unknown, Outcome::Unknown]);
    assert!(matches!([again(3), again(4)], [Outcome::Committed(_), Outcome::Committed(_)]));
    let hashes = machine.handle().hashes().expect("reads");
    let outcomes = hashes.ranges.iter().find(|range| range.prefix == b"!o").expect("some");
    assert_eq!(outcomes.count, 2);
}

/// Which outcomes go when sessions end must not depend on which ends come in one call.
#[test]
fn idle_sessions_that_were_brought_over_cost_others_no_outcomes() {
    let sessions = vec![session_info(3, false, 7), session_info(4, false, 7)];
    let mut proposals = vec![imported(sessions)];
    for session in [1, 2] {
        proposals.push(Proposal::Group(vec![
            open_session(session),
            commit(session, 9, put(1, "x")),
            Demand::EndSession { id: SessionId::new(session) },
        ]));
    }
    for session in [3, 4] {
        let end = Demand::EndSession { id: SessionId::new(session) };
        proposals.push(Proposal::Group(vec![end]));
    }
    let numbered = (1..).zip(&proposals);
    let entries: Vec<_> = numbered.map(|(index, proposal)| entry(index, proposal)).collect();
    let (together, alone) =
        (in_memory(&MemoryPlace::default()), in_memory(&MemoryPlace::default()));
    for entry in &entries {
        alone.apply_group(vec![entry.clone()]).expect("applies");
    }
    together.apply_group(entries[..1].to_vec()).expect("applies");
    together.apply_group(entries[1..].to_vec()).expect("applies");
    let hashes = |machine: &Machine| machine.handle().hashes().expect("reads");
    assert_eq!(hashes(&together), hashes(&alone));
    for session in [1, 2] {
        let id = BatchId { session: SessionId::new(session), sequence: 9 };
        assert!(matches!(alone.handle().seen(id), Seen::Decided(_)), "{session}");
    }
}

#[tokio::test]
async fn readers_wait_for_an_entry_and_watchers_see_it() {
    let mut machine = in_memory(&MemoryPlace::default());
    let handle = machine.handle();
    let mut watcher =
        handle.history().expect("is open").watch(&key(1), Revision(0)).expect("watches");
    let waiting = tokio::spawn({
        let handle = handle.clone();
        async move {
            handle.applied_at_least(2).await.expect("is applied");
            handle.get(&key(1)).expect("reads").expect("is there").value
        }
    });
    for (index, demand) in [(1, open_session(1)), (2, commit(1, 1, put(1, "x")))] {
        let entry = entry(index, &Proposal::Group(vec![demand]));
        machine.apply(stream::iter([Ok((entry, None))])).await.expect("applies");
    }
    assert_eq!(waiting.await.expect("ends"), "x");
    let seen = watcher.next().await.expect("events");
    assert!(matches!(seen, std::ops::ControlFlow::Continue(events) if events.len() == 1));
    drop(machine);
    assert!(matches!(watcher.next().await, Ok(std::ops::ControlFlow::Break(()))));
    assert_eq!(
        handle.applied_at_least(3).await.expect_err("closed").kind(),
        ErrorKind::Unavailable
    );
    assert_eq!(handle.get(&key(1)).expect_err("closed").kind(), ErrorKind::Unavailable);
}

/// A store whose disk fails when told.
struct Breaking {
    inner: Arc<dyn MachineStore>,
    switch: Arc<Switch>,
}

#[derive(Default)]
struct Switch {
    reads: AtomicBool,
    writes: AtomicBool,
    syncs: AtomicBool,
    /// How often it was written to; a write that has begun goes on when `gate` is open.
    written: AtomicU64,
    gate: Mutex<()>,
}

fn fault(is: &AtomicBool) -> Result<(), KvError> {
    if is.load(Ordering::Relaxed) {
        return Err(KvError::Corrupt("a bad block".to_owned()));
    }
    Ok(())
}

impl MachineStore for Breaking {
    fn write(&self, changes: Changes) -> Result<(), KvError> {
        fault(&self.switch.writes)?;
        self.switch.written.fetch_add(1, Ordering::Relaxed);
        let _open = self.switch.gate.lock();
        self.inner.write(changes)
    }

    fn view(&self, revision: Revision) -> Arc<dyn MachineView> {
        let (inner, switch) = (self.inner.view(revision), self.switch.clone());
        Arc::new(BreakingView { inner, switch })
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        self.inner.get(key)
    }

    fn persist(&self, applied: &Applied) -> Result<(), KvError> {
        fault(&self.switch.syncs)?;
        self.inner.persist(applied)
    }

    fn number(&self) -> u64 {
        self.inner.number()
    }

    fn retire(&self, retired: bool) {
        self.inner.retire(retired);
    }
}

struct BreakingView {
    inner: Arc<dyn MachineView>,
    switch: Arc<Switch>,
}

impl Shown for BreakingView {
    fn revision(&self) -> Revision {
        self.inner.revision()
    }

    fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.inner.get(key)
    }

    fn scan(&self, range: &KeyRange, limit: usize, direction: Direction) -> Result<Page, KvError> {
        self.inner.scan(range, limit, direction)
    }

    fn cursor(&self, range: &KeyRange) -> Box<dyn Cursor> {
        self.inner.cursor(range)
    }
}

impl MachineView for BreakingView {
    fn peek(&self, key: &Key, limit: usize) -> Result<Option<(Revision, Option<Bytes>)>, KvError> {
        fault(&self.switch.reads)?;
        self.inner.peek(key, limit)
    }

    fn keys<'a>(&'a self, range: &KeyRange) -> Box<dyn Iterator<Item = Result<Key, KvError>> + 'a> {
        self.inner.keys(range)
    }

    fn walk(&self, start: &[u8], show: Show<'_>) -> Result<(), KvError> {
        self.inner.walk(start, show)
    }
}

struct BreakingPlace(MemoryPlace, Arc<Switch>);

impl MachinePlace for BreakingPlace {
    fn open(&self) -> Result<Arc<dyn MachineStore>, KvError> {
        Ok(Arc::new(Breaking { inner: self.0.open()?, switch: self.1.clone() }))
    }

    fn stage(&self) -> Result<Arc<dyn MachineStore>, KvError> {
        self.0.stage()
    }

    fn promote(&self, staged: &dyn MachineStore) -> Result<(), KvError> {
        self.0.promote(staged)
    }
}

#[test]
fn while_the_disk_takes_its_time_it_can_be_asked_what_became_of_a_batch() {
    let switch = Arc::new(Switch::default());
    let place = BreakingPlace(MemoryPlace::default(), switch.clone());
    let machine = Machine::open(Box::new(place), &Runtime::simulated(1), options());
    let machine = Arc::new(machine.expect("opens"));
    let group = |demands| vec![entry(1, &Proposal::Group(demands))];
    machine.apply_group(group(vec![open_session(1), commit(1, 1, put(1, "x"))])).expect("applies");
    let closed = switch.gate.lock();
    let before = switch.written.load(Ordering::Relaxed);
    let writing = spawn_thread("writes", {
        let (machine, next) = (machine.clone(), group(vec![commit(1, 2, put(1, "y"))]));
        move || drop(machine.apply_group(next).expect("applies"))
    });
    while switch.written.load(Ordering::Relaxed) == before {
        std::thread::yield_now();
    }
    // With a thread of its own, so that one that waits is a failure and not a test without an end.
    let (tell, told) = std::sync::mpsc::channel();
    let asking = spawn_thread("asks", {
        let handle = machine.handle();
        move || {
            let seen = |sequence| handle.seen(BatchId { session: SessionId::new(1), sequence });
            let _ = tell.send((seen(1), seen(2), handle.sessions().map(|all| all.len())));
        }
    });
    let answer = told.recv_timeout(std::time::Duration::from_secs(60));
    drop(closed);
    let (first, second, sessions) = answer.expect("nobody waits for the disk");
    assert!(matches!(first, Seen::Decided(_)) && second == Seen::Never, "{first:?} {second:?}");
    assert_eq!(sessions.expect("answers"), 1);
    drop((writing, asking));
    let id = BatchId { session: SessionId::new(1), sequence: 2 };
    assert!(matches!(machine.handle().seen(id), Seen::Decided(_)));
}

#[test]
fn what_entries_of_one_call_change_is_written_bit_by_bit() {
    let switch = Arc::new(Switch::default());
    let place = BreakingPlace(MemoryPlace::default(), switch.clone());
    let machine = Machine::open(Box::new(place), &Runtime::simulated(1), options()).expect("opens");
    let first = entry(1, &Proposal::Group(vec![open_session(1)]));
    machine.apply_group(vec![first]).expect("applies");
    let before = switch.written.load(Ordering::Relaxed);
    let much = |index: u64| {
        let mut batch = Batch::default();
        batch.put(key(index as u8), vec![index as u8; 1 << 20]);
        entry(index, &Proposal::Group(vec![commit(1, index, batch)]))
    };
    let told = machine.apply_group((2..=11).map(much).collect()).expect("applies");
    assert_eq!(told.len(), 10);
    assert_eq!(switch.written.load(Ordering::Relaxed) - before, 3, "about 4 MiB at once");
    assert_eq!(machine.handle().applied().index(), Some(11));
    assert_eq!(machine.handle().revision().expect("answers"), Revision(10));
}

/// What only a disk says is never an answer: the replica stops, at the entry before, and says why.
#[tokio::test]
async fn a_broken_disk_stops_the_replica_and_answers_nothing() {
    let faults: BTreeMap<_, fn(&Switch) -> &AtomicBool> = BTreeMap::from([
        ("reads", (|switch| &switch.reads) as fn(&Switch) -> &AtomicBool),
        ("writes", |switch| &switch.writes),
        ("syncs", |switch| &switch.syncs),
    ]);
    for (name, which) in faults {
        let (place, switch) = (MemoryPlace::default(), Arc::new(Switch::default()));
        let breaking = BreakingPlace(place.clone(), switch.clone());
        let runtime = Runtime::simulated(1);
        let mut machine = Machine::open(Box::new(breaking), &runtime, options()).expect("opens");
        let mut add = Batch::default();
        add.write(Write::Add(key(1), 1));
        let group =
            |index, demands| stream::iter([Ok((entry(index, &Proposal::Group(demands)), None))]);
        let first = vec![open_session(1), commit(1, 1, put(1, "no counter"))];
        machine.apply(group(1, first)).await.expect("applies");
        // An error of evaluation is an answer.
        machine.apply(group(2, vec![commit(1, 2, add.clone())])).await.expect("is an answer");
        which(&switch).store(true, Ordering::Relaxed);
        if name == "syncs" {
            assert!(machine.get_current_snapshot().await.is_err());
        }
        let third = vec![commit(1, 3, add.clone())];
        assert!(machine.apply(group(3, third.clone())).await.is_err(), "{name}");
        which(&switch).store(false, Ordering::Relaxed);
        assert!(machine.apply(group(3, third)).await.is_err(), "{name}: it stays so");
        let status = machine.handle().status();
        let failure = machine.handle().failure().expect("is said");
        assert!(failure.why.contains("a bad block"), "{name}");
        assert_eq!(failure.cause, Cause::Damaged, "{name}");
        assert_eq!(status.applied.index(), Some(2), "{name}");
        assert!(machine.handle().get(&key(1)).is_err(), "{name}");
        drop(machine);
        let machine = in_memory(&place);
        let entries = vec![entry(3, &Proposal::Group(vec![commit(1, 3, put(2, "x"))]))];
        machine.apply_group(entries).expect("opened again, it goes on");
    }
}

/// Whoever persists between a write that fails and the stop of the replica marks nothing that is not there.
#[test]
fn what_was_not_written_is_not_marked_as_durable() {
    let place = MemoryPlace::default();
    let machine = in_memory(&place);
    let model = Model::new();
    machine.apply_group(model.entries(1..=5)).expect("applies");
    place.set_faults(Faults { writes: true, ..Faults::default() });
    assert!(machine.apply_group(model.entries(6..=9)).is_err());
    let marked = machine.handle().persist().expect("syncs");
    assert_eq!(marked.index(), Some(5));
    drop(machine);
    place.set_faults(Faults::default());
    assert_eq!(model.check(&in_memory(&place)), Ok(5), "it lacks nothing that it said it has");
}

#[test]
fn a_counter_is_what_every_engine_stores() {
    let machine = in_memory(&MemoryPlace::default());
    let mut add = Batch::default();
    add.write(Write::Add(key(1), 5)).write(Write::Add(key(1), -7));
    let demands = vec![open_session(1), commit(1, 1, add)];
    machine.apply_group(vec![entry(1, &Proposal::Group(demands))]).expect("applies");
    let stored = machine.handle().get(&key(1)).expect("reads").expect("is there");
    assert_eq!(stored.value[..], encode_counter(-2));
}
