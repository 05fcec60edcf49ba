//! Geometries follow machines and drives, health says why a repair waits, and removed drives return only on request.
#![allow(clippy::disallowed_methods)] // A test has a clock and files of its own.

use std::time::{Duration, Instant};

use conformance::{Client, Launch, MetaOutput, Place, Scratch, Server, undercroft};
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(180);

fn ask(home: &Scratch, args: &[&str]) -> MetaOutput {
    undercroft(home, &[args, &["--meta", "meta"]].concat())
}

fn start(launch: &Launch) -> Server {
    launch.start().unwrap_or_else(|refused| panic!("{}", refused.said))
}

fn objects(server: &Server, home: &Scratch, step: &str, count: &str) {
    Client::script("faults/dataset.py", server, home).args(&[step, count]).succeed();
}

fn until(server: &Server, is_reached: impl Fn(&Value) -> bool) {
    let begin = Instant::now();
    while !is_reached(&server.health()) {
        assert!(begin.elapsed() < LIMIT, "{:#}\n{}", server.health(), server.log());
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn says(health: &Value, text: &str) -> bool {
    health.to_string().contains(text)
}

fn await_tolerance(server: &Server) {
    until(server, |it| it["status"] == "healthy" && it["drives_may_be_lost_now"] != 0);
}

/// The drive in the folder `name`, if the cluster lists one.
fn drive_at(home: &Scratch, name: &str) -> Option<Value> {
    let is_it =
        |drive: &&Value| drive["path"].as_str().is_some_and(|it| it.ends_with(&format!("/{name}")));
    ask(home, &["drive", "list", "--json"]).json().as_array()?.iter().find(is_it).cloned()
}

fn field_of(home: &Scratch, name: &str, field: &str) -> String {
    drive_at(home, name).expect("listed")[field].as_str().expect("an id").to_owned()
}

/// Pulls a disk, which leaves its empty mount point, and gives its id.
fn pull(server: &Server, home: &Scratch, name: &str) -> String {
    let path = home.path().join(name);
    std::fs::rename(&path, path.with_extension("pulled")).expect("moved");
    std::fs::create_dir_all(path).expect("made");
    until(server, |_| field_of(home, name, "state") == "away");
    field_of(home, name, "id")
}

fn join(first: &Scratch, drives: &[&str]) -> (Scratch, Server) {
    let token = ask(first, &["token", "create"]).succeeded().stdout;
    let (home, url) = (Scratch::new(), Place::Here.url());
    let mut args = vec!["join", "--node-url", &url, "--token", token.trim()];
    drives.iter().for_each(|drive| args.extend(["--data", drive]));
    ask(&home, &args).succeeded();
    let server = start(&Launch::serve(&home, drives));
    (home, server)
}

#[test]
fn unequal_machines_serve_without_the_largest_one() {
    soak::needs!(Python);
    let home = Scratch::new();
    let launch = Launch::serve(&home, &["a", "b", "c", "d"]);
    let large = start(&launch.arg("--node-url").arg(Place::Here.url()));
    let small = [join(&home, &["e"]), join(&home, &["f"])];
    let (other_home, other) = &small[0];
    until(other, |health| {
        let members = &health["metadata"]["members"];
        let has_replica = |name| says(members, &field_of(&home, name, "id"));
        health["status"] == "healthy"
            && health["geometry"] == "2+2"
            && members.as_array().map(Vec::len) == Some(3)
            && has_replica("e")
            && has_replica("f")
    });
    objects(other, &home, "many", "4");
    let warned = ask(&home, &["class", "set", "WIDE", "4+2"]).succeeded().stdout;
    assert!(warned.contains("WIDE (4+2) do not survive the loss of one machine"), "{warned}");
    ask(&home, &["class", "remove", "WIDE"]).succeeded();
    await_tolerance(other);

    large.stop();
    until(other, |_| ask(other_home, &["token", "create"]).status.success());
    objects(other, &home, "check-many", "4");
    objects(other, &home, "many", "6");
    for (_, server) in &small {
        until(server, |health| says(health, " waits: drive") && says(health, "offline"));
        objects(server, &home, "check-many", "6");
    }
}

#[test]
fn removed_drives_stay_out_until_they_are_added_with_their_shards() {
    soak::needs!(Python);
    let home = Scratch::new();
    let launch = Launch::serve(&home, &["a", "b", "c", "d"]).arg("--metadata-replicas=1");
    let server = start(&launch);
    objects(&server, &home, "many", "4");
    for id in ["c", "d"].map(|name| pull(&server, &home, name)) {
        let said = ask(&home, &["drive", "remove", &id, "--forced"]).succeeded().stdout;
        assert!(said.contains("out of --data"), "{said}");
    }
    server.stop();
    std::fs::remove_dir_all(home.path().join("c")).expect("removed");
    std::fs::rename(home.path().join("c.pulled"), home.path().join("c")).expect("moved");
    let server = start(&launch);
    server.await_log("is not used: take it out of --data");
    assert_eq!((drive_at(&home, "c"), drive_at(&home, "d")), (None, None));
    assert!(!home.path().join("d/drive.json").exists());

    // Three shards of 3+1 are back, and become 2+1.
    ask(&home, &["drive", "add", "c"]).succeeded();
    await_tolerance(&server);
    pull(&server, &home, "b");
    objects(&server, &home, "check-many", "4");
}

#[test]
fn another_machine_takes_the_drives_of_a_removed_one() {
    soak::needs!(Python);
    let (home, url) = (Scratch::new(), Place::Here.url());
    let launch = |drives| Launch::serve(&home, drives).arg("--node-url").arg(&url);
    let server = start(&launch(&["a", "b", "c"]));
    let (lost_home, lost) = join(&home, &["d", "e"]);
    until(&server, |health| health["status"] == "healthy" && health["geometry"] == "3+2");
    ask(&home, &["class", "set", "STANDARD", "4+1"]).succeeded();
    objects(&server, &home, "many", "4");
    await_tolerance(&server);
    lost.stop();
    until(&server, |_| ask(&home, &["token", "create"]).status.success());
    for name in ["d", "e"] {
        std::fs::rename(lost_home.path().join(name), home.path().join(name)).expect("moved");
    }
    ask(&home, &["drive", "add", "d"]).refused("still belongs to node");
    let node = field_of(&home, "d", "node");
    until(&server, |_| ask(&home, &["node", "remove", &node, "--forced"]).status.success());
    for name in ["d", "e"] {
        ask(&home, &["drive", "add", name]).succeeded();
    }
    await_tolerance(&server);
    server.stop();
    let server = start(&launch(&["a", "b", "c", "d", "e"]));
    await_tolerance(&server);
    objects(&server, &home, "check-many", "4");
}

#[test]
fn a_backup_outlasts_drains_and_leaves_the_store_healthy() {
    soak::needs!(Python);
    let home = Scratch::new();
    let launch = |drives| Launch::serve(&home, drives).arg("--metadata-replicas=1");
    let server = start(&launch(&["a", "b", "c", "d"]));
    objects(&server, &home, "many", "4");
    ask(&home, &["meta", "backup", "backup"]).succeeded();
    for id in ["c", "d"].map(|name| field_of(&home, name, "id")) {
        ask(&home, &["drive", "drain", &id]).succeeded();
        until(&server, |_| ask(&home, &["drive", "remove", &id]).status.success());
        until(&server, |health| health["status"] == "healthy");
    }
    until(&server, |health| says(health, "only older backups need"));
    server.stop();

    ask(&home, &["meta", "restore", "backup", "--yes", "--data", "a", "--data", "b"]).succeeded();
    let server = start(&launch(&["a", "b"]));
    objects(&server, &home, "check-many", "4");
    until(&server, |health| health["status"] == "healthy");
    pull(&server, &home, "b");
    objects(&server, &home, "check-many", "4");
}

#[test]
fn dedicated_drives_trade_their_shards_for_the_replicas() {
    soak::needs!(Python);
    let home = Scratch::new();
    let launch = Launch::serve(&home, &["a", "b", "c", "d", "e"]).arg("--metadata-replicas=3");
    let server = start(&launch);
    objects(&server, &home, "many", "4");
    assert_eq!(server.health()["metadata"]["speed"], Value::Null);
    for (name, fast_replicas) in [("d", 1), ("e", 2)] {
        ask(&home, &["drive", "dedicate", &field_of(&home, name, "id")]).succeeded();
        until(&server, |health| health["metadata"]["speed"]["fast_replicas"] == fast_replicas);
    }
    await_tolerance(&server);
    assert_eq!(server.health()["metadata"]["replicas"], 3);
    let is_empty = |name| drive_at(&home, name).expect("listed")["used_bytes"] == 0;
    until(&server, |_| is_empty("d") && is_empty("e"));

    server.stop();
    let server = start(&launch);
    objects(&server, &home, "check-many", "4");
    let id = field_of(&home, "d", "id");
    ask(&home, &["drive", "enable", &id]).succeeded();
    assert_eq!(field_of(&home, "d", "wanted"), "metadata");
    ask(&home, &["drive", "dedicate", &id, "--undo"]).succeeded();
    assert_eq!(field_of(&home, "d", "wanted"), "active");
    until(&server, |health| health["metadata"]["speed"]["waits_for_slow_drives"] == true);
    let status = ask(&home, &["status"]).succeeded().stdout;
    assert!(status.contains("Commits:   wait for slow drives"), "{status}");
}

#[test]
fn a_replica_that_has_moved_away_is_no_new_beginning() {
    let home = Scratch::new();
    let names = ["a", "b", "c", "d"];
    let server = start(&Launch::serve(&home, &names).arg("--metadata-replicas=3"));
    await_tolerance(&server);
    let is_member = |health: &Value, id: &str| {
        let members = health["metadata"]["members"].as_array().expect("a list");
        members.iter().any(|member| member["drive"] == id)
    };
    let ids = names.map(|name| field_of(&home, name, "id"));
    let without_replica = |health: &Value| ids.iter().position(|id| !is_member(health, id));
    let fast = without_replica(&server.health()).expect("three replicas on four drives");
    ask(&home, &["drive", "dedicate", &ids[fast]]).succeeded();
    until(&server, |health| without_replica(health).is_some_and(|drive| drive != fast));
    let retired = names[without_replica(&server.health()).expect("one has moved")];
    server.stop();

    let drives = names.map(|name| format!("--data={name}"));
    let restore = |from| {
        let words = ["meta", "restore", "--yes", "--force-from", from];
        ask(&home, &[&words[..], &drives.each_ref().map(String::as_str)].concat())
    };
    restore(retired).refused("has lost its vote");
    restore(names[fast]).succeeded();
}

#[test]
fn a_first_start_accepts_entries_of_vendors_and_refuses_a_list_in_one_flag() {
    let home = Scratch::new();
    let Err(refused) = Launch::serve(&home, &["a,b,c"]).start() else { panic!("it started") };
    assert!(refused.said.contains("repeat --data"), "{}", refused.said);
    for name in [".snapshot", ".zfs", "@eaDir", ".DS_Store"] {
        std::fs::create_dir_all(home.path().join("x,y").join(name)).expect("made");
    }
    start(&Launch::serve(&home, &["x,y"])).stop();
    let checked = ask(&home, &["check", "--data", "x,y"]).succeeded().stdout;
    assert!(!checked.contains("not of our making"), "{checked}");
}
