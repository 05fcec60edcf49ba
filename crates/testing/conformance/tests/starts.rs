//! Starts of a cluster's machine whose peers stall, or whose drives are not those of its command line.
#![allow(clippy::disallowed_methods)] // A test has a clock, threads and files of its own.

use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use conformance::{Launch, Machine, Place, Scratch, Server, back_off, undercroft};

use crate::lifecycle::await_health;
use crate::many_machines::impatient_fleet;

fn await_condition(what: &str, holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < Duration::from_secs(120), "still waiting until {what}");
        back_off(began);
    }
}

#[test]
fn a_start_that_waits_for_the_metadata_finds_a_disk_that_is_mounted_late() {
    let machine = Machine::first(Place::Here);
    machine.start().stop();
    let [drive, away, log] = ["drive", "away", "log"].map(|name| machine.home.path().join(name));
    std::fs::rename(&drive, &away).expect("a folder can be moved");
    let launch = machine.launch.clone().arg(format!("--log-to={}", log.display()));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let logged = || std::fs::read_to_string(&log).unwrap_or_default();
            await_condition("the start waits", || logged().contains("does not answer yet"));
            std::fs::rename(&away, &drive).expect("a folder can be moved");
        });
        let server = launch.start().expect("it starts");
        await_health(&server, |health| health["status"] == "healthy");
    });
}

#[test]
fn a_start_that_loses_its_quorum_begins_again_and_waits() {
    let mut fleet = impatient_fleet();
    fleet.servers.pop().expect("a third server").stop();
    // The others must stall between two steps of the start, and a quick start is over before that.
    for attempt in 0..30 {
        let log = fleet.machines[2].home.path().join(format!("log-{attempt}"));
        let launch = fleet.machines[2].launch.clone().arg(format!("--log-to={}", log.display()));
        let since_opening = || {
            let logged = std::fs::read_to_string(&log).unwrap_or_default();
            logged.split_once("cluster open").map(|(_, rest)| rest.to_owned())
        };
        let waits = || since_opening().is_some_and(|it| it.contains("does not answer yet"));
        let has_ended = AtomicBool::new(false);
        let started = std::thread::scope(|scope| {
            scope.spawn(|| {
                while since_opening().is_none() && !has_ended.load(Relaxed) {
                    std::thread::yield_now();
                }
                fleet.servers.iter().for_each(Server::freeze);
                await_condition("the start waits or ends", || waits() || has_ended.load(Relaxed));
                fleet.servers.iter().for_each(Server::wake);
            });
            let started = launch.start();
            has_ended.store(true, Relaxed);
            started
        });
        let server = started.expect("it outlasts the stall");
        if waits() {
            return;
        }
        server.stop();
    }
    panic!("no stall has come in time");
}

#[test]
fn a_machine_that_starts_again_by_itself_keeps_the_drive_that_was_added() {
    let mut fleet = impatient_fleet();
    let added = fleet.machines[2].home.path().join("added").display().to_string();
    // Another machine knows the drive at once, even before it has followed the layout.
    let steer = |order: &str| {
        let path = format!("/workers/cluster-watch/{order}");
        assert_eq!(
            conformance::post(fleet.servers[0].admin(), &path).expect("an answer").status,
            200
        );
    };
    steer("pause");
    let drive = fleet.machines[2].ask(&["drive", "add", &added]);
    fleet.machines[0].ask(&["drive", "enable", drive["id"].as_str().expect("an id")]);
    steer("resume");
    fleet.servers[2].freeze();
    await_condition("the others give it up", || {
        fleet.servers.iter().any(|server| server.log().contains("what it had begun ends"))
    });
    fleet.servers[2].wake();
    fleet.servers[2].await_new_start("It starts again");
    fleet.machines[2].await_answer(&["drive", "list"], |drives| {
        let mut drives = drives.as_array().into_iter().flatten();
        drives.any(|drive| drive["path"] == added && drive["state"] == "up")
    });
}

#[test]
fn a_gateway_proves_that_the_only_replica_is_an_old_copy() {
    let machine = Machine::first(Place::Here);
    let server = machine.start();
    let gateway = machine.invite_gateway(Place::Here);
    let _front = gateway.start();
    let [drive, copy, newest] = ["drive", "copy", "newest"].map(|it| machine.home.path().join(it));
    server.stop();
    let copied = Command::new("cp").arg("-a").args([&drive, &copy]).status();
    assert!(copied.expect("cp starts").success());

    let server = machine.start();
    // The gateway shows the new role only once it has followed the records.
    let id = machine.ask(&["drive", "list"])[0]["id"].as_str().expect("an id").to_owned();
    machine.ask(&["drive", "disable", &id]);
    gateway.await_answer(&["drive", "list"], |drives| drives.to_string().contains("disabled"));
    server.stop();
    let exchange = |out, back| {
        std::fs::rename(&drive, out).expect("a folder can be moved");
        std::fs::rename(back, &drive).expect("a folder can be moved");
    };
    exchange(&newest, &copy);
    for _ in 0..2 {
        let said = machine.launch.start().expect_err("it is refused").said;
        assert!(said.contains("has read newer metadata"), "{said}");
    }
    exchange(&copy, &newest);
    machine.start().stop();
}

#[test]
fn a_machine_that_has_served_an_old_copy_says_so_and_follows_the_others() {
    let first = Machine::first(Place::Here);
    first.start().stop();
    let folders = ["drive", "meta"];
    let image = Scratch::new();
    let originals = folders.map(|name| first.home.path().join(name));
    let copied = Command::new("cp").arg("-a").args(&originals).arg(image.path()).status();
    assert!(copied.expect("cp starts").success());
    let mut founder = first.start();
    let others = [first.invite(Place::Here), first.invite(Place::Here)];
    let servers = others.each_ref().map(Machine::start);
    first.await_settled(3, 3);
    founder.kill9();
    for (name, original) in folders.iter().zip(&originals) {
        std::fs::remove_dir_all(original).expect("a folder can be removed");
        std::fs::rename(image.path().join(name), original).expect("a folder can be moved");
    }

    servers.iter().for_each(Server::freeze);
    let mut old_copy = first.start();
    servers.iter().for_each(Server::wake);
    old_copy.await_new_start("It starts again");
    let log = old_copy.log();
    assert!(log.contains("are not part of the cluster"), "{log}");
    assert!(!log.contains("acknowledged is kept"), "{log}");
    first.await_answer(&["drive", "list"], |drives| drives[2].is_object());
}

#[test]
fn a_machine_whose_peers_have_all_left_returns_with_the_name_of_a_new_one() {
    let first = Machine::first(Place::Here);
    let mut first_server = first.start();
    let gateway = first.invite_gateway(Place::Here);
    gateway.start().stop();
    let successor = first.invite(Place::Here);
    let _server = successor.start();
    successor.ask(&["node", "drain", &first.node()]);
    await_condition("the first machine is removed", || {
        successor.try_ask(&["node", "remove", &first.node()]).status.success()
    });
    first_server.kill9();

    let member = successor.ask(&["node", "show", &successor.node()]);
    let peer =
        format!("--peer={}={}", successor.node(), member["urls"][0].as_str().expect("a URL"));
    let introduced = gateway.launch.clone().arg(&peer).start().expect("it starts");
    await_health(&introduced, |health| health["status"] == "healthy");
    introduced.stop();
    // It has stored its new peer.
    gateway.start().stop();

    let stranger = Machine::first(Place::Here);
    let said = stranger.launch.arg(peer).start().expect_err("it founds no cluster").said;
    assert!(said.contains("--peer is for a member"), "{said}");
}

#[test]
fn a_drive_that_returns_without_its_replica_gets_a_new_one() {
    let fleet = impatient_fleet();
    let [drive, away] = ["drive", "away"].map(|name| fleet.machines[2].home.path().join(name));
    let replica = drive.join("meta/replica");
    await_health(&fleet.servers[0], |health| health["status"] == "healthy");
    await_condition("the drive has a replica", || replica.exists());
    std::fs::rename(&drive, &away).expect("a folder can be moved");
    await_condition("the drive is lost", || fleet.servers[2].log().contains("drive lost"));
    std::fs::remove_dir_all(away.join("meta/replica")).expect("a folder can be removed");
    std::fs::rename(&away, &drive).expect("a folder can be moved");
    await_condition("the drive has a new replica", || replica.exists());
    await_health(&fleet.servers[0], |health| health["status"] == "healthy");
}

#[test]
fn the_metadata_does_not_move_while_its_directory_is_away() {
    let scratch = Scratch::new();
    let server = Launch::serve(&scratch, &["a", "b", "c"]).start().expect("it starts");
    let marker = scratch.path().join("meta/engine.json");
    std::fs::rename(&marker, marker.with_extension("away")).expect("a file can be moved");
    server.finish_round("machine-files", Duration::from_secs(120));
    let database = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("postgres://user@{}/db", database.local_addr().expect("an address"));
    let copy = ["meta", "copy", "--from=local", "--to", &url, "--meta=meta", "--data=a"];
    undercroft(&scratch, &copy).refused("restart the server");
}
