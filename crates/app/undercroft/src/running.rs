//! Registers a server in the user's runtime directory, where commands find it.

use std::path::PathBuf;

use commands::places::absolute;
use commands::running::{admin_variable, registry};
use control::transport::registry::{RegistryEntry, RunningServer};
use host::home::HomePaths;

use crate::listeners::Listeners;

/// Registers this process, if it has an admin listener.
pub(crate) fn register(paths: &HomePaths, listeners: &Listeners) -> Option<RegistryEntry> {
    let server = RunningServer {
        meta: absolute(&paths.home).ok()?,
        drives: paths.drives.iter().filter_map(|drive| absolute(drive).ok()).collect(),
        socket_dir: PathBuf::new(),
        admin: listeners.admin_address()?,
        is_tls: listeners.tls.is_some(),
        admin_variable: admin_variable(),
    };
    let entry = runtime::off_the_runtime(|| registry().register(&server));
    entry
        .inspect_err(|error| tracing::info!(%error, "commands need --data to find this server"))
        .ok()
}
