//! The counters by class and of uploads equal a full listing, also in buckets that are recounted under writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use kv::interpose::{Interposed, Interposer};
use kv::{Batch, Kv, KvError, Outcome, Write, control};
use lifecycle::{CurrentExpiration, LifecycleRule, LifecycleRules, RuleTiming};
use object_records::usage::UsageCounter;
use objects::*;
use runtime::{Entropy as _, SimEntropy};
use tenancy::RequestContext;
use tenancy::metering::Quota;
use types::{AccountId, BatchId, BucketName, ObjectKey, PartNumber, StorageClass, limits};

use crate::collect::commit;
use crate::copies::{copy_with, plain};
use crate::support::*;
use crate::tiers::{DAY, TieredWorld, class};

const CLASSES: [&str; 6] = [
    "STANDARD",
    "STANDARD_IA",
    "ONEZONE_IA",
    "GLACIER_IR",
    "INTELLIGENT_TIERING",
    "REDUCED_REDUNDANCY",
];

/// Asserts that etcd would take each batch.
struct SmallBatches;

#[async_trait::async_trait]
impl Interposer for SmallBatches {
    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        assert!(batch.guards.len() + batch.writes.len() <= limits::SMALL_BATCH_MAX_OPS);
        inner.commit(id, batch).await
    }
}

/// A cluster of format 2.
async fn older_world() -> World {
    let world = World::sized(7, |kv| Interposed::new(kv, Arc::new(SmallBatches))).await;
    crate::tiers::finalize(&world).await;
    world
}

pub fn first() -> BucketName {
    BucketName::new("first").expect("a name")
}

impl World {
    pub async fn use_format_3(&self) {
        let mut batch = Batch::default();
        batch.put(control::VERSION.key(&[]).expect("a key"), r#"{"v":1,"uses":3}"#);
        commit(self, batch).await;
    }

    pub async fn usage(&self) -> BucketUsage {
        self.engine.bucket_usage_of(&first()).await.expect("the usage")
    }

    pub async fn set_quota(&self, bytes: Option<u64>, objects: Option<u64>) {
        self.engine.set_bucket_quota(&first(), Quota { bytes, objects }).await.expect("a quota");
    }

    /// Repeats each step, as a job does after a crash. Gives the number of steps.
    async fn recount(&self) -> usize {
        let (id, mut cursor, mut steps) = (self.usage().await.id, Some(Vec::new()), 0);
        while let Some(at) = cursor {
            self.engine.recount_step(id, &at).await.expect("a step");
            self.check().await;
            cursor = self.engine.recount_step(id, &at).await.expect("a step").next;
            steps += 1;
        }
        steps
    }

    async fn listed_versions(&self, prefix: &str) -> Vec<ListedVersion> {
        let list = ListRequest { prefix: prefix.to_owned(), max: 1000, ..ListRequest::default() };
        let (mut request, mut all) = (VersionsRequest { list, after_version: None }, Vec::new());
        loop {
            let page = self.engine.list_versions(self.on_bucket("first").await, request.clone());
            let page = page.await.expect("versions");
            all.extend(page.versions);
            let Some((key, version)) = page.next else { return all };
            (request.list.after, request.after_version) = (Some(key), version);
        }
    }

    async fn listed_uploads(&self, prefix: &str) -> Vec<UploadInfo> {
        let request =
            UploadsRequest { prefix: prefix.to_owned(), max: 1000, ..UploadsRequest::default() };
        self.engine
            .list_uploads(self.on_bucket("first").await, request)
            .await
            .expect("uploads")
            .uploads
    }

    async fn assert_usage_is_listing(&self) {
        let (mut classes, mut markers) = (BTreeMap::<StorageClass, ClassUsage>::new(), 0);
        let add = |sum: &mut StoredAmount, len: u64| {
            *sum = StoredAmount { count: sum.count + 1, bytes: sum.bytes + len }
        };
        for version in self.listed_versions("").await {
            let VersionEntry::Object(object) = version.entry else {
                markers += 1;
                continue;
            };
            let class = classes.entry(object.class).or_default();
            add(
                if version.is_latest { &mut class.current } else { &mut class.noncurrent },
                object.len,
            );
        }
        let uploads = self.listed_uploads("").await;
        for open in &uploads {
            let page = self.engine.list_parts(self.on(&open.key).await, open.upload, 0, 1000);
            let page = page.await.expect("parts");
            for part in page.parts {
                add(&mut classes.entry(page.class.clone()).or_default().parts, part.len);
            }
        }
        let (found, uploads) = (self.usage().await, uploads.len() as u64);
        assert_eq!(
            found,
            BucketUsage { classes, markers, uploads, is_counted: true, ..found.clone() }
        );
        self.check().await;
    }

    /// Four clients at once, each with keys of its own.
    async fn work(&self, seed: u64) {
        join_all((0..4).map(|client| async move {
            let random = SimEntropy::new(seed * 4 + client);
            for _ in 0..25 {
                Box::pin(self.random_request(client, &random)).await;
            }
        }))
        .await;
    }

    async fn random_request(&self, client: u64, random: &SimEntropy) {
        let below = |end: usize| random.nonzero_u64() as usize % end;
        let (key, class) = (&format!("{client}/{}", below(3)), Some(class(CLASSES[below(3)])));
        let content = &vec![7; [0, 1 + below(SMALL), 1 + below(SMALL), 70_000][below(4)]];
        let (versions, number) = (self.listed_versions(key).await, 1 + below(3) as u16);
        let open = self.listed_uploads(key).await.pop().map(|open| open.upload);
        let has_object =
            versions.first().is_some_and(|head| matches!(head.entry, VersionEntry::Object(_)));
        match (below(12), open) {
            (0..=5, None) => {
                self.begin_with(key, NewUpload { class, ..NewUpload::default() }).await;
            }
            (0..=3, Some(open)) => drop(self.part(key, open, number, content).await),
            (4, Some(open)) => self.abort(key, open).await.expect("an abort"),
            (5, Some(open)) => {
                let etag = self.part(key, open, number, content).await.etag;
                self.complete(key, open, &[(number, &etag)]).await.expect("an object");
            }
            (6, _) => {
                self.delete(key).await;
            }
            (7, _) if !versions.is_empty() => {
                let proof =
                    VersionProof::Named(self.on(key).await, versions[below(versions.len())].name);
                let request = DeleteRequest {
                    proof,
                    conditions: DeleteConditions::default(),
                    bypass: None,
                    reader: None,
                };
                self.engine.delete_object(request).await.expect("a delete");
            }
            (8, _) if has_object => {
                let request = CopyRequest { class, ..plain() };
                copy_with(self, key, &format!("{client}/copy"), request).await.expect("a copy");
            }
            (9, _) => {
                let form = PutRequest { class, len: content.len() as u64 + 9, ..request(content) };
                self.engine.put_estimated(self.on(key).await, form).await.expect("a form");
            }
            _ => drop(
                self.try_put(key, PutRequest { class, ..request(content) }).await.expect("a put"),
            ),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn random_work_with_a_recount_in_between_equals_the_listing() {
    for seed in [10, 20, 30] {
        let owned = older_world().await;
        let world = &owned;
        let set_versioning = |is_enabled| async move {
            world
                .engine
                .put_versioning(world.on_bucket("first").await, is_enabled)
                .await
                .expect("versioning");
        };
        world.work(seed).await;
        if seed > 10 {
            set_versioning(true).await;
            world.work(seed + 1).await;
        }
        let refused = world.engine.recount_step(world.usage().await.id, &[]).await;
        assert!(matches!(refused, Err(Failure::NeedsFormat3(_))), "{refused:?}");
        assert!(
            world.records().await.iter().all(|(key, _)| UsageCounter::parse_key(key).is_none())
        );
        assert!(!world.usage().await.is_counted);

        world.use_format_3().await;
        tokio::join!(world.work(seed + 2), world.recount(), world.set_quota(Some(u64::MAX), None));
        world.assert_usage_is_listing().await;
        set_versioning(seed < 30).await;
        world.work(seed + 3).await;
        world.assert_usage_is_listing().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lifecycle_and_restores_keep_the_counters_of_a_full_bucket() {
    let tiered = TieredWorld::new().await;
    let world = &tiered.world;
    world.engine.put_versioning(world.on_bucket("first").await, true).await.expect("versioning");
    world.work(1).await;
    world.put("0/archived", &bytes(LARGE, 1)).await;
    world.use_format_3().await;
    world.set_quota(Some(1), Some(1)).await;
    tiered.transition("0/", "GLACIER_IR").await;
    world.recount().await;
    world.assert_usage_is_listing().await;
    tiered.transition("0/", "GLACIER").await;
    tiered.restore("0/archived", 1).await.expect("a restore");
    tiered.run("restore").await;
    world.assert_usage_is_listing().await;
    let expiration = Some(CurrentExpiration::At(RuleTiming::Days(1)));
    let rule = LifecycleRule {
        is_enabled: true,
        expiration,
        abort_after_days: Some(1),
        ..LifecycleRule::default()
    };
    let rules = LifecycleRules { rules: vec![rule], ..LifecycleRules::default() };
    world.engine.put_lifecycle(world.on_bucket("first").await, rules).await.expect("rules");
    tiered.clock.advance(3 * DAY);
    tiered.run("lifecycle").await;
    assert_eq!(world.usage().await.uploads, 0);
    world.assert_usage_is_listing().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_bucket_is_recounted_in_steps_and_deleted_with_its_counters() {
    let world = &older_world().await;
    let keys: Vec<_> = (0..1100).map(|number| format!("{number:04}")).collect();
    for some in keys.chunks(50) {
        let put = |name: &str| PutRequest { class: Some(class(name)), ..request(b"abc") };
        let puts = some
            .iter()
            .zip(CLASSES.iter().cycle())
            .map(|(key, name)| world.try_put(key, put(name)));
        assert!(join_all(puts).await.iter().all(Result::is_ok));
    }
    for key in &keys[..40] {
        world.part(key, world.begin(key).await, 1, b"part").await;
    }
    world.use_format_3().await;
    assert_eq!(world.recount().await, 3);
    world.set_quota(Some(1), Some(1)).await;
    world.assert_usage_is_listing().await;

    let proofs =
        join_all(keys.iter().map(|key| world.on::<tenancy::action::DeleteObject>(key))).await;
    assert!(world.engine.delete_objects(proofs).await.iter().all(Result::is_ok));
    world.assert_usage_is_listing().await;
    world.engine.delete_bucket(world.on_bucket("first").await).await.expect("an empty bucket");
    assert!(world.records().await.iter().all(|(key, _)| UsageCounter::parse_key(key).is_none()));
    world.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abort_and_the_end_of_the_bucket_win_against_a_stream_of_parts() {
    let world = &World::new().await;
    world.use_format_3().await;
    world.recount().await;
    for deletes_bucket in [false, true] {
        let upload = world.begin("k").await;
        let writers = (1..=32).map(|number| async move {
            let (target, context) =
                ((first(), ObjectKey::new("k").expect("a key")), RequestContext::default());
            while let Ok(proof) =
                world.gate.authorize(&world.principal, target.clone(), &context).await
            {
                let PutRequest { len, digests, body, .. } = request(b"part");
                let number = PartNumber::new(number).expect("a number");
                let part = PartRequest { upload, number, len, digests, body, customer_key: None };
                if world.engine.put_part(proof, part).await.is_err() {
                    return;
                }
            }
        });
        let end = async {
            world.part("k", upload, 33, b"part").await;
            if deletes_bucket {
                world
                    .engine
                    .delete_bucket(world.on_bucket("first").await)
                    .await
                    .expect("no object");
            } else {
                world.abort("k", upload).await.expect("an abort");
            }
        };
        tokio::join!(join_all(writers), end);
        assert_eq!(world.check().await.uploads, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn buckets_of_format_3_need_no_recount_and_default_puts_no_counter() {
    let world = World::new().await;
    world.use_format_3().await;
    for number in 0..70 {
        world.create_bucket(&format!("new-{number:02}")).await;
    }
    world.engine.create_bucket(world.new_bucket(2, "other").await).await.expect("a bucket");
    world
        .engine
        .put_object(world.on_in("new-69", "k").await, request(b"abc"))
        .await
        .expect("a put");
    assert!(world.records().await.iter().all(|(key, _)| UsageCounter::parse_key(key).is_none()));
    let all = world.engine.bucket_usages(None).await.expect("usages");
    assert_eq!((all.len(), all[70].bytes()), (72, 3));
    assert!(all.iter().all(|usage| usage.is_counted == (usage.name != first())));
    assert_eq!(world.engine.bucket_usages(AccountId::new(2)).await.expect("usages"), all[71..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn check_finds_each_wrong_counter() {
    let world = &older_world().await;
    world.use_format_3().await;
    world.set_quota(Some(100), None).await;
    let put = PutRequest { class: Some(class("STANDARD_IA")), ..request(b"abc") };
    world.try_put("k", put).await.expect("a put");
    world.part("k", world.begin("k").await, 1, b"part").await;
    let mut counters = world.records().await;
    counters.retain(|(key, _)| UsageCounter::parse_key(key).is_some());
    assert_eq!(counters.len(), 8);
    for (before, (key, _)) in counters.into_iter().enumerate() {
        let mut batch = Batch::default();
        batch.write(Write::Add(kv::Key::new(key).expect("a key"), 1));
        commit(world, batch).await;
        let (reader, mut found) = (world.kv.snapshot().await.expect("a snapshot"), Vec::new());
        let sessions = world.kv.sessions().await.expect("sessions");
        let mut report = |problem: object_check::Problem| found.push(problem.kind);
        object_check::check(&*reader, &sessions, None, &mut report).await.expect("a check");
        assert_eq!(found, vec![object_check::ProblemKind::Counter; before + 1]);
    }
}
