//! Registers a server in the user's runtime directory, where commands find it.

use std::path::Path;

use commands::running::{admin_variable, registry};
use control::registry::{RegistryEntry, RunningServer};

use crate::listeners::Listeners;

/// Registers this process, if the user has a runtime directory and the process has an admin listener.
pub(crate) fn register(meta: &Path, listeners: &Listeners) -> Option<RegistryEntry> {
    let server = RunningServer {
        meta: std::path::absolute(meta).ok()?,
        admin: listeners.admin_address()?,
        is_tls: listeners.tls.is_some(),
        admin_variable: admin_variable(),
    };
    let registry = registry()?;
    let entry = runtime::off_the_runtime(|| registry.register(&server));
    entry
        .inspect_err(
            |error| tracing::info!(%error, "commands cannot find this server by XDG_RUNTIME_DIR"),
        )
        .ok()
}
