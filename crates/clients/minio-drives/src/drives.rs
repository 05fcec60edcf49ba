//! Finds the erasure sets that the drives belong to.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use runtime::disk::Disk;
use serde::Deserialize;

/// The folder that marks a drive of MinIO.
pub const SYSTEM_FOLDER: &str = ".minio.sys";
const FORMAT_MAX_BYTES: u64 = 1 << 20;

/// The drives of one deployment.
pub struct MinioDrives {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) drives: Vec<MountedDrive>,
    /// For each set, the number of its drives that are missing.
    pub(crate) missing: Vec<usize>,
    /// The directories that are no drives, and the sets that lack drives.
    pub notes: Vec<String>,
    /// The sets without any drive. Nothing tells which objects they had.
    pub lost_sets: usize,
}

pub(crate) struct MountedDrive {
    pub(crate) root: PathBuf,
    pub(crate) set: usize,
}

/// The directories are not the drives of one MinIO.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// None has a readable `format.json`.
    #[error("no directory is a drive of MinIO: {0}")]
    NoDrive(String),
    /// MinIO's mode `fs` keeps plain files.
    #[error("{} has MinIO's old plain files", .0.display())]
    PlainFiles(PathBuf),
    /// Two deployments.
    #[error("{} belongs to another MinIO than the drives before it: leave it out", .0.display())]
    Foreign(PathBuf),
    /// One drive under two names, or a copy.
    #[error("{} is the same drive as one before it: leave it out", .0.display())]
    Repeated(PathBuf),
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct DriveFormat {
    format: String,
    id: String,
    xl: SetsFormat,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SetsFormat {
    this: String,
    sets: Vec<Vec<String>>,
}

pub(crate) fn read_file(disk: &dyn Disk, path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    let file = disk.open(path, false)?;
    match file.len()? {
        len if len > max_bytes => Err(io::Error::other("the file is too large")),
        len => file.read_vec(len as usize, 0, true),
    }
}

impl MinioDrives {
    /// Reads each drive's place. The order of `dirs` does not matter.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn open(disk: Arc<dyn Disk>, dirs: &[PathBuf]) -> Result<Self, OpenError> {
        let (mut drives, mut notes, mut sets) = (Vec::new(), Vec::new(), Vec::<Vec<String>>::new());
        let (mut deployment, mut seen) = (None, BTreeSet::new());
        for root in dirs.iter().cloned() {
            let bytes =
                read_file(&*disk, &root.join(SYSTEM_FOLDER).join("format.json"), FORMAT_MAX_BYTES);
            let DriveFormat { format, id, xl } =
                match bytes.and_then(|it| Ok(serde_json::from_slice(&it)?)) {
                    Ok(format) => format,
                    Err(error) => {
                        notes.push(format!(
                            "{} is left out, because its format.json cannot be read: {error}",
                            root.display()
                        ));
                        continue;
                    }
                };
            if format == "fs" {
                return Err(OpenError::PlainFiles(root));
            } else if *deployment.get_or_insert(id.clone()) != id {
                return Err(OpenError::Foreign(root));
            } else if !seen.insert(xl.this.clone()) {
                return Err(OpenError::Repeated(root));
            }
            let new = Vec::from_iter(xl.sets.into_iter().filter(|set| !sets.contains(set)));
            sets.extend(new);
            match sets.iter().position(|set| set.contains(&xl.this)) {
                Some(set) => drives.push(MountedDrive { root, set }),
                None => notes.push(format!(
                    "{} is left out, because it is in no erasure set",
                    root.display()
                )),
            }
        }
        if drives.is_empty() {
            return Err(OpenError::NoDrive(notes.join("; ")));
        }
        let missing = Vec::from_iter(
            sets.iter().map(|set| set.iter().filter(|it| !seen.contains(*it)).count()),
        );
        for (index, (set, missing)) in
            sets.iter().zip(&missing).enumerate().filter(|(_, (_, it))| **it > 0)
        {
            notes.push(format!(
                "erasure set {} lacks {missing} of its {} drives",
                index + 1,
                set.len()
            ));
        }
        let lost_sets =
            sets.iter().zip(&missing).filter(|(set, missing)| set.len() == **missing).count();
        Ok(Self { disk, drives, missing, notes, lost_sets })
    }

    /// The names of the buckets, in order.
    ///
    /// # Errors
    /// When no drive can be listed.
    pub fn buckets(&self) -> io::Result<Vec<String>> {
        let names = self.folders(Path::new(""), &Vec::from_iter(0..self.drives.len()))?.into_keys();
        Ok(names.filter(|name| !name.starts_with('.') && name != "lost+found").collect())
    }
}
