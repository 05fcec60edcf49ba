//! Copies of stores in use: nothing lost, nothing doubled, and nothing exchanged when something fails.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kv::interpose::{Call, Interposed, Interposer};
use kv::transfer::{Copied, Copy, Phase, Switch, TransferError, compare};
use kv::{Guard, Import, KvError, Write, decode_counter};
use runtime::{Clock, Entropy, RealClock, Runtime, SimClock, SimEntropy};
use tokio::sync::watch;

use super::*;
use crate::linear;

const PATIENCE: Duration = Duration::from_secs(60);

fn switch(store: &Arc<dyn Kv>) -> Arc<Switch> {
    Switch::new(store.clone(), Arc::new(RealClock::new()), PATIENCE)
}

fn copy(from: &Arc<Switch>, to: &Arc<dyn Kv>) -> Copy {
    let (from, to) = (from.claim().expect("the only move"), to.clone());
    Copy { from, to, runtime: Runtime::real(), fence_at_most: PATIENCE }
}

async fn copied(from: &Arc<Switch>, to: &Arc<dyn Kv>) -> Result<Copied, TransferError> {
    copy(from, to).run(async { Ok(()) }, &mut |_| {}).await
}

fn add(by: i64) -> Batch {
    let mut batch = Batch::default();
    batch.write(Write::Add(data(7, b"counter"), by));
    batch
}

async fn counter(store: &dyn Kv) -> i64 {
    let found = store.get(&data(7, b"counter")).await.expect("reads");
    found.and_then(|found| decode_counter(&found.value)).unwrap_or(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_holds_the_same_and_takes_the_place_of_its_source() {
    for (from, to) in [(Engine::Lsm, Engine::Memory), (Engine::Memory, Engine::Lsm)] {
        let (source, target) = (make(from), make(to));
        fill(&*source.store, 1200).await;
        let before = source.store.snapshot().await.expect("a snapshot");
        let front = switch(&source.store);
        let mut watcher = front.watch(&control("/"), before.revision()).await.expect("watches");
        let mut phases = Vec::new();
        let done = copy(&front, &target.store)
            .run(async { Ok(()) }, &mut |progress| phases.push((progress.phase, progress.records)))
            .await
            .expect("copies");
        assert_eq!(phases.last().map(|(phase, _)| *phase), Some(Phase::Verifying));
        assert_eq!(phases.last().map(|(_, records)| *records), Some(done.digest.count));
        assert_eq!(front.status().await.expect("answers").engine, target_name(to));
        assert!(Arc::ptr_eq(&done.old, &source.store));
        let after = front.snapshot().await.expect("a snapshot");
        assert_eq!(after.revision(), done.revision);
        assert_eq!(compare(&*before, &*after, 9).await.expect("reads"), []);
        assert_eq!(
            front.sessions().await.expect("answers"),
            source.store.sessions().await.expect("answers")
        );
        // The marks of the copy were seen, and then the exchange.
        let ended = loop {
            match watcher.next().await {
                Ok(ControlFlow::Continue(_)) => {}
                other => break other,
            }
        };
        assert!(matches!(ended, Err(KvError::Compacted(_))), "{ended:?}");
        let mut batch = put(control("/new"), "x");
        batch.guard(Guard::Exists(control("/some/3")));
        assert_eq!(must(&*front, 9000, batch).await, Revision(done.revision.0 + 1));
        assert!(source.store.get(&control("/new")).await.expect("reads").is_none());
        assert_eq!(commit(&*front, 5, put(control("/z"), "")).await, Outcome::Unknown);
        assert_eq!(front.get(&control("/z")).await.expect("reads"), None);
    }
}

fn target_name(engine: Engine) -> &'static str {
    match engine {
        Engine::Lsm => "lsm",
        Engine::Memory => "memory",
    }
}

/// Slows clients down from a number of calls on, and stops them at another, until it is told that the store was
/// exchanged: so some of their calls come before, some at, and some after the exchange.
struct Paces {
    calls: AtomicU64,
    exchanged: watch::Receiver<bool>,
}

impl Paces {
    async fn wait(&self) {
        let (mut exchanged, clock) = (self.exchanged.clone(), RealClock::new());
        match self.calls.fetch_add(1, Ordering::Relaxed) {
            0..600 => {}
            600..1800 => tokio::select! {
                _ = runtime::until(&mut exchanged, |exchanged| *exchanged) => {}
                () = clock.sleep(Duration::from_millis(1)) => {}
            },
            _ => {
                runtime::until(&mut exchanged, |exchanged| *exchanged)
                    .await
                    .expect("the test goes on");
            }
        }
    }
}

#[async_trait::async_trait]
impl Interposer for Paces {
    async fn before(&self, _: Call<'_>) -> Result<(), KvError> {
        self.wait().await;
        Ok(())
    }

    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        self.wait().await;
        inner.commit(id, batch).await
    }
}

/// Clients go on all the time, some of their answers are lost, and the store is exchanged under them.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_clients_see_through_an_exchange_is_linearizable() {
    for (seed, from, to) in [
        (1, Engine::Lsm, Engine::Memory),
        (2, Engine::Memory, Engine::Lsm),
        (3, Engine::Memory, Engine::Memory),
        (4, Engine::Lsm, Engine::Lsm),
    ] {
        let (source, target) = (make(from), make(to));
        let front = switch(&source.store);
        let (progress, mut started) = watch::channel(0);
        let options = linear::Options { progress: Some(progress), ..linear::Options::new(seed) };
        let (exchange, exchanged) = watch::channel(false);
        let paces = Arc::new(Paces { calls: AtomicU64::new(0), exchanged });
        let door: Arc<dyn Kv> = Interposed::new(front.clone(), paces);
        let clients = tokio::spawn(linear::run(vec![door], options));
        runtime::until(&mut started, |started| *started > 500).await.expect("goes on");
        let done = copied(&front, &target.store).await.expect("copies");
        exchange.send_replace(true);
        let summary = clients.await.expect("is linearizable");
        assert!(summary.committed > 500, "{summary:?}");
        let revision = front.revision().await.expect("answers");
        assert!(revision > done.revision, "clients went on in the new store");
    }
}

/// Writers repeat each batch until they know, over several exchanges: nothing is counted twice or lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn nothing_acknowledged_is_lost_and_nothing_is_done_twice() {
    let first = make(Engine::Lsm);
    let front = switch(&first.store);
    fill(&*front, 300).await;
    let stop = Arc::new(AtomicBool::new(false));
    let (told, mut acknowledged) = watch::channel(0_u64);
    let writers: Vec<_> = (0..4_u64)
        .map(|writer| {
            let (front, stop, told) = (front.clone(), stop.clone(), told.clone());
            tokio::spawn(async move {
                let (session, clock) = (SessionId::new(100 + writer), RealClock::new());
                front.open_session(session, "writer", UnixMillis(1)).await.expect("a session");
                let (mut known, mut unknown, mut sequence) = (0, 0, 0);
                while !stop.load(Ordering::Relaxed) {
                    sequence += 1;
                    let id = BatchId { session, sequence };
                    // Every third answer is lost: the batch is handed in again.
                    let lost = sequence % 3 == 0;
                    if lost {
                        let first = front.commit(id, add(1));
                        let _ = tokio::time::timeout(Duration::from_micros(300), first).await;
                    }
                    match front.commit(id, add(1)).await.expect("answers") {
                        Outcome::Committed(_) => {
                            known += 1;
                            told.send_modify(|acknowledged| *acknowledged += 1);
                        }
                        Outcome::Unknown if lost => unknown += 1,
                        other => panic!("{other:?}"),
                    }
                    // A million changes a second, which a store in memory makes, are more than a watcher can be sure
                    // to follow on a busy machine.
                    clock.sleep(Duration::from_micros(100)).await;
                }
                (known, unknown)
            })
        })
        .collect();
    let mut kept = vec![first];
    for to in [Engine::Memory, Engine::Lsm, Engine::Memory] {
        let target = make(to);
        copied(&front, &target.store).await.expect("copies");
        kept.push(target);
        let enough = *acknowledged.borrow() + 40;
        runtime::until(&mut acknowledged, |so_far| *so_far >= enough)
            .await
            .expect("the writers are at work");
    }
    stop.store(true, Ordering::Relaxed);
    let (mut known, mut unknown) = (0, 0);
    for writer in writers {
        let (its_known, its_unknown) = writer.await.expect("ends");
        known += its_known;
        unknown += its_unknown;
    }
    let counted = counter(&*front).await;
    assert!((known..=known + unknown).contains(&counted), "{counted}: {known} and {unknown}");
}

/// Refuses one call of the target's.
struct Refuses(AtomicBool, &'static str);

#[async_trait::async_trait]
impl Interposer for Refuses {
    async fn before(&self, call: Call<'_>) -> Result<(), KvError> {
        let hit = format!("{call:?}").starts_with(self.1) && !self.0.swap(true, Ordering::SeqCst);
        if hit { Err(KvError::Unavailable("made to fail".to_owned())) } else { Ok(()) }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whatever_fails_the_old_store_goes_on() {
    let source = make(Engine::Memory);
    fill(&*source.store, 300).await;
    // Some of these calls are the source's, some the target's, all of them at most once.
    let mut sequence = 1000;
    for call in
        ["Import", "Snapshot", "Sessions", "Watch", "Scan", "OpenSession", "EndSession", "Revision"]
    {
        for of_target in [false, true] {
            let refuse = || Arc::new(Refuses(AtomicBool::new(false), call));
            let (mut store, mut target) = (source.store.clone(), Memory::new() as Arc<dyn Kv>);
            if of_target {
                target = Interposed::new(target, refuse());
            } else {
                store = Interposed::new(store, refuse());
            }
            let front = switch(&store);
            let result = copied(&front, &target).await;
            sequence += 2;
            must(&*front, sequence, put(control("/goes/on"), "x")).await;
            let moved = source.store.get(&control("/goes/on")).await.expect("reads").is_none();
            assert_eq!(moved, result.is_ok(), "{call} of target: {of_target}, {:?}", result.err());
            if !moved {
                let batch = {
                    let mut batch = Batch::default();
                    batch.write(Write::Delete(control("/goes/on")));
                    batch
                };
                must(&*front, sequence + 1, batch).await;
            }
        }
    }
    let sessions = source.store.sessions().await.expect("answers");
    let living: Vec<_> = sessions.iter().filter(|session| session.ended.is_none()).collect();
    assert!(living.len() <= 2, "the copies' sessions end, but for one whose end was refused");
}

/// What is strange about a target.
#[derive(Clone, Copy)]
enum Way {
    /// It changes one value.
    Forges,
    /// It takes so long for each record.
    Dawdles(Duration),
}

/// An import into a strange target.
struct Strange(Box<dyn Import>, Way);

#[async_trait::async_trait]
impl Import for Strange {
    async fn apply(&mut self, mut events: Vec<Event>) -> Result<(), KvError> {
        match self.1 {
            Way::Forges => {
                for event in events.iter_mut().filter(|event| event.key == control("/some/3")) {
                    event.value = Some(Bytes::from_static(b"forged"));
                }
            }
            Way::Dawdles(each) => RealClock::new().sleep(each * events.len() as u32).await,
        }
        self.0.apply(events).await
    }

    async fn finish(
        self: Box<Self>,
        revision: Revision,
        sessions: Vec<SessionInfo>,
    ) -> Result<(), KvError> {
        self.0.finish(revision, sessions).await
    }
}

/// A target that does not take what it is given as others do.
struct StrangeTarget(Arc<Memory>, Way);

#[async_trait::async_trait]
impl Kv for StrangeTarget {
    async fn import(&self) -> Result<Box<dyn Import>, KvError> {
        Ok(Box::new(Strange(self.0.import().await?, self.1)))
    }

    async fn get(&self, key: &Key) -> Result<Option<kv::Versioned>, KvError> {
        self.0.get(key).await
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<kv::Versioned>>, KvError> {
        self.0.multi_get(keys).await
    }

    async fn scan(
        &self,
        range: &kv::KeyRange,
        limit: usize,
        way: kv::Direction,
    ) -> Result<kv::Page, KvError> {
        self.0.scan(range, limit, way).await
    }

    async fn snapshot(&self) -> Result<Box<dyn kv::Reader>, KvError> {
        self.0.snapshot().await
    }

    async fn snapshot_for(&self, life: Duration) -> Result<Box<dyn kv::Reader>, KvError> {
        self.0.snapshot_for(life).await
    }

    async fn commit(&self, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        self.0.commit(id, batch).await
    }

    async fn watch(&self, prefix: &Key, after: Revision) -> Result<Box<dyn kv::Watcher>, KvError> {
        self.0.watch(prefix, after).await
    }

    async fn open_session(
        &self,
        id: SessionId,
        label: &str,
        now: UnixMillis,
    ) -> Result<(), KvError> {
        self.0.open_session(id, label, now).await
    }

    async fn report_oldest_read(&self, id: SessionId, oldest: Revision) -> Result<(), KvError> {
        self.0.report_oldest_read(id, oldest).await
    }

    async fn end_session(&self, id: SessionId) -> Result<Revision, KvError> {
        self.0.end_session(id).await
    }

    async fn sessions(&self) -> Result<Vec<SessionInfo>, KvError> {
        self.0.sessions().await
    }

    async fn revision(&self) -> Result<Revision, KvError> {
        self.0.revision().await
    }

    async fn status(&self) -> Result<kv::KvStatus, KvError> {
        self.0.status().await
    }

    async fn close(&self, deadline: Duration) -> Result<(), KvError> {
        self.0.close(deadline).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_target_that_does_not_hold_the_same_is_not_taken() {
    let source = make(Engine::Memory);
    fill(&*source.store, 30).await;
    let front = switch(&source.store);
    let target: Arc<dyn Kv> = Arc::new(StrangeTarget(Memory::new(), Way::Forges));
    let refused = copied(&front, &target).await.err().expect("is refused").to_string();
    assert!(refused.contains("/some/3 has other values"), "{refused}");
    must(&*front, 900, put(control("/goes/on"), "x")).await;
    assert!(source.store.get(&control("/goes/on")).await.expect("reads").is_some());
}

/// Writers that are faster than the target would never be caught up with, and the source forgets what it is not asked
/// for in time.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn changes_that_come_faster_than_they_are_taken_are_held_back() {
    let source = make(Engine::Memory);
    let front = switch(&source.store);
    fill(&*front, 4000).await;
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (0..4_u64)
        .map(|writer| {
            let (front, stop) = (front.clone(), stop.clone());
            tokio::spawn(async move {
                let (session, clock) = (SessionId::new(100 + writer), RealClock::new());
                front.open_session(session, "writer", UnixMillis(1)).await.expect("a session");
                let mut sequence = 0;
                while !stop.load(Ordering::Relaxed) {
                    sequence += 1;
                    let mut batch = Batch::default();
                    batch.put(control(&format!("/large/{writer}/{}", sequence % 9)), vec![7; 8192]);
                    let id = BatchId { session, sequence };
                    let outcome = front.commit(id, batch).await.expect("answers");
                    assert!(matches!(outcome, Outcome::Committed(_)), "{outcome:?}");
                    clock.sleep(Duration::from_millis(1)).await;
                }
            })
        })
        .collect();
    let way = Way::Dawdles(Duration::from_micros(500));
    let target: Arc<dyn Kv> = Arc::new(StrangeTarget(Memory::new(), way));
    let done = copied(&front, &target).await;
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.expect("ends");
    }
    done.expect("copies");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_counts_is_remembered_before_anything_changes_in_it() {
    let source = make(Engine::Memory);
    fill(&*source.store, 30).await;
    for fails in [true, false] {
        let front = switch(&source.store);
        let target = Memory::new();
        let held: Arc<dyn Kv> = target.clone();
        let remember = async {
            // At this moment both hold the same, and nothing can change.
            let (left, right) = (source.store.snapshot().await?, target.snapshot().await?);
            assert_eq!(compare(&*left, &*right, 9).await?, []);
            assert_eq!(left.revision(), right.revision());
            let waits = front.commit(BatchId { session: SESSION, sequence: 800 }, add(1));
            let waited = tokio::time::timeout(Duration::from_millis(20), waits).await;
            assert!(waited.is_err(), "{waited:?}");
            if fails { Err(TransferError::Remember("made to fail".to_owned())) } else { Ok(()) }
        };
        let done = copy(&front, &held).run(remember, &mut |_| {}).await;
        assert_eq!(done.is_err(), fails);
        assert_eq!(Arc::ptr_eq(&front.store(), &source.store), fails);
        let sequence = if fails { 900 } else { 901 };
        let key = control(&format!("/goes/on/{sequence}"));
        must(&*front, sequence, put(key.clone(), "x")).await;
        assert_eq!(target.get(&key).await.expect("reads").is_some(), !fails);
    }
}

#[tokio::test]
async fn when_nobody_can_say_what_counts_nothing_changes_any_more() {
    let clock = Arc::new(SimClock::default());
    let store: Arc<dyn Kv> = Memory::new();
    let front = Switch::new(store.clone(), clock.clone(), Duration::from_secs(5));
    front.open_session(SESSION, "x", UnixMillis(1)).await.expect("a session");
    let remember = async { Err(TransferError::Undecided("made to fail".to_owned())) };
    let target: Arc<dyn Kv> = Memory::new();
    let done = copy(&front, &target).run(remember, &mut |_| {}).await;
    assert!(matches!(done, Err(TransferError::Undecided(_))));
    let waits = tokio::spawn({
        let front = front.clone();
        async move { front.commit(BatchId { session: SESSION, sequence: 9 }, add(1)).await }
    });
    for _ in 0..20 {
        tokio::task::yield_now().await;
    }
    clock.advance(Duration::from_secs(5));
    assert!(waits.await.expect("ends").is_err());
    assert_eq!(counter(&*front).await, 0, "reads go on");
    assert!(front.claim().is_err(), "no other move begins either");
}

/// A second move would copy the store that the first one leaves, and take its place without what came later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_move_at_a_time_and_only_from_the_store_that_it_began_with() {
    let (source, first, second) =
        (make(Engine::Memory), make(Engine::Memory), make(Engine::Memory));
    fill(&*source.store, 30).await;
    let front = switch(&source.store);
    let moving = copy(&front, &first.store);
    let refused = front.claim().err().expect("one at a time").to_string();
    assert!(refused.contains("another move"), "{refused}");
    moving.run(async { Ok(()) }, &mut |_| {}).await.expect("copies");
    // It still is the one that has moved, and the store is not the one that it began with any more.
    let again = Copy { to: second.store.clone(), ..moving };
    assert!(again.run(async { Ok(()) }, &mut |_| {}).await.is_err());
    drop(again);
    must(&*front, 900, put(control("/in/the/first"), "x")).await;
    copied(&front, &make(Engine::Memory).store)
        .await
        .expect("the next move begins with the first's store");
    assert!(front.get(&control("/in/the/first")).await.expect("reads").is_some());
}

/// A copy that takes longer than changes may wait exchanges nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_takes_too_long_is_given_up() {
    let clock = Arc::new(SimClock::default());
    let source = make(Engine::Memory);
    fill(&*source.store, 30).await;
    let front = switch(&source.store);
    let entropy: Arc<dyn Entropy> = Arc::new(SimEntropy::new(1));
    let (from, to) = (front.claim().expect("the only move"), Memory::new());
    let runtime = Runtime { clock: clock.clone() as Arc<dyn Clock>, entropy };
    let copy = Copy { from, to, runtime, fence_at_most: Duration::ZERO };
    let mut quiet = |_| {};
    let running = copy.run(async { Ok(()) }, &mut quiet);
    tokio::pin!(running);
    let result = loop {
        tokio::select! {
            result = &mut running => break result,
            () = tokio::task::yield_now() => clock.advance(Duration::from_millis(10)),
        }
    };
    assert!(matches!(result, Err(TransferError::TooSlow(_))), "{:?}", result.map(|_| ()));
    must(&*front, 900, put(control("/goes/on"), "x")).await;
    assert!(source.store.get(&control("/goes/on")).await.expect("reads").is_some());
}
