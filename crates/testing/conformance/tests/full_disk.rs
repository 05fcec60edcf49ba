//! Drives that fill up: writes are refused at the watermark, reads and deletes go on, and writes are taken again once
//! the room has been given back.
#![allow(clippy::disallowed_methods)] // A test has files of its own.

use std::ops::Range;
use std::time::Duration;

use conformance::{Client, Launch, Scratch, Server};
use serde_json::Value;

use crate::lifecycle::{await_health, await_status};

const DRIVES: [&str; 3] = ["a", "b", "c"];
/// `--keep-free` of each drive: with the default of 256 MiB the drives would take more than the tests allow.
const RESERVE_MIB: u64 = 272;
const LIMIT: Duration = Duration::from_secs(60);

fn states(health: &Value) -> Vec<String> {
    let nodes = health["nodes"].as_array().cloned().unwrap_or_default();
    let drives =
        nodes.iter().flat_map(|node| node["drives"].as_array().cloned().unwrap_or_default());
    drives.map(|drive| drive["state"].as_str().unwrap_or_default().to_owned()).collect()
}

fn step(server: &Server, scratch: &Scratch, name: &str) -> Value {
    step_of("faults/full.py", server, scratch, name)
}

fn step_of(script: &str, server: &Server, scratch: &Scratch, name: &str) -> Value {
    let journal = scratch.path().join("journal").display().to_string();
    let told = Client::script(script, server, scratch).args(&[&journal, name]).succeed().report();
    println!("{name}: {told}");
    told
}

#[test]
fn full_drives_refuse_writes_and_nothing_else() {
    soak::needs!(Python);
    // With metadata apart: what is measured is the room for shards.
    fill_up(1, 48, 60..96);
}

#[test]
fn full_drives_with_replicas_of_the_metadata_refuse_writes_and_nothing_else() {
    soak::needs!(Python);
    fill_up(3, 96, 60..192);
}

/// Fills drives with so many MiB to give; how many MiB of objects that comes to.
fn fill_up(replicas: usize, mib: u64, comes_to_mib: Range<u64>) {
    let scratch = Scratch::new();
    let launch = Launch::serve(&scratch, &DRIVES).arg(format!("--metadata-replicas={replicas}"));
    let launch = launch.arg(format!("--keep-free={RESERVE_MIB}MiB"));
    let launch = launch.on_small_disks(&scratch, &DRIVES, RESERVE_MIB + mib);
    let Some(launch) = launch else {
        // Small file systems take rights that not every machine gives. The same is shown without them, on simulated
        // disks that fill up, by the tests of `shards` and `objects`.
        return;
    };
    let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
    let filled = step(&server, &scratch, "fill");
    let bytes = filled["bytes"].as_u64().unwrap_or(0);
    // Two of three shards are data, and large shards are refused a little early.
    assert!(comes_to_mib.contains(&(bytes >> 20)), "{bytes} bytes were taken");
    let health = await_health(&server, |health| states(health).iter().any(|state| state == "full"));
    assert_ne!(health["status"], "healthy", "{health:#}");
    step(&server, &scratch, "check");
    let refused = step(&server, &scratch, "refused");
    assert!(replicas > 1 || refused["missing"] == true, "it does not say how much: {refused}");
    step(&server, &scratch, "check");
    step(&server, &scratch, "empty");
    server.finish_round("collect", LIMIT);
    server.finish_round("compact", LIMIT);
    step(&server, &scratch, "written");
    assert_eq!(states(&await_status(&server, "healthy")), ["up"; 3]);
    assert!(!server.log().contains("panicked at"), "{}", server.log());
    server.stop();
}

/// Size of a file system for metadata alone, in MiB: room for some 100 MiB of records beside the reserve.
const META_MIB: u64 = 600;

#[test]
fn full_metadata_refuses_writes_takes_deletes_and_goes_on() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let launch = Launch::serve(&scratch, &DRIVES).arg("--metadata-replicas=1");
    let Some(launch) = launch.on_small_disks(&scratch, &["meta"], META_MIB) else {
        return;
    };
    let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
    let step = |name| step_of("faults/full_meta.py", &server, &scratch, name);
    await_status(&server, "healthy");
    if !soak::is_on() {
        // Large items bring the store part of the way in few requests.
        Client::script("tables/cold_table.py", &server, &scratch).arg("fill").succeed();
    }
    let filled = step("fill");
    assert!(filled["bytes"].as_u64() > Some(50 << 20), "{filled}");
    // A late merge can end both the refusals and the warning; the step then fills the store again.
    await_health(&server, |health| {
        step("refused");
        health["status"] == "unhealthy" && health["problems"].to_string().contains("nearly full")
    });
    step("empty");
    step("written");
    await_status(&server, "healthy");
    assert!(!server.log().contains("panicked at"), "{}", server.log());
    server.stop();
}
