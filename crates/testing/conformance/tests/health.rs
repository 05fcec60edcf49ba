//! Health comes from where the shards are, and a command that gives up data counts it first.
#![allow(clippy::disallowed_methods, reason = "a test has files of its own")]

use std::process::Command;

use conformance::{
    Client, Launch, Machine, MetaOutput, Place, Scratch, Server, get, post, server_binary,
    undercroft,
};
use serde_json::Value;

use crate::lifecycle::{await_health, await_page, await_status};

const MAINTENANCE: &str = "/minio/health/cluster?maintenance=true";
/// Runs its arguments with a terminal as standard input, on which it types `no`.
const DECLINE: &str = "import os, subprocess, sys; keys, terminal = os.openpty(); os.write(keys, b'no\\n'); \
                       sys.exit(subprocess.call(sys.argv[1:], stdin=terminal))";

fn start(launch: &Launch) -> Server {
    launch.start().unwrap_or_else(|refused| panic!("{}", refused.said))
}

fn ask(home: &Scratch, line: &str) -> MetaOutput {
    undercroft(home, &line.split(' ').chain(["--meta", "meta"]).collect::<Vec<_>>())
}

/// Writes or overwrites seven objects of 100 KiB.
fn put_seven(server: &Server, home: &Scratch) {
    Client::script("faults/dataset.py", server, home).args(&["many", "7"]).succeed();
}

#[track_caller]
fn assert_says(text: &str, words: &str) {
    assert!(text.contains(words), "no `{words}` in:\n{text}");
}

/// Takes a drive's directory away, and returns the drive's id.
fn pull(server: &Server, home: &Scratch, name: &str) -> String {
    std::fs::rename(home.path().join(name), home.path().join(format!("{name}.pulled")))
        .expect("moved");
    let away = |health: &Value| {
        let mut drives = health["nodes"][0]["drives"].as_array()?.iter();
        Some(drives.find(|drive| drive["state"] == "away")?["id"].as_str()?.to_owned())
    };
    away(&await_health(server, |health| away(health).is_some())).expect("a drive")
}

#[test]
fn forced_removals_count_what_they_give_up_and_health_admits_it() {
    soak::needs!(Python);
    let home = Scratch::new();
    let launch = |drives| Launch::serve(&home, drives).arg("--metadata-replicas=1");
    let server = start(&launch(&["a", "b", "c", "d"][..]));
    put_seven(&server, &home);
    ask(&home, "meta backup held.backup").succeeded();
    for worker in ["repair", "rebalance"] {
        assert_eq!(
            post(server.admin(), &format!("/workers/{worker}/pause")).expect("an answer").status,
            200
        );
    }
    let removed = ask(&home, &format!("drive remove {} --forced", pull(&server, &home, "d")));
    assert_says(&removed.succeeded().stderr, "No object is lost. 7 objects have shards there");
    let health = await_status(&server, "degraded");
    let figures = ["drives_may_be_lost_now", "under_replicated", "unreadable_objects"];
    assert_eq!(figures.map(|name| health[name].clone()), [0, 7, 0], "{health:#}");
    assert_says(&ask(&home, "status").stdout, "no shards are being rebuilt");

    let remove = format!("drive remove {} --forced", pull(&server, &home, "c"));
    let mut on_terminal = Command::new("python3");
    on_terminal
        .args(["-c", DECLINE])
        .arg(server_binary())
        .args(remove.split(' '))
        .arg("--meta=meta");
    let declined = on_terminal.env("UNDERCROFT_SETTINGS", "").current_dir(home.path()).output();
    assert_says(
        &String::from_utf8_lossy(&declined.expect("it runs").stderr),
        "nothing was changed",
    );
    assert_says(&ask(&home, &remove).succeeded().stderr, "This permanently loses 7 objects");
    await_health(&server, |health| health["unreadable_objects"] == 7);
    assert_eq!(get(server.admin(), "/health").expect("an answer").status, 503);
    assert_eq!(ask(&home, "status --json").failed_json()["unreadable_objects"], 7);
    await_page(&server, "/metrics", |text| text.contains("\nundercroft_objects_unreadable 7\n"));
    await_page(&server, "/readyz", |text| text.contains("\"ready\""));

    server.stop();
    let server = start(&launch(&["a", "b"][..]));
    server.await_log("7 objects cannot be read");
    // Only the backup's hold keeps the lost blobs after this.
    put_seven(&server, &home);
    // Neither of two drives may be lost, because a write needs both.
    await_health(&server, |health| figures.map(|name| health[name].clone()) == [0, 0, 0]);
    server.stop();
}

#[test]
fn accept_empty_counts_what_it_gives_up_and_the_former_disks_undo_it() {
    soak::needs!(Python);
    let home = Scratch::new();
    let launch = Launch::serve(&home, &["a", "b", "c"]).arg("--metadata-replicas=1");
    let rename = |from: &str, to: &str| {
        std::fs::rename(home.path().join(from), home.path().join(to)).expect("moved");
    };
    let server = start(&launch);
    put_seven(&server, &home);
    server.stop();
    rename("b", "b.former");
    rename("c", "c.former");
    let accept = |name: &str| format!("--accept-empty={}", home.path().join(name).display());
    let server = start(&launch.clone().arg(accept("b")).arg(accept("c")));
    server.await_log("--accept-empty replaces 2 drives. This permanently loses 7 objects");
    server.stop();

    for name in ["b", "c"] {
        rename(name, &format!("{name}.empty"));
        rename(&format!("{name}.former"), name);
    }
    let server = start(&launch);
    await_status(&server, "healthy");
    server.stop();
}

#[test]
fn a_class_counts_only_while_it_exists_or_objects_have_its_geometry() {
    soak::needs!(Python);
    let home = Scratch::new();
    let server =
        start(&Launch::serve(&home, &["a", "b", "c", "d", "e"]).arg("--metadata-replicas=1"));
    let await_allowed = |count: u32| {
        await_health(&server, |it| {
            it["status"] == "healthy" && it["drives_may_be_lost_now"] == count
        });
    };
    ask(&home, "class set X 4+0").succeeded();
    await_allowed(0);
    ask(&home, "class remove X").succeeded();
    await_allowed(2);

    // No pass sees these writes.
    post(server.admin(), "/workers/shard-census/pause").expect("an answer");
    ask(&home, "class set STANDARD 4+0").succeeded();
    put_seven(&server, &home);
    ask(&home, "class remove STANDARD").succeeded();
    assert_eq!(server.health()["drives_may_be_lost_now"], 0);
    post(server.admin(), "/workers/shard-census/resume").expect("an answer");
    put_seven(&server, &home);
    await_allowed(2);
    server.stop();
}

#[test]
fn status_and_doctor_warn_of_a_single_metadata_store() {
    let home = Scratch::new();
    let server = start(&Launch::serve(&home, &["a", "b"]));
    let doctor = "doctor --data a --data b --timeout 2m --s3-listen 127.0.0.1:0 --tables-listen 127.0.0.1:0 \
                  --admin-listen 127.0.0.1:0";
    for line in ["status", doctor] {
        assert_says(&ask(&home, line).stdout, "metadata has one replica");
    }
    assert_eq!(ask(&home, "node ok-to-stop --json").failed_json()["ok_to_stop"], false);
    server.stop();
    assert_says(&ask(&home, doctor).stdout, "metadata has one replica");
}

#[test]
fn a_stopped_machine_makes_the_others_unhealthy_only_if_objects_need_it() {
    soak::needs!(Python);
    let homes = [(); 3].map(|()| Scratch::new());
    let launch = |index: usize| Launch::serve(&homes[index], &["a", "b"]);
    let first = start(&launch(0).arg("--node-url").arg(Place::Here.url()));
    // These have one parity shard, and each machine has two drives.
    put_seven(&first, &homes[0]);
    let [second, third] = [1, 2].map(|index| {
        let token = ask(&homes[0], "token create").succeeded().stdout;
        let (url, token) = (Place::Here.url(), token.trim());
        ask(&homes[index], &format!("join --data a --data b --node-url {url} --token {token}"))
            .succeeded();
        start(&launch(index))
    });
    let await_spare_machine = |third: &Server| {
        for server in [&first, &second, third] {
            await_health(server, |it| {
                it["status"] == "healthy" && it["machines_may_be_lost_now"] == 1
            });
        }
    };
    await_spare_machine(&third);
    await_health(&third, |_| ask(&homes[2], "node ok-to-stop").status.success());
    await_health(&third, |_| get(third.s3(), MAINTENANCE).is_ok_and(|it| it.status == 200));
    third.stop();
    for server in [&first, &second] {
        await_health(server, |health| health["nodes"][2]["state"] == "down");
        let health = await_status(server, "degraded");
        let figures = ["machines_may_be_lost_now", "zones_may_be_lost_now", "unreadable_objects"];
        assert_eq!(figures.map(|name| health[name].clone()), [0; 3], "{health:#}");
    }
    let refused = ask(&homes[1], "node ok-to-stop");
    assert_eq!(refused.status.code(), Some(1));
    assert_says(&refused.stdout, "Do not stop");
    assert_eq!(get(second.s3(), MAINTENANCE).expect("an answer").status, 412);

    // The machine that wrote the objects dies with its knowledge of them.
    let mut third = start(&launch(2));
    await_spare_machine(&third);
    ask(&homes[2], "class set STANDARD 5+1").succeeded();
    await_health(&first, |health| health["warnings"].to_string().contains("STANDARD (5+1)"));
    put_seven(&third, &homes[2]);
    ask(&homes[2], "class remove STANDARD").succeeded();
    third.kill9();
    for server in [&first, &second] {
        await_health(server, |it| it["status"] == "unhealthy" && it["unreadable_objects"] == 7);
    }
}

#[test]
fn a_gateway_that_comes_and_goes_needs_no_count() {
    let first = Machine::first(Place::Here);
    let server = first.start();
    await_status(&server, "healthy");
    // A count that became necessary would never end.
    post(server.admin(), "/workers/shard-census/pause").expect("paused");
    let await_up = |count: usize| {
        let is_up = |node: &&Value| node["is_up"] == true;
        let status = first.await_answer(&["status"], |status| {
            status["nodes"].as_array().expect("nodes").iter().filter(is_up).count() == count
        });
        assert_eq!(status["status"], "healthy", "{status:#}");
    };
    let second = first.invite_gateway(Place::Here);
    let mut gateway = second.start();
    await_up(2);
    gateway.kill9();
    await_up(1);
}
