//! A data directory of the S3 core, whose metadata is one store, starts on today's program: its metadata moves to
//! replicas, whatever interrupts that, and every byte is there.
#![allow(clippy::disallowed_methods)] // A test has a clock and files of its own.

use std::path::{Path, PathBuf};
use std::time::Duration;

use conformance::{Client, Launch, Noise, Scratch, Server, meta, unpack_golden};

use crate::lifecycle::await_health;

const GOLDEN: &str = "s3-core.tar.xz";
/// For a start that moves metadata to be killed at the moment that was meant.
const LIMIT: Duration = Duration::from_secs(60);

fn golden(server: &Server, scratch: &Scratch, step: &str) {
    Client::script("formats/golden.py", server, scratch).arg(step).succeed();
}

fn started(launch: &Launch) -> Server {
    launch.start().unwrap_or_else(|refused| panic!("{}\n{}", refused.status, refused.said))
}

fn single(scratch: &Scratch) -> PathBuf {
    scratch.data().join("meta/kv")
}

fn marker(scratch: &Scratch) -> String {
    std::fs::read_to_string(scratch.data().join("meta/engine.json")).unwrap_or_default()
}

fn replica(scratch: &Scratch, node: u32) -> PathBuf {
    scratch.data().join(format!("node-{node}/meta/replica"))
}

fn bytes_below(path: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(path) else { return 0 };
    let sizes = entries.filter_map(Result::ok).map(|entry| match entry.file_type() {
        Ok(kind) if kind.is_dir() => bytes_below(&entry.path()),
        _ => entry.metadata().map_or(0, |found| found.len()),
    });
    sizes.sum()
}

/// Expects five replicas in use, and everything there.
fn assert_moved(server: &Server, scratch: &Scratch) {
    golden(server, scratch, "check");
    let health = await_health(server, |health| health["metadata"]["available"] == true);
    assert_eq!(
        (&health["metadata"]["engine"], &health["metadata"]["replicas"]),
        (&"raft".into(), &5.into()),
        "{health:#}"
    );
    assert!(marker(scratch).contains("replicas"), "{}", marker(scratch));
}

#[test]
fn a_store_of_the_s3_core_moves_to_replicas_by_itself() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    unpack_golden(GOLDEN, &scratch);
    let launch = Launch::dev(&scratch);
    let server = started(&launch);
    server.await_log("moved from a single store to 5 replicas");
    assert_moved(&server, &scratch);
    server.await_healthy(LIMIT);
    assert!(single(&scratch).exists(), "the former store is kept until the next start");
    let dir = scratch.data().display().to_string();
    let verified = meta(&scratch, &["verify", "--json", "--dir", &dir]).json();
    assert_eq!(verified["status"], "clean", "{verified:#}");
    server.stop();

    let server = started(&launch);
    assert_moved(&server, &scratch);
    assert!(!single(&scratch).exists(), "the former store is not needed any more");
    golden(&server, &scratch, "finish");
    server.stop();
    let checked = conformance::check(&scratch, &["--dir".to_owned(), dir]);
    checked.assert_spotless();
}

#[test]
fn one_replica_that_was_asked_for_stays_a_single_store() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    unpack_golden(GOLDEN, &scratch);
    let server = started(&Launch::dev(&scratch).arg("--metadata-replicas=1"));
    golden(&server, &scratch, "check");
    await_health(&server, |health| health["metadata"]["engine"] == "lsm");
    server.stop();
    assert!(single(&scratch).exists() && !replica(&scratch, 1).exists());
    // Three are asked for later.
    let server = started(&Launch::dev(&scratch).arg("--metadata-replicas=3"));
    golden(&server, &scratch, "check");
    await_health(&server, |health| health["metadata"]["replicas"] == 3);
    server.stop();
}

/// A step's name, and whether it is reached.
type Moment<'a> = (&'static str, Box<dyn Fn() -> bool + 'a>);

/// What can be seen from outside when each step of a move is reached.
fn moments(scratch: &Scratch) -> Vec<Moment<'_>> {
    let has = |node: u32| replica(scratch, node).join("replica.json").exists();
    let grown = |bytes: u64| (1..=5).any(|node| bytes_below(&replica(scratch, node)) > bytes);
    vec![
        ("the store is opened", Box::new(|| single(scratch).join("lock").exists())),
        // Either `moving_to_replicas` or the later marker: a starved test can miss the whole move.
        ("the move is marked", Box::new(|| marker(scratch).contains("replicas"))),
        ("there is one replica", Box::new(move || (1..=5).any(has))),
        ("there are all replicas", Box::new(move || (1..=5).all(has))),
        ("records were copied", Box::new(move || grown(60_000))),
        ("more records were copied", Box::new(move || grown(140_000))),
        ("the switch was made", Box::new(|| marker(scratch).contains("\"replicas\""))),
    ]
}

#[test]
fn a_move_that_is_killed_at_any_step_is_done_again() {
    soak::needs!(Python);
    for step in 0..moments(&Scratch::new()).len() {
        let scratch = Scratch::new();
        unpack_golden(GOLDEN, &scratch);
        let launch = Launch::dev(&scratch);
        let moments = moments(&scratch);
        let (name, when) = &moments[step];
        assert!(launch.start_and_kill_when(LIMIT, when), "never: {name}");
        println!("killed when {name}: {}", marker(&scratch).replace('\n', " "));
        let server = started(&launch);
        assert_moved(&server, &scratch);
        server.stop();
        let server = started(&launch);
        assert_moved(&server, &scratch);
        assert!(!single(&scratch).exists(), "{name}");
        server.stop();
    }
}

#[test]
fn a_move_that_is_killed_again_and_again_comes_to_its_end() {
    soak::needs!(Python);
    let (scratch, mut luck) = (Scratch::new(), Noise::of_this_run());
    unpack_golden(GOLDEN, &scratch);
    let launch = Launch::dev(&scratch);
    for _ in 0..12 {
        launch.start_and_kill(Duration::from_millis(luck.below(1500)));
    }
    let server = started(&launch);
    assert_moved(&server, &scratch);
    golden(&server, &scratch, "finish");
    server.stop();
}
