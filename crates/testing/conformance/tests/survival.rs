//! Drives lost and damaged while the server is stopped, big streams: what can be read is read, what cannot says so, and
//! no wrong byte is ever given out.
#![allow(clippy::disallowed_methods)] // A test has files of its own.

use conformance::{Client, Launch, Scratch, Server, flip_bits, metric};
use serde_json::Value;

use crate::lifecycle::{await_health, await_status};

fn script(name: &str, server: &Server, scratch: &Scratch, args: &[&str]) -> Value {
    Client::script(name, server, scratch).args(args).succeed().report()
}

const DRIVES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// `serve` on [`DRIVES`], which leaves what is missing alone.
fn served(scratch: &Scratch) -> Server {
    start(&Launch::serve(scratch, &DRIVES))
}

/// With metadata in a single store beside the drives: it bears the loss of any of them.
fn served_with_metadata_apart(scratch: &Scratch) -> Server {
    start(&Launch::serve(scratch, &DRIVES).arg("--metadata-replicas=1"))
}

fn start(launch: &Launch) -> Server {
    match launch.start() {
        Ok(server) => server,
        Err(refused) => panic!("{}\n{}", refused.status, refused.said),
    }
}

/// How many drives are in this state.
fn drives(health: &Value, state: &str) -> usize {
    let nodes = health["nodes"].as_array().cloned().unwrap_or_default();
    let drives = nodes.iter().flat_map(|node| node["drives"].as_array().into_iter().flatten());
    drives.filter(|drive| drive["state"] == state).count()
}

#[test]
fn two_of_five_drives_lost_and_then_a_third() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = served_with_metadata_apart(&scratch);
    script("faults/dataset.py", &server, &scratch, &["fill", "whole"]);
    await_status(&server, "healthy");
    server.stop();

    let lose = |drive: &str| {
        std::fs::remove_dir_all(scratch.path().join(drive)).expect("a drive can be removed");
    };
    lose("b");
    lose("d");
    let server = served_with_metadata_apart(&scratch);
    await_health(&server, |health| health["status"] == "degraded" && drives(health, "away") == 2);
    server.await_log("DEGRADED");
    script("faults/dataset.py", &server, &scratch, &["check", "whole"]);
    // Three drives are left: writes use a smaller geometry that still has parity.
    script("faults/dataset.py", &server, &scratch, &["fill", "three"]);
    script("faults/dataset.py", &server, &scratch, &["check", "three"]);
    let metrics = conformance::get(server.admin(), "/metrics").expect("metrics").text();
    assert!(
        metric(&metrics, "undercroft_degraded_reads_total", &[]).is_some_and(|n| n > 0.0),
        "{metrics}"
    );
    server.stop();

    lose("a");
    let mut server = served_with_metadata_apart(&scratch);
    let health = await_health(&server, |health| drives(health, "away") == 3);
    assert!(health["problems"].to_string().contains("than the parity covers"), "{health:#}");
    assert_eq!(health["status"], "unhealthy", "{health:#}");
    assert_eq!(conformance::get(server.admin(), "/health").expect("an answer").status, 503);
    // What was cut 3+2 is beyond reach, and says so; what is inline is not touched by drives at all.
    let found = script("faults/dataset.py", &server, &scratch, &["survey", "whole"]);
    let failed = found["failed_keys"].as_array().cloned().unwrap_or_default();
    assert!(failed.iter().any(|key| key == "size-3145729"), "{found}");
    for inline in ["size-0", "size-1", "size-1024"] {
        assert!(failed.iter().all(|key| key != inline), "{inline} failed: {found}");
    }
    // What was written onto three drives as 2+1 bears the loss of one.
    script("faults/dataset.py", &server, &scratch, &["check", "three"]);
    assert!(server.is_up());
    server.stop();
}

#[test]
fn drives_that_come_back_are_whole_again() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = served(&scratch);
    script("faults/dataset.py", &server, &scratch, &["fill", "before"]);
    server.stop();
    let (there, away) = (scratch.path().join("c"), scratch.path().join("away"));
    std::fs::rename(&there, &away).expect("a drive can be moved away");
    std::fs::create_dir(&there).expect("a mount point");
    let server = served(&scratch);
    await_status(&server, "degraded");
    script("faults/dataset.py", &server, &scratch, &["fill", "meanwhile"]);
    server.stop();
    // An empty folder where a drive was is a drive that is not mounted, never a new drive.
    assert_eq!(std::fs::read_dir(&there).expect("a folder").count(), 0, "something was made in it");
    std::fs::remove_dir(&there).expect("an empty folder can be removed");
    std::fs::rename(&away, &there).expect("a drive can be moved back");
    let server = served(&scratch);
    await_health(&server, |health| drives(health, "up") == 5);
    script("faults/dataset.py", &server, &scratch, &["check", "before"]);
    script("faults/dataset.py", &server, &scratch, &["check", "meanwhile"]);
    server.stop();
}

#[test]
fn damaged_shards_give_no_wrong_byte() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = Server::start(&scratch);
    script("faults/dataset.py", &server, &scratch, &["fill", "whole"]);
    await_status(&server, "healthy");
    server.stop();
    for node in ["node-1", "node-5"] {
        assert!(flip_bits(&scratch.data().join(node), 2000) > 0, "nothing to damage");
    }
    let server = Server::start(&scratch);
    // Two drives with damage everywhere: everything still reads back.
    script("faults/dataset.py", &server, &scratch, &["check", "whole"]);
    // Their replicas are damaged too. While those have a vote, a third loss leaves no majority.
    await_health(&server, |health| {
        let members = health["metadata"]["members"].as_array();
        members.is_some_and(|all| all.len() >= 3 && all.iter().all(|one| one["state"] != "down"))
    });
    server.stop();
    assert!(flip_bits(&scratch.data().join("node-3"), 2000) > 0, "nothing to damage");
    let mut server = Server::start(&scratch);
    // A third: whatever cannot be read must say so.
    script("faults/dataset.py", &server, &scratch, &["survey", "whole"]);
    assert!(server.is_up());
    let said = server.log();
    assert!(!said.contains("panicked at"), "a worker panicked:\n{said}");
    server.stop();
}

#[test]
fn a_large_object_streams_through_little_memory() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = Server::start(&scratch);
    let found = script(
        "requests/stream.py",
        &server,
        &scratch,
        &soak::size(["320", "320"], ["1024", "512"]),
    );
    println!("{found}");
    server.stop();
}
