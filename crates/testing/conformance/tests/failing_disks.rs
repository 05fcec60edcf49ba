//! Disks that answer every call with an I/O error under a running server. One of three with a replica of the metadata
//! is not felt by anybody, and neither is one that is full; with two there is no majority, and nothing is answered rather
//! than something stale. There are five drives, so that two lost ones are felt by the metadata alone.
#![allow(clippy::disallowed_methods)] // A test has a clock of its own.

use std::time::Duration;

use conformance::{Client, Launch, Load, Scratch, Server, meta};
use serde_json::Value;

use crate::lifecycle::{await_health, await_status};

const LIMIT: Duration = Duration::from_secs(120);
const DRIVES: [&str; 5] = ["a", "b", "c", "d", "e"];
/// Of each drive: more than a load writes. It has holes: what is not used takes no room.
const DISK_MIB: u64 = 8192;
/// What a load has to get done before and after a disk fails.
const SOME: usize = 150;

/// How it is started, with three replicas; `None` where no file systems can be mounted. That replicas whose disks fail
/// stop alone is also shown without, on simulated disks, by the tests of `kv`.
fn launch(scratch: &Scratch) -> Option<Launch> {
    let launch = Launch::serve(scratch, &DRIVES).arg("--metadata-replicas=3");
    launch.on_disks_that_may_fail(scratch, &DRIVES, DISK_MIB)
}

fn started(launch: &Launch) -> Server {
    launch.start().unwrap_or_else(|refused| panic!("{}\n{}", refused.status, refused.said))
}

fn script(name: &str, server: &Server, scratch: &Scratch, args: &[&str]) {
    Client::script(name, server, scratch).args(args).succeed();
}

fn list<'a>(of: &'a Value, name: &str) -> &'a [Value] {
    of[name].as_array().map_or(&[], Vec::as_slice)
}

/// Names of the drives whose replicas are in this state.
fn replicas(health: &Value, state: &str) -> Vec<String> {
    let members = list(&health["metadata"], "members").iter();
    let ids = members.filter(|member| member["state"] == state).map(|member| &member["drive"]);
    let drives: Vec<&Value> =
        list(health, "nodes").iter().flat_map(|n| list(n, "drives")).collect();
    let name = |id: &Value| {
        let drive = drives.iter().find(|drive| &drive["id"] == id).expect("a drive of the health");
        let path = drive["path"].as_str().expect("a path");
        path.rsplit('/').next().unwrap_or(path).to_owned()
    };
    ids.map(name).collect()
}

/// Waits for a leader and two followers, and returns that report. A replica shows as down during a slow sync.
fn await_voters(server: &Server) -> Value {
    await_health(server, |health| {
        replicas(health, "leader").len() == 1 && replicas(health, "follower").len() == 2
    })
}

/// Waits until the server has noticed that a drive takes nothing new.
fn await_unwell(server: &Server, name: &str) {
    await_health(server, |health| {
        let mut drives = list(health, "nodes").iter().flat_map(|node| list(node, "drives"));
        let is_it =
            |drive: &&Value| drive["path"].as_str().is_some_and(|path| path.ends_with(name));
        drives.find(is_it).is_some_and(|drive| drive["state"] != "up")
    });
}

fn await_three(server: &Server) {
    await_voters(server);
    server.await_healthy(LIMIT);
}

/// The records and shards, by the running server: only it sees the drives.
fn verify(scratch: &Scratch) {
    let folders = DRIVES.map(|name| scratch.path().join(name).display().to_string());
    let mut args = vec!["verify", "--json", "--meta", "meta"];
    folders.iter().for_each(|folder| args.extend(["--data", folder]));
    let verified = meta(scratch, &args).json();
    assert_eq!(verified["status"], "clean", "{verified:#}");
}

/// A disk fails under load that has the replica in this state.
fn one_fails(state: &str) {
    let scratch = Scratch::new();
    let Some(launch) = launch(&scratch) else { return };
    let mut server = started(&launch);
    script("faults/dataset.py", &server, &scratch, &["fill", "kept"]);
    await_three(&server);
    let mut load = Load::start("fails", &server, &scratch);
    load.await_more(SOME);
    let drive = replicas(&await_voters(&server), state).swap_remove(0);
    println!("the disk of the {state} fails: {drive}");
    server.fail_disks(&scratch, &[&drive]);
    await_health(&server, |health| replicas(health, "down") == [drive.as_str()]);
    load.await_more(SOME);
    script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
    load.assert_unharmed();
    await_status(&server, "degraded");
    assert!(!server.log().contains("panicked at"), "{}", server.log());
    server.kill9();
    load.end();

    // The disk is well again, and lacks what was not synced.
    let server = server.restart();
    println!("{}", load.check(&server, &scratch));
    script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
    await_three(&server);
    server.quiesce(LIMIT);
    verify(&scratch);
    server.stop();
}

#[test]
fn a_failing_disk_with_the_leading_replica_is_not_felt() {
    soak::needs!(Python);
    one_fails("leader");
    // The cluster simulator fails drives in every role, so the leader's alone proves the real disk.
    if soak::is_on() {
        one_fails("follower");
    }
}

#[test]
fn a_full_disk_with_the_leading_replica_stops_nobody() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let Some(launch) = launch(&scratch) else { return };
    let mut server = started(&launch);
    script("faults/dataset.py", &server, &scratch, &["fill", "kept"]);
    await_three(&server);
    let mut load = Load::start("full", &server, &scratch);
    load.await_more(SOME);
    let drive = replicas(&await_voters(&server), "leader").swap_remove(0);
    println!("the disk of the leader is full: {drive}");
    server.fill_disk(&scratch, &drive);
    // Its replica stops, or goes on for a while in files that were made long enough before.
    await_unwell(&server, &drive);
    load.await_more(2 * SOME);
    script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
    load.assert_unharmed();
    await_status(&server, "degraded");

    // The room comes back, and with it the replica, under the load.
    server.free_disk(&scratch, &drive);
    await_voters(&server);
    load.await_more(SOME);
    load.assert_unharmed();
    assert!(!server.log().contains("panicked at"), "{}", server.log());
    server.kill9();
    load.end();
    let server = server.restart();
    println!("{}", load.check(&server, &scratch));
    script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
    await_three(&server);
    server.quiesce(LIMIT);
    verify(&scratch);
    server.stop();
}

#[test]
fn with_two_of_three_disks_failing_nothing_is_answered() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let Some(launch) = launch(&scratch) else { return };
    let mut server = started(&launch);
    script("faults/outage.py", &server, &scratch, &["fill"]);
    await_three(&server);
    let voters = await_voters(&server);
    let (leaders, followers) = (replicas(&voters, "leader"), replicas(&voters, "follower"));
    server.fail_disks(&scratch, &[&leaders[0], &followers[0]]);
    // A replica notices its disk's failure when it writes.
    let write = Client::script("faults/value.py", &server, &scratch).args(&["put", "unsure"]);
    let write = write.spawn_to(&scratch.path().join("write.said"));
    let health = await_health(&server, |health| replicas(health, "down").len() == 2);
    // Health already calls a replica down when its drive fails a probe, which can come before that write.
    for member in list(&health["metadata"], "members").iter().filter(|it| it["state"] == "down") {
        let id = member["id"].as_str().expect("an id");
        server.await_log(&format!("has stopped; the others go on replica={id}"));
    }
    drop(write);
    script("faults/outage.py", &server, &scratch, &["gone", "5"]);
    let health = server.health();
    assert_eq!(
        (&health["status"], &health["metadata"]["available"]),
        (&"unhealthy".into(), &false.into())
    );
    assert!(!server.log().contains("panicked at"), "{}", server.log());
    server.kill9();
    let server = server.restart();
    script("faults/outage.py", &server, &scratch, &["back"]);
    await_three(&server);
    server.quiesce(LIMIT);
    verify(&scratch);
    server.stop();
}

#[test]
fn no_write_fails_when_one_of_three_drives_does() {
    soak::needs!(Python);
    let (scratch, drives) = (Scratch::new(), &DRIVES[..3]);
    let launch = Launch::serve(&scratch, drives).arg("--metadata-replicas=1");
    let Some(launch) = launch.on_disks_that_may_fail(&scratch, &["b"], DISK_MIB) else {
        return;
    };
    let mut server = started(&launch);
    let mut load = Load::start("narrow", &server, &scratch);
    load.await_more(20);
    server.fail_disks(&scratch, &["b"]);
    load.await_more(SOME);
    load.assert_unharmed();
    server.kill9();
    load.end();
}
