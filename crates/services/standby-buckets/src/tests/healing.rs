//! Bytes that the primary's drives have lost.

use std::time::Duration;

use lifecycle::{CurrentExpiration, LifecycleRule, LifecycleRules, RuleTiming};
use objects::*;
use standby::{KeptCause, SendProgress, SitePart as _};
use tenancy::action::PutObjectLegalHold;

use super::losses::{pair_with_object, wipe};
use super::pair::Pair;
use super::site::{HOUR, LARGE, SMALL, Site, content};
use crate::losses::PAUSE;

async fn lost_keys(site: &Site) -> Vec<String> {
    let page = site.engine.lost_versions(None, None).await.expect("a page");
    page.versions.into_iter().map(|version| version.key).collect()
}

async fn heal(pair: &Pair) {
    for _ in 0..1000 {
        if lost_keys(&pair.primary).await.is_empty() {
            return;
        }
        pair.clock.advance(PAUSE);
        pair.send_all().await;
    }
    panic!("the primary stays without its bytes");
}

#[tokio::test]
async fn the_primary_gets_its_bytes_back_in_the_same_versions() {
    let pair = pair_with_object().await;
    pair.primary.put("photos", "large", &content(LARGE, 2)).await;
    pair.primary.put_parts("photos", "parts", &[content(LARGE, 3)]).await;
    pair.catch_up().await;
    let before = pair.primary.view().await;
    wipe(&pair.primary, 3).await;
    assert_eq!(lost_keys(&pair.primary).await, ["key", "large", "parts"]);
    heal(&pair).await;
    assert_eq!(pair.primary.view().await, before);
    pair.catch_up_and_compare().await;
    assert_eq!(pair.kept().await, []);
    assert_eq!(pair.primary.collect_and_check().await.blobs, 3);
}

#[tokio::test]
async fn a_version_that_both_sites_have_lost_is_named_and_never_called_readable() {
    let pair = pair_with_object().await;
    wipe(&pair.primary, 3).await;
    wipe(&pair.standby, 3).await;
    let is_named = |progress: &SendProgress| {
        pair.clock.advance(Duration::from_secs(1));
        let mut lost = progress.lost_at_primary.iter();
        lost.any(|it| it.cause.contains("have not come back")) && !progress.missing.is_empty()
    };
    let progress = pair.send_until(is_named).await;
    assert!(progress.verdict.is_some_and(|verdict| !verdict.is_readable()), "{progress:?}");
}

#[tokio::test]
async fn the_standby_keeps_the_last_copy_of_a_deleted_object() {
    for is_versioned in [false, true] {
        let pair = Pair::new().await;
        pair.primary.create("photos", BucketSetup { is_versioned, ..BucketSetup::default() }).await;
        let version = pair.primary.put("photos", "key", &content(SMALL, 1)).await;
        pair.catch_up().await;
        wipe(&pair.primary, 3).await;
        match is_versioned {
            true => drop(pair.primary.remove("photos", "key", version).await.expect("a removal")),
            false => pair.primary.delete("photos", "key").await,
        }
        pair.catch_up_and_compare().await;
        pair.expire_after(30 * 24 * HOUR).await;
        let kept = pair.only_kept().await;
        assert_eq!((kept.cause, kept.size_bytes), (KeptCause::Unsent, Some(SMALL as u64)));
        pair.standby.part.recover(&kept, "rescued").await.expect("a recovery");
        assert_eq!(pair.standby.get("rescued", "key").await, Some(content(SMALL, 1)));
    }
}

/// Demands that the object of [`pair_with_object`] outlasts all expiries at the standby.
async fn assert_last_copy_is_kept(pair: &Pair) {
    pair.catch_up_and_compare().await;
    pair.expire_after(30 * 24 * HOUR).await;
    // The removals of a deleted bucket expire after it.
    pair.expire_after(HOUR).await;
    let kept = pair.only_kept().await;
    assert_eq!(kept.cause, KeptCause::Unsent);
    pair.standby.part.recover(&kept, "rescued").await.expect("a recovery");
    assert_eq!(pair.standby.get("rescued", "key").await, Some(content(SMALL, 1)));
}

#[tokio::test]
async fn no_later_change_of_its_key_or_its_bucket_hides_a_last_copy() {
    for sequel in ["put", "put and delete", "destroy", "destroy and create"] {
        let pair = pair_with_object().await;
        wipe(&pair.primary, 3).await;
        pair.primary.delete("photos", "key").await;
        match sequel {
            "put" => drop(pair.primary.put("photos", "key", &content(SMALL, 2)).await),
            "put and delete" => {
                pair.primary.put("photos", "key", &content(SMALL, 2)).await;
                pair.primary.delete("photos", "key").await;
            }
            _ => pair.primary.destroy("photos").await,
        }
        pair.primary.work(&["removed-names"]).await;
        if sequel == "destroy and create" {
            pair.primary.create("photos", BucketSetup::default()).await;
        }
        assert_last_copy_is_kept(&pair).await;
    }
}

#[tokio::test]
async fn an_expiry_leaves_a_last_copy_too() {
    let pair = pair_with_object().await;
    let primary = &pair.primary;
    wipe(primary, 3).await;
    let expiration = Some(CurrentExpiration::At(RuleTiming::Days(1)));
    let rule =
        LifecycleRule { id: "all".to_owned(), is_enabled: true, expiration, ..Default::default() };
    let rules = LifecycleRules { rules: vec![rule], ..Default::default() };
    primary.engine.put_lifecycle(primary.on_bucket("photos").await, rules).await.expect("rules");
    pair.clock.advance(72 * HOUR);
    primary.work(&["lifecycle"]).await;
    assert_last_copy_is_kept(&pair).await;
}

#[tokio::test]
async fn a_hold_that_was_lifted_does_not_lock_the_last_copy() {
    let pair = Pair::new().await;
    let primary = &pair.primary;
    primary.create("photos", BucketSetup { has_lock: true, ..BucketSetup::default() }).await;
    let lock = ObjectLock { retention: None, legal_hold: Some(true) };
    let options = WriteOptions { lock, ..Default::default() };
    let held = primary.put_with("photos", "key", &content(SMALL, 1), options).await.expect("a put");
    pair.catch_up().await;
    wipe(primary, 3).await;
    let proof = primary.on_version::<PutObjectLegalHold>("photos", "key", held).await;
    primary.engine.put_legal_hold(proof, false).await.expect("no hold");
    primary.remove("photos", "key", held).await.expect("a removal");
    pair.catch_up().await;
    pair.standby.part.discard(&pair.only_kept().await).await.expect("no lock protects it");
}

#[tokio::test]
async fn recovered_removals_outlast_the_discarding_of_their_bucket() {
    let pair = pair_with_object().await;
    pair.primary.delete("photos", "key").await;
    pair.catch_up().await;
    pair.standby.part.recover(&pair.only_kept().await, "rescued").await.expect("a recovery");
    pair.primary.destroy("photos").await;
    pair.catch_up().await;
    let deleted = pair.kept().await.into_iter().find(|kept| kept.name == "photos");
    pair.standby.part.discard(&deleted.expect("the bucket")).await.expect("a discard");
    assert_eq!(pair.standby.get("rescued", "key").await, Some(content(SMALL, 1)));
}

#[tokio::test]
async fn a_write_that_never_arrived_heals_from_its_equal_predecessor() {
    let pair = pair_with_object().await;
    pair.primary.put("photos", "key", &content(SMALL, 1)).await;
    wipe(&pair.primary, 3).await;
    heal(&pair).await;
    pair.catch_up_and_compare().await;
}

#[tokio::test]
async fn a_standby_knows_its_own_losses_without_a_repair_task_or_its_primary() {
    let pair = pair_with_object().await;
    let verdict =
        async || pair.standby.part.examine().await.expect("an answer").expect("one").verdict;
    assert!(verdict().await.is_readable());
    wipe(&pair.standby, 2).await;
    assert!(verdict().await.is_lost());
}
