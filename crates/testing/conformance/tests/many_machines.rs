//! Clusters of many machines, each a process with a drive of its own: what they bear while clients go on, how data spreads
//! over drives of unlike size, and what a gateway leaves behind that never comes back.
#![allow(clippy::disallowed_methods)] // A test has a clock and files of its own.

use std::time::{Duration, Instant};

use conformance::{Churn, Client, Machine, Place, Scratch, Server, check_churn};

use crate::lifecycle::await_health;

const LIMIT: Duration = Duration::from_secs(240);
/// Time for slow clients to reach their full pace.
const WARM_UP: Duration = Duration::from_millis(400);

/// Machines, and the server of each.
pub(crate) struct Fleet {
    pub(crate) machines: Vec<Machine>,
    pub(crate) servers: Vec<Server>,
}

impl Fleet {
    /// Of one machine, changed as `prepared` says, as are all that join.
    fn new(prepared: impl Fn(Machine) -> Machine) -> Self {
        let first = prepared(Machine::first(Place::Here));
        Self { servers: vec![first.start()], machines: vec![first] }
    }

    fn join(&mut self, machine: Machine) {
        self.servers.push(machine.start());
        self.machines.push(machine);
    }

    /// Has all data brought to where it is to be. One of the machines leads, whichever that is.
    fn rebalance(&self) {
        self.servers.iter().for_each(|server| server.finish_round("rebalance", LIMIT));
    }

    /// Bytes of data on each drive, by its node.
    fn used(&self) -> Vec<(String, u64)> {
        let drives = self.machines[0].ask(&["drive", "list"]);
        let drives = drives.as_array().expect("a list").iter();
        drives
            .map(|drive| {
                let node = drive["node"].as_str().expect("a node").to_owned();
                (node, drive["used_bytes"].as_u64().expect("bytes"))
            })
            .collect()
    }
}

fn dataset(server: &Server, scratch: &Scratch, args: &[&str]) {
    Client::script("faults/dataset.py", server, scratch).args(args).succeed();
}

/// Every machine with drives holds ranges, most have repaired, and no gateway has.
fn assert_repair_is_shared(fleet: &Fleet, gateways: &[Server]) {
    let repaired = |server: &Server| server.metric("undercroft_repaired_blobs_total");
    let counts: Vec<f64> = fleet.servers.iter().map(repaired).collect();
    assert!(counts.iter().filter(|count| **count > 0.0).count() > counts.len() / 2, "{counts:?}");
    assert!(gateways.iter().all(|gateway| repaired(gateway) == 0.0));
    let begin = Instant::now();
    loop {
        let shares = fleet.machines[0].ask(&["status"])["shares"].clone();
        let even = shares.as_array().into_iter().flatten().filter(|it| it["percent"] == 12.5);
        if even.count() == fleet.servers.len() {
            return;
        }
        assert!(begin.elapsed() < LIMIT, "{shares:#}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

#[test]
fn eight_machines_bear_losses_and_changes_and_clients_notice_none() {
    soak::needs!(Python);
    let (clients, begin) = (Scratch::new(), Instant::now());
    let mut fleet = Fleet::new(|machine| machine);
    for _ in 1..8 {
        let next = fleet.machines[0].invite(Place::Here);
        fleet.join(next);
    }
    fleet.machines[0].await_settled(5, 8);
    fleet.machines[0].ask(&["class", "set", "STANDARD", "4+2"]);
    let gateways = [(); 2].map(|()| fleet.machines[0].invite_gateway(Place::Here));
    let fronts = gateways.each_ref().map(Machine::start);
    dataset(&fronts[0], &clients, &["fill", "base"]);
    println!("eight machines and two gateways after {:?}", begin.elapsed());
    let mut churns =
        [("one", 0), ("two", 1)].map(|(name, front)| Churn::start(name, &fronts[front], &clients));
    let mut go_on = |after: &str, seconds: u64| {
        std::thread::sleep(Duration::from_secs(soak::size(seconds, 5)) - WARM_UP);
        // A change that follows at once meets clients at their full pace.
        clients.hurry(3 * WARM_UP);
        std::thread::sleep(WARM_UP);
        churns.iter_mut().for_each(|churn| churn.assert_unhurt(after));
        println!("{after} after {:?}", begin.elapsed());
    };
    go_on("a quiet time", 2);

    // It takes connections, and answers nobody.
    fleet.servers[5].freeze();
    go_on("a machine froze", 5);
    fleet.servers[5].wake();
    go_on("it goes on", 2);

    // Writes during the freeze may lack a shard. Like an operator, wait until two losses are safe again.
    fleet.machines[0].await_settled(5, 8);
    go_on("the replicas have settled", 1);
    for server in fleet.servers[..1].iter().chain(&fronts) {
        await_health(server, |health| health["drives_may_be_lost_now"] == 2);
    }
    clients.hurry(2 * WARM_UP);
    fleet.servers[2].kill9();
    fleet.servers[3].kill9();
    go_on("two machines were killed", 5);
    let wiped = &fleet.machines[2];
    let drive = wiped.home.path().join("drive");
    std::fs::remove_dir_all(&drive).expect("it is there");
    std::fs::create_dir(&drive).expect("it can be made");
    let accepting = wiped.launch.clone().arg("--accept-empty").arg(drive.display().to_string());
    fleet.servers[2] = accepting.start().expect("it starts with an empty drive");
    fleet.servers[3] = fleet.machines[3].start();
    fleet.machines[0].await_settled(5, 8);
    go_on("one was wiped, and both are back", 2);

    // The cluster simulator grows and drains clusters under load, and `machines.rs` proves that on real sockets.
    if soak::is_on() {
        let ninth = fleet.machines[0].invite(Place::Here);
        fleet.join(ninth);
        fleet.machines[0].await_settled(5, 9);
        go_on("a ninth has come", 2);
        let leaving = fleet.machines[0].node();
        fleet.machines[1].ask(&["node", "drain", &leaving]);
        let drained = Instant::now();
        while !fleet.machines[1].try_ask(&["node", "remove", &leaving]).status.success() {
            assert!(
                drained.elapsed() < LIMIT,
                "its data does not move: {}",
                fleet.servers[0].log()
            );
            fleet.servers.iter().for_each(|server| server.run_worker("rebalance"));
            std::thread::sleep(Duration::from_secs(1));
        }
        fleet.servers.remove(0).kill9();
        fleet.machines.remove(0);
        go_on("the first was drained and is gone", 3);
    }

    let figures = churns.map(Churn::finish);
    // Those under way when something was killed: each of six writers has one.
    for figures in &figures {
        let slow_downs = figures["slow_downs"].as_u64().expect("a number");
        assert!(slow_downs <= 12, "writes that failed: {figures}");
    }
    fleet.machines[0].await_settled(5, 8);
    await_health(&fleet.servers[0], |status| {
        status["status"] == "healthy" && status["drives_may_be_lost_now"] == 2
    });
    println!("all is well after {:?}", begin.elapsed());
    assert_repair_is_shared(&fleet, &fronts);
    for front in &fronts {
        dataset(front, &clients, &["check", "base"]);
        ["one", "two"].into_iter().for_each(|name| check_churn(name, front, &clients));
    }
}

#[test]
fn a_drive_of_twice_the_size_holds_twice_the_data_and_no_more_moves_than_has_to() {
    soak::needs!(Python);
    let clients = Scratch::new();
    let is_possible = Machine::first(Place::Here).with_a_drive_of(64).is_some();
    if !is_possible {
        return;
    }
    let sized = |machine: Machine, mib| machine.with_a_drive_of(mib).expect("it was possible");
    let mut fleet = Fleet::new(|machine| sized(machine, 1024));
    for _ in 1..6 {
        let next = fleet.machines[0].invite(Place::Here);
        fleet.join(sized(next, 1024));
    }
    fleet.machines[0].await_settled(5, 6);
    fleet.machines[0].ask(&["class", "set", "STANDARD", "2+1"]);
    dataset(&fleet.servers[0], &clients, &["many", "2000"]);
    fleet.rebalance();
    let moved = |fleet: &Fleet| -> u64 {
        let done = |server: &Server| server.workers()["rebalance"]["done"].as_u64().unwrap_or(0);
        fleet.servers.iter().map(done).sum()
    };
    let before = moved(&fleet);
    let total = |used: &[(String, u64)]| used.iter().map(|(_, used)| used).sum::<u64>();
    let written = total(&fleet.used());

    let double = fleet.machines[0].invite(Place::Here);
    fleet.join(sized(double, 2048));
    let double = fleet.machines[6].node();
    fleet.machines[0].await_settled(5, 7);
    let begin = Instant::now();
    let used = loop {
        fleet.rebalance();
        // What was moved is collected where it was.
        fleet.servers.iter().for_each(|server| server.run_worker("collect"));
        let used = fleet.used();
        // The first round may end on a machine that has not yet seen the new drive.
        let is_filled = |(node, used): &(String, u64)| *node == double && *used > written * 3 / 13;
        if total(&used) == written && used.iter().any(is_filled) {
            break used;
        }
        assert!(
            begin.elapsed() < LIMIT,
            "{written} bytes were written, and it never ends: {used:?}"
        );
    };
    let (large, small): (Vec<_>, Vec<_>) = used.iter().partition(|(node, _)| *node == double);
    let sum = |drives: &[&(String, u64)]| drives.iter().map(|(_, used)| *used as f64).sum::<f64>();
    let (large, small) = (sum(&large), sum(&small) / small.len() as f64);
    let moved = (moved(&fleet) - before) as f64;
    println!("{:.3} times the data, {:.3} times the ideal moved", large / small, moved / large);
    assert!((1.8..=2.2).contains(&(large / small)), "{used:?}");
    // What is on the new drive had to move, and nothing else.
    assert!(moved <= 1.1 * large, "{moved} bytes were moved, and {large} had to be");
}

/// Three machines for which others are gone after seconds.
pub(crate) fn impatient_fleet() -> Fleet {
    let impatient = |mut machine: Machine| {
        machine.launch = machine.launch.arg("--repair-after").arg("3s");
        machine
    };
    let mut fleet = Fleet::new(impatient);
    for _ in 1..3 {
        let next = fleet.machines[0].invite(Place::Here);
        fleet.join(impatient(next));
    }
    fleet.machines[0].await_settled(3, 3);
    fleet
}

#[test]
fn a_machine_that_the_others_took_for_gone_starts_again_by_itself() {
    soak::needs!(Python);
    let (clients, mut fleet) = (Scratch::new(), impatient_fleet());
    let gateway = fleet.machines[0].invite_gateway(Place::Here);
    let mut front = gateway.start();
    dataset(&front, &clients, &["fill", "kept"]);
    let process = front.pid();
    front.freeze();
    let begin = Instant::now();
    let is_given_up = |server: &Server| server.log().contains("what it had begun ends");
    while !fleet.servers.iter().any(is_given_up) {
        assert!(begin.elapsed() < LIMIT, "nobody misses it");
        std::thread::sleep(Duration::from_millis(200));
    }
    front.wake();
    front.await_new_start("It starts again");
    assert!(front.pid() == process && front.is_up(), "it is still the same process");
    dataset(&front, &clients, &["check", "kept"]);
    dataset(&front, &clients, &["fill", "new"]);

    // A gateway reports the repair tasks of other machines without a census of its own.
    let paused = conformance::post(front.admin(), "/workers/repair-census/pause");
    assert_eq!(paused.expect("an answer").status, 200);
    fleet.servers[2].kill9();
    await_health(&front, |health| health["under_replicated"].as_u64() > Some(0));
}

#[test]
fn a_gateway_that_never_comes_back_leaves_nothing_behind() {
    soak::needs!(Python);
    let (clients, fleet) = (Scratch::new(), impatient_fleet());
    let total = || fleet.used().into_iter().map(|(_, used)| used).sum::<u64>();
    let before = total();
    let gateway = fleet.machines[0].invite_gateway(Place::Here);
    let mut front = gateway.start();
    let putting = Client::script("faults/inflight.py", &front, &clients).arg("left");
    let mut putting = putting.spawn_to(&clients.path().join("left"));
    let begin = Instant::now();
    while total() < before + (20 << 20) {
        assert!(begin.elapsed() < LIMIT, "nothing was written");
        std::thread::sleep(Duration::from_millis(200));
    }
    front.kill9();
    assert!(putting.wait().success());
    // What was answered or had taken place all the same is whole. With it removed, nothing may be left.
    let ended =
        Client::script("faults/inflight.py", &fleet.servers[1], &clients).arg("gone").succeed();
    while total() > before {
        assert!(begin.elapsed() < LIMIT, "{} bytes stay: {:?}", total() - before, fleet.used());
        // Whichever machine does it.
        fleet.servers.iter().for_each(|server| server.run_worker("scrub"));
        std::thread::sleep(Duration::from_millis(500));
    }
    let orphans: f64 =
        fleet.servers.iter().map(|server| server.metric("undercroft_scrub_orphans_total")).sum();
    println!("{}, {orphans} shards had no record", ended.stdout.trim());
}
