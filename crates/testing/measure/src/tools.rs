//! Runs cargo and micromamba.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};

/// The directory of the workspace's manifest, three above this crate's.
pub(super) fn workspace_root() -> PathBuf {
    let named = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let here = named.unwrap_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")));
    here.ancestors().nth(3).map_or_else(|| here.clone(), Path::to_owned)
}

/// A cargo command in the release profile. It keeps the current directory, for relative paths.
pub(super) fn cargo_release(root: &Path, verb: &str) -> Command {
    let mut command = soak::cargo_command();
    command.args([verb, "--release", "--manifest-path"]).arg(root.join("Cargo.toml"));
    command
}

/// Installs a package of conda-forge into `prefix`.
pub(super) fn conda_install(prefix: &Path, package: &str) -> anyhow::Result<()> {
    let mut command = Command::new("micromamba");
    command.args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge"]);
    execute(command.arg("--prefix").arg(prefix).arg(package))
        .with_context(|| format!("cannot install {package} from conda-forge with micromamba"))
}

/// Runs a command on this program's terminal, and fails when it fails.
pub(super) fn execute(command: &mut Command) -> anyhow::Result<()> {
    let program = command.get_program().display().to_string();
    let status = command.status().with_context(|| format!("cannot start {program}"))?;
    ensure!(status.success(), "{program} failed ({status})");
    Ok(())
}
