//! The facts behind health: live blobs, their objects, and recent commits.

use objects::{DriveOutage, ObjectCount};
use placement::DriveDomains;
use types::DriveId;

use crate::copies::copy;
use crate::support::*;

const LARGE: usize = 20_000;

/// The number of live blobs, and of the objects that cannot be read during `outage`.
async fn survey(world: &World, outage: &DriveOutage) -> (usize, u64) {
    let (blobs, next) = world.engine.live_blobs(None).await.expect("a page");
    assert_eq!(next, None);
    let (domains, mut unreadable) = (DriveDomains::of(&world.layout), ObjectCount::default());
    for blob in &blobs {
        if !world.engine.is_readable(blob, &domains, outage).await {
            unreadable.add(blob);
        }
    }
    (blobs.len(), unreadable.total())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_object_counts_once_and_garbage_not_at_all() {
    let world = World::new().await;
    world.put("inline", b"small").await;
    world.put("plain", &bytes(LARGE, 1)).await;
    copy(&world, "plain", "copy").await.expect("a copy");
    let (done, open) = (world.begin("parts").await, world.begin("open").await);
    let first = world.part("parts", done, 1, &bytes(5 << 20, 2)).await.etag;
    let second = world.part("parts", done, 2, &bytes(LARGE, 3)).await.etag;
    world.complete("parts", done, &[(1, &first), (2, &second)]).await.expect("an object");
    world.part("open", open, 1, &bytes(LARGE, 4)).await;

    let drives = |count| (1..=count).map(DriveId::new).collect();
    let away = |count| DriveOutage { away: drives(count), ..DriveOutage::default() };
    assert_eq!(survey(&world, &away(2)).await, (4, 0));
    assert_eq!(survey(&world, &away(3)).await, (4, 3));
    let refilled = DriveOutage { refilling: drives(5), ..away(0) };
    assert_eq!(survey(&world, &refilled).await, (4, 0), "the drives have their shards again");

    assert!(world.delete("parts").await && world.delete("plain").await);
    world.abort("open", open).await.expect("aborted");
    assert_eq!(survey(&world, &away(3)).await, (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_reports_the_shards_that_it_placed_after_a_revision() {
    let world = World::new().await;
    world.put("wide", &bytes(LARGE, 1)).await;
    let census = world.kv.revision().await.expect("a revision");
    assert_eq!(world.engine.recent_shards().after(census).count(), 0);
    let _away = world.carrier.detach(DriveId::new(1));
    world.put("narrow", &bytes(LARGE, 2)).await;
    let (recent, domains) = (world.engine.recent_shards(), DriveDomains::of(&world.layout));
    let (blobs, _) = world.engine.live_blobs(None).await.expect("a page");
    assert_eq!(recent.after(census).collect::<Vec<_>>(), [blobs[1].group(&domains)]);
    assert!(recent.damaged > census && blobs[1].has_task && !blobs[0].has_task);
}
