//! What follows to the standby, what does not, and what a site refuses meanwhile.

use std::time::Duration;

use bucket_rules::{NotificationRule, NotificationRules};
use erasure::Geometry;
use feed::Feed;
use lifecycle::{CurrentExpiration, LifecycleRule, LifecycleRules, RuleTiming};
use object_records::change::EVENT_CONSUMERS;
use object_records::{Home, Record as _, object};
use objects::*;
use runtime::Clock as _;
use standby::{PartMode, SitePart as _};
use tenancy::action::{DeleteObject, GetObject, PutObjectTagging};
use tenancy::metering::Quota;
use tenancy::site::SiteRole;
use types::{BucketId, StorageClass};

use super::line::Weather;
use super::losses::wipe;
use super::pair::Pair;
use super::site::{HOUR, INLINE, LARGE, SMALL, Site, TUNING, account, content, name, request};
use crate::tuning::Tuning;
use crate::wire;

fn versioned() -> BucketSetup {
    BucketSetup { is_versioned: true, ..BucketSetup::default() }
}

async fn id_of(site: &Site, bucket: &str) -> BucketId {
    site.engine.bucket_usage_of(&name(bucket)).await.expect("a bucket").id
}

async fn left_behind(site: &Site) -> Vec<String> {
    site.part.left_behind().await.expect("a list").into_iter().map(|it| it.what).collect()
}

fn calls(pair: &Pair, call: &str) -> usize {
    pair.line.lock().made.iter().filter(|made| *made == call).count()
}

#[tokio::test]
async fn parts_that_exceed_a_call_arrive_once_although_the_sender_changes() {
    let mut pair = Pair::unpaired(0, Tuning { piece_bytes: 1 << 20, ..TUNING }).await;
    pair.pair().await;
    pair.primary.create("photos", BucketSetup::default()).await;
    pair.primary
        .put_parts("photos", "film", &[content((5 << 20) + 7, 1), content(INLINE, 2)])
        .await;
    pair.set_weather(Weather::Delays(wire::JOIN));
    pair.send_until(|_| calls(&pair, wire::JOIN) > 0).await;
    assert_eq!(pair.standby.get("photos", "film").await, None);

    pair.primary.change_leader();
    pair.set_weather(Weather::Clear);
    pair.catch_up_and_compare().await;
    assert_eq!(calls(&pair, wire::PIECE), 6 + 1);
    let counts = pair.standby.collect_and_check().await;
    assert_eq!((counts.uploads, counts.parts, counts.blobs), (0, 2, 1));
}

#[tokio::test]
async fn late_calls_undo_nothing() {
    let pair = Pair::new().await;
    let primary = &pair.primary;
    pair.set_weather(Weather::Delays(wire::DESCRIBE));
    primary.create("photos", BucketSetup::default()).await;
    pair.send_until(|_| calls(&pair, wire::DESCRIBE) > 0).await;
    primary.destroy("photos").await;
    pair.catch_up().await;
    pair.deliver_late_calls().await;
    assert!(pair.standby.bucket_names().await.is_empty());

    pair.set_weather(Weather::Delays(wire::APPLY));
    primary.create("photos", BucketSetup::default()).await;
    primary.put("photos", "replaced", &content(SMALL, 1)).await;
    primary.put("photos", "deleted", &content(SMALL, 2)).await;
    pair.send_until(|_| calls(&pair, wire::APPLY) > 0).await;
    primary.publish("photos", "").await.expect("a policy");
    pair.set_weather(Weather::Delays(wire::DESCRIBE));
    pair.send_until(|_| pair.line.lock().late.iter().any(|call| call.name == wire::DESCRIBE)).await;

    primary.publish("photos", "public/").await.expect("a policy");
    primary.put("photos", "replaced", &content(SMALL, 3)).await;
    primary.delete("photos", "deleted").await;
    pair.set_weather(Weather::Clear);
    pair.catch_up().await;
    pair.deliver_late_calls().await;
    pair.assert_equal().await;
}

#[tokio::test]
async fn no_object_arrives_before_the_policy_under_which_it_was_written() {
    let pair = Pair::new().await;
    pair.primary.create("photos", BucketSetup::default()).await;
    pair.primary.publish("photos", "").await.expect("a policy");
    pair.catch_up().await;
    pair.primary.publish("photos", "public/").await.expect("a policy");
    pair.primary.put("photos", "secret", &content(INLINE, 1)).await;
    let written_at = Some(pair.clock.monotonic());
    pair.set_weather(Weather::Delays(wire::DESCRIBE));
    let progress = pair.send_until(|_| pair.line.lock().late.len() > 5).await;
    assert!(progress.complete_at < written_at);
    assert_eq!(progress.missing, []);
    assert_eq!(pair.standby.get("photos", "secret").await, None);
}

#[tokio::test]
async fn a_removal_waits_for_an_earlier_transfer_and_other_writes_do_not() {
    let pair = Pair::new().await;
    pair.primary.create("photos", BucketSetup::default()).await;
    pair.primary.put("photos", "old", &content(LARGE, 1)).await;
    pair.catch_up().await;
    pair.set_weather(Weather::Delays(wire::PIECE));
    pair.primary.put("photos", "new", &content(LARGE, 1)).await;
    let written_at = Some(pair.clock.monotonic());
    pair.primary.delete("photos", "old").await;
    pair.primary.put("photos", "small", &content(SMALL, 2)).await;
    let progress = pair.send_until(|progress| !progress.missing.is_empty()).await;
    assert!(progress.complete_at < written_at);
    assert!(pair.standby.get("photos", "old").await.is_some());
    assert!(pair.standby.get("photos", "small").await.is_some());
    pair.set_weather(Weather::Clear);
    pair.catch_up_and_compare().await;
}

#[tokio::test]
async fn unreadable_versions_are_named_and_leave_the_standbys_copies() {
    let mut pair = Pair::new().await;
    pair.primary.create("photos", BucketSetup::default()).await;
    let old = content(INLINE, 1);
    pair.primary.put("photos", "0", &old).await;
    pair.catch_up().await;
    // They are more than the window holds, and than the notes name.
    let write_all = async |site: &Site| {
        for key in 0..20 {
            site.put("photos", &key.to_string(), &content(SMALL, 2)).await;
        }
    };
    write_all(&pair.primary).await;
    pair.primary.put("photos", "readable", &old).await;
    wipe(&pair.primary, 3).await;
    // The count stays while comparisons find them again, and while new leaders continue those.
    for look in 1..=60 {
        let missing = pair.send_all().await.missing;
        assert!(
            matches!(&missing[..], [it] if it.count == Some(20) && it.cause.contains("damaged")),
            "{missing:?}"
        );
        assert_eq!(
            pair.standby.contents("photos").await,
            [("0".to_owned(), old.clone()), ("readable".to_owned(), old.clone())]
        );
        if look % 7 == 0 {
            pair.primary.change_leader();
        }
    }
    write_all(&pair.primary).await;
    pair.catch_up_and_compare().await;
}

#[tokio::test]
async fn damaged_records_of_the_primary_prune_nothing() {
    let mut pair = Pair::new().await;
    let bytes = content(SMALL, 1);
    for bucket in ["one", "two"] {
        pair.primary.create(bucket, BucketSetup::default()).await;
        pair.primary.put(bucket, "key", &bytes).await;
    }
    pair.catch_up().await;
    let one = Home::of(id_of(&pair.primary, "one").await);
    let two = Home::of(id_of(&pair.primary, "two").await);
    pair.primary.write_record(object::key(one, "key"), "damaged").await;
    pair.primary.write_record(object_records::bucket::key(two), "damaged").await;
    pair.primary.record.copy += 1;
    pair.standby.record.copy += 1;
    pair.pair().await;
    assert_eq!(pair.send_all().await.missing.len(), 2);
    for bucket in ["one", "two"] {
        assert_eq!(pair.standby.get(bucket, "key").await, Some(bytes.clone()));
    }
}

#[tokio::test]
async fn the_standbys_defaults_and_quotas_neither_alter_nor_refuse_a_copy() {
    let mut pair = Pair::unpaired(0, TUNING).await;
    let primary = &pair.primary;
    let class = StorageClass::new("MIRRORED").expect("a name");
    let geometry = Geometry::new(1, 2).expect("a geometry");
    primary.engine.set_storage_class(&class, geometry, None).await.expect("a class");
    for site in [primary, &pair.standby] {
        site.engine.init_default_encryption(false).await.expect("the switch");
    }
    primary.create("photos", BucketSetup { has_lock: true, ..BucketSetup::default() }).await;
    primary.engine.set_bucket_class(&name("photos"), &class).await.expect("a default");
    primary.put("photos", "small", &content(SMALL, 1)).await;
    primary.put("photos", "large", &content(LARGE, 2)).await;
    let default =
        DefaultRetention { mode: RetentionMode::Compliance, period: RetentionPeriod::Days(1) };
    primary
        .engine
        .put_lock_configuration(primary.on_bucket("photos").await, Some(default))
        .await
        .expect("a lock");
    let encryption = Some(BucketEncryption::default());
    primary
        .engine
        .set_bucket_encryption(primary.on_bucket("photos").await, encryption)
        .await
        .expect("a default");
    primary
        .engine
        .set_bucket_quota(&name("photos"), Quota { bytes: Some(1), objects: Some(1) })
        .await
        .expect("a quota");
    pair.pair().await;
    pair.catch_up_and_compare().await;

    pair.switch_over().await;
    let refused =
        pair.primary.put_with("photos", "more", &content(INLINE, 3), WriteOptions::default()).await;
    assert!(matches!(refused, Err(PutError::Failure(Failure::Quota(_)))), "{refused:?}");
    pair.primary.collect_and_check().await;
}

#[tokio::test]
async fn only_the_primary_expires_and_announces() {
    let mut pair = Pair::new().await;
    let primary = &pair.primary;
    primary.create("photos", BucketSetup::default()).await;
    let expiration = Some(CurrentExpiration::At(RuleTiming::Days(1)));
    let rules = vec![LifecycleRule {
        id: "all".to_owned(),
        is_enabled: true,
        expiration,
        ..Default::default()
    }];
    let rules = LifecycleRules { rules, ..Default::default() };
    primary.engine.put_lifecycle(primary.on_bucket("photos").await, rules).await.expect("rules");
    let arn = format!("arn:aws:sqs:us-east-1:{}:news", account());
    let rule = NotificationRule {
        id: "new".to_owned(),
        arn,
        events: vec!["s3:ObjectCreated:*".to_owned()],
        ..Default::default()
    };
    let rules = NotificationRules { rules: vec![rule] };
    primary
        .engine
        .set_notification_rules(&primary.on_bucket("photos").await, &rules)
        .await
        .expect("rules");
    primary.put("photos", "key", &content(INLINE, 1)).await;
    pair.catch_up_and_compare().await;

    pair.clock.advance(72 * HOUR);
    pair.standby.work(&["lifecycle"]).await;
    assert!(pair.standby.get("photos", "key").await.is_some());
    primary.work(&["lifecycle"]).await;
    pair.catch_up().await;
    assert_eq!(pair.standby.get("photos", "key").await, None);
    let feed = Feed(id_of(&pair.standby, "photos").await.get());
    assert_eq!(feed.head(&*pair.standby.kv).await.expect("the head").count(), 0);

    pair.switch_over().await;
    pair.primary.put("photos", "next", &content(INLINE, 2)).await;
    let consumers =
        pair.primary.feeds().consumers(EVENT_CONSUMERS, |_| true).await.expect("the consumers");
    assert_eq!(
        Vec::from_iter(consumers.iter().map(|it| (it.name.as_str(), it.pending))),
        [("queue.news", 1)]
    );
}

#[tokio::test]
async fn a_write_that_has_passed_the_gate_commits_at_no_fenced_site() {
    let mut pair = Pair::new().await;
    pair.primary.create("photos", versioned()).await;
    pair.primary.create("empty", BucketSetup::default()).await;
    pair.primary.put("photos", "key", &content(INLINE, 1)).await;
    pair.catch_up().await;
    pair.primary.take_role(SiteRole::HandingOver, PartMode::Frozen).await;
    for site in [&pair.primary, &pair.standby] {
        let engine = &site.engine;
        let before = site.view().await;
        let put = request(content(SMALL, 2), WriteOptions::default());
        let tags = Tags::from([("a".to_owned(), "b".to_owned())]);
        let answers = [
            format!("{:?}", engine.put_object(site.on("photos", "new").await, put).await),
            format!(
                "{:?}",
                engine.delete_object(site.on::<DeleteObject>("photos", "key").await).await
            ),
            format!(
                "{:?}",
                engine
                    .put_object_tags(
                        site.on::<PutObjectTagging>("photos", "key").await,
                        tags.clone()
                    )
                    .await
            ),
            format!(
                "{:?}",
                engine.create_upload(site.on("photos", "new").await, NewUpload::default()).await
            ),
            format!("{:?}", engine.put_bucket_tags(site.on_bucket("photos").await, tags).await),
            format!("{:?}", engine.create_snapshot(site.on_bucket("photos").await, "").await),
            format!(
                "{:?}",
                engine.set_bucket_class(&name("photos"), &StorageClass::STANDARD).await
            ),
            format!("{:?}", engine.delete_bucket(site.on_bucket("empty").await).await),
            format!("{:?}", engine.create_bucket(site.on_new_bucket("new").await).await),
            format!("{:?}", site.set_versioning("photos", false).await),
            format!("{:?}", site.publish("photos", "").await),
        ];
        assert!(answers.iter().all(|answer| answer.contains("ReadOnlySite")), "{answers:#?}");
        assert_eq!(site.view().await, before);
    }
    let former =
        tenancy::site::SiteRecord { role: SiteRole::Primary, ..pair.primary.record.clone() };
    pair.primary
        .part
        .set_mode(PartMode::Leading, &former)
        .await
        .expect_err("a former leader lifts no fence");

    pair.standby.take_role(SiteRole::TakingOver, PartMode::Alone).await;
    pair.standby.put("photos", "new", &content(SMALL, 2)).await;
}

#[tokio::test]
async fn a_switchover_compares_nothing_and_an_idle_pair_neither_calls_nor_commits() {
    let mut pair = Pair::unpaired(1, TUNING).await;
    pair.pair().await;
    pair.primary.create("photos", versioned()).await;
    pair.primary.put("photos", "key", &content(LARGE, 1)).await;
    pair.switch_over().await;
    pair.line.lock().made.clear();
    pair.send_until(|progress| progress.complete_at.is_some() && !progress.has_more).await;
    assert_eq!(pair.line.lock().made, [wire::LIST, wire::DESCRIBE]);

    pair.primary.change_leader();
    let revision = pair.primary.kv.revision().await.expect("a revision");
    for _ in 0..3 {
        pair.catch_up().await;
    }
    assert_eq!(pair.line.lock().made, [wire::LIST, wire::DESCRIBE, wire::LIST]);
    assert_eq!(pair.primary.kv.revision().await.expect("a revision"), revision);
}

#[tokio::test]
async fn what_stays_behind_is_named_and_survives_at_its_site() {
    let mut pair = Pair::new().await;
    let primary = &pair.primary;
    let customer_key = CustomerKey::new(&[7; 32]).expect("a key");
    let options = WriteOptions {
        encryption: EncryptionRequest::Customer(customer_key.clone()),
        ..Default::default()
    };
    primary.create("plain", BucketSetup::default()).await;
    primary.create("photos", versioned()).await;
    primary.put("plain", "secret", &content(SMALL, 1)).await;
    let seen = primary.put("photos", "key", &content(SMALL, 2)).await;
    pair.catch_up().await;
    primary.put_with("plain", "secret", &content(SMALL, 3), options).await.expect("a put");
    primary
        .engine
        .create_snapshot(primary.on_bucket("photos").await, "before")
        .await
        .expect("a snapshot");
    primary
        .engine
        .create_upload(primary.on("photos", "open").await, NewUpload::default())
        .await
        .expect("an upload");
    let source = primary.on_bucket("photos").await;
    let fork = primary.engine.fork_bucket(
        primary.on_new_bucket("fork").await,
        versioned(),
        source,
        Some("before"),
        None,
    );
    let fork = fork.await.expect("a fork").id;
    pair.catch_up().await;
    assert_eq!(
        left_behind(primary).await,
        ["SSE-C objects", "open uploads", "snapshots", "unfinished forks"]
    );
    assert_eq!(pair.standby.bucket_names().await, ["photos", "plain"]);
    assert_eq!(pair.standby.get("plain", "secret").await, None);
    assert!(
        primary
            .engine
            .finish_snapshot_work(fork, &primary.gate, HOUR)
            .await
            .expect("a filled fork")
    );
    pair.catch_up_and_compare().await;

    pair.promote_and_rejoin().await;
    pair.primary.remove("photos", "key", seen).await.expect("a removal");
    pair.catch_up_and_compare().await;
    let former = &pair.standby;
    former.collect_and_check().await;
    let request = GetRequest { customer_key: Some(customer_key), ..GetRequest::default() };
    former
        .engine
        .get_object(former.on::<GetObject>("plain", "secret").await, request)
        .await
        .expect("the SSE-C object");
    let in_snapshot = ReadProof::in_snapshot(former.on("photos", "key").await, "before");
    former
        .engine
        .get_object(in_snapshot, GetRequest::default())
        .await
        .expect("the snapshot's object");
    assert_eq!(left_behind(former).await, ["SSE-C objects", "open uploads", "snapshots"]);
}

#[tokio::test]
async fn the_daily_comparison_brings_a_change_that_no_entry_names() {
    let mut pair = Pair::unpaired(0, Tuning { comparison_pause: 24 * HOUR, ..TUNING }).await;
    pair.pair().await;
    let primary = &pair.primary;
    primary.create("photos", BucketSetup::default()).await;
    primary.put("photos", "key", &content(SMALL, 1)).await;
    pair.catch_up().await;
    let bucket = primary.on::<GetObject>("photos", "key").await.resource().bucket.id;
    let key = object::key(Home::of(bucket), "key");
    let found = primary.kv.get(&key).await.expect("a read").expect("a record");
    let mut record = object::Object::decode(&found.value).expect("an object");
    record.tags.insert("written".to_owned(), "past the feed".to_owned());
    primary.write_record(key, record.encode()).await;
    pair.catch_up().await;
    assert_ne!(primary.view_versions("photos").await, pair.standby.view_versions("photos").await);

    pair.clock.advance(25 * HOUR);
    let began = pair.clock.monotonic();
    while primary.view().await != pair.standby.view().await {
        assert!(pair.clock.monotonic() < began + Duration::from_secs(60), "no comparison");
        pair.step().await.expect("a step");
        pair.clock.sleep(Duration::from_millis(1)).await;
        assert!(calls(&pair, wire::APPLY) < 50);
    }
    // No change of the primary explains the difference, so the standby keeps what it had.
    assert_eq!(pair.only_kept().await.cause, standby::KeptCause::Unsent);
    assert_eq!(pair.standby.collect_and_check().await.blobs, 1);
}
