//! Machines on hosts of their own, whose network is slow, loses packets, and is cut: writes go on where most of the metadata's
//! replicas are, and whoever is cut off serves nothing that may be stale.
#![allow(clippy::disallowed_methods)] // A test has a clock and threads of its own.

use std::time::{Duration, Instant};

use conformance::{Client, Load, Machine, Network, Place, ROOT, Registers, Scratch, Server};
use conformance::{get, metric, undercroft};
use serde_json::Value;

const HOSTS: usize = 4;

/// Which machine leads the metadata, by its place in `machines`.
fn leader(machines: &[Machine], asked: usize) -> usize {
    let is_leader = |member: &&Value| member["state"] == "leader";
    let status = machines[asked].await_answer(&["meta", "status"], |answer| {
        answer["members"].as_array().is_some_and(|all| all.iter().any(|one| is_leader(&one)))
    });
    let members = status["members"].as_array().expect("members").iter();
    let drive = members.clone().find(is_leader).expect("a leader")["drive"].clone();
    let drives = machines[asked].ask(&["drive", "list"]);
    let found = drives.as_array().expect("drives").iter().find(|one| one["id"] == drive);
    let node = found.expect("its drive is listed")["node"].as_str().expect("an id").to_owned();
    machines.iter().position(|machine| machine.node() == node).expect("it is one of them")
}

fn value(server: &Server, scratch: &Scratch, args: &[&str]) -> Value {
    Client::script("faults/value.py", server, scratch).args(args).succeed().report()
}

#[test]
fn whoever_is_cut_off_serves_nothing_stale_and_the_others_go_on() {
    soak::needs!(Python);
    let Some(network) = Network::new(HOSTS) else {
        // It takes rights that not every machine gives. That replicas that are cut off answer nobody is shown without
        // them by the histories of `kv`.
        return;
    };
    let clients = Scratch::new();
    let place = |host| Place::Host(&network, host);
    let mut machines = vec![Machine::first(place(1))];
    let mut servers = vec![machines[0].start()];
    for host in 2..=HOSTS {
        let next = machines[0].invite(place(host));
        servers.push(next.start());
        machines.push(next);
    }
    machines[0].await_settled(3, HOSTS);
    servers[0].finish_round("rebalance", Duration::from_secs(120));
    (1..=HOSTS).for_each(|host| network.disturb(host, 2.0, 0.002));

    let cut = leader(&machines, 0);
    let other = (cut + 1) % HOSTS;
    value(&servers[cut], &clients, &["put", "old"]);
    let mut load = Load::start("net", &servers[other], &clients);
    load.await_more(100);
    // Of all of them, also of the one that is cut off.
    let registers = Registers::start(&servers, &clients);
    // The full pace lasts through the election, when a stale answer is most likely.
    let before_cut = Duration::from_secs(3);
    clients.hurry(before_cut + Duration::from_secs(4));
    std::thread::sleep(before_cut);
    network.cut(cut + 1);
    let begin = Instant::now();
    // The next one is acknowledged by the others alone.
    while value(&servers[other], &clients, &["put", "new"])["status"] != 200 {
        assert!(begin.elapsed() < Duration::from_secs(60), "no write since the leader was cut off");
    }
    println!("writes go on {:?} after the leader was cut off", begin.elapsed());
    // Its own replica still has the old value, and it cannot know that there is a new one.
    for _ in 0..2 {
        let seen = value(&servers[cut], &clients, &["get"]);
        assert!(seen["status"] == 503, "cut off, it answers {seen}");
        let written = value(&servers[cut], &clients, &["put", "lost"]);
        assert!(written["status"] == 503, "cut off, it answers {written}");
    }
    load.await_more(100);

    network.heal(cut + 1);
    let begin = Instant::now();
    while value(&servers[cut], &clients, &["get"])["body"] != "new" {
        assert!(begin.elapsed() < Duration::from_secs(60), "it does not catch up");
    }
    println!("it is part of the cluster again after {:?}", begin.elapsed());
    machines[cut].await_settled(3, HOSTS);
    load.await_more(100);
    load.assert_at_most_unavailable();
    let (answered, unanswered) = registers.finish();
    println!("an order explains {answered} answers; {unanswered} writes had none");
    assert!(answered > 200 && unanswered > 0, "the clients have not met what happened");
    servers[other].kill9();
    load.end();
    println!("{}", load.check(&servers[cut], &clients));
}

/// The uploads keep the line full for several times as long as a silent connection lives.
#[test]
fn concurrent_uploads_over_a_narrow_line_are_stored_whole() {
    soak::needs!(Python);
    let Some(network) = Network::new(3) else { return };
    let first = Machine::first(Place::Host(&network, 1));
    let server = first.start();
    let others = [2, 3].map(|host| {
        let next = first.invite(Place::Host(&network, host));
        (next.start(), next)
    });
    first.await_settled(3, 3);
    let clients = Scratch::new();
    let id = format!("--access-key-id={}", ROOT.access_key_id);
    let secret = format!("--secret-access-key={}", ROOT.secret_access_key);
    let bench = |server: &Server, load: &str| {
        let mut words = vec!["bench", "s3", "--endpoint", server.s3(), &id, &secret];
        words.extend(["--keep", "--duration=1ms"]);
        words.extend(load.split(' '));
        undercroft(&clients, &words).succeeded();
    };
    let count = |name: &str, labels: &[&str]| {
        metric(&get(server.admin(), "/metrics").expect("metrics").text(), name, labels)
    };
    // The load generator would repeat an upload that fails.
    let uploads = || count("undercroft_api_requests_total", &["PutObject"]);
    server.finish_round("rebalance", Duration::from_secs(120));
    network.narrow(1, 8);
    let few = "--op=get --size=4MiB --objects=4 --concurrency=4 --prefix=few/";
    bench(&server, few);
    assert_eq!(uploads(), Some(4.0));
    assert_eq!(count("undercroft_degraded_writes_total", &[]), Some(0.0));
    bench(&others[0].0, &format!("{few} --prepared"));

    // The first of so many may finish so early that it leaves a slow shard to the repair.
    bench(&server, "--op=list --size=1MiB --objects=32 --concurrency=32 --prefix=many/");
    assert_eq!(uploads(), Some(36.0));
}
