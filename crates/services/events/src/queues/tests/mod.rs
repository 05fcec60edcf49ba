//! These tests run two queue services on one in-memory store, with a simulated clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use ::keys::Keyring;
use feed::{FeedStore, FeedTuning};
use kv::interpose::{Call, Interposed, Interposer};
use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, Cursor, Entry, KeyRange, Kv, KvError, Outcome, Write, control};
use outbound::{OutboundClient, OutboundOptions};
use runtime::disk::RealDisk;
use runtime::{Runtime, SimClock, SimEntropy, Worker as _};
use tenancy::metering::{Growth, GrowthLimit, QuotaExceeded, QuotaLimit};
use tenancy::{Keychain, QueueAddress};
use types::units::ByteSize;
use types::{AccountId, BatchId, QueueName, SessionId, UnixMillis, limits};

use super::*;
use crate::{EventError, Events};

mod moves;
mod peeks;
mod thefts;

/// Counts reads, and holds each batch to what etcd takes by default. It yields, so that concurrent calls interleave.
#[derive(Default)]
struct CountingStore {
    reads: Arc<AtomicUsize>,
}

#[async_trait::async_trait]
impl Interposer for CountingStore {
    async fn before(&self, _: Call<'_>) -> Result<(), KvError> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        tokio::task::yield_now().await;
        Ok(())
    }

    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        assert!(batch.guards.len() + batch.writes.len() <= limits::SMALL_BATCH_MAX_OPS);
        assert!(batch.bytes() <= limits::SMALL_BATCH_MAX_BYTES + (64 << 10));
        tokio::task::yield_now().await;
        inner.commit(id, batch).await
    }
}

struct Bed {
    one: Events,
    other: Events,
    clock: Arc<SimClock>,
    keyring: Keyring,
    reads: Arc<AtomicUsize>,
}

fn tenant() -> AccountId {
    AccountId::new(42).unwrap()
}

fn name(text: &str) -> QueueName {
    QueueName::new(text).unwrap()
}

fn message(body: impl Into<String>) -> NewMessage {
    let content = MessageContent { body: body.into(), ..MessageContent::default() };
    NewMessage { content, delay_s: None }
}

fn event(body: &str) -> MessageContent {
    MessageContent::of_event(body.to_owned())
}

fn bodies(messages: &[QueuedMessage]) -> Vec<&str> {
    messages.iter().map(|message| message.content.body.as_str()).collect()
}

const TEN: ReceiveOptions = ReceiveOptions { max: 10, visibility_s: 30 };

impl Bed {
    async fn new(format: u32) -> Self {
        let clock = Arc::new(SimClock::default());
        let runtime = Runtime { clock: clock.clone(), entropy: Arc::new(SimEntropy::new(7)) };
        let counting = CountingStore::default();
        let reads = counting.reads.clone();
        let kv: Arc<dyn Kv> = Interposed::new(Memory::sliced(), Arc::new(counting));
        let keyring = Keyring::random(&*runtime.entropy);
        let outbound =
            OutboundClient::new(&OutboundOptions::default(), &RealDisk, clock.clone()).unwrap();
        let machine = async |session| {
            let session = SessionId::new(session);
            kv.open_session(session, "test", UnixMillis(0)).await.unwrap();
            let sequence = AtomicU64::new(1);
            let writer: BatchIds = Arc::new(move || BatchId {
                session,
                sequence: sequence.fetch_add(1, Ordering::Relaxed),
            });
            let keychain = Keychain::new(kv.clone(), runtime.clone(), writer.clone());
            assert!(keychain.adopt(keyring.clone()).await.unwrap());
            let tuning = FeedTuning::STANDARD;
            let feeds = FeedStore { kv: kv.clone(), writer, runtime: runtime.clone(), tuning };
            Events::new(feeds, "us-east-1", keychain, &outbound)
        };
        let one = machine(1).await;
        let other = machine(2).await;
        let bed = Self { one, other, clock, keyring, reads };
        bed.set_format(format).await;
        bed
    }

    async fn write(&self, write: Write) {
        let batch = Batch { writes: vec![write], ..Batch::default() };
        assert!(self.one.feeds.commit(batch).await.unwrap());
    }

    async fn set_format(&self, format: u32) {
        let record = format!(r#"{{"v":1,"uses":{format}}}"#);
        self.write(Write::Put(control::VERSION.key(&[]).unwrap(), record.into())).await;
    }

    async fn create(&self, text: &str, edit: impl Fn(&mut QueueSettings) + Sync) -> EventQueue {
        let address = QueueAddress { owner: tenant(), name: name(text) };
        let edit = |settings: &mut QueueSettings| {
            edit(settings);
            Ok(())
        };
        self.one.create_queue(&address, &edit).await.unwrap()
    }

    async fn current(&self, queue: &EventQueue) -> EventQueue {
        self.one.reread(queue).await.unwrap().0
    }

    async fn receive(&self, queue: &EventQueue) -> Vec<QueuedMessage> {
        self.other.receive(queue, TEN, None).await.unwrap()
    }

    fn pass(&self, seconds: u64) {
        self.clock.advance(Duration::from_secs(seconds));
    }

    /// Lets time pass in small steps, in each of which all tasks run.
    async fn pass_slowly(&self, time: Duration) {
        for _ in 0..time.as_millis() / 50 {
            self.clock.advance(Duration::from_millis(50));
            for _ in 0..20 {
                tokio::task::yield_now().await;
            }
        }
    }

    async fn records(&self, range: KeyRange) -> Vec<Entry> {
        let mut cursor = Cursor::live(&*self.one.feeds.kv, range);
        let mut all = Vec::new();
        while let Some(entry) = cursor.next().await.unwrap() {
            all.push(entry);
        }
        all
    }

    async fn sweep(&self) {
        QueueSweeper::new(self.one.clone()).step().await.unwrap();
    }

    async fn faults(&self) -> Vec<QueueFault> {
        let snapshot = self.one.feeds.kv.snapshot().await.unwrap();
        check_queues(&*snapshot, std::slice::from_ref(&self.keyring)).await.unwrap()
    }
}

#[tokio::test]
async fn format_3_stores_only_what_release_0_3_reads_and_format_4_reads_that() {
    let bed = Bed::new(3).await;
    let queue = bed.create("jobs", |_| {}).await;
    let tag = |settings: &mut QueueSettings| {
        settings.tags.insert("team".into(), "a".into());
        Ok(())
    };
    for refusal in [
        bed.one.send(&queue, &[message("job")]).await.map(drop),
        bed.one.purge_queue(&queue).await,
        bed.one.change_queue(&queue, &tag).await,
    ] {
        assert!(refusal.unwrap_err().to_string().contains("undercroft upgrade finalize"));
    }
    bed.one.enqueue_event(&queue, "photos", "a".into(), event("old")).await.unwrap();
    let stored = bed.records(queue.all_records()).await;
    // The counter, the message with version 1, and its due time.
    assert_eq!(stored.len(), 3);
    assert!(stored[1].value.starts_with(b"\x01\x0a\x01a\x12\x03old\x18"), "{stored:?}");
    let record = serde_json::to_value(bed.current(&queue).await).unwrap();
    assert_eq!(record.as_object().unwrap().len(), 7);
    assert_eq!(record["settings"].as_object().unwrap().len(), 3);

    bed.set_format(4).await;
    bed.one.enqueue_event(&queue, "photos", "b".into(), event("new event")).await.unwrap();
    assert!(!bed.current(&queue).await.is_used_by_clients());
    bed.one.send(&queue, &[message("a client's job")]).await.unwrap();
    let stored = format!("{:?}", bed.records(queue.all_records()).await);
    assert!(stored.contains("old") && !stored.contains("new event") && !stored.contains("job"));
    let received = bed.receive(&queue).await;
    assert_eq!(bodies(&received), ["old", "new event", "a client's job"]);
    assert_eq!(received[0].receipt.to_string().len(), 40);
    assert_eq!(bed.faults().await, []);
}

#[tokio::test]
async fn a_batch_keeps_its_order_and_a_delay_hides_a_message() {
    let bed = Bed::new(4).await;
    let queue = bed.create("jobs", |settings| settings.delay_s = 60).await;
    let at_once = |body| NewMessage { delay_s: Some(0), ..message(body) };
    bed.one.send(&queue, &[at_once("a"), message("late"), at_once("b")]).await.unwrap();
    let received = bed.receive(&queue).await;
    assert_eq!(bodies(&received), ["a", "b"]);
    let length = bed.one.queue_length(&queue).await.unwrap();
    assert_eq!(length, QueueLength { visible: 0, in_flight: 2, delayed: 1 });
    let receipt = queue.parse_receipt(&received[1].receipt.to_string()).unwrap();
    bed.one.delete_message(&queue, receipt).await.unwrap();
    bed.pass(59);
    assert_eq!(bodies(&bed.receive(&queue).await), ["a"]);
    bed.pass(1);
    assert_eq!(bodies(&bed.receive(&queue).await), ["late"]);
    assert_eq!(bed.faults().await, []);
}

#[tokio::test]
async fn concurrent_readers_on_two_machines_get_each_message_once() {
    let bed = Bed::new(4).await;
    let queue = bed.create("jobs", |_| {}).await;
    for batch in 0..30 {
        let messages = Vec::from_iter((0..10).map(|index| message(format!("{batch}.{index}"))));
        bed.one.send(&queue, &messages).await.unwrap();
    }
    let mut readers = tokio::task::JoinSet::new();
    for events in [&bed.one, &bed.other].repeat(6) {
        let events = events.clone();
        let queue = queue.clone();
        readers.spawn(async move {
            let options = ReceiveOptions { max: 3, visibility_s: 43_200 };
            let mut all = Vec::new();
            loop {
                match events.receive(&queue, options, None).await.unwrap() {
                    taken if taken.is_empty() => return all,
                    taken => all.extend(taken.into_iter().map(|it| it.content.body)),
                }
            }
        });
    }
    let mut all = tokio::select! {
        all = readers.join_all() => all.concat(),
        () = bed.pass_slowly(Duration::from_secs(3600)) => panic!("the readers do not end"),
    };
    assert_eq!(all.len(), 300);
    all.sort();
    all.dedup();
    assert_eq!(all.len(), 300);
}

#[tokio::test]
async fn dead_letters_of_any_size_move_whole_within_the_limits_of_a_batch() {
    let bed = Bed::new(4).await;
    let dead = bed.create("dead", |_| {}).await;
    let redrive = RedrivePolicy { target: name("dead"), receipts_max: 1 };
    let queue = bed.create("jobs", |settings| settings.redrive = Some(redrive.clone())).await;
    let mut sent = vec!["x".repeat(1 << 20)];
    sent.extend((0..10).map(|index| index.to_string().repeat(100_000)));
    let messages = Vec::from_iter(sent.iter().map(message));
    let mut ids = bed.one.send(&queue, &messages[..1]).await.unwrap();
    ids.extend(bed.one.send(&queue, &messages[1..]).await.unwrap());
    let queue = bed.current(&queue).await;
    assert_eq!(bed.receive(&queue).await.len(), 1, "a reply has at most 1 MiB");
    assert_eq!(bed.receive(&queue).await.len(), 10);

    bed.pass(30);
    assert!(bed.receive(&queue).await.is_empty());
    assert_eq!(bed.records(queue.all_records()).await.len(), 2, "only the counters stay");
    let mut moved = bed.receive(&dead).await;
    moved.extend(bed.receive(&dead).await);
    assert!(bodies(&moved) == sent);
    assert_eq!(Vec::from_iter(moved.iter().map(|it| it.id.clone())), ids);
    assert_eq!(moved[0].source_queue.as_deref(), Some("jobs"));
    assert_eq!(moved[0].receipt.count, 2);
    assert!(bed.current(&dead).await.is_used_by_clients());
    assert_eq!(bed.faults().await, []);
}

#[tokio::test]
async fn a_dead_letter_without_a_willing_queue_stays() {
    let bed = Bed::new(4).await;
    let dead = bed.create("dead", |_| {}).await;
    let redrive = RedrivePolicy { target: name("dead"), receipts_max: 1 };
    let queue = bed.create("jobs", |settings| settings.redrive = Some(redrive.clone())).await;
    bed.one.send(&queue, &[message("job")]).await.unwrap();
    assert_eq!(bed.receive(&queue).await.len(), 1);
    let close = |settings: &mut QueueSettings| {
        settings.dead_letter_sources = Some(DeadLetterSources::Only(vec![name("another")]));
        Ok(())
    };
    bed.one.change_queue(&dead, &close).await.unwrap();
    bed.pass(30);
    assert_eq!(bed.receive(&queue).await.len(), 1);
    bed.one.delete_queue(&dead).await.unwrap();
    bed.pass(30);
    assert_eq!(bed.receive(&queue).await.len(), 1);
}

#[tokio::test]
async fn a_purge_loses_no_later_message_and_the_sweeper_frees_the_earlier_ones() {
    let bed = Bed::new(4).await;
    let before = bed.create("jobs", |_| {}).await;
    bed.one.send(&before, &[message("a"), message("b".repeat(5000))]).await.unwrap();
    let receipt = bed.receive(&before).await[0].receipt;
    bed.one.purge_queue(&before).await.unwrap();
    bed.other.send(&before, &[message("after")]).await.unwrap();
    let after = bed.current(&before).await;
    for queue in [&before, &after] {
        bed.one.delete_message(queue, receipt).await.unwrap();
    }
    bed.sweep().await;
    assert_eq!(bed.records(before.all_records()).await, []);
    assert_eq!(bodies(&bed.receive(&after).await), ["after"]);
    assert_eq!(bed.faults().await, []);

    bed.one.delete_queue(&after).await.unwrap();
    bed.create("jobs", |_| {}).await;
    let stale = bed.other.send(&after, &[message("for the former queue")]).await;
    assert!(matches!(stale, Err(EventError::NoQueue(_))), "{stale:?}");
    bed.sweep().await;
    assert_eq!(bed.records(after.all_records()).await, []);
}

#[tokio::test]
async fn the_sweeper_deletes_exactly_the_expired_messages_whatever_the_wall_clock_shows() {
    let bed = Bed::new(4).await;
    let queue = bed.create("jobs", |settings| settings.retention_s = 60).await;
    let mut sweeper = QueueSweeper::new(bed.one.clone());
    for size in [1, 3000].repeat(4) {
        bed.one.send(&queue, &vec![message("x".repeat(size)); 10]).await.unwrap();
    }
    sweeper.step().await.unwrap();
    bed.pass(30);
    bed.one.send(&queue, &[message("young")]).await.unwrap();
    bed.clock.jump_wall_ms(7_200_000);
    sweeper.step().await.unwrap();
    assert_eq!(bed.one.queue_length(&queue).await.unwrap().visible, 81);
    bed.pass(31);
    sweeper.step().await.unwrap();
    assert_eq!(bodies(&bed.receive(&queue).await), ["young"]);
    assert_eq!(bed.faults().await, []);
}

const HOUR_S: u64 = 3600;
const DAY_S: u64 = 24 * HOUR_S;

impl Bed {
    async fn messages_in(&self, queue: &EventQueue) -> usize {
        self.records(queue.all_messages()).await.len()
    }

    /// The messages that are left after `seconds` and a step of `sweeper`.
    async fn left_after(
        &self,
        seconds: u64,
        sweeper: &mut QueueSweeper,
        queue: &EventQueue,
    ) -> usize {
        self.pass(seconds);
        sweeper.step().await.unwrap();
        self.messages_in(queue).await
    }
}

#[tokio::test]
async fn a_message_stays_for_its_whole_retention_although_its_timestamp_is_days_too_old() {
    for is_queue_older in [true, false] {
        let bed = Bed::new(4).await;
        let mut sweeper = QueueSweeper::new(bed.one.clone());
        bed.clock.jump_wall_ms(-10 * 86_400_000);
        if is_queue_older {
            bed.create("jobs", |_| {}).await;
        }
        sweeper.step().await.unwrap();
        bed.pass(HOUR_S);
        let queue = bed.create("jobs", |_| {}).await;
        bed.one.send(&queue, &[message("job")]).await.unwrap();
        bed.clock.jump_wall_ms(10 * 86_400_000);
        assert_eq!(bed.left_after(0, &mut sweeper, &queue).await, 1);
        assert_eq!(bed.left_after(4 * DAY_S - 1, &mut sweeper, &queue).await, 1);
        assert_eq!(bed.left_after(1, &mut sweeper, &queue).await, 0);
    }
}

#[tokio::test]
async fn a_new_sweeper_trusts_timestamps_after_an_hour_and_with_a_margin_of_a_day() {
    let bed = Bed::new(4).await;
    let queue = bed.create("jobs", |_| {}).await;
    bed.one.send(&queue, &[message("old")]).await.unwrap();
    bed.pass(2 * DAY_S);
    bed.one.send(&queue, &[message("young")]).await.unwrap();
    bed.pass(4 * DAY_S - 2 * HOUR_S);
    // By this clock the retention of both has ended.
    bed.clock.jump_wall_ms(23 * 3_600_000);
    let mut sweeper = QueueSweeper::new(bed.one.clone());
    assert_eq!(bed.left_after(0, &mut sweeper, &queue).await, 2);
    assert_eq!(bed.left_after(HOUR_S - 1, &mut sweeper, &queue).await, 2);
    assert_eq!(bed.left_after(1, &mut sweeper, &queue).await, 1);
    assert_eq!(bed.left_after(HOUR_S, &mut sweeper, &queue).await, 1);
    assert_eq!(bed.left_after(2 * HOUR_S, &mut sweeper, &queue).await, 0);
}

#[tokio::test]
async fn after_a_restore_no_message_expires_until_the_operator_has_reconciled() {
    let bed = Bed::new(4).await;
    let queue = bed.create("jobs", |settings| settings.retention_s = 60).await;
    bed.one.send(&queue, &[message("job")]).await.unwrap();
    let mut sweeper = QueueSweeper::new(bed.one.clone());
    for (orphans, left) in [("off", 1), ("off", 1), ("garbled", 1), ("on", 0)] {
        let switch = format!(r#"{{"v":1,"orphans":"{orphans}","reason":""}}"#);
        bed.write(Write::Put(control::COLLECTION.key(&[]).unwrap(), switch.into())).await;
        assert_eq!(bed.left_after(30 * DAY_S, &mut sweeper, &queue).await, left, "{orphans}");
    }
}

#[tokio::test]
async fn a_retention_that_is_raised_stops_a_running_deletion() {
    let bed = Bed::new(4).await;
    let queue = bed.create("jobs", |settings| settings.retention_s = 60).await;
    for _ in 0..50 {
        bed.one.send(&queue, &vec![message("job"); 10]).await.unwrap();
    }
    let mut sweeper = QueueSweeper::new(bed.one.clone());
    sweeper.step().await.unwrap();
    let raise = |settings: &mut QueueSettings| {
        settings.retention_s = DAY_S;
        Ok(())
    };
    let correct = async {
        let length = async || bed.other.queue_length(&queue).await.unwrap().visible;
        while length().await == 500 {}
        bed.other.change_queue(&queue, &raise).await.unwrap();
        length().await
    };
    let (left, acknowledged) = tokio::join!(bed.left_after(61, &mut sweeper, &queue), correct);
    assert!(left > 0 && left as u64 == acknowledged, "{left} of {acknowledged} are left");
}

#[tokio::test]
async fn queues_and_tenants_are_reported_from_nine_tenths_of_a_limit_on() {
    let bed = Bed::new(4).await;
    bed.one.set_queue_limit(ByteSize(100_000));
    let report = async || {
        let fills = bed.one.nearly_full_queues().await.unwrap();
        Vec::from_iter(fills.into_iter().map(|fill| (fill.percent(), fill.limit)))
    };
    let queue = bed.create("jobs", |_| {}).await;
    bed.one.send(&queue, &[message("x".repeat(89_999))]).await.unwrap();
    assert_eq!(report().await, []);
    bed.one.send(&queue, &[message("x")]).await.unwrap();
    assert_eq!(report().await, [(90, QueueLimit::Bytes(name("jobs")))]);

    for number in 0..4 {
        let another = bed.create(&number.to_string(), |_| {}).await;
        bed.one.send(&another, &[message("x".repeat(75_000))]).await.unwrap();
    }
    let both = [(97, QueueLimit::TenantBytes), (90, QueueLimit::Bytes(name("jobs")))];
    assert_eq!(report().await, both);
    bed.one.purge_queue(&queue).await.unwrap();
    assert_eq!(report().await, []);

    bed.write(Write::Add(bed.current(&queue).await.count_key(), 950_000)).await;
    assert_eq!(report().await[1], (95, QueueLimit::Messages(name("jobs"))));
}

#[tokio::test]
async fn a_message_returns_although_a_clock_has_hidden_it_for_a_month() {
    let bed = Bed::new(4).await;
    let queue = bed.create("jobs", |_| {}).await;
    bed.one.send(&queue, &[message("job")]).await.unwrap();
    bed.clock.jump_wall_ms(30 * 86_400_000);
    assert_eq!(bed.receive(&queue).await.len(), 1);
    bed.clock.jump_wall_ms(-30 * 86_400_000);
    bed.sweep().await;
    bed.pass(5);
    assert_eq!(bodies(&bed.receive(&queue).await), ["job"]);
}

#[tokio::test]
async fn messages_that_keep_returning_starve_no_new_one() {
    let bed = Bed::new(4).await;
    let queue = bed.create("jobs", |_| {}).await;
    bed.one.send(&queue, &["a", "b", "c"].map(message)).await.unwrap();
    let mut received = Vec::new();
    for _ in 0..6 {
        let options = ReceiveOptions { max: 1, visibility_s: 1 };
        received.extend(bed.one.receive(&queue, options, None).await.unwrap());
        bed.pass(1);
    }
    assert_eq!(bodies(&received), ["a", "a", "b", "a", "c", "b"]);
}

#[tokio::test]
async fn a_record_that_cannot_be_decoded_blocks_no_other() {
    let bed = Bed::new(4).await;
    let queue = bed.create("jobs", |_| {}).await;
    bed.one.send(&queue, &["garbled", "missing", "whole"].map(message)).await.unwrap();
    let stored = bed.records(queue.all_messages()).await;
    bed.write(Write::Put(stored[0].key.clone(), "?".into())).await;
    bed.write(Write::Delete(stored[1].key.clone())).await;
    assert_eq!(bodies(&bed.receive(&queue).await), ["whole"]);
    assert!(bed.receive(&queue).await.is_empty());
}

#[tokio::test]
async fn a_full_queue_and_many_queues_together_refuse_the_sender() {
    let bed = Bed::new(4).await;
    bed.one.set_queue_limit(ByteSize(100_000));
    let large = [message("x".repeat(30_000))];
    let queue = bed.create("jobs", |_| {}).await;
    for _ in 0..3 {
        bed.one.send(&queue, &large).await.unwrap();
    }
    let stored = bed.records(queue.all_records()).await;
    let refused = bed.one.send(&queue, &large).await;
    assert!(matches!(refused, Err(EventError::QueueFull { .. })), "{refused:?}");
    assert_eq!(bed.records(queue.all_records()).await, stored);

    // Four times the limit holds 13 of these messages.
    for number in 0..12 {
        let another = bed.create(&number.to_string(), |_| {}).await;
        let sent = bed.one.send(&another, &large).await;
        assert_eq!(matches!(sent, Err(EventError::QueuesFull(_))), number >= 10, "{sent:?}");
    }
    bed.one.purge_queue(&queue).await.unwrap();
    bed.pass(1);
    bed.one.send(&queue, &large).await.unwrap();
    let held = queue_holdings(&*bed.one.feeds.kv, Some(tenant())).await.unwrap();
    assert_eq!(held.iter().map(|it| it.bytes).sum::<u64>(), 11 * 30_000);
}

/// A quota with room for 100 bytes.
#[derive(Default)]
struct SmallQuota(AtomicU64);

impl GrowthLimit for SmallQuota {
    fn check(&self, _: AccountId, growth: Growth) -> Result<(), QuotaExceeded> {
        let fits = self.0.load(Ordering::Relaxed) + growth.bytes <= 100;
        fits.then_some(()).ok_or(QuotaExceeded { is_tenants: true, limit: QuotaLimit::Bytes(100) })
    }

    fn take(&self, tenant: AccountId, growth: Growth) -> Result<(), QuotaExceeded> {
        self.check(tenant, growth)?;
        self.0.fetch_add(growth.bytes, Ordering::Relaxed);
        Ok(())
    }

    fn give_back(&self, _: AccountId, growth: Growth) {
        self.0.fetch_sub(growth.bytes, Ordering::Relaxed);
    }
}

#[tokio::test]
async fn a_quota_refuses_clients_and_no_event() {
    let bed = Bed::new(4).await;
    bed.one.set_growth_limit(Arc::new(SmallQuota::default()));
    let gone = bed.create("gone", |_| {}).await;
    bed.one.send(&gone, &[message("x")]).await.unwrap();
    let gone = bed.current(&gone).await;
    bed.one.delete_queue(&gone).await.unwrap();
    bed.one.send(&gone, &[message("x".repeat(99))]).await.unwrap_err();
    let queue = bed.create("jobs", |_| {}).await;
    bed.one.send(&queue, &[message("x".repeat(99))]).await.unwrap();
    let refused = bed.one.send(&queue, &[message("x")]).await;
    assert!(matches!(refused, Err(EventError::Quota(_))), "{refused:?}");
    bed.one.send_test(&queue, "photos", 1).await.unwrap();
}

#[tokio::test]
async fn a_send_reads_nothing_and_a_receive_reads_as_much_of_a_long_queue_as_of_a_short_one() {
    let bed = Bed::new(4).await;
    let queue = bed.create("jobs", |_| {}).await;
    let ten = vec![message("job"); 10];
    bed.one.send(&queue, &ten).await.unwrap();
    let queue = bed.current(&queue).await;
    for batches in [2, 200] {
        bed.reads.store(0, Ordering::Relaxed);
        for _ in 0..batches {
            bed.one.send(&queue, &ten).await.unwrap();
        }
        assert_eq!(bed.reads.load(Ordering::Relaxed), 0);
        assert_eq!(bed.receive(&queue).await.len(), 10);
        assert_eq!(bed.reads.load(Ordering::Relaxed), 4);
    }
}

#[tokio::test]
async fn a_hundred_waiting_readers_share_ten_reads_a_second_and_each_wakes_for_its_own_queue() {
    let bed = Bed::new(4).await;
    let mut queues = Vec::new();
    let mut waits = Vec::new();
    for number in 0..100 {
        let queue = bed.create(&number.to_string(), |_| {}).await;
        queues.push(queue.clone());
        let events = bed.other.clone();
        waits.push(tokio::spawn(async move { events.wait_for_messages(&queue, 1).await }));
    }
    bed.pass_slowly(Duration::from_secs(1)).await;
    bed.reads.store(0, Ordering::Relaxed);
    bed.pass_slowly(Duration::from_secs(2)).await;
    assert_eq!(bed.reads.load(Ordering::Relaxed), 20);

    // The first one polls for all, so another must take that over.
    bed.one.send(&queues[0], &[message("job")]).await.unwrap();
    bed.pass_slowly(Duration::from_millis(200)).await;
    bed.one.send(&queues[1], &[NewMessage { delay_s: Some(3), ..message("late") }]).await.unwrap();
    bed.one.send(&queues[2], &[message("job")]).await.unwrap();
    bed.one.delete_queue(&queues[3]).await.unwrap();
    let ended = || Vec::from_iter((0..100).filter(|number| waits[*number].is_finished()));
    bed.pass_slowly(Duration::from_millis(2900)).await;
    assert_eq!(ended(), [0, 2, 3]);
    bed.pass_slowly(Duration::from_millis(200)).await;
    assert_eq!(ended(), [0, 1, 2, 3]);
    let claim = waits.remove(1).await.unwrap().unwrap();
    assert_eq!(bodies(&bed.other.receive(&queues[1], TEN, claim).await.unwrap()), ["late"]);
}

#[tokio::test]
async fn the_check_finds_each_kind_of_damage_and_a_damaged_message_blocks_no_other() {
    let damages = [
        (0, "counter disagrees with its 2 messages"),
        (2, "order of receipt"),
        (3, "order of receipt"),
        (5, "counter disagrees with its 5001 bytes"),
        (6, "1 of its messages cannot be read"),
    ];
    for (record, expected) in damages {
        let bed = Bed::new(4).await;
        let queue = bed.create("jobs", |_| {}).await;
        bed.one.send(&queue, &[message("x".repeat(5000)), message("y")]).await.unwrap();
        let key = bed.records(queue.all_records()).await.remove(record).key;
        bed.write(Write::Delete(key)).await;
        let faults = format!("{:?}", bed.faults().await);
        assert!(faults.contains(expected), "{faults}");
        if record == 6 {
            assert_eq!(bodies(&bed.receive(&queue).await), ["y"]);
            let snapshot = bed.one.feeds.kv.snapshot().await.unwrap();
            let faults = check_queues(&*snapshot, &[]).await.unwrap();
            assert!(matches!(faults[0], QueueFault::KeyringMissing(_)), "{faults:?}");
        }
    }
}
