//! The lifecycle worker, on a clock that the test moves.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use kv::{Batch, control};
use lifecycle::{
    CurrentExpiration, CurrentTransition, LifecycleRule, LifecycleRules, NoncurrentTiming,
    NoncurrentTransition, RuleTiming,
};
use object_records::setting::{self, BucketSetting};
use object_records::version::Version;
use object_records::{Home, Record as _, lifecycle_scan, object};
use objects::*;
use parking_lot::Mutex;
use runtime::{Progress, ProvenClock, SimClock, Throttle, Worker};
use tenancy::action::PutLifecycleConfiguration;
use types::{BucketId, StorageClass};

use crate::collect::commit;
use crate::fsck::versions_of;
use crate::hooked::{Fate, hooked};
use crate::support::*;

mod replicas;

const DAY: Duration = Duration::from_secs(24 * 3600);

struct RuledWorld {
    world: World,
    clock: Arc<SimClock>,
    /// Runs before the next commit.
    intruder: Arc<Mutex<Option<BoxFuture<'static, ()>>>>,
}

impl RuledWorld {
    /// The time is noon.
    async fn new() -> Self {
        let intruder = Arc::new(Mutex::new(None::<BoxFuture<'static, ()>>));
        let waiting = intruder.clone();
        let hook = move |_| {
            let intruder = waiting.lock().take();
            join_all(intruder).map(|_| Fate::Go).boxed()
        };
        let mut world = World::over(|kv| hooked(kv, Box::new(hook))).await;
        let mut batch = Batch::default();
        batch.put(control::VERSION.key(&[]).expect("a key"), r#"{"v":1,"uses":2}"#);
        commit(&world, batch).await;
        let clock = Arc::new(SimClock::default());
        clock.advance(DAY / 2);
        let proven = Arc::new(ProvenClock::new(clock.clone(), None));
        let throttle = Arc::new(Throttle::new(clock.clone(), 1.0));
        world.engine = world
            .engine_with(|config| (config.runtime.clock, config.throttle) = (proven, throttle))
            .await;
        Self { world, clock, intruder }
    }

    async fn versioned() -> Self {
        let ruled = Self::new().await;
        let proof = ruled.world.on_bucket("first").await;
        ruled.world.engine.put_versioning(proof, true).await.expect("versioning");
        ruled
    }

    async fn configure(&self, rules: Vec<LifecycleRule>) {
        let rules = LifecycleRules { rules, ..LifecycleRules::default() };
        let proof = self.world.on_bucket("first").await;
        self.world.engine.put_lifecycle(proof, rules).await.expect("valid rules");
    }

    fn worker(&self) -> Box<dyn Worker> {
        let mut workers = self.world.engine.workers().into_iter();
        workers.find(|worker| worker.name() == "lifecycle").expect("the worker")
    }

    /// Runs a new worker until it is idle. Gives the number of records that it examined.
    async fn scan_after(&self, days: u32) -> Result<u64, String> {
        self.clock.advance(days * DAY);
        let mut worker = self.worker();
        while worker.step().await? == Progress::More {}
        Ok(worker.gauge().done)
    }

    /// The versions of a key, newest first: the length of each object, and `-` for a marker.
    async fn history(&self, key: &str) -> String {
        let show =
            |version: &Version| version.object().map_or("-".to_owned(), |o| o.len.to_string());
        let versions = versions_of(self.world.kv.as_ref(), key).await;
        versions.iter().map(show).collect::<Vec<_>>().join(" ")
    }

    async fn bucket(&self) -> BucketId {
        self.world.on_bucket::<PutLifecycleConfiguration>("first").await.resource().id
    }
}

fn rule(prefix: &str, change: impl FnOnce(&mut LifecycleRule)) -> LifecycleRule {
    let mut rule = LifecycleRule { is_enabled: true, ..LifecycleRule::default() };
    rule.filter.prefix = Some(prefix.to_owned()).filter(|prefix| !prefix.is_empty());
    change(&mut rule);
    rule
}

fn expiring(prefix: &str, days: u32) -> LifecycleRule {
    rule(prefix, |rule| rule.expiration = Some(CurrentExpiration::At(RuleTiming::Days(days))))
}

fn noncurrent(days: u32, newer_versions: Option<u32>) -> NoncurrentTiming {
    NoncurrentTiming { days: Some(days), newer_versions }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_scan_a_day_reads_the_prefixes_of_rules_and_ignores_a_clock_that_jumps() {
    let ruled = RuledWorld::new().await;
    let world = &ruled.world;
    for key in ["a/1", "a/b/2", "b", "c/3"] {
        world.put(key, b"x").await;
    }
    let (aborted, kept) = (world.begin("a/up").await, world.begin("c/up").await);
    let aborting = rule("a/", |rule| rule.abort_after_days = Some(1));
    ruled
        .configure(vec![expiring("c/", 5), expiring("a/b/", 1), expiring("a/", 2), aborting])
        .await;
    assert_eq!(ruled.scan_after(0).await, Ok(4));
    assert_eq!(ruled.scan_after(0).await, Ok(0));
    ruled.clock.jump_wall_ms(400 * 24 * 3600 * 1000);
    assert_eq!(ruled.scan_after(1).await, Ok(4));
    assert!(world.get("a/b/2").await.is_some(), "the deadline is the next midnight");
    assert_eq!(ruled.scan_after(1).await, Ok(4));
    assert!(world.get("a/b/2").await.is_none() && world.get("a/1").await.is_some());
    assert!(matches!(world.abort("a/up", aborted).await, Err(UploadError::NoSuchUpload)));
    assert_eq!(ruled.scan_after(9).await, Ok(2));
    world.abort("c/up", kept).await.expect("no rule aborts it");
    assert_eq!(ruled.history("b").await, "1");
    assert_eq!(world.check().await.objects, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_that_a_slow_clock_has_written_lives_as_long_as_its_rule_says() {
    const YEAR_MS: i64 = 365 * 24 * 3600 * 1000;
    let ruled = RuledWorld::new().await;
    ruled.configure(vec![expiring("", 30)]).await;
    ruled.clock.jump_wall_ms(-YEAR_MS);
    ruled.world.put("a", b"x").await;
    ruled.clock.jump_wall_ms(YEAR_MS);
    assert_eq!(ruled.scan_after(30).await, Ok(1));
    assert_eq!(ruled.history("a").await, "1");
    assert_eq!(ruled.scan_after(1).await, Ok(1));
    assert_eq!(ruled.history("a").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_versioned_object_gets_a_marker_which_goes_with_the_last_unlocked_version() {
    let ruled = RuledWorld::versioned().await;
    let (world, engine) = (&ruled.world, &ruled.world.engine);
    engine.put_lock_configuration(world.on_bucket("first").await, None).await.expect("a lock");
    let held = world.put("k", b"1").await.version.expect("a version");
    engine.put_legal_hold(world.on("k").await, true).await.expect("a hold");
    world.put("k", b"22").await;
    let noncurrent_expiration = Some(noncurrent(3, None));
    ruled.configure(vec![LifecycleRule { noncurrent_expiration, ..expiring("", 1) }]).await;
    for (days, expected) in [(2, "- 2 1"), (3, "- 2 1"), (1, "- 1"), (9, "- 1")] {
        ruled.scan_after(days).await.expect("a scan");
        assert_eq!(ruled.history("k").await, expected);
    }
    let proof = VersionProof::Named(world.on("k").await, held);
    engine.put_legal_hold(proof, false).await.expect("no hold");
    ruled.scan_after(1).await.expect("a scan");
    assert_eq!(ruled.history("k").await, "");
    world.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scan_of_many_versions_resumes_and_spares_the_newest() {
    let ruled = RuledWorld::versioned().await;
    for len in (1..=300).rev() {
        ruled.world.put("k", &vec![0; len]).await;
    }
    ruled.world.put("l", b"1").await;
    ruled.world.put("l", b"22").await;
    let timing = Some(noncurrent(1, Some(2)));
    ruled.configure(vec![rule("", |rule| rule.noncurrent_expiration = timing)]).await;
    ruled.clock.advance(2 * DAY);
    let mut worker = ruled.worker();
    worker.step().await.expect("a slice begins");
    assert_eq!(worker.gauge().round, Some((0, 302)));
    ruled.clock.advance(Duration::from_secs(60));
    worker.step().await.expect("the slice ends");
    assert_eq!(ruled.scan_after(0).await, Ok(300 - worker.gauge().done));
    assert!((1..300).contains(&worker.gauge().done));
    assert_eq!([ruled.history("k").await, ruled.history("l").await], ["1 2 3", "2 1"]);
    ruled.world.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_tags_or_rules_just_before_the_commit_wins() {
    let ruled = RuledWorld::new().await;
    let (world, engine) = (&ruled.world, ruled.world.engine.clone());
    let tag = ("a".to_owned(), "b".to_owned());
    let mut tagged = request(b"x");
    tagged.options.tags = Some(Tags::from([tag.clone()]));
    world.try_put("k", tagged).await.expect("a put");
    let mut by_tag = expiring("", 1);
    by_tag.filter.tags = vec![tag];
    ruled.configure(vec![by_tag]).await;
    let (other, proof) = (engine.clone(), world.on("k").await);
    let untag = async move { other.delete_object_tags(proof).await.map(drop).expect("no tags") };
    *ruled.intruder.lock() = Some(untag.boxed());
    ruled.scan_after(2).await.expect("a scan");
    assert_eq!(ruled.history("k").await, "1");

    ruled.configure(vec![expiring("", 1)]).await;
    let proof = world.on_bucket("first").await;
    let remove = async move { engine.delete_lifecycle(proof).await.expect("no rules") };
    *ruled.intruder.lock() = Some(remove.boxed());
    ruled.scan_after(0).await.expect("a scan");
    assert_eq!(ruled.history("k").await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_record_is_reported_and_a_removed_bucket_is_forgotten() {
    let ruled = RuledWorld::new().await;
    let (world, bucket) = (&ruled.world, ruled.bucket().await);
    let (damaged, progress) = (object::key(Home::of(bucket), "a"), lifecycle_scan::key(bucket));
    world.put("b", b"x").await;
    ruled.configure(vec![expiring("", 1)]).await;
    let mut batch = Batch::default();
    batch.put(damaged.clone(), "junk").put(progress.clone(), "junk");
    commit(world, batch).await;
    assert!(ruled.scan_after(2).await.is_err_and(|error| error.contains("cannot be read")));
    assert!(world.get("b").await.is_none());
    let mut batch = Batch::default();
    batch.write(kv::Write::Delete(damaged));
    commit(world, batch).await;
    world.engine.delete_bucket(world.on_bucket("first").await).await.expect("an empty bucket");
    assert_eq!(ruled.scan_after(1).await, Ok(0));
    assert!(world.kv.get(&progress).await.expect("a read").is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn current_and_noncurrent_versions_transition_before_they_get_a_marker() {
    let ruled = RuledWorld::versioned().await;
    for _ in 0..7 {
        ruled.world.put("k", b"x").await;
    }
    let class = |name| StorageClass::new(name).expect("a class");
    let mut moving = expiring("", 2);
    moving.filter.larger_than = Some(0);
    moving.transitions =
        vec![CurrentTransition { timing: RuleTiming::Days(1), class: class("STANDARD_IA") }];
    moving.noncurrent_transitions =
        vec![NoncurrentTransition { timing: noncurrent(1, Some(1)), class: class("GLACIER_IR") }];
    ruled.configure(vec![moving]).await;
    assert_eq!(ruled.scan_after(3).await, Ok(7));
    let versions = versions_of(ruled.world.kv.as_ref(), "k").await;
    let classes: Vec<_> =
        versions.iter().filter_map(Version::object).map(|o| o.class.as_str()).collect();
    assert_eq!(classes, [vec!["STANDARD_IA", "STANDARD"], vec!["GLACIER_IR"; 5]].concat());
    assert!(ruled.world.get("k").await.is_some());
    ruled.scan_after(1).await.expect("a scan");
    assert!(ruled.history("k").await.starts_with("- 1"));
    ruled.world.check().await;
}

#[tokio::test]
async fn a_stored_rule_with_an_empty_and_loads_and_is_found() {
    let ruled = RuledWorld::new().await;
    let (world, expiration) = (&ruled.world, Some(CurrentExpiration::At(RuleTiming::Days(1))));
    let mut rule =
        LifecycleRule { id: "all".into(), is_enabled: true, expiration, ..Default::default() };
    ruled.configure(vec![rule.clone()]).await;
    let bucket = world.engine.buckets_with_rules().await.unwrap()[0];
    assert_eq!(world.engine.rules_with_empty_and(bucket).await.unwrap(), []);

    rule.filter.form = lifecycle::FilterForm::Conjunction;
    let rules = LifecycleRules { rules: vec![rule], ..LifecycleRules::default() };
    let mut batch = Batch::default();
    batch.put(setting::key(Home::of(bucket), BucketSetting::Lifecycle), rules.encode());
    commit(world, batch).await;
    assert_eq!(
        world.engine.get_lifecycle(world.on_bucket("first").await).await.unwrap(),
        Some(rules)
    );
    let found = world.engine.rules_with_empty_and(bucket).await.unwrap();
    assert_eq!(found, [(types::BucketName::new("first").unwrap(), "all".to_owned())]);
}
