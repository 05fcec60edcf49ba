//! The permissions of files of secrets.
//!
//! A group may read them, because systemd's credentials and Kubernetes' `fsGroup` deliver them so. The server takes that
//! right from its own files at each start.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, ensure};

use super::MachineFiles;
use super::names::{self, COPY, KEYS};
use crate::places::META_INSIDE;

const OTHERS: u32 = 0o007;
const GROUP: u32 = 0o070;
const GROUP_WRITE: u32 = 0o020;

/// Refuses a file that all users of the machine may use. An absent file passes.
pub(crate) fn check_private(path: &Path) -> anyhow::Result<()> {
    let (mode, shown) = (runtime::off_the_runtime(|| mode_of(path)), path.display());
    ensure!(
        mode & OTHERS == 0,
        "{shown} holds secrets and all users of this machine may read it (mode {mode:03o}), so it is not used. Run \
         `chmod 600 {shown}`, and change the keys if another user may have read them"
    );
    Ok(())
}

impl MachineFiles {
    /// Makes the server's own files private. Access keys and a keyring that all users may read stay so and are refused,
    /// because the operator must decide whether to replace them.
    ///
    /// # Errors
    /// When a group may change a file that the operator named, and this process cannot forbid it.
    pub fn tighten(&self) -> anyhow::Result<()> {
        let (disk, paths) = (&*self.0.disk, self.paths());
        let secrets = names::possible_in(disk, &paths.home).into_iter();
        let secrets = secrets.filter(|name| names::is_secret(name));
        let mut own: Vec<_> = secrets.map(|name| paths.file(&name)).collect();
        own.extend(paths.keyring.clone());
        let drives = paths.drives.iter().map(|drive| drive.join(META_INSIDE));
        for dir in drives.chain([paths.home.clone()]) {
            own.push(dir.join(COPY));
            own.extend(names::keyrings_in(disk, &dir).iter().map(|name| dir.join(name)));
        }
        for path in own.iter().filter(|path| !paths.is_operators(path)) {
            let is_refused = *path == paths.file(KEYS) || Some(path) == paths.keyring.as_ref();
            if let Err(error) = revoke(path, if is_refused { GROUP } else { GROUP | OTHERS }) {
                tracing::warn!(%error, "{} stays open to other users", path.display());
            }
        }
        paths.operator_files.iter().try_for_each(|path| {
            let shown = path.display();
            revoke(path, GROUP_WRITE).with_context(|| {
                format!("a group may change {shown}. Nothing was started. Run `chmod g-w {shown}`")
            })
        })
    }
}

fn revoke(path: &Path, bits: u32) -> std::io::Result<()> {
    let mode = mode_of(path);
    if mode & bits != 0 {
        std::fs::set_permissions(path, Permissions::from_mode(mode & !bits))?;
        let (shown, new) = (path.display(), mode & !bits);
        tracing::warn!("{shown} holds secrets: changed its mode from {mode:03o} to {new:03o}");
    }
    Ok(())
}

/// 0 for a file that cannot be examined; reading it reports why.
fn mode_of(path: &Path) -> u32 {
    path.metadata().map_or(0, |metadata| metadata.permissions().mode() & 0o777)
}
