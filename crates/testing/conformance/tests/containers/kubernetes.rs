//! The chart and the manual's procedures on a real control plane of Kubernetes: see `clients/suites/kubernetes`.

use super::{NAMESPACES, run_isolated};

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
    run_isolated(&format!("kubernetes.{module}"), &[tests]);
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
