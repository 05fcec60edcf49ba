//! Moves the records from the single store to replicas: copies, compares, and switches by one renamed file. No record of
//! the single store is changed. Wherever this is cut short, the next start finds either the single store in use, and begins
//! again, or the replicas.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use kv::Kv;
use kv::transfer::{Copy, CopyProgress, Digest, Phase, Switch, digest};
use kv_local::Lsm;
use kv_raft::{Raft, RaftOptions};
use runtime::Runtime;
use runtime::disk::Disk;
use tokio::sync::mpsc;

use super::{Engine, Marker};
use crate::home::HomeWitness;

/// How long a copy may take: nobody is served meanwhile.
const LIFE: Duration = Duration::from_secs(30 * 24 * 3600);
/// How often it is said how far it is.
const PROGRESS: Duration = Duration::from_secs(2);
/// How long closing replicas may take that are not used.
const CLOSE_DEADLINE: Duration = Duration::from_secs(10);

/// How far it has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The marker says that a move is under way.
    Marked,
    /// What a former attempt left is gone.
    Cleared,
    /// There are empty replicas.
    Made,
    /// So many pages of records were copied.
    Page(u64),
    /// All records were copied.
    Copied,
    /// They were compared.
    Compared,
    /// The marker says that the replicas count.
    Switched,
}

/// A move.
pub(crate) struct Conversion<'a> {
    /// Where everything is.
    pub disk: Arc<dyn Disk>,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// The metadata directory.
    pub meta: &'a Path,
    /// The store that is moved. Nobody writes to it.
    pub from: &'a Arc<Lsm>,
    /// How the replicas are opened.
    pub options: RaftOptions,
    /// Directories of replicas that a former attempt left.
    pub left: Vec<PathBuf>,
    /// Called at each step; an error ends the move there.
    pub(crate) reached: &'a mut (dyn FnMut(Step) -> anyhow::Result<()> + Send),
}

impl Conversion<'_> {
    /// Moves everything.
    ///
    /// # Errors
    /// When a disk fails or what was copied is not the same. The single store counts then, as before; but with
    /// [`NotMarked::Undecided`](super::NotMarked) nobody can say what a start would use, so nothing may be written.
    pub(crate) async fn run(mut self) -> anyhow::Result<Arc<Raft>> {
        let cluster = self.options.cluster.clone();
        let moving = Engine::Single { moves: true };
        let witness = HomeWitness::of_marked(self.meta);
        Marker::new(&cluster, moving).write_in_place(&*self.disk, self.meta, &witness)?;
        (self.reached)(Step::Marked)?;
        for dir in std::mem::take(&mut self.left) {
            remove_tree(&*self.disk, &dir)
                .with_context(|| format!("cannot remove {}", dir.display()))?;
        }
        (self.reached)(Step::Cleared)?;
        let raft = Raft::create(self.options.clone(), self.runtime.clone()).await;
        let raft = raft.context("replicas cannot be made")?;
        let filled = self.fill(&raft).await;
        let closed = raft.close(CLOSE_DEADLINE).await;
        let copied = filled?;
        closed.context("the replicas cannot be closed")?;
        // What was copied is durable only once it is found again.
        let raft = Raft::open(self.options.clone(), self.runtime.clone()).await;
        let raft = raft.context("the replicas cannot be opened again")?;
        let switched = self.switch(&raft, &cluster, copied).await;
        if switched.is_err() {
            // Best effort: what failed above is what a person must hear of.
            let _ = raft.close(CLOSE_DEADLINE).await;
        }
        switched.map(|()| raft)
    }

    async fn fill(&mut self, raft: &Arc<Raft>) -> anyhow::Result<Digest> {
        (self.reached)(Step::Made)?;
        let clock = self.runtime.clock.clone();
        let (mut said, mut pages) = (clock.monotonic(), 0);
        let reached = &mut self.reached;
        let mut on_progress = |progress: CopyProgress| {
            if clock.monotonic() >= said + PROGRESS {
                said = clock.monotonic();
                tracing::info!(records = progress.records, "moving the metadata to replicas");
            }
            if progress.phase != Phase::Reading {
                return Ok(());
            }
            pages += 1;
            reached(Step::Page(pages))
        };
        let (from, to) = (self.from.clone(), raft.clone());
        let copied = copy_at_rest(from, to, &self.runtime, &mut on_progress).await?;
        (self.reached)(Step::Copied)?;
        Ok(copied)
    }

    async fn switch(
        &mut self,
        raft: &Arc<Raft>,
        cluster: &str,
        copied: Digest,
    ) -> anyhow::Result<()> {
        let found = digest(&*raft.snapshot_for(LIFE).await?, &mut |_| {}).await?;
        if found != copied {
            bail!("what was copied is not found again: {copied} became {found}");
        }
        (self.reached)(Step::Compared)?;
        let former = Marker::new(cluster, Engine::Single { moves: true });
        let next = Marker::new(cluster, Engine::Replicas(raft.history()));
        next.replace(&*self.disk, self.meta, &HomeWitness::of_marked(self.meta), Some(&former))?;
        let records = copied.count;
        tracing::info!(
            records,
            "metadata is in replicas; the former store is kept until the next start"
        );
        (self.reached)(Step::Switched)
    }
}

/// Copies everything from a store that nobody else uses into an empty one, and compares; what both hold. An error of
/// `on_progress` ends it.
///
/// # Errors
/// When a store fails, or the copy is not the same.
#[runtime::boxed]
pub async fn copy_at_rest(
    from: Arc<dyn Kv>,
    to: Arc<dyn Kv>,
    runtime: &Runtime,
    on_progress: &mut (dyn FnMut(CopyProgress) -> anyhow::Result<()> + Send),
) -> anyhow::Result<Digest> {
    let copy = Copy {
        from: Switch::new(from, runtime.clock.clone(), LIFE).claim()?,
        to,
        runtime: runtime.clone(),
        fence_at_most: LIFE,
    };
    let (stop, mut stopped) = mpsc::unbounded_channel();
    let mut told = |progress| {
        if let Err(why) = on_progress(progress) {
            // It is received as long as this runs.
            let _ = stop.send(why);
        }
    };
    let copied = tokio::select! {
        biased;
        Some(why) = stopped.recv() => return Err(why),
        // Whoever asked for this remembers by himself which store counts.
        copied = copy.run(async { Ok(()) }, &mut told) => copied,
    };
    match stopped.try_recv() {
        Ok(why) => Err(why),
        Err(_) => Ok(copied.context("the records cannot be copied")?.digest),
    }
}

/// Removes a directory and all that is in it, its identity last; fine when it is not there.
///
/// # Errors
/// When the disk fails.
pub(crate) fn remove_tree(disk: &dyn Disk, dir: &Path) -> std::io::Result<()> {
    let entries = match disk.list(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    let (folders, files): (Vec<_>, Vec<_>) = entries.into_iter().partition(|entry| entry.is_dir);
    for folder in folders {
        remove_tree(disk, &dir.join(folder.name))?;
    }
    for file in files {
        disk.remove(&dir.join(file.name))?;
    }
    disk.remove_dir(dir)?;
    dir.parent().map_or(Ok(()), |parent| disk.sync_dir(parent))
}
