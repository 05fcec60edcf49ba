//! Where one process of a peer runs: on loopback, or on a machine of a cluster.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::network::NetworkHost;
use crate::process::ServerProcess;
use crate::servers::RunningMachine;

pub(super) struct PeerPlace {
    program: PathBuf,
    pub(super) dir: PathBuf,
    host: Option<NetworkHost>,
}

impl PeerPlace {
    pub(super) fn on_loopback(program: &Path, dir: &Path) -> Self {
        Self { program: program.to_owned(), dir: dir.to_owned(), host: None }
    }

    pub(super) fn on_host(program: &Path, cluster_dir: &Path, host: NetworkHost) -> Self {
        Self { program: program.to_owned(), dir: host.dir(cluster_dir), host: Some(host) }
    }

    pub(super) fn address(&self) -> Ipv4Addr {
        self.host.as_ref().map_or(Ipv4Addr::LOCALHOST, |host| host.address)
    }

    /// A command of the peer's program, which sees neither the user's variables nor their home directory.
    pub(super) fn command(&self) -> Command {
        let mut command = match &self.host {
            Some(host) => host.command(&self.program),
            None => Command::new(&self.program),
        };
        command.env_clear().env("HOME", &self.dir).env("TMPDIR", &self.dir).current_dir(&self.dir);
        command
    }

    pub(super) fn into_machine(self, process: ServerProcess, s3_port: u16) -> RunningMachine {
        RunningMachine::new(process, format!("http://{}:{s3_port}", self.address()), self.host)
    }
}
