//! Backups through standard output and standard input, as in a container that has no writable `/tmp`.
#![allow(clippy::disallowed_methods, reason = "a test has files of its own")]

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use conformance::{Client, Launch, MetaOutput, Scratch, Server, server_binary, undercroft};
use serde_json::{Value, json};

fn piped(scratch: &Scratch, line: &str, input: Stdio, output: Stdio) -> MetaOutput {
    let mut command = Command::new(server_binary());
    command.args(line.split(' ')).current_dir(scratch.path()).env_clear();
    command.env("UNDERCROFT_SETTINGS", "").env("TMPDIR", scratch.path().join("no-tmp"));
    let done = command.stdin(input).stdout(output).output().expect("it starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    MetaOutput { status: done.status, stdout: text(&done.stdout), stderr: text(&done.stderr) }
}

/// `undercroft LINE > FILE`.
fn writing(scratch: &Scratch, line: &str, file: &str) -> MetaOutput {
    let file = File::create(scratch.path().join(file)).expect("created");
    piped(scratch, line, Stdio::null(), file.into())
}

/// `undercroft LINE < FILE`.
fn reading(scratch: &Scratch, line: &str, file: &str) -> MetaOutput {
    let file = File::open(scratch.path().join(file)).expect("opened");
    piped(scratch, line, file.into(), Stdio::piped())
}

fn objects(server: &Server, action: &str, bucket: &str) {
    Client::script("metadata/recovery.py", server, &Scratch::new())
        .args(&[action, bucket])
        .succeed();
}

fn holds(scratch: &Scratch) -> Value {
    undercroft(scratch, &["meta", "holds", "--data=a", "--json"]).json()["holds"].take()
}

#[test]
fn a_backup_leaves_and_returns_through_pipes() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let path = |name: &str| scratch.path().join(name);
    let launch = Launch::subcommand(&scratch, "serve").arg("--data=a");
    let server = launch.start().expect("it starts");
    objects(&server, "put", "kept");

    writing(&scratch, "meta backup - --data=a", "/dev/full").refused("No space left");
    assert_eq!(holds(&scratch), json!([]));
    assert_eq!(server.health()["backups"]["last_file"], Value::Null);
    let made = writing(&scratch, "meta backup - --data=a --json", "running").succeeded();
    let summary: Value = serde_json::from_str(&made.stderr[made.stderr.find('{').expect("JSON")..])
        .expect("a summary");
    let whole = fs::read(path("running")).expect("read");
    assert_eq!(summary["bytes"], whole.len());
    assert_eq!(holds(&scratch)[0]["reason"], "backup (standard output)");
    objects(&server, "put", "later");
    undercroft(&scratch, &["key", "save", "keyring", "--data=a"]).succeeded();
    server.stop();

    fs::write(path("cut"), &whole[..whole.len() - 1]).expect("written");
    reading(&scratch, "meta restore - --data=a --yes", "cut").refused("nothing was changed");
    reading(&scratch, "meta restore - --data=a", "running").refused("nothing was changed");
    writing(&scratch, "meta backup - --data=a", "/dev/full").refused("No space left");
    writing(&scratch, "meta backup - --data=a --retain=0", "stopped").succeeded();
    assert_eq!(holds(&scratch).as_array().map(Vec::len), Some(1));

    reading(&scratch, "meta restore - --data=a --yes", "running").succeeded();
    // The backup has its own hold as a kill would have left it.
    let unfinished = "backup (standard output) (begun, and not known to be complete)";
    assert_eq!(holds(&scratch)[0]["reason"], unfinished);
    let server = launch.start().expect("it starts");
    objects(&server, "get", "kept");
    objects(&server, "absent", "later");
    server.stop();

    // Docker mounts a secret with this mode.
    fs::set_permissions(path("keyring"), Permissions::from_mode(0o444)).expect("changed");
    fs::remove_dir_all(path("a/meta")).expect("removed");
    let spare = scratch.folder("spare");
    let drill = "recover - --saved-keyring=keyring --drill=spare --old-drive=a";
    reading(&scratch, drill, "stopped").succeeded();
    assert_eq!(spare.read_dir().expect("listed").count(), 0);
    let recover = |file| {
        reading(&scratch, "recover - --saved-keyring=keyring --data=a --yes", file)
            .succeeded()
            .stderr
    };
    let repeated = "from this backup already";
    assert!(!recover("running").contains(repeated));
    assert!(recover("running").contains(repeated));
    assert!(!recover("stopped").contains(repeated));
    let server = launch.start().expect("it starts");
    undercroft(&scratch, &["recover", "--yes", "--data=a"]).succeeded();
    objects(&server, "get", "kept,later");
    server.stop();
}
