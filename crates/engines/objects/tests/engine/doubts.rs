//! A write whose commit has no known outcome is settled while its process runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kv::interpose::{Interposed, Interposer};
use kv::{Batch, Kv, KvError, Outcome};
use object_records::Record as _;
use object_records::hold::{self, Orphans, Switch};
use objects::*;
use parking_lot::Mutex;
use runtime::{Progress, Runtime, SimClock, Worker};
use tokio::sync::Notify;
use types::{BatchId, DriveId};

use crate::collect::{shards, worker};
use crate::repair::Crew;
use crate::sealing::write;
use crate::support::*;

/// A store that can keep one commit on its way, without an answer.
#[derive(Default)]
struct Delay {
    is_armed: AtomicBool,
    kept: Mutex<Option<(BatchId, Batch)>>,
    has_kept: Notify,
}

#[async_trait::async_trait]
impl Interposer for Delay {
    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        if !self.is_armed.swap(false, Ordering::SeqCst) {
            return inner.commit(id, batch).await;
        }
        *self.kept.lock() = Some((id, batch));
        self.has_kept.notify_one();
        std::future::pending().await
    }
}

struct Bed {
    world: World,
    engine: Engine,
    clock: Arc<SimClock>,
    delay: Arc<Delay>,
    collector: Box<dyn Worker>,
}

impl Bed {
    /// The client of a PUT has left while its commit is on its way.
    async fn after_an_abandoned_put(world: World) -> Self {
        let clock = Arc::new(SimClock::default());
        let delay = Arc::new(Delay::default());
        let engine = world.engine_with(|config| {
            config.kv = Interposed::new(world.kv.clone(), delay.clone());
            config.runtime.clock = clock.clone();
        });
        let engine = engine.await;
        let proof = world.on("a").await;
        delay.is_armed.store(true, Ordering::SeqCst);
        tokio::select! {
            _ = engine.put_object(proof, request(&bytes(LARGE, 1))) => panic!("the store does not answer"),
            () = delay.has_kept.notified() => {}
        }
        assert_eq!(shards(&world).await, 5);
        let collector = worker(&engine, "collect");
        Self { world, engine, clock, delay, collector }
    }

    async fn deliver(&self) -> Outcome {
        let (id, batch) = self.delay.kept.lock().take().expect("a commit");
        self.world.kv.commit(id, batch).await.expect("an outcome")
    }

    async fn collect_for_half_a_minute(&mut self) {
        for _ in 0..6 {
            Crew::of(&self.world.engine).run("oldest-read").await;
            while let Progress::More = self.collector.step().await.expect("a step") {}
            self.clock.advance(Duration::from_secs(5));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_shards_go_once_the_commit_cannot_arrive() {
    for world in [World::new().await, World::over(|_| kv::memory::Memory::sliced()).await] {
        let mut bed = Bed::after_an_abandoned_put(world).await;
        bed.collect_for_half_a_minute().await;
        assert_eq!(shards(&bed.world).await, 0);
        assert!(matches!(bed.deliver().await, Outcome::Conflict(_)));
        assert_eq!(bed.world.get("a").await, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_commit_keeps_its_shards_and_files_the_one_that_has_vanished() {
    let mut bed = Bed::after_an_abandoned_put(World::new().await).await;
    let drive = DriveId::new(1);
    let _former = bed.world.carrier.store_of(drive);
    let empty = open_drive(&bed.world.drive_dir(DriveId::new(9)), drive, &Runtime::real());
    bed.world.carrier.attach(drive, empty);
    assert!(matches!(bed.deliver().await, Outcome::Committed(_)));
    bed.collect_for_half_a_minute().await;
    Crew::of(&bed.engine).run("repair-census").await;
    assert_eq!(bed.engine.metrics_snapshot().smallest_margin, Some(Some(1)));
    assert_eq!(bed.world.get("a").await, Some(bytes(LARGE, 1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_shards_stay_while_orphans_are_kept() {
    let mut bed = Bed::after_an_abandoned_put(World::new().await).await;
    let reason = "restored".to_owned();
    let switch = Switch { v: 1, orphans: Orphans::Off, reason, adoption: None };
    write(&bed.world, hold::switch_key(), switch.encode()).await;
    bed.collect_for_half_a_minute().await;
    assert_eq!(shards(&bed.world).await, 5);
}
