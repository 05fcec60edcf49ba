//! What the standby sets aside, for how long, and how it comes back.

use objects::*;
use runtime::Clock as _;
use standby::{KeptCause, SitePart as _};
use tenancy::action::{GetBucketPolicy, PutObjectLegalHold};
use types::{AccountId, ErrorKind, UnixMillis};

use super::line::Weather;
use super::pair::Pair;
use super::site::{HOUR, INLINE, LARGE, SMALL, Site, account, content, name};
use crate::wire;

async fn has_policy(site: &Site, bucket: &str) -> bool {
    let proof = site.on_bucket::<GetBucketPolicy>(bucket).await;
    site.engine.bucket_policy(proof).await.expect("an answer").is_some()
}

async fn fill(site: &Site, bucket: &str, seed: u64) {
    for len in [0, INLINE, SMALL, LARGE] {
        site.put(bucket, &len.to_string(), &content(len, seed)).await;
    }
    site.put_parts(bucket, "parts", &[content(SMALL, seed)]).await;
}

#[tokio::test]
async fn a_bucket_without_versioning_does_not_grow() {
    let pair = Pair::new().await;
    pair.primary.create("photos", BucketSetup::default()).await;
    for seed in 0..3 {
        fill(&pair.primary, "photos", seed).await;
        pair.catch_up().await;
    }
    assert_eq!(pair.standby.collect_and_check().await.blobs, 3);

    pair.primary.delete("photos", "parts").await;
    pair.catch_up_and_compare().await;
    pair.expire_after(11 * HOUR).await;
    assert_eq!(pair.standby.collect_and_check().await.blobs, 3);
    assert_eq!(pair.only_kept().await.cause, KeptCause::Removed);
    assert_eq!(pair.standby.engine.bucket_usages(None).await.expect("the usage").len(), 1);
    pair.expire_after(14 * HOUR).await;
    let counts = pair.standby.collect_and_check().await;
    assert_eq!((counts.buckets, counts.blobs), (1, 2));
}

#[tokio::test]
async fn a_deleted_bucket_comes_back_with_what_was_deleted_before_it() {
    for is_versioned in [false, true] {
        let mut pair = Pair::new().await;
        let primary = &pair.primary;
        primary.create("photos", BucketSetup { is_versioned, ..BucketSetup::default() }).await;
        primary.publish("photos", "").await.expect("a policy");
        fill(primary, "photos", 1).await;
        fill(primary, "photos", 2).await;
        primary.delete("photos", "0").await;
        pair.catch_up().await;
        // The standby has seen some of the removals when it learns of the deletion.
        let mut before = primary.view_versions("photos").await;
        for version in primary.versions("photos").await.iter().step_by(2) {
            primary.remove("photos", version.key(), version.name).await.expect("a removal");
        }
        pair.catch_up().await;
        primary.destroy("photos").await;
        primary.create("photos", BucketSetup::default()).await;
        pair.catch_up_and_compare().await;

        pair.expire_after(6 * 24 * HOUR).await;
        pair.standby.collect_and_check().await;
        let kept = pair.only_kept().await;
        assert_eq!((kept.name.as_str(), kept.cause), ("photos", KeptCause::Deleted));
        let taken =
            pair.standby.part.recover(&kept, "photos").await.expect_err("the name is taken");
        assert_eq!(taken.kind, ErrorKind::Conflict);
        pair.standby.part.recover(&kept, "rescued").await.expect("a recovery");
        let mut after = pair.standby.view_versions("rescued").await;
        // Without versioning, the key that was deleted on purpose returns too.
        after.retain(|line| is_versioned || !line.starts_with("0 "));
        assert_eq!(after, before);
        assert!(!has_policy(&pair.standby, "rescued").await);

        // Neither time nor a new listing prunes it, and it becomes ordinary with the promotion.
        pair.primary.change_leader();
        pair.catch_up().await;
        pair.expire_after(30 * 24 * HOUR).await;
        before = pair.standby.view_versions("rescued").await;
        pair.switch_over().await;
        pair.catch_up_and_compare().await;
        assert_eq!(pair.standby.view_versions("rescued").await, before);
        assert_eq!(pair.primary.part.kept().await.expect("a list"), []);
        assert_eq!(pair.primary.collect_and_check().await.buckets, 2);
    }
}

#[tokio::test]
async fn a_recovered_bucket_gives_its_name_to_the_primary_and_a_kept_one_expires() {
    let pair = Pair::new().await;
    for bucket in ["expires", "photos"] {
        pair.primary.create(bucket, BucketSetup::default()).await;
        pair.primary.publish(bucket, "").await.expect("a policy");
        fill(&pair.primary, bucket, 1).await;
        pair.catch_up().await;
        pair.primary.destroy(bucket).await;
    }
    pair.catch_up().await;
    let kept =
        pair.kept().await.into_iter().find(|kept| kept.name == "photos").expect("a kept bucket");
    pair.standby.part.recover(&kept, "photos").await.expect("a recovery");
    assert!(has_policy(&pair.standby, "photos").await);
    pair.primary.create("photos", BucketSetup::default()).await;
    pair.catch_up_and_compare().await;

    pair.expire_after(8 * 24 * HOUR).await;
    assert_eq!(pair.only_kept().await.id, kept.id);
    pair.standby.part.discard(&kept).await.expect("a discard");
    let counts = pair.standby.collect_and_check().await;
    assert_eq!((counts.buckets, counts.blobs), (1, 0));
}

#[tokio::test]
async fn no_removal_and_no_discard_overrides_a_retention() {
    let pair = Pair::new().await;
    let primary = &pair.primary;
    primary.create("ledger", BucketSetup { has_lock: true, ..BucketSetup::default() }).await;
    let until = UnixMillis(pair.clock.now().0 + 3 * 86_400_000);
    let retained = ObjectLock {
        retention: Some(Retention::new(RetentionMode::Governance, until)),
        legal_hold: None,
    };
    let held = ObjectLock { retention: None, legal_hold: Some(true) };
    let bytes = content(SMALL, 1);
    let with = |lock| WriteOptions { lock, ..WriteOptions::default() };
    let retained =
        primary.put_with("ledger", "retained", &bytes, with(retained)).await.expect("a put");
    let held = primary.put_with("ledger", "held", &bytes, with(held)).await.expect("a put");
    pair.catch_up().await;
    let proof = primary.on_version::<PutObjectLegalHold>("ledger", "held", held).await;
    primary.engine.put_legal_hold(proof, false).await.expect("no hold");
    primary.remove("ledger", "held", held).await.expect("a removal");
    primary.remove("ledger", "retained", retained).await.expect("a bypass");
    pair.catch_up_and_compare().await;

    let kept = pair.kept().await.into_iter().find(|kept| kept.cause == KeptCause::Unsent);
    let kept = kept.expect("the retained version");
    assert_eq!(pair.standby.part.discard(&kept).await.expect_err("a lock").kind, ErrorKind::Denied);
    pair.expire_after(48 * HOUR).await;
    assert_eq!(pair.standby.collect_and_check().await.blobs, 1);
    pair.expire_after(48 * HOUR).await;
    assert_eq!(pair.standby.collect_and_check().await.blobs, 0);
    assert_eq!(pair.kept().await, []);
}

#[tokio::test]
async fn a_rejoin_keeps_unsent_changes_until_an_operator_discards_them() {
    let mut pair = Pair::new().await;
    let primary = &pair.primary;
    let sent = content(SMALL, 1);
    let unsent = content(LARGE, 2);
    for bucket in ["photos", "deleted", "versioned"] {
        primary.create(bucket, BucketSetup::default()).await;
        primary.put(bucket, "changed", &sent).await;
    }
    primary.put("photos", "same", &sent).await;
    pair.catch_up().await;
    primary.destroy("deleted").await;
    primary.create("created", BucketSetup::default()).await;
    primary.set_versioning("versioned", true).await.expect("versioning");
    for bucket in ["photos", "created", "versioned"] {
        primary.put(bucket, "changed", &unsent).await;
    }
    pair.promote_and_rejoin().await;
    pair.catch_up_and_compare().await;
    assert_eq!(pair.standby.bucket_names().await, ["deleted", "photos", "versioned"]);

    pair.expire_after(400 * 24 * HOUR).await;
    pair.standby.collect_and_check().await;
    let all = pair.kept().await;
    assert_eq!(all.len(), 3);
    for kept in &all {
        assert_eq!((kept.cause, kept.expires_at), (KeptCause::Unsent, None));
        pair.standby.part.recover(kept, "rescued").await.expect("a recovery");
        assert_eq!(pair.standby.get("rescued", "changed").await, Some(unsent.clone()));
        assert_eq!(pair.standby.get("rescued", "same").await, None);
        pair.standby.part.discard(kept).await.expect("a discard");
    }
    assert_eq!(pair.standby.collect_and_check().await.buckets, 3);
}

#[tokio::test]
async fn a_promotion_gives_up_the_transfers_under_way() {
    let mut pair = Pair::new().await;
    pair.primary.create("photos", BucketSetup::default()).await;
    pair.primary.put("photos", "large", &content(LARGE, 1)).await;
    pair.set_weather(Weather::Delays(wire::JOIN));
    pair.send_until(|_| !pair.line.lock().late.is_empty()).await;
    assert!(pair.standby.collect_and_check().await.uploads > 0);
    pair.promote_and_rejoin().await;
    pair.deliver_late_calls().await;
    pair.primary.part.expire_kept(&pair.primary.record).await.expect("a sweep");
    let counts = pair.primary.collect_and_check().await;
    assert_eq!((counts.objects, counts.uploads, counts.blobs), (0, 0, 0));
}

#[tokio::test]
async fn a_recovered_bucket_of_a_deleted_tenant_stays_hidden_until_it_is_recovered_again() {
    let is_found = async |site: &Site, bucket: &str| {
        let found = tenancy::directory::find(&*site.kv, &name(bucket)).await.expect("an answer");
        found.is_some()
    };
    let mut pair = Pair::new().await;
    pair.primary.create("photos", BucketSetup::default()).await;
    pair.primary.put("photos", "key", &content(INLINE, 1)).await;
    pair.catch_up().await;
    pair.primary.destroy("photos").await;
    pair.primary.create("following", BucketSetup::default()).await;
    pair.catch_up().await;
    let Site { part, record, .. } = &pair.standby;
    part.recover(&pair.only_kept().await, "found").await.expect("a recovery");
    let other = AccountId::new(7).expect("an account");
    part.hide_leftovers(record, other).await.expect("hidden");
    assert!(is_found(&pair.standby, "found").await);
    part.hide_leftovers(record, account()).await.expect("hidden");
    assert!(!is_found(&pair.standby, "found").await);
    pair.assert_equal().await;

    pair.expire_after(30 * 24 * HOUR).await;
    let kept = pair.only_kept().await;
    pair.switch_over().await;
    assert!(!is_found(&pair.primary, "found").await);
    pair.primary.part.recover(&kept, "found").await.expect("a recovery");
    assert_eq!(pair.primary.get("found", "key").await, Some(content(INLINE, 1)));
}
