//! PUTs that follow a run of new keys commit without a read, and give the same results.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kv::KvError;
use kv::interpose::{Call, Interposed, Interposer};
use objects::*;
use runtime::SimClock;

use crate::support::*;

#[derive(Default)]
struct ReadCounter(AtomicUsize);

#[async_trait::async_trait]
impl Interposer for ReadCounter {
    async fn before(&self, call: Call<'_>) -> Result<(), KvError> {
        self.0.fetch_add(usize::from(matches!(call, Call::MultiGet(_))), Ordering::SeqCst);
        Ok(())
    }
}

/// A second engine on a world, with a clock that stands still.
struct Writer {
    world: World,
    engine: Engine,
    clock: Arc<SimClock>,
    reads: Arc<ReadCounter>,
}

impl Writer {
    async fn new() -> Self {
        let world = World::new().await;
        let (clock, reads) = (Arc::<SimClock>::default(), Arc::<ReadCounter>::default());
        let engine = world.engine_with(|config| {
            config.runtime.clock = clock.clone();
            config.kv = Interposed::new(config.kv.clone(), reads.clone());
        });
        Self { engine: engine.await, world, clock, reads }
    }

    /// The result of a PUT, and the number of its reads.
    async fn put(&self, key: &str, request: PutRequest) -> (Result<WriteResult, PutError>, usize) {
        let before = self.reads.0.load(Ordering::SeqCst);
        let result = self.engine.put_object(self.world.on(key).await, request).await;
        (result, self.reads.0.load(Ordering::SeqCst) - before)
    }

    /// Writes new keys until one needs no read, and returns them.
    async fn start_run(&self, prefix: &str) -> Vec<String> {
        let mut keys = Vec::new();
        for number in 0..100 {
            let key = format!("{prefix}{number}");
            let (result, reads) = self.put(&key, request(b"new")).await;
            result.expect("a put");
            keys.push(key);
            if reads == 0 {
                return keys;
            }
        }
        panic!("every put has read");
    }
}

#[tokio::test]
async fn an_overwrite_replaces_the_object_and_ends_the_run() {
    let writer = Writer::new().await;
    writer.world.put("old", &bytes(LARGE, 1)).await;
    let keys = writer.start_run("a").await;
    assert!(matches!(writer.put("old", request(&bytes(LARGE, 2))).await, (Ok(_), 1)));
    assert!(matches!(writer.put("next", request(b"new")).await, (Ok(_), 1)));
    assert_eq!(writer.world.get("old").await, Some(bytes(LARGE, 2)));
    let census = writer.world.check().await;
    assert_eq!((census.objects as usize, census.garbage.len()), (keys.len() + 2, 1));
}

#[tokio::test]
async fn conditions_see_the_real_object() {
    let writer = Writer::new().await;
    let conditional = |if_match, if_none_match| PutRequest {
        conditions: WriteConditions { if_match, if_none_match },
        ..request(b"other")
    };
    writer.start_run("a").await;
    let created = writer.put("b", conditional(None, Some(EtagCondition::Any))).await;
    assert!(matches!(created, (Ok(_), 0)));
    let refused = writer.put("a0", conditional(None, Some(EtagCondition::Any))).await;
    assert!(matches!(refused, (Err(PutError::PreconditionFailed), 1)));
    assert_eq!(writer.world.get("a0").await.as_deref(), Some(&b"new"[..]));
    writer.start_run("c").await;
    let absent = writer.put("d", conditional(Some(EtagCondition::Any), None)).await;
    assert!(matches!(absent, (Err(PutError::NoSuchKey), 1)));
    let replaced = writer.put("c0", conditional(Some(EtagCondition::Any), None)).await;
    assert!(matches!(replaced, (Ok(_), 1)));
    writer.world.check().await;
}

#[tokio::test]
async fn a_run_does_not_outlive_its_bucket() {
    let writer = Writer::new().await;
    let world = &writer.world;
    for key in writer.start_run("a").await {
        assert!(world.delete(&key).await);
    }
    let proof = world.on("late").await;
    world.engine.delete_bucket(world.on_bucket("first").await).await.expect("it is empty");
    let late = writer.engine.put_object(proof, request(b"late")).await;
    assert!(matches!(late, Err(PutError::Failure(Failure::NoSuchBucket))));
    assert_eq!(world.check().await.objects, 0);
}

#[tokio::test]
async fn a_pause_ends_the_run() {
    let writer = Writer::new().await;
    writer.start_run("a").await;
    writer.clock.advance(Duration::from_secs(1));
    assert!(matches!(writer.put("b", request(b"new")).await, (Ok(_), 1)));
    assert!(matches!(writer.put("c", request(b"new")).await, (Ok(_), 1)));
}
