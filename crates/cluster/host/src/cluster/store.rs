//! Opens the metadata store that a start uses, and does with it what is due once the cluster is open: replicas are told
//! their drives, records move from a single store to replicas, and what is no longer needed goes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use kv::{Kv, KvError};
use kv_local::Lsm;
use kv_raft::{Raft, RaftOptions};
use placement::Layout;
use runtime::disk::Disk;
use types::{DriveId, NodeId};

use super::names::Names;
use super::offline::outside_is_it;
use super::refusal::Refusal;
use super::survey::{self, Seen};
use super::{CLOSE_DEADLINE, Cluster, Opener, cannot, part_of, plan};
use crate::metadata::{
    self, Conversion, Engine, Keeper, Marker, NotMarked, SINGLE, Step, Store, Survey, Which, moved,
    outside, remove_tree, replica_dir, single_dir,
};
use crate::places::Mode;

/// An open store, and what goes with it.
pub(super) struct Opened {
    pub(super) store: Store,
    pub(super) names: Names,
    pub(super) former: Former,
    /// The drives on which a replica was found.
    pub(super) replica_drives: Vec<PathBuf>,
}

/// What former starts left.
#[derive(Default)]
pub(super) struct Former {
    /// The records are in replicas now, and a single store is still there.
    has_single: bool,
    /// A move to replicas was cut short.
    was_moving: bool,
    /// Directories of local stores that are old, because the records are outside, and do not say so yet.
    old: Vec<PathBuf>,
}

/// The name of the single store while it is being removed.
const REMOVED: &str = "kv.removed";
/// Fewest replicas that are better than a single store.
const REPLICAS_MIN: usize = 3;

impl Opener<'_> {
    /// Opens the store that this start uses.
    pub(super) async fn open_store(&self) -> anyhow::Result<Opened> {
        let seen = survey::look(&self.disk, survey::slots(&*self.disk, self.mode, None)?);
        let at: Vec<_> = seen.iter().map(|s| (s.slot.path.as_path(), s.identity())).collect();
        let survey = Survey::new(&self.disk, self.meta, &at)?;
        let known = self.node.as_ref().map(|node| node.id().is_some());
        let which = survey.choose(self.wishes, known).map_err(Refusal::Unclear)?;
        let names = Names::new(self.mode, self.future_id(), &survey, &seen, &*self.runtime.entropy);
        if let Some(cluster) = survey.cluster() {
            plan::present(cluster, &seen)?;
        } else {
            // What would be refused later is refused before anything is made.
            plan::plan(&Layout::empty(), "", seen.clone(), self.refill())?;
        }
        let former = Former {
            has_single: survey.single().is_some() && survey.history().is_some(),
            was_moving: matches!(survey.marked(), Some(Engine::Single { moves: true })),
            old: match (&which, survey.cluster()) {
                (Which::Outside { .. }, Some(cluster)) => survey.unmoved(cluster),
                _ => Vec::new(),
            },
        };
        let store = match which {
            Which::Single { .. } => self.open_single(&survey)?,
            Which::NewReplicas => self.create_replicas(&names, &seen).await?,
            Which::Replicas { is_sure } => {
                self.open_replicas(&names, &survey, &seen, is_sure).await?
            }
            Which::Outside { formerly } => {
                self.open_outside(survey.cluster(), formerly.as_deref()).await?
            }
        };
        if let (Some(node), Store::Replicas(raft)) = (&self.node, &store) {
            node.host(raft);
        }
        let locked = !matches!(store, Store::Outside(..)) && self.node.is_none();
        if locked && let Err(error) = store.end_former_sessions().await {
            // Best effort: what failed above is what a person must hear of.
            let _ = store.close(CLOSE_DEADLINE).await;
            return Err(match store {
                Store::Replicas(_) => no_majority(&survey, &error),
                _ => Refusal::metadata(self.meta, error),
            }
            .into());
        }
        let replica_drives = with_replica(&survey, &seen).map(|it| it.slot.path.clone()).collect();
        Ok(Opened { store, names, former, replica_drives })
    }

    fn open_single(&self, survey: &Survey) -> anyhow::Result<Store> {
        let dir = single_dir(self.meta);
        let options = self.wishes.memory.single();
        // A first start that was cut short may have left a part of a store, but nothing that names a cluster.
        let opened = if survey.single().is_some() && survey.cluster().is_some() {
            Lsm::open_existing(&dir, self.runtime.clone(), options)
        } else {
            self.disk.create_dir_all(self.meta).with_context(|| cannot("make", self.meta))?;
            Lsm::open(&dir, self.runtime.clone(), options)
        };
        Ok(Store::Single(opened.map_err(|error| Refusal::metadata(self.meta, error))?))
    }

    /// A first start does not know of a cluster yet: one that was cut short may have recorded it there.
    async fn open_outside(
        &self,
        cluster: Option<&str>,
        formerly: Option<&str>,
    ) -> anyhow::Result<Store> {
        let Some(url) = &self.wishes.url else { anyhow::bail!("no --metadata was given") };
        let store = outside::open(url, cluster, self.runtime.clone()).await?;
        let expected = cluster.unwrap_or_default();
        outside_is_it(&store.kv(), url, expected, formerly, &self.runtime).await?;
        if formerly.is_some() {
            self.await_restore(&*store.kv()).await?;
        }
        store.keep_up();
        Ok(Store::Outside(store, url.shown().to_owned()))
    }

    async fn create_replicas(&self, names: &Names, seen: &[Seen]) -> anyhow::Result<Store> {
        let places: Vec<_> = seen.iter().map(|seen| self.place(names, seen)).collect();
        let wanted = metadata::wanted(places.len(), self.wishes.replicas);
        let wanted = wanted.map_err(Refusal::Unclear)?;
        let options = self.options(&names.cluster, places, wanted, seen.len());
        let made = Raft::create(options, self.runtime.clone()).await;
        Ok(Store::Replicas(made.map_err(|error| Refusal::metadata(self.meta, error))?))
    }

    /// `is_sure` unless a first start may have been cut short while it made the replicas: those hold nothing then.
    async fn open_replicas(
        &self,
        names: &Names,
        survey: &Survey,
        seen: &[Seen],
        is_sure: bool,
    ) -> anyhow::Result<Store> {
        // Drives without a replica, and how many replicas there are to be, the engine is told once the layout is known
        // (`keep`).
        let places = with_replica(survey, seen).map(|seen| self.place(names, seen)).collect();
        let history = survey.history();
        let options = self.options(&names.cluster, places, metadata::REPLICAS_MAX, seen.len());
        // No voter is given up before the layout is known, and with it which drives are only away.
        let options = RaftOptions { history, supervises: false, ..options };
        let opened = Raft::open(options, self.runtime.clone()).await;
        let raft = match opened {
            Ok(raft) => raft,
            Err(_) if !is_sure => return self.begin_again(names, seen).await,
            Err(error) => return Err(Refusal::metadata(self.meta, error).into()),
        };
        if !is_sure && raft.revision().await.is_err() {
            let _ = raft.close(CLOSE_DEADLINE).await;
            return self.begin_again(names, seen).await;
        }
        Ok(Store::Replicas(raft))
    }

    /// No drive was ever made, and what there is of replicas does not answer: a first start was cut short. They are
    /// put aside, not removed, for nothing says for sure that they are empty.
    async fn begin_again(&self, names: &Names, seen: &[Seen]) -> anyhow::Result<Store> {
        for Seen { slot, .. } in seen {
            let dir = replica_dir(&slot.path);
            if !self.disk.exists(&dir).with_context(|| cannot("look for", &dir))? {
                continue;
            }
            let number = self.runtime.entropy.nonzero_u64();
            let aside = dir.with_file_name(format!("replica.unfinished-{number:016x}"));
            let moved = self.disk.rename(&dir, &aside);
            moved.with_context(|| cannot("put aside", &dir))?;
            tracing::warn!("an unfinished replica was put aside as {}", aside.display());
        }
        self.create_replicas(names, seen).await
    }

    fn place(&self, names: &Names, seen: &Seen) -> kv_raft::Place {
        let path = &seen.slot.path;
        let (drive, node) = match seen.identity() {
            Some(identity) => (identity.drive, identity.node),
            None => names.of(path, &*self.runtime.entropy),
        };
        raft_place(&self.disk, drive, node, path)
    }

    /// `drives` counts all drives of this machine, also those that have no replica yet.
    fn options(
        &self,
        cluster: &str,
        places: Vec<kv_raft::Place>,
        wanted: usize,
        drives: usize,
    ) -> RaftOptions {
        // Replicas spread over machines, so this one keeps those that it has or gets its part of all.
        let machines = self.node.as_ref().map_or(1, |node| node.known_machines());
        let part = self.wishes.replicas.unwrap_or(metadata::REPLICAS_MAX).div_ceil(machines);
        let replicas_here = part.min(drives).max(places.len().min(wanted));
        let heals = matches!(self.mode, Mode::Dev { .. });
        let peers = self.node.as_ref().map(|node| node.peers());
        let usual =
            self.wishes.memory.replicas(replicas_here, RaftOptions::new(cluster, places, wanted));
        let usual = if self.wishes.has_small_limits { usual.with_small_limits() } else { usual };
        let replace_after = self.wishes.replace_after.unwrap_or(usual.replace_after);
        let is_mounted = |place: &kv_raft::Place| {
            let identity = place.dir.ancestors().nth(2).map(|drive| drive.join("drive.json"));
            identity.is_some_and(|path| place.disk.exists(&path).unwrap_or(false))
        };
        RaftOptions { heals, is_mounted, peers, replace_after, ..usual }
    }

    /// The records of a store, as this process uses them.
    pub(super) fn records(&self, store: &Store) -> Arc<dyn Kv> {
        match (&self.node, store) {
            (Some(node), Store::Replicas(raft)) => node.records(raft),
            _ => store.kv(),
        }
    }

    /// Writes down where the records are, if that is new.
    pub(super) fn mark(&self, store: &Store, cluster: &str) -> anyhow::Result<()> {
        let marker = Marker::new(cluster, store.engine());
        let found = Marker::read(&*self.disk, self.meta)?;
        let moving = Engine::Single { moves: true };
        let is_moving = found.as_ref().is_some_and(|found| found.engine == moving);
        let is_single = matches!(store, Store::Single(_));
        if found.as_ref() == Some(&marker) || (is_single && is_moving) {
            // A former process may have renamed it and failed to make that durable.
            return self.disk.sync_dir(self.meta).with_context(|| cannot("sync", self.meta));
        }
        marker.write_in_place(&*self.disk, self.meta, &self.files.witness())
    }

    /// Tells replicas their drives.
    pub(super) fn keep(&self, cluster: &mut Cluster, new: &[DriveId]) -> anyhow::Result<()> {
        let Store::Replicas(raft) = &cluster.store else { return Ok(()) };
        let wanted = metadata::wanted(cluster.layout.drives.len(), self.wishes.replicas);
        let wanted = wanted.map_err(Refusal::Unclear)?;
        let own = part_of(&cluster.layout, cluster.node).drives;
        let mut drives: BTreeMap<_, _> = own.iter().map(|drive| (drive.id, None)).collect();
        drives.extend(in_service(cluster).map(|(drive, node, path)| (drive, Some((node, path)))));
        let keeper = Keeper::new(
            raft.clone(),
            self.disk.clone(),
            self.runtime.clock.clone(),
            metadata::ReplicaCount { wanted, is_fixed: self.wishes.replicas.is_some() },
            drives,
        );
        new.iter().for_each(|drive| raft.replace(*drive));
        // A crash can follow `drive replace` before the new replica exists. A drive in service is no empty mount point.
        for (drive, node, path) in in_service(cluster) {
            if raft.is_vacant(&raft_place(&self.disk, drive, node, &path)) {
                raft.replace(drive);
            }
        }
        // With peers, `ClusterSync` names the sites, because it knows their roles.
        if self.node.is_none() {
            keeper.follow(&cluster.layout);
        }
        cluster.keeper = Some(Arc::new(keeper));
        Ok(())
    }

    /// What is due once the cluster is open.
    pub(super) async fn settle(
        &self,
        mut cluster: Cluster,
        former: Former,
    ) -> anyhow::Result<Cluster> {
        self.forget_former(&former)?;
        if let Store::Outside(_, url) = &cluster.store {
            let untold = moved::tell(&*self.disk, &former.old, &cluster.record.id, url);
            cluster.notes.extend(untold.into_iter().map(|why| format!("{why}.")));
        }
        let Store::Single(single) = cluster.store.clone() else { return Ok(cluster) };
        let wanted = metadata::wanted(cluster.layout.drives.len(), self.wishes.replicas);
        let wanted = wanted.map_err(Refusal::Unclear)?;
        // Other machines can only follow what has replicas.
        let least = if self.node.is_some() { 1 } else { REPLICAS_MIN };
        if wanted < least {
            return Ok(cluster);
        }
        let places: Vec<_> = in_service(&cluster)
            .map(|(drive, node, path)| raft_place(&self.disk, drive, node, &path))
            .collect();
        let first = wanted.min(metadata::odd_at_most(places.len()));
        if first < least {
            let there = places.len();
            let note = format!(
                "Metadata stays in a single store: it moves to replicas when {REPLICAS_MIN} drives are there (now {there})."
            );
            cluster.notes.push(note);
            return Ok(cluster);
        }
        let drives = places.len();
        let options = self.options(&cluster.record.id, places, first, drives);
        match self.convert(&single, options, &former, &mut |_| Ok(())).await {
            Ok(raft) => {
                single.close(CLOSE_DEADLINE).await.context("closing the former metadata store")?;
                if let Some(node) = &self.node {
                    node.host(&raft);
                    node.compare_with_peers(&raft, &*raft).await?;
                }
                cluster.store = Store::Replicas(raft);
                cluster.kv = self.records(&cluster.store);
                cluster.metadata_drives.clear();
                self.keep(&mut cluster, &[])?;
                let note = format!("Metadata was moved from a single store to {first} replicas.");
                cluster.notes.push(note);
            }
            // What is written from here on might be lost with the next start.
            Err(error) if is_undecided(&error) => return Err(error),
            Err(error) => {
                let note = format!(
                    "Metadata could not be moved to replicas and stays in a single store; the next start tries again: {error:#}."
                );
                cluster.notes.push(note);
            }
        }
        Ok(cluster)
    }

    /// Moves the records of a single store to replicas.
    pub(super) async fn convert(
        &self,
        single: &Arc<Lsm>,
        options: RaftOptions,
        former: &Former,
        reached: &mut (dyn FnMut(Step) -> anyhow::Result<()> + Send),
    ) -> anyhow::Result<Arc<Raft>> {
        let dirs = options.places.iter().map(|place| place.dir.clone());
        let left: Vec<PathBuf> = if former.was_moving { dirs.collect() } else { Vec::new() };
        let conversion = Conversion {
            disk: self.disk.clone(),
            runtime: self.runtime.clone(),
            meta: self.meta,
            from: single,
            options,
            left,
            reached,
        };
        conversion.run().await
    }

    /// The replicas have been opened again since the records moved there: the former copy goes.
    fn forget_former(&self, former: &Former) -> anyhow::Result<()> {
        let (single, removed) = (self.meta.join(SINGLE), self.meta.join(REMOVED));
        let mut gone = Ok(());
        if former.has_single {
            // First whatever an interrupted removal left, so that the name is free.
            gone = remove_tree(&*self.disk, &removed)
                .and_then(|()| self.disk.rename(&single, &removed))
                .and_then(|()| self.disk.sync_dir(self.meta));
        }
        gone.and_then(|()| remove_tree(&*self.disk, &removed))
            .with_context(|| cannot("remove", &single))
    }
}

fn is_undecided(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(NotMarked::Undecided(_)))
}

pub(super) fn raft_place(
    disk: &Arc<dyn Disk>,
    drive: DriveId,
    node: NodeId,
    path: &Path,
) -> kv_raft::Place {
    kv_raft::Place { drive, node, dir: replica_dir(path), disk: disk.clone() }
}

/// Places that have a replica whose records were not moved away.
pub(super) fn with_replica<'a>(
    survey: &'a Survey,
    seen: &'a [Seen],
) -> impl Iterator<Item = &'a Seen> {
    let is_there = |path: &Path| {
        survey.replica_drive(path).is_some() && survey.moved(&replica_dir(path)).is_none()
    };
    seen.iter().filter(move |seen| is_there(&seen.slot.path))
}

/// Drives that are open, with their directories.
fn in_service(cluster: &Cluster) -> impl Iterator<Item = (DriveId, NodeId, PathBuf)> + use<> {
    let open = cluster.carrier.drives();
    let drives = cluster.layout.drives.iter().filter(|drive| open.contains(&drive.id));
    let places: Vec<_> = drives
        .filter_map(|drive| Some((drive.id, drive.node, cluster.places.get(drive.id).path?)))
        .collect();
    places.into_iter()
}

pub(super) fn no_majority(survey: &Survey, error: &KvError) -> Refusal {
    let found =
        survey.replica_dirs().iter().map(|dir| dir.display().to_string()).collect::<Vec<_>>();
    let why = match error {
        KvError::Unavailable(why) => why.clone(),
        other => other.to_string(),
    };
    Refusal::NoMajority { why, found: found.join(", ") }
}
