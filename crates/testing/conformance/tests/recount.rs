//! A store of format 2 is recounted under writes, and `status` explains its raw space.

use conformance::{Client, Launch, Scratch, Server, server_binary};
use serde_json::Value;

use crate::keyring::{ask, assert_says};
use crate::keys::started;
use crate::lifecycle::await_health;

const MIB: u64 = 1 << 20;

fn client(server: &Server, scratch: &Scratch, step: &str) {
    Client::script("usage/recount.py", server, scratch)
        .env("UC_PROGRAM", &server_binary().display().to_string())
        .env("UC_META", &scratch.path().join("meta").display().to_string())
        .arg(step)
        .succeed();
}

#[test]
fn an_older_store_is_recounted_under_writes_and_explains_its_space() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let launch = Launch::serve(&scratch, &["a", "b"]);
    let server = started(&launch.clone().arg("--speaks=2"));
    client(&server, &scratch, "fill");
    server.stop();

    let server = started(&launch);
    assert_says(&ask(&scratch, "job list"), "There are no jobs.");
    ask(&scratch, "job start recount").refused("upgrade finalize");
    ask(&scratch, "price set --hot 7").refused("upgrade finalize");
    assert_says(&ask(&scratch, "price list"), "0.10");
    assert_says(&ask(&scratch, "costs"), "upgrade finalize");
    client(&server, &scratch, "finalize");
    assert_says(&ask(&scratch, "price set --hot 7"), "7.00");
    ask(&scratch, "job cancel recount").refused("already done");
    ask(&scratch, "job show nothing").refused("there is no job");

    // With two drives, parity is a second copy.
    let expected = [("data", 4), ("versions", 2), ("parts", 1), ("parity", 7), ("holds", 0)];
    let bytes = |of: &Value, part: &str| of[format!("{part}_bytes")].as_u64().expect("bytes");
    await_health(&server, |_| {
        ["repair-census", "space"].into_iter().for_each(|worker| server.run_worker(worker));
        let status = ask(&scratch, "status --json").json();
        expected
            .iter()
            .all(|(part, mib)| bytes(&status["space"], part).abs_diff(mib * MIB) < MIB / 4)
    });
    await_health(&server, |health| {
        let file_system = bytes(&health["nodes"][0]["drives"][0], "capacity");
        (server.metric("undercroft_space_bytes") / file_system as f64 - 1.0).abs() < 0.01
    });
    assert_says(&ask(&scratch, "status"), "no forecast yet");
    assert_says(&ask(&scratch, "drive list"), "FREE");
    server.stop();
    let args = ["--meta=meta", "--data=a", "--data=b"].map(str::to_owned);
    let checked = conformance::check(&scratch, &args);
    assert!(checked.status.success(), "{:#}\n{}", checked.report, checked.said);
}
