//! Bytes that the primary's drives have lost.

use objects::*;
use standby::{KeptCause, SitePart as _};

use super::losses::{pair_with_object, wipe};
use super::pair::Pair;
use super::site::{HOUR, LARGE, SMALL, Site, content};

async fn lost_keys(site: &Site) -> Vec<String> {
    let page = site.engine.lost_versions(None, None).await.expect("a page");
    page.versions.into_iter().map(|version| version.key).collect()
}

async fn heal(pair: &Pair) {
    pair.clock.advance(HOUR);
    for _ in 0..1000 {
        if lost_keys(&pair.primary).await.is_empty() {
            return;
        }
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
    pair.clock.advance(HOUR);
    let is_named = |it: &standby::Shortfall| it.cause.contains("have not come back");
    let progress = pair.send_until(|progress| progress.missing.iter().any(is_named)).await;
    assert!(progress.verdict.is_some_and(|verdict| verdict.is_lost()), "{progress:?}");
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

#[tokio::test]
async fn a_standby_knows_its_own_losses_without_a_repair_task_or_its_primary() {
    let pair = pair_with_object().await;
    let verdict =
        async || pair.standby.part.examine().await.expect("an answer").expect("one").verdict;
    assert!(verdict().await.is_readable());
    wipe(&pair.standby, 2).await;
    assert!(verdict().await.is_lost());
}
