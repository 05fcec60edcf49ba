//! A server that must start over, as after its peers have fenced it, runs its program again in the same process.
//!
//! The command line and the environment are as old as the first start. So the server hands over the drives that it has
//! gained since, and does not repeat what was meant for one start.

use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

use crate::config::ServeArgs;

/// A JSON list of the directories of the drives. Only a restart sets it.
const DRIVES_VARIABLE: &str = "_UNDERCROFT_RESTARTED_WITH";

/// The server has ended, and must start again.
#[derive(Debug, thiserror::Error)]
#[error("{cause:#}")]
pub(crate) struct SelfRestart {
    pub(crate) cause: anyhow::Error,
    /// `None` if it had not opened its drives yet.
    pub(crate) drives: Option<Vec<PathBuf>>,
}

impl SelfRestart {
    /// Returns only if the program cannot be run.
    pub(crate) fn run(&self) -> std::io::Error {
        let mut command = match std::env::current_exe() {
            Ok(program) => Command::new(program),
            Err(error) => return error,
        };
        if let Some(drives) = &self.drives {
            // `drive add` takes only paths that are text.
            let drives: Vec<&str> = drives.iter().filter_map(|path| path.to_str()).collect();
            command.env(DRIVES_VARIABLE, serde_json::json!(drives).to_string());
        }
        command.args(std::env::args_os().skip(1)).exec()
    }
}

/// Brings the arguments up to date, if this start follows a [`SelfRestart`].
pub(crate) fn continue_with(args: &mut ServeArgs) {
    let Some(drives) = std::env::var_os(DRIVES_VARIABLE) else { return };
    args.accept_empty.clear();
    args.machine
        .include_drives(serde_json::from_slice(drives.as_encoded_bytes()).unwrap_or_default());
}
