//! The procedure of docs/operate/restore.md, after drives and machines have changed since the backup.
#![allow(clippy::disallowed_methods)] // A test has a clock, threads and files of its own.

use std::time::{Duration, Instant};

use conformance::{
    Client, Launch, Machine, MetaOutput, Place, Scratch, Server, back_off, undercroft,
};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(180);

fn objects(server: &Server, action: &str, bucket: &str) {
    Client::script("metadata/recovery.py", server, &Scratch::new())
        .args(&[action, bucket])
        .succeed();
}

fn until(what: &str, holds: impl Fn() -> bool) {
    let begin = Instant::now();
    while !holds() {
        assert!(begin.elapsed() < LIMIT, "still waiting until {what}");
        back_off(begin);
    }
}

fn drive_id(scratch: &Scratch, name: &str) -> String {
    let identity = std::fs::read(scratch.path().join(name).join("drive.json")).expect("a drive");
    let identity: Value = serde_json::from_slice(&identity).expect("JSON");
    identity["drive"].as_str().expect("an id").to_owned()
}

/// Starts them concurrently, because each may wait for the others.
fn start_all(machines: &[&Machine]) -> Vec<Server> {
    std::thread::scope(|scope| {
        let starts: Vec<_> =
            machines.iter().map(|machine| scope.spawn(|| machine.start())).collect();
        starts.into_iter().map(|start| start.join().expect("it starts")).collect()
    })
}

/// Three machines with the bucket `kept`, and the path of their backup.
fn backed_up_cluster() -> ([Machine; 3], Vec<Server>, String) {
    let first = Machine::first(Place::Here);
    let mut servers = vec![first.start()];
    let (second, third) = (first.invite(Place::Here), first.invite(Place::Here));
    servers.extend(start_all(&[&second, &third]));
    let machines = [first, second, third];
    machines.iter().for_each(|machine| machine.await_settled(3, 3));
    objects(&servers[0], "put", "kept");
    let file = machines[0].home.path().join("backup").display().to_string();
    machines[0].ask(&["meta", "backup", &file]);
    (machines, servers, file)
}

fn restore(machine: &Machine, args: &[&str]) -> MetaOutput {
    machine.try_ask(&[&["meta", "restore", "--yes", "--data", "drive"], args].concat())
}

/// Starts the machine, and kills it once its log has `text`. Its marker must still refuse the metadata then.
fn assert_waits(machine: &Machine, text: &str) {
    let log = machine.home.path().join("waiting.log");
    let launch = machine.launch.clone().arg(format!("--log-to={}", log.display()));
    let says = || std::fs::read_to_string(&log).is_ok_and(|log| log.contains(text));
    assert!(launch.start_and_kill_when(LIMIT, says), "{:?}", std::fs::read_to_string(&log));
    let marker = std::fs::read_to_string(machine.home.path().join("meta/engine.json"));
    assert!(marker.expect("a marker").contains("beginning-again"));
}

/// Waits until all use the restored metadata, with three replicas. A machine may start again meanwhile.
fn await_restored(machines: &[&Machine]) {
    for machine in machines {
        until("it follows the restore", || {
            machine.try_ask(&["status"]).stdout.contains("meta reconcile")
        });
        machine.await_settled(3, 3);
    }
}

fn assert_one_store(servers: &[Server], bucket: &str) {
    objects(&servers[0], "put", bucket);
    for server in servers {
        objects(server, "get", &format!("kept,{bucket}"));
    }
}

#[test]
fn a_restore_adopts_the_shards_of_replaced_and_drained_drives() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let run = |args: &[&str]| undercroft(&scratch, &[args, &["--meta", "meta", "--json"]].concat());
    let start = |launch: Launch| launch.start().expect("it starts");
    let mut server = start(Launch::serve(&scratch, &["a", "b", "c"]));
    objects(&server, "put", "kept");
    let backup = run(&["meta", "backup", "backup"]).json();
    objects(&server, "put", "later");
    run(&["key", "rotate", "--keyring"]).succeeded();
    for name in ["b", "c"] {
        server.stop();
        let path = scratch.path().join(name);
        std::fs::remove_dir_all(&path).expect("a drive can be removed");
        let accept = format!("--accept-empty={}", path.display());
        server = start(Launch::serve(&scratch, &["a", "b", "c"]).arg(accept));
        server.quiesce(LIMIT);
    }
    server.stop();
    let server = start(Launch::serve(&scratch, &["a", "b", "c", "d"]));
    let first = &drive_id(&scratch, "a");
    run(&["drive", "drain", first]).succeeded();
    until("the drive is empty", || run(&["drive", "remove", first]).status.success());
    until("the rotation has ended", || run(&["key", "rotations"]).json() == json!([]));
    server.stop();

    run(&["meta", "restore", "backup", "--yes", "--data=b", "--data=c", "--data=d"]).succeeded();
    let server = start(Launch::serve(&scratch, &["b", "c", "d"]));
    objects(&server, "get", "kept");
    objects(&server, "absent", "later");
    assert_eq!(run(&["meta", "verify"]).json()["status"], "clean");
    server.await_healthy(LIMIT);
    let asks_to_reconcile = || server.health().to_string().contains("meta reconcile");
    until("health asks to reconcile", asks_to_reconcile);
    let found = run(&["meta", "reconcile", "--yes"]).json();
    assert!(found["unknown"]["shards"].as_u64() >= Some(5 * 3), "five later objects: {found:#}");
    until("health stops asking", || !asks_to_reconcile());
    // The hold keeps the former copies of moved shards, and every scrub would find them again.
    run(&["meta", "holds", "--remove", backup["hold"].as_str().expect("an id")]).succeeded();
    server.quiesce(LIMIT);
    objects(&server, "get", "kept");
    assert_eq!(run(&["meta", "verify"]).json()["status"], "clean");
}

/// Runs `work` while the machine's server waits for the others, and kills the server then.
fn while_it_waits(machine: &Machine, work: impl Fn(&dyn Fn() -> String)) {
    let path = machine.home.path().join("waiting.log");
    let launch = machine.launch.clone().arg(format!("--log-to={}", path.display()));
    let log = || std::fs::read_to_string(&path).unwrap_or_default();
    let has_worked = || log().contains("waiting for other machines").then(|| work(&log)).is_some();
    assert!(launch.start_and_kill_when(LIMIT, has_worked), "{}", log());
}

#[test]
fn a_server_that_waits_for_its_quorum_never_ignores_a_restore() {
    soak::needs!(Python);
    let ([first, second, third], mut servers, file) = backed_up_cluster();
    let without_replica = first.invite(Place::Here);
    servers.push(without_replica.start());
    without_replica.await_settled(3, 4);
    objects(&servers[0], "put", "later");
    drop(servers);

    while_it_waits(&first, |_| {
        first.try_ask(&["status"]).refused("waits for other machines");
        restore(&first, &[&file]).refused("stop it first. Nothing was changed");
        restore(&first, &["--force-from", "drive"]).refused("stop it first. Nothing was changed");
    });
    while_it_waits(&without_replica, |log| {
        restore(&without_replica, &[&file]).succeeded();
        until("it starts again", || log().contains("the restore waits for machines"));
    });
    let mut servers = start_all(&[&first, &second, &third, &without_replica]);
    until("it follows the restore", || {
        first.try_ask(&["status"]).stdout.contains("meta reconcile")
    });
    objects(&servers.remove(3), "absent", "later");
}

#[test]
fn a_restore_fences_the_former_majority_that_started_first() {
    soak::needs!(Python);
    let ([first, second, third], mut servers, file) = backed_up_cluster();
    objects(&servers[1], "put", "later");
    servers.remove(0).stop();
    restore(&first, &[&file]).refused("Stop all machines first");
    drop(servers);
    restore(&first, &[&file]).succeeded();
    assert_waits(&first, "the restore waits for machines");

    let mut servers = start_all(&[&second, &third]);
    let restored = first.start();
    servers.iter_mut().for_each(|server| server.await_new_start("starts again to follow it"));
    servers.push(restored);
    await_restored(&[&first, &second, &third]);
    assert_one_store(&servers, "after");
    objects(&servers[1], "absent", "later");
    assert_eq!(second.ask(&["meta", "verify"])["status"], "clean");
    let found = third.ask(&["meta", "reconcile", "--yes"]);
    assert!(found["unknown"]["shards"].as_u64() >= Some(5 * 3), "{found:#}");
    assert!(!servers[2].log().contains("ReplicaId"), "{}", servers[2].log());

    // It may become the machine's only drive, and the next restore must count on from this one.
    let added = second.home.path().join("added");
    second.ask(&["drive", "add", &added.display().to_string()]);
    until("a new drive knows of the restore", || added.join("meta/restore.json").exists());
}

#[test]
fn a_restore_on_a_new_machine_keeps_the_present_members() {
    soak::needs!(Python);
    let ([first, second, third], mut servers, file) = backed_up_cluster();
    let (fourth, gone) = (first.invite(Place::Here), third.node());
    servers.push(fourth.start());
    servers.remove(2).stop();
    until("it is removed", || {
        first.try_ask(&["node", "remove", &gone, "--forced"]).status.success()
    });
    until("its shards are rebuilt", || first.try_ask(&["meta", "verify"]).status.success());
    let members = [&first, &second, &fourth];
    for machine in members {
        until("all know of the removal", || {
            let text = std::fs::read(machine.home.path().join("meta/node.json")).expect("a file");
            let facts: serde_json::Value = serde_json::from_slice(&text).expect("JSON");
            facts["peers"][&gone].is_null() && facts["shut_out"][0] == *gone
        });
    }
    drop(servers);

    restore(&fourth, &[&file]).succeeded();
    let servers = start_all(&members);
    await_restored(&members);
    assert_eq!(first.ask(&["meta", "verify"])["status"], "clean");
    let nodes = first.ask(&["node", "list"]);
    let left = nodes.as_array().expect("a list").iter().find(|node| node["id"] == *gone);
    assert!(left.expect("it is listed").to_string().contains("banned"), "{nodes:#}");
    servers[2].await_healthy(LIMIT);
    objects(&servers[2], "get", "kept");
}

#[test]
fn a_machine_without_its_identity_refuses_to_restore_a_cluster() {
    soak::needs!(Python);
    let ([first, ..], servers, file) = backed_up_cluster();
    drop(servers);
    let copies = ["meta", "drive/meta"].map(|dir| first.home.path().join(dir));
    copies.iter().for_each(|dir| std::fs::remove_dir_all(dir).expect("a copy of its files"));

    restore(&first, &[&file]).refused("has lost its identity");
    assert!(copies.iter().all(|dir| !dir.join("engine.json").exists()));
}

#[test]
fn two_restores_and_a_forced_replica_each_leave_one_store() {
    soak::needs!(Python);
    let ([first, second, third], servers, file) = backed_up_cluster();
    drop(servers);
    restore(&first, &[&file]).succeeded();
    restore(&second, &[&file]).succeeded();
    // These two have a majority of the former voters, so the third may come late.
    let mut servers = start_all(&[&first, &second]);
    let waits = || {
        servers[0].health()["problems"]
            .to_string()
            .contains(&format!("waits for machine {}", third.node()))
    };
    until("health names the late machine", waits);
    servers.push(third.start());
    await_restored(&[&first, &second, &third]);
    assert_one_store(&servers[..2], "after");
    drop(servers);

    restore(&third, &["--force-from", "drive"]).succeeded();
    assert_waits(&third, "--lost ID");
    restore(&third, &["--lost", "77"]).refused("none of the other machines");
    restore(&third, &["--lost", &first.node(), "--lost", &second.node()]).succeeded();
    let servers = [third.start(), first.start(), second.start()];
    await_restored(&[&first, &second, &third]);
    objects(&servers[0], "get", "kept");
}

#[test]
fn machines_can_join_after_the_restore_of_a_backup_from_before_the_cluster() {
    soak::needs!(Python);
    let first = Machine::first(Place::Here);
    let alone = Launch::serve(&first.home, &["drive"]).start().expect("it starts");
    objects(&alone, "put", "kept");
    first.ask(&["meta", "backup", "backup"]);
    alone.stop();
    first.start().stop();
    // The backup lacks the authority that has signed this machine's certificate.
    restore(&first, &["backup"]).succeeded();
    let _restored = first.start();
    let second = first.invite(Place::Here);
    let joined = second.start();
    second.await_settled(1, 2);
    objects(&joined, "get", "kept");
}

#[test]
fn a_drive_that_returned_after_the_backup_stays_and_a_forgotten_one_rejoins() {
    let scratch = Scratch::new();
    let run = |args: &[&str]| undercroft(&scratch, &[args, &["--meta", "meta", "--json"]].concat());
    let start = |drives: &[&str]| {
        Launch::serve(&scratch, drives).arg("--metadata-replicas=1").start().expect("it starts")
    };
    let count = || run(&["drive", "list"]).json().as_array().map(Vec::len);
    let server = start(&["a", "b", "c"]);
    let third = drive_id(&scratch, "c");
    until("it is removed", || run(&["drive", "remove", &third, "--forced"]).status.success());
    run(&["meta", "backup", "backup"]).succeeded();
    let path = scratch.path().join("c");
    let has_files = || path.join("meta/machine.copy.json").exists();
    until("it is wiped", || !has_files());
    until("it is added", || run(&["drive", "add", &path.display().to_string()]).status.success());
    until("it has the machine's files", has_files);
    server.stop();

    run(&["meta", "restore", "backup", "--yes", "--data=a", "--data=c"]).succeeded();
    let server = start(&["a", "c"]);
    assert_eq!(count(), Some(2));
    server.stop();
    let _server = start(&["a", "b", "c"]);
    assert_eq!(count(), Some(3));
}

#[test]
fn no_machine_serves_a_restored_database_before_the_fence() {
    soak::needs!(Python, Postgres);
    let postgres = servers::Postgres::start();
    let (mut machines, mut servers, file) = backed_up_cluster();
    let launches = machines.each_ref().map(|machine| machine.launch.clone());
    for (schema, waits) in [("one", false), ("two", true)] {
        servers.clear();
        let flag = format!("--metadata={}", postgres.url(schema));
        restore(&machines[0], &[&file, &flag]).succeeded();
        for (machine, launch) in machines.iter_mut().zip(&launches) {
            machine.launch = launch.clone().arg(flag.clone());
        }
        let [first, second, third] = &machines;
        let log = first.home.path().join(format!("{schema}.log"));
        let logged =
            |machine: &Machine| machine.launch.clone().arg(format!("--log-to={}", log.display()));
        let says = |text: &str| std::fs::read_to_string(&log).is_ok_and(|log| log.contains(text));
        if waits {
            assert!(
                logged(second).start_and_kill_when(LIMIT, || says("restored into this database"))
            );
        } else {
            let Err(refused) = second.launch.start() else { panic!("it started") };
            assert!(refused.said.contains("After a `meta restore`"), "{}", refused.said);
        }
        std::thread::scope(|scope| {
            let origin = scope.spawn(|| logged(first).start().expect("it starts"));
            until("the restore waits", || says("the restore waits for machines"));
            // A start is refused if the news of the restore come late; a service manager repeats it.
            let start = |machine: &Machine| {
                (0..10).find_map(|_| machine.launch.start().ok()).expect("it starts")
            };
            let starts =
                [origin, scope.spawn(move || start(second)), scope.spawn(move || start(third))];
            servers.extend(starts.map(|start| start.join().expect("it starts")));
        });
        for server in &servers {
            server.await_healthy(LIMIT);
        }
        assert_one_store(&servers, schema);
    }
    objects(&servers[1], "absent", "one");
}
