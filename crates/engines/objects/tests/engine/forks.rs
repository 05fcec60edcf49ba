//! A fork ends complete or failed, and a part of one is never served.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use kv::{Batch, BatchTooLarge, Kv, KvError, Outcome};
use object_records::snapshot;
use objects::*;
use serde_json::json;
use tenancy::metering::{Growth, GrowthLimit, QuotaExceeded, QuotaLimit};
use tenancy::{RequestContext, Requester};
use types::limits::{KV_BATCH_MAX_OPS, SMALL_BATCH_MAX_OPS};
use types::{AccountId, BatchId, BucketId, BucketName, UnixMillis};

use crate::repair::Crew;
use crate::support::*;
use crate::tiers::class;
use crate::usage::first;

/// More than one step copies.
const MANY: usize = 1010;

/// The bytes that the tenant may still add.
struct Room(AtomicU64);

impl GrowthLimit for Room {
    fn check(&self, _: AccountId, growth: Growth) -> Result<(), QuotaExceeded> {
        let room = self.0.load(SeqCst);
        if growth.bytes > room {
            return Err(QuotaExceeded { is_tenants: true, limit: QuotaLimit::Bytes(room) });
        }
        Ok(())
    }

    fn take(&self, tenant: AccountId, growth: Growth) -> Result<(), QuotaExceeded> {
        self.check(tenant, growth)?;
        self.0.fetch_sub(growth.bytes, SeqCst);
        Ok(())
    }

    fn give_back(&self, _: AccountId, growth: Growth) {
        self.0.fetch_add(growth.bytes, SeqCst);
    }
}

/// The bucket can have snapshots once it is versioned.
pub async fn counted() -> World {
    let world = World::new().await;
    world.use_format_3().await;
    // The gate refuses an author whose tenant has no record.
    let batch = world.engine.next_batch_id();
    tenancy::account::ensure(&*world.kv, batch, world.principal.account, UnixMillis(0))
        .await
        .expect("a tenant");
    let id = world.on_bucket::<tenancy::action::ListBucket>("first").await.resource().id;
    let mut cursor = Some(Vec::new());
    while let Some(from) = cursor {
        cursor = world.engine.recount_step(id, &from).await.expect("counted").next;
    }
    world
}

/// The snapshot `taken` has the object `0` of 100,000 bytes, and `small` objects of one byte.
async fn with_snapshot(small: usize) -> World {
    let world = counted().await;
    world.engine.put_versioning(world.on_bucket("first").await, true).await.expect("versioned");
    world.put("0", &bytes(100_000, 1)).await;
    let keys: Vec<String> = (1..=small).map(|number| number.to_string()).collect();
    stream::iter(&keys).map(|key| world.put(key, b"x")).buffer_unordered(64).count().await;
    world.engine.create_snapshot(world.on_bucket("first").await, "taken").await.expect("taken");
    world
}

pub async fn begin(world: &World, name: &str) -> Result<BucketId, CreateBucketError> {
    let context = RequestContext::default();
    let author =
        world.gate.author(Requester::new(&world.principal, &context)).await.expect("an author");
    let name = BucketName::new(name).expect("a name");
    let new = world.gate.authorize(&world.principal, name, &context).await.expect("allowed");
    let source = world.gate.for_operator(first()).await.expect("the source");
    let fork =
        world.engine.fork_bucket(new, BucketSetup::default(), source, Some("taken"), Some(&author));
    Ok(fork.await?.id)
}

async fn half_filled(world: &World, name: &str) -> BucketId {
    let fork = begin(world, name).await.expect("accepted");
    world.engine.advance_snapshot_work(fork, &world.gate).await.expect("a step");
    assert!((1..MANY as u64).contains(&stored_objects(world, name).await));
    assert!(matches!(list(world, name).await, Err(Failure::Snapshot(SnapshotError::Filling))));
    fork
}

pub async fn finish(world: &World, fork: BucketId) -> Result<bool, Failure> {
    world.engine.finish_snapshot_work(fork, &world.gate, Duration::from_secs(600)).await
}

async fn list(world: &World, name: &str) -> Result<usize, Failure> {
    let request = ListRequest { max: 1000, ..ListRequest::default() };
    Ok(world.engine.list_objects(world.on_bucket(name).await, request).await?.objects.len())
}

async fn stored_objects(world: &World, name: &str) -> u64 {
    let name = BucketName::new(name).expect("a name");
    world.engine.bucket_usage_of(&name).await.expect("usage").objects()
}

async fn deny(world: &World, action: &str, bucket: &str) {
    let resource = format!("arn:aws:s3:::{bucket}/9*");
    let rule =
        json!({ "Effect": "Deny", "Principal": "*", "Action": action, "Resource": resource });
    let policy = json!({ "Version": "2012-10-17", "Statement": [rule] }).to_string();
    world.engine.put_bucket_policy(world.on_bucket(bucket).await, &policy).await.expect("stored");
}

#[tokio::test]
async fn half_a_fork_stays_closed_until_it_is_deleted() {
    let world = &with_snapshot(MANY).await;
    let engine = &world.engine;
    half_filled(world, "fork").await;
    engine.delete_bucket(world.on_bucket("fork").await).await.expect("deleted while it is filled");
    for (action, bucket) in [("s3:PutObject", "fork"), ("s3:GetObjectVersion", "first")] {
        let fork = half_filled(world, "fork").await;
        deny(world, action, bucket).await;
        assert!(matches!(finish(world, fork).await, Err(Failure::AccessDenied)), "{action}");
        let listed = list(world, "fork").await;
        assert!(matches!(listed, Err(Failure::Snapshot(SnapshotError::ForkFailed))));
        let proof = world.on_bucket::<tenancy::action::ListBucket>("fork").await;
        let room = engine.check_room(proof.resource(), Growth::default()).await;
        assert!(matches!(room, Err(Failure::Snapshot(SnapshotError::ForkFailed))));
        assert!(finish(world, fork).await.expect("emptied"));
        assert_eq!(stored_objects(world, "fork").await, 0);
        assert!(list(world, "fork").await.is_err());
        // The console reads the settings for the page that deletes a bucket.
        engine.get_versioning(world.on_bucket("fork").await).await.expect("a setting");
        let lock = engine.lock_configuration(world.on_bucket("fork").await).await;
        assert!(matches!(lock, Err(Failure::Lock(LockError::NotEnabled))));
        let cause = engine.fork_failure(fork).await.expect("read").expect("a cause");
        assert!(cause.contains(":root may no longer"), "{cause}");
        engine.delete_bucket(world.on_bucket("fork").await).await.expect("deleted");
        assert!(world.kv.get(&snapshot::work_key(fork)).await.expect("read").is_none());
    }
    engine
        .delete_snapshot(world.on_bucket("first").await, "taken")
        .await
        .expect("no fork holds it");
    assert_eq!(world.get("0").await, Some(bytes(100_000, 1)));
    world.check().await;
}

/// A store with a limit of its own on batches, which counts its calls.
struct LimitedStore {
    max_ops: usize,
    calls: AtomicU64,
}

#[async_trait::async_trait]
impl kv::interpose::Interposer for LimitedStore {
    async fn before(&self, _: kv::interpose::Call<'_>) -> Result<(), KvError> {
        self.calls.fetch_add(1, SeqCst);
        Ok(())
    }

    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        self.calls.fetch_add(1, SeqCst);
        let ops = batch.guards.len() + batch.writes.len();
        if ops > self.max_ops {
            return Err(BatchTooLarge::Operations(ops).into());
        }
        inner.commit(id, batch).await
    }
}

#[tokio::test]
async fn a_fork_reads_and_commits_in_batches_that_its_store_takes() {
    let world = &with_snapshot(249).await;
    world.put("1", b"newer").await;
    world.delete("2").await;
    // Small batches add 24 commits, and no read.
    for (name, max_ops, calls_max) in
        [("large", KV_BATCH_MAX_OPS, 50), ("small", SMALL_BATCH_MAX_OPS, 50 + 24)]
    {
        let store = Arc::new(LimitedStore { max_ops, calls: AtomicU64::new(0) });
        let kv = kv::interpose::Interposed::new(world.kv.clone(), store.clone());
        let engine = world.engine_with(|config| config.kv = kv).await;
        let fork = begin(world, name).await.expect("accepted");
        store.calls.store(0, SeqCst);
        let time = Duration::from_secs(600);
        assert!(engine.finish_snapshot_work(fork, &world.gate, time).await.expect("filled"));
        let calls = store.calls.load(SeqCst);
        assert!(calls <= calls_max, "{calls} calls with {name} batches");
        assert_eq!(list(world, name).await.expect("open"), 250);
        assert_eq!(world.get_in(name, "0").await, Some(bytes(100_000, 1)));
        for key in ["1", "2", "3"] {
            assert_eq!(world.get_in(name, key).await, Some(b"x".to_vec()), "{key}");
        }
    }
    world.check().await;
}

#[tokio::test]
async fn the_quota_judges_the_snapshot_and_each_step() {
    let world = &with_snapshot(0).await;
    world.put("0", b"small").await;
    let room = Arc::new(Room(AtomicU64::new(99_999)));
    world.engine.set_growth_limit(room.clone());
    assert!(matches!(
        begin(world, "one").await,
        Err(CreateBucketError::Failure(Failure::Quota(_)))
    ));
    room.0.store(100_000, SeqCst);
    let one = begin(world, "one").await.expect("fits exactly");
    let two = begin(world, "two").await.expect("fits while the other is empty");
    assert!(finish(world, one).await.expect("filled"));
    let error = finish(world, two).await.expect_err("no room");
    assert!(matches!(world.engine.conclude_fork(two, Some(&error)).await, Err(Failure::Quota(_))));
    assert!(matches!(world.engine.fork_name(two).await, Err(Failure::NoSuchBucket)));
    world.engine.fail_fork(one, "too late").await.expect("no change");
    assert_eq!(world.get_in("one", "0").await, Some(bytes(100_000, 1)));
}

#[tokio::test]
async fn a_fork_of_release_0_3_finishes_as_before() {
    let world = &with_snapshot(1).await;
    let fork = begin(world, "fork").await.expect("accepted");
    let work = world.engine.snapshot_work().await.expect("read").remove(0);
    let record = json!({ "v": 1, "bucket": fork, "source": work.source, "after": null });
    crate::sealing::write(world, snapshot::work_key(fork), record.to_string().into()).await;
    deny(world, "s3:GetObjectVersion", "first").await;
    world.engine.set_growth_limit(Arc::new(Room(AtomicU64::new(0))));
    assert!(finish(world, fork).await.expect("filled"));
    assert_eq!(list(world, "fork").await.expect("open"), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_through_a_snapshot_outlives_the_deletion_of_a_null_version() {
    let world = &counted().await;
    let engine = &world.engine;
    let archived = PutRequest { class: Some(class("GLACIER")), ..request(b"cold") };
    world.try_put("k", archived).await.expect("a put");
    engine.put_versioning(world.on_bucket("first").await, true).await.expect("versioned");
    engine.create_snapshot(world.on_bucket("first").await, "taken").await.expect("taken");
    engine.restore_in_snapshot(world.on("k").await, "taken", NonZeroU32::MIN).await.expect("begun");
    crate::versions::delete(world, "k", Some(VersionName::Null)).await;
    Crew::of(engine).run("restore").await;
    let proof = ReadProof::in_snapshot(world.on("k").await, "taken");
    assert!(engine.get_object(proof, GetRequest::default()).await.is_ok());
}
