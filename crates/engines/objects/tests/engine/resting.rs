//! Each machine scrubs its own drives, and an idle cluster hardly touches its metadata.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kv::interpose::{Call, Interposed, Interposer};
use kv::{Batch, KvError};
use objects::{Engine, ScrubScope};
use runtime::{Progress, SimClock, Worker};
use types::NodeId;

use crate::repair::Crew;
use crate::support::*;

const DAY: Duration = Duration::from_secs(24 * 3600);

async fn finalize(world: &World) {
    let mut batch = Batch::default();
    batch.put(kv::control::VERSION.key(&[]).expect("a key"), r#"{"v":1,"uses":3}"#);
    world.kv.commit(world.engine.next_batch_id(), batch).await.expect("committed");
}

/// The engine of the machine with the drive of the same number. Machine 1 holds the lease.
async fn machine(world: &World, node: u64, clock: &Arc<SimClock>) -> Engine {
    let engine = world.engine_with(|config| config.runtime.clock = clock.clone()).await;
    let has_lease = Box::new(move || node == 1);
    engine.set_scrub_scope(ScrubScope { node: NodeId::new(node), has_lease });
    engine
}

#[tokio::test(flavor = "multi_thread")]
async fn the_holder_of_the_lease_scrubs_all_drives_until_format_3_and_then_each_machine_its_own() {
    let (world, clock) = (World::new().await, Arc::new(SimClock::default()));
    world.put("a", &bytes(LARGE, 1)).await;
    let machines = [machine(&world, 1, &clock).await, machine(&world, 2, &clock).await];
    let mut crews = machines.each_ref().map(Crew::of);
    let mut passes = async || {
        for crew in &mut crews {
            crew.run("scrub").await;
        }
        machines.each_ref().map(|engine| engine.scrub_metrics().passes)
    };
    assert_eq!(passes().await, [DRIVES, 0]);
    finalize(&world).await;
    clock.advance(22 * DAY);
    assert_eq!(passes().await, [DRIVES + 1, 1]);

    let observer = machine(&world, 3, &clock).await;
    let scrubs = observer.drive_scrubs().await.expect("the positions");
    assert!(scrubs.iter().all(|scrub| scrub.ended_at.is_some()), "{scrubs:?}");
    let overdue = scrubs.iter().filter(|scrub| scrub.is_overdue).map(|scrub| scrub.drive.get());
    assert_eq!(overdue.collect::<BTreeSet<_>>(), BTreeSet::from([3, 4, 5]));
}

async fn run(workers: &mut [Box<dyn Worker>], clock: &SimClock, time: Duration) {
    const TICK: Duration = Duration::from_secs(30);
    for _ in 0..time.as_secs() / TICK.as_secs() {
        for worker in workers.iter_mut() {
            while worker.step().await.expect("a step") == Progress::More {}
        }
        clock.advance(TICK);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_machine_commits_once_an_hour() {
    const MACHINES: u64 = 3;
    let (mut world, clock) = (World::new().await, Arc::new(SimClock::default()));
    world.layout.epoch = 1;
    world.put("a", &bytes(LARGE, 1)).await;
    finalize(&world).await;
    let mut workers = Vec::new();
    for node in 1..=MACHINES {
        let all = machine(&world, node, &clock).await.workers();
        workers.extend(all.into_iter().filter(|worker| node == 1 || worker.is_local()));
    }
    run(&mut workers, &clock, Duration::from_secs(600)).await;
    let before = world.kv.revision().await.expect("a revision");
    run(&mut workers, &clock, Duration::from_secs(3600)).await;
    let commits = world.kv.revision().await.expect("a revision").0 - before.0;
    assert_eq!(commits, MACHINES, "each saves the position of its scrub");
}

#[derive(Default)]
struct SessionReads(AtomicU64);

#[async_trait::async_trait]
impl Interposer for SessionReads {
    async fn before(&self, call: Call<'_>) -> Result<(), KvError> {
        self.0.fetch_add(matches!(call, Call::Sessions).into(), Ordering::SeqCst);
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_reads_the_sessions_only_after_a_commit_and_still_notices_the_end_of_its_own() {
    let reads = Arc::new(SessionReads::default());
    let world = World::over(|kv| Interposed::new(kv, reads.clone())).await;
    let mut crew = Crew::of(&world.engine);
    crew.run("oldest-read").await;
    let before = reads.0.load(Ordering::SeqCst);
    crew.run("oldest-read").await;
    assert_eq!(reads.0.load(Ordering::SeqCst), before);
    world.kv.end_session(world.engine.session()).await.expect("ended");
    assert!(crew.try_run("oldest-read", 1).await.is_err());
    world.engine.fenced().await;
}
