//! Batches, snapshots, forks, Select, inventories, functions and the backups of tables, with their usual clients.

use conformance::{Launch, Scratch, Server};

use crate::feeds::{LOOPBACK, Site, meta_in, pass, script, under_kills};
use crate::keyring::ask;
use crate::keys::started;

fn suite(name: &str) {
    let site = Site::start();
    pass(script(name, &site.server, &site.scratch));
    site.finish();
}

#[test]
fn bundles_snapshots_inventories_and_functions_work_with_their_clients() {
    soak::needs!(Python);
    suite("datasets/datasets_suite.py");
}

#[test]
fn select_agrees_with_duckdb() {
    soak::needs!(Python);
    suite("datasets/select_suite.py");
}

#[test]
fn select_keeps_the_values_of_every_type() {
    soak::needs!(Python);
    suite("datasets/select_types.py");
}

#[test]
fn tables_are_backed_up_restored_exported_and_imported() {
    soak::needs!(Python);
    suite("tables/table_backups.py");
}

#[test]
fn transfers_of_tables_act_as_their_caller_and_end_with_a_result_or_a_cause() {
    soak::needs!(Python);
    let scratch = Scratch::with_other_account();
    let audit = scratch.data().with_extension("audit").display().to_string();
    let launch = Launch::one_drive(&scratch).arg(format!("--audit-log={audit}"));
    let server = started(&launch);
    let suite = script("tables/table_transfers.py", &server, &scratch);
    pass(suite.env("UC_AUDIT_LOG", &audit).env("UC_ADMIN", server.admin()));
    Site { server, scratch }.finish();
}

#[test]
fn snapshots_and_restores_are_exact_while_machines_are_killed() {
    soak::needs!(Python);
    let writers = |server: &_, scratch: &_| script("datasets/datasets_kill.py", server, scratch);
    let (report, servers, _machines) = under_kills(writers, &[]);
    drop(servers);
    assert!(report["snapshots"].as_u64() >= Some(5), "{report}");
    assert!(report["transfers"].as_u64() >= Some(100), "{report}");
}

#[test]
fn snapshots_and_backups_begin_with_the_upgrade_and_survive_a_restore() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let launch = Launch::serve(&scratch, &["a"]).arg(LOOPBACK);
    let step = |server: &Server, name: &str| {
        let script = script("datasets/datasets_restore.py", server, &scratch).arg(name);
        pass(script.env("UC_META", &meta_in(scratch.path())));
    };
    started(&launch.clone().arg("--speaks=2")).stop();
    let server = started(&launch);
    step(&server, "BeforeFinalize");
    ask(&scratch, "upgrade finalize").succeeded();
    step(&server, "AfterFinalize");
    server.stop();
    ask(&scratch, "meta restore saved.backup --yes --data=a").succeeded();
    let server = started(&launch);
    step(&server, "AfterRestore");
    ask(&scratch, "meta verify").succeeded();
    server.stop();
}
