//! Metadata is as durable as the data: with five nodes any two folders may go, records included, stopped or running,
//! and then another two; without a majority nothing starts and nothing is changed; a backup brings everything back.
#![allow(clippy::disallowed_methods)] // A test has a clock and files of its own.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use conformance::{Client, Launch, Noise, Scratch, Server, back_off, check, meta};
use serde_json::Value;

use crate::lifecycle::await_health;

const LIMIT: Duration = Duration::from_secs(120);
const DRIVES: [&str; 5] = ["a", "b", "c", "d", "e"];

fn script(name: &str, server: &Server, scratch: &Scratch, args: &[&str]) {
    Client::script(name, server, scratch).args(args).succeed();
}

fn started(launch: &Launch) -> Server {
    launch.start().unwrap_or_else(|refused| panic!("{}\n{}", refused.status, refused.said))
}

fn node(scratch: &Scratch, number: u64) -> PathBuf {
    scratch.data().join(format!("node-{}", number + 1))
}

fn members(health: &Value, state: &str) -> usize {
    let members = health["metadata"]["members"].as_array().cloned().unwrap_or_default();
    members.iter().filter(|member| member["state"] == state).count()
}

/// Waits until all is well and the records have five replicas that lack nothing.
fn await_five(server: &Server) {
    await_health(server, |health| {
        let has_five = members(health, "leader") == 1 && members(health, "follower") == 4;
        has_five && health["status"] == "healthy" && health["drives_may_be_lost_now"] == 2
    });
}

/// Waits until so many replicas are in each of these states.
fn await_members(server: &Server, wanted: &[(&str, usize)]) {
    let begin = Instant::now();
    loop {
        let health = server.health();
        if wanted.iter().all(|(state, count)| members(&health, state) == *count) {
            return;
        }
        assert!(begin.elapsed() < LIMIT, "not {wanted:?}: {health:#}\n{}", server.log());
        back_off(begin);
    }
}

fn verify(scratch: &Scratch) {
    let dir = scratch.data().display().to_string();
    let verified = meta(scratch, &["verify", "--json", "--dir", &dir]).json();
    assert_eq!(verified["status"], "clean", "{verified:#}");
}

#[test]
fn any_two_folders_may_go_while_stopped_and_then_another_two() {
    soak::needs!(Python);
    let (scratch, mut luck) = (Scratch::new(), Noise::of_this_run());
    let server = Server::start(&scratch);
    script("faults/dataset.py", &server, &scratch, &["fill", "kept"]);
    await_five(&server);
    server.stop();
    let first = luck.pick(2, 5);
    let second: Vec<u64> = (0..5).filter(|n| !first.contains(n)).take(2).collect();
    for two in [first, second] {
        println!("losing {two:?}");
        for number in two {
            std::fs::remove_dir_all(node(&scratch, number)).expect("a folder can be removed");
        }
        let server = Server::start(&scratch);
        script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
        await_five(&server);
        server.quiesce(LIMIT);
        verify(&scratch);
        server.stop();
    }
    let dir = scratch.data().display().to_string();
    check(&scratch, &["--dir".to_owned(), dir]).assert_spotless();
}

#[test]
fn any_two_folders_may_go_while_running_and_then_another_two() {
    soak::needs!(Python);
    let (scratch, mut luck) = (Scratch::new(), Noise::of_this_run());
    let server = Server::start(&scratch);
    script("faults/dataset.py", &server, &scratch, &["fill", "kept"]);
    await_five(&server);
    let first = luck.pick(2, 5);
    let second: Vec<u64> = (0..5).filter(|n| !first.contains(n)).take(2).collect();
    for two in [&first, &second] {
        println!("losing {two:?}");
        let identity = |number: &u64| node(&scratch, *number).join("meta/replica/replica.json");
        let before: Vec<_> = two.iter().map(|n| std::fs::read(identity(n)).ok()).collect();
        for (at, number) in two.iter().enumerate() {
            let away = scratch.path().join(format!("away-{at}"));
            std::fs::rename(node(&scratch, *number), &away).expect("a folder can be moved");
            std::fs::remove_dir_all(&away).expect("a folder can be removed");
        }
        let begin = Instant::now();
        let is_new = |(number, old): (&u64, &Option<Vec<u8>>)| {
            std::fs::read(identity(number)).is_ok_and(|new| Some(&new) != old.as_ref())
        };
        while !two.iter().zip(&before).all(is_new) {
            let health = || format!("{:#}\n{}", server.health(), server.log());
            assert!(begin.elapsed() < LIMIT, "no new replicas: {}", health());
            back_off(begin);
        }
        script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
        server.quiesce(LIMIT);
        await_five(&server);
    }
    verify(&scratch);
    let server = server.restart();
    script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
    await_five(&server);
    server.stop();
}

#[test]
fn without_a_majority_it_does_not_start_and_changes_nothing() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let launch = Launch::serve(&scratch, &DRIVES);
    let server = started(&launch);
    script("faults/outage.py", &server, &scratch, &["fill"]);
    await_five(&server);
    server.stop();
    let step = |from: &str, to: &str| {
        std::fs::rename(scratch.path().join(from), scratch.path().join(to)).expect("moved");
    };
    for name in ["c", "d", "e"] {
        step(name, &format!("away-{name}"));
    }
    let Err(refused) = launch.start() else { panic!("it started without a majority") };
    let line = refused.said.lines().last().unwrap_or_default();
    let says = ["--force-from", "Nothing was changed", "no majority of the 5"];
    assert!(says.iter().all(|words| line.contains(words)), "{}", refused.said);
    let dirs = ["--meta", "meta", "--data", "a", "--data", "b"];
    let status = meta(&scratch, &[&["status", "--json"], &dirs[..]].concat()).failed_json();
    assert_eq!((&status["available"], &status["found"][2]), (&false.into(), &Value::Null));
    assert!(status["found"][1].is_string(), "{status:#}");
    for name in ["c", "d", "e"] {
        assert!(!scratch.path().join(name).exists(), "nothing is made");
        step(&format!("away-{name}"), name);
    }
    let server = started(&launch);
    script("faults/outage.py", &server, &scratch, &["back"]);
    await_five(&server);
    server.stop();
}

#[test]
fn without_a_majority_a_running_server_answers_nothing_until_it_is_back() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = started(&Launch::serve(&scratch, &DRIVES[..3]));
    script("faults/outage.py", &server, &scratch, &["fill"]);
    let await_three = || {
        await_members(&server, &[("leader", 1), ("follower", 2)]);
        server.await_healthy(LIMIT);
    };
    await_three();
    let replica = |name: &str| scratch.path().join(name).join("meta/replica");
    let away = |name: &str| scratch.path().join(format!("away-{name}"));
    // The drives stay, and so does every shard: only two of the three replicas vanish.
    for name in ["a", "c"] {
        std::fs::rename(replica(name), away(name)).expect("moved");
    }
    await_members(&server, &[("down", 2)]);
    script("faults/outage.py", &server, &scratch, &["gone", "5"]);
    let health = server.health();
    assert_eq!(health["status"], "unhealthy", "{health:#}");
    assert_eq!(health["metadata"]["available"], false, "{health:#}");
    let dirs = ["--meta", "meta", "--data", "a", "--data", "b", "--data", "c"];
    let status = meta(&scratch, &[&["status", "--json"], &dirs[..]].concat()).failed_json();
    assert_eq!((&status["available"], &status["running"]), (&false.into(), &true.into()));
    assert!(status["error"].as_str().is_some_and(|why| why.contains("no majority of the 3")));
    for name in ["a", "c"] {
        assert!(!replica(name).exists(), "nothing is made anew");
        std::fs::rename(away(name), replica(name)).expect("moved");
    }
    await_three();
    script("faults/outage.py", &server, &scratch, &["back"]);
    let verified = meta(&scratch, &[&["verify", "--json"], &dirs[..]].concat()).json();
    assert_eq!(verified["status"], "clean", "{verified:#}");
    let server = server.restart();
    script("faults/outage.py", &server, &scratch, &["back"]);
    server.stop();
}

#[test]
fn drives_that_are_away_for_a_while_come_back_with_their_replicas() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = started(&Launch::serve(&scratch, &DRIVES));
    script("faults/outage.py", &server, &scratch, &["fill"]);
    await_five(&server);
    let step = |from: &str, to: &str| {
        std::fs::rename(scratch.path().join(from), scratch.path().join(to)).expect("moved");
    };
    for name in ["a", "b"] {
        step(name, &format!("away-{name}"));
    }
    let begin = Instant::now();
    while server.health()["drives_may_be_lost_now"] != 0 {
        assert!(begin.elapsed() < LIMIT, "{:#}", server.health());
        back_off(begin);
    }
    script("faults/outage.py", &server, &scratch, &["back"]);
    for name in ["a", "b"] {
        step(&format!("away-{name}"), name);
    }
    await_five(&server);
    script("faults/outage.py", &server, &scratch, &["back"]);
    let server = server.restart();
    await_five(&server);
    script("faults/outage.py", &server, &scratch, &["back"]);
    server.stop();
}

#[test]
fn a_new_beginning_from_one_replica() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = Server::start(&scratch);
    script("faults/outage.py", &server, &scratch, &["fill"]);
    await_five(&server);
    server.stop();
    for number in 0..3 {
        let path = node(&scratch, number).join("meta");
        std::fs::remove_dir_all(path).expect("a replica can be removed");
    }
    let Err(refused) = Launch::dev(&scratch).start() else { panic!("it started") };
    assert!(refused.said.contains("--force-from"), "{}", refused.said);
    let (dir, from) = (scratch.data().display().to_string(), node(&scratch, 3));
    let from = from.display().to_string();
    let asked = meta(&scratch, &["restore", "--force-from", &from, "--dir", &dir]);
    asked.refused("nothing was changed");
    assert!(asked.stderr.contains("may be missing"), "{asked:?}");
    meta(&scratch, &["restore", "--force-from", &from, "--yes", "--dir", &dir]).succeeded();
    let server = Server::start(&scratch);
    script("faults/outage.py", &server, &scratch, &["back"]);
    await_five(&server);
    verify(&scratch);
    // What only the others knew is kept until somebody has agreed.
    let orphans =
        || meta(&scratch, &["status", "--json", "--dir", &dir]).json()["orphan_collection"].clone();
    assert_eq!(orphans(), "off");
    meta(&scratch, &["reconcile", "--yes", "--dir", &dir]).succeeded();
    assert_eq!(orphans(), "on");
    // The same by hand, for metadata that was set back by other means.
    server.stop();
    meta(&scratch, &["reconcile", "--hold-back", "--dir", &dir]).succeeded();
    assert_eq!(orphans(), "off");
}

#[test]
fn backup_wipe_restore() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = Server::start(&scratch);
    script("faults/dataset.py", &server, &scratch, &["fill", "kept"]);
    let dir = scratch.data().display().to_string();
    let file = scratch.path().join("backup").display().to_string();
    let made = meta(&scratch, &["backup", &file, "--json", "--dir", &dir]).json();
    let hold = made["hold"].as_str().expect("a hold").to_owned();
    meta(&scratch, &["backup", &file, "--dir", &dir]).refused("exists");
    let holds = meta(&scratch, &["holds", "--json", "--dir", &dir]).json();
    assert_eq!(holds["holds"][0]["id"], hold.as_str(), "{holds:#}");
    // What is deleted later is kept for the backup, and what is written later, by another process, is not known to it.
    let server = server.restart();
    script("faults/dataset.py", &server, &scratch, &["fill", "later"]);
    Client::python_program("aws", &server, &scratch)
        .args(&["s3", "rm", "--recursive", "s3://dataset/kept"])
        .succeed();
    server.finish_round("collect", LIMIT);
    meta(&scratch, &["restore", &file, "--dir", &dir]).refused("stop it first");
    server.stop();

    for number in 0..5 {
        let path = node(&scratch, number).join("meta");
        std::fs::remove_dir_all(path).expect("a replica can be removed");
    }
    let Err(refused) = Launch::dev(&scratch).start() else { panic!("it started without metadata") };
    assert!(refused.said.contains("meta restore"), "{}", refused.said);
    let restored = meta(&scratch, &["restore", &file, "--dir", &dir]).succeeded();
    assert!(restored.stderr.contains("revoke them again"), "{restored:?}");
    let server = Server::start(&scratch);
    script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
    verify(&scratch);

    // What was written after the backup has no record; it is kept until somebody has agreed.
    let status = meta(&scratch, &["status", "--json", "--dir", &dir]).json();
    assert_eq!(status["orphan_collection"], "off", "{status:#}");
    let found = meta(&scratch, &["reconcile", "--json", "--dir", &dir]).failed_json();
    assert!(found["unknown"]["shards"].as_u64() > Some(0), "{found:#}");
    meta(&scratch, &["reconcile", "--yes", "--dir", &dir]).succeeded();
    server.quiesce(LIMIT);
    script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
    verify(&scratch);
    meta(&scratch, &["holds", "--remove", &hold, "--dir", &dir]).succeeded();
    server.quiesce(LIMIT);
    server.stop();
    check(&scratch, &["--dir".to_owned(), dir]).assert_spotless();
}

/// The directory of the metadata may be on a disk of its own, or on any drive.
#[test]
fn losing_the_metadata_directory_changes_nobodys_keys() {
    let scratch = Scratch::new();
    let launch = Launch::serve(&scratch, &DRIVES).without_root_pair();
    started(&launch).stop();
    let file = scratch.path().join("meta/credentials.json");
    let keys = std::fs::read_to_string(&file).expect("keys were made");
    let lose = || std::fs::remove_dir_all(scratch.path().join("meta")).expect("removed");
    lose();
    // On some drives, too.
    for name in &DRIVES[..2] {
        std::fs::rename(scratch.path().join(name), scratch.path().join(format!("away-{name}")))
            .expect("moved");
    }
    started(&launch).stop();
    assert_eq!(std::fs::read_to_string(&file).expect("they are there again"), keys);
    // Without any copy they are not made anew.
    lose();
    for name in &DRIVES[2..] {
        let copy = scratch.path().join(name).join("meta/machine.copy.json");
        std::fs::remove_file(copy).expect("a copy");
    }
    let Err(refused) = launch.start() else { panic!("it made new keys") };
    assert!(refused.said.contains("no new keys were made"), "{}", refused.said);
    assert!(!file.exists());
}

/// What a restore with few drives leaves on the others is old, and the marker says so.
#[test]
fn a_restore_with_missing_drives_is_asked_for_and_replicas_of_before_are_refused() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let launch = Launch::serve(&scratch, &DRIVES);
    let server = started(&launch);
    script("faults/outage.py", &server, &scratch, &["fill"]);
    await_five(&server);
    let all = ["--meta", "meta", "--data", "a", "--data", "b", "--data", "c", "--data", "d"];
    let all = [&all[..], &["--data", "e"]].concat();
    meta(&scratch, &[&["backup", "backup"], &all[..]].concat()).succeeded();
    server.stop();
    let few = [&["restore", "backup"], &all[..6]].concat();
    let asked = meta(&scratch, &few);
    asked.refused("nothing was changed");
    assert!(asked.stderr.contains("are missing") && asked.stderr.contains("/e"), "{asked:?}");
    meta(&scratch, &[&few[..], &["--yes"]].concat()).succeeded();
    let Err(refused) = launch.start() else { panic!("it took one of the two") };
    let last = refused.said.lines().last().unwrap_or_default();
    assert!(last.contains("which is from before"), "{}", refused.said);
    for name in &DRIVES[2..] {
        let replica = scratch.path().join(name).join("meta/replica");
        std::fs::rename(&replica, replica.with_file_name("old")).expect("moved out of the way");
    }
    let server = started(&launch);
    script("faults/outage.py", &server, &scratch, &["back"]);
    await_five(&server);
    server.stop();
}

#[test]
fn a_damaged_backup_changes_nothing() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = Server::start(&scratch);
    script("faults/outage.py", &server, &scratch, &["fill"]);
    let dir = scratch.data().display().to_string();
    let file = scratch.path().join("backup");
    let name = file.display().to_string();
    meta(&scratch, &["backup", &name, "--dir", &dir]).succeeded();
    server.stop();
    let whole = std::fs::read(&file).expect("a backup");
    // Neither does a wish that cannot be met.
    let nowhere = "etcd://me:hunter2@127.0.0.1:1";
    for (wish, says) in
        [(["--metadata-replicas", "4"], "even"), (["--metadata", nowhere], "cannot be opened")]
    {
        let args = ["restore", name.as_str(), "--yes", "--dir", dir.as_str()];
        let refused = meta(&scratch, &[&args[..], &wish[..]].concat());
        refused.refused(says);
        assert!(!refused.stderr.contains("hunter2"), "{refused:?}");
        for number in 0..5 {
            let replica = node(&scratch, number).join("meta/replica/replica.json");
            assert!(replica.exists(), "nothing was put aside");
        }
    }
    for at in [3, whole.len() / 2, whole.len() - 1] {
        let mut damaged = whole.clone();
        damaged[at] ^= 1;
        std::fs::write(&file, damaged).expect("written");
        let refused = meta(&scratch, &["restore", &name, "--yes", "--dir", &dir]);
        refused.refused("cannot be used");
    }
    let server = Server::start(&scratch);
    script("faults/outage.py", &server, &scratch, &["back"]);
    server.stop();
}

#[test]
fn a_folder_of_another_cluster_is_refused() {
    soak::needs!(Python);
    let (ours, theirs) = (Scratch::new(), Scratch::new());
    for scratch in [&ours, &theirs] {
        let server = Server::start(scratch);
        script("faults/outage.py", &server, scratch, &["fill"]);
        server.stop();
    }
    let away = ours.path().join("away");
    std::fs::rename(node(&ours, 1), &away).expect("moved");
    std::fs::rename(node(&theirs, 1), node(&ours, 1)).expect("moved");
    let Err(refused) = Launch::dev(&ours).start() else { panic!("it mixed two clusters") };
    let last = refused.said.lines().last().unwrap_or_default();
    assert!(last.contains("another cluster") && last.contains("node-2"), "{}", refused.said);
    std::fs::rename(node(&ours, 1), node(&theirs, 1)).expect("moved back");
    std::fs::rename(&away, node(&ours, 1)).expect("moved back");
    // Only the replica is somebody else's.
    std::fs::rename(node(&ours, 1).join("meta"), &away).expect("moved");
    std::fs::rename(node(&theirs, 1).join("meta"), node(&ours, 1).join("meta")).expect("moved");
    let Err(refused) = Launch::dev(&ours).start() else { panic!("it mixed two clusters") };
    assert!(refused.said.contains("of cluster"), "{}", refused.said);
    std::fs::remove_dir_all(node(&ours, 1).join("meta")).expect("removed");
    std::fs::rename(&away, node(&ours, 1).join("meta")).expect("moved back");
    let server = Server::start(&ours);
    script("faults/outage.py", &server, &ours, &["back"]);
    await_five(&server);
    server.stop();
}

#[test]
fn wrong_wishes_are_refused_and_make_nothing() {
    for (args, says) in [
        (&["--metadata-replicas=2"][..], "even"),
        (&["--metadata-replicas=7"], "more than 5"),
        (&["--metadata-replicas=0"], "even"),
        (&["--nodes=3", "--metadata-replicas=5"], "at most 3"),
        (&["--metadata=mysql://me:hunter2@db"], "none of postgres://, mongodb:// and etcd://"),
        (&["--metadata=postgres://me:hunter2@127.0.0.1:1/none"], "cannot be opened"),
        (&["--metadata=etcd://me:hunter2@127.0.0.1:1"], "cannot be opened"),
        (&["--metadata=etcd://a", "--metadata-replicas=3"], "cannot be used with"),
    ] {
        let scratch = Scratch::new();
        let launch = args.iter().fold(Launch::dev(&scratch), |launch, arg| launch.arg(*arg));
        let Err(refused) = launch.start() else { panic!("{args:?} started") };
        assert!(refused.said.contains(says), "{args:?}: {}", refused.said);
        assert!(!refused.said.contains("hunter2"), "{}", refused.said);
        assert!(!scratch.data().join("node-1/drive.json").exists(), "{args:?}");
    }
}

#[test]
fn more_drives_bring_more_replicas() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    for (drives, replicas) in [(2, 1), (3, 3), (5, 5)] {
        let server = started(&Launch::serve(&scratch, &DRIVES[..drives]));
        let begin = Instant::now();
        let (health, bytes) = loop {
            let health = server.health();
            let voters = members(&health, "leader") + members(&health, "follower");
            let all = health["metadata"]["members"].as_array().into_iter().flatten();
            // A replica's size is measured in the background.
            let bytes: Vec<u64> = all.filter_map(|member| member["disk_bytes"].as_u64()).collect();
            let has_all = health["metadata"]["replicas"] == replicas && voters.max(1) == replicas;
            if has_all && bytes.is_empty() == (replicas == 1) {
                break (health, bytes);
            }
            assert!(begin.elapsed() < LIMIT, "{drives} drives: {health:#}\n{}", server.log());
            back_off(begin);
        };
        // Files that are made longer than what is in them do not count as such.
        assert!(bytes.iter().all(|bytes| (1..32 << 20).contains(bytes)), "{health:#}");
        script("faults/dataset.py", &server, &scratch, &["fill", &format!("of-{drives}")]);
        for earlier in [2, 3, 5].into_iter().filter(|earlier| *earlier <= drives) {
            script("faults/dataset.py", &server, &scratch, &["check", &format!("of-{earlier}")]);
        }
        server.stop();
    }
}

/// Directories of lost replicas that `meta status` shows.
fn set_aside(scratch: &Scratch) -> Vec<PathBuf> {
    let dir = scratch.data().display().to_string();
    let status = meta(scratch, &["status", "--json", "--dir", &dir]).json();
    let shown = status["set_aside"].as_array().cloned().unwrap_or_default();
    // The older of two may be half removed.
    let has_size = |aside: &Value| aside["bytes"].as_u64() > Some(0);
    assert!(shown.is_empty() || shown.iter().any(has_size), "{status:#}");
    shown.iter().map(|aside| aside["path"].as_str().expect("a path").into()).collect()
}

#[test]
fn a_lost_replica_is_set_aside_and_shown_and_only_the_newest_is_kept() {
    let scratch = Scratch::new();
    let mut server = started(&Launch::dev(&scratch));
    await_five(&server);
    assert!(set_aside(&scratch).is_empty());
    let mut before = Vec::new();
    for _ in 0..2 {
        server.kill9();
        let log = node(&scratch, 3).join("meta/replica/log");
        std::fs::remove_dir_all(log).expect("a log can be removed");
        server = server.restart();
        await_five(&server);
        let begin = Instant::now();
        let shown = loop {
            let shown = set_aside(&scratch);
            if shown.len() == 1 && shown != before {
                break shown;
            }
            assert!(begin.elapsed() < LIMIT, "{shown:?} and before {before:?}\n{}", server.log());
            std::thread::sleep(Duration::from_millis(200));
        };
        assert!(shown[0].starts_with(node(&scratch, 3)), "{shown:?}");
        before = shown;
    }
    server.stop();
}
