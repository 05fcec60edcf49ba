//! Requests whose snapshot ends under them, as when its replica stops.

use std::sync::Arc;

use kv::interpose::{Interposed, SnapshotLoss};
use objects::*;

use crate::support::*;

async fn lossy() -> (World, Arc<SnapshotLoss>) {
    let loss = Arc::new(SnapshotLoss::default());
    (World::over(|inner| Interposed::new(inner, loss.clone())).await, loss)
}

/// Runs `request` once for each of its reads of a snapshot, and loses the snapshot at that read.
async fn at_each_read(loss: &SnapshotLoss, request: impl AsyncFn(&dyn Fn())) {
    for number in 1.. {
        request(&|| loss.at_read(number)).await;
        if !loss.finish() {
            return assert!(number > 1, "the request reads no snapshot");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn listings_start_over_and_show_nothing_twice() {
    let (world, loss) = lossy().await;
    for key in ["a", "b/1", "b/2", "c", "d"] {
        world.put(key, b"x").await;
        world.begin(key).await;
    }
    let upload = world.begin("e").await;
    for number in 1..=3 {
        world.part("e", upload, number, b"x").await;
    }
    let (engine, delimiter) = (&world.engine, Some("/".to_owned()));
    let list = ListRequest { delimiter: delimiter.clone(), max: 3, ..Default::default() };
    let versions = VersionsRequest { list: list.clone(), after_version: None };
    let uploads = UploadsRequest { delimiter, max: 3, ..Default::default() };
    let pages = async || {
        let versions = engine.list_versions(world.on_bucket("first").await, versions.clone()).await;
        let uploads = engine.list_uploads(world.on_bucket("first").await, uploads.clone()).await;
        let parts = engine.list_parts(world.on("e").await, upload, 0, 2).await;
        let objects = world.list(list.clone()).await;
        (objects, versions.expect("a page"), uploads.expect("a page"), parts.expect("a page"))
    };
    let undisturbed = pages().await;
    assert_eq!((undisturbed.0.objects.len(), undisturbed.0.prefixes.len()), (2, 1));
    at_each_read(&loss, async |lose| {
        lose();
        assert_eq!(pages().await, undisturbed);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_completes() {
    let (world, loss) = lossy().await;
    at_each_read(&loss, async |lose| {
        let upload = world.begin("a").await;
        let part = world.part("a", upload, 1, b"whole").await;
        lose();
        world.complete("a", upload, &[(1, &part.etag)]).await.expect("completes");
        assert_eq!(world.get("a").await.as_deref(), Some(&b"whole"[..]));
    })
    .await;
    world.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_with_an_object_stays_and_an_empty_one_goes() {
    let (world, loss) = lossy().await;
    world.put("a", b"x").await;
    at_each_read(&loss, async |lose| {
        world.create_bucket("empty").await;
        lose();
        let refused = world.engine.delete_bucket(world.on_bucket("first").await).await;
        assert!(matches!(refused, Err(DeleteBucketError::NotEmpty)), "{refused:?}");
        world.engine.delete_bucket(world.on_bucket("empty").await).await.expect("is deleted");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_storage_classes_are_read_again() {
    let (world, loss) = lossy().await;
    at_each_read(&loss, async |lose| {
        lose();
        assert_eq!(world.engine.storage_classes().await.expect("are read").len(), 1);
    })
    .await;
}
