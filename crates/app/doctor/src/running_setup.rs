//! Completes the setup from the command line with that of the running server.

use std::path::PathBuf;

use control::process::machine::{BoundListener, MachineDescription};
use front::tls::PemFiles;
use futures::future::join_all;
use host::places::Mode;

use crate::MachineSetup;
use crate::ports::ListenerPort;
use crate::probe::TimeLimit;

/// The server's drives, and then those of `named` that are other directories.
pub(crate) async fn all_drives(
    named: &[PathBuf],
    served: &[PathBuf],
    limit: TimeLimit,
) -> Vec<PathBuf> {
    let mut drives = served.to_vec();
    let others = Vec::from_iter(named.iter().filter(|path| !served.contains(path)));
    if others.is_empty() {
        return drives;
    }
    // A link to a drive would otherwise count as a second drive on the same device.
    let resolve = async |path: &PathBuf| {
        let owned = path.clone();
        limit.blocking(move || owned.canonicalize().ok()).await.flatten()
    };
    let (known, targets) = tokio::join!(
        join_all(served.iter().map(resolve)),
        join_all(others.iter().copied().map(resolve))
    );
    let is_new = |target: &Option<PathBuf>| target.is_none() || !known.contains(target);
    let new = others.into_iter().zip(targets).filter(|(_, target)| is_new(target));
    drives.extend(new.map(|(path, _)| path.clone()));
    drives
}

impl MachineSetup {
    /// Takes from the `server` each setting that the command leaves open. A given one stays, so that an operator can try
    /// it before a restart. `drives` are those of both.
    pub(crate) fn complete(&mut self, server: &MachineDescription, drives: Vec<PathBuf>) {
        let given = self.given.clone();
        let is_open = |setting: &str| !given.contains(setting);
        self.mode = match &server.dev_dir {
            Some(dir) => Mode::Dev { dir: dir.clone(), nodes: None },
            None => Mode::Serve { data: drives.clone(), accept_empty: Vec::new() },
        };
        self.meta.clone_from(&server.meta);
        self.files.home.clone_from(&server.meta);
        self.files.drives = drives;
        self.files.operator_files.extend(server.operator_files.iter().cloned());
        if is_open("keyring") {
            self.keyring.clone_from(&server.keyring);
            self.has_own_keyring = server.operator_files.contains(&server.keyring);
            self.files.keyring = Some(server.keyring.clone());
        }
        if is_open("credentials") {
            self.credentials.clone_from(&server.credentials);
        }
        if is_open("tls-cert") {
            let files = server.certificates.iter().cloned();
            self.certificates =
                files.map(|files| PemFiles { chain: files.chain, key: files.key }).collect();
        }
        if is_open("memory") {
            self.budget_bytes = server.budget_bytes;
        }
        if is_open("keep-free") {
            self.stores.high_watermark = server.high_watermark;
            self.stores.min_free_bytes = server.min_free_bytes;
        }
        if is_open("drive-kind") {
            self.stores.drive_kind = server.drive_kind;
        }
        self.has_outside_metadata |= server.has_outside_metadata;
        self.ports.retain(|port| !is_open(port.flag.trim_start_matches('-')));
        let bound = server.listeners.iter().filter(|listener| is_open(&listener.setting));
        self.ports.extend(bound.map(port_of));
    }
}

fn port_of(listener: &BoundListener) -> ListenerPort {
    ListenerPort {
        flag: format!("--{}", listener.setting),
        address: listener.address,
        is_required: true,
        is_for_clients: false,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_link_to_a_served_drive_is_no_further_drive() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name);
        std::fs::create_dir(path("a")).expect("made");
        std::os::unix::fs::symlink(path("a"), path("link")).expect("linked");
        let named = ["link", "new", "missing"].map(path);
        let served = ["a", "missing"].map(path);
        let drives = all_drives(&named, &served, TimeLimit(Duration::from_secs(60))).await;
        assert_eq!(drives, ["a", "missing", "new"].map(path));
    }
}
