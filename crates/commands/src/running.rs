//! Finds the servers that run on this machine.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::bail;
use control::client::is_listening;
use control::registry::{RunningServer, ServerRegistry};
use rustix::process::geteuid;
use settings::refusal;

use crate::places::DEV_DIR;

/// The servers that this user has registered.
pub fn servers() -> Vec<RunningServer> {
    registry().map(|registry| registry.list()).unwrap_or_default()
}

/// The metadata directories of the registered servers, and of a `dev` that runs in the working directory.
pub fn metadata_dirs() -> Vec<PathBuf> {
    let dirs = servers().into_iter().map(|server| server.meta);
    // Another user's directory, as in /tmp, could lead a command to that user's socket.
    let is_own = |dir: &PathBuf| dir.metadata().is_ok_and(|dir| dir.uid() == geteuid().as_raw());
    let dev = Some(Path::new(DEV_DIR).join("meta")).filter(is_own);
    let dirs = dirs.chain(dev).filter(|dir| is_listening(dir));
    let mut dirs: Vec<_> = dirs.filter_map(|dir| dir.canonicalize().ok()).collect();
    dirs.sort();
    dirs.dedup();
    dirs
}

/// The single candidate, if there is any.
///
/// # Errors
/// With the `flag` that selects each, if there are several.
pub fn only<T>(mut candidates: Vec<T>, flag: impl Fn(&T) -> String) -> anyhow::Result<Option<T>> {
    if candidates.len() > 1 {
        let flags: Vec<_> = candidates.iter().map(flag).collect();
        bail!(refusal(format!(
            "several servers are running on this machine; choose one with\n  {}",
            flags.join("\n  ")
        )));
    }
    Ok(candidates.pop())
}

/// See [`RunningServer::admin_variable`].
pub fn admin_variable() -> Option<String> {
    std::env::var_os("UNDERCROFT_ADMIN_LISTEN")?.into_string().ok()
}

/// The registry in the user's runtime directory, if there is such a directory.
pub fn registry() -> Option<ServerRegistry> {
    let dir = PathBuf::from(std::env::var_os("XDG_RUNTIME_DIR")?);
    dir.is_absolute().then(|| ServerRegistry::new(&dir))
}
