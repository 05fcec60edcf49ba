//! What clients and operators meet after the metadata went back, by each procedure of the manual.
#![allow(clippy::disallowed_methods)] // A test has files of its own.

use std::process::Command;

use conformance::{Client, Launch, Machine, Place, Scratch, Server, undercroft};

fn shell(scratch: &Scratch, command: &str) {
    let status = Command::new("sh").args(["-c", command]).current_dir(scratch.path()).status();
    assert!(status.expect("a shell").success(), "{command}");
}

#[test]
fn no_number_that_clients_saw_repeats_or_falls() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let seen = scratch.path().join("seen.json").display().to_string();
    let start = || Launch::serve(&scratch, &["a", "b", "c"]).start().expect("it starts");
    let clients = |server: &Server, action: &str| {
        Client::script("metadata/numbers_seen.py", server, &scratch)
            .args(&[action, &seen])
            .succeed();
    };
    let write = || {
        let server = start();
        clients(&server, "write");
        server.stop();
    };
    let meta = |args: &[&str]| {
        let place = ["--meta=meta", "--data=a", "--data=b", "--data=c"];
        undercroft(&scratch, &[&["meta"], args, &place].concat()).succeeded();
    };
    let server = start();
    clients(&server, "begin");
    meta(&["backup", "backup"]);
    server.stop();
    shell(&scratch, "mkdir cold && cp -a --sparse=always a b c meta cold");
    write();

    for _ in 0..2 {
        meta(&["restore", "backup", "--yes"]);
        write();
    }
    for procedure in [&["reconcile", "--hold-back"][..], &["restore", "--force-from=a", "--yes"]] {
        shell(&scratch, "rm -r a b c meta && cp -a --sparse=always cold/* .");
        meta(procedure);
        write();
    }
}

#[test]
fn a_restore_does_not_wait_for_a_machine_that_its_backup_knows_as_removed() {
    let first = Machine::first(Place::Here);
    let server = first.start();
    let gateway = first.invite_gateway(Place::Here);
    let gateway_server = gateway.start();
    let id = gateway.node();
    let files = first.home.path().join("meta/node.json");
    let names_gateway = || std::fs::read_to_string(&files).is_ok_and(|text| text.contains(&id));
    first.await_answer(&["node", "list"], |_| names_gateway());
    gateway_server.stop();
    // The machine's files as they are when it stops before it has followed the removal.
    shell(&first.home, "cp meta/node.json node.before");
    first.ask(&["node", "remove", &id, "--forced"]);
    first.ask(&["meta", "backup", "backup"]);
    server.stop();
    // Without its former replica, nothing but the backup tells that the gateway has left.
    shell(&first.home, "cp node.before meta/node.json && rm -r drive/meta/replica");

    first.ask(&["meta", "restore", "backup", "--yes", "--data=drive"]);
    first.start().stop();
}
