//! Scheduled backups, the space that holds keep, and the way out of a full store.
#![allow(clippy::disallowed_methods, reason = "a test has files of its own")]

use std::fs;
use std::time::Duration;

use conformance::{Client, Launch, Scratch, Server};

use crate::keyring::{ask, assert_says, doctor};
use crate::keys::{outage, started};
use crate::lifecycle::{await_health, await_status};

const MIB: u64 = 1 << 20;

fn client(server: &Server, scratch: &Scratch, args: &[&str]) {
    Client::script("metadata/held.py", server, scratch).args(args).succeed();
}

/// Returns the backup's hold.
fn back_up(scratch: &Scratch, name: &str) -> String {
    let summary = ask(scratch, &format!("meta backup {name}.backup --json")).json();
    summary["hold"].as_str().expect("a hold").to_owned()
}

#[test]
fn a_schedule_reports_its_failure_recovers_and_writes_backups_that_restore() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let (dir, plain) = (scratch.path().join("copies"), Launch::serve(&scratch, &["a"]));
    let launch = plain.clone().arg("--backup-every=1s").arg("--backup-keep=2");
    assert!(launch.start().expect_err("no directory").said.contains("need --backup-dir"));
    fs::write(&dir, "a file is in the way").expect("written");
    let server = started(&launch.arg("--backup-dir=copies"));
    outage(&server, &scratch, &["fill"]);
    let health = await_health(&server, |it| it["problems"].to_string().contains("copies fails"));
    assert!(health["backups"]["last_age_s"].is_null(), "{health:#}");
    assert_eq!(server.metric("undercroft_backup_failing"), 1.0);

    fs::remove_file(&dir).expect("removed");
    let names = || {
        let entries = fs::read_dir(&dir).into_iter().flatten().flatten();
        let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
        names.filter(|name| name.ends_with(".backup")).collect::<Vec<_>>()
    };
    await_health(&server, |it| {
        let names = names();
        let is_pruned = names.len() == 2 && !names.concat().contains("-000001-");
        is_pruned && it["status"] == "healthy" && it["backups"]["holds"] == 2
    });
    assert_eq!(server.metric("undercroft_backup_failing"), 0.0);
    server.stop();

    let newest = names().into_iter().max().expect("a backup");
    ask(&scratch, &format!("meta restore copies/{newest} --yes --data=a")).succeeded();
    let server = started(&plain);
    outage(&server, &scratch, &["back"]);
    server.stop();
}

#[test]
fn status_counts_what_a_hold_keeps_and_a_later_backup_does_not_keep_it_again() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = started(&Launch::serve(&scratch, &["a", "b"]));
    client(&server, &scratch, &["fill"]);
    let hold = back_up(&scratch, "first");
    client(&server, &scratch, &["delete"]);
    // With two drives each byte is stored twice; the copy shares its bytes.
    let health = await_health(&server, |it| {
        server.run_worker("held-bytes");
        it["backups"]["held_bytes"].as_u64().is_some_and(|bytes| bytes / MIB == 6)
    });
    assert!(health["backups"]["last_age_s"].is_u64(), "{health:#}");
    assert_says(&ask(&scratch, "status"), &format!("for a restore (hold {hold}, 6.0 MiB so far"));
    assert_eq!(server.metric("undercroft_backup_held_bytes") as u64 / MIB, 6);
    server.finish_round("collect", Duration::from_secs(120));
    await_health(&server, |_| server.metric("undercroft_node_shards") == 4.0);

    assert_says(&ask(&scratch, "meta backup second.backup"), "kept for 7 days");
    ask(&scratch, &format!("meta holds --remove {hold}")).succeeded();
    await_health(&server, |it| {
        ["collect", "held-bytes"].into_iter().for_each(|worker| server.run_worker(worker));
        it["backups"]["held_bytes"] == 0 && server.metric("undercroft_node_shards") == 0.0
    });
    server.stop();
}

#[test]
fn a_full_store_names_the_hold_and_takes_what_leads_out() {
    soak::needs!(Python);
    let (scratch, drives) = (Scratch::new(), ["a", "b", "c"]);
    let launch = Launch::serve(&scratch, &drives).on_small_disks(&scratch, &drives, 310);
    let Some(launch) = launch else { return };
    let server = started(&launch);
    await_status(&server, "healthy");
    client(&server, &scratch, &["fill"]);
    ask(&scratch, "user create alice --policy readwrite").succeeded();
    let key = ask(&scratch, "key create --user alice --json").json()["access_key_id"].clone();
    let hold = back_up(&scratch, "first");
    for drive in drives {
        let filler = server.sees(&scratch.path().join(drive).join("filler"));
        fs::write(filler, vec![1; 70 << 20]).expect("written");
    }
    client(&server, &scratch, &["full", &hold]);
    let remedy = format!("meta holds --remove {hold}");
    await_health(&server, |it| it["problems"].to_string().contains(&remedy));
    await_health(&server, |_| doctor(&scratch, "--data=a").stdout.contains(&remedy));
    back_up(&scratch, "second");
    for line in [
        &format!("key disable {}", key.as_str().expect("an id")),
        "policy detach readwrite --user alice",
        "key save saved.json",
        &remedy,
        &format!("drive add {}", scratch.folder("d").display()),
    ] {
        ask(&scratch, line).succeeded();
    }
    server.stop();
}
