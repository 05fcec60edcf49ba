//! Gives a machine the drives that other machines of its cluster have left behind.
//!
//! Such a drive keeps its id and its shards. The files that made it part of its former machine are put aside, because a
//! start would otherwise act as that machine, on its stale replica. Backups and keyrings stay where they are: the
//! operator may be recovering from them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use runtime::Runtime;
use runtime::disk::{Disk, Lock};
use shards::check::DriveCheck;
use shards::{Identity, OpenError, Store};
use types::{DriveId, NodeId};

use super::plan::present;
use super::survey::{self, Found, Seen};
use super::{RECOVERY_NOTE, Refusal, cannot};
use crate::home::{
    CERTIFICATE, CLOCK, COPY, FACTS, KEYS, MARKER, OLD_KEYS_COPY, REMADE, RESTORE_NOTE, has_copies,
};
use crate::metadata::{Engine, Marker, REPLICA, Survey};
use crate::node::{Facts, OldDrives};
use crate::places::{META_INSIDE, Mode, SINGLE};

/// The files of a former machine, apart from its marker.
const FORMER_FILES: [&str; 11] = [
    REPLICA,
    SINGLE,
    RESTORE_NOTE,
    RECOVERY_NOTE,
    FACTS,
    CERTIFICATE,
    KEYS,
    OLD_KEYS_COPY,
    CLOCK,
    REMADE,
    COPY,
];

/// The locked directories of a stopped machine, each of which is empty or an old drive of the cluster.
pub struct DriveTakeover {
    disk: Arc<dyn Disk>,
    cluster: String,
    meta: PathBuf,
    seen: Vec<Seen>,
    survey: Survey,
    locks: Vec<DriveCheck>,
    _store_locks: Vec<Box<dyn Lock>>,
}

impl DriveTakeover {
    /// Examines and locks the directories, and changes nothing.
    ///
    /// # Errors
    /// When a server uses one, or one holds another cluster or other files.
    pub fn begin(
        disk: &Arc<dyn Disk>,
        data: &[PathBuf],
        meta: &Path,
        cluster: &str,
    ) -> anyhow::Result<Self> {
        let mode = Mode::Serve { data: data.to_vec(), accept_empty: Vec::new() };
        let seen = survey::look(disk, survey::slots(&**disk, &mode, None)?);
        present(cluster, &seen)?;
        let places: Vec<_> =
            seen.iter().map(|it| (it.slot.path.as_path(), it.identity())).collect();
        let survey = Survey::new(disk, meta, &places)?;
        let member_of = Facts::at_rest(&**disk, meta, data)?.map(|facts| facts.cluster);
        let mut clusters = survey.cluster().into_iter().chain(member_of.as_deref());
        if let Some(other) = clusters.find(|found| *found != cluster) {
            bail!(
                "{} belongs to cluster {other}, and not to {cluster}. Nothing was changed",
                meta.display()
            );
        }
        let mut locks = Vec::new();
        for Seen { slot, found } in &seen {
            let path = slot.path.clone();
            match found.clone() {
                Found::Empty => {}
                Found::Drive(_) => locks.push(lock(disk, &path)?),
                Found::Other(entry) => return Err(Refusal::NotEmpty { path, entry }.into()),
                Found::Unreadable(why) => return Err(Refusal::Unreadable { path, why }.into()),
            }
        }
        // A server that waits for its peers has opened its replicas, but not yet its drives.
        let mut store_locks = Vec::new();
        for dir in survey.replica_dirs() {
            store_locks.extend(lock_store(&**disk, &dir)?);
        }
        Ok(Self {
            disk: disk.clone(),
            cluster: cluster.to_owned(),
            meta: meta.to_owned(),
            seen,
            survey,
            locks,
            _store_locks: store_locks,
        })
    }

    /// The old drives, with their directories.
    pub fn old_drives(&self) -> impl Iterator<Item = (DriveId, &Path)> {
        self.seen.iter().filter_map(|seen| Some((seen.identity()?.drive, &*seen.slot.path)))
    }

    /// The directories that are no drives yet.
    pub fn empty_directories(&self) -> impl Iterator<Item = &Path> {
        self.seen.iter().filter(|seen| seen.identity().is_none()).map(|seen| &*seen.slot.path)
    }

    /// Whether the machine has joined, and has not started since. Each start leaves copies of its files on the drives.
    pub fn has_just_joined(&self) -> bool {
        let drives: Vec<_> = self.seen.iter().map(|seen| seen.slot.path.clone()).collect();
        self.disk.exists(&self.meta.join(FACTS)).unwrap_or(false)
            && !has_copies(&*self.disk, &drives)
            && self.survey.replica_dirs().is_empty()
    }

    /// The directories with metadata. What an interrupted restore or recovery has left does not count.
    pub fn metadata(&self) -> Vec<PathBuf> {
        if self.survey.marked() == Some(&Engine::BeginningAgain) {
            return Vec::new();
        }
        let single = self.survey.single().map(Path::to_owned);
        single.into_iter().chain(self.survey.replica_dirs()).collect()
    }

    /// Makes all directories drives of `node`, for a recovery. No server starts on them until the caller has marked a
    /// store. Returns the directories into which former files were moved.
    ///
    /// # Errors
    /// When a disk fails. A repetition goes on from there.
    pub fn for_recovery(self, node: NodeId, runtime: &Runtime) -> anyhow::Result<Vec<PathBuf>> {
        // First, so that no start finds the former machine with only a part of its files.
        Marker::new(&self.cluster, Engine::BeginningAgain).write(&*self.disk, &self.meta)?;
        let put_aside = self.put_files_aside(&[], runtime)?;
        for path in self.empty_directories() {
            let identity = Identity {
                v: shards::DRIVE_VERSION,
                cluster: self.cluster.clone(),
                drive: DriveId::new(runtime.entropy.nonzero_u64()),
                node,
                created_at_ms: runtime.clock.now().0,
            };
            Store::format(self.disk.clone(), path, &identity)?;
        }
        self.reassign(node)?;
        Ok(put_aside)
    }

    /// Puts the former files aside in each `meta`, and `also_in_home` in the metadata directory.
    fn put_files_aside(
        &self,
        also_in_home: &[&str],
        runtime: &Runtime,
    ) -> anyhow::Result<Vec<PathBuf>> {
        let name = format!("machine.put-aside-{}", runtime.clock.now().0);
        let on_drives = self.seen.iter().map(|seen| seen.slot.path.join(META_INSIDE));
        let mut put_aside = Vec::new();
        // The home comes last. While it has its copy of the files, a start after a crash chooses it again.
        for dir in on_drives.filter(|dir| *dir != self.meta) {
            put_aside.extend(self.move_files(&dir, &[MARKER], &name)?);
        }
        put_aside.extend(self.move_files(&self.meta, also_in_home, &name)?);
        Ok(put_aside)
    }

    /// Moves files of `dir` into its subdirectory `name`, which it returns if there were any.
    fn move_files(&self, dir: &Path, also: &[&str], name: &str) -> anyhow::Result<Option<PathBuf>> {
        let aside = dir.join(name);
        let mut has_moved = false;
        for file in FORMER_FILES.iter().chain(also) {
            let path = dir.join(file);
            if !self.disk.exists(&path).with_context(|| cannot("look for", &path))? {
                continue;
            }
            self.disk.create_dir_all(&aside).with_context(|| cannot("make", &aside))?;
            self.disk
                .rename(&path, &aside.join(file))
                .with_context(|| cannot("put aside", &path))?;
            has_moved = true;
        }
        if !has_moved {
            return Ok(None);
        }
        for synced in [&aside, dir] {
            self.disk.sync_dir(synced).with_context(|| cannot("sync", synced))?;
        }
        Ok(Some(aside))
    }

    fn reassign(mut self, node: NodeId) -> anyhow::Result<()> {
        // Reassigning takes the locks itself. A start in between finds no metadata, and refuses.
        self.locks.clear();
        for (_, path) in self.old_drives() {
            Store::reassign(&*self.disk, path, node, || Ok(()))?;
        }
        Ok(())
    }
}

impl OldDrives for DriveTakeover {
    fn ids(&self) -> Vec<DriveId> {
        self.old_drives().map(|(id, _)| id).collect()
    }

    fn give_to(self: Box<Self>, node: NodeId) -> anyhow::Result<()> {
        self.put_files_aside(&[MARKER], &Runtime::real())?;
        self.reassign(node)
    }
}

/// A replica that is too damaged to lock is put aside all the same.
pub(super) fn lock_store(disk: &dyn Disk, dir: &Path) -> anyhow::Result<Option<Box<dyn Lock>>> {
    match disk.lock(&dir.join("lock")) {
        Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
            bail!("a server uses {}: stop it first. Nothing was changed", dir.display())
        }
        locked => Ok(locked.ok()),
    }
}

fn lock(disk: &Arc<dyn Disk>, drive: &Path) -> anyhow::Result<DriveCheck> {
    DriveCheck::open(disk.clone(), drive).map_err(|error| {
        let advice = match error {
            OpenError::Locked { .. } => "a server uses this drive: stop it first",
            _ => "this drive cannot be used: leave it out",
        };
        anyhow::Error::from(error).context(format!("{advice}. Nothing was changed"))
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "tests prepare directories")]

    use runtime::disk::RealDisk;

    use super::*;
    use crate::cluster::look_at;

    const CLUSTER: &str = "00000000000000000000000000000abc";

    /// A drive of machine `number`, with a backup among that machine's files.
    fn old_drive(root: &Path, number: u64, cluster: &str) -> PathBuf {
        let path = root.join(number.to_string());
        let identity = Identity {
            v: shards::DRIVE_VERSION,
            cluster: cluster.to_owned(),
            drive: DriveId::new(number),
            node: NodeId::new(number),
            created_at_ms: 1,
        };
        Store::format(Arc::new(RealDisk), &path, &identity).expect("formatted");
        std::fs::create_dir_all(path.join("meta/backups")).expect("made");
        std::fs::write(path.join("meta/node.pem"), "former").expect("written");
        path
    }

    #[test]
    fn a_recovery_takes_old_and_empty_drives_and_can_be_repeated() {
        let root = tempfile::tempdir().expect("a directory");
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let old = [1, 2].map(|number| old_drive(root.path(), number, CLUSTER));
        let data = [old[0].clone(), old[1].clone(), root.path().join("empty")];
        let meta = data[0].join(META_INSIDE);
        let take = |node| {
            let takeover = DriveTakeover::begin(&disk, &data, &meta, CLUSTER).expect("usable");
            takeover.for_recovery(NodeId::new(node), &Runtime::real()).expect("taken")
        };
        let identity = |path: &Path| match look_at(&disk, path) {
            Found::Drive(identity) => identity,
            other => panic!("{other:?}"),
        };

        let put_aside = take(7);
        assert_eq!(put_aside.len(), 2);
        assert!(put_aside.iter().all(|dir| dir.join(CERTIFICATE).exists()));
        let new_drive = identity(&data[2]).drive;
        assert!(take(8).is_empty());
        for (path, drive) in data.iter().zip([DriveId::new(1), DriveId::new(2), new_drive]) {
            assert_eq!((identity(path).drive, identity(path).node), (drive, NodeId::new(8)));
            assert!(!path.join("meta/node.pem").exists());
        }
        assert!(old.iter().all(|path| path.join("meta/backups").exists()));
        let marker = Marker::read(&*disk, &meta).expect("read").expect("is there");
        assert_eq!(marker.engine, Engine::BeginningAgain);
    }

    #[test]
    fn what_is_not_of_the_cluster_is_refused() {
        let root = tempfile::tempdir().expect("a directory");
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let ours = old_drive(root.path(), 1, CLUSTER);
        let refusal = |drive: &Path, meta: &Path| {
            let begun = DriveTakeover::begin(&disk, &[drive.to_owned()], meta, CLUSTER);
            begun.err().expect("refused").to_string()
        };
        let foreign = old_drive(root.path(), 2, "other");
        assert!(refusal(&foreign, &ours.join(META_INSIDE)).contains("other"));
        assert!(refusal(root.path(), &ours.join(META_INSIDE)).contains("not empty"));
        let meta = root.path().join("foreign-meta");
        Marker::new("other", Engine::Single { moves: false })
            .write(&*disk, &meta)
            .expect("written");
        assert!(refusal(&ours, &meta).contains("belongs to cluster other"));
    }
}
