//! Whole programs run the examples of `docs/start/clients.md`, with one address: see `clients/suites/programs`.

use conformance::{Client, Launch, Scratch, Server};

use crate::feeds::{Site, under_kills};
use crate::keys::started;

fn run_example(script: &str) {
    let site = Site::start();
    Client::script(script, &site.server, &site.scratch).succeed();
    site.finish();
}

#[test]
fn opentofu_applies_the_example_and_then_plans_no_change() {
    soak::needs!(Python, Pinned("tofu"), Pinned("aws-provider"));
    run_example("programs/opentofu.py");
}

#[test]
fn terragrunt_bootstraps_its_state_over_tls() {
    soak::needs!(Python, Pinned("tofu"), Pinned("terragrunt"));
    let scratch = Scratch::new();
    let server = started(&Launch::one_drive(&scratch).arg("--tls-self-signed"));
    let authority = scratch.data().join("meta/tls/ca.pem").display().to_string();
    let script = Client::script("programs/terragrunt.py", &server, &scratch);
    script.env("AWS_CA_BUNDLE", &authority).succeed();
    server.stop();
}

#[test]
fn celery_loses_no_task_while_machines_are_killed() {
    soak::needs!(Python, Pinned("workers"));
    let celery = |server: &Server, scratch: &Scratch| {
        Client::script("programs/celery_kill.py", server, scratch)
    };
    let (report, servers, _machines) = under_kills(celery, &[]);
    drop(servers);
    assert!(report["tasks"].as_u64() >= Some(1000), "{report}");
}

#[test]
fn dramatiq_runs_delays_and_retries_messages() {
    soak::needs!(Python, Pinned("workers"));
    run_example("programs/dramatiq_jobs.py");
}

/// Only `make soak` installs these programs.
#[test]
fn in_a_soak_pyiceberg_keeps_a_table_that_duckdb_queries() {
    if soak::is_on() {
        soak::needs!(Python, Pinned("iceberg"));
        run_example("programs/iceberg.py");
    }
}
