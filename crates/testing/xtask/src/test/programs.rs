//! Compiles the test programs, and asks each for its tests.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use serde::Deserialize;

/// What cargo compiles.
pub(super) enum BuildScope<'a> {
    /// The tests of these crates, and the server.
    Crates(&'a BTreeSet<&'a str>),
    /// All targets of all crates, with clippy as the compiler.
    AllWithClippy,
}

/// A compiled test program.
pub(super) struct TestProgram {
    pub(super) package: String,
    /// Folder of the crate, in which cargo runs its tests.
    pub(super) dir: PathBuf,
    pub(super) executable: PathBuf,
    /// The paths of its tests within the program.
    pub(super) paths: Vec<String>,
}

/// One line of cargo's messages, as far as it counts here.
#[derive(Deserialize)]
struct Artifact {
    manifest_path: PathBuf,
    profile: Profile,
    executable: PathBuf,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

/// Compiles the test programs; compiler messages go to the terminal.
pub(super) fn build(root: &Path, scope: &BuildScope<'_>) -> anyhow::Result<Vec<TestProgram>> {
    let mut command = soak::cargo_command();
    command.args(["build", "--profile=quick", "--message-format=json-render-diagnostics"]);
    let wrapper = match scope {
        BuildScope::Crates(packages) => {
            // With the server among the packages, the libraries keep the features that `make run` has compiled.
            command.args(["--bins", "--tests", "--package=undercroft"]);
            // A library may have the name of one of our crates, as `console` does.
            let version = env!("CARGO_PKG_VERSION");
            command.args(packages.iter().map(|name| format!("--package={name}@{version}")));
            ".cargo/rustc.sh"
        }
        BuildScope::AllWithClippy => {
            command.args(["--workspace", "--all-targets"]);
            ".cargo/clippy.sh"
        }
    };
    // Cargo keeps the output of each wrapper apart. So no crate passes as checked because plain rustc has built it, and the
    // Makefile must give `make run` the same wrapper.
    command.env("RUSTC_WORKSPACE_WRAPPER", root.join(wrapper)).current_dir(root);
    let output = command.stderr(Stdio::inherit()).output().context("cargo does not run")?;
    ensure!(output.status.success(), "the tests do not compile");
    let lines = output.stdout.split(|byte| *byte == b'\n');
    let artifacts = lines.filter_map(|line| serde_json::from_slice::<Artifact>(line).ok());
    artifacts.filter(|artifact| artifact.profile.test).map(TestProgram::inspect).collect()
}

impl TestProgram {
    fn inspect(artifact: Artifact) -> anyhow::Result<Self> {
        let Artifact { manifest_path, executable, .. } = artifact;
        let dir = manifest_path.parent().context("a manifest has no folder")?.to_owned();
        let package = dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let failure = || format!("{} does not list its tests", executable.display());
        let listing = Command::new(&executable).arg("--list").output().with_context(failure)?;
        ensure!(listing.status.success(), failure());
        let listing = String::from_utf8_lossy(&listing.stdout);
        let paths = listing.lines().filter_map(|line| line.strip_suffix(": test"));
        Ok(Self { package, dir, executable, paths: paths.map(str::to_owned).collect() })
    }
}
