//! The switch of default encryption, as an operator sets it.
#![allow(clippy::disallowed_methods, reason = "a test has files of its own")]

use conformance::{Launch, Scratch, undercroft};

use crate::keys::started;

#[test]
fn the_setting_is_recorded_once_and_the_command_overrides_it() {
    let scratch = Scratch::new();
    let log = scratch.folder("audit").join("log");
    let launch = Launch::light(&scratch).arg(format!("--audit-log={}", log.display()));
    let launch = launch.env("UNDERCROFT_DEFAULT_ENCRYPTION", "off");
    let run = |words: &[&str]| undercroft(&scratch, &[words, &["--dir", "data"]].concat());
    let is_on = || run(&["encryption", "status", "--json"]).json()["is_on"] == true;
    let has_note = || run(&["status", "--json"]).json().to_string().contains("encryption is off");

    let server = started(&launch);
    assert!(!is_on() && has_note());
    run(&["upgrade", "seal"]).refused("undercroft encryption on");
    run(&["encryption", "on"]).succeeded();
    server.stop();

    let server = started(&launch);
    server.await_log("--default-encryption has no effect");
    assert!(is_on() && !has_note());
    server.stop();
    let audited = std::fs::read_to_string(log).expect("an audit log");
    let count = |operation| audited.lines().filter(|line| line.contains(operation)).count();
    assert_eq!((count("disable_encryption"), count("enable_encryption")), (1, 1), "{audited}");
}
