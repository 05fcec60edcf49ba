//! No drive is special: a machine keeps its identity and its secrets, and answers commands, whichever disk it loses.
#![allow(clippy::disallowed_methods)] // A test has files and a clock of its own.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use conformance::{Client, Launch, MetaOutput, Place, Scratch, Server, back_off, server_binary};
use serde_json::Value;

const DATA: &str = "--data a --data b --data c";

/// A folder whose servers and commands have a registry of their own, and no `XDG_RUNTIME_DIR`.
struct Host(Scratch);

impl Host {
    fn new() -> Self {
        Self(Scratch::new())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn launch(&self, flags: &str) -> Launch {
        let launch = Launch::subcommand(&self.0, "serve");
        flags
            .split(' ')
            .fold(launch.env("TMPDIR", &self.0.folder("tmp").to_string_lossy()), Launch::arg)
    }

    fn start(&self, flags: &str) -> Server {
        started(&self.launch(flags))
    }

    fn run(&self, line: &str) -> MetaOutput {
        let mut command = Command::new(server_binary());
        command.args(line.split_whitespace()).current_dir(self.0.path()).env_clear();
        command.env("UNDERCROFT_SETTINGS", "").env("TMPDIR", self.path("tmp"));
        let output = command.output().expect("the binary runs");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        MetaOutput {
            status: output.status,
            stdout: text(&output.stdout),
            stderr: text(&output.stderr),
        }
    }

    fn said(&self, line: &str) -> String {
        self.run(line).succeeded().stdout
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    fn field(&self, file: &str, name: &str) -> String {
        let json: Value = serde_json::from_str(&self.read(file)).expect(file);
        json[name].as_str().expect(name).to_owned()
    }

    /// Leaves an empty mount point.
    fn lose(&self, name: &str) {
        fs::rename(self.path(name), self.path(&format!("{name}.lost"))).expect("moved");
        self.0.folder(name);
    }

    fn assert_empty(&self, name: &str) {
        let found: Vec<_> = fs::read_dir(self.path(name)).expect("there").collect();
        assert!(found.is_empty(), "{found:?}");
    }

    fn objects(&self, server: &Server, step: &str) {
        Client::script("faults/outage.py", server, &self.0).args(&[step]).succeed();
    }

    fn await_voters(&self, count: usize) {
        until("the replicas vote", || {
            let status = self.run("meta status --json").stdout;
            status.matches("\"follower\"").count() + 1 == count
        });
    }

    fn invite(&self, flags: &str) -> Self {
        let (token, new) = (self.run("token create --json").json(), Self::new());
        let token = token["token"].as_str().expect("a token");
        new.said(&format!("join --token {token} {flags} {}", node_url()));
        new
    }

    /// The files in `dirs` that contain one of `secrets`.
    fn revealing(&self, dirs: &[&str], secrets: &[&str]) -> String {
        let mut grep = Command::new("grep");
        grep.arg("-rlsF").args(secrets.iter().flat_map(|secret| ["-e", secret.trim()])).args(dirs);
        let output = grep.current_dir(self.0.path()).env("LC_ALL", "C").output();
        String::from_utf8_lossy(&output.expect("grep runs").stdout).into_owned()
    }

    fn shell(&self, program: &str, args: &[&str]) {
        let status = Command::new(program).args(args).current_dir(self.0.path()).status();
        assert!(status.expect(program).success(), "{program} {args:?}");
    }
}

fn started(launch: &Launch) -> Server {
    launch.start().unwrap_or_else(|refused| panic!("{}", refused.said))
}

fn node_url() -> String {
    format!("--node-url {}", Place::Here.url())
}

fn until(what: &str, is_so: impl Fn() -> bool) {
    let begin = Instant::now();
    while !is_so() {
        assert!(begin.elapsed() < Duration::from_secs(120), "waited in vain until {what}");
        back_off(begin);
    }
}

fn mode(path: &Path) -> u32 {
    path.metadata().expect("there").permissions().mode() & 0o777
}

#[test]
fn a_lone_node_starts_without_its_first_drive() {
    soak::needs!(Python);
    let host = Host::new();
    let server = host.start(&format!("{DATA} {}", node_url()));
    host.objects(&server, "fill");
    host.await_voters(3);
    server.stop();
    let files = |home: &str| {
        ["node.pem", "admin.token"].map(|name| host.read(&format!("{home}/meta/{name}")))
    };
    let before = files("a");
    host.lose("a");
    for flags in [DATA, "--data c --data b", &format!("{DATA} --meta a/meta")] {
        let server = host.start(flags);
        assert_eq!(host.said("secret admin-token"), before[1]);
        server.stop();
        assert_eq!(files("b"), before);
        host.assert_empty("a");
    }
    let server = host.start(&format!("{DATA} --accept-empty a"));
    host.objects(&server, "back");
    assert!(host.path("a/meta/machine.copy.json").exists());
}

#[test]
fn a_lost_metadata_directory_returns_whole_and_a_lone_node_outlives_its_identity() {
    let (host, url) = (Host::new(), node_url());
    let flags = "--data a --meta meta --tls-self-signed";
    let server = host.start(&format!("{flags} {url}"));
    let names =
        ["node.json", "node.pem", "admin.token", "engine.json", "tls/ca.pem", "tls/ca-key.pem"];
    let files = || names.map(|name| fs::read(host.path("meta").join(name)).expect(name));
    until("the node has noted its key", || {
        let facts = host.read("meta/node.json");
        facts.contains("\"key\":") && facts.contains("key_disks")
    });
    let (before, node) = (files(), host.field("meta/node.json", "node"));
    host.lose("meta");
    for store in ["--meta meta", "--data a", ""] {
        assert!(host.said(&format!("node list {store}")).contains(&node));
    }
    server.stop();
    host.start(flags).stop();
    assert_eq!(files(), before);

    // Only the copy is left, as after a loss during its update.
    for name in names {
        fs::remove_file(host.path("meta").join(name)).expect(name);
    }
    host.start(flags).stop();
    assert_eq!(files(), before);

    fs::remove_dir_all(host.path("meta")).expect("removed");
    fs::remove_file(host.path("a/meta/machine.copy.json")).expect("removed");
    let refused = host.launch(flags).start().expect_err("no address").said;
    assert!(refused.contains(&url), "{refused}");
    let _server = host.start(&format!("{flags} {url}"));
    assert_eq!(host.field("meta/node.json", "node"), node);
}

#[test]
fn commands_reach_a_server_whose_first_drive_has_died_and_replace_it() {
    soak::needs!(Python);
    let host = Host::new();
    let server = host.start(DATA);
    host.objects(&server, "fill");
    host.await_voters(3);
    let (token, keyring) = (host.read("a/meta/admin.token"), host.read("a/meta/keyring.json"));
    let (drive, node) = (host.field("a/drive.json", "drive"), host.field("a/drive.json", "node"));
    host.lose("a");
    for store in [DATA, "--data a", "--data c", ""] {
        assert!(host.said(&format!("node list {store}")).contains(&node));
        assert_eq!(host.said(&format!("secret admin-token {store}")), token);
    }
    // A command in another container, or of another user, does not see the registry.
    host.lose("tmp");
    let ports = "--s3-listen 127.0.0.1:0 --tables-listen 127.0.0.1:0 --admin-listen 127.0.0.1:0";
    let examined = host.run(&format!("doctor {DATA} {ports} --timeout 2m")).stdout;
    assert!(examined.contains(&format!("(process {}) runs", server.pid())), "{examined}");
    until("health advises", || server.health().to_string().contains("drive replace"));
    host.said("clock confirm --data c");
    until("the keys rotate", || host.run("key rotate --keyring --data b").status.success());
    host.assert_empty("a");

    host.said(&format!("drive replace {drive} {DATA}"));
    until("the socket is back", || host.run("drive list --data a").status.success());
    until("the keyring is back", || host.read("a/meta/keyring.json").len() > keyring.len());
    assert_eq!(host.read("a/meta/admin.token"), token);
    host.objects(&server, "back");

    assert!(!host.said("drive list --data a").contains("pending"));
    let repeated = host.said(&format!("drive replace {drive} {DATA}"));
    assert!(repeated.contains("pending for 15 minutes"), "{repeated}");
    let warning = format!("the replacement of drive {drive} is pending");
    assert!(host.said("drive list --data a").contains(&warning));
    assert!(host.run("status --data a").stdout.contains(&warning));
}

#[test]
fn a_member_without_a_replica_loses_and_removes_drives_and_learns_of_its_own_removal() {
    let first = Host::new();
    let _server = first.start(&format!("--data a {}", node_url()));
    let member = first.invite(&format!("{DATA} --role data,gateway"));
    let running = member.start(DATA);
    let (drive, node) =
        (member.field("a/drive.json", "drive"), member.field("a/drive.json", "node"));
    let token = member.said("secret admin-token");
    let secrets = ["PRIVATE KEY", "\"purpose\"", &token];
    assert_ne!(member.revealing(&["a"], &secrets), "");
    member.said(&format!("drive drain {drive}"));
    until("the drive is removed", || member.run(&format!("drive remove {drive}")).status.success());
    until("it has no secrets", || member.revealing(&["a"], &secrets).is_empty());
    running.stop();

    member.lose("b");
    let running = member.start("--data b --data c");
    assert!(!member.path("c/meta/replica").exists());
    assert_eq!(member.field("c/meta/node.json", "node"), node);
    assert!(member.said("node list").contains(&node));
    running.stop();
    member.assert_empty("b");

    first.said(&format!("node remove {node} --forced"));
    until("the node is shut out", || {
        let facts: Value = serde_json::from_str(&first.read("a/meta/node.json")).expect("JSON");
        facts["peers"][&node].is_null() && facts["shut_out"][0] == *node
    });
    // The listener learns of the removal a moment after the file.
    until("its start names the removal", || {
        let started = member.launch("--data c").start();
        started.is_err_and(|refused| refused.said.contains("was removed from its cluster"))
    });
}

#[test]
fn with_a_keyring_elsewhere_the_drives_reveal_no_secret_after_the_upgrade() {
    let (first, flags) = (Host::new(), "--data a --data b --keyring keyring --tls-self-signed");
    let start = |host: &Host, flags: &str| started(&host.launch(flags).without_root_pair());
    start(&first, &format!("{flags} {} --speaks 2", node_url())).stop();
    let _server = start(&first, flags);
    let (keys, token) = (first.read("a/meta/credentials.json"), first.read("a/meta/admin.token"));
    let parsed: Value = serde_json::from_str(&keys).expect("in plain before the upgrade");
    let key = parsed["keys"][0]["secret_access_key"].as_str().expect("a key");
    let revealing = |host: &Host, token: &str| {
        host.revealing(&["a", "b"], &["PRIVATE KEY", "\"purpose\"", key, token])
    };
    assert!(revealing(&first, &token).contains("b/meta/machine.copy.json"));
    first.said("upgrade finalize");
    until("all is sealed", || revealing(&first, &token).is_empty());
    assert_eq!(first.said("secret admin-token"), token);

    let member = first.invite("--data a --data b --role data,gateway");
    let running = start(&member, flags);
    let (token, ca) = (member.said("secret admin-token"), member.read("a/meta/tls/ca.pem"));
    until("the member's are sealed", || revealing(&member, &token).is_empty());
    fs::copy(member.path("keyring"), member.path("stale")).expect("copied");
    first.said("key rotate --keyring");
    until("the old keys open nothing", || {
        !member.run("secret credentials --keyring stale").status.success()
    });
    running.stop();

    member.lose("a");
    let refused = member.launch("--data a --data b --keyring absent").start().expect_err("sealed");
    assert!(refused.said.contains("secrets are sealed"), "{}", refused.said);
    start(&member, flags).stop();
    assert_eq!(member.said("secret credentials --data b"), keys);
    assert_eq!((member.read("b/meta/tls/ca.pem"), revealing(&member, &token)), (ca, String::new()));
}

#[test]
fn secrets_are_private_under_a_default_acl_and_after_a_group_got_access() {
    soak::needs!(Program("python3"));
    // The default ACL u::rwx,g::rwx,o::r-x, as the kernel stores it.
    const SET_ACL: &str = "import os, struct; os.setxattr('a', 'system.posix_acl_default', \
        struct.pack('<I' + 'HHi' * 3, 2, 1, 7, -1, 4, 7, -1, 32, 5, -1))";
    let host = Host::new();
    host.0.folder("a");
    host.shell("python3", &["-c", SET_ACL]);
    let flags = format!("--data a --tls-self-signed {}", node_url());
    let launch = host.launch(&flags).without_root_pair();
    let assert_private = || {
        let names = "admin.token node.pem credentials.json keyring.json keyring.copy.json machine.copy.json \
                     tls/ca-key.pem tls/self-signed-key.pem";
        for name in names.split(' ') {
            assert_eq!(mode(&host.path("a/meta").join(name)), 0o600, "{name}");
        }
    };
    let server = started(&launch);
    host.said("meta backup a/meta/backup");
    server.stop();
    assert_private();
    for entry in ["a", "a/meta"].iter().flat_map(|dir| host.path(dir).read_dir().expect("there")) {
        let path = entry.expect("an entry").path();
        assert_eq!(mode(&path) & 0o077, 0, "{}", path.display());
    }

    host.shell("chmod", &["-R", "g+rwX", "a"]);
    let server = started(&launch);
    host.said("key create");
    server.stop();
    assert_private();

    host.shell("install", &["-m440", "a/meta/keyring.json", "a/meta/credentials.json", "."]);
    let _server =
        started(&launch.arg("--keyring=keyring.json").arg("--credentials=credentials.json"));
    host.said("key create");
    assert_eq!(mode(&host.path("keyring.json")), 0o440);
}

#[test]
fn a_drive_that_lacks_only_its_replica_gets_another_at_the_start() {
    let host = Host::new();
    host.start(DATA).stop();
    fs::remove_dir_all(host.path("b/meta/replica")).expect("removed");
    // A replica that was set aside leaves its directory.
    fs::create_dir(host.path("b/meta/replica")).expect("made");
    let _server = host.start(DATA);
    until("it has a replica", || host.path("b/meta/replica/replica.json").exists());
}
