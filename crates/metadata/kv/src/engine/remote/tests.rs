//! The front over a server in memory that misbehaves on demand.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use runtime::{Clock, Runtime, SimClock, SimEntropy};
use types::{BatchId, Revision, SessionId, UnixMillis};

use super::*;
use crate::engine::{Base, Memo, Seen, SessionRecord, Sessions};
use crate::{Batch, Guard, Key, KeyRange, Outcome, SessionInfo, Write, decode_counter};

/// What goes wrong with one turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// It cannot begin.
    Away,
    /// Somebody else was first.
    Raced,
    /// It begins and then nothing more is heard of it.
    Hangs,
    /// It is written, and nobody says so.
    ReplyLost,
    /// It is not written, and nobody says so.
    RequestLost,
    /// It writes at most so many outcomes.
    Small(usize),
    /// Nothing helps.
    Refused,
}

#[derive(Default)]
struct Server {
    revision: Revision,
    records: std::collections::BTreeMap<Key, (Revision, Bytes)>,
    sessions: std::collections::BTreeMap<SessionId, SessionRecord>,
    outcomes: std::collections::HashMap<(SessionId, u32), (u64, Memo)>,
    faults: VecDeque<Option<Fault>>,
    fetches: usize,
}

#[derive(Default)]
struct Fake(Mutex<Server>, GoneBack);

impl Server {
    fn fetch(&mut self, needs: &Needs, into: &mut Fetched) {
        self.fetches += 1;
        into.expect(needs);
        for key in &needs.keys {
            let found = self.records.get(key).cloned();
            into.records
                .insert(key.clone(), found.map(|(revision, value)| (revision, Some(value))));
        }
        for (range, most) in &needs.ranges {
            let keys = self.records.range(range.start().clone()..range.end().clone());
            let mut keys: Vec<Key> = keys.map(|(key, _)| key.clone()).take(most + 1).collect();
            let is_all = keys.len() <= *most;
            keys.truncate(*most);
            into.ranges.insert(range.clone(), FetchedRange { keys, is_all });
        }
        for id in &needs.sessions {
            let found = self.sessions.get(id).cloned();
            into.sessions.insert(*id, found);
        }
        for id in &needs.batches {
            into.slots.insert(*id, self.outcomes.get(&(id.session, slot_of(*id))).copied());
        }
    }

    fn write(&mut self, decided: &Decided) {
        self.revision = decided.revision;
        for (key, record) in &decided.records {
            match record {
                Some(found) => {
                    self.records.insert(key.clone(), (found.revision, found.value.clone()));
                }
                None => drop(self.records.remove(key)),
            }
        }
        self.sessions.extend(decided.sessions.clone());
        self.sessions.retain(|id, _| !decided.forgotten.contains(id));
        for (id, memo) in &decided.outcomes {
            self.outcomes.insert((id.session, slot_of(*id)), (id.sequence, *memo));
        }
    }
}

#[async_trait::async_trait]
impl RemoteStore for Fake {
    type Turn = Option<Fault>;

    fn bounds(&self) -> Bounds {
        Bounds { requests: 64, bytes: 1 << 20 }
    }

    async fn begin(&self, needs: &Needs) -> Result<(Self::Turn, Fetched), Trouble> {
        let mut server = self.0.lock();
        let fault = server.faults.pop_front().flatten();
        match fault {
            Some(Fault::Away) => return Err(Trouble::Retry("away".to_owned())),
            Some(Fault::Refused) => {
                return Err(Trouble::Refused(KvError::Corrupt("not a store".to_owned())));
            }
            _ => {}
        }
        let mut fetched = Fetched::at(server.revision);
        server.fetch(needs, &mut fetched);
        Ok((fault, fetched))
    }

    async fn fetch(
        &self,
        _turn: &mut Self::Turn,
        needs: &Needs,
        into: &mut Fetched,
    ) -> Result<(), Trouble> {
        self.0.lock().fetch(needs, into);
        Ok(())
    }

    async fn write(&self, turn: Self::Turn, decided: &Decided) -> Result<(), Trouble> {
        let lost = || Err(Trouble::Lost("no reply".to_owned()));
        match turn {
            Some(Fault::Raced) => return Err(Trouble::Raced),
            Some(Fault::Hangs) => std::future::pending().await,
            Some(Fault::RequestLost) => return lost(),
            Some(Fault::Small(most)) if decided.outcomes.len() > most => {
                let error = KvError::Unavailable("more than fits".to_owned());
                return Err(Trouble::TooBig(error));
            }
            _ => {}
        }
        self.0.lock().write(decided);
        if turn == Some(Fault::ReplyLost) { lost() } else { Ok(()) }
    }

    async fn release(&self, turn: Self::Turn) {
        if turn == Some(Fault::Hangs) {
            std::future::pending().await
        }
    }

    fn gone_back(&self) -> &GoneBack {
        &self.1
    }
}

const SESSION: SessionId = SessionId::new(7);
const DEADLINE: Duration = Duration::from_secs(10);

struct Bench {
    fake: Arc<Fake>,
    clock: Arc<SimClock>,
    front: Arc<Front<Fake>>,
}

impl Bench {
    /// A front with an open session.
    async fn new() -> Self {
        let (fake, clock) = (Arc::new(Fake::default()), Arc::new(SimClock::default()));
        let options =
            FrontOptions { queue: Bounds { requests: 100, bytes: 1 << 20 }, deadline: DEADLINE };
        let entropy = Arc::new(SimEntropy::new(3));
        let runtime = Runtime { clock: clock.clone(), entropy };
        let front = Front::start(fake.clone(), runtime, options);
        front.open_session(SESSION, "test", UnixMillis(1)).await.expect("opens");
        Self { fake, clock, front }
    }

    fn plan(&self, faults: &[Option<Fault>]) {
        self.fake.0.lock().faults.extend(faults);
    }

    /// Waits for the answer while time passes.
    async fn passing<T>(&self, answer: impl Future<Output = T>) -> T {
        let mut answer = std::pin::pin!(answer);
        loop {
            tokio::select! {
                biased;
                answer = &mut answer => return answer,
                () = tokio::task::yield_now() => self.clock.advance(Duration::from_millis(20)),
            }
        }
    }

    async fn add(&self, sequence: u64) -> Result<Outcome, KvError> {
        let mut batch = Batch::default();
        batch.write(Write::Add(key("/n"), 1));
        let id = BatchId { session: SESSION, sequence };
        self.passing(self.front.commit(id, batch)).await
    }

    fn sum(&self) -> i64 {
        let server = self.fake.0.lock();
        server.records.get(&key("/n")).and_then(|(_, value)| decode_counter(value)).unwrap_or(0)
    }
}

fn key(path: &str) -> Key {
    Key::control(path).expect("a path")
}

#[tokio::test]
async fn a_lost_reply_is_resolved_by_asking_again() {
    let bench = Bench::new().await;
    bench.plan(&[Some(Fault::ReplyLost), Some(Fault::Away), None]);
    assert!(matches!(bench.add(1).await, Ok(Outcome::Committed(Revision(1)))));
    bench.plan(&[Some(Fault::RequestLost), Some(Fault::Raced), None]);
    assert!(matches!(bench.add(2).await, Ok(Outcome::Committed(Revision(2)))));
    assert_eq!(bench.sum(), 2);
    bench.plan(&[Some(Fault::ReplyLost)]);
    let opened = bench.front.open_session(SessionId::new(8), "other", UnixMillis(2));
    bench.passing(opened).await.expect("its own success is no collision");
    let again = bench.front.open_session(SessionId::new(8), "other", UnixMillis(2)).await;
    assert!(again.is_err(), "without doubt it is one");
    bench.plan(&[Some(Fault::ReplyLost)]);
    let ended = bench.passing(bench.front.end_session(SessionId::new(8))).await.expect("ends");
    assert_eq!(ended, Revision(3));
}

#[tokio::test]
async fn what_stays_in_doubt_is_unknown_and_what_does_not_is_unavailable() {
    let bench = Bench::new().await;
    let mut away = vec![Some(Fault::Away); 100];
    bench.plan(&away);
    assert!(matches!(bench.add(1).await, Err(KvError::Unavailable(_))));
    bench.fake.0.lock().faults.clear();
    away.insert(0, Some(Fault::ReplyLost));
    bench.plan(&away);
    assert!(matches!(bench.add(2).await, Ok(Outcome::Unknown)));
    // Repeated while it is still away, the doubt stays; later it is resolved.
    bench.plan(&away[1..]);
    assert!(matches!(bench.add(2).await, Ok(Outcome::Unknown)));
    bench.fake.0.lock().faults.clear();
    assert!(matches!(bench.add(2).await, Ok(Outcome::Committed(Revision(1)))));
    assert!(matches!(bench.add(1).await, Ok(Outcome::Committed(Revision(2)))));
    bench.plan(&away[1..]);
    assert!(
        matches!(bench.add(2).await, Ok(Outcome::Committed(Revision(1)))),
        "what is known needs no server"
    );
    assert_eq!(bench.sum(), 2);
    bench.fake.0.lock().faults.clear();
    bench.plan(&[Some(Fault::Refused)]);
    assert!(matches!(bench.add(3).await, Err(KvError::Corrupt(_))));
    bench.front.close(Duration::from_secs(1)).await.expect("closes");
    assert!(matches!(bench.add(4).await, Err(KvError::Unavailable(_))));
    assert!(matches!(bench.add(1).await, Ok(Outcome::Committed(Revision(2)))));
}

#[tokio::test]
async fn what_hangs_is_given_up_and_holds_up_nobody() {
    let bench = Bench::new().await;
    assert!(matches!(bench.add(1).await, Ok(Outcome::Committed(Revision(1)))));
    // Of a turn that has nothing to write, for all of it is known.
    bench.plan(&[Some(Fault::Hangs)]);
    assert!(matches!(bench.add(1).await, Ok(Outcome::Committed(Revision(1)))));
    let before = bench.clock.monotonic();
    bench.plan(&[Some(Fault::Hangs)]);
    assert!(matches!(bench.add(2).await, Ok(Outcome::Unknown)));
    let took = bench.clock.monotonic() - before;
    assert!(took <= DEADLINE + Duration::from_millis(1500), "{took:?}");
    assert!(matches!(bench.add(2).await, Ok(Outcome::Committed(Revision(2)))));
}

#[tokio::test]
async fn all_of_a_group_is_answered_when_its_time_is_over() {
    let bench = Bench::new().await;
    let begun = bench.clock.monotonic();
    bench.plan(&[Some(Fault::Hangs)]);
    // The second comes while the first is under way, and waits longer for its turn than it has time.
    let second = async {
        bench.clock.sleep(Duration::from_secs(1)).await;
        let answer = bench.add(2).await;
        (answer, bench.clock.monotonic())
    };
    let ((second, ended), first) = futures::join!(second, bench.add(1));
    assert!(matches!(first, Ok(Outcome::Unknown)), "{first:?}");
    assert!(matches!(second, Ok(Outcome::Committed(_))), "{second:?}");
    assert!(ended - begun <= DEADLINE + Duration::from_millis(1500), "{ended:?}");
}

#[tokio::test]
async fn a_server_that_lacks_what_it_kept_is_noticed_by_the_own_session() {
    let bench = Bench::new().await;
    assert!(matches!(bench.add(1).await, Ok(Outcome::Committed(Revision(1)))));
    let (records, sessions) = {
        let server = bench.fake.0.lock();
        (server.records.clone(), server.sessions.clone())
    };
    assert!(matches!(bench.add(2).await, Ok(Outcome::Committed(Revision(2)))));
    {
        // The copy has come further than this process has seen, by somebody else's commits.
        let mut server = bench.fake.0.lock();
        (server.records, server.sessions, server.revision) = (records, sessions, Revision(9));
    }
    let refused = bench.add(3).await;
    let Err(KvError::Corrupt(why)) = refused else { panic!("{refused:?}") };
    assert!(why.contains("up to 2 and then up to 1"), "{why}");
    assert!(bench.fake.1.check().is_err(), "reads are refused, too");
    assert_eq!(bench.sum(), 1);
}

#[test]
fn who_is_not_first_comes_back_soon_and_at_different_times() {
    let entropy = SimEntropy::new(1);
    let mut races = RACE_BACKOFF;
    let pauses: Vec<Duration> = (0..50).map(|_| races.next_jittered(&entropy)).collect();
    assert!(pauses.iter().all(|pause| *pause <= Duration::from_millis(16)), "{pauses:?}");
    let late: std::collections::BTreeSet<&Duration> = pauses.iter().skip(10).collect();
    assert!(late.len() > 10, "{late:?}");
}

#[tokio::test]
async fn a_group_that_is_too_big_goes_in_parts() {
    let bench = Bench::new().await;
    bench.plan(&[Some(Fault::Small(3)); 40]);
    let all = futures::future::join_all((1..=10).map(|sequence| bench.add(sequence)));
    for outcome in all.await {
        assert!(matches!(outcome, Ok(Outcome::Committed(_))), "{outcome:?}");
    }
    assert_eq!(bench.sum(), 10);
    bench.fake.0.lock().faults.clear();
    bench.plan(&[Some(Fault::Small(0))]);
    assert!(
        matches!(bench.add(11).await, Err(KvError::Unavailable(why)) if why == "more than fits")
    );
}

#[tokio::test]
async fn a_range_that_was_cut_short_is_read_on() {
    let bench = Bench::new().await;
    let mut fill = Batch::default();
    for number in 0..40 {
        fill.put(key(&format!("/r/{number:02}")), "x");
    }
    let id = |sequence| BatchId { session: SESSION, sequence };
    bench.front.commit(id(1), fill).await.expect("commits");
    let mut delete = Batch::default();
    for number in 0..39 {
        delete.write(Write::Delete(key(&format!("/r/{number:02}"))));
    }
    let mut last = Batch::default();
    last.write(Write::Delete(key("/r/39")));
    let mut empty = Batch::default();
    empty.guard(Guard::EmptyRange(KeyRange::prefix(&key("/r/")))).put(key("/done"), "x");
    let before = bench.fake.0.lock().fetches;
    // One group: each sees those before it.
    let (a, b, c, d) = futures::join!(
        bench.front.commit(id(2), delete),
        bench.front.commit(id(3), empty.clone()),
        bench.front.commit(id(4), last),
        bench.front.commit(id(5), empty),
    );
    assert!(matches!(a, Ok(Outcome::Committed(_))));
    assert!(matches!(b, Ok(Outcome::Conflict(0))));
    assert!(matches!(c, Ok(Outcome::Committed(_))));
    assert!(matches!(d, Ok(Outcome::Committed(_))));
    assert!(bench.fake.0.lock().fetches >= before + 3, "it was read on");
}

#[test]
fn what_was_not_fetched_is_asked_for() {
    let fetched = Fetched::default();
    let id = BatchId { session: SESSION, sequence: 3 };
    let mut batch = Batch::default();
    batch.guard(Guard::Exists(key("/a"))).write(Write::DeleteRange(KeyRange::prefix(&key("/b"))));
    let demand = crate::engine::Demand::Commit { id, batch };
    let Err(missing) = evaluate(&fetched, [(&demand, false)]) else { panic!("it guessed") };
    assert!(missing.sessions.contains(&SESSION) && missing.batches.contains(&id));
    assert!(fetched.peek(&key("/a"), 16).is_err());
    let needs = Needs::of([&demand]);
    assert!(needs.keys.contains(&key("/a")) && needs.ranges.len() == 1);
}

#[test]
fn a_floor_makes_old_batches_unknown_and_no_new_ones() {
    let info = SessionInfo {
        id: SESSION,
        label: String::new(),
        opened_at: UnixMillis(0),
        oldest_read: Revision(0),
        ended: None,
        last_sequence: 5,
    };
    let id = |sequence| BatchId { session: SESSION, sequence };
    let mut fetched = Fetched::default();
    fetched.sessions.insert(SESSION, Some(SessionRecord::without_outcomes(info)));
    fetched.slots.extend((4..8).map(|sequence| (id(sequence), None)));
    fetched.slots.insert(id(7), Some((7, Memo::Conflict(1))));
    assert_eq!(fetched.seen(id(5)), Seen::TooOld);
    assert_eq!(fetched.seen(id(6)), Seen::Never);
    assert_eq!(fetched.seen(id(7)), Seen::Decided(Memo::Conflict(1)));
}
