//! The usual faults of a mounted volume: it holds another store's data, or it belongs to another user.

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
    /// `dev` would keep its drives inside another store.
    #[error(
        "{} holds the data of another store, so `dev` does not use it. Nothing was changed. Give `dev` a volume of its \
         own, or run the image's default command for this one",
        .0.display()
    )]
    InUse(PathBuf),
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

/// The place for the `default` directory of `dev` in an image: the `volume`, if the working directory cannot take it.
///
/// The images keep `/` as their working directory, because commands such as `server data` depend on it.
///
/// # Errors
/// When the volume is needed and cannot be used.
pub fn dev_directory(default: &Path, volume: &Path) -> Result<PathBuf, VolumeError> {
    let (Some(parent), Some(name)) = (default.parent(), default.file_name()) else {
        return Ok(default.to_owned());
    };
    if default.exists() || access(parent, Access::WRITE_OK).is_ok() {
        return Ok(default.to_owned());
    }
    if [IDENTITY, DRIVE_FOLDER, MINIO_SYSTEM].iter().any(|mark| volume.join(mark).exists()) {
        return Err(VolumeError::InUse(volume.to_owned()));
    }
    let dir = volume.join(name);
    check_volume(&dir)?;
    Ok(dir)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dev_takes_the_volume_only_if_it_must_and_no_store_has_it() {
        let root = tempfile::tempdir().expect("a directory");
        let volume = root.path();
        let writable = volume.join("cwd-data");
        assert_eq!(dev_directory(&writable, Path::new("/data")).expect("kept"), writable);
        // Root may write everywhere but in a directory that is missing.
        let unwritable = volume.join("missing/dev-data");
        assert_eq!(dev_directory(&unwritable, volume).expect("moved"), volume.join("dev-data"));
        for mark in [IDENTITY, DRIVE_FOLDER, MINIO_SYSTEM] {
            std::fs::create_dir(volume.join(mark)).expect("made");
            assert!(matches!(dev_directory(&unwritable, volume), Err(VolumeError::InUse(_))));
            std::fs::remove_dir(volume.join(mark)).expect("removed");
        }
    }
}
