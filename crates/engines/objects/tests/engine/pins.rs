//! A slow read keeps what it reads from collection, and nothing else.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use object_records::pins;
use objects::*;
use placement::DriveRole;
use runtime::SimClock;
use types::DriveId;

use crate::collect::collect;
use crate::held_losses::lose_film;
use crate::hooked::{Fate, hooked};
use crate::repair::{Crew, blobs};
use crate::sealing::write;
use crate::support::*;

const FILM: usize = 6 << 20;

/// The world's engine writes and collects. Another machine reads.
struct Bed {
    world: World,
    reader: Engine,
    clock: Arc<SimClock>,
}

impl Bed {
    async fn over(world: World, format: u32) -> Self {
        let clock = Arc::new(SimClock::default());
        let reader = world.engine_with(|config| config.runtime.clock = clock.clone()).await;
        let bed = Self { world, reader, clock };
        bed.use_format(format).await;
        bed
    }

    async fn use_format(&self, format: u32) {
        let key = kv::control::VERSION.key(&[]).expect("a key");
        write(&self.world, key, format!(r#"{{"v":1,"uses":{format}}}"#).into()).await;
    }

    async fn open(&self, key: &str) -> OutputStream {
        let found = self.reader.get_object(self.world.on(key).await, GetRequest::default()).await;
        found.expect("an object").body
    }

    /// Starts the download of one object, and then deletes it and another.
    async fn delete_during_a_download(&self) -> OutputStream {
        self.world.put("film", &bytes(FILM, 1)).await;
        self.world.put("scratch", &bytes(LARGE, 2)).await;
        let body = self.open("film").await;
        assert!(self.world.delete("film").await && self.world.delete("scratch").await);
        body
    }

    /// Lets 16 s pass with reports and collection, and returns the number of blobs that are left.
    async fn blobs_after_a_while(&self) -> usize {
        for _ in 0..8 {
            self.clock.advance(Duration::from_secs(2));
            Crew::of(&self.reader).run("oldest-read").await;
            collect(&self.world.engine).await;
        }
        blobs(&self.world).await.len()
    }

    /// Loses the blob of "film" during `read` and a download of another object, and lets both be pinned.
    async fn expect_removal_to_wait_only_for(&self, read: impl Send) {
        let leaving = lose_film(&self.world).await;
        self.world.put("other", &bytes(FILM, 2)).await;
        let _other = self.open("other").await;
        let removal = self.world.engine.judge_removal(leaving).await.expect("not needed");
        self.blobs_after_a_while().await;
        assert_eq!(self.horizon_age(), Duration::ZERO, "only pins remain");
        assert!(removal.may_be_read().await.expect("an answer"));
        drop(read);
        self.blobs_after_a_while().await;
        assert!(self.has_pins().await, "the other download is open");
        assert!(!removal.may_be_read().await.expect("an answer"));
    }

    async fn has_pins(&self) -> bool {
        self.world.kv.get(&pins::key(self.reader.session())).await.expect("a read").is_some()
    }

    fn horizon_age(&self) -> Duration {
        self.reader.metrics_snapshot().horizon_age
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_download_keeps_only_its_own_blob() {
    for world in [World::new().await, World::over(|_| kv::memory::Memory::sliced()).await] {
        let bed = Bed::over(world, 5).await;
        let body = bed.delete_during_a_download().await;
        assert_eq!(bed.blobs_after_a_while().await, 1);
        let revision = bed.world.kv.revision().await.expect("a revision");
        assert_eq!(bed.blobs_after_a_while().await, 1);
        assert_eq!(bed.world.kv.revision().await.expect("a revision"), revision, "it is idle");
        assert_eq!(bed.horizon_age(), Duration::ZERO);
        assert!(read(body).await.expect("the body") == bytes(FILM, 1));
        assert_eq!(bed.blobs_after_a_while().await, 0);
        assert!(!bed.has_pins().await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn before_the_finalize_a_slow_download_stays_in_the_horizon() {
    let bed = Bed::over(World::new().await, 4).await;
    let body = bed.delete_during_a_download().await;
    assert_eq!(bed.blobs_after_a_while().await, 2);
    assert!(!bed.has_pins().await);
    assert_eq!(bed.horizon_age(), Duration::from_secs(14));
    bed.use_format(5).await;
    assert_eq!(bed.blobs_after_a_while().await, 1);
    assert!(read(body).await.expect("the body") == bytes(FILM, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_whose_pin_is_not_stored_stays_in_the_horizon() {
    let refuses = Arc::new(AtomicBool::new(false));
    let switch = refuses.clone();
    let fate = move |_| {
        let fate = if switch.load(Ordering::SeqCst) { Fate::Refuse } else { Fate::Go };
        async move { fate }.boxed()
    };
    let bed = Bed::over(World::over(|kv| hooked(kv, Box::new(fate))).await, 5).await;
    let body = bed.delete_during_a_download().await;
    for _ in 0..8 {
        bed.clock.advance(Duration::from_secs(2));
        refuses.store(true, Ordering::SeqCst);
        _ = Crew::of(&bed.reader).try_run("oldest-read", 1).await;
        refuses.store(false, Ordering::SeqCst);
        collect(&bed.world.engine).await;
    }
    assert_eq!(blobs(&bed.world).await.len(), 2);
    assert_eq!(bed.blobs_after_a_while().await, 1);
    assert!(read(body).await.expect("the body") == bytes(FILM, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn pins_end_with_their_session() {
    let bed = Bed::over(World::new().await, 5).await;
    let _body = bed.delete_during_a_download().await;
    assert_eq!(bed.blobs_after_a_while().await, 1);
    bed.reader.stop().await;
    collect(&bed.world.engine).await;
    assert!(blobs(&bed.world).await.is_empty());
    assert!(!bed.has_pins().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_download_of_parts_survives_their_reencoding_and_deletion() {
    let bed = Bed::over(World::new().await, 5).await;
    let world = &bed.world;
    let upload = world.begin("set").await;
    let contents = [1, 2, 3].map(|seed| bytes(PART, seed));
    let mut etags = Vec::new();
    for (number, content) in (1..).zip(&contents) {
        etags.push(world.part("set", upload, number, content).await.etag);
    }
    let parts = Vec::from_iter((1..).zip(etags.iter().map(String::as_str)));
    world.complete("set", upload, &parts).await.expect("completed");
    let body = bed.open("set").await;

    // Four drives are too few for five shards, so each part gets a new blob.
    let layout = world.layout.with_change(DriveId::new(1), |it| it.state = DriveRole::Draining);
    assert!(world.engine.set_layout(layout.expect("a drive"), erasure::Geometry::default_for(4)));
    Crew::of(&world.engine).run("rebalance").await;
    assert_eq!(blobs(world).await.len(), 6);
    assert!(world.delete("set").await);
    assert_eq!(
        bed.blobs_after_a_while().await,
        4,
        "the new blobs, and the old one that is being sent"
    );
    assert!(read(body).await.expect("the body") == contents.concat());
    assert_eq!(bed.blobs_after_a_while().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_waits_only_for_the_pin_of_its_lost_blob() {
    let bed = Bed::over(World::new().await, 5).await;
    bed.world.put("film", &bytes(FILM, 1)).await;
    let body = bed.open("film").await;
    bed.expect_removal_to_wait_only_for(body).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_waits_for_the_pin_of_a_part_set_that_has_its_lost_blob() {
    let bed = Bed::over(World::new().await, 5).await;
    let world = &bed.world;
    let upload = world.begin("film").await;
    let etag = world.part("film", upload, 1, &bytes(PART, 1)).await.etag;
    world.complete("film", upload, &[(1, &etag)]).await.expect("completed");
    // A GET would also pin the blob of its first part.
    let reader = bed.reader.open_object(world.on("film").await, None).await.expect("an object");
    bed.expect_removal_to_wait_only_for(reader).await;
}
