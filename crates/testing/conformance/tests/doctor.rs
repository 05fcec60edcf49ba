//! `undercroft doctor` on real directories and ports, before, during and after a server's life.
#![allow(clippy::disallowed_methods, reason = "a test has files of its own")]

use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use conformance::{Launch, Place, Scratch, assert_same_tree, undercroft};
use serde_json::Value;

/// The exit code, and one line `LEVEL TOPIC: MESSAGE` for each finding.
struct Examined(Option<i32>, String);

impl Examined {
    fn new(scratch: &Scratch, s3: &str, flags: &str) -> Self {
        let ports =
            format!("--s3-listen {s3} --tables-listen 127.0.0.1:0 --admin-listen 127.0.0.1:0");
        let line = format!("doctor --json {ports} {flags}");
        let output = undercroft(scratch, &line.split(' ').collect::<Vec<_>>());
        let report: Value =
            serde_json::from_str(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
        let findings = report["findings"].as_array().expect("findings").iter();
        let lines = findings.map(|f| format!("{} {}: {}\n", f["level"], f["topic"], f["message"]));
        Self(output.status.code(), lines.collect::<String>().replace('"', ""))
    }

    #[track_caller]
    fn assert_has(&self, start: &str, words: &str) {
        let is_it = |line: &str| line.starts_with(start) && line.contains(words);
        assert!(self.1.lines().any(is_it), "no {start} {words} in:\n{}", self.1);
    }
}

#[test]
fn the_doctor_knows_a_running_server_and_changes_nothing_of_a_stopped_one() {
    let scratch = Scratch::new();
    let fresh = Examined::new(&scratch, "127.0.0.1:0", "--dir data --nodes 1 --timeout 2m");
    fresh.assert_has("ok disks", "node-1 does not exist");
    assert!(!scratch.data().exists());

    let launch = Launch::dev(&scratch).arg("--nodes=1").arg("--tls-self-signed");
    let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
    let flags = "--dir data --timeout 2m --tls-cert data/meta/tls/self-signed-key.pem";
    let running = Examined::new(&scratch, server.s3().trim_start_matches("https://"), flags);
    running.assert_has("ok server", &format!("process {}", server.pid()));
    running.assert_has("ok ports", "the running server listens");
    running.assert_has("ok disks", "node-1 holds drive");
    running.assert_has("ok secrets", "private");
    running.assert_has("ok tls", "expires in");
    server.stop();

    let keys = scratch.data().join("keyring.json");
    std::fs::set_permissions(keys, std::fs::Permissions::from_mode(0o644)).expect("set");
    let copied =
        Command::new("cp").args(["-a", "data", "copy"]).current_dir(scratch.path()).status();
    assert!(copied.expect("cp runs").success());
    let other = TcpListener::bind("127.0.0.1:0").expect("bound");
    let stopped =
        Examined::new(&scratch, &other.local_addr().expect("an address").to_string(), flags);
    stopped.assert_has("ok server", "no server");
    stopped.assert_has("error ports", "another program");
    stopped.assert_has("error secrets", "keyring.json");
    assert_eq!(stopped.0, Some(1));
    assert_same_tree(&scratch.data(), &scratch.path().join("copy"));
}

#[test]
fn a_hanging_drive_is_a_finding() {
    let scratch = Scratch::new();
    // Opening a named pipe waits for a writer.
    let made = Command::new("mkfifo").arg(scratch.folder("a").join("drive.json")).status();
    assert!(made.expect("mkfifo runs").success());
    let examined = Examined::new(&scratch, "127.0.0.1:0", "--data a --timeout 1s");
    examined.assert_has("error disks", "/a does not answer");
    assert_eq!(examined.0, Some(1));
}

#[test]
fn the_doctor_reaches_for_the_other_nodes_of_the_file() {
    let scratch = Scratch::new();
    let peer = TcpListener::bind("127.0.0.1:0").expect("bound");
    let (own, open) = (Place::Here.url(), peer.local_addr().expect("an address").to_string());
    let node = |id: u32, address: &str| {
        let port = address.rsplit(':').next().expect("a port");
        format!("[[nodes]]\nid = {id}\nhost = \"127.0.0.1\"\nport = {port}\npath = \"node-{id}\"\n")
    };
    std::fs::write(scratch.path().join("c.toml"), node(1, &own) + &node(2, &open))
        .expect("written");
    let examined = Examined::new(&scratch, "127.0.0.1:0", "--config c.toml --node 1 --timeout 2m");
    examined.assert_has("ok nodes", &format!("{open} accepts connections"));
    examined.assert_has("ok ports", "(--node-url) is free");
    let unknown = Examined::new(&scratch, "127.0.0.1:0", "--config c.toml --node 9 --timeout 2m");
    unknown.assert_has("error settings", "--node");
}

#[test]
fn the_running_server_names_its_drives_and_settings() {
    let scratch = Scratch::new();
    let launch = Launch::serve(&scratch, &["a", "b", "c"]).arg("--keyring=own.json");
    let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
    let doctor = || undercroft(&scratch, &["doctor", "--timeout=2m", "--data=b"]);
    let running = doctor();
    let port = format!("listens at {} (--s3-listen)", server.s3().trim_start_matches("http://"));
    for words in ["/a holds drive", "/b holds drive", "/c holds drive", "are on one device", &port]
    {
        assert!(running.stdout.contains(words), "{words} in:\n{}", running.stdout);
    }
    for words in ["is missing", ":9000", "Not examined"] {
        assert!(!running.stdout.contains(words), "{words} in:\n{}", running.stdout);
    }
    server.stop();

    let ports = "--s3-listen=127.0.0.1:0 --tables-listen=127.0.0.1:0 --admin-listen=127.0.0.1:0";
    let line = format!("doctor --timeout=2m --data=b --keyring=own.json {ports}");
    let stopped = undercroft(&scratch, &Vec::from_iter(line.split(' '))).stdout;
    assert!(stopped.contains("Not examined: any drive") && !stopped.contains("Nothing is wrong"));
}
