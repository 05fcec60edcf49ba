//! Buckets are removed when they are empty, whatever is written meanwhile, and no commit searches a range for that.

use std::sync::Arc;

use futures::future::BoxFuture;
use kv::interpose::{Interposed, Interposer};
use kv::{Batch, Guard, Kv, KvError, Outcome, Write, encode_counter};
use object_records::counter::{self, Counter};
use object_records::{Home, Kind, kind_of};
use objects::*;
use parking_lot::Mutex;
use types::BatchId;

use crate::support::*;

/// Sees all batches, and does something before the one that removes a bucket.
#[derive(Default)]
struct Between {
    before_removal: Mutex<Option<BoxFuture<'static, ()>>>,
    batches: Mutex<Vec<Batch>>,
    /// Uploads begin as in the first release, which touches no counter.
    is_first_release: Mutex<bool>,
}

#[async_trait::async_trait]
impl Interposer for Between {
    async fn commit(
        &self,
        inner: &dyn Kv,
        id: BatchId,
        mut batch: Batch,
    ) -> Result<Outcome, KvError> {
        let removes = |write: &Write| {
            matches!(write, Write::Delete(key)
                if kind_of(key.as_bytes()).is_some_and(|(_, kind)| kind == Kind::Bucket))
        };
        if batch.writes.iter().any(removes) {
            let first = self.before_removal.lock().take();
            if let Some(first) = first {
                first.await;
            }
        }
        if *self.is_first_release.lock() {
            batch.writes.retain(|write| !matches!(write, Write::Add(_, 0)));
        }
        self.batches.lock().push(batch.clone());
        inner.commit(id, batch).await
    }
}

async fn world() -> (World, Arc<Between>) {
    let between = Arc::new(Between::default());
    let world = World::over(|inner| Interposed::new(inner, between.clone())).await;
    (world, between)
}

async fn remove(world: &World) -> Result<(), DeleteBucketError> {
    world.engine.delete_bucket(world.on_bucket("first").await).await
}

#[tokio::test(flavor = "multi_thread")]
async fn no_commit_searches_what_was_deleted() {
    let (world, between) = world().await;
    for key in ["a", "b", "c"] {
        world.put(key, b"x").await;
        world.begin(key).await;
        world.delete(key).await;
    }
    between.batches.lock().clear();
    remove(&world).await.expect("removed");
    let batches = between.batches.lock().clone();
    assert_eq!(batches.len(), 4, "three uploads and the bucket: {batches:?}");
    for batch in batches {
        let searches = |guard: &Guard| matches!(guard, Guard::EmptyRange(_));
        assert!(!batch.guards.iter().any(searches), "{batch:?}");
        let searches = |write: &Write| matches!(write, Write::DeleteRange(_));
        assert!(!batch.writes.iter().any(searches), "{batch:?}");
    }
    crate::collect::ends_clean(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_that_comes_at_the_last_moment_keeps_its_bucket() {
    let (world, between) = world().await;
    for (key, len) in [("empty", 0), ("small", SMALL), ("large", LARGE)] {
        let (engine, proof, bytes) = (world.engine.clone(), world.on(key).await, bytes(len, 1));
        let put = async move {
            engine.put_object(proof, request(&bytes)).await.expect("a put");
        };
        *between.before_removal.lock() = Some(Box::pin(put));
        let removed = remove(&world).await;
        assert!(matches!(removed, Err(DeleteBucketError::NotEmpty)), "{key}: {removed:?}");
        assert_eq!(world.get(key).await.map(|bytes| bytes.len()), Some(len));
        world.delete(key).await;
    }
    // One that comes and goes did no harm, and the next attempt removes the bucket.
    remove(&world).await.expect("removed");
    crate::collect::ends_clean(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_that_begins_at_the_last_moment_ends_with_its_bucket() {
    for is_first_release in [false, true] {
        let (world, between) = world().await;
        *between.is_first_release.lock() = is_first_release;
        world.begin("before").await;
        let (engine, proof) = (world.engine.clone(), world.on("late").await);
        let begin = async move {
            engine.create_upload(proof, NewUpload::default()).await.expect("an upload");
        };
        *between.before_removal.lock() = Some(Box::pin(begin));
        remove(&world).await.expect("removed");
        assert!(between.before_removal.lock().is_none(), "it began");
        crate::collect::ends_clean(&world).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_counter_neither_removes_objects_nor_keeps_a_bucket() {
    let (world, _) = world().await;
    let bucket = world.on_bucket::<tenancy::action::ListBucket>("first").await.resource().id;
    let set = async |count| {
        let mut batch = Batch::default();
        batch.put(counter::key(Home::of(bucket), Counter::Objects), encode_counter(count).to_vec());
        crate::collect::commit(&world, batch).await;
    };
    world.put("a", b"x").await;
    for count in [0, -7] {
        set(count).await;
        assert!(matches!(remove(&world).await, Err(DeleteBucketError::NotEmpty)));
    }
    world.delete("a").await;
    set(5).await;
    remove(&world).await.expect("removed");
    crate::collect::ends_clean(&world).await;
}
