//! The checker on histories that are known to be good or bad, and against the definition.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kv::interpose::{self, Interposed, Interposer};
use kv::memory::Memory;
use kv::{
    Batch, Direction, Entry, Guard, Key, KeyRange, Kv, KvError, Outcome, Page, Versioned, Write,
    encode_counter,
};
use proptest::prelude::*;
use runtime::{Entropy, SimEntropy};
use types::{Revision, SessionId};

use super::history::{Call, History, Operation, Reply};
use super::workload::{Group, Maker};
use super::*;

const SESSION: SessionId = SessionId::new(1);

fn key(name: &str) -> Key {
    Key::control(&format!("/{name}")).expect("a key")
}

fn put(name: &str, value: &str) -> Call {
    let mut batch = Batch::default();
    batch.put(key(name), value.to_owned());
    Call::Commit(SESSION, batch)
}

fn guarded(guard: Guard, name: &str, value: &str) -> Call {
    let mut batch = Batch::default();
    batch.guard(guard).put(key(name), value.to_owned());
    Call::Commit(SESSION, batch)
}

fn write(write: Write) -> Call {
    let mut batch = Batch::default();
    batch.write(write);
    Call::Commit(SESSION, batch)
}

fn add(name: &str, by: i64) -> Call {
    write(Write::Add(key(name), by))
}

fn delete(name: &str) -> Call {
    write(Write::Delete(key(name)))
}

fn committed(revision: u64) -> Reply {
    Reply::Outcome(Outcome::Committed(Revision(revision)))
}

fn conflict() -> Reply {
    Reply::Outcome(Outcome::Conflict(0))
}

fn text(value: &str, revision: u64) -> Option<Versioned> {
    Some(Versioned { value: value.to_owned().into(), revision: Revision(revision) })
}

fn number(value: i64, revision: u64) -> Option<Versioned> {
    let value = Bytes::copy_from_slice(&encode_counter(value));
    Some(Versioned { value, revision: Revision(revision) })
}

fn get(name: &str) -> Call {
    Call::Get(key(name))
}

fn found(found: Option<Versioned>) -> Reply {
    Reply::Found(vec![found])
}

fn history(operations: Vec<(u64, u64, Call, Reply)>) -> History {
    let operation = |(client, (invoked, returned, call, reply))| Operation {
        client,
        invoked,
        returned,
        call,
        reply,
    };
    History { operations: operations.into_iter().enumerate().map(operation).collect() }
}

/// Checks, and that the definition agrees.
fn verdict(operations: Vec<(u64, u64, Call, Reply)>) -> Verdict {
    let history = history(operations);
    let verdict = check(&history, Budget::default());
    let expected = brute::is_linearizable(&history);
    assert_eq!(verdict == Verdict::Linearizable, expected, "{verdict:?}");
    verdict
}

fn good(operations: Vec<(u64, u64, Call, Reply)>) {
    assert_eq!(verdict(operations), Verdict::Linearizable);
}

fn bad(operations: Vec<(u64, u64, Call, Reply)>) -> String {
    match verdict(operations) {
        Verdict::Violation(why) => why,
        other => panic!("{other:?}"),
    }
}

#[test]
fn reads_during_a_write_may_see_either() {
    good(vec![
        (1, 10, put("a", "1"), committed(1)),
        (2, 3, get("a"), found(None)),
        (4, 5, get("a"), found(text("1", 1))),
        (6, 7, get("a"), found(text("1", 1))),
    ]);
}

#[test]
fn a_stale_read_is_found_and_explained() {
    let why = bad(vec![
        (1, 2, put("a", "one"), committed(1)),
        (3, 4, put("a", "two"), committed(2)),
        (5, 6, get("a"), found(text("one", 1))),
    ]);
    assert!(why.contains("#2 client 2 5..6 get /a -> \"one\" at 1"), "{why}");
    assert!(why.contains("because /a must still be seen by\n      #2 client 2"), "{why}");
}

#[test]
fn reads_that_go_back_are_found() {
    bad(vec![
        (1, 2, put("a", "1"), committed(1)),
        (3, 20, put("a", "2"), committed(2)),
        (4, 5, get("a"), found(text("2", 2))),
        (6, 7, get("a"), found(text("1", 1))),
    ]);
    bad(vec![
        (1, 9, put("a", "1"), committed(5)),
        (2, 3, Call::Revision, Reply::Revision(Revision(5))),
        (4, 5, Call::Revision, Reply::Revision(Revision(4))),
    ]);
}

#[test]
fn a_lost_write_is_found() {
    bad(vec![(1, 2, put("a", "1"), committed(1)), (3, 4, get("a"), found(None))]);
    bad(vec![
        (1, 2, put("a", "1"), committed(1)),
        (3, 4, guarded(Guard::Absent(key("a")), "a", "2"), committed(2)),
    ]);
    bad(vec![
        (1, 2, add("n", 5), committed(1)),
        (1, 3, add("n", 6), committed(2)),
        (4, 5, get("n"), found(number(6, 2))),
    ]);
}

#[test]
fn a_doubled_add_is_found() {
    let twice = |reply| {
        vec![
            (1, 2, add("n", 5), committed(1)),
            (3, 4, add("n", 1), reply),
            (5, 6, get("n"), found(number(7, 3))),
        ]
    };
    bad(twice(committed(3)));
    // Also when nobody knows whether it happened even once.
    bad(twice(Reply::Lost));
}

#[test]
fn what_has_no_answer_may_show_itself_late_or_never() {
    good(vec![
        (1, 2, put("a", "1"), Reply::Lost),
        (3, 4, get("a"), found(None)),
        (5, 6, put("b", "1"), committed(4)),
        (7, 8, get("a"), found(text("1", 9))),
    ]);
    good(vec![(1, 2, put("a", "1"), Reply::Lost), (3, 4, get("a"), found(None))]);
    good(vec![
        (1, 2, add("n", 5), Reply::Lost),
        (3, 4, add("n", 7), Reply::Lost),
        (5, 6, get("n"), found(number(7, 2))),
        (7, 8, add("n", 1), committed(9)),
        (9, 10, get("n"), found(number(13, 9))),
    ]);
}

#[test]
fn what_showed_itself_does_not_go_away_again() {
    bad(vec![
        (1, 2, put("a", "1"), Reply::Lost),
        (3, 4, get("a"), found(text("1", 1))),
        (5, 6, get("a"), found(None)),
    ]);
    // Unless something may have removed it.
    good(vec![
        (1, 2, put("a", "1"), Reply::Lost),
        (1, 2, delete("a"), Reply::Lost),
        (3, 4, get("a"), found(text("1", 1))),
        (5, 6, get("a"), found(None)),
    ]);
}

#[test]
fn what_shows_itself_does_so_once() {
    let why = bad(vec![
        (1, 2, put("a", "1"), Reply::Lost),
        (3, 4, get("a"), found(text("1", 1))),
        (5, 6, put("a", "2"), committed(2)),
        (7, 8, get("a"), found(text("1", 3))),
    ]);
    assert!(why.contains("two revisions, 1 and 3"), "{why}");
}

#[test]
fn what_was_refused_never_happens() {
    let why =
        bad(vec![(1, 2, put("a", "1"), Reply::Refused), (3, 4, get("a"), found(text("1", 1)))]);
    assert!(why.contains("-> refused"), "{why}");
}

#[test]
fn a_batch_may_change_a_key_twice() {
    let mut twice = Batch::default();
    twice.put(key("a"), "first").put(key("a"), "second");
    let twice = || Call::Commit(SESSION, twice.clone());
    good(vec![
        (1, 2, put("a", "old"), committed(1)),
        (3, 4, twice(), committed(2)),
        (5, 6, get("a"), found(text("second", 2))),
    ]);
    bad(vec![(1, 2, twice(), committed(2)), (3, 4, get("a"), found(text("first", 2)))]);
    let mut sums = Batch::default();
    sums.write(Write::Add(key("n"), 3)).write(Write::Add(key("n"), 4));
    let sums = Call::Commit(SESSION, sums);
    good(vec![(1, 2, sums, committed(1)), (3, 4, get("n"), found(number(7, 1)))]);
    let mut back = Batch::default();
    back.write(Write::Delete(key("a"))).put(key("a"), "new");
    // What was there before is gone all the same.
    bad(vec![
        (1, 2, put("a", "old"), committed(1)),
        (3, 4, Call::Commit(SESSION, back), committed(2)),
        (5, 6, get("a"), found(text("old", 1))),
    ]);
}

#[test]
fn conflicts_are_explained_by_the_state() {
    let create = || guarded(Guard::Absent(key("a")), "a", "2");
    good(vec![
        (1, 5, put("a", "1"), committed(1)),
        (2, 3, create(), conflict()),
        (6, 7, delete("a"), committed(2)),
        (8, 9, create(), committed(3)),
    ]);
    let why = bad(vec![(1, 2, create(), conflict()), (3, 4, put("a", "1"), committed(1))]);
    assert!(why.contains("its guard 0 holds"), "{why}");
    // Only a batch without an answer explains it.
    good(vec![(1, 2, put("a", "1"), Reply::Lost), (3, 4, create(), conflict())]);
    bad(vec![
        (1, 2, put("a", "1"), Reply::Lost),
        (3, 4, create(), conflict()),
        (5, 6, create(), committed(2)),
    ]);
}

#[test]
fn several_keys_are_read_at_once() {
    let both = || Call::MultiGet(vec![key("a"), key("b")]);
    let mut batch = Batch::default();
    batch.put(key("a"), "1").put(key("b"), "1");
    let pair = Call::Commit(SESSION, batch);
    good(vec![
        (1, 9, pair.clone(), committed(1)),
        (2, 3, both(), Reply::Found(vec![None, None])),
        (4, 5, both(), Reply::Found(vec![text("1", 1), text("1", 1)])),
    ]);
    bad(vec![
        (1, 9, pair.clone(), committed(1)),
        (2, 3, both(), Reply::Found(vec![text("1", 1), None])),
    ]);
    let range = KeyRange::prefix(&key(""));
    let entry =
        |name, revision| Entry { key: key(name), value: "1".into(), revision: Revision(revision) };
    let scan = |limit, entries, more| {
        let page = Reply::Page(Page { entries, more });
        (20, 21, Call::Scan(range.clone(), limit, Direction::Forward), page)
    };
    let first = || (1, 9, pair.clone(), committed(1));
    good(vec![first(), scan(5, vec![entry("a", 1), entry("b", 1)], false)]);
    good(vec![first(), scan(1, vec![entry("a", 1)], true)]);
    bad(vec![first(), scan(5, vec![entry("a", 1)], false)]);
    bad(vec![first(), scan(5, vec![entry("b", 1)], true)]);
}

#[test]
fn revisions_are_in_the_order_of_commits_whatever_the_keys() {
    let why = bad(vec![(1, 2, put("a", "1"), committed(7)), (3, 4, put("b", "1"), committed(6))]);
    assert!(why.contains("revision 6 is another's and comes first"), "{why}");
    bad(vec![(1, 5, put("a", "1"), committed(7)), (2, 4, put("b", "1"), committed(7))]);
    // Each key alone would be fine: b was read at 7, then a was found absent, and a was put at 5.
    bad(vec![
        (1, 20, put("a", "1"), committed(5)),
        (2, 21, put("b", "1"), committed(7)),
        (3, 4, get("b"), found(text("1", 7))),
        (5, 6, get("a"), found(None)),
    ]);
}

#[test]
fn an_end_fences_what_had_not_happened() {
    let end = |revision| (Call::EndSession(SESSION), Reply::Revision(Revision(revision)));
    let fenced = Reply::Outcome(Outcome::Fenced);
    good(vec![
        (1, 2, put("a", "1"), Reply::Lost),
        (3, 4, end(2).0, end(2).1),
        (5, 6, get("a"), found(text("1", 1))),
        (7, 8, put("a", "2"), fenced.clone()),
    ]);
    bad(vec![
        (1, 2, put("a", "1"), Reply::Lost),
        (3, 4, end(2).0, end(2).1),
        (5, 6, get("a"), found(text("1", 3))),
    ]);
    bad(vec![(1, 2, put("a", "2"), fenced), (3, 4, end(2).0, end(2).1)]);
    bad(vec![(1, 2, end(2).0, end(2).1), (3, 4, put("a", "1"), committed(3))]);
}

#[test]
fn snapshots_are_of_their_revision() {
    let snapshot =
        |at, found| (Call::Snapshot(vec![key("a")]), Reply::Snapshot(Revision(at), vec![found]));
    let puts = || [(1, 2, put("a", "1"), committed(1)), (3, 20, put("a", "2"), committed(2))];
    let with = |(call, reply)| puts().into_iter().chain([(4, 5, call, reply)]).collect::<Vec<_>>();
    good(with(snapshot(1, text("1", 1))));
    good(with(snapshot(2, text("2", 2))));
    bad(with(snapshot(2, text("1", 1))));
    bad(with(snapshot(1, text("2", 2))));
}

#[test]
fn what_runs_out_of_budget_is_undecided() {
    let mut operations: Vec<_> = (0..40).map(|n| (n, n, add("n", 1 << n), Reply::Lost)).collect();
    operations.push((100, 101, get("n"), found(number(i64::MAX, 90))));
    let budget = Budget { steps: 10_000, memory_bytes: 1 << 30 };
    assert!(matches!(check(&history(operations.clone()), budget), Verdict::Undecided(_)));
    let budget = Budget { steps: u64::MAX, memory_bytes: 1 << 20 };
    assert!(matches!(check(&history(operations), budget), Verdict::Undecided(_)));
}

/// Loses, refuses and doubts calls, lawfully or not.
struct Door {
    dice: SimEntropy,
    fault: Fault,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// What a store may do.
    Lawful,
    /// Repetitions are taken for new batches.
    Doubles,
    /// Some commits are acknowledged and not done.
    Forgets,
    /// Some commits are done and said to be refused.
    Denies,
    /// Some reads are said to be of something damaged.
    IsDamaged,
}

impl Door {
    fn of(inner: &Arc<dyn Kv>, fault: Fault, seed: u64) -> Arc<dyn Kv> {
        Interposed::new(inner.clone(), Arc::new(Self { dice: SimEntropy::new(seed), fault }))
    }
}

#[async_trait::async_trait]
impl Interposer for Door {
    async fn before(&self, call: interpose::Call<'_>) -> Result<(), KvError> {
        use interpose::Call::{Get, MultiGet, Revision, Scan};
        let is_read = matches!(call, Get(_) | MultiGet(_) | Scan | Revision);
        if self.fault == Fault::IsDamaged && is_read && self.dice.nonzero_u64().is_multiple_of(50) {
            return Err(KvError::Corrupt("a bad block".to_owned()));
        }
        if self.dice.nonzero_u64().is_multiple_of(10) {
            return Err(KvError::Unavailable("made to fail".to_owned()));
        }
        Ok(())
    }

    async fn commit(
        &self,
        inner: &dyn Kv,
        mut id: types::BatchId,
        batch: Batch,
    ) -> Result<Outcome, KvError> {
        let unavailable = || Err(KvError::Unavailable("made to fail".to_owned()));
        let dice = self.dice.nonzero_u64() % 100;
        if self.fault == Fault::Doubles {
            id.sequence = self.dice.nonzero_u64() % 60_000;
        }
        match (dice, self.fault) {
            (0..5, Fault::Forgets) => {
                return Ok(Outcome::Committed(inner.revision().await?));
            }
            (0..5, Fault::Denies) => {
                inner.commit(id, batch).await?;
                return unavailable();
            }
            _ => {}
        }
        match dice {
            5..15 => unavailable(),
            15..25 => Ok(Outcome::Unknown),
            25..45 => inner.commit(id, batch).await.map(|_| Outcome::Unknown),
            _ => inner.commit(id, batch).await,
        }
    }
}

/// Runs clients through three doors of one store.
async fn behind_doors(fault: Fault, seed: u64) -> (Verdict, Summary) {
    let inner: Arc<dyn Kv> = Memory::new();
    let doors = (0..3).map(|door| Door::of(&inner, fault, seed + door)).collect();
    let options = Options { operations: 1500, pause: Duration::ZERO, ..Options::new(seed) };
    let (history, summary) = record(doors, options).await;
    (check(&history, Budget::default()), summary)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lawful_faults_are_accepted() {
    for seed in [11, 12, 13] {
        let (verdict, summary) = behind_doors(Fault::Lawful, seed).await;
        assert_eq!(verdict, Verdict::Linearizable);
        assert!(summary.unknown > 0 && summary.refused > 20, "{summary:?}");
        assert!(summary.committed > 200 && summary.failed_calls > 200, "{summary:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn broken_stores_are_found() {
    for fault in [Fault::Doubles, Fault::Forgets, Fault::Denies, Fault::IsDamaged] {
        let (verdict, _) = behind_doors(fault, 21).await;
        assert!(matches!(verdict, Verdict::Violation(_)), "{verdict:?}");
    }
    // Two stores that take themselves for one.
    let stores: Vec<Arc<dyn Kv>> = vec![Memory::new(), Memory::new()];
    let sessions = Options { operations: 300, clients: 2, ..Options::new(31) };
    let (history, _) = record(stores, sessions).await;
    let verdict = check(&history, Budget::default());
    assert!(matches!(verdict, Verdict::Violation(_)), "{verdict:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_run_tells_its_progress() {
    let (progress, mut seen) = tokio::sync::watch::channel(0);
    let options = Options { progress: Some(progress), operations: 400, ..Options::new(5) };
    let run = tokio::spawn(run(vec![Memory::new()], options));
    runtime::until(&mut seen, |started| *started >= 200).await.expect("the run goes on");
    let half = *seen.borrow();
    assert!((200..=400).contains(&half));
    let summary = run.await.expect("is linearizable");
    assert!(summary.operations >= 380, "{summary:?}");
}

/// Performs random calls one after the other on a real store, and pretends that they overlapped: each
/// interval holds the moment at which its call was made. Of some commits the answer is lost.
async fn generated(seed: u64, operations: u64, spread: u64, groups: &[Group]) -> History {
    let store = Memory::new();
    let mut maker = Maker::new(0, seed);
    let mut done = Vec::new();
    let mut session = SessionId::new(1);
    store.open_session(session, "test", types::UnixMillis(1)).await.expect("opens");
    for number in 1..=operations {
        let id = types::BatchId { session, sequence: number };
        let mut call = maker.call(groups, session);
        if maker.percent(4) {
            call = Call::EndSession(session);
        }
        let lost = maker.percent(15);
        let changes = matches!(call, Call::Commit(..) | Call::EndSession(_));
        let mut reply = Reply::Lost;
        if !(lost && changes && maker.percent(50)) {
            reply = perform(&store, &call, id).await;
        }
        if lost {
            reply = Reply::Lost;
        }
        maker.learn(&call, &reply);
        if matches!(call, Call::EndSession(_)) && maker.percent(70) {
            session = SessionId::new(number + 1);
            store.open_session(session, "test", types::UnixMillis(1)).await.expect("opens");
        }
        let moment = 1000 * number;
        let (before, after) = (maker.below(1000 * spread), maker.below(1000 * spread));
        let (invoked, returned) = (moment.saturating_sub(before), moment + after);
        done.push(Operation { client: number as usize, invoked, returned, call, reply });
    }
    History { operations: done }
}

async fn perform(store: &Memory, call: &Call, id: types::BatchId) -> Reply {
    const ANSWERS: &str = "the store answers";
    match call {
        Call::Get(key) => Reply::Found(vec![store.get(key).await.expect(ANSWERS)]),
        Call::MultiGet(keys) => Reply::Found(store.multi_get(keys).await.expect(ANSWERS)),
        Call::Scan(range, limit, way) => {
            Reply::Page(store.scan(range, *limit, *way).await.expect(ANSWERS))
        }
        Call::Snapshot(keys) => {
            let reader = store.snapshot().await.expect(ANSWERS);
            Reply::Snapshot(reader.revision(), reader.multi_get(keys).await.expect(ANSWERS))
        }
        Call::Revision => Reply::Revision(store.revision().await.expect(ANSWERS)),
        Call::Commit(session, batch) => {
            let id = types::BatchId { session: *session, ..id };
            Reply::Outcome(store.commit(id, batch.clone()).await.expect(ANSWERS))
        }
        Call::EndSession(id) => {
            let known = store.sessions().await.expect(ANSWERS);
            // An end that is repeated is one operation, and here there is no repetition.
            if known.iter().any(|session| session.id == *id && session.ended.is_some()) {
                return Reply::Lost;
            }
            Reply::Revision(store.end_session(*id).await.expect(ANSWERS))
        }
    }
}

/// Changes one answer. It may still be a possible one.
fn corrupt(history: &mut History, dice: &SimEntropy) {
    let below = |bound: usize| (dice.nonzero_u64() % bound.max(1) as u64) as usize;
    let all: Vec<Versioned> = history
        .operations
        .iter()
        .flat_map(|operation| match &operation.reply {
            Reply::Found(found) => found.iter().flatten().cloned().collect(),
            _ => vec![],
        })
        .collect();
    let other = |found: &mut Option<Versioned>| match (below(4), found.as_mut()) {
        (0, Some(_)) => *found = None,
        (1, Some(found)) => found.revision.0 += 1,
        (2, Some(found)) => found.revision.0 = found.revision.0.saturating_sub(1),
        _ => *found = all.get(below(all.len())).cloned(),
    };
    let index = below(history.operations.len());
    let Some(operation) = history.operations.get_mut(index) else { return };
    match &mut operation.reply {
        Reply::Found(found) | Reply::Snapshot(_, found) if !found.is_empty() => {
            let index = below(found.len());
            found.iter_mut().skip(index).take(1).for_each(other);
        }
        Reply::Page(page) => match below(3) {
            0 => drop(page.entries.pop()),
            1 => page.more = !page.more,
            _ => page.entries.iter_mut().take(1).for_each(|entry| entry.revision.0 += 1),
        },
        Reply::Revision(revision) => match below(2) {
            0 => revision.0 += 1,
            _ => revision.0 = revision.0.saturating_sub(1),
        },
        Reply::Outcome(outcome) => {
            *outcome = match (*outcome, below(3)) {
                (Outcome::Committed(at), 0) => Outcome::Committed(Revision(at.0 + 1)),
                (Outcome::Committed(_), 1) => Outcome::Conflict(0),
                (Outcome::Committed(_) | Outcome::Fenced, _) => Outcome::Fenced,
                (_, _) => Outcome::Committed(Revision(1 + below(8) as u64)),
            };
        }
        reply => *reply = Reply::Refused,
    }
}

/// Makes all revisions `factor` times as high: between two there is room for commits that nobody saw.
fn spread_out(history: &mut History, factor: u64) {
    for operation in &mut history.operations {
        match &mut operation.reply {
            Reply::Found(found) => {
                found.iter_mut().flatten().for_each(|found| found.revision.0 *= factor);
            }
            Reply::Snapshot(at, found) => {
                at.0 *= factor;
                found.iter_mut().flatten().for_each(|found| found.revision.0 *= factor);
            }
            Reply::Page(page) => {
                page.entries.iter_mut().for_each(|entry| entry.revision.0 *= factor);
            }
            Reply::Revision(at) | Reply::Outcome(Outcome::Committed(at)) => at.0 *= factor,
            _ => {}
        }
        if let Call::Commit(_, batch) = &mut operation.call {
            for guard in &mut batch.guards {
                if let Guard::Revision(_, at) = guard {
                    at.0 *= factor;
                }
            }
        }
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    futures::executor::block_on(future)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(soak::size(600, 2500)))]

    #[test]
    fn tiny_histories_are_judged_as_the_definition_says(
        seed in any::<u64>(), operations in 3u64..8, spread in 1u64..5, plain in 1usize..3,
    ) {
        let groups = [Group::new("t", 0, plain)];
        let mut history = block_on(generated(seed, operations, spread, &groups));
        prop_assert_eq!(check(&history, Budget::default()), Verdict::Linearizable);
        prop_assert!(brute::is_linearizable(&history));
        corrupt(&mut history, &SimEntropy::new(seed));
        let verdict = check(&history, Budget::default());
        let expected = brute::is_linearizable(&history);
        prop_assert_eq!(verdict == Verdict::Linearizable, expected, "{:?}", verdict);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 0, ..ProptestConfig::with_cases(soak::size(12, 40)) })]

    #[test]
    fn long_histories_are_accepted_and_a_wrong_read_is_found(
        seed in any::<u64>(), spread in 1u64..12, groups in 1usize..5, gaps in any::<bool>(),
    ) {
        let groups = Group::all("t", groups);
        let mut history = block_on(generated(seed, 400, spread, &groups));
        if gaps {
            spread_out(&mut history, 1000);
        }
        let budget = Budget { steps: 300_000, ..Budget::default() };
        match check(&history, budget) {
            Verdict::Linearizable => {}
            // Wide gaps and many lost answers together are more than it must decide.
            Verdict::Undecided(_) if gaps => {}
            verdict => prop_assert!(false, "{verdict:?}"),
        }
        // A value that only a much later batch wrote cannot have been read.
        let early = history.operations.iter().position(|o| matches!(o.reply, Reply::Found(_)));
        let late = history.operations.iter().rev().find_map(|operation| match &operation.reply {
            Reply::Found(found) => found.iter().flatten().next().cloned(),
            _ => None,
        });
        if let (Some(early), Some(late)) = (early, late.filter(|late| late.revision.0 > if gaps { 60_000 } else { 60 }))
            && let Reply::Found(found) = &mut history.operations[early].reply
        {
            found.iter_mut().for_each(|found| *found = Some(late.clone()));
            let verdict = check(&history, budget);
            let undecided = gaps && matches!(verdict, Verdict::Undecided(_));
            prop_assert!(undecided || matches!(verdict, Verdict::Violation(_)), "{verdict:?}");
        }
    }
}
