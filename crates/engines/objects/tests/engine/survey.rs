//! The facts behind health: live blobs, their objects, and recent commits.

use futures::{StreamExt as _, stream};
use objects::{DriveOutage, ObjectCount, PutRequest};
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

#[tokio::test(flavor = "multi_thread")]
async fn a_process_reports_a_write_from_its_start_to_its_commit_without_its_lost_shards() {
    const MIB: usize = 1 << 20;
    let world = World::new().await;
    let under_way = || Vec::from_iter(world.engine.recent_shards().under_way());
    let content = bytes(16 * MIB, 1);
    // A shard that fails after the first megabytes is not replaced. The last pause is before the end of the body.
    let (pause, mut pauses) = tokio::sync::mpsc::unbounded_channel();
    let pieces = [&content[..8 * MIB], &content[8 * MIB..], &[]].map(body);
    let paused = stream::iter(pieces).then(move |piece| {
        let (resume, resumed) = tokio::sync::oneshot::channel::<()>();
        pause.send(resume).expect("a receiver");
        async move {
            resumed.await.expect("a sender");
            piece
        }
    });
    let put =
        world.try_put("a", PutRequest { body: Box::pin(paused.flatten()), ..request(&content) });
    let watch = async {
        pauses.recv().await.expect("the start").send(()).expect("it waits");
        let middle = pauses.recv().await.expect("the middle");
        let [whole] = under_way().try_into().expect("one write");
        let lost = *whole.drives.first().expect("a drive");
        let away = world.carrier.detach(lost);
        middle.send(()).expect("it waits");
        let end = pauses.recv().await.expect("the end");
        let [late] = under_way().try_into().expect("one write");
        end.send(()).expect("it waits");
        (late, away)
    };
    let (put, (late, _away)) = tokio::join!(put, watch);
    put.expect("a write quorum is left");
    let (blobs, _) = world.engine.live_blobs(None).await.expect("a page");
    assert_eq!(late, blobs[0].group(&DriveDomains::of(&world.layout)));
    assert!(blobs[0].has_task && under_way().is_empty());
}
