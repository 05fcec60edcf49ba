//! A cluster that is not running, for those who only look at it: nothing is made, and no session is ended.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use kv::{Kv, KvError};
use kv_local::{Lsm, LsmOptions};
use kv_raft::{Raft, RaftOptions, SetAside};
use placement::Layout;
use runtime::Runtime;
use runtime::disk::Disk;
use types::NodeId;

use super::store::{no_majority, raft_place, with_replica};
use super::{CLOSE_DEADLINE, Refusal, survey};
use crate::metadata::MetadataUrl;
use crate::metadata::{
    self, Engine, SessionOwner, Store, Survey, Unclear, Which, Wishes, outside, single_dir,
};
use crate::places::Mode;
use crate::records::{ClusterRecord, Control, RecordError, check_format};

/// The metadata of a cluster that is not running.
pub struct AtRest {
    /// The store. Opening it has replayed its journal, as every start does; replicas have elected a leader.
    pub store: Store,
    /// What is recorded about the cluster.
    pub record: Option<ClusterRecord>,
    /// Its drives.
    pub layout: Option<Layout>,
}

impl AtRest {
    /// The records.
    pub fn kv(&self) -> Arc<dyn Kv> {
        self.store.kv()
    }

    /// Closes the store.
    ///
    /// # Errors
    /// When it does not close in time.
    pub async fn close(self) -> anyhow::Result<()> {
        self.store.close(CLOSE_DEADLINE).await
    }
}

/// A look at everything takes as long as it takes.
pub const SNAPSHOT_LIFE: Duration = Duration::from_secs(30 * 24 * 3600);

/// Opens the metadata that a start with these wishes would use, which must be there.
///
/// # Errors
/// When there is none, it cannot be opened, or the control records cannot be read.
#[runtime::boxed]
pub async fn metadata_at_rest(
    disk: &Arc<dyn Disk>,
    mode: &Mode,
    meta: &Path,
    wishes: &Wishes,
    runtime: Runtime,
) -> anyhow::Result<AtRest> {
    let seen = survey::look(disk, survey::slots(&**disk, mode, None)?);
    let at: Vec<_> = seen.iter().map(|s| (s.slot.path.as_path(), s.identity())).collect();
    let survey = Survey::new(disk, meta, &at)?;
    let store = match survey.choose(wishes, None).map_err(Refusal::Unclear)? {
        Which::Single { .. } if survey.single().is_some() => {
            let options = LsmOptions { snapshot_life: SNAPSHOT_LIFE, ..wishes.memory.single() };
            let store = Lsm::open_existing(&single_dir(meta), runtime.clone(), options);
            Store::Single(store.map_err(|error| Refusal::metadata(meta, error))?)
        }
        Which::Single { .. } | Which::NewReplicas => {
            bail!("there is no metadata in {}", meta.display())
        }
        Which::Replicas { .. } => {
            let cluster = survey.cluster().unwrap_or_default();
            let place = |seen: &survey::Seen| {
                let path = &seen.slot.path;
                let drive = survey.replica_drive(path)?;
                let node = seen.identity().map_or(NodeId::new(0), |identity| identity.node);
                Some(raft_place(disk, drive, node, path))
            };
            let places: Vec<_> = with_replica(&survey, &seen).filter_map(place).collect();
            let replicas = places.len();
            let options = RaftOptions {
                history: survey.history(),
                heals: false,
                // Those that are not here are not given up.
                supervises: false,
                snapshot_life: SNAPSHOT_LIFE,
                ..RaftOptions::new(cluster, places, metadata::REPLICAS_MAX)
            };
            let raft = Raft::open(wishes.memory.replicas(replicas, options), runtime.clone()).await;
            Store::Replicas(raft.map_err(|error| Refusal::metadata(meta, error))?)
        }
        Which::Outside { formerly } => {
            let url = wishes.url.as_ref().context("no --metadata was given")?;
            let store = outside::open(url, survey.cluster(), runtime.clone()).await?;
            let cluster = survey.cluster().unwrap_or_default();
            outside_is_it(&store.kv(), url, cluster, formerly.as_deref(), &runtime).await?;
            Store::Outside(store, url.shown().to_owned())
        }
    };
    match control_records(&store, runtime).await {
        Ok((record, layout)) => Ok(AtRest { store, record, layout }),
        Err(error) => {
            // Best effort: what failed above is what a person must hear of.
            let _ = store.close(CLOSE_DEADLINE).await;
            let is_replicated = matches!(store, Store::Replicas(_));
            match &error {
                RecordError::Store(_, unavailable @ KvError::Unavailable(_)) if is_replicated => {
                    Err(no_majority(&survey, unavailable).into())
                }
                _ => Err(error.into()),
            }
        }
    }
}

/// Refuses a store of somebody else's whose records were moved away; and one that is reached by another URL than
/// `formerly`, unless it has the records of this cluster. One that is refused is closed.
///
/// # Errors
/// A [`Refusal`], or that the store cannot be read.
pub(super) async fn outside_is_it(
    kv: &Arc<dyn Kv>,
    url: &MetadataUrl,
    cluster: &str,
    formerly: Option<&str>,
    runtime: &Runtime,
) -> anyhow::Result<()> {
    let mut control = Control::new(kv.clone(), runtime.clone(), SessionOwner::FirstStart);
    let looked = async {
        if let Some(to) = control.moved().await? {
            return Err(Refusal::Unclear(Unclear::Left { url: url.shown().to_owned(), to }).into());
        }
        let Some(formerly) = formerly else { return Ok(()) };
        if control.record().await?.is_some_and(|record| record.id == cluster) {
            tracing::warn!(
                "the metadata was in {formerly}; {} has the records of this cluster, and is used from now on",
                url.shown()
            );
            return Ok(());
        }
        let there = Engine::Outside(formerly.to_owned());
        Err(Refusal::Unclear(metadata::other_engine(Some(&there), url.shown())).into())
    };
    let looked: anyhow::Result<()> = looked.await;
    if looked.is_err() {
        // Best effort: what is wrong with it is what a person must hear of.
        let _ = kv.close(CLOSE_DEADLINE).await;
    }
    looked
}

async fn control_records(
    store: &Store,
    runtime: Runtime,
) -> Result<(Option<ClusterRecord>, Option<Layout>), RecordError> {
    check_format(&*store.kv(), membership::version::SPEAKS).await?;
    let mut control = Control::new(store.kv(), runtime, SessionOwner::FirstStart);
    Ok((control.record().await?, control.layout().await?))
}

/// What there is of metadata at the places of this cluster, a line each; opens nothing.
///
/// # Errors
/// When a directory or the marker cannot be read.
pub fn metadata_found(
    disk: &Arc<dyn Disk>,
    mode: &Mode,
    meta: &Path,
) -> anyhow::Result<Vec<String>> {
    let seen = survey::look(disk, survey::slots(&**disk, mode, None)?);
    let at: Vec<_> = seen.iter().map(|s| (s.slot.path.as_path(), s.identity())).collect();
    let survey = Survey::new(disk, meta, &at)?;
    let say = |what: &str, dir: &Path| {
        let moved = survey.moved(dir).map(|to| format!(", old: its records were moved to {to}"));
        format!("{what} in {}{}", dir.display(), moved.unwrap_or_default())
    };
    let single = survey.single().map(|dir| say("single store", dir));
    let replicas = survey.replica_dirs();
    let replicas = replicas.iter().map(|dir| say("replica", dir));
    Ok(single.into_iter().chain(replicas).collect())
}

/// Why a start with these wishes would open no metadata store; opens nothing.
///
/// # Errors
/// When a directory or the marker cannot be read.
pub fn metadata_refusal(
    disk: &Arc<dyn Disk>,
    mode: &Mode,
    meta: &Path,
    wishes: &Wishes,
    is_node: bool,
) -> anyhow::Result<Option<Unclear>> {
    let seen = survey::look(disk, survey::slots(&**disk, mode, None)?);
    let at: Vec<_> = seen.iter().map(|s| (s.slot.path.as_path(), s.identity())).collect();
    let refusal = Survey::new(disk, meta, &at)?.choose(wishes, None).err();
    // The replicas of a node may all be on its peers.
    Ok(refusal.filter(|why| !is_node || matches!(why, Unclear::OtherEngine { .. })))
}

/// Metadata replicas that were lost and set aside on the drives that are here.
///
/// # Errors
/// When the directory of `dev` cannot be listed.
pub fn metadata_set_aside(disk: &Arc<dyn Disk>, mode: &Mode) -> anyhow::Result<Vec<SetAside>> {
    let slots = survey::slots(&**disk, mode, None)?;
    Ok(slots.iter().flat_map(|slot| metadata::set_aside(disk, &slot.path)).collect())
}

/// Where drives are or may be, and how the layout remembers each place.
///
/// # Errors
/// When the directory of `dev` cannot be listed.
pub fn drive_dirs(
    disk: &dyn Disk,
    mode: &Mode,
    layout: Option<&Layout>,
) -> anyhow::Result<Vec<(PathBuf, String)>> {
    let slots = survey::slots(disk, mode, layout)?;
    Ok(slots.into_iter().map(|slot| (slot.path, slot.hint)).collect())
}
