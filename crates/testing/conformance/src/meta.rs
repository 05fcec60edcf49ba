//! `undercroft meta`, and other commands, on the folders of a server, running or stopped.

use std::process::{Command, ExitStatus};

use serde_json::Value;

use crate::binary::server_binary;
use crate::scratch::Scratch;

/// What a command came to.
#[derive(Debug)]
pub struct MetaOutput {
    /// How it ended.
    pub status: ExitStatus,
    /// What it wrote.
    pub stdout: String,
    /// What it said.
    pub stderr: String,
}

/// Runs `undercroft meta` with these arguments.
///
/// # Panics
/// When it cannot be started.
pub fn meta(scratch: &Scratch, args: &[&str]) -> MetaOutput {
    undercroft(scratch, &[&["meta"], args].concat())
}

/// Runs `undercroft` with these arguments.
///
/// # Panics
/// When it cannot be started.
pub fn undercroft(scratch: &Scratch, args: &[&str]) -> MetaOutput {
    run_undercroft(&[], scratch, args)
}

/// The same, started by `wrapper`: a program and its first arguments, or nothing.
pub(crate) fn run_undercroft(wrapper: &[String], scratch: &Scratch, args: &[&str]) -> MetaOutput {
    let binary = server_binary().display().to_string();
    let mut words = wrapper.iter().chain([&binary]);
    let mut command = Command::new(words.next().expect("there is a binary"));
    command.args(words).args(args).current_dir(scratch.path()).env_clear();
    command.env("PATH", crate::disks::paths()).env("UNDERCROFT_SETTINGS", "");
    let output = command.output().expect("the binary can be started");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    MetaOutput { status: output.status, stdout: text(&output.stdout), stderr: text(&output.stderr) }
}

impl MetaOutput {
    /// Expects success, and gives what it wrote as JSON.
    ///
    /// # Panics
    /// When it failed, or what it wrote is no JSON.
    pub fn json(&self) -> Value {
        assert!(self.status.success(), "{self:?}");
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Expects failure, and gives what it wrote all the same as JSON.
    ///
    /// # Panics
    /// When it succeeded, or what it wrote is no JSON.
    pub fn failed_json(&self) -> Value {
        assert!(!self.status.success(), "{self:?}");
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Expects success.
    ///
    /// # Panics
    /// When it failed.
    pub fn succeeded(self) -> Self {
        assert!(self.status.success(), "{self:?}");
        self
    }

    /// Expects a refusal of one line that says this.
    ///
    /// # Panics
    /// When it succeeded, or said something else.
    pub fn refused(&self, says: &str) {
        let last = self.stderr.lines().last().unwrap_or_default();
        assert!(!self.status.success() && last.contains(says), "{self:?}");
    }
}
