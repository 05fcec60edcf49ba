//! `/health` says how many more drives may be lost, and an operator who relies on it loses nothing: also while drives are being
//! refilled, across restarts, and right after a loss.
#![allow(clippy::disallowed_methods)] // A test has a clock and files of its own.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use conformance::{Client, Launch, Noise, Scratch, Server, metric, post, undercroft};
use serde_json::Value;

use crate::lifecycle::{await_health, await_page, await_status};

/// For everything that was lost to be made again.
const REFILL_LIMIT: Duration = Duration::from_secs(120);
/// Of `dev`.
const NODES: u64 = 5;

fn dataset(server: &Server, scratch: &Scratch, step: &str, name: &str) {
    Client::script("faults/dataset.py", server, scratch).args(&[step, name]).succeed();
}

/// How many more drives `/health` lets go now.
fn allowed(server: &Server) -> u64 {
    server.health()["drives_may_be_lost_now"].as_u64().expect("a number of drives")
}

/// Waits until at least `count` more may go.
fn await_allowed(server: &Server, count: u64) -> u64 {
    let begin = Instant::now();
    loop {
        let now = allowed(server);
        if now >= count {
            return now;
        }
        let health = || server.health();
        assert!(
            begin.elapsed() < REFILL_LIMIT,
            "no loss allowed: {:#}\n{}",
            health(),
            server.log()
        );
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Removes the folder of a node: moved out of the way first, for a running server makes it again at once.
fn lose(scratch: &Scratch, number: u64) {
    let (folder, gone) =
        (scratch.data().join(format!("node-{}", number + 1)), scratch.path().join("gone"));
    match std::fs::rename(&folder, &gone) {
        Ok(()) => std::fs::remove_dir_all(&gone).expect("a folder can be removed"),
        // It was lost a moment ago, and is not made again yet.
        Err(error) => assert_eq!(error.kind(), ErrorKind::NotFound, "{error}"),
    }
}

fn drives_in(health: &Value, state: &str) -> usize {
    let nodes = health["nodes"].as_array().cloned().unwrap_or_default();
    let drives =
        nodes.iter().flat_map(|node| node["drives"].as_array().cloned().unwrap_or_default());
    drives.filter(|drive| drive["state"] == state).count()
}

fn pause(server: &Server, worker: &str) {
    let answer = post(server.admin(), &format!("/workers/{worker}/pause"));
    assert_eq!(answer.map(|answer| answer.status).ok(), Some(200));
}

/// Asserts that a start counts two drives as lost. The banner precedes the workers; `/health` may see a refill end.
fn assert_starts_with_two_lost(server: &Server) {
    let health = server.health();
    let allowed = health["drives_may_be_lost_now"].as_u64().expect("a number of drives");
    assert!(drives_in(&health, "refilling") as u64 + allowed <= 2, "{health:#}");
    server.await_log(
        "2 of 5 drives missing or being refilled. Everything can be read, and the store tolerates no further drive",
    );
}

#[test]
fn drives_that_were_made_again_count_as_lost_until_they_are_refilled() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = Server::start(&scratch);
    dataset(&server, &scratch, "fill", "kept");
    server.stop();
    [1, 3].into_iter().for_each(|number| lose(&scratch, number));
    let server = Server::start(&scratch);
    assert_starts_with_two_lost(&server);
    await_allowed(&server, 2);
    // Only a sweep ends a refill.
    pause(&server, "sweep");
    [0, 4].into_iter().for_each(|number| lose(&scratch, number));
    let health = await_health(&server, |health| {
        health["status"] == "degraded" && drives_in(health, "refilling") == 2
    });
    assert_eq!(health["drives_may_be_lost_now"], 0, "{health:#}");
    await_page(&server, "/metrics", |text| {
        metric(text, "undercroft_drive_state", &["state=\"refilling\""]) == Some(2.0)
    });
    // The next start finds no empty folders: it reads the marks on the drives. After a kill, all five would count as lost.
    server.stop();
    let server = Server::start(&scratch);
    assert_starts_with_two_lost(&server);
    await_allowed(&server, 1);
    lose(&scratch, 2);
    dataset(&server, &scratch, "check", "kept");
    await_allowed(&server, 2);
    server.await_healthy(REFILL_LIMIT);
    server.stop();
}

#[test]
fn a_forced_removal_does_not_hide_the_loss() {
    soak::needs!(Python);
    let (scratch, names) = (Scratch::new(), ["a", "b", "c", "d", "e", "f", "g"]);
    let launch = Launch::serve(&scratch, &names).arg("--metadata-replicas=1");
    let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
    dataset(&server, &scratch, "many", "8");
    assert_eq!(await_status(&server, "healthy")["geometry"], "5+2");
    ["sweep", "repair", "rebalance"].into_iter().for_each(|worker| pause(&server, worker));
    let ask = |args: &[&str]| undercroft(&scratch, &[args, &["--meta", "meta", "--json"]].concat());
    let drives = ask(&["drive", "list"]).json();
    let field = |at: usize, name: &str| drives[at][name].as_str().expect("a string").to_owned();
    let remove = |at| ask(&["drive", "remove", &field(at, "id"), "--forced"]);
    for at in [5, 6] {
        let gone = scratch.path().join(format!("gone-{at}"));
        std::fs::rename(scratch.path().join(field(at, "path")), gone).expect("moved");
    }
    await_health(&server, |health| drives_in(health, "away") == 2);
    remove(4).refused("objects would be lost");
    for at in [5, 6] {
        remove(at).succeeded();
        assert_eq!(allowed(&server), 0);
    }
    remove(4).refused("objects would be lost");
    let health = await_status(&server, "degraded");
    assert_eq!(health["drives_may_be_lost_now"], 0, "{health:#}");
    assert!(health["under_replicated"].as_u64() >= Some(8), "{health:#}");
    remove(4).refused("objects would be lost");

    // A drain loses nothing, so the server accepts it, and `status` names it.
    ask(&["drive", "drain", &field(4, "id")]).succeeded();
    let status: Value = serde_json::from_str(&ask(&["status"]).stdout).expect("JSON");
    assert_eq!(status["draining"][0]["drive"], drives[4]["id"], "{status:#}");
}

#[test]
fn metadata_replicas_leave_their_drives_before_these_can_be_removed() {
    let (scratch, mut names) = (Scratch::new(), vec!["a", "b", "c", "d", "e"]);
    let start = |names: &[&str]| {
        let launch = Launch::serve(&scratch, names).arg("--metadata-replicas=3");
        launch.start().unwrap_or_else(|refused| panic!("{}", refused.said))
    };
    let server = start(&names);
    let ask = |args: &[&str]| undercroft(&scratch, &[args, &["--meta", "meta", "--json"]].concat());
    let await_removal = |id: &str| {
        let begin = Instant::now();
        loop {
            let answer = ask(&["drive", "remove", id]);
            if answer.status.success() {
                return;
            }
            assert!(begin.elapsed() < REFILL_LIMIT, "{answer:?}\n{}", server.log());
            std::thread::sleep(Duration::from_millis(200));
        }
    };
    ask(&["key", "create", "--tenant", "kept"]).succeeded();
    let members = await_status(&server, "healthy")["metadata"]["members"].clone();
    let drives = ask(&["drive", "list"]).json();

    // Two of the three replicas: a majority.
    for member in members.as_array().expect("a list").iter().take(2) {
        let id = member["drive"].as_str().expect("an id");
        ask(&["drive", "disable", id]).succeeded();
        ask(&["drive", "remove", id]).refused("still has a replica of the metadata");
        ask(&["drive", "drain", id]).succeeded();
        await_removal(id);
        let now = server.health()["metadata"]["members"].clone();
        let mut running = now.as_array().into_iter().flatten().filter(|one| one["state"] != "down");
        assert!(running.all(|one| one["drive"] != id), "its replica still runs: {now:#}");
        let drive = drives.as_array().expect("a list").iter().find(|drive| drive["id"] == id);
        let path = scratch.path().join(drive.expect("listed")["path"].as_str().expect("a path"));
        std::fs::rename(&path, path.with_extension("pulled")).expect("moved");
        names.retain(|name| !path.ends_with(name));
    }
    server.stop();
    let server = start(&names);
    assert!(ask(&["tenant", "list"]).json().to_string().contains("kept"));
    await_status(&server, "healthy");
    server.stop();
}

#[test]
fn the_drive_with_the_only_metadata_store_cannot_be_removed() {
    let scratch = Scratch::new();
    let launch = Launch::subcommand(&scratch, "serve").arg("--data=a").arg("--data=b");
    let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
    let ask = |args: &[&str]| undercroft(&scratch, &[args, &["--data", "a", "--json"]].concat());
    let drives = ask(&["drive", "list"]).json();
    let is_first = |drive: &&Value| drive["path"].as_str().is_some_and(|path| path.ends_with("/a"));
    let first = drives.as_array().expect("a list").iter().find(is_first).expect("listed");
    let id = first["id"].as_str().expect("an id");
    ask(&["drive", "drain", id]).succeeded();
    ask(&["drive", "remove", id]).refused("the only copy of the metadata");
    ask(&["drive", "remove", id, "--forced"]).refused("the only copy of the metadata");
    ask(&["drive", "replace", id]).refused("the only copy of the metadata");
    let store = scratch.path().join("a/meta/kv");
    let hidden = store.with_extension("hidden");
    std::fs::rename(&store, &hidden).expect("moved");
    await_status(&server, "degraded");
    assert!(server.health()["problems"].to_string().contains("the next start will fail"));
    std::fs::rename(&hidden, &store).expect("moved back");
    server.stop();
}

#[test]
fn a_server_without_drives_takes_a_new_one_and_finds_its_metadata_in_it() {
    let scratch = Scratch::new();
    let launch = Launch::subcommand(&scratch, "serve").arg("--data=a").arg("--meta=b/meta");
    let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
    let ask =
        |args: &[&str]| undercroft(&scratch, &[args, &["--meta", "b/meta", "--json"]].concat());
    let lost = ask(&["drive", "list"]).json()[0].clone();
    ask(&["drive", "remove", lost["id"].as_str().expect("an id"), "--forced"]).succeeded();
    let path = scratch.path().join("b");
    let added = ask(&["drive", "add", path.to_str().expect("text")]).json();
    assert_eq!(added["node"], lost["node"]);
    let id = added["id"].as_str().expect("an id");
    ask(&["drive", "remove", id, "--forced"]).refused("the only copy of the metadata");
    server.stop();
}

/// Removes as many folders as may go, and at once again as many as `/health` then still lets go; running or stopped.
fn lose_what_is_allowed(mut server: Server, scratch: &Scratch, luck: &mut Noise) -> Server {
    let mut may_go = await_allowed(&server, 1);
    while may_go > 0 {
        let count = 1 + luck.below(may_go);
        let lost = luck.pick(count as usize, NODES);
        let is_running = luck.below(3) > 0;
        println!("{may_go} may be lost: {lost:?} go, running: {is_running}");
        if !is_running {
            server.kill9();
        }
        lost.into_iter().for_each(|number| lose(scratch, number));
        if !is_running {
            server = server.restart();
        }
        may_go = allowed(&server);
    }
    server
}

#[test]
fn whatever_health_lets_go_is_not_missed() {
    soak::needs!(Python);
    let (rounds, seed, scratch) = (soak::rounds(2, 100), soak::seed(), Scratch::new());
    println!("SOAK_ROUNDS={rounds} SOAK_SEED={seed} repeats this");
    let mut luck = Noise::new(seed);
    let mut server = Server::start(&scratch);
    dataset(&server, &scratch, "fill", "kept");
    for round in 0..rounds {
        println!("round {round}");
        server = lose_what_is_allowed(server, &scratch, &mut luck);
        // Written while drives are missing, and lost or read in the rounds that follow.
        let name = format!("new-{}", round % 3);
        dataset(&server, &scratch, "fill", &name);
        dataset(&server, &scratch, "check", "kept");
        dataset(&server, &scratch, "check", &name);
    }
    server.await_healthy(REFILL_LIMIT);
    dataset(&server, &scratch, "check", "kept");
    assert!(!server.log().contains("panicked at"), "{}", server.log());
    server.stop();
}
