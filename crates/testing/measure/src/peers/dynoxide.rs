//! Starts Dynoxide on a file, with which SQLite syncs each write.

use super::place::PeerPlace;
use crate::process::{ServerProcess, free_ports};
use crate::servers::{AccessKey, RunningServer};

pub(super) fn start(place: PeerPlace) -> anyhow::Result<RunningServer> {
    let [port] = free_ports()?;
    let mut command = place.command();
    command.args([format!("--host={}", place.address()), format!("--port={port}")]);
    command.arg("--db-path=tables.db");
    let process = ServerProcess::start(command, &place.dir, &[], &[])?;
    let mut machine = place.into_machine(process, port);
    machine.tables = std::mem::take(&mut machine.s3);
    // It accepts any key.
    Ok(RunningServer::new(vec![machine], AccessKey::random()?))
}
