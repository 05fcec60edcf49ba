//! The part of `meta restore` that concerns the other machines.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use futures::future::join_all;
use kv::{Kv, KvError, control};
use membership::nodes::{Node, NodeState, RememberedTrust};
use runtime::Runtime;
use runtime::disk::Disk;
use types::NodeId;

use crate::cluster::{Remake, drive_dirs, note_dirs};
use crate::metadata::Engine;
use crate::metadata::restore_note::{
    ClusterRestore, FormerMetadata, RestoreNote, RestoreStage, SharedStore,
};
use crate::node::{Facts, exchange};
use crate::places::Mode;

const PROBE_PATIENCE: Duration = Duration::from_secs(3);

/// A stopped node on which a restore runs.
pub struct RestoreOrigin {
    disk: Arc<dyn Disk>,
    dirs: Vec<PathBuf>,
    cluster: String,
    node: NodeId,
    machines: BTreeMap<NodeId, String>,
    previous: Option<RestoreNote>,
    lost: BTreeSet<NodeId>,
    former: FormerMetadata,
    trust: RememberedTrust,
}

/// The machines that the restored records in `kv` know as removed. The machines' own files learn that only later.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn removed_machines(kv: &dyn Kv) -> Result<BTreeSet<NodeId>, KvError> {
    let nodes = control::read_all::<Node>(kv, control::NODE).await?;
    let removed = nodes.into_iter().filter(|(node, _)| node.state == NodeState::Removed);
    Ok(removed.map(|(node, _)| node.id).collect())
}

/// Those of the `machines` at whose URL a server answers, each with its id and URL.
#[runtime::boxed]
pub async fn answering_machines(
    machines: BTreeMap<NodeId, String>,
    runtime: &Runtime,
) -> Vec<String> {
    let probe = |(id, url): (NodeId, String)| async move {
        answers_at(&url, runtime).await.then(|| format!("{id} ({url})"))
    };
    join_all(machines.into_iter().map(probe)).await.into_iter().flatten().collect()
}

/// Whether a machine serves at the node URL `url`.
#[runtime::boxed]
pub async fn answers_at<'a>(url: &'a str, runtime: &'a Runtime) -> bool {
    let Ok(url) = url.parse() else { return false };
    let Ok(link) = net::unverified_join_link(url, runtime.clock.clone()) else { return false };
    // Every release answers an empty request to join, and that needs no certificate, which may be sealed.
    let asked = exchange(&*link, b"{}".to_vec());
    matches!(runtime::timeout(&*runtime.clock, PROBE_PATIENCE, asked).await, Some(Ok(_)))
}

impl RestoreOrigin {
    /// Reads what the machine knows of its cluster; `None` if it is no node. The operator declares `lost` lost.
    ///
    /// # Errors
    /// When its files cannot be read, or `lost` names no peer.
    pub fn find(
        disk: &Arc<dyn Disk>,
        mode: &Mode,
        meta: &Path,
        lost: &[NodeId],
    ) -> anyhow::Result<Option<Self>> {
        let drives: Vec<_> =
            drive_dirs(&**disk, mode, None)?.into_iter().map(|(dir, _)| dir).collect();
        let Some(facts) = Facts::at_rest(&**disk, meta, &drives)? else {
            ensure!(
                lost.is_empty(),
                "--lost is for a cluster, and this machine is alone. Nothing was changed"
            );
            return Ok(None);
        };
        let (node, dirs) = (facts.node, note_dirs(disk, mode, meta, &facts.cluster)?);
        let previous = RestoreNote::newest(&**disk, &dirs, node)?;
        let pending = previous.iter().filter(|note| note.stage != RestoreStage::Applied);
        let mut machines: BTreeMap<_, _> =
            pending.flat_map(|note| note.restore.machines.clone()).collect();
        machines.extend(facts.peers.into_iter().chain([(node, facts.url.to_string())]));
        let (lost, former) = (lost.iter().copied().collect(), FormerMetadata::default());
        let origin = Self {
            disk: disk.clone(),
            dirs,
            cluster: facts.cluster,
            node,
            machines,
            previous,
            lost,
            former,
            trust: facts.trust,
        };
        if let Some(id) =
            origin.lost.iter().find(|id| **id == node || !origin.machines.contains_key(id))
        {
            bail!(
                "--lost {id} is none of the other machines: {}. Nothing was changed",
                origin.peers().join(", ")
            );
        }
        Ok(Some(origin))
    }

    /// This machine's id.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// The other machines, each with its id and URL.
    pub fn peers(&self) -> Vec<String> {
        let peers = self.machines.iter().filter(|(id, _)| **id != self.node);
        peers.map(|(id, url)| format!("{id} ({url})")).collect()
    }

    /// Refuses while another machine serves. This catches a mistake early; safety does not depend on it.
    ///
    /// # Errors
    /// Names the machines that answered.
    #[runtime::boxed]
    pub async fn require_stopped_peers(&self, runtime: &Runtime) -> anyhow::Result<()> {
        let mut peers = self.machines.clone();
        peers.remove(&self.node);
        let running = answering_machines(peers, runtime).await;
        ensure!(
            running.is_empty(),
            "other machines of the cluster are running: {}. Stop all machines first. Nothing was changed",
            running.join(", ")
        );
        Ok(())
    }

    /// Reads the former replicas, and refuses starts from here on. The caller then replaces the metadata.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn begin(&mut self, remake: &Remake<'_>, runtime: &Runtime) -> anyhow::Result<()> {
        runtime::off_the_runtime(|| remake.add_former(&mut self.former, runtime));
        remake.mark(&self.cluster, Engine::BeginningAgain)
    }

    /// Records the restore into `engine`. It stays pending if there are other machines than the `removed` ones.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn finish(
        &self,
        remake: &Remake<'_>,
        engine: Engine,
        removed: &BTreeSet<NodeId>,
        runtime: &Runtime,
    ) -> anyhow::Result<()> {
        let mut machines = self.machines.clone();
        machines.retain(|id, _| *id == self.node || !removed.contains(id));
        let is_alone = machines.len() == 1;
        let restore = ClusterRestore {
            generation: self.previous.as_ref().map_or(0, |note| note.restore.generation) + 1,
            made_at_ms: runtime.clock.now(),
            origin: self.node,
            store: SharedStore::of(&engine).context("machines cannot share a single store")?,
            is_active: is_alone,
            machines,
            // A peer may still name a removed machine.
            lost: &self.lost | removed,
            authority: self.former.authority.clone(),
            trust: self.trust.clone(),
        };
        let mut note = RestoreNote::after(self.previous.as_ref(), self.node, restore);
        note.former.stores.extend(self.former.stores.clone());
        note.former.replicas.extend(self.former.replicas.clone());
        note.former.authority = self.former.authority.clone().or(note.former.authority);
        note.stage = if is_alone { RestoreStage::Applied } else { RestoreStage::Fenced };
        note.write(&*self.disk, &self.dirs)?;
        if is_alone { remake.mark(&self.cluster, engine) } else { Ok(()) }
    }

    /// Adds the lost machines to the restore that waits on this machine.
    ///
    /// # Errors
    /// When none waits, or the disk fails.
    pub fn declare_lost(self) -> anyhow::Result<()> {
        let mut note = self.previous.filter(RestoreNote::waits_here).context(
            "no restore waits on this machine. Nothing was changed. Give --lost where `meta restore` ran, or together \
             with a backup",
        )?;
        note.restore.lost.extend(self.lost);
        note.write(&*self.disk, &self.dirs)
    }
}
