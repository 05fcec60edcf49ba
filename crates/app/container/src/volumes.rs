//! The two usual faults of a mounted volume: it holds MinIO's data, or it belongs to another user.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{getgid, getuid};

use crate::DRIVE_FOLDER;

/// The file that marks a drive of ours.
const IDENTITY: &str = "drive.json";
const MINIO_SYSTEM: &str = ".minio.sys";

/// A directory cannot become a drive.
#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    /// MinIO has used it.
    #[error(
        "{dirs} holds MinIO's data (.minio.sys). Nothing was changed. Start on a new, empty volume, and copy the \
         buckets, versions and users into it with `undercroft mirror {dirs} http://HOST:9000`, which only reads \
         the old one. See docs/start/from-minio.md",
        dirs = Vec::from_iter(.0.iter().map(|dir| dir.to_string_lossy())).join(" ")
    )]
    MinioData(Vec<PathBuf>),
    /// This process may not write to it.
    #[error(
        "user {user} cannot write to {}, which belongs to user {owner}. Nothing was changed. Run `chown -R \
         {user}:{group} DIR` on the directory that is mounted there, use a named volume, or run the container as \
         the owner (`user:` in Compose, `fsGroup` in Kubernetes)",
        path.display()
    )]
    NotWritable {
        /// The directory, or its nearest parent that exists.
        path: PathBuf,
        /// The user of this process.
        user: u32,
        /// The group of this process.
        group: u32,
        /// The user of `path`.
        owner: u32,
    },
}

/// Checks the directories before a first start. Once one of them is a usable drive, the server itself judges the others: it can
/// serve without some.
///
/// # Errors
/// The first [`VolumeError`].
pub fn check_volumes(dirs: &[PathBuf]) -> Result<(), VolumeError> {
    if dirs.iter().any(|dir| dir.join(IDENTITY).exists() && check_volume(dir).is_ok()) {
        return Ok(());
    }
    let of_minio =
        Vec::from_iter(dirs.iter().filter(|dir| dir.join(MINIO_SYSTEM).exists()).cloned());
    if !of_minio.is_empty() {
        return Err(VolumeError::MinioData(of_minio));
    }
    dirs.iter().try_for_each(|dir| check_volume(dir))
}

/// The directory of the drive on a volume. A drive stays where it was made, whatever the dialect of a later start.
pub(crate) fn drive_of(volume: PathBuf, is_dialect: bool) -> PathBuf {
    let inner = volume.join(DRIVE_FOLDER);
    let is_taken = [IDENTITY, MINIO_SYSTEM].iter().any(|name| volume.join(name).exists());
    if inner.exists() || (is_dialect && !is_taken) { inner } else { volume }
}

fn check_volume(dir: &Path) -> Result<(), VolumeError> {
    let existing = dir.ancestors().find_map(|path| Some((path, path.metadata().ok()?.uid())));
    match existing {
        Some((path, owner))
            if access(path, Access::WRITE_OK | Access::EXEC_OK) == Err(Errno::ACCESS) =>
        {
            let (user, group) = (getuid().as_raw(), getgid().as_raw());
            Err(VolumeError::NotWritable { path: path.to_owned(), user, group, owner })
        }
        _ => Ok(()),
    }
}
