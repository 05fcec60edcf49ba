//! The commands of the manual's guides work as they are printed: see `clients/guides`.

use std::path::Path;
use std::process::Command;

use conformance::{Scratch, server_binary};

fn follow(page: &str) {
    let (here, scratch) = (Path::new(env!("CARGO_MANIFEST_DIR")), Scratch::new());
    let mut python = Command::new(here.join("../../.venv/bin/python"));
    python.args(["-B", "-m", "guides"]).arg(here.join("../../docs").join(page));
    python.current_dir(here.join("clients")).env_clear();
    python.env("TMPDIR", scratch.path()).env("UC_BINARY", server_binary());
    let ended = python.output().expect("Python starts: run `cargo xtask setup`");
    println!("{}", String::from_utf8_lossy(&ended.stdout));
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
}

#[test]
fn getting_started_works_as_printed() {
    soak::needs!(Python);
    follow("start/getting-started.md");
}

#[test]
fn replacing_a_drive_and_a_machine_works_as_printed() {
    soak::needs!(Python);
    follow("operate/replace.md");
}

#[test]
fn backup_and_restore_work_as_printed() {
    soak::needs!(Python);
    follow("operate/backup-restore.md");
}
