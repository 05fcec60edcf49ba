//! Registers a server in the user's runtime directory, where commands find it.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use commands::places::absolute;
use commands::running::{admin_variable, registry};
use control::Control;
use control::process::machine::MachineDescription;
use control::transport::registry::{RegistryEntry, RunningServer};
use host::home::MachineFiles;

use crate::config::ServerConfig;
use crate::listeners::Listeners;

/// How often the entry is compared with the drives.
const LOOK: Duration = Duration::from_secs(1);

/// Registers this process, if it has an admin listener.
pub(crate) fn register(
    machine: &MachineDescription,
    listeners: &Listeners,
) -> Option<RegistryEntry> {
    let server = RunningServer {
        meta: machine.meta.clone(),
        drives: machine.drives.clone(),
        dev_dir: machine.dev_dir.clone(),
        socket_dir: PathBuf::new(),
        admin: listeners.admin_address()?,
        is_tls: listeners.tls.is_some(),
        admin_variable: admin_variable(),
    };
    enter(&server)
}

/// Registers a process that waits for shares, so that `key unlock` finds it.
pub(crate) fn register_locked(
    config: &ServerConfig,
    files: &MachineFiles,
    admin: SocketAddr,
    is_tls: bool,
) -> Option<RegistryEntry> {
    let drives = files.paths().drives.iter().filter_map(|drive| absolute(drive).ok());
    enter(&RunningServer {
        meta: absolute(&config.meta).ok()?,
        drives: drives.collect(),
        dev_dir: None,
        socket_dir: PathBuf::new(),
        admin,
        is_tls,
        admin_variable: admin_variable(),
    })
}

fn enter(server: &RunningServer) -> Option<RegistryEntry> {
    let entry = runtime::off_the_runtime(|| registry().register(server));
    entry
        .inspect_err(|error| tracing::info!(%error, "commands need --data to find this server"))
        .ok()
}

/// Enters the drives that are added later, so that a command which names one finds the server while its disk hangs.
pub(crate) async fn follow_drives(
    entry: Option<&mut RegistryEntry>,
    control: Arc<Control>,
) -> Infallible {
    let Some(entry) = entry else { std::future::pending::<!>().await };
    let files = control.drives.files();
    loop {
        let in_drives = files.directories().into_iter().filter(|dir| *dir != files.paths().home);
        for drive in in_drives.filter_map(|dir| absolute(dir.parent()?).ok()) {
            if let Err(error) = entry.add_drive(drive) {
                tracing::debug!(%error, "a drive is not registered yet");
            }
        }
        control.runtime.clock.sleep(LOOK).await;
    }
}
