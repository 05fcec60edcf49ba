//! Finds out on which drive the only copy of the metadata lies, so that no command gives that drive up. All calls block.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use placement::Layout;
use runtime::disk::Disk;
use shards::Store;
use types::DriveId;

use super::{Found, Place, Places, look_at};
use crate::home::lies_in;
use crate::metadata::single_dir;
use crate::places::META_INSIDE;

/// The directory of a single metadata store.
#[derive(Clone)]
pub struct SingleStore {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

impl SingleStore {
    /// The store in the metadata directory `meta`.
    pub fn new(disk: Arc<dyn Disk>, meta: &Path) -> Self {
        Self { disk, dir: single_dir(meta) }
    }

    /// Its directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether its directory has vanished. An open store still works on a disk that was detached.
    pub fn is_gone(&self) -> bool {
        self.disk.exists(&self.dir).is_ok_and(|exists| !exists)
    }

    /// Whether it is lost with the drive `id` at `path`.
    pub fn depends_on(&self, id: DriveId, path: &Path) -> bool {
        lies_in(&self.dir, path) || self.drive_behind_links() == Some(id) || self.is_inside(path)
    }

    /// Whether it lies on a disk at `path` that is no drive yet, as after a restore onto a new disk.
    pub fn is_on_new_disk(&self, path: &Path) -> bool {
        self.is_inside(path) && matches!(look_at(&self.disk, path), Found::Empty)
    }

    /// The drives of `layout` with which it is lost.
    pub(super) fn drives(&self, places: &Places, layout: &Layout) -> BTreeSet<DriveId> {
        let reached = self.drive_behind_links();
        let holds = |id: &DriveId| match places.get(*id) {
            Place { path: Some(path), trouble: None } => self.depends_on(*id, &path),
            // A drive in trouble may hang.
            Place { path, .. } => {
                reached == Some(*id) || path.is_some_and(|path| lies_in(&self.dir, &path))
            }
        };
        layout.drives.iter().map(|drive| drive.id).filter(holds).collect()
    }

    fn drive_behind_links(&self) -> Option<DriveId> {
        let real = self.dir.canonicalize().ok()?;
        real.ancestors().find_map(|dir| Some(Store::identity(self.disk.clone(), dir).ok()??.drive))
    }

    /// Whether it is the store in the metadata directory of `drive`, which a container may mount a second time.
    fn is_inside(&self, drive: &Path) -> bool {
        let inode = |dir: &Path| dir.metadata().ok().map(|dir| (dir.dev(), dir.ino()));
        let inside = inode(&single_dir(&drive.join(META_INSIDE)));
        inside.is_some() && inside == inode(&self.dir)
    }
}
