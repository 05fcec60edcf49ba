//! The compose files, the chart, the alerts and the dashboard in `deploy/`: see `clients/suites/deploy`.

use std::path::Path;
use std::process::Command;

use conformance::{Scratch, server_binary};

/// Runs one class of a script, which starts its own servers.
fn run(script: &str, class: &str) {
    let (here, scratch) = (Path::new(env!("CARGO_MANIFEST_DIR")), Scratch::new());
    let mut python = Command::new(here.join("../../../.venv/bin/python"));
    python.arg("-B").arg(here.join("clients/suites/deploy").join(script)).arg(class).env_clear();
    python.env("PATH", std::env::var_os("PATH").unwrap_or_default());
    python.env("HOME", scratch.folder("home")).env("TMPDIR", scratch.folder("tmp"));
    python.env("AWS_EC2_METADATA_DISABLED", "true").env("UC_BINARY", server_binary());
    python.env("PYTHONPATH", here.join("clients"));
    let ended = python.output().expect("Python starts: run `cargo xtask setup`");
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
}

#[test]
fn the_chart_and_the_manifests_validate() {
    soak::needs!(Python, Program("helm"));
    run("deploy.py", "Chart");
    run("chart_options.py", "ChartOptions");
}

#[test]
fn alerts_fire_and_queries_parse() {
    soak::needs!(Python, Program("promtool"));
    run("deploy.py", "Monitoring");
}

#[test]
fn containers_form_clusters_from_a_shared_secret() {
    soak::needs!(
        Python,
        Program("helm"),
        Program("openssl"),
        Namespaces("--map-root-user --pid --fork")
    );
    run("deploy.py", "Clusters");
}

#[test]
fn a_cluster_forms_before_it_is_ready_replaces_a_volume_and_stops_in_time() {
    soak::needs!(Python);
    run("forming.py", "Forming");
}

#[test]
fn pools_of_gateways_serve_and_leave_nothing_behind() {
    soak::needs!(Python, Program("helm"));
    run("gateways.py", "GatewayPools");
}
