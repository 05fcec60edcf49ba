//! A sweep outlives its process: the next one continues it, and begins none without a cause.

use std::sync::Arc;
use std::time::Duration;

use objects::*;
use runtime::{Progress, SimClock, Worker};
use types::Revision;

use crate::shares::fill;
use crate::support::*;

const COUNT: u64 = 40;
const MINUTE: Duration = Duration::from_secs(60);

pub fn sweeper(engine: &Engine) -> Box<dyn Worker> {
    engine.workers().into_iter().find(|worker| worker.name() == "sweep").expect("a worker")
}

/// Runs the worker until it rests; returns the number of blobs that it examined.
pub async fn finish(worker: &mut dyn Worker) -> u64 {
    let before = worker.gauge().done;
    while worker.step().await.expect("a step") == Progress::More {}
    worker.gauge().done - before
}

/// A new process, a minute after its start.
async fn restart(world: &World, clock: &Arc<SimClock>) -> (Engine, Box<dyn Worker>) {
    let engine = world.engine_with(|config| config.runtime.clock = clock.clone()).await;
    let worker = sweeper(&engine);
    clock.advance(MINUTE);
    (engine, worker)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_process_continues_a_sweep_and_then_begins_none_without_a_cause() {
    let (world, clock) = (World::new().await, Arc::new(SimClock::default()));
    world.use_format_3().await;
    fill(&world, COUNT).await;
    let (engine, mut worker) = restart(&world, &clock).await;
    engine.note_sweep_request(Revision(7));
    assert_eq!(worker.step().await, Ok(Progress::More));
    assert!(!engine.has_pending_sweep(), "its position is saved");
    let first = worker.gauge().done;
    assert!(first > 0);

    let (_, mut worker) = restart(&world, &clock).await;
    assert_eq!(finish(&mut *worker).await, COUNT - first);

    let (engine, mut worker) = restart(&world, &clock).await;
    engine.note_sweep_request(Revision(7));
    assert_eq!(finish(&mut *worker).await, 0, "the saved sweep has answered that request");
    engine.note_sweep_request(Revision(9));
    assert_eq!(finish(&mut *worker).await, COUNT);

    let (engine, mut worker) = restart(&world, &clock).await;
    engine.sweep_after_start();
    assert!(engine.has_pending_sweep());
    assert_eq!(finish(&mut *worker).await, COUNT);

    clock.advance(UpkeepOptions::default().scrub_pass - 2 * MINUTE);
    let (_, mut worker) = restart(&world, &clock).await;
    assert_eq!(finish(&mut *worker).await, 0);
    clock.advance(MINUTE);
    assert_eq!(finish(&mut *worker).await, COUNT, "restarts do not postpone the periodic sweep");
}

#[tokio::test(flavor = "multi_thread")]
async fn before_format_3_every_start_sweeps() {
    let (world, clock) = (World::new().await, Arc::new(SimClock::default()));
    fill(&world, 3).await;
    for _ in 0..2 {
        let (_, mut worker) = restart(&world, &clock).await;
        assert_eq!(finish(&mut *worker).await, 3);
    }
}
