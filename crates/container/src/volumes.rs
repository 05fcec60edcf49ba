//! The two usual faults of a mounted volume: it holds MinIO's data, or it belongs to another user.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{getgid, getuid};

/// The file that marks a drive of ours.
const IDENTITY: &str = "drive.json";

/// A directory cannot become a drive.
#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    /// MinIO has used it.
    #[error(
        "{} holds MinIO's data (.minio.sys), which Undercroft cannot read. Nothing was changed. Start on a new, \
         empty volume; to keep the objects, copy them from the running MinIO with `mc mirror --preserve`. \
         No copy keeps old versions, and rclone also drops locks and tags: see docs/start/from-minio.md",
        .0.display()
    )]
    MinioData(PathBuf),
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
    dirs.iter().try_for_each(|dir| check_volume(dir))
}

fn check_volume(dir: &Path) -> Result<(), VolumeError> {
    if dir.join(".minio.sys").exists() {
        return Err(VolumeError::MinioData(dir.to_owned()));
    }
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
