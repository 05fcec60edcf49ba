//! The settings of its own process that a command needs.

use anyhow::Context as _;
use rustix::fs::Mode;
use rustix::process::umask;

/// New files of this process are readable by this user only.
pub fn private_files() {
    umask(Mode::RWXG | Mode::RWXO);
}

/// An executor on the calling thread, for commands that mostly wait.
///
/// # Errors
/// When the operating system refuses its timer or its poller.
pub fn single_thread() -> anyhow::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build().context("the system gives no timer or network")
}
