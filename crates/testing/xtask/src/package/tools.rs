//! Runs outside programs so that the caller's locale, time zone and options cannot change their output.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail};

/// A command whose environment has only the search path.
pub(super) fn command(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
    command.env("LC_ALL", "C").env("TZ", "UTC");
    command
}

/// The cargo that started this program, in the folder `root`.
pub(super) fn cargo(root: &Path) -> Command {
    let mut command = soak::cargo_command();
    command.current_dir(root);
    command
}

/// Runs a command and returns its standard output. The error of a failed command has all its output.
pub(super) fn output(command: &mut Command) -> anyhow::Result<String> {
    let program = command.get_program().display().to_string();
    let ended = command.stdin(Stdio::null()).output().with_context(|| {
        format!("{program} does not start; `cargo xtask setup` installs the tools")
    })?;
    let stdout = String::from_utf8_lossy(&ended.stdout).into_owned();
    if !ended.status.success() {
        let arguments: Vec<_> = command.get_args().map(|word| word.to_string_lossy()).collect();
        let (arguments, stderr) = (arguments.join(" "), String::from_utf8_lossy(&ended.stderr));
        bail!("{program} {arguments} failed ({}):\n{stdout}{stderr}", ended.status);
    }
    Ok(stdout)
}

/// The SHA-256 of a file, in hexadecimal.
pub(super) fn sha256(file: &Path) -> anyhow::Result<String> {
    let line = output(command("sha256sum").arg("--zero").arg(file))?;
    Ok(line.split(' ').next().unwrap_or_default().to_owned())
}

/// Reads a text file; the error names it.
pub(super) fn read(file: &Path) -> anyhow::Result<String> {
    let bytes = std::fs::read(file).with_context(|| file.display().to_string())?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
