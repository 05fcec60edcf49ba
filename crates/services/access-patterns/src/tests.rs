//! Tests of the sketches, the observed time and the advice. The scan has a process test in `conformance`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use costs::Prices;
use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, Kv, control};
use lifecycle::{FilterForm, LifecycleRule, LifecycleRules, RuleFilter, VersionFacts};
use placement::DriveTier;
use runtime::{Runtime, SimClock};
use serde_json::{Value, json};
use tenancy::metering::{MeteredRequest, Payer, RequestMeter, Resource};
use types::{
    AccountId, BatchId, BucketId, BucketName, ObjectKey, SessionId, StorageClass, UnixMillis,
};
use usage::model::Redundancy;

use crate::BucketAdvice;
use crate::advice::{ClassFacts, MovePlanner};
use crate::history::{ReadHistory, ServerReport};
use crate::last_read::hash;
use crate::recorder::ReadRecorder;
use crate::sizes::{BucketSizes, json_len};
use crate::top::{ObjectName, ReadCounters, TopReads};

const DAY: Duration = Duration::from_secs(24 * 3600);
const TENANT: AccountId = AccountId::new(7).unwrap();

struct TestCluster {
    kv: Arc<dyn Kv>,
    clock: Arc<SimClock>,
}

impl TestCluster {
    fn new() -> Self {
        Self { kv: Memory::new(), clock: Arc::default() }
    }

    async fn start(&self, session: u64, format: u32) -> ReadRecorder {
        let (session, next) = (SessionId::new(session), AtomicU64::new(1));
        self.kv.open_session(session, "test", UnixMillis(0)).await.unwrap();
        let writer: BatchIds =
            Arc::new(move || BatchId { session, sequence: next.fetch_add(1, Ordering::Relaxed) });
        let mut batch = Batch::default();
        batch.put(control::VERSION.key(&[]).unwrap(), format!(r#"{{"v":1,"uses":{format}}}"#));
        kv::commit_known(&*self.kv, writer(), batch).await.unwrap();
        let runtime = Runtime { clock: self.clock.clone(), ..Runtime::simulated(1) };
        let recorder = ReadRecorder::new(self.kv.clone(), runtime, writer, DAY);
        recorder.store().await.unwrap();
        recorder
    }
}

fn read(recorder: &ReadRecorder, bucket: &str, key: &str) {
    let resource = Resource::Bucket(BucketName::new(bucket).unwrap());
    recorder.count(&MeteredRequest {
        payer: Some(&Payer { tenant: TENANT, resource }),
        read_key: Some(&ObjectKey::new(key).unwrap()),
        extra_requests: 0,
        is_write: false,
        status: Some(200),
        bytes_in: 0,
        bytes_out: 1,
    });
}

async fn idle_days(recorder: &ReadRecorder, prefix: &str) -> u16 {
    recorder.history().await.unwrap().idle_days("logs", prefix)
}

#[tokio::test]
async fn only_days_that_all_running_servers_have_reported_are_idle() {
    let cluster = TestCluster::new();
    let (first, second) = (cluster.start(1, 3).await, cluster.start(2, 3).await);
    cluster.clock.advance(10 * DAY);
    read(&second, "logs", "new/a");
    assert!(first.store().await.unwrap());
    assert_eq!(idle_days(&first, "new/").await, 0);
    assert!(!second.store().await.unwrap(), "two servers observe the same days");
    for (prefix, days) in [("", 0), ("new/", 0), ("new/deep/", 10), ("old/", 10)] {
        assert_eq!(idle_days(&first, prefix).await, days, "{prefix}");
    }
    for session in [1, 2] {
        cluster.kv.end_session(SessionId::new(session)).await.unwrap();
    }
    cluster.clock.advance(100 * DAY);
    let restarted = cluster.start(3, 3).await;
    cluster.clock.jump_wall_ms(1 << 40);
    assert_eq!(restarted.history().await.unwrap().top.objects.len(), 1);
    cluster.clock.advance(3 * DAY);
    assert_eq!(idle_days(&restarted, "old/").await, 13);
    assert_eq!(idle_days(&restarted, "new/").await, 2);
}

#[tokio::test]
async fn writes_are_rare_unless_an_idle_prefix_is_read() {
    let cluster = TestCluster::new();
    let recorder = cluster.start(1, 3).await;
    cluster.clock.advance(2 * DAY);
    for (key, minutes) in [(None, 60), (Some("a/1"), 1), (Some("a/2"), 5)] {
        recorder.store().await.unwrap();
        key.inspect(|key| read(&recorder, "logs", key));
        for minute in 1..=minutes {
            cluster.clock.advance(Duration::from_secs(60));
            assert_eq!(recorder.is_due().await.unwrap(), minute == minutes, "{key:?} {minute}");
        }
    }
}

#[tokio::test]
async fn nothing_is_stored_or_idle_before_format_3() {
    let cluster = TestCluster::new();
    let recorder = cluster.start(1, 2).await;
    cluster.clock.advance(9 * DAY);
    read(&recorder, "logs", "a");
    recorder.store().await.unwrap();
    assert!(cluster.kv.get(&ReadHistory::key().unwrap()).await.unwrap().is_none());
    let history = recorder.history().await.unwrap();
    assert_eq!((history.top.objects.len(), history.observed_days()), (1, 0));
}

#[tokio::test]
async fn a_flood_of_prefixes_makes_none_idle_and_spares_other_buckets() {
    let cluster = TestCluster::new();
    let recorder = cluster.start(1, 3).await;
    cluster.clock.advance(5 * DAY);
    let flood = || (0..20_000).map(|number| format!("{number}/a/b/"));
    flood().for_each(|key| read(&recorder, "flood", &key));
    read(&recorder, "logs", "a");
    recorder.store().await.unwrap();
    let mut history = recorder.history().await.unwrap();
    assert!(flood().all(|prefix| history.idle_days("flood", &prefix) == 0));
    let idle = (0..1000).filter(|number| history.idle_days("logs", &format!("{number}/")) == 5);
    assert!(idle.count() > 970);
    history.last_reads.raise(&(0..1 << 16).collect(), 9);
    assert!(json_len(&history) < 256 * 1024);
}

fn count(counters: &ReadCounters, key: &str) {
    counters.add(hash(0, key), || ObjectName(TENANT, "logs".to_owned(), key.to_owned()));
}

#[test]
fn merged_counts_enclose_the_truth_and_keep_the_hot_objects() {
    let (counters, mut top) = (ReadCounters::default(), TopReads::default());
    let mut truth = BTreeMap::<String, u64>::new();
    for number in 1..=40_000 {
        let random = hash(number, "");
        let key = (random % (1 << (random >> 60)) + 100 * (number / 15_000)).to_string();
        count(&counters, &key);
        *truth.entry(key).or_default() += 1;
        if number.is_multiple_of(10_000) {
            top.merge(&counters.take());
        }
    }
    assert!((1..80).contains(&top.others_max), "{}", top.others_max);
    for days in [0, 1] {
        top.age(days);
        let listed =
            BTreeMap::from_iter(top.objects.iter().map(|it| (&it.name.2, it.min..=it.max)));
        for (key, reads) in &truth {
            let bounds = listed.get(key).cloned().unwrap_or(0..=top.others_max);
            assert!(bounds.contains(&(reads >> days)), "{key}: {reads} {bounds:?}");
        }
    }
    top.age(64);
    assert_eq!(top, TopReads::default());
}

#[test]
fn a_repeated_report_counts_once_and_its_stored_form_is_golden() {
    let (counters, touched) = (ReadCounters::default(), crate::last_read::TouchedCells::default());
    count(&counters, "a/b");
    touched.add("logs", "a/b");
    let (top, touched) = (Some(counters.take()), touched.take().collect());
    let report = ServerReport { uptime_ms: 5, touched, sequence: 1, top };
    let mut history = ReadHistory::default();
    (0..2).for_each(|_| history.add(SessionId::new(1), &report));
    let counted = json!([{ "name": ["000000000007", "logs", "a/b"], "min": 1, "max": 1 }]);
    assert_eq!(json!(history.top), json!({ "objects": counted, "others_max": 0 }));
    assert_eq!(json!(history.last_reads), json!({ "1": "ABdyUHo77hQ=" }));
}

fn add(sizes: &mut BucketSizes, key: &str, class: &str, len: u64, age_days: u64) {
    let (class, tags) = (StorageClass::new(class).unwrap(), &BTreeMap::new());
    sizes.add(
        &VersionFacts { key, written: UnixMillis(0), len, tags, class: Some(&class) },
        age_days,
    );
}

#[test]
fn trimming_keeps_the_largest_prefixes_exact() {
    let mut sizes = BucketSizes::new("logs", BucketId::new(1));
    (0..1000).for_each(|number| add(&mut sizes, &format!("a{number:04}/x"), "STANDARD", 5, 0));
    for number in 0..9 {
        let key = format!("b/{number}");
        add(&mut sizes, &key, "STANDARD", 1, 0);
        sizes.trim(&key);
    }
    sizes.trim("");
    assert_eq!((sizes.prefixes[""].bytes(), sizes.prefixes["b/"].bytes()), (5009, 9));
    assert!(json_len(&sizes) < 33 * 1024);
}

fn classes(warm: usize, cold: usize) -> [ClassFacts; 5] {
    [
        ("STANDARD", DriveTier::Hot, 6, 6),
        ("SCRATCH", DriveTier::Warm, 4, warm),
        ("GLACIER", DriveTier::Cold, 6, cold),
        ("STANDARD_IA", DriveTier::Warm, 6, warm),
        ("GLACIER_IR", DriveTier::Cold, 6, cold),
    ]
    .map(|(name, tier, total, drives)| ClassFacts {
        name: StorageClass::new(name).unwrap(),
        redundancy: Redundancy { tier, data: 4, total },
        is_archive: name == "GLACIER",
        drives,
    })
}

#[test]
fn the_default_class_has_drives_and_parity_and_needs_no_restore() {
    for (warm, cold, name, is_ready) in [
        (6, 6, "GLACIER_IR", true),
        (6, 5, "STANDARD_IA", true),
        (0, 2, "GLACIER_IR", false),
        (0, 0, "STANDARD_IA", false),
    ] {
        let classes = classes(warm, cold);
        let target = MovePlanner::new(&classes, Prices::DEFAULT, None, 30).unwrap().target;
        assert_eq!((target.name.as_str(), target.setup().is_none()), (name, is_ready));
    }
}

fn advise(sizes: &BucketSizes, rules: Vec<LifecycleRule>) -> Option<BucketAdvice> {
    let idle = sizes.prefixes.iter().skip(1).map(|(prefix, it)| (prefix.clone(), (40, it)));
    let (classes, rules) = (classes(6, 0), LifecycleRules { rules, ..LifecycleRules::default() });
    let planner = MovePlanner::new(&classes, Prices::DEFAULT, None, 20).unwrap();
    planner.advise("logs", &idle.collect(), rules).unwrap()
}

#[test]
fn advice_counts_what_would_move_and_keeps_the_rules() {
    let (mut sizes, len) = (BucketSizes::new("logs", BucketId::new(1)), 1400 << 30);
    add(&mut sizes, "it's é/2025/old", "STANDARD", len, 30);
    add(&mut sizes, "it's é/2025/small", "STANDARD", 128 * 1024 - 1, 30);
    add(&mut sizes, "it's é/2025/young", "STANDARD", len, 29);
    add(&mut sizes, "it's é/2025/colder", "GLACIER", len, 30);
    add(&mut sizes, "cheaper/a", "SCRATCH", len, 30);
    add(&mut sizes, "no\rxml/a", "STANDARD", len, 30);
    let prefix = Some("tmp/".to_owned());
    let filter = RuleFilter { form: FilterForm::BarePrefix, prefix, ..RuleFilter::default() };
    let old = LifecycleRule {
        id: "old".to_owned(),
        filter,
        abort_after_days: Some(2),
        ..LifecycleRule::default()
    };
    let advice = advise(&sizes, vec![old]).unwrap();
    let [moved] = &advice.moves[..] else { panic!("{advice:?}") };
    assert_eq!((moved.objects, moved.monthly_saving.to_string().as_str()), (1, "105.00"));
    let text = advice.lifecycle.unwrap();
    assert!(text.is_ascii() && !text.contains('\''), "{text}");
    let rules = &serde_json::from_str::<Value>(&text).unwrap()["Rules"];
    assert_eq!(rules[0]["Filter"], json!({ "Prefix": "tmp/" }));
    assert_eq!(rules[0]["Status"], "Disabled");
    assert_eq!(rules[1]["Filter"], json!({ "Prefix": "it's é/" }));
    assert_eq!(rules[1]["Transitions"], json!([{ "Days": 30, "StorageClass": "STANDARD_IA" }]));
}
