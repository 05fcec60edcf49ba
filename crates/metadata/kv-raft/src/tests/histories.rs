//! What clients see while replicas are cut apart, stopped, slowed down and lied to stays linearizable.
//!
//! Each node is an engine of its own with one replica, as in a process of its own, and clients come through all of them at once, so that some are
//! on the side that is cut off. The calls and the faults are drawn from a seed; how threads take turns is not.

use kv::remote::RemoteOptions;
use kv_testing::{Doors, linear};
use openraft::async_runtime::watch::WatchReceiver as _;
use runtime::disk::{Call, Fault};
use runtime::{Entropy, SimEntropy};

use super::faulty::{Faulty, Rates};
use super::load::Clients;
use super::wires::Wires;
use super::*;

/// A history takes half a minute; one that never ends is to say why.
const PATIENCE: Duration = Duration::from_secs(240);

/// Nodes that reach each other through faults.
struct Nodes {
    bed: Bed,
    stores: Vec<Arc<Raft>>,
    wires: Arc<Wires>,
    faults: Arc<Faulty>,
    dice: SimEntropy,
    clock: Arc<dyn runtime::Clock>,
}

/// A history cannot be repeated, as threads take turns as they like: so a test that fails says how the nodes were.
impl Drop for Nodes {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for store in &self.stores {
            let shared = &store.shared;
            eprintln!("led by {:?}", *shared.leader.borrow());
            eprintln!("  lost {:?}", *shared.setup.fence.lost().borrow());
            eprintln!("  troubles {:?}", *shared.troubles.lock());
            for replica in shared.open_replicas() {
                let metrics = replica.library.metrics();
                eprintln!("  log behind {:?}, {}", replica.log.behind(), *metrics.borrow_watched());
            }
        }
    }
}

impl Nodes {
    async fn start(count: u64, seed: u64) -> Self {
        let wires = Arc::new(Wires::default());
        let mut bed = Bed::new(count);
        bed.options.deadline = Duration::from_secs(2);
        for (place, number) in bed.options.places.iter_mut().zip(1..) {
            place.node = NodeId::new(number);
        }
        let first = bed.create().await;
        close(&first).await;
        // Nobody is near: all that they say to each other goes over wires.
        let lines = KeptLines::new(wires.clone(), Runtime::real().clock);
        let remote = Remote::new(Arc::new(LocalTransport::default()), lines, first.history());
        let faults = Faulty::new(Arc::new(remote), seed);
        let mut stores = Vec::new();
        for place in &bed.options.places {
            let mut options = bed.options.clone();
            options.places = vec![place.clone()];
            options.supervises = false;
            let paths = Paths { local: Arc::default(), transport: faults.clone(), lines: None };
            let node = build(options, Runtime::real(), paths).expect("is built");
            let store = Raft::open_in(node).await.expect("opens");
            wires.lead_to(place.node, &store);
            stores.push(store);
        }
        let clock = Runtime::real().clock;
        Self { bed, stores, wires, faults, dice: SimEntropy::new(seed), clock }
    }

    fn doors(&self) -> Vec<Arc<dyn Kv>> {
        self.stores.iter().map(|store| store.clone() as Arc<dyn Kv>).collect()
    }

    fn any_number(&self) -> usize {
        self.dice.nonzero_u64() as usize % self.stores.len()
    }

    /// The node whose replica leads, as most of them know.
    fn leading(&self) -> usize {
        let newest = self.stores.iter().filter_map(|store| store.shared.leader.borrow().clone());
        let newest = newest.max_by_key(|leader| leader.term);
        let is_led = |place: &Place| newest.as_ref().is_some_and(|l| l.id.drive == place.drive);
        self.bed.options.places.iter().position(is_led).unwrap_or(0)
    }

    fn isolate(&self, number: usize) {
        let drives = self.bed.options.places.iter().map(|place| place.drive);
        self.faults.isolate(self.bed.place(number).drive, drives);
    }

    /// The replica of a node ends as if it had been killed; its supervisor opens it again.
    async fn kill(&self, number: usize) {
        let shared = &self.stores[number].shared;
        let id = shared.replicas.read().keys().next().copied();
        if let Some(replica) = id.and_then(|id| shared.let_go(id)) {
            replica.stop().await;
        }
        shared.bell.notify_one();
    }

    async fn wait(&self, millis: u64) {
        self.clock.sleep(Duration::from_millis(millis)).await;
    }

    async fn harm(&self) {
        match self.dice.nonzero_u64() % 6 {
            0 => self.isolate(self.leading()),
            1 => self.isolate(self.any_number()),
            2 => self.faults.set(Rates { lost: 100, reply_lost: 100, twice: 200, late: 300 }),
            3 => self.kill(self.leading()).await,
            4 => self.kill(self.any_number()).await,
            _ => {
                let fault = Fault {
                    call: Some(Call::Write),
                    after: self.dice.nonzero_u64() % 20,
                    error: std::io::ErrorKind::StorageFull,
                    forever: true,
                };
                self.bed.disks[self.any_number()].inject(fault);
            }
        }
        self.wait(800).await;
        self.faults.heal();
        self.bed.disks.iter().for_each(SimDisk::heal);
        self.wait(400).await;
    }

    /// Clients come through these doors.
    async fn run(self, doors: Vec<Arc<dyn Kv>>, operations: u64, seed: u64) -> linear::Summary {
        let mut options = linear::Options::new(seed);
        options.operations = operations;
        let mut run = tokio::spawn(linear::run(doors, options));
        let patience = self.clock.monotonic() + PATIENCE;
        let summary = loop {
            tokio::select! {
                summary = &mut run => break summary.expect("is linearizable"),
                () = self.harm() => {}
            }
            assert!(self.clock.monotonic() < patience, "clients get no further");
        };
        println!("{summary:?}");
        self.faults.heal();
        for store in &self.stores {
            close(store).await;
        }
        summary
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn three_nodes_under_faults_are_linearizable() {
    let nodes = Nodes::start(3, 11).await;
    let doors = nodes.doors();
    let summary = nodes.run(doors, soak::size(3000, 6000), 11).await;
    assert!(summary.committed > 500, "{summary:?}");
}

/// Appends, read rounds and groups overlap here, and the faults reorder them.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn three_distant_nodes_under_faults_are_linearizable() {
    let nodes = Nodes::start(3, 15).await;
    nodes.wires.set_round_trip(round_trips::FAR);
    // These nodes take no census, which would measure the line.
    for store in &nodes.stores {
        for place in nodes.bed.options.places.iter().cycle().take(9) {
            store.shared.setup.round_trips.record(place.node, Duration::ZERO, round_trips::FAR);
        }
    }
    let doors = nodes.doors();
    let summary = nodes.run(doors, soak::size(1000, 6000), 15).await;
    assert!(summary.committed > 100, "{summary:?}");
}

/// Processes without a replica ask whichever node answers, over lines that lose things.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn clients_of_three_nodes_under_faults_are_linearizable() {
    let nodes = Nodes::start(3, 14).await;
    let ways = Doors::new(nodes.doors(), 50);
    let options =
        RemoteOptions { deadline: Duration::from_secs(5), patience: Duration::from_secs(1) };
    let doors = (0..2).map(|_| ways.client(options) as Arc<dyn Kv>).collect();
    let summary = nodes.run(doors, soak::size(4000, 8000), 14).await;
    assert!(summary.committed > 500, "{summary:?}");
}

/// Its own node learns of no other leader before its disk wakes; clients go on through the other two.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn three_nodes_go_on_while_the_disk_of_the_leader_hangs() {
    let nodes = Nodes::start(3, 13).await;
    let clients = Clients::start(nodes.stores.clone(), 13);
    for round in 1..=3 {
        clients.reach(round * 200).await;
        let hung = nodes.leading();
        nodes.bed.disks[hung].stall(None);
        let phase = clients.phase();
        until("another one leads", async || {
            clients.some_more(phase);
            nodes.leading() != hung
        })
        .await;
        let begun = clients.begun();
        clients.reach(begun + 50).await;
        nodes.bed.disks[hung].wake();
    }
    let summary = clients.end().await;
    assert!(summary.committed > 200, "{summary:?}");
    for store in &nodes.stores {
        close(store).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn five_nodes_under_faults_are_linearizable() {
    let nodes = Nodes::start(5, 12).await;
    let doors = nodes.doors();
    let summary = nodes.run(doors, soak::size(2000, 4000), 12).await;
    assert!(summary.committed > 300, "{summary:?}");
}

/// What becomes of a replica's drive while it is stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Harm {
    /// It forgets what it said was durable: the directory is what it was before.
    Forgets,
    /// It is empty, and comes back in its old place.
    Wiped,
}

/// One replica's drive comes back under its old name without what it had acknowledged, while another one lags and the
/// leader is cut off: those two would be a majority that knows nothing of it. Clients are at work all the time.
async fn beside_a_lagging_peer(harm: Harm, seed: u64) {
    let bed = Bed::new(3);
    let (paths, faults) = Faulty::paths(seed);
    let built = build(bed.options.clone(), Runtime::real(), paths).expect("is built");
    let store = Raft::create_in(built).await.expect("is made");
    open_session(&store).await;
    settled(&store, 3).await;
    let leads = store.shared.leader.borrow().clone().expect("leads").id;
    let others: Vec<usize> =
        (0..3).filter(|number| bed.place(*number).drive != leads.drive).collect();
    let (liar, lagging) = (others[0], others[1]);
    let all = || bed.options.places.iter().map(|place| place.drive);
    faults.isolate(bed.place(lagging).drive, all());
    let old = bed.disks[liar].fork(3);
    let clients = Clients::start(vec![store.clone()], seed);
    clients.reach(200).await;
    for sequence in 1..=30 {
        must(&store, sequence, put(&format!("/{sequence}"), b"x")).await;
    }
    // The leader and the liar alone have those. The liar loses them, and the leader is cut off instead.
    let drive = bed.place(liar).drive;
    let id = store.shared.replicas.read().keys().copied().find(|id| id.drive == drive);
    let id = id.expect("is open");
    if harm == Harm::Forgets {
        // Before it stops, for it may be opened again at once: what is open keeps the disk that it has.
        let mut places = bed.options.places.clone();
        places[liar].disk = Arc::new(old);
        store.set_places(places, BTreeSet::new(), 3);
    }
    store.shared.let_go(id).expect("is open").stop().await;
    if harm == Harm::Wiped {
        bed.wipe(liar);
    }
    faults.heal();
    faults.isolate(leads.drive, all());
    store.shared.bell.notify_one();
    Runtime::real().clock.sleep(Duration::from_secs(3)).await;
    faults.heal();
    for sequence in 1..=30 {
        assert!(value(&store, &format!("/{sequence}")).await.is_some(), "{sequence} is lost");
    }
    clients.reach(clients.begun() + 200).await;
    settled(&store, 3).await;
    let summary = clients.end().await;
    assert!(summary.committed > 100, "{summary:?}");
    expelled(&store, id).await;
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_liar_beside_a_lagging_peer_is_found_out() {
    beside_a_lagging_peer(Harm::Forgets, 5).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_wiped_voter_beside_a_lagging_peer_never_votes_again() {
    beside_a_lagging_peer(Harm::Wiped, 6).await;
}

/// The power of all fails at once: what was acknowledged is there.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_power_cut_of_all_loses_nothing_acknowledged() {
    for seed in 0..5 {
        let bed = Bed::new(3);
        let store = bed.create().await;
        open_session(&store).await;
        let mut sequence = 0;
        for _ in 0..40 {
            sequence += 1;
            must(&store, sequence, put(&format!("/{sequence}"), b"x")).await;
        }
        // Those under way when it happens may be there or not.
        let under_way = store.commit(id(1000), put("/under-way", b"x"));
        let _ = store.shared.within(Duration::from_micros(200 * seed), under_way).await;
        bed.disks.iter().enumerate().for_each(|(n, disk)| disk.crash(seed * 10 + n as u64));
        let volatile = bed.options.volatile.as_ref().expect("in memory");
        let _ = store.close(Duration::from_secs(30)).await;
        for place in &bed.options.places {
            volatile.place(&place.dir).power_cut(seed);
        }
        drop(store);
        let store = bed.open().await;
        for number in 1..=sequence {
            assert!(value(&store, &format!("/{number}")).await.is_some(), "seed {seed}: {number}");
        }
        settled(&store, 3).await;
        let compared = store.compare_now().await.expect("compares");
        assert!(compared.differed.is_empty(), "seed {seed}: {compared:?}");
        close(&store).await;
    }
}
