//! The manual's procedures for containers, with the servers as processes under a read-only root.

mod compose;
mod kubernetes;

use std::path::Path;
use std::process::Command;

use conformance::{Scratch, server_binary};

/// The test is process 1 in these namespaces, so its servers see no other network and end with it.
const NAMESPACES: &str = "--map-root-user --net --mount --pid --fork --kill-child --mount-proc";

/// Runs a module of `clients/suites` in namespaces of its own.
fn run_isolated(module: &str, arguments: &[&str]) {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let scratch = Scratch::new();
    let mut python = Command::new("unshare");
    python.args(NAMESPACES.split(' ')).arg(here.join("../../../.venv/bin/python"));
    python.args(["-B", "-m", &format!("suites.{module}")]).args(arguments).env_clear();
    python.env("PATH", std::env::var_os("PATH").unwrap_or_default());
    python.env("HOME", scratch.folder("home")).env("TMPDIR", scratch.folder("tmp"));
    python.env("AWS_EC2_METADATA_DISABLED", "true").env("UC_BINARY", server_binary());
    python.env("PYTHONPATH", here.join("clients"));
    let ended = python.output().expect("unshare starts");
    println!("{}", String::from_utf8_lossy(&ended.stdout));
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
}
