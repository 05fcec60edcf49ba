//! Runs the program with options that it must refuse before it builds or installs anything.

use std::process::Command;

#[test]
fn a_comparison_never_takes_over_an_existing_directory() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_measure"));
    command.args(["--compare", "--binary=absent", "--dir"]).arg(dir.path());
    let ended = command.output().unwrap();

    let said = String::from_utf8_lossy(&ended.stderr);
    assert!(!ended.status.success() && said.contains("name another --dir"), "{said}");
    assert!(dir.path().exists());
}
