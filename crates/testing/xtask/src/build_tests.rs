//! Tests of the build itself. They ask make and cargo for their plans, and compile nothing.

use std::collections::BTreeSet;
use std::process::Command;

fn output(program: &str, arguments: &[&str]) -> String {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(crate::workspace_root()).env_remove("MAKEFLAGS");
    let ended = command.output().expect("the program starts");
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    String::from_utf8_lossy(&ended.stdout).into_owned()
}

/// Each package that the selection compiles, with its features.
fn packages(selection: &[&str]) -> BTreeSet<String> {
    let tree = ["tree", "--locked", "--color=never", "--prefix=none", "--format={p} [{f}]"];
    // Without a target, cargo merges a library of the server with its twin for macros, and shows the dependencies of one.
    let listing = output(env!("CARGO"), &[&tree[..], &["--target=host-tuple"], selection].concat());
    listing.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn the_tests_add_no_feature_to_a_library_of_the_server() {
    let server = packages(&["--package=undercroft", "--edges=no-dev"]);
    let tests = packages(&["--workspace"]);
    assert!(server.iter().any(|package| package.starts_with("tokio v")), "{server:?}");
    let differing: Vec<_> = server.difference(&tests).collect();
    assert!(
        differing.is_empty(),
        "`make test` would compile these again, with all their users: {differing:#?}\n\
         `cargo tree --workspace --edges features --invert NAME` shows the cause"
    );
}

#[test]
fn make_builds_again_after_a_change_to_any_file_of_the_program() {
    soak::needs!(Program("make"));
    let target = soak::scratch();
    std::fs::create_dir(target.path().join("dist")).expect("a folder can be made");
    std::fs::write(target.path().join("dist/undercroft"), "").expect("a file can be written");
    let variable = format!("CARGO_TARGET_DIR={}", target.path().display());
    let builds_after = |changed: &str| {
        let plan = output("make", &["--dry-run", "--what-if", changed, "build", &variable]);
        plan.contains("cargo build")
    };
    assert!(builds_after("crates/api/console/src/lib.rs"));
    assert!(builds_after("crates/api/console/templates/layout.html"));
    assert!(builds_after("crates/api/console/assets/console.js"));
    assert!(!builds_after("README.md"));
}
