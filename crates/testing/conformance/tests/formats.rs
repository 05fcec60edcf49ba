//! Kept data directories of all formats open whole. That of format 1 is upgraded, versioned and sealed.
#![allow(clippy::disallowed_methods)] // A test has a clock of its own.

use std::time::{Duration, Instant, UNIX_EPOCH};

use conformance::{Client, Launch, MetaOutput, Scratch, Server, undercroft, unpack_golden};
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(180);

fn started(scratch: &Scratch) -> Server {
    let server = Launch::dev(scratch).start();
    server.unwrap_or_else(|refused| panic!("{}\n{}", refused.status, refused.said))
}

fn ask(scratch: &Scratch, args: &[&str]) -> MetaOutput {
    undercroft(scratch, &[args, &["--dir", "data", "--json"]].concat())
}

fn step(server: &Server, scratch: &Scratch, name: &str) -> Client {
    Client::script("formats/formats.py", server, scratch).arg(name)
}

/// Polls `status` until it is healthy and has, or lacks, the note. A busy server may be late with either.
fn await_finalize_note(scratch: &Scratch, is_pending: bool) {
    let began = Instant::now();
    loop {
        let status: Value = serde_json::from_str(&ask(scratch, &["status"]).stdout).expect("JSON");
        let has_note = status["notes"].to_string().contains("upgrade finalize");
        assert!(is_pending || !has_note, "{status:#}");
        if status["status"] == "healthy" && has_note == is_pending {
            return;
        }
        assert!(began.elapsed() < LIMIT, "{status:#}");
        conformance::back_off(began);
    }
}

fn await_sealing(server: &Server, scratch: &Scratch) -> Value {
    let began = Instant::now();
    loop {
        server.finish_round("seal", LIMIT);
        let scan = ask(scratch, &["upgrade", "sealing"]).json();
        if !scan["ended_at_ms"].is_null() {
            return scan;
        }
        assert!(began.elapsed() < LIMIT, "{scan:#}\n{}", server.log());
    }
}

fn stop_and_check(server: Server, scratch: &Scratch) {
    server.stop();
    let checked = conformance::check(scratch, &["--dir".to_owned(), "data".to_owned()]);
    assert!(checked.status.success(), "{:#}\n{}", checked.report, checked.said);
}

#[test]
fn a_store_of_format_1_is_finalized_versioned_and_sealed() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    unpack_golden("format-1.tar.xz", &scratch);
    let server = started(&scratch);
    server.await_healthy(LIMIT);
    step(&server, &scratch, "refused").succeed();
    Client::script("formats/golden.py", &server, &scratch).arg("check").succeed();
    ask(&scratch, &["upgrade", "seal"]).refused("upgrade finalize");
    let versions = ask(&scratch, &["upgrade", "status"]).json();
    assert_eq!((&versions["cluster"], &versions["possible"]), (&1.into(), &5.into()));
    await_finalize_note(&scratch, true);

    assert_eq!(ask(&scratch, &["upgrade", "finalize"]).json()["cluster"], 5);
    await_finalize_note(&scratch, false);
    // The upload began in format 1, so its object is not sealed.
    Client::script("formats/golden.py", &server, &scratch).arg("finish").succeed();
    let before = step(&server, &scratch, "version").succeed().report();
    assert_eq!(before["unsealed"], 54);

    // The order outlives the process that took it.
    ask(&scratch, &["upgrade", "seal"]).succeeded();
    let server = server.restart();
    assert_eq!(await_sealing(&server, &scratch)["failed"], 0);
    let after = step(&server, &scratch, "describe").succeed().report();
    assert_eq!((&after["unsealed"], &after["seen"]), (&0.into(), &before["seen"]));
    stop_and_check(server, &scratch);

    let older = Launch::dev(&scratch).arg("--speaks=1").start().expect_err("too old");
    assert!(older.said.contains("use a newer one"), "{}", older.said);
}

#[test]
fn a_store_of_format_2_opens_whole() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    unpack_golden("format-2.tar.xz", &scratch);
    let server = started(&scratch);
    step(&server, &scratch, "check").succeed();
    stop_and_check(server, &scratch);
}

#[test]
fn a_store_of_format_3_opens_with_its_sealed_secrets() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    unpack_golden("format-3.tar.xz", &scratch);
    let flags = ["--data=data/a", "--data=data/b", "--data=data/c", "--keyring=data/keyring.json"];
    let run = |words: &[&str]| undercroft(&scratch, &[words, &flags].concat()).succeeded().stdout;
    let token = run(&["secret", "admin-token"]);
    assert_eq!(token.trim().len(), 64);
    let launch = flags.into_iter().fold(Launch::subcommand(&scratch, "serve"), Launch::arg);
    let server = launch.start().expect("a start");
    step(&server, &scratch, "check").succeed();
    crate::lifecycle::await_health(&server, |health| {
        health["backups"]["last_file"] == "/srv/b.backup"
    });
    for (command, kept) in [
        (["quota", "list"], "of 3.0 GiB"),
        (["quota", "list"], "0 of 77"),
        (["price", "list"], "2026-12-01  0.07"),
        (["report", "list"], "s3://billing/reports/"),
        (["job", "list"], "11 records"),
        (["usage", "--by=class"], "STANDARD_IA"),
    ] {
        let printed = undercroft(&scratch, &[&command, &flags[..1]].concat()).succeeded().stdout;
        assert!(printed.contains(kept), "{printed}");
    }
    // A machine of 0.3 could not deliver to these targets. The refusal comes before any connection.
    for to in ["--to=tls://a.invalid,b.invalid/s", "--to=tls://a.invalid/s --tls-first"] {
        let add = format!("event add bus {to} {}", flags[0]);
        undercroft(&scratch, &add.split(' ').collect::<Vec<_>>()).refused("needs format 4");
    }
    server.stop();
    assert_eq!(run(&["secret", "admin-token"]), token);
    run(&["check"]);
}

/// Seconds from now to a minute after the unpacked store was stopped; negative for a time in the past.
fn clock_offset_s(scratch: &Scratch) -> i64 {
    let manifest = std::fs::read(scratch.path().join("manifest.json")).expect("a manifest");
    let manifest: Value = serde_json::from_slice(&manifest).expect("JSON");
    let stopped_at_s = manifest["stopped_at_s"].as_i64().expect("a time");
    let now_s = UNIX_EPOCH.elapsed().expect("it is after 1970").as_secs();
    stopped_at_s + 60 - i64::try_from(now_s).expect("the time fits")
}

#[test]
fn snapshots_queues_replication_and_table_backups_of_release_0_3_open_whole() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    unpack_golden("format-3-services.tar.xz", &scratch);
    // Messages and recovery logs expire, so the servers run at the date of the archive.
    let clock = crate::clocks::build_wrong_clock(&scratch);
    let offset_s = clock_offset_s(&scratch).to_string();
    let start = |dir: &str| {
        // The stored replication target is on 127.0.0.2, which this flag does not allow.
        let launch = Launch::subcommand(&scratch, "dev")
            .arg(crate::feeds::LOOPBACK)
            .arg(format!("--dir={dir}"))
            .env("LD_PRELOAD", &clock)
            .env("UC_CLOCK_AHEAD_S", &offset_s);
        crate::keys::started(&launch)
    };
    let source = start("data");
    let target = start("second");
    // The client needs the same date for its signatures.
    let script = crate::feeds::script("formats/kept_services.py", &source, &scratch)
        .env("UC_SECOND", target.s3())
        .env("LD_PRELOAD", &clock)
        .env("UC_CLOCK_AHEAD_S", &offset_s);
    crate::feeds::pass(script);
    source.stop();
    target.stop();
    for dir in ["data", "second"] {
        conformance::check(&scratch, &[format!("--dir={dir}")]).assert_spotless();
    }
}

#[test]
fn queues_of_format_4_open_whole() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    unpack_golden("format-4.tar.xz", &scratch);
    // Messages expire, so the server and its client run at the date of the archive.
    let clock = crate::clocks::build_wrong_clock(&scratch);
    let offset_s = clock_offset_s(&scratch).to_string();
    let launch = Launch::dev(&scratch).env("LD_PRELOAD", &clock).env("UC_CLOCK_AHEAD_S", &offset_s);
    let server = crate::keys::started(&launch);
    let script = crate::feeds::script("feeds/queues_kept.py", &server, &scratch)
        .arg("Verify")
        .env("LD_PRELOAD", &clock)
        .env("UC_CLOCK_AHEAD_S", &offset_s);
    crate::feeds::pass(script);
    stop_and_check(server, &scratch);
}

fn continue_pair(archive: &str, script: &str) {
    let scratch = Scratch::new();
    unpack_golden(archive, &scratch);
    // What a standby has kept expires, so the servers and their client run at the date of the archive.
    let clock = crate::clocks::build_wrong_clock(&scratch);
    let offset_s = clock_offset_s(&scratch).to_string();
    let start = |dir: &str| {
        // The stored addresses of the sites are 127.0.0.2 and 127.0.0.3, which this flag does not allow.
        let launch = Launch::subcommand(&scratch, "dev")
            .arg(crate::feeds::LOOPBACK)
            .arg(format!("--dir={dir}"))
            .env("LD_PRELOAD", &clock)
            .env("UC_CLOCK_AHEAD_S", &offset_s);
        crate::keys::started(&launch)
    };
    let standby = start("second");
    let primary = start("data");
    let script = crate::feeds::script(script, &primary, &scratch)
        .env("UC_SECOND", standby.s3())
        .env("LD_PRELOAD", &clock)
        .env("UC_CLOCK_AHEAD_S", &offset_s);
    crate::feeds::pass(script);
    primary.stop();
    standby.stop();
    for dir in ["data", "second"] {
        conformance::check(&scratch, &[format!("--dir={dir}")]).assert_spotless();
    }
}

#[test]
fn a_pair_of_sites_of_format_4_goes_on_where_it_stopped() {
    soak::needs!(Python);
    continue_pair("format-4-sites.tar.xz", "formats/kept_sites.py");
}

#[test]
fn a_pair_of_sites_of_format_5_keeps_its_order_of_items_and_a_last_copy() {
    soak::needs!(Python);
    continue_pair("format-5-sites.tar.xz", "formats/kept_sites_5.py");
}

#[test]
fn a_store_of_format_5_opens_whole_and_collects_what_its_dead_process_had_pinned() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    unpack_golden("format-5.tar.xz", &scratch);
    let check = || conformance::check(&scratch, &["--dir=data".to_owned()]);
    assert_eq!(check().report["counts"]["blobs"], 4);
    let server = started(&scratch);
    step(&server, &scratch, "check").succeed();
    server.quiesce(LIMIT);
    server.stop();
    let checked = check();
    checked.assert_spotless();
    assert_eq!(checked.report["counts"]["blobs"], 3);
}

#[test]
fn a_store_of_format_5_opens_with_two_of_its_shares() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    unpack_golden("format-5-shares.tar.xz", &scratch);
    std::fs::remove_file(scratch.data().join("b/meta/keyring.shares.json")).expect("a share");
    let flags = ["--data=data/a", "--data=data/b", "--data=data/c"];
    let run = |words: &[&str]| undercroft(&scratch, &[words, &flags].concat()).succeeded();
    let token = run(&["secret", "admin-token"]).stdout;
    assert_eq!(token.trim().len(), 64);
    let launch = flags.into_iter().fold(Launch::subcommand(&scratch, "serve"), Launch::arg);
    let server = launch.start().expect("a start");
    step(&server, &scratch, "check").succeed();
    assert_eq!(run(&["secret", "admin-token"]).stdout, token);
    assert!(run(&["key", "exposed", "--json"]).json()["new_keys_at_ms"].is_u64());
    crate::lifecycle::await_health(&server, |_| {
        run(&["key", "shares", "status", "--json"]).json()["state"] == "on"
    });
    server.stop();
    run(&["check"]);
}

#[test]
fn kept_identities_policies_and_acls_decide_as_they_did() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    unpack_golden("format-2-identities.tar.xz", &scratch);
    let server = started(&scratch);
    Client::script("formats/kept_identities.py", &server, &scratch).arg("check").succeed();
    stop_and_check(server, &scratch);
}
