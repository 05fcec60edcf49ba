//! Finds the erasure sets that the drives belong to, and whether they suffice to name every object.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use runtime::disk::Disk;
use serde::Deserialize;

use crate::pools::PoolCheck;

/// The folder that marks a drive of MinIO.
pub const SYSTEM_FOLDER: &str = ".minio.sys";
/// MinIO keeps this file on a replaced drive until it has refilled it.
const HEALING_FILE: &str = "buckets/.healing.bin";
const FORMAT_MAX_BYTES: u64 = 1 << 20;

/// The drives of one deployment.
pub struct MinioDrives {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) deployment: Option<String>,
    pub(crate) drives: Vec<MountedDrive>,
    pub(crate) sets: Vec<ErasureSet>,
    /// The directories that are no drives, and the sets that lack drives.
    pub notes: Vec<String>,
    /// The reasons why MinIO may have objects of which these drives show no trace.
    pub gaps: Vec<String>,
}

pub(crate) struct MountedDrive {
    pub(crate) root: PathBuf,
    id: String,
    pub(crate) set: usize,
    /// In its set, from 0.
    pub(crate) position: usize,
    /// Its files are good, but the absence of one proves nothing.
    pub(crate) is_healing: bool,
}

pub(crate) struct ErasureSet {
    /// Pools are numbered in the order of the operator's directories.
    pub(crate) pool: usize,
    pub(crate) drive_ids: Vec<String>,
}

impl ErasureSet {
    /// Whether so many drives have a trace of each object: MinIO acknowledges a write once more than half have it.
    pub(crate) fn is_covered_by(&self, drives: usize) -> bool {
        drives * 2 >= self.drive_ids.len()
    }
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

fn read_format(disk: &dyn Disk, root: &Path) -> io::Result<DriveFormat> {
    let bytes = read_file(disk, &root.join(SYSTEM_FOLDER).join("format.json"), FORMAT_MAX_BYTES)?;
    Ok(serde_json::from_slice(&bytes)?)
}

impl MinioDrives {
    /// Reads each drive's place. The order of `dirs` does not matter.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn open(disk: Arc<dyn Disk>, dirs: &[PathBuf]) -> Result<Self, OpenError> {
        let mut drives = Vec::<MountedDrive>::new();
        let mut sets = Vec::<ErasureSet>::new();
        let mut notes = Vec::new();
        let mut deployment = None;
        let mut pools = 0;
        for root in dirs.iter().cloned() {
            let DriveFormat { format, id, xl } = match read_format(&*disk, &root) {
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
            } else if drives.iter().any(|drive| drive.id == xl.this) {
                return Err(OpenError::Repeated(root));
            }
            let is_known_pool = sets.iter().any(|set| xl.sets.contains(&set.drive_ids));
            if !is_known_pool && !xl.sets.is_empty() {
                sets.extend(
                    xl.sets.into_iter().map(|drive_ids| ErasureSet { pool: pools, drive_ids }),
                );
                pools += 1;
            }
            let place = sets.iter().enumerate().find_map(|(index, set)| {
                Some((index, set.drive_ids.iter().position(|it| *it == xl.this)?))
            });
            let Some((set, position)) = place else {
                notes.push(format!(
                    "{} is left out, because it is in no erasure set",
                    root.display()
                ));
                continue;
            };
            let is_healing =
                disk.exists(&root.join(SYSTEM_FOLDER).join(HEALING_FILE)).unwrap_or(true);
            if is_healing {
                notes.push(format!("MinIO has not finished healing {}", root.display()));
            }
            drives.push(MountedDrive { root, id: xl.this, set, position, is_healing });
        }
        if drives.is_empty() {
            return Err(OpenError::NoDrive(notes.join("; ")));
        }
        let mut opened = Self { disk, deployment, drives, sets, notes, gaps: Vec::new() };
        opened.find_gaps(pools);
        Ok(opened)
    }

    fn find_gaps(&mut self, pools: usize) {
        for (index, set) in self.sets.iter().enumerate() {
            let width = set.drive_ids.len();
            let whole = self.whole_drives(index).count();
            let lack =
                format!("erasure set {} lacks {} of its {width} drives", index + 1, width - whole);
            if !set.is_covered_by(whole) {
                self.gaps.push(format!(
                    "{lack}, so objects may be missing that cannot be named: mount and name more of its drives"
                ));
            } else if whole < width {
                self.notes.push(lack);
            }
        }
        match self.check_pools(pools) {
            PoolCheck::Complete => {}
            // MinIO cannot expand a single drive.
            PoolCheck::Unlisted if self.sets.iter().all(|set| set.drive_ids.len() == 1) => {}
            PoolCheck::Unlisted => {
                let note = "these drives have no list of MinIO's pools: check that you have named all pools";
                self.notes.push(note.to_owned());
            }
            PoolCheck::Incomplete(gap) => self.gaps.push(gap),
        }
    }

    pub(crate) fn all_drives(&self) -> Vec<usize> {
        (0..self.drives.len()).collect()
    }

    /// The drives of a set that are here and not healing.
    pub(crate) fn whole_drives(&self, set: usize) -> impl Iterator<Item = usize> + '_ {
        let drives = self.drives.iter().enumerate();
        drives.filter(move |(_, it)| it.set == set && !it.is_healing).map(|(index, _)| index)
    }

    /// Confirms that whatever these drives lack, MinIO lacks too.
    ///
    /// # Errors
    /// When there is a [gap](Self::gaps), or a drive has gone since it was opened.
    pub fn require_complete(&self) -> io::Result<()> {
        if let Some(gap) = self.gaps.first() {
            return Err(io::Error::other(gap.clone()));
        }
        for drive in &self.drives {
            if !read_format(&*self.disk, &drive.root).is_ok_and(|it| it.xl.this == drive.id) {
                return Err(io::Error::other(format!(
                    "{} is no longer the drive that it was at the start: mount it, and run this again",
                    drive.root.display()
                )));
            }
        }
        Ok(())
    }

    /// The names of the buckets, in order.
    ///
    /// # Errors
    /// When too few drives of a set can be listed.
    pub fn buckets(&self) -> io::Result<Vec<String>> {
        let names = self.folders(Path::new(""), &self.all_drives())?.into_keys();
        Ok(names.filter(|name| !name.starts_with('.') && name != "lost+found").collect())
    }
}
