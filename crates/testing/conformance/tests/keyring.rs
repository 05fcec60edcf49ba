//! What the tools say about the keyring and the operator's copy of it.
#![allow(clippy::disallowed_methods, reason = "a test has files of its own")]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use conformance::{Client, Launch, MetaOutput, Scratch, undercroft};

use crate::keys::{outage, started};
use crate::lifecycle::{await_health, await_status};

/// Runs a command on the store of [`Launch::serve`].
pub(crate) fn ask(scratch: &Scratch, line: &str) -> MetaOutput {
    undercroft(scratch, &line.split(' ').chain(["--meta", "meta"]).collect::<Vec<_>>())
}

pub(crate) fn doctor(scratch: &Scratch, flags: &str) -> MetaOutput {
    let ports = "--s3-listen=127.0.0.1:0 --tables-listen=127.0.0.1:0 --admin-listen=127.0.0.1:0";
    ask(scratch, &format!("doctor --timeout=2m {ports} {flags}"))
}

#[track_caller]
pub(crate) fn assert_says(output: &MetaOutput, words: &str) {
    assert!(
        output.stdout.contains(words) || output.stderr.contains(words),
        "no {words:?}: {output:?}"
    );
}

#[test]
fn a_rotation_voids_the_saved_keyring_and_every_tool_says_so() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let (path, ask) = (|name: &str| scratch.path().join(name), |line| ask(&scratch, line));
    let launch = Launch::serve(&scratch, &["a"]).arg("--keyring=own.json");
    let server = started(&launch);
    outage(&server, &scratch, &["fill"]);
    await_health(&server, |it| {
        it["status"] == "healthy" && it["notes"].to_string().contains("key save")
    });
    assert_says(&ask("key list"), "credentials.json");
    assert_says(&ask("upgrade finalize"), "without the keyring");
    let key = ask("key create --root --json").json();
    ask("key save a/copy.json").refused("lost with the store");
    ask("key save --existing own.json").refused("lost with the store");
    fs::write(path("notes"), "mine").expect("written");
    ask("key save notes").refused("Nothing was changed");
    assert_eq!(ask("key save old.json --json").json()["is_recorded"], true);
    assert_eq!(path("old.json").metadata().expect("a copy").permissions().mode() & 0o777, 0o600);
    await_health(&server, |_| server.metric("undercroft_keyring_saved") == 1.0);

    assert_says(&ask("key rotate --keyring"), "key save");
    await_health(&server, |it| it["problems"].to_string().contains("changed since it was saved"));
    assert_eq!(server.metric("undercroft_keyring_copy_stale"), 1.0);
    ask("key save --existing old.json").refused("stale");
    let text = ask("key save -").succeeded().stdout;
    let secret = text.rsplit('"').nth(1).expect("the last key");
    fs::write(path("rotten.json"), text.replace(secret, &"0".repeat(64))).expect("written");
    ask("key save --existing rotten.json").refused("damaged");
    let pasted = format!("\u{feff}```json\r\n{}```", text.replace('"', "”"));
    let pasted: Vec<u8> = pasted.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(path("new.json"), &pasted).expect("written");
    ask("key save --existing new.json").succeeded();
    await_health(&server, |it| {
        it["status"] == "healthy" && !it["notes"].to_string().contains("keyring")
    });
    assert!(!server.log().contains(secret));
    server.stop();

    fs::remove_file(path("own.json")).expect("removed");
    assert_says(&doctor(&scratch, "--data=a --keyring=own.json"), "own.json is missing");
    fs::copy(path("old.json"), path("own.json")).expect("copied");
    let examined = doctor(&scratch, "--data=a --keyring=own.json");
    assert_says(&examined, "it is stale");
    let checked = ask("check --data=a --keyring=own.json");
    assert_says(&checked, "Encrypted data or secrets cannot be read");
    assert_eq!((examined.status.code(), checked.status.code()), (Some(1), Some(2)));

    let server = started(&launch);
    let problems = await_status(&server, "unhealthy")["problems"].to_string();
    assert!(problems.contains("it is stale") && !problems.contains("missing"), "{problems}");
    let field = |name: &str| key[name].as_str().expect("a text");
    let client = Client::script("faults/outage.py", &server, &scratch)
        .env("AWS_ACCESS_KEY_ID", field("access_key_id"));
    client.env("AWS_SECRET_ACCESS_KEY", field("secret_access_key")).arg("unverified").succeed();
    fs::write(path("own.json"), &text[..40]).expect("written");
    await_health(&server, |it| it["problems"].to_string().contains("its end is missing"));
    let chmod = |mode| fs::set_permissions(path("own.json"), fs::Permissions::from_mode(mode));
    chmod(0o644).expect("set");
    fs::write(path("own.json"), &pasted).expect("written");
    await_health(&server, |it| it["problems"].to_string().contains("chmod"));
    chmod(0o640).expect("set");
    await_status(&server, "healthy");
    outage(&server, &scratch, &["back"]);
    server.stop();
    assert!(!doctor(&scratch, "--data=a --keyring=own.json").stdout.contains("stale"));
}

#[test]
fn copies_from_before_an_own_keyring_are_named_until_they_are_deleted() {
    let scratch = Scratch::new();
    let path = |name: &str| scratch.path().join(name);
    started(&Launch::serve(&scratch, &["a"])).stop();
    fs::rename(path("meta/keyring.json"), path("own.json")).expect("moved");
    assert_says(&doctor(&scratch, "--data=a --keyring=own.json"), "a/meta/keyring.copy.json");
    let server = started(&Launch::serve(&scratch, &["a"]).arg("--keyring=own.json"));
    let health =
        await_health(&server, |it| it["notes"].to_string().contains("a/meta/keyring.copy.json"));
    assert!(!health["notes"].to_string().contains("have no copy"), "{health:#}");
    fs::remove_file(path("a/meta/keyring.copy.json")).expect("removed");
    await_health(&server, |it| it["notes"].to_string().contains("have no copy"));
    server.stop();
}

#[test]
fn the_doctor_finds_a_keyring_in_memory_and_a_missing_metadata_url() {
    let scratch = Scratch::new();
    let marker = r#"{"v":1,"engine":"outside","cluster":"c","url":"postgres://db.invalid/x"}"#;
    fs::write(scratch.folder("meta").join("engine.json"), marker).expect("written");
    let examined = doctor(&scratch, "--data=a --keyring=/dev/shm/undercroft-absent/keyring.json");
    assert_says(&examined, "keyring.json is on tmpfs");
    assert_says(&examined, "a start is refused: the metadata of this cluster is");
    assert_eq!(examined.status.code(), Some(1));
}

#[test]
fn check_reports_a_lost_keyring_that_seals_only_access_keys() {
    let scratch = Scratch::new();
    let server = started(&Launch::serve(&scratch, &["a"]).arg("--keyring=own.json"));
    ask(&scratch, "key create --root").succeeded();
    server.stop();
    ask(&scratch, "check --data=a --keyring=own.json").succeeded();
    fs::remove_file(scratch.path().join("own.json")).expect("removed");
    let checked = ask(&scratch, "check --data=a");
    assert_says(&checked, "no keyring opens the secrets of 1 access key,");
    assert_eq!(checked.status.code(), Some(2));
}

#[test]
fn a_rotation_after_a_theft_ends_sessions_and_tickets_and_old_objects_are_rewritten() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let launch = Launch::serve(&scratch, &["a"]).arg("--allow-outbound=127.0.0.1");
    let server = started(&launch);
    let step = |server: &conformance::Server, name: &str| {
        Client::script("operate/after_theft.py", server, &scratch)
            .arg(name)
            .env("UC_PROGRAM", &conformance::server_binary().display().to_string())
            .succeed();
    };
    ask(&scratch, "key rewrite").refused("key rotate --all");
    step(&server, "rotate");
    let rewrite = || ask(&scratch, "key rewrite --status --json").json();
    assert!(rewrite()["began_at_ms"].is_null());
    ask(&scratch, "key rewrite").succeeded();
    let server = server.restart();
    await_health(&server, |_| !rewrite()["ended_at_ms"].is_null());
    let ended = rewrite();
    assert_eq!((&ended["rewritten_versions"], &ended["failed"]), (&2.into(), &0.into()), "{ended}");
    assert_eq!(ended["open_uploads"], 1);
    assert_says(
        &ask(&scratch, "key rewrite --status"),
        "some objects still have their former keys",
    );
    step(&server, "read");
    server.stop();
    ask(&scratch, "check --data=a").succeeded();
}
