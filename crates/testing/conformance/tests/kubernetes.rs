//! The chart and the manual's procedures on a real control plane of Kubernetes: see `clients/suites/kubernetes`.

use std::path::Path;
use std::process::Command;

use conformance::{Scratch, server_binary};

/// The test is process 1 in these namespaces, so its servers see no other network and end with it.
const NAMESPACES: &str = "--map-root-user --net --mount --pid --fork --kill-child --mount-proc";

macro_rules! needs_a_control_plane {
    () => {
        soak::needs!(
            Python,
            Program("etcd"),
            Program("helm"),
            Program("ip"),
            Program("kube-apiserver"),
            Program("kubectl"),
            Program("openssl"),
            Namespaces(NAMESPACES)
        )
    };
}

/// Runs a class or a test of a module, which starts its own control plane.
fn run(module: &str, tests: &str) {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let scratch = Scratch::new();
    let mut python = Command::new("unshare");
    python.args(NAMESPACES.split(' ')).arg(here.join("../../../.venv/bin/python"));
    python.args(["-B", "-m", &format!("suites.kubernetes.{module}"), tests]).env_clear();
    python.env("PATH", std::env::var_os("PATH").unwrap_or_default());
    python.env("HOME", scratch.folder("home")).env("TMPDIR", scratch.folder("tmp"));
    python.env("AWS_EC2_METADATA_DISABLED", "true").env("UC_BINARY", server_binary());
    python.env("PYTHONPATH", here.join("clients"));
    let ended = python.output().expect("unshare starts");
    println!("{}", String::from_utf8_lossy(&ended.stdout));
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
}

#[test]
fn the_chart_refuses_the_values_that_the_api_server_refuses() {
    needs_a_control_plane!();
    run("values", "Values");
}

#[test]
fn each_printed_command_has_a_test() {
    needs_a_control_plane!();
    run("procedures", "Pages");
}

#[test]
fn a_backup_is_restored_after_drives_and_gateways_were_added() {
    needs_a_control_plane!();
    run("procedures", "Procedures.test_restore_with_more_drives_and_gateways");
}

#[test]
fn a_backup_is_restored_after_most_pods_have_lost_their_volumes() {
    needs_a_control_plane!();
    run("procedures", "Procedures.test_restore_after_most_pods_have_lost_their_volumes");
}

#[test]
fn a_failed_recovery_starts_no_empty_cluster_and_can_be_repeated() {
    needs_a_control_plane!();
    run("procedures", "Procedures.test_recovery_that_fails_at_first");
}

#[test]
fn restore_and_recovery_work_with_an_outside_store() {
    needs_a_control_plane!();
    run("procedures", "Procedures.test_restore_and_recovery_with_an_outside_store");
}

#[test]
fn data_outlives_lost_volumes_more_pods_and_an_uninstall() {
    needs_a_control_plane!();
    run("procedures", "Procedures.test_more_pods_lost_volumes_and_uninstall");
}

#[test]
fn a_pod_that_is_lost_while_drives_are_added_returns() {
    needs_a_control_plane!();
    run("procedures", "Procedures.test_adding_drives_while_a_pod_is_lost");
}
