//! The move from MinIO: `mirror`, the dialect and `mc admin`. The scripts start their own servers, and real peers.

use conformance::{Client, Launch, Scratch, server_binary};

use crate::keys::started;

/// The most servers that a script runs at once.
const PORTS: usize = 4;

pub(crate) fn pass(script: &str, classes: &[&str]) {
    // A client takes its environment from a server.
    let scratch = Scratch::new();
    let server = started(&Launch::one_drive(&scratch));
    let ports = [(); PORTS].map(|()| servers::free_port().to_string()).join(" ");
    let script = Client::script(script, &server, &scratch).args(classes);
    server.stop();
    let finished = script
        .env("UC_BINARY", &server_binary().display().to_string())
        .env("UC_FREE_PORTS", &ports)
        .env("UC_SEED", &soak::seed().to_string())
        .succeed();
    assert!(!finished.stdout.contains("ran 0 "), "{finished}");
}

#[test]
fn minio_moves_in_under_kills_and_from_its_drives() {
    soak::needs!(Python, Program("minio"), Program("mc"));
    pass("minio/mirror_suite.py", &["Move"]);
}

#[test]
fn a_mirror_names_what_it_cannot_carry() {
    soak::needs!(Python, Program("minio"), Program("mc"));
    pass("minio/mirror_suite.py", &["Unreadable", "Directories", "Failures"]);
}

#[test]
fn a_mirror_refuses_overlaps_asks_and_repairs() {
    soak::needs!(Python);
    pass("minio/losses_suite.py", &[]);
}

#[test]
fn replication_undoes_no_repair_and_releases_no_withheld_deletion() {
    soak::needs!(Python);
    pass("feeds/undoing_suite.py", &[]);
}

#[test]
fn an_aged_minio_is_read_from_its_drives() {
    soak::needs!(Python, Program("minio"));
    pass("minio/drives_suite.py", &[]);
}

#[test]
fn a_bucket_moves_from_minio_and_back() {
    soak::needs!(Python, Program("minio"));
    pass("minio/peers_suite.py", &["RoundTrip.test_minio"]);
}

#[test]
fn a_bucket_moves_from_garage_and_back() {
    soak::needs!(Python, Program("garage"));
    pass("minio/peers_suite.py", &["RoundTrip.test_garage"]);
}

#[test]
fn a_bucket_moves_from_seaweedfs_and_back() {
    soak::needs!(Python, Program("weed"));
    pass("minio/peers_suite.py", &["RoundTrip.test_seaweedfs"]);
}

#[test]
fn the_guide_works_and_later_runs_keep_the_targets_changes() {
    soak::needs!(Python, Program("minio"), Program("mc"));
    pass("minio/cutover_suite.py", &[]);
}

#[test]
fn mc_and_the_dialect_work_as_with_minio() {
    soak::needs!(Python, Program("mc"));
    pass("minio/dialect_suite.py", &[]);
}
