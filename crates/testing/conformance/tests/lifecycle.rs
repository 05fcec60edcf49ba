//! Starting, stopping, starting again: endpoints, credentials, refusals, signals, help.
#![allow(clippy::disallowed_methods)] // A test has files of its own.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::time::{Duration, Instant};

use conformance::{Client, Launch, Scratch, Server, back_off, get, metric, server_binary};
use serde_json::Value;

fn started(launch: &Launch) -> Server {
    launch.start().unwrap_or_else(|refused| panic!("{}\n{}", refused.status, refused.said))
}

/// Polls `/health` until it satisfies `is_wanted`. On a busy machine any single answer may report a drive or the metadata
/// as silent, so one sample can show only that the server does not promise too much.
pub(crate) fn await_health(server: &Server, is_wanted: impl Fn(&Value) -> bool) -> Value {
    let begin = Instant::now();
    loop {
        let health = server.health();
        if is_wanted(&health) {
            return health;
        }
        assert!(begin.elapsed() < Duration::from_secs(180), "{health:#}");
        back_off(begin);
    }
}

/// Polls `/health` until it has this status, and not merely because the first census is still running.
pub(crate) fn await_status(server: &Server, status: &str) -> Value {
    await_health(server, |health| health["status"] == status && is_counted(health))
}

fn is_counted(health: &Value) -> bool {
    !health["problems"].to_string().contains("being counted")
}

/// Polls a path of the admin listener until it answers 200 with a body that satisfies `is_wanted`.
pub(crate) fn await_page(server: &Server, path: &str, is_wanted: impl Fn(&str) -> bool) -> String {
    let begin = Instant::now();
    loop {
        let answer = get(server.admin(), path).expect("the admin listener answers");
        let (status, text) = (answer.status, answer.text());
        if status == 200 && is_wanted(&text) {
            return text;
        }
        assert!(begin.elapsed() < Duration::from_secs(180), "{status}: {text}");
        back_off(begin);
    }
}

fn script(name: &str, server: &Server, scratch: &Scratch, args: &[&str]) {
    Client::script(name, server, scratch).args(args).succeed();
}

#[test]
fn a_restart_finds_everything() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = Server::start(&scratch);
    script("faults/dataset.py", &server, &scratch, &["fill", "kept"]);
    let server = server.restart();
    script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
    server.stop();
    let server = Server::start(&scratch);
    script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
    await_status(&server, "healthy");
    server.stop();
}

#[test]
fn serve_on_one_drive_and_on_three() {
    soak::needs!(Python);
    for (drives, geometry) in [(&["a"][..], "1+0"), (&["a", "b", "c"][..], "2+1")] {
        let scratch = Scratch::new();
        let launch = Launch::serve(&scratch, drives);
        let server = started(&launch);
        assert_eq!(server.health()["geometry"], geometry);
        if drives.len() == 1 {
            server.await_log("metadata has one replica");
            server.await_log("no redundancy");
        } else {
            server.await_log("3 replicas on drives; tolerates the failure of 1 drive");
            server.await_log("are on one file system: if its disk is lost, they are lost together");
            assert!(!server.log().contains("no redundancy"), "{}", server.log());
        }
        script("faults/dataset.py", &server, &scratch, &["fill", "kept"]);
        server.stop();
        let server = started(&launch);
        script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
        server.stop();
        if drives.len() == 3 {
            std::fs::remove_dir_all(scratch.path().join("b")).expect("a drive can be removed");
            let server = started(&launch);
            script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
            await_status(&server, "degraded");
            server.stop();
        }
    }
}

#[test]
fn a_disk_that_is_not_mounted_is_no_place_for_a_drive() {
    let scratch = Scratch::new();
    let disk = scratch.folder("a");
    let fstab = format!("/dev/a-disk {} ext4 defaults 0 2\n", disk.display());
    let Some(launch) = Launch::serve(&scratch, &["a", "b"]).with_fstab(&scratch, &fstab) else {
        // The same is shown by the tests of `undercroft`, on the text of such a file.
        return;
    };
    let Err(refused) = launch.start() else { panic!("it started") };
    assert!(refused.said.contains("nothing is mounted at"), "{}", refused.said);
    assert_eq!(std::fs::read_dir(&disk).expect("a folder").count(), 0, "something was made in it");
    // A place that is not listed is made.
    let launch = Launch::serve(&scratch, &["new/b"]).with_fstab(&scratch, &fstab);
    started(&launch.expect("as before")).stop();
}

#[test]
fn a_disk_that_is_not_mounted_is_no_place_for_a_backup_or_the_keyring() {
    let scratch = Scratch::new();
    let disk = scratch.folder("safe");
    let fstab = format!("/dev/a-disk {} ext4 defaults 0 2\n", disk.display());
    let launch = Launch::serve(&scratch, &["a"]).arg(format!("--backup-dir={}", disk.display()));
    let Some(launch) = launch.with_fstab(&scratch, &fstab) else { return };
    let server = started(&launch);
    server.await_log("nothing is mounted at");
    conformance::undercroft(&scratch, &["meta", "backup", "safe/by-hand", "--meta=meta"])
        .refused("nothing is mounted at");
    let save = Launch::bare(&scratch).arg("key").arg("save").arg("safe/keyring").arg("--meta=meta");
    let Err(refused) = save.with_fstab(&scratch, &fstab).expect("as before").start() else {
        panic!("it is no server")
    };
    assert!(refused.said.contains("nothing is mounted at"), "{}", refused.said);
    server.stop();
    assert_eq!(std::fs::read_dir(&disk).expect("a folder").count(), 0, "something was made in it");
}

#[test]
fn a_second_process_is_refused_and_does_no_harm() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let mut server = Server::start(&scratch);
    script("faults/dataset.py", &server, &scratch, &["fill", "kept"]);
    let Err(refused) = Launch::dev(&scratch).start() else { panic!("two servers on one folder") };
    assert!(!refused.status.success());
    let said = refused.said.to_lowercase();
    assert!(said.contains("use") || said.contains("running") || said.contains("lock"), "{said}");
    assert!(!said.contains("panicked"), "{said}");
    assert!(server.is_up());
    script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
    server.stop();
}

#[test]
fn sigterm_finishes_what_is_under_way() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let mut server = Server::start(&scratch);
    script("faults/inflight.py", &server, &scratch, &["finish"]);
    let status = server.wait(Duration::from_secs(30));
    assert!(status.is_some_and(|s| s.success()), "{status:?}\n{}", server.log());
    let server = server.restart();
    script("faults/inflight.py", &server, &scratch, &["check"]);
    server.stop();
}

#[test]
fn sigterm_does_not_wait_for_ever() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let mut server = Server::start_light(&scratch);
    let stalled = Client::script("faults/inflight.py", &server, &scratch).arg("stall");
    let mut stalled = stalled.spawn();
    let status = server.wait(Duration::from_secs(90));
    assert!(status.is_some(), "stalled clients keep it alive:\n{}", server.log());
    stalled.wait().expect("the client is our child");
}

#[test]
fn credentials_are_made_once_private_and_random() {
    soak::needs!(Python);
    let mut seen = Vec::new();
    for _ in 0..2 {
        let scratch = Scratch::new();
        let launch = Launch::dev(&scratch).without_root_pair();
        let server = started(&launch);
        let file = scratch.data().join("credentials.json");
        server.await_log(&format!(
            "secret credentials --dir {}` prints it",
            scratch.data().display()
        ));
        let mode = file.metadata().expect("the file is there").permissions().mode() & 0o777;
        assert_eq!(mode, 0o600);
        let text = std::fs::read_to_string(&file).expect("the file can be read");
        let keys: Value = serde_json::from_str(&text).expect("it is JSON");
        let field = |name: &str| keys["keys"][0][name].as_str().unwrap_or_default().to_owned();
        let (id, secret) = (field("access_key_id"), field("secret_access_key"));
        assert!(id.len() >= 16 && secret.len() >= 32, "{text}");
        let status = |server: &Server, secret: &str| {
            let client = Client::script("faults/value.py", server, &scratch).args(&["put", "text"]);
            let client = client.env("AWS_ACCESS_KEY_ID", &id).env("AWS_SECRET_ACCESS_KEY", secret);
            client.succeed().report()["status"].clone()
        };
        assert_eq!(status(&server, &secret), 200);
        assert_eq!(status(&server, "another-secret-that-is-long-enough-too"), 403);
        server.stop();
        let server = started(&launch);
        assert_eq!(std::fs::read_to_string(&file).expect("still there"), text);
        assert_eq!(status(&server, &secret), 200);
        let data = server.log();
        assert!(!data.contains("minioadmin"));
        server.stop();
        seen.push((id, secret));
    }
    assert_ne!(seen[0].0, seen[1].0);
    assert_ne!(seen[0].1, seen[1].1);
}

#[test]
fn a_credentials_file_that_others_may_read_is_refused() {
    let scratch = Scratch::with_other_account();
    let file = scratch.data().join("credentials.json");
    let open = std::fs::Permissions::from_mode(0o644);
    std::fs::set_permissions(&file, open).expect("the mode can be set");
    let Err(refused) = Launch::dev(&scratch).start() else { panic!("it started") };
    assert!(refused.said.contains("chmod 600"), "{}", refused.said);
}

#[test]
fn half_a_pair_is_refused() {
    let scratch = Scratch::new();
    let launch = Launch::dev(&scratch).without_root_pair();
    let Err(refused) = launch.env("UNDERCROFT_ACCESS_KEY_ID", "HALFAPAIR").start() else {
        panic!("it started")
    };
    assert!(refused.said.contains("UNDERCROFT_SECRET_ACCESS_KEY"), "{}", refused.said);
}

#[test]
fn drives_without_their_metadata_are_not_a_new_cluster() {
    soak::needs!(Python);
    // In one place, and on all drives.
    for replicas in ["1", "5"] {
        let scratch = Scratch::new();
        let launch = Launch::dev(&scratch).arg("--metadata-replicas").arg(replicas);
        let server = started(&launch);
        script("faults/dataset.py", &server, &scratch, &["fill", "kept"]);
        server.stop();
        let nodes = (1..=5).map(|n| scratch.data().join(format!("node-{n}/meta")));
        let places: Vec<_> = std::iter::once(scratch.data().join("meta")).chain(nodes).collect();
        let away = |at: usize| scratch.path().join(format!("away-{at}"));
        for (at, meta) in places.iter().enumerate().filter(|(_, meta)| meta.exists()) {
            std::fs::rename(meta, away(at)).expect("metadata can be moved away");
        }
        let Err(refused) = launch.start() else { panic!("a new cluster over old data") };
        assert!(refused.said.contains("metadata"), "{}", refused.said);
        assert!(places.iter().all(|meta| !meta.exists()), "nothing is made");
        for (at, meta) in places.iter().enumerate().filter(|(at, _)| away(*at).exists()) {
            std::fs::rename(away(at), meta).expect("metadata can be moved back");
        }
        let server = started(&launch);
        script("faults/dataset.py", &server, &scratch, &["check", "kept"]);
        server.stop();
    }
}

#[test]
fn the_admin_face_tells_figures_and_nothing_else() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = Server::start(&scratch);
    script("faults/dataset.py", &server, &scratch, &["fill", "some"]);
    let health = await_status(&server, "healthy");
    assert_eq!(health["nodes"].as_array().map(Vec::len), Some(5));
    assert_eq!(
        (&health["metadata"]["engine"], &health["metadata"]["replicas"]),
        (&"raft".into(), &5.into())
    );
    assert_eq!(
        (&health["drives_may_be_lost_now"], &health["metadata"]["warning"]),
        (&2.into(), &Value::Null)
    );
    server.await_log("5 replicas on drives; tolerates the failure of 2 drives");
    let metrics = await_page(&server, "/metrics", |text| {
        metric(text, "undercroft_metadata_available", &[]) > Some(0.0)
            && metric(text, "undercroft_metadata_replica_up", &[]) == Some(5.0)
    });
    let value = |name: &str, labels: &[&str]| metric(&metrics, name, labels);
    let some = |found: Option<f64>| found.is_some_and(|value| value > 0.0);
    assert!(
        some(value(
            "undercroft_http_requests_total",
            &["operation=\"PutObject\"", "status=\"200\""]
        )),
        "{metrics}"
    );
    assert!(
        some(value("undercroft_http_request_duration_seconds_count", &["PutObject"])),
        "{metrics}"
    );
    assert!(some(value("undercroft_node_disk_usage_bytes", &[])), "{metrics}");
    assert!(value("undercroft_objects_under_replicated", &[]).is_some(), "{metrics}");
    // The S3 face has none of it, and the admin face no S3.
    assert_eq!(get(server.s3(), "/metrics").map(|a| a.status).ok(), Some(404));
    assert_eq!(get(server.s3(), "/health").map(|a| a.status).ok(), Some(404));
    assert_eq!(get(server.admin(), "/dataset/some/size-1").map(|a| a.status).ok(), Some(404));
    server.stop();
}

#[test]
fn help_is_there_for_everything() {
    for args in [
        &["--help"][..],
        &["dev", "--help"],
        &["serve", "--help"],
        &["bench", "s3", "--help"],
        &["meta", "--help"],
        &["meta", "backup", "--help"],
    ] {
        let output = Command::new(server_binary()).args(args).output().expect("it runs");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success() && text.contains("Usage:"), "{args:?}: {text}");
    }
    let output = Command::new(server_binary()).arg("--version").output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success() && text.starts_with("undercroft "), "{text}");
    let output = Command::new(server_binary()).arg("no-such-thing").output().expect("it runs");
    assert!(!output.status.success());
}
