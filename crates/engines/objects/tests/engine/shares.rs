//! Several engines on one store share repair, moves and collection, and do no harm where their work overlaps.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use erasure::Geometry;
use futures::FutureExt as _;
use net::ShardTransport as _;
use objects::*;
use runtime::SimClock;
use types::{DriveId, NodeId, StorageClass};

use crate::hooked::{Fate, Hook, hooked};
use crate::repair::{Crew, all_is_whole, blobs};
use crate::spreading::{publish, three_machines, without_machine};
use crate::support::*;

const LOST: DriveId = DriveId::new(2);

/// The links between the engines. The nodes are numbered from 0.
#[derive(Default)]
struct Links {
    engines: OnceLock<Vec<Engine>>,
    leader: AtomicU64,
    /// Set to lose the answers to orders that the last node has carried out.
    loses_answers: AtomicBool,
}

struct Peers(NodeId, Weak<Links>);

#[async_trait::async_trait]
impl UpkeepPeers for Peers {
    fn node(&self) -> NodeId {
        self.0
    }

    fn leads(&self) -> bool {
        self.1.upgrade().is_some_and(|links| links.leader.load(Ordering::SeqCst) == self.0.get())
    }

    async fn order(&self, node: NodeId, orders: &[MoveOrder]) -> Option<MoveReport> {
        let (links, place) = (self.1.upgrade()?, node.get() as usize);
        let engines = links.engines.get()?;
        let report = engines[place].move_shards(orders).await.ok()?;
        let is_lost = links.loses_answers.load(Ordering::SeqCst) && place + 1 == engines.len();
        (orders.is_empty() || !is_lost).then_some(report)
    }
}

struct Fleet {
    links: Arc<Links>,
    engines: Vec<Engine>,
    crews: Vec<Crew>,
    clock: Arc<SimClock>,
}

impl Fleet {
    /// Engines that all hold ranges, if the format allows it. The first leads.
    async fn of(world: &World, count: u64) -> Self {
        let (links, clock) = (Arc::new(Links::default()), Arc::new(SimClock::default()));
        let mut engines = Vec::new();
        for node in (0..count).map(NodeId::new) {
            let engine = world.engine_with(|config| config.runtime.clock = clock.clone()).await;
            engine.join_upkeep(Arc::new(Peers(node, Arc::downgrade(&links))));
            engines.push(engine);
        }
        links.engines.get_or_init(|| engines.clone());
        let crews = engines.iter().map(Crew::of).collect();
        let mut fleet = Self { links, engines, crews, clock };
        fleet.assign(0..count).await;
        // From now on each knows of tasks only by the news.
        fleet.run("repair-census").await;
        fleet
    }

    /// Makes the first of `nodes` the leader, which assigns the ranges to them.
    async fn assign(&self, nodes: std::ops::Range<u64>) {
        self.links.leader.store(nodes.start, Ordering::SeqCst);
        let leader = &self.engines[nodes.start as usize];
        leader.assign_ranges(nodes.map(NodeId::new).collect()).await.expect("assigned");
        self.follow().await;
    }

    async fn follow(&self) {
        for engine in &self.engines {
            engine.follow_shares().await.expect("followed");
        }
    }

    async fn run(&mut self, name: &str) {
        for crew in &mut self.crews {
            crew.run(name).await;
        }
    }

    /// Has the leader find the missing shards and announce their tasks.
    async fn sweep(&mut self) {
        self.crews[0].run("sweep").await;
        self.follow().await;
    }

    fn repaired(&self) -> Vec<u64> {
        self.engines.iter().map(|engine| engine.metrics_snapshot().repaired_blobs).collect()
    }
}

pub async fn fill(world: &World, count: u64) {
    let put = async |n: u64| drop(world.put(&format!("o{n}"), &bytes(70_000, n)).await);
    futures::future::join_all((0..count).map(put)).await;
    assert_eq!(blobs(world).await.len() as u64, count);
}

async fn wipe(world: &World, drive: DriveId) {
    for header in world.carrier.list(drive, None, 10_000).await.expect("a list") {
        assert!(world.carrier.delete(drive, header.id).await.expect("deleted"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn eight_machines_repair_one_bucket_in_even_shares() {
    const COUNT: u64 = 320;
    let world = World::new().await;
    world.use_format_3().await;
    fill(&world, COUNT).await;
    let mut fleet = Fleet::of(&world, 8).await;
    wipe(&world, LOST).await;
    fleet.sweep().await;
    fleet.run("repair").await;
    let repaired = fleet.repaired();
    assert_eq!(repaired.iter().sum::<u64>(), COUNT);
    assert!(repaired.iter().all(|blobs| (1..=COUNT / 4).contains(blobs)), "{repaired:?}");
    all_is_whole(&world).await;
    fleet.follow().await;
    let idle = world.kv.revision().await.expect("a revision");
    fleet.assign(0..8).await;
    fleet.run("repair").await;
    assert_eq!(world.kv.revision().await.expect("a revision"), idle, "holding ranges is free");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ranges_of_a_lost_machine_pass_to_the_others() {
    let world = World::new().await;
    world.use_format_3().await;
    fill(&world, 60).await;
    let mut fleet = Fleet::of(&world, 3).await;
    wipe(&world, LOST).await;
    fleet.sweep().await;
    fleet.crews.remove(0);
    fleet.run("repair").await;
    assert!(!world.check().await.repairs.is_empty(), "the leader's share waits");
    fleet.assign(1..3).await;
    assert_eq!(fleet.engines.iter().map(Engine::held_ranges).collect::<Vec<_>>(), [0, 512, 512]);
    fleet.run("repair").await;
    all_is_whole(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_spreads_the_blobs_that_were_reported_before_its_turn() {
    let world = three_machines().await;
    world.use_format_3().await;
    publish(&world);
    let geometry = "4+2".parse().expect("valid");
    world.engine.set_storage_class(&StorageClass::STANDARD, geometry, None).await.expect("set");
    let fleet = Fleet::of(&world, 3).await;
    Crew::of(&world.engine).run("rebalance").await;
    without_machine(&world, 0, Box::pin(fill(&world, 1))).await;
    let on_first_machine = async || {
        let drives = blobs(&world).await[0].location.copy_drives();
        drives.into_iter().filter(|drive| drive.get() <= 4).count()
    };
    assert_eq!(on_first_machine().await, 0);

    assert!(fleet.engines[1].note_spread(&blobs(&world).await[0].location));
    fleet.follow().await;
    fleet.assign(2..3).await;
    // A crew would request a pass.
    let mut workers = fleet.engines[2].workers();
    let worker = workers.iter_mut().find(|worker| worker.name() == "rebalance").expect("a worker");
    while worker.step().await.expect("a step") == runtime::Progress::More {}
    assert_eq!(on_first_machine().await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn before_format_3_the_leader_does_all() {
    let world = World::new().await;
    fill(&world, 20).await;
    let mut fleet = Fleet::of(&world, 3).await;
    wipe(&world, LOST).await;
    fleet.sweep().await;
    fleet.crews.reverse();
    fleet.run("repair-census").await;
    fleet.run("repair").await;
    assert_eq!(fleet.repaired(), [20, 0, 0]);
    for kind in [kv::control::SHARES, kv::control::REPAIR_NEWS, kv::control::SWEEP_PASS] {
        assert!(world.kv.get(&kind.key(&[]).expect("a key")).await.expect("a look").is_none());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_machines_follow_the_leader_in_giving_up_a_drive() {
    let world = World::sized(12, |kv| kv).await;
    world.use_format_3().await;
    fill(&world, 40).await;
    let mut fleet = Fleet::of(&world, 2).await;
    world.carrier.detach(LOST).expect("a drive").close().await;
    // The leader holds no range, and only watches.
    for _ in 0..2 {
        fleet.clock.advance(UpkeepOptions::default().out_after);
        fleet.engines[0].assign_ranges(vec![NodeId::new(1)]).await.expect("assigned");
    }
    fleet.sweep().await;
    fleet.run("repair").await;
    assert!(matches!(fleet.repaired()[..], [0, blobs] if blobs > 0), "{:?}", fleet.repaired());
    all_is_whole(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_machine_collects_the_garbage_of_its_share() {
    let world = World::new().await;
    world.use_format_3().await;
    fill(&world, 60).await;
    let mut fleet = Fleet::of(&world, 3).await;
    for n in 0..60 {
        assert!(world.delete(&format!("o{n}")).await);
    }
    world.engine.stop().await;
    let mut left = 60;
    for place in 0..3 {
        for _ in 0..2 {
            fleet.run("oldest-read").await;
            fleet.crews[place].run("collect").await;
        }
        let before = std::mem::replace(&mut left, blobs(&world).await.len());
        assert!(left < before && (left == 0) == (place == 2), "{left} after machine {place}");
    }
    assert_eq!(world.check_shards().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn all_machines_move_shards_and_lost_answers_harm_nothing() {
    let mut world = World::new().await;
    world.use_format_3().await;
    fill(&world, 200).await;
    let mut fleet = Fleet::of(&world, 3).await;
    let new = world.add_drive(6);
    for engine in &fleet.engines {
        assert!(engine.set_layout(world.layout.clone(), Geometry::default_for(5)));
    }
    fleet.links.loses_answers.store(true, Ordering::SeqCst);
    for _ in 0..2 {
        fleet.crews[0].run("rebalance").await;
    }
    let moved: Vec<u64> =
        fleet.engines.iter().map(|it| it.metrics_snapshot().moved_bytes).collect();
    assert!(moved.iter().all(|bytes| *bytes > 0), "{moved:?}");
    let arrived = fleet.engines[0].remaining(new).await.expect("a count");
    assert!(arrived.copies >= 150 && arrived.bytes == moved.iter().sum::<u64>(), "{arrived:?}");
    all_is_whole(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_another_machine_collects_before_its_commit_is_never_named() {
    let mut world = World::new().await;
    fill(&world, 6).await;
    let (new, carrier) = (world.add_drive(6), world.carrier.clone());
    let (judge, filed) = (world.engine.clone(), Arc::new(AtomicU64::new(0)));
    assert!(judge.set_layout(world.layout.clone(), Geometry::default_for(5)));
    let count = filed.clone();
    // The new copies are durable and unnamed when the other machine's scrub meets them.
    let interfere: Hook = Box::new(move |_| {
        let (judge, carrier, count) = (judge.clone(), carrier.clone(), count.clone());
        async move {
            let orphans = judge.orphan_judge().await.expect("a judge");
            for header in carrier.list(new, None, 100).await.expect("a list") {
                if orphans.judge(new, &header).await.expect("a verdict") == Orphan::Filed {
                    count.fetch_add(1, Ordering::SeqCst);
                    // The collector may delete it at any time from now on.
                    carrier.delete(new, header.id).await.expect("deleted");
                }
            }
            Fate::Go
        }
        .boxed()
    });
    let mover = world.engine_with(|config| config.kv = hooked(world.kv.clone(), interfere)).await;
    Crew::of(&mover).run("rebalance").await;
    assert!(filed.load(Ordering::SeqCst) > 0, "the race took place");
    all_is_whole(&world).await;
    Crew::of(&world.engine).run("rebalance").await;
    assert!(world.engine.remaining(new).await.expect("a count").copies > 0);
    all_is_whole(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drive_that_returns_unchanged_causes_a_sweep_only_if_one_skipped_it() {
    let world = World::new().await;
    world.use_format_3().await;
    fill(&world, 4).await;
    let fleet = Fleet::of(&world, 2).await;
    let mut sweep = crate::sweeps::sweeper(&fleet.engines[0]);
    for (sweeps_meanwhile, blobs) in [(false, 0), (true, 4)] {
        sweep.round_asked();
        crate::sweeps::finish(&mut *sweep).await;
        let store = world.carrier.detach(LOST).expect("a drive");
        fleet.assign(0..2).await;
        if sweeps_meanwhile {
            sweep.round_asked();
            crate::sweeps::finish(&mut *sweep).await;
        }
        world.carrier.attach(LOST, store);
        fleet.assign(0..2).await;
        assert_eq!(crate::sweeps::finish(&mut *sweep).await, blobs);
    }
}
