//! Looks for metadata wherever it may be, and opens nothing.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use kv_raft::{HistoryId, Place, Raft, SetAside};
use runtime::disk::Disk;
use shards::Identity;
use types::{DriveId, NodeId};

use super::choice::{self, Choice, Known, Unclear};
use super::{Engine, Marker, Wishes, moved, replica_dir, single_dir};

/// Which store a start uses.
pub(crate) type Which = Choice;

/// What was found.
pub(crate) struct Survey {
    marker: Option<Marker>,
    single: PathBuf,
    has_single: bool,
    /// Where the single store's records were moved to.
    single_moved: Option<String>,
    replicas: Vec<Replica>,
    first_drive: Option<PathBuf>,
    drive_cluster: Option<String>,
    drives: usize,
}

/// A replica that was found.
struct Replica {
    /// The drive's directory.
    drive: PathBuf,
    /// The replica's.
    dir: PathBuf,
    /// `None` when it cannot be read.
    identity: Option<kv_raft::Identity>,
    /// Where its records were moved to.
    moved: Option<String>,
}

/// A place of a drive, and its identity if it is there.
pub(crate) type DrivePlace<'a> = (&'a Path, Option<&'a Identity>);

impl Survey {
    /// Looks into the metadata directory, and at these places of drives.
    ///
    /// # Errors
    /// When a directory or the marker cannot be read.
    pub(crate) fn new(
        disk: &Arc<dyn Disk>,
        meta: &Path,
        drives: &[DrivePlace<'_>],
    ) -> anyhow::Result<Self> {
        let single = single_dir(meta);
        let identities = || drives.iter().filter_map(|(path, found)| Some((path, (*found)?)));
        let replicas = drives.iter().filter_map(|(path, _)| replica(disk, path).transpose());
        let replicas: Vec<Replica> = replicas.collect::<anyhow::Result<_>>()?;
        // The copies of the marker may be older than a move.
        let is_moved = replicas.iter().any(|replica| replica.moved.is_some());
        let copies: Vec<_> =
            identities().filter(|_| !is_moved).map(|(path, _)| path.to_path_buf()).collect();
        Ok(Self {
            marker: Marker::current(&**disk, meta, &copies)?,
            has_single: has_content(&**disk, &single)?,
            single_moved: moved::read(&**disk, &single)?,
            single,
            replicas,
            first_drive: identities().next().map(|(path, _)| (*path).to_owned()),
            drive_cluster: identities().next().map(|(_, identity)| identity.cluster.clone()),
            drives: drives.len(),
        })
    }

    /// Which store a start with these wishes uses.
    ///
    /// # Errors
    /// [`Unclear`].
    pub(crate) fn choose(&self, wishes: &Wishes, node: Option<bool>) -> Result<Which, Unclear> {
        let there = self.replicas.iter().filter(|replica| replica.moved.is_none());
        let replicas: Vec<PathBuf> = there.map(|replica| replica.dir.clone()).collect();
        let moved = self.replicas.iter().find_map(|r| Some((r.dir.as_path(), r.moved.as_deref()?)));
        let single = || Some((self.single.as_path(), self.single_moved.as_deref()?));
        let known = Known {
            marker: self.marker.as_ref(),
            has_single: self.has_single && self.single_moved.is_none(),
            replicas: &replicas,
            moved: moved.or_else(single),
            drive: self.first_drive.as_ref(),
            drives: self.drives,
            node,
            asked: wishes.replicas,
            url: wishes.url.as_ref().map(|url| url.shown()),
        };
        choice::choose(&known, &self.single.display().to_string())
    }

    /// The cluster that all this belongs to, if anything tells.
    pub(crate) fn cluster(&self) -> Option<&str> {
        let marked = self.marker.as_ref().map(|marker| marker.cluster.as_str());
        let replicas = || self.replicas.iter().find_map(|replica| replica.identity.as_ref());
        marked
            .filter(|cluster| !cluster.is_empty())
            .or(self.drive_cluster.as_deref())
            .or_else(|| replicas().map(|identity| identity.cluster.as_str()))
    }

    /// The marker.
    pub(crate) fn marker(&self) -> Option<&Marker> {
        self.marker.as_ref()
    }

    /// What the marker says.
    pub(crate) fn marked(&self) -> Option<&Engine> {
        self.marker.as_ref().map(|marker| &marker.engine)
    }

    /// The history of the replicas in use, if the marker tells.
    pub(crate) fn history(&self) -> Option<HistoryId> {
        match self.marked() {
            Some(Engine::Replicas(history)) => Some(*history),
            _ => None,
        }
    }

    /// The single store's directory, if there is anything in it.
    pub(crate) fn single(&self) -> Option<&Path> {
        self.has_single.then_some(self.single.as_path())
    }

    /// Directories of local stores of this cluster of which nothing tells yet that their records were moved away.
    pub(crate) fn unmoved(&self, cluster: &str) -> Vec<PathBuf> {
        let is_ours = |r: &&Replica| r.identity.as_ref().is_some_and(|i| i.cluster == cluster);
        let replicas = self.replicas.iter().filter(is_ours).filter(|r| r.moved.is_none());
        let single = (self.has_single && self.single_moved.is_none()).then(|| self.single.clone());
        replicas.map(|replica| replica.dir.clone()).chain(single).collect()
    }

    /// Where the records of the local store in this directory were moved to.
    pub(crate) fn moved(&self, dir: &Path) -> Option<&str> {
        if dir == self.single {
            return self.single_moved.as_deref();
        }
        self.replicas.iter().find(|replica| replica.dir == dir)?.moved.as_deref()
    }

    /// Which drive the replica at this place says that it is on.
    pub(crate) fn replica_drive(&self, path: &Path) -> Option<DriveId> {
        let found = self.replicas.iter().find(|replica| replica.drive == path)?;
        Some(found.identity.as_ref()?.id.drive)
    }

    /// The directory and history of each readable replica of this cluster whose records were not moved away.
    pub(crate) fn histories(&self) -> impl Iterator<Item = (&Path, HistoryId)> {
        self.replicas.iter().filter(|replica| replica.moved.is_none()).filter_map(|replica| {
            let identity = replica.identity.as_ref()?;
            (self.cluster() == Some(&identity.cluster)).then_some((&*replica.dir, identity.history))
        })
    }

    /// Directories of all replicas that were found.
    pub(crate) fn replica_dirs(&self) -> Vec<PathBuf> {
        self.replicas.iter().map(|replica| replica.dir.clone()).collect()
    }
}

/// The place for a replica on a drive. Whose drive it is does not matter without a cluster's id.
fn place(disk: &Arc<dyn Disk>, drive: &Path) -> Place {
    let (id, node) = (DriveId::new(0), NodeId::new(0));
    Place { drive: id, node, dir: replica_dir(drive), disk: disk.clone() }
}

/// Replicas on a drive that were lost and set aside.
pub fn set_aside(disk: &Arc<dyn Disk>, drive: &Path) -> Vec<SetAside> {
    Raft::set_aside(&place(disk, drive))
}

fn replica(disk: &Arc<dyn Disk>, drive: &Path) -> anyhow::Result<Option<Replica>> {
    let place = place(disk, drive);
    let dir = place.dir.clone();
    let Some(surveyed) = Raft::survey(None, std::slice::from_ref(&place)).pop() else {
        return Ok(None);
    };
    let identity = match surveyed.found {
        kv_raft::Found::Nothing => return Ok(None),
        kv_raft::Found::Replica(identity) => Some(identity),
        kv_raft::Found::Refused(why) => {
            tracing::warn!("{why}");
            None
        }
    };
    let moved = moved::read(&**disk, &dir)?;
    Ok(Some(Replica { drive: drive.to_owned(), dir, identity, moved }))
}

/// Whether there is anything in a directory.
fn has_content(disk: &dyn Disk, path: &Path) -> anyhow::Result<bool> {
    match disk.list(path) {
        Ok(entries) => Ok(!entries.is_empty()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error).with_context(|| format!("cannot list {}", path.display())),
    }
}
