//! What only one site has: snapshots and unsent versions.

use objects::*;
use standby::{KeptCause, SitePart as _};

use super::line::Weather;
use super::pair::Pair;
use super::site::{HOUR, SMALL, Site, content};
use crate::wire;

async fn versioned_pair() -> Pair {
    let pair = Pair::new().await;
    pair.primary
        .create("photos", BucketSetup { is_versioned: true, ..BucketSetup::default() })
        .await;
    pair
}

async fn take_snapshot(site: &Site) {
    site.engine.create_snapshot(site.on_bucket("photos").await, "one").await.expect("a snapshot");
}

/// Deletes the bucket at the primary, and recovers it at the standby a month later.
async fn destroy_and_recover(pair: &Pair) {
    pair.primary.destroy("photos").await;
    pair.catch_up().await;
    pair.expire_after(30 * 24 * HOUR).await;
    let kept = pair.only_kept().await;
    assert_eq!((kept.cause, kept.expires_at), (KeptCause::Unsent, None));
    pair.standby.part.recover(&kept, "rescued").await.expect("a recovery");
}

#[tokio::test]
async fn a_deleted_bucket_expires_after_a_change_of_roles_unless_it_has_a_snapshot() {
    for has_snapshot in [false, true] {
        let mut pair = versioned_pair().await;
        let version = pair.primary.put("photos", "key", &content(SMALL, 1)).await;
        if has_snapshot {
            take_snapshot(&pair.primary).await;
        }
        pair.catch_up().await;
        pair.promote_and_rejoin().await;
        pair.catch_up().await;
        pair.primary.remove("photos", "key", version).await.expect("a removal");
        pair.catch_up().await;
        if has_snapshot {
            destroy_and_recover(&pair).await;
            assert_eq!(pair.standby.get("rescued", "key").await, Some(content(SMALL, 1)));
        } else {
            pair.primary.destroy("photos").await;
            pair.catch_up().await;
            assert!(pair.only_kept().await.expires_at.is_some());
        }
    }
}

#[tokio::test]
async fn a_bucket_that_is_deleted_during_the_comparison_of_a_rejoin_does_not_expire() {
    let mut pair = versioned_pair().await;
    pair.catch_up().await;
    pair.primary.put("photos", "unsent", &content(SMALL, 1)).await;
    pair.promote_and_rejoin().await;
    pair.set_weather(Weather::Delays(wire::ROWS));
    pair.send_until(|_| !pair.line.lock().late.is_empty()).await;
    destroy_and_recover(&pair).await;
    assert_eq!(pair.standby.get("rescued", "unsent").await, Some(content(SMALL, 1)));
}

#[tokio::test]
async fn a_standby_deletes_the_snapshot_that_keeps_a_version_from_returning() {
    let mut pair = versioned_pair().await;
    let version = pair.primary.put("photos", "key", &content(SMALL, 1)).await;
    pair.catch_up().await;
    take_snapshot(&pair.primary).await;
    pair.primary.remove("photos", "key", version).await.expect("a removal");
    // An operator's proof passes the gate in every role; a client's does so only now.
    let proof = pair.primary.on_bucket("photos").await;
    pair.promote_and_rejoin().await;
    assert_ne!(pair.send_all().await.missing, []);

    pair.standby.engine.delete_snapshot(proof, "one").await.expect("a deletion");
    pair.expire_after(HOUR).await;
    pair.catch_up_and_compare().await;
    pair.standby.collect_and_check().await;
}

#[tokio::test]
async fn a_recovery_has_what_was_deleted_while_versioning_was_suspended() {
    let pair = versioned_pair().await;
    pair.primary.set_versioning("photos", false).await.expect("a suspension");
    pair.primary.put("photos", "key", &content(SMALL, 1)).await;
    pair.catch_up().await;
    pair.primary.delete("photos", "key").await;
    pair.catch_up().await;
    pair.primary.destroy("photos").await;
    pair.catch_up().await;
    pair.standby.part.recover(&pair.only_kept().await, "rescued").await.expect("a recovery");
    assert_eq!(pair.standby.versions("rescued").await.len(), 2);
    assert_eq!(pair.standby.collect_and_check().await.blobs, 1);
}
