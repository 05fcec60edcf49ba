//! A stopped cluster whose metadata is made anew: restored from a backup, moved from or to another engine, or begun
//! again from one replica. Its drives are locked meanwhile. What is in the way is put aside, never removed.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use kv_local::Lsm;
use kv_raft::{HistoryId, Raft, RaftOptions, StoppedReplica};
use placement::{Drive, Layout};
use runtime::Runtime;
use runtime::disk::Disk;
use shards::OpenError;
use shards::check::DriveCheck;
use types::Revision;

use super::plan::present;
use super::refusal::Refusal;
use super::standing::{ReplicaStanding, standing_of};
use super::store::raft_place;
use super::survey::{self, Seen};
use super::takeover::lock_store;
use super::{CLOSE_DEADLINE, cannot};
use crate::home::HomeWitness;
use crate::memory::MetadataMemory;
use crate::metadata::cluster_move::{ClusterMove, departed};
use crate::metadata::restore_note::{FormerMetadata, SharedStore};
use crate::metadata::{self, Engine, Marker, Store, Survey, outside, replica_dir, single_dir};
use crate::metadata::{MetadataUrl, SessionOwner, Wishes};
use crate::places::Mode;
use crate::records::Control;

/// See the module.
pub struct Remake<'a> {
    disk: &'a Arc<dyn Disk>,
    meta: &'a Path,
    witness: HomeWitness,
    survey: Survey,
    seen: Vec<Seen>,
    // Nobody starts on these drives meanwhile.
    _locks: Vec<DriveCheck>,
}

/// A store that can be made.
pub enum Target {
    /// It is open, and empty.
    Outside(Store),
    /// So many replicas on these drives, or a single store.
    Local {
        /// Drives that are here.
        places: Vec<kv_raft::Place>,
        /// Replicas.
        wanted: usize,
        /// Set for a node, which needs replicas even if it has only one.
        is_shared: bool,
    },
}

impl Target {
    /// Opens the database at `url` for the records of `cluster`.
    ///
    /// # Errors
    /// When it does not answer, or is not empty.
    #[runtime::boxed]
    pub async fn in_database(
        url: &MetadataUrl,
        cluster: &str,
        runtime: &Runtime,
    ) -> anyhow::Result<Self> {
        let store = outside::open(url, Some(cluster), runtime.clone()).await?;
        let kv = store.kv();
        if kv.revision().await? == Revision(0) && kv.sessions().await?.is_empty() {
            return Ok(Self::Outside(Store::Outside(store, url.shown().to_owned())));
        }
        // Best effort: nothing was done in it.
        let _ = kv.close(CLOSE_DEADLINE).await;
        bail!("{} holds records already: give an empty schema, database or prefix", url.shown())
    }
}

impl<'a> Remake<'a> {
    /// Locks the drives of a machine whose server is not running.
    ///
    /// # Errors
    /// When it is running, or a directory cannot be read.
    pub fn begin(disk: &'a Arc<dyn Disk>, mode: &Mode, meta: &'a Path) -> anyhow::Result<Self> {
        let remake = Self::lock_drives(disk, mode, meta)?;
        // A server that waits for its quorum has opened its replicas, but neither its drives nor its control socket.
        for dir in remake.in_the_way() {
            drop(lock_store(&**disk, &dir)?);
        }
        Ok(remake)
    }

    /// As [`Self::begin`], for the server's own start and for a caller that has the metadata open.
    ///
    /// # Errors
    /// When another process has a drive open, or a directory cannot be read.
    pub fn lock_drives(
        disk: &'a Arc<dyn Disk>,
        mode: &Mode,
        meta: &'a Path,
    ) -> anyhow::Result<Self> {
        let witness = HomeWitness::find(&**disk, meta);
        let seen = survey::look(disk, survey::slots(&**disk, mode, None)?);
        let at: Vec<_> = seen.iter().map(|s| (s.slot.path.as_path(), s.identity())).collect();
        let survey = Survey::new(disk, meta, &at)?;
        let mut locks = Vec::new();
        for Seen { slot, .. } in seen.iter().filter(|seen| seen.identity().is_some()) {
            match DriveCheck::open(disk.clone(), &slot.path) {
                Ok(lock) => locks.push(lock),
                Err(error @ OpenError::Locked { .. }) => {
                    return Err(error)
                        .context("the store is running: stop it first. Nothing was changed");
                }
                Err(error) => tracing::warn!("{error}"),
            }
        }
        Ok(Self { disk, meta, witness, survey, seen, _locks: locks })
    }

    /// The cluster that the drives belong to, if there are any.
    pub fn cluster(&self) -> Option<&str> {
        self.survey.cluster()
    }

    /// Refuses records of another cluster than the drives'.
    ///
    /// # Errors
    /// Which drive is of which cluster.
    pub fn check_cluster(&self, cluster: &str) -> anyhow::Result<()> {
        if !self.seen.iter().any(|seen| seen.identity().is_some()) {
            bail!(
                "no drive was found, so the cluster of these records cannot be verified. Nothing was changed. Name the \
                 directories of the drives (--data, or --dir of dev), and mount them. If all drives are lost, run \
                 `undercroft recover` with this backup"
            );
        }
        present(cluster, &self.seen)?;
        Ok(())
    }

    /// The URL of the store of somebody else's that is in use, as far as is known here.
    pub fn outside(&self) -> Option<&str> {
        match self.survey.marked() {
            Some(Engine::Outside(url)) => Some(url),
            _ => None,
        }
    }

    /// Where the records of the local store in this directory were moved to.
    pub fn moved(&self, dir: &Path) -> Option<&str> {
        self.survey.moved(dir)
    }

    /// The local store in this directory counts again.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn unmove(&self, dir: &Path) -> anyhow::Result<()> {
        metadata::moved::forget(&**self.disk, dir)
    }

    /// Writes into local stores that their records have been moved to this URL. What could not be written is logged; the
    /// next start tries again.
    pub fn tell_moved(&self, cluster: &str, to: &str) {
        let dirs = self.survey.unmoved(cluster);
        for why in metadata::moved::tell(&**self.disk, &dirs, cluster, to) {
            tracing::warn!("{why}");
        }
    }

    /// Follows a move of the cluster's metadata that this machine has missed, if the store at `url` tells of one.
    /// `is_target` says which end of the move that store is. Returns whether there was one.
    ///
    /// # Errors
    /// When that store cannot be read, or the disk fails.
    #[runtime::boxed]
    pub async fn follow_move(
        &self,
        url: &MetadataUrl,
        is_target: bool,
        runtime: &Runtime,
    ) -> anyhow::Result<bool> {
        let (Some(cluster), Some(own)) =
            (self.cluster(), self.survey.marked().and_then(SharedStore::of))
        else {
            return Ok(false);
        };
        let kv = outside::open(url, Some(cluster), runtime.clone()).await?.kv();
        let record =
            Control::new(kv.clone(), runtime.clone(), SessionOwner::FirstStart).record().await?;
        let (arrived, left) = (ClusterMove::read(&*kv).await?, departed(&*kv).await?);
        kv.close(CLOSE_DEADLINE).await?;
        let missed = match is_target {
            true => arrived
                .filter(|it| left.is_none() && it.from == own)
                .map(|_| Engine::Outside(url.shown().to_owned())),
            false if own != SharedStore::Url(url.shown().to_owned()) => None,
            false => left
                .filter(|it| matches!(it.to, SharedStore::History(_)))
                .map(|it| it.to.engine())
                .transpose()?,
        };
        let Some(engine) = missed.filter(|_| record.is_some_and(|record| record.id == cluster))
        else {
            return Ok(false);
        };
        self.mark(cluster, engine.clone())?;
        match engine {
            Engine::Replicas(history) => self.put_aside_other_histories(history, runtime),
            _ => self.tell_moved(cluster, url.shown()),
        }
        Ok(true)
    }

    /// Drives of this layout that were not found, by where they were.
    pub fn missing(&self, layout: &Layout) -> Vec<String> {
        let is_here = |drive: &Drive| {
            self.seen.iter().filter_map(Seen::identity).any(|identity| identity.drive == drive.id)
        };
        let missing = layout.drives.iter().filter(|drive| !is_here(drive));
        missing.map(|drive| drive.path_hint.clone()).collect()
    }

    /// Directories with metadata.
    pub fn in_the_way(&self) -> Vec<PathBuf> {
        let single = self.survey.single().map(Path::to_owned);
        single.into_iter().chain(self.survey.replica_dirs()).collect()
    }

    /// Renames what is in the way, but for `kept`; gives the new names.
    ///
    /// # Errors
    /// When a disk fails; what was renamed until then stays so.
    pub fn put_aside(
        &self,
        runtime: &Runtime,
        kept: Option<&Path>,
    ) -> anyhow::Result<Vec<PathBuf>> {
        let mut dirs = self.in_the_way();
        dirs.retain(|dir| Some(dir.as_path()) != kept);
        self.rename_all(dirs, runtime)
    }

    /// Renames the replicas of other histories and those that a move has left, so that their drives can take new ones. One that
    /// stays is never opened.
    pub(crate) fn put_aside_other_histories(&self, kept: HistoryId, runtime: &Runtime) {
        let others = self
            .survey
            .histories()
            .filter(|(_, history)| *history != kept)
            .map(|(dir, _)| dir.to_owned());
        let moved =
            self.survey.replica_dirs().into_iter().filter(|dir| self.survey.moved(dir).is_some());
        for dir in others.chain(moved) {
            match self.rename_all(vec![dir.clone()], runtime) {
                Ok(_) => tracing::warn!(
                    "{} is from before the restore or the move, and was put aside",
                    dir.display()
                ),
                Err(error) => tracing::warn!("{error:#}"),
            }
        }
    }

    /// Adds the store that this machine uses, and what its replicas know, to `former`. Blocks.
    pub(crate) fn add_former(&self, former: &mut FormerMetadata, runtime: &Runtime) {
        let marked = self.survey.marked().and_then(SharedStore::of);
        former.stores.extend(marked.clone());
        for (dir, history) in self.survey.histories() {
            let store = SharedStore::History(history.to_string());
            if marked.as_ref().is_some_and(|marked| *marked != store) {
                continue;
            }
            former.stores.insert(store.clone());
            if let Some(replica) = self.read_stopped(dir, runtime) {
                former.add(store, replica);
            }
        }
    }

    /// How the replica in `dir` compares with the others of this machine; `None` if it cannot be read. Blocks.
    pub fn standing(&self, dir: &Path, runtime: &Runtime) -> Option<ReplicaStanding> {
        let dirs = self.survey.histories().map(|(dir, _)| dir);
        let replicas = dirs.filter_map(|dir| Some((dir, self.read_stopped(dir, runtime)?)));
        standing_of(dir, &replicas.collect::<Vec<_>>())
    }

    /// Logs why a replica cannot be read.
    fn read_stopped(&self, dir: &Path, runtime: &Runtime) -> Option<StoppedReplica> {
        let read = self.alone(dir).and_then(|(place, cluster)| {
            Ok(StoppedReplica::read(&place, cluster, &kv::control::AUTHORITY.key(&[])?, runtime)?)
        });
        read.inspect_err(|error| {
            tracing::warn!("{} does not tell who votes: {error:#}", dir.display());
        })
        .ok()
    }

    fn rename_all(&self, dirs: Vec<PathBuf>, runtime: &Runtime) -> anyhow::Result<Vec<PathBuf>> {
        let mut renamed = Vec::new();
        for dir in dirs {
            let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or("metadata");
            let now = runtime.clock.now().0;
            let aside = dir.with_file_name(format!("{name}.put-aside-{now}"));
            let parent = dir.parent().unwrap_or(Path::new("."));
            let moved = self.disk.rename(&dir, &aside).map(|()| renamed.push(aside));
            moved.and_then(|()| self.disk.sync_dir(parent)).with_context(|| {
                let renamed: Vec<_> = renamed.iter().map(|dir| dir.display().to_string()).collect();
                format!("{}; renamed so far: [{}]", cannot("put aside", &dir), renamed.join(", "))
            })?;
        }
        Ok(renamed)
    }

    /// Finds out whether an empty store can be made, before anything is put aside for it: outside, or as a first start on
    /// these drives would.
    ///
    /// # Errors
    /// When that is not possible. No file was changed.
    #[runtime::boxed]
    pub async fn prepare(
        &self,
        cluster: &str,
        wishes: &Wishes,
        runtime: &Runtime,
    ) -> anyhow::Result<Target> {
        let Some(url) = &wishes.url else {
            let places = self.places();
            let wanted = metadata::wanted(places.len(), wishes.replicas);
            return Ok(Target::Local {
                wanted: wanted.map_err(Refusal::Unclear)?,
                places,
                is_shared: false,
            });
        };
        Target::in_database(url, cluster, runtime).await
    }

    fn places(&self) -> Vec<kv_raft::Place> {
        let drives = self.seen.iter().filter_map(|seen| Some((seen, seen.identity()?)));
        drives
            .map(|(seen, drive)| raft_place(self.disk, drive.drive, drive.node, &seen.slot.path))
            .collect()
    }

    /// Makes the empty store.
    ///
    /// # Errors
    /// When that is not possible.
    #[runtime::boxed]
    pub async fn make(
        &self,
        cluster: &str,
        target: Target,
        runtime: &Runtime,
    ) -> anyhow::Result<Store> {
        let (places, wanted, is_shared) = match target {
            Target::Outside(store) => return Ok(store),
            Target::Local { places, wanted, is_shared } => (places, wanted, is_shared),
        };
        if wanted == 1 && !is_shared {
            self.disk.create_dir_all(self.meta).with_context(|| cannot("make", self.meta))?;
            let single = single_dir(self.meta);
            let store = Lsm::open(&single, runtime.clone(), MetadataMemory::default().single());
            let store = store.map_err(|error| Refusal::metadata(self.meta, error))?;
            return Ok(Store::Single(store));
        }
        let options =
            MetadataMemory::default().replicas(wanted, RaftOptions::new(cluster, places, wanted));
        let store = Raft::create(options, runtime.clone()).await;
        Ok(Store::Replicas(store.map_err(|error| Refusal::metadata(self.meta, error))?))
    }

    /// Writes down where the records are from now on.
    ///
    /// # Errors
    /// When the disk fails: it says which store counts then.
    pub fn mark(&self, cluster: &str, engine: Engine) -> anyhow::Result<()> {
        let former = Marker::read(&**self.disk, self.meta)?;
        let marker = Marker::new(cluster, engine);
        marker.replace(&**self.disk, self.meta, &self.witness, former.as_ref())?;
        self.copy_marker();
        Ok(())
    }

    fn copy_marker(&self) {
        let drives: Vec<_> = self.seen.iter().map(|seen| seen.slot.path.clone()).collect();
        if let Err(error) = crate::home::copy_marker(&**self.disk, self.meta, &drives) {
            tracing::warn!(
                "a drive keeps its old copy of engine.json until the next start: {error:#}"
            );
        }
    }

    /// Writes down again what was there before, because nothing came of what was begun.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn unmark(&self) -> anyhow::Result<()> {
        match self.survey.marker() {
            Some(former) => former.write_in_place(&**self.disk, self.meta, &self.witness),
            None => metadata::remove_marker(&**self.disk, self.meta),
        }?;
        self.copy_marker();
        Ok(())
    }

    /// The replica at `path`, which is its directory or its drive's.
    ///
    /// # Errors
    /// When there is none; says which there are.
    pub fn replica(&self, path: &Path) -> anyhow::Result<PathBuf> {
        let known = self.survey.replica_dirs();
        let candidates = [path.to_owned(), replica_dir(path)];
        let is_it = |dir: &&PathBuf| candidates.iter().any(|c| same(c, dir));
        match known.iter().find(is_it) {
            Some(dir) => Ok(dir.clone()),
            None => {
                let known: Vec<_> = known.iter().map(|dir| dir.display().to_string()).collect();
                bail!(
                    "there is no replica of the metadata at {}. Nothing was changed. Replicas that were found: {}",
                    path.display(),
                    known.join(", ")
                )
            }
        }
    }

    /// Makes a new beginning from this replica alone. The others must have been put aside.
    ///
    /// # Errors
    /// When it cannot be opened; it is as it was then.
    #[runtime::boxed]
    pub async fn force_from(
        &self,
        dir: &Path,
        runtime: &Runtime,
    ) -> anyhow::Result<(HistoryId, Revision)> {
        let (place, cluster) = self.alone(dir)?;
        let forced = Raft::force_from(place, cluster, runtime.clone()).await;
        forced.with_context(|| format!("{} cannot be used", dir.display()))
    }

    /// Opens this replica alone, after [`Remake::force_from`].
    ///
    /// # Errors
    /// When it cannot be opened.
    #[runtime::boxed]
    pub async fn open_alone(
        &self,
        dir: &Path,
        history: HistoryId,
        runtime: &Runtime,
    ) -> anyhow::Result<Arc<Raft>> {
        let (place, cluster) = self.alone(dir)?;
        let options = RaftOptions {
            heals: false,
            supervises: false,
            history: Some(history),
            ..RaftOptions::new(cluster, vec![place], 1)
        };
        let opened = Raft::open(options, runtime.clone()).await;
        opened.with_context(|| format!("{} cannot be opened again", dir.display()))
    }

    /// The place of this replica, and its cluster.
    fn alone(&self, dir: &Path) -> anyhow::Result<(kv_raft::Place, &str)> {
        let at = self.seen.iter().find(|seen| replica_dir(&seen.slot.path) == dir);
        let at = at.context("the replica is on none of the drives")?;
        let drive = self.survey.replica_drive(&at.slot.path).context("it cannot be read")?;
        let node = at.identity().map_or(types::NodeId::new(0), |identity| identity.node);
        let cluster = self.cluster().context("nothing tells which cluster it is of")?;
        Ok((raft_place(self.disk, drive, node, &at.slot.path), cluster))
    }
}

fn same(left: &Path, right: &Path) -> bool {
    let absolute =
        |path: &Path| std::path::absolute(path).map(|p| p.components().collect::<PathBuf>());
    match (absolute(left), absolute(right)) {
        (Ok(left), Ok(right)) => left == right,
        _ => left == right,
    }
}
