//! Several machines, each a process with a drive of its own: they join by tokens, serve one namespace, bear the loss of one,
//! and let one go after its data has moved.
#![allow(clippy::disallowed_methods)] // A test has a clock and sockets of its own.

use std::time::{Duration, Instant};

use conformance::{Client, Load, Machine, Place, Registers, Scratch, Server, Tenant};

use crate::lifecycle::await_health;

const LIMIT: Duration = Duration::from_secs(120);

fn dataset(server: &Server, scratch: &Scratch, args: &[&str]) {
    Client::script("faults/dataset.py", server, scratch).args(args).succeed();
}

#[test]
fn machines_come_fail_return_and_go_and_clients_lose_nothing() {
    soak::needs!(Python);
    let (clients, begin) = (Scratch::new(), Instant::now());
    let first = Machine::first(Place::Here);
    let mut machines = vec![first];
    let mut servers = vec![machines[0].start()];
    dataset(&servers[0], &clients, &["fill", "base"]);
    for _ in 0..3 {
        let next = machines[0].invite(Place::Here);
        servers.push(next.start());
        machines.push(next);
    }
    for health in servers.iter().map(Server::health) {
        let is_single = health["metadata"]["members"].as_array().map(Vec::len) == Some(1);
        assert!(!health["problems"].to_string().contains("keyring is missing"), "{health:#}");
        assert!(!is_single || health["status"] != "healthy", "just after the joins: {health:#}");
    }
    machines[3].await_settled(3, 4);
    println!("four machines after {:?}", begin.elapsed());
    for server in &servers[1..] {
        let log = server.log();
        assert!(!log.contains("WARNING:"), "a false alarm of a machine that joins: {log}");
    }
    for server in &servers {
        dataset(server, &clients, &["check", "base"]);
    }

    // What was written on one machine is spread over all of them, so that any may be lost.
    servers[0].finish_round("rebalance", LIMIT);
    await_health(&servers[0], |health| health["drives_may_be_lost_now"] == 1);
    let commands = crate::admin_api::identity_commands(&machines[1], &servers[2], &clients);
    commands.arg("Commands.test_a_revocation_holds_on_the_next_request").succeed();
    // A key that is made on one machine is known on all, and so are the keys of what is sealed.
    let tenant = Tenant::of(&machines[1].ask(&["key", "create", "--tenant", "acme"]));
    let registers = Registers::start_in_a_table(&servers[1..], &clients, &tenant);
    // Meanwhile all keys are replaced, those that every machine has to have among them.
    machines[1].ask(&["key", "rotate", "--keyring"]);
    let some = soak::size(100, 200);
    let mut load = Load::start("one", &servers[3], &clients);
    load.await_more(some);
    let mut killed = servers.remove(0);
    killed.kill9();
    let lost = Instant::now();
    load.await_more(20);
    println!("clients go on {:?} after the loss of a machine", lost.elapsed());
    load.await_more(some);
    load.assert_at_most_unavailable();
    dataset(&servers[0], &clients, &["check", "base"]);
    servers.insert(0, killed.restart());
    machines[1].await_settled(3, 4);
    load.await_more(some);
    machines[1].await_answer(&["key", "rotations"], |all| *all == serde_json::json!([]));
    let (answered, others) = registers.finish();
    println!("a table answered {answered} requests in one order, and {others} not");
    assert!(answered > 200, "only {answered} requests were answered");

    // There are records of all kinds by now, among them a hold and a class.
    let backup = clients.path().join("records.backup").display().to_string();
    machines[0].ask(&["class", "set", "COLD", "2+1"]);
    let hold = machines[0].ask(&["meta", "backup", &backup])["hold"].clone();
    machines[0].ask(&["key", "rotate", "--tenant", "acme"]);
    machines[0].assert_records_decode();
    // As long as it stands nothing is collected.
    machines[0].ask(&["meta", "holds", "--remove", hold.as_str().expect("an id")]);

    // The second one is to go: its data moves, and then it is taken out.
    let leaving = machines[1].node();
    machines[0].ask(&["node", "drain", &leaving]);
    let gone = Instant::now();
    while !machines[0].try_ask(&["node", "remove", &leaving]).status.success() {
        assert!(gone.elapsed() < LIMIT, "its data does not move: {}", servers[0].log());
        // What came while a pass was under way waits for the next one. Whichever machine does it hears of the wish.
        servers.iter().for_each(|server| server.run_worker("rebalance"));
        std::thread::sleep(Duration::from_secs(1));
    }
    println!("a machine was emptied in {:?}", gone.elapsed());
    servers.remove(1).kill9();
    load.await_more(some / 2);
    load.assert_at_most_unavailable();
    machines[0].await_settled(3, 3);
    dataset(&servers[0], &clients, &["check", "base"]);
    servers.pop().expect("it is running").kill9();
    load.end();
    println!("{}", load.check(&servers[0], &clients));
    println!("{:?} in all", begin.elapsed());
}
