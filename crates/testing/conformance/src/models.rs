//! Runs the Python programs of `clients` that start their own servers.

use std::path::Path;
use std::process::Command;

use crate::{Scratch, server_binary};

/// Runs `module` with `args` in the folder `clients`.
///
/// # Panics
/// If it fails.
pub fn run_model(module: &str, args: &[&str]) {
    let (here, scratch) = (Path::new(env!("CARGO_MANIFEST_DIR")), Scratch::new());
    let mut python = Command::new(here.join("../../../.venv/bin/python"));
    python.args(["-B", "-m", module]).args(args).current_dir(here.join("clients")).env_clear();
    python.env("PYTHONPATH", here.join("clients"));
    python.env("TMPDIR", scratch.path()).env("UC_BINARY", server_binary());
    python.envs(std::env::var_os("UC_FORMER_BINARY").map(|path| ("UC_FORMER_BINARY", path)));
    let ended = python.output().expect("Python starts: run `cargo xtask setup`");
    println!("{}", String::from_utf8_lossy(&ended.stdout));
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
}
