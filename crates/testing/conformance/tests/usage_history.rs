//! `undercroft usage`, and the way of its history through a stop, a backup and `check`.

use conformance::{Launch, Scratch};

use crate::keyring::{ask, assert_says};
use crate::keys::{outage, started};
use crate::lifecycle::await_health;

#[test]
fn the_history_survives_a_stop_and_a_restore_and_passes_the_check() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let launch = Launch::serve(&scratch, &["a"]);
    let server = started(&launch);
    outage(&server, &scratch, &["fill"]);
    outage(&server, &scratch, &["back"]);
    server.stop();

    let server = started(&launch.clone().arg("--usage-hour=1s"));
    let total =
        || ask(&scratch, "usage --bucket outage --period 2020.. --json").json()["total"].take();
    await_health(&server, |_| total()["average_bytes"] == 310_000);
    let before = total();
    assert!(before["bytes"] == 310_000 && before["current"]["count"] == 3, "{before:#}");
    assert!(
        before["traffic"]["reads"] == 3 && before["traffic"]["bytes_out"] == 310_000,
        "{before:#}"
    );
    assert_says(&ask(&scratch, "usage --by class"), "STANDARD  302.7 KiB   100%");
    assert_says(&ask(&scratch, "usage --history month --format csv"), "Z,310000,3,");
    ask(&scratch, "usage --bucket outrage").refused("there is no bucket");
    ask(&scratch, "usage --period 2026-02-30").refused("a period is");
    await_health(&server, |_| server.metric("undercroft_bucket_bytes") == 310_000.0);
    ask(&scratch, "meta backup usage.backup").succeeded();
    server.stop();

    ask(&scratch, "check --data=a").succeeded();
    ask(&scratch, "meta restore usage.backup --yes --data=a").succeeded();
    let server = started(&launch);
    assert_eq!(total(), before);
    server.stop();
}
