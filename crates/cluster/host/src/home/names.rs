//! The names of a machine's files, relative to the metadata directory.

use std::path::{Component, Path};

use runtime::disk::Disk;

use crate::places::BACKUPS;

/// Says which store holds the records.
pub const MARKER: &str = "engine.json";
/// The node's id and its peers. A machine that has this file is a node.
pub const FACTS: &str = "node.json";
/// The node's certificate and private key.
pub const CERTIFICATE: &str = "node.pem";
/// The access keys.
pub const KEYS: &str = "credentials.json";
/// The operators' token.
pub const ADMIN_TOKEN: &str = "admin.token";
pub(crate) const CLOCK: &str = "clock.json";
pub(crate) const REMADE: &str = "remade.json";

/// The copy of all files above, and of those in `tls/`.
pub const COPY: &str = "machine.copy.json";
/// The copy of the access keys that programs of format 2 keep on each drive.
pub const OLD_KEYS_COPY: &str = "credentials.copy.json";
/// The newest restore. It is no part of the copy: each directory has the file itself, where release 0.4 looks for it.
pub(crate) const RESTORE_NOTE: &str = "restore.json";
/// The default file of the keyring.
pub const KEYRING: &str = "keyring.json";

const PUBLIC: [&str; 5] = [MARKER, FACTS, CLOCK, REMADE, "tls/ca.pem"];
const SECRET: [&str; 5] =
    [CERTIFICATE, KEYS, ADMIN_TOKEN, "tls/ca-key.pem", "tls/self-signed-key.pem"];

pub(super) fn is_secret(name: &str) -> bool {
    !PUBLIC.contains(&name)
}

/// Whether `name` stays inside the metadata directory.
pub(super) fn is_inside(name: &str) -> bool {
    Path::new(name).components().all(|part| matches!(part, Component::Normal(_)))
}

/// The names to look for in `dir`. Other files in `tls/` are the operator's.
pub(super) fn possible_in(disk: &dyn Disk, dir: &Path) -> Vec<String> {
    let mut names: Vec<String> = PUBLIC.into_iter().chain(SECRET).map(str::to_owned).collect();
    for folder in starting_with(disk, &dir.join("tls"), "acme-") {
        let files = starting_with(disk, &dir.join("tls").join(&folder), "").into_iter();
        let finished = files.filter(|file| file.ends_with(".json") || file.ends_with(".pem"));
        names.extend(finished.map(|file| format!("tls/{folder}/{file}")));
    }
    names
}

/// The keyring's file, its copy, and keyrings that were put aside.
pub(super) fn keyrings_in(disk: &dyn Disk, dir: &Path) -> Vec<String> {
    starting_with(disk, dir, "keyring.")
}

/// The default backups, whole or partial, by their names in [`BACKUPS`].
pub(super) fn backups_in(disk: &dyn Disk, dir: &Path) -> Vec<String> {
    let mut names = starting_with(disk, &dir.join(BACKUPS), "undercroft-");
    names.retain(|name| name.contains(".backup.enc"));
    names
}

fn starting_with(disk: &dyn Disk, dir: &Path, prefix: &str) -> Vec<String> {
    let names = disk.list(dir).unwrap_or_default().into_iter().map(|entry| entry.name);
    names.filter(|name| name.starts_with(prefix)).collect()
}
