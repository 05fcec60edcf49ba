//! Entries that fail alone, probes and comparisons. The key of a number is its remainder by 5.

use kv::{Direction, KeyRange};
use serde_json::Value;

use super::*;

fn stalled() -> Result<DeliveryOutcome, String> {
    Ok(DeliveryOutcome::Stalled("busy".to_owned()))
}

fn refused() -> Result<DeliveryOutcome, String> {
    Ok(DeliveryOutcome::Refused("denied".to_owned()))
}

impl TestBed {
    fn answer(&self, numbers: std::ops::Range<u8>, fault: &Result<DeliveryOutcome, String>) {
        self.receiver.faults.lock().extend(numbers.map(|number| (number, fault.clone())));
    }

    fn replace_worker(&mut self) {
        self.worker = FeedWorker::new(self.store.clone(), self.receiver.clone());
    }

    async fn reach(&mut self, is_reached: impl Fn(&ConsumerStatus) -> bool) -> ConsumerStatus {
        self.run_until(|it| it.is_some_and(&is_reached)).await;
        self.store.consumers(GROUP, |_| true).await.expect("a list").remove(0)
    }
}

#[tokio::test]
async fn stalled_keys_in_every_place_stop_no_other_and_keep_their_order_on_another_machine() {
    let mut bed = TestBed::tuned(false, FeedTuning::SMALL).await;
    bed.answer(0..4, &stalled());
    bed.append(0..50).await;
    let status = bed.reach(|it| it.state.cursor.count == 50 && it.lag_s > 5).await;
    assert_eq!(bed.arrived(), Vec::from_iter((4..50).step_by(5)));
    assert_eq!([status.parked.stalled, status.pending], [40, 40]);
    assert_eq!(status.parked.example(ParkingClass::Stalled).as_deref(), Some("\"0\": busy"));
    bed.replace_worker();
    bed.receiver.faults.lock().clear();
    bed.append(50..54).await;
    bed.reach(|it| it.pending == 0 && it.state.parking.is_none()).await;
    for key in 0..4 {
        let taken = bed.receiver.taken.lock();
        let numbers = taken.iter().filter(|it| it[0] == key).map(|it| it[1]);
        assert_eq!(Vec::from_iter(numbers), Vec::from_iter((key..54).step_by(5)));
    }
}

#[tokio::test]
async fn refused_entries_are_counted_once_and_outlive_the_feeds_own() {
    let mut bed = TestBed::tuned(false, FeedTuning::SMALL).await;
    bed.answer(0..20, &refused());
    bed.append(0..30).await;
    bed.catch_up().await;
    bed.store.replay(FEED, GROUP, "one", UnixMillis(0)).await.expect("a replay");
    assert_eq!(bed.reach(|it| it.pending == 0).await.parked.refused, 20);
    assert_eq!(bed.arrived(), Vec::from_iter(20..30));
    bed.clock.advance(Duration::from_secs(25 * 3600));
    bed.catch_up().await;
    assert_eq!(FEED.start(&*bed.store.kv).await.expect("a start").count, 30);
    bed.receiver.faults.lock().clear();
    bed.reach(|it| it.parked.refused == 0).await;
    assert_eq!(bed.arrived(), Vec::from_iter(0..20));
}

#[tokio::test]
async fn an_outage_parks_nothing_and_an_entry_that_fails_while_others_pass_is_parked() {
    let mut bed = TestBed::tuned(false, FeedTuning::SMALL).await;
    bed.receiver.is_down.store(true, SeqCst);
    bed.answer(0..1, &Err("timed out".to_owned()));
    bed.append(0..5).await;
    assert_eq!(bed.reach(|it| it.lag_s > 10).await.parked.stalled, 0);
    bed.receiver.is_down.store(false, SeqCst);
    for _ in 0..90 {
        bed.append(1..2).await;
        bed.reach(|_| true).await;
    }
    assert_eq!(bed.reach(|it| it.pending == 1).await.parked.stalled, 1);
}

#[tokio::test]
async fn a_delivery_that_never_ends_holds_only_the_cursor() {
    let mut bed = TestBed::tuned(false, FeedTuning::SMALL).await;
    bed.receiver.hanging.lock().insert(0);
    bed.append(0..30).await;
    let receiver = bed.receiver.clone();
    assert_eq!(bed.reach(|_| receiver.taken.lock().len() == 24).await.pending, 30);
}

#[tokio::test]
async fn beyond_the_bound_stalled_entries_wait_in_the_feed() {
    let tuning = FeedTuning { stalled_max: 2, concurrency_max: 1, ..FeedTuning::SMALL };
    let mut bed = TestBed::tuned(false, tuning).await;
    bed.answer(0..5, &stalled());
    bed.append(0..5).await;
    let status = bed.reach(|it| it.lag_s > 10).await;
    assert_eq!([status.parked.stalled, status.pending], [2, 5]);
    bed.receiver.faults.lock().clear();
    bed.catch_up().await;
    assert_eq!(bed.arrived(), Vec::from_iter(0..5));
}

#[tokio::test]
async fn a_release_without_parking_counts_a_parked_entry_and_leaves_it_for_the_upgrade() {
    let mut bed = TestBed::tuned(true, FeedTuning::SMALL).await;
    bed.answer(1..2, &refused());
    bed.append(0..3).await;
    let status = bed.reach(|it| it.pending == 0).await;
    assert_eq!(status.state.given_up(), None);
    let key = ConsumerState::key(FEED, "test.one").expect("a key");
    let stored = bed.store.kv.get(&key).await.expect("a read").expect("a record");
    let mut fields: BTreeMap<String, Value> = serde_json::from_slice(&stored.value).expect("JSON");
    assert_eq!(fields["rescan"], Value::Null);
    assert_eq!(fields["refused"]["count"], 1);
    let known = ["v", "cursor", "failure", "gap", "rescan", "refused"];
    fields.retain(|name, _| known.contains(&name.as_str()));
    bed.replace_worker();
    let mut batch = Batch::default();
    batch.put(key, serde_json::to_vec(&fields).expect("JSON"));
    assert!(bed.store.commit(batch).await.expect("it commits"));
    bed.reach(|it| it.state.parking.is_some()).await;
    bed.receiver.faults.lock().clear();
    bed.reach(|it| it.parked.refused == 0 && it.state.refused.is_none()).await;
    assert_eq!(bed.arrived(), [0, 1, 2]);
}

#[tokio::test]
async fn a_removed_consumer_leaves_no_parked_entry() {
    let mut bed = TestBed::tuned(true, FeedTuning::SMALL).await;
    bed.answer(0..1, &refused());
    bed.answer(1..2, &stalled());
    bed.append(0..2).await;
    bed.reach(|it| it.parked.first.len() == 2).await;
    bed.subscribe(None).await;
    for _ in 0..10 {
        bed.keeper.step().await.expect("a step");
    }
    let all = KeyRange::prefix(&FEED.key(&[]));
    assert_eq!(bed.store.kv.scan(&all, 10, Direction::Forward).await.expect("a page").entries, []);
}

#[tokio::test]
async fn a_probe_finds_an_idle_receiver_down_and_a_comparison_follows_its_return() {
    let mut bed = TestBed::tuned(true, FeedTuning::SMALL).await;
    bed.receiver.is_down.store(true, SeqCst);
    let failure = bed.reach(|it| it.state.failure.is_some()).await.state.failure;
    bed.replace_worker();
    for _ in 0..40 {
        assert_eq!(bed.reach(|_| true).await.state.failure, failure);
    }
    bed.receiver.is_down.store(false, SeqCst);
    let status = bed.reach(|it| it.state.comparison.iter().any(|it| it.last.is_some())).await;
    assert_eq!(status.state.failure, None);
}

#[tokio::test]
async fn a_comparison_begins_after_its_pause_and_continues_on_another_machine() {
    let mut bed = TestBed::new(true).await;
    bed.reach(|it| it.state.comparison.is_some()).await;
    assert!(bed.receiver.compared_pages.lock().is_empty());
    bed.clock.advance(FeedTuning::STANDARD.comparison_pause);
    bed.reach(|it| it.state.comparison.iter().any(|it| it.running.is_some())).await;
    bed.replace_worker();
    let status = bed.reach(|it| it.state.comparison.iter().any(|it| it.last.is_some())).await;
    assert_eq!(*bed.receiver.compared_pages.lock(), [0, 1, 2]);
    let tally = status.state.comparison.and_then(|it| it.last).expect("it has ended");
    assert_eq!([tally.scanned, tally.in_doubt], [6, 3]);
    assert_eq!(tally.doubts, ["0", "1", "2"]);
}
