//! Workers on a store in memory, with a clock that the test moves.

mod parking;
mod takeovers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, Guard, Kv};
use parking_lot::Mutex;
use runtime::{Runtime, SimClock, Worker as _};
use types::{AccountId, BatchId, SessionId, UnixMillis};

use crate::*;

const FEED: Feed = Feed(7);
const GROUP: &str = "test";
const LIMIT: u64 = 100;

/// An entry is a key and a number, a byte each.
#[derive(Default)]
struct Receiver {
    is_down: AtomicBool,
    /// Every third call fails after it has taken the entry.
    is_flaky: AtomicBool,
    /// The answers to single numbers, which are then not taken.
    faults: Mutex<BTreeMap<u8, Result<DeliveryOutcome, String>>>,
    /// The deliveries of these numbers never end.
    hanging: Mutex<BTreeSet<u8>>,
    compared_pages: Mutex<Vec<u64>>,
    calls: AtomicU64,
    taken: Mutex<Vec<[u8; 2]>>,
    scans: Mutex<Vec<FeedRescan>>,
}

#[async_trait::async_trait]
impl FeedSink for Receiver {
    fn concurrency(&self) -> usize {
        4
    }

    fn key_of(&self, entry: &FeedEntry) -> Option<String> {
        Some(entry.payload[0].to_string())
    }

    async fn deliver(&self, entry: &FeedEntry) -> Result<DeliveryOutcome, String> {
        if self.is_down.load(SeqCst) {
            return Err("down".to_owned());
        }
        let hangs = self.hanging.lock().contains(&entry.payload[1]);
        if hangs {
            std::future::pending::<()>().await;
        }
        if let Some(fault) = self.faults.lock().get(&entry.payload[1]) {
            return fault.clone();
        }
        self.taken.lock().push([entry.payload[0], entry.payload[1]]);
        let fails = self.is_flaky.load(SeqCst) && self.calls.fetch_add(1, SeqCst).is_multiple_of(3);
        if fails { Err("flaky".to_owned()) } else { Ok(DeliveryOutcome::Done) }
    }

    async fn rescan(&self, rescan: &FeedRescan) -> Result<ScanStep, String> {
        if self.is_down.load(SeqCst) {
            return Err("down".to_owned());
        }
        self.scans.lock().push(rescan.clone());
        Ok(ScanStep::default())
    }

    /// A comparison has three pages, each with one doubt.
    async fn compare(&self, position: &serde_json::Value) -> Result<ScanStep, String> {
        let page = position.as_u64().unwrap_or_default();
        self.compared_pages.lock().push(page);
        let tally = ScanTally { scanned: 2, sent: 0, in_doubt: 1, doubts: vec![page.to_string()] };
        Ok(ScanStep { next: (page < 2).then(|| (page + 1).into()), tally, failed: Vec::new() })
    }

    async fn probe(&self) -> Result<(), String> {
        if self.is_down.load(SeqCst) { Err("down".to_owned()) } else { Ok(()) }
    }

    async fn is_stale(&self) -> bool {
        false
    }
}

#[async_trait::async_trait]
impl ConsumerKind for Arc<Receiver> {
    fn group(&self) -> &'static str {
        GROUP
    }

    fn about(&self) -> &'static str {
        "Collects entries."
    }

    async fn open(
        &self,
        _: &FeedRecord,
        _: &str,
        _: &FeedSubscription,
    ) -> Result<Arc<dyn FeedSink>, String> {
        Ok(self.clone())
    }
}

#[async_trait::async_trait]
impl FeedOwner for FeedStore {
    async fn close_feed(&self, _: Feed, batch: Batch) -> Result<(), String> {
        self.commit(batch).await.map(drop).map_err(|error| error.to_string())
    }
}

struct TestBed {
    store: FeedStore,
    clock: Arc<SimClock>,
    receiver: Arc<Receiver>,
    worker: FeedWorker,
    keeper: FeedKeeper,
}

impl TestBed {
    async fn new(rescans: bool) -> Self {
        Self::tuned(rescans, FeedTuning::STANDARD).await
    }

    async fn tuned(rescans: bool, tuning: FeedTuning) -> Self {
        let (kv, clock, session) =
            (Memory::new(), Arc::new(SimClock::default()), SessionId::new(1));
        kv.open_session(session, "test", UnixMillis(0)).await.expect("a session");
        let next = AtomicU64::new(1);
        let writer: BatchIds =
            Arc::new(move || BatchId { session, sequence: next.fetch_add(1, SeqCst) });
        let runtime = Runtime { clock: clock.clone(), ..Runtime::simulated(1) };
        let store = FeedStore { kv, writer, runtime, tuning };
        let receiver = Arc::<Receiver>::default();
        let worker = FeedWorker::new(store.clone(), receiver.clone());
        let keeper = FeedKeeper::new(store.clone(), store.clone(), LIMIT);
        let bed = Self { store, clock, receiver, worker, keeper };
        bed.subscribe(Some(FeedSubscription::new(serde_json::Value::Null, rescans))).await;
        bed
    }

    async fn subscribe(&self, wanted: Option<FeedSubscription>) {
        let edit =
            FeedEdit::open(&*self.store.kv, FEED, "bucket", AccountId::new(1).expect("an id"));
        let (mut edit, mut batch) = (edit.await.expect("a feed"), Batch::default());
        let wanted = BTreeMap::from_iter(wanted.map(|it| ("one".to_owned(), it)));
        edit.subscribe(GROUP, wanted).await.expect("it subscribes");
        edit.finish(&mut batch).expect("it has keys");
        assert!(self.store.commit(batch).await.expect("it commits"));
    }

    fn batch_of(&self, number: u8) -> Batch {
        let mut batch = Batch::default();
        FEED.append(&mut batch, self.store.runtime.clock.now(), &[vec![number % 5, number].into()]);
        batch
    }

    async fn append(&self, numbers: std::ops::Range<u8>) {
        for number in numbers {
            assert!(self.store.commit(self.batch_of(number)).await.expect("it commits"));
        }
    }

    async fn run_until(&mut self, is_reached: impl Fn(Option<&ConsumerStatus>) -> bool) {
        for _ in 0..10_000 {
            self.worker.step().await.expect("a step");
            self.keeper.step().await.expect("a step");
            tokio::task::yield_now().await;
            self.clock.advance(Duration::from_millis(50));
            if is_reached(self.store.consumers(GROUP, |_| true).await.expect("a list").first()) {
                return;
            }
        }
        panic!("the consumer is still {:?}", self.store.consumers(GROUP, |_| true).await);
    }

    async fn catch_up(&mut self) {
        self.run_until(|it| it.is_some_and(|it| it.pending == 0 && it.state.rescan.is_none()))
            .await;
    }

    /// The numbers that have arrived since the last call, each once.
    fn arrived(&self) -> Vec<u8> {
        let taken = std::mem::take(&mut *self.receiver.taken.lock());
        Vec::from_iter(BTreeSet::from_iter(taken.iter().map(|it| it[1])))
    }
}

#[tokio::test]
async fn a_flaky_receiver_gets_each_committed_entry_in_the_order_of_its_key() {
    let mut bed = TestBed::new(false).await;
    bed.receiver.is_flaky.store(true, SeqCst);
    bed.append(0..40).await;
    let mut refused = bed.batch_of(200);
    refused.guard(Guard::Exists(FEED.start_key()));
    assert!(!bed.store.commit(refused).await.expect("it is decided"));
    bed.append(40..80).await;
    bed.catch_up().await;
    for key in 0..5 {
        assert!(bed.receiver.taken.lock().iter().filter(|it| it[0] == key).is_sorted());
    }
    assert_eq!(bed.arrived(), Vec::from_iter(0..80));
}

#[tokio::test]
async fn another_worker_continues_at_the_stored_cursor() {
    let mut bed = TestBed::new(false).await;
    bed.append(0..10).await;
    bed.catch_up().await;
    bed.arrived();
    bed.worker = FeedWorker::new(bed.store.clone(), bed.receiver.clone());
    bed.append(10..20).await;
    bed.catch_up().await;
    assert_eq!(bed.arrived(), Vec::from_iter(10..20));
}

#[tokio::test]
async fn the_bound_drops_the_oldest_entries_and_reports_the_gap() {
    for rescans in [false, true] {
        let mut bed = TestBed::new(rescans).await;
        bed.receiver.is_down.store(true, SeqCst);
        bed.append(0..250).await;
        bed.run_until(|it| {
            let (gap, failure) = it.map(|it| (it.state.gap, &it.state.failure)).expect("it stays");
            gap.is_some_and(|gap| gap.entries == 160) && failure.is_some()
        })
        .await;
        let kept = FEED.read(&*bed.store.kv, FeedCursor::default(), 1000).await.expect("a page");
        assert_eq!(kept.len(), 90);
        bed.receiver.is_down.store(false, SeqCst);
        bed.catch_up().await;
        assert!(bed.arrived().ends_with(&Vec::from_iter(160..250)));
        assert_eq!(bed.receiver.scans.lock().is_empty(), !rescans);
    }
}

#[tokio::test]
async fn a_replay_begins_at_its_time_and_read_entries_go_after_a_day() {
    let mut bed = TestBed::new(false).await;
    bed.append(0..10).await;
    bed.catch_up().await;
    let since = bed.store.runtime.clock.now();
    bed.append(10..20).await;
    bed.catch_up().await;
    bed.arrived();
    assert_eq!(bed.store.replay(FEED, GROUP, "one", since).await.expect("a replay").0, 10);
    bed.catch_up().await;
    assert_eq!(bed.arrived(), Vec::from_iter(10..20));
    bed.clock.advance(Duration::from_secs(25 * 3600));
    bed.catch_up().await;
    assert_eq!(bed.store.replay(FEED, GROUP, "one", since).await.expect("a replay"), (0, None));
}

#[tokio::test]
async fn a_removed_consumer_gets_its_backlog_and_the_feed_leaves_nothing() {
    let mut bed = TestBed::new(false).await;
    bed.append(0..10).await;
    bed.subscribe(None).await;
    bed.append(10..20).await;
    bed.run_until(|consumer| consumer.is_none()).await;
    assert_eq!(bed.arrived(), Vec::from_iter(0..10));
    for _ in 0..3 {
        bed.keeper.step().await.expect("a step");
    }
    assert!(bed.store.feeds().await.expect("a list").is_empty());
    assert!(FEED.read(&*bed.store.kv, FeedCursor::default(), 1).await.expect("a page").is_empty());
}
