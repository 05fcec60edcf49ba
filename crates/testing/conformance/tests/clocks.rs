//! Machines whose clock is wrong: they remove nothing because its time has come.
#![allow(clippy::disallowed_methods)] // A test has a clock and files of its own.

use std::process::Command;
use std::time::{Duration, Instant};

use conformance::{Launch, Place, Scratch, Server, get, meta, post, undercroft};
use serde_json::Value;

use crate::lifecycle::await_health;

const DAY_S: u64 = 24 * 3600;

/// Builds the library that shifts a clock by `UC_CLOCK_AHEAD_S`, and returns its path for `LD_PRELOAD`.
pub(crate) fn build_wrong_clock(scratch: &Scratch) -> String {
    let library = scratch.path().join("wrong_clock.so");
    let source = scratch.path().join("wrong_clock.c");
    std::fs::write(&source, include_str!("clocks/wrong_clock.c")).expect("written");
    let built = Command::new("cc")
        .args(["-std=gnu11", "-O1", "-Wall", "-Werror", "-shared", "-fPIC", "-o"])
        .args([&library, &source])
        .status();
    assert!(built.expect("a C compiler is there").success(), "the clock does not build");
    library.display().to_string()
}

/// Starts a server whose clock is so many days ahead, on a machine without a time server.
fn start(scratch: &Scratch, days_ahead: u64) -> Server {
    start_ahead(Launch::serve(scratch, &["drive"]), scratch, days_ahead)
}

/// The same for any `launch`, with the library that was built in `scratch`.
fn start_ahead(launch: Launch, scratch: &Scratch, days_ahead: u64) -> Server {
    let launch = launch
        .env("LD_PRELOAD", &scratch.path().join("wrong_clock.so").display().to_string())
        .env("UC_CLOCK_AHEAD_S", &(days_ahead * DAY_S).to_string());
    launch.start().unwrap_or_else(|refused| panic!("{}:\n{}", refused.status, refused.said))
}

/// What a background worker does, once it has done something.
fn clock_worker(server: &Server) -> Value {
    let begin = Instant::now();
    loop {
        let answer = get(server.admin(), "/workers").expect("the admin face answers");
        let workers: Value = serde_json::from_slice(&answer.body).expect("JSON");
        let all = workers["workers"].as_array().expect("workers");
        let found = all.iter().find(|worker| worker["name"] == "clock").expect("the worker");
        if found["steps"].as_u64() > Some(0) && found["state"] != "running" {
            return found.clone();
        }
        assert!(begin.elapsed() < Duration::from_secs(60), "{found:#}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn an_ephemeral_gateway_confirms_no_clock() {
    let scratch = Scratch::new();
    build_wrong_clock(&scratch);
    let url = Place::Here.url();
    let joining = |launch: Launch, own: &str| {
        let launch = launch.arg("--node-url").arg(own).arg("--join").arg(&url);
        launch.env("UNDERCROFT_JOIN_SECRET", "a-secret-of-this-test-0123456789abcdef")
    };
    let machine = joining(Launch::serve(&scratch, &["drive"]), &url);
    start_ahead(machine.clone(), &scratch, 0).stop();
    let server = start_ahead(machine, &scratch, 9);
    let home = Scratch::new();
    let gateway = joining(Launch::serve(&home, &[]), &Place::Here.url()).arg("--ephemeral");
    let _gateway = start_ahead(gateway, &scratch, 9);

    let dir = scratch.path().join("meta").display().to_string();
    let ask = |words: [&str; 2]| {
        undercroft(&scratch, &[words.as_slice(), &["--json", "--meta", &dir]].concat()).json()
    };
    let is_up = |node: &&Value| node["is_up"] == true;
    await_health(&server, |_| {
        ask(["node", "list"]).as_array().expect("nodes").iter().filter(is_up).count() == 2
    });
    let before = clock_worker(&server)["steps"].as_u64();
    server.run_worker("clock");
    await_health(&server, |_| clock_worker(&server)["steps"].as_u64() > before);
    assert_eq!(ask(["clock", "status"])["is_believed"], false);
}

#[test]
fn a_clock_that_starts_days_ahead_ends_no_hold_of_a_backup() {
    let scratch = Scratch::new();
    build_wrong_clock(&scratch);

    let dir = scratch.path().join("meta").display().to_string();
    let holds = || {
        let holds = meta(&scratch, &["holds", "--json", "--meta", &dir]).json();
        holds["holds"].as_array().expect("holds").len()
    };
    let server = start(&scratch, 0);
    assert_eq!(clock_worker(&server)["state"], "idle", "a clock that just runs is believed");
    let file = scratch.path().join("backup").display().to_string();
    meta(&scratch, &["backup", &file, "--retain", "2d", "--meta", &dir]).succeeded();
    server.stop();

    let server = start(&scratch, 9);
    assert_eq!(holds(), 1, "the hold stands: {}", server.log());
    let worker = clock_worker(&server);
    assert_eq!(worker["state"], "failed", "{worker:#}");
    let why = worker["last_error"].as_str().expect("a reason");
    assert!(why.contains("undercroft clock confirm"), "{why}");
    await_health(&server, |health| health.to_string().contains("undercroft clock confirm"));
    let clock = undercroft(&scratch, &["clock", "status", "--json", "--meta", &dir]).json();
    assert_eq!(clock["is_believed"], false, "{clock:#}");
    // The command stores the confirmation, not the worker.
    post(server.admin(), "/workers/clock/pause").expect("paused");
    let clock = undercroft(&scratch, &["clock", "confirm", "--json", "--meta", &dir]).json();
    assert_eq!(clock["is_believed"], true, "{clock:#}");
    assert!(clock["certain_ms"].as_u64() >= clock["now_ms"].as_u64(), "{clock:#}");
    server.stop();
    let server = start(&scratch, 9);
    assert_eq!(holds(), 0, "by a clock that is right it has ended");
    server.stop();
}
