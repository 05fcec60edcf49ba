//! A machine's first start on restored metadata: the records still describe the machines and drives of the backup.
//!
//! Machines that have joined since are registered, and those that have left are banned, which an operator can undo.
//! Drives that their machine is not given leave the layout. The usual start then admits the drives that the layout lacks.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use kv::lease::BatchIds;
use kv::{Batch, Kv, control};
use membership::nodes::{self, NodeError, NodeFacts, NodeState};
use membership::{Records, tokens, version};
use net::NodeAddress;
use object_records::hold::{Adoption, Switch, switch_key};
use placement::Drive;
use runtime::disk::Disk;
use types::{BatchId, DriveId, NodeId, SessionId};

use super::survey::{self, Seen};
use super::{Opener, STILL_TO_JOIN};
use crate::home::has_copies;
use crate::metadata::SessionOwner;
use crate::metadata::restore_note::ClusterRestore;
use crate::node::{everything, label_of};
use crate::places::{META_INSIDE, Mode};
use crate::records::{ClusterRecord, read_layout, read_record};

const LOOK_AGAIN: Duration = Duration::from_secs(5);

/// The metadata directory, and the directory for metadata on each drive of `cluster` that is present.
pub(crate) fn note_dirs(
    disk: &Arc<dyn Disk>,
    mode: &Mode,
    meta: &Path,
    cluster: &str,
) -> anyhow::Result<Vec<PathBuf>> {
    let seen = survey::look(disk, survey::slots(&**disk, mode, None)?);
    let ours = seen.iter().filter(|seen| seen.identity().is_some_and(|it| it.cluster == cluster));
    let dirs = ours.map(|seen| seen.slot.path.join(META_INSIDE)).filter(|dir| dir != meta);
    Ok([meta.to_owned()].into_iter().chain(dirs).collect())
}

impl Opener<'_> {
    /// Holds back a member whose marker does not name the database `kv`, while a restore into it may be pending. The
    /// member has not passed the fence of that restore; news of it end the wait with a restart.
    pub(super) async fn await_restore(&self, kv: &dyn Kv) -> anyhow::Result<()> {
        let has_peers = self.node.as_ref().is_some_and(|node| node.machines().len() > 1);
        while has_peers && read_adoption(kv).await?.is_some_and(|it| it.is_first_start) {
            tracing::warn!(
                "the metadata was restored into this database: waiting for the machine on which `meta restore` ran. \
                 Start it with the same --metadata as that command"
            );
            self.runtime.clock.sleep(LOOK_AGAIN).await;
        }
        Ok(())
    }

    /// Updates restored records; changes nothing at any other start. Several machines may run it at once.
    pub(super) async fn update_restored(
        &self,
        kv: &Arc<dyn Kv>,
        by: SessionOwner,
    ) -> anyhow::Result<()> {
        let Some(adoption) = read_adoption(&**kv).await? else { return Ok(()) };
        let own = self.node_id();
        if !adoption.is_first_start && !own.is_some_and(|id| adoption.awaited.contains(&id)) {
            return Ok(());
        }
        let (session, sequence) =
            (SessionId::new(self.runtime.entropy.nonzero_u64()), AtomicU64::new(1));
        kv.open_session(session, &by.control_label(), self.runtime.clock.now()).await?;
        let writer: BatchIds = Arc::new(move || BatchId {
            session,
            sequence: sequence.fetch_add(1, Ordering::Relaxed),
        });
        // Not from the disks, which may have failed since: the records would then wait for no machine.
        let restore = self.node.as_ref().and_then(|node| node.followed_restore());
        let restore = restore.filter(|_| adoption.is_first_start);
        let mut departed = BTreeSet::new();
        if let Some(restore) = restore {
            let records = Records::new(kv.clone(), self.runtime.clone(), writer.clone());
            departed = update_machines(&records, restore, version::used(&**kv).await?).await?;
        }
        let seen = survey::look(&self.disk, survey::slots(&*self.disk, self.mode, None)?);
        let has_left = |drive: &Drive| {
            let is_own =
                matches!(self.mode, Mode::Serve { .. }) && own.is_none_or(|id| id == drive.node);
            let mut here = seen.iter().filter_map(Seen::identity);
            let has_moved_here = here.any(|it| it.drive == drive.id && it.node != drive.node);
            has_moved_here || departed.contains(&drive.node) || (is_own && !is_given(drive, &seen))
        };
        // A removal wipes the machine's files from a drive, so one that has them was added again.
        let has_files =
            |seen: &&Seen| has_copies(&*self.disk, std::slice::from_ref(&seen.slot.path));
        let in_use: Vec<DriveId> =
            seen.iter().filter(has_files).filter_map(|seen| Some(seen.identity()?.drive)).collect();
        kv::transact(&self.runtime, || async {
            let batch = changes(&**kv, restore, &has_left, &in_use).await?;
            anyhow::Ok(kv::commit_known(&**kv, writer(), batch).await?)
        })
        .await?;
        kv.end_session(session).await?;
        Ok(())
    }
}

async fn read_adoption(kv: &dyn Kv) -> anyhow::Result<Option<Adoption>> {
    let found = kv.get(&switch_key()).await?;
    Ok(found.and_then(|found| control::parse::<Switch>(&found.value)?.adoption))
}

/// Whether the drive is present, or its directory is given and holds no other drive.
fn is_given(drive: &Drive, seen: &[Seen]) -> bool {
    seen.iter().any(|seen| match seen.identity() {
        Some(identity) => identity.drive == drive.id,
        None => seen.slot.hint == drive.path_hint,
    })
}

/// Returns the machines that have left since the backup.
async fn update_machines(
    records: &Records,
    restore: &ClusterRestore,
    speaks: u32,
) -> anyhow::Result<BTreeSet<NodeId>> {
    let members = restore.members();
    for (id, url) in &members {
        // The machine corrects these facts when it starts.
        let address: NodeAddress = url.parse()?;
        let (name, zone) = (label_of(&address.host), String::new());
        let facts = NodeFacts {
            name,
            addresses: vec![address],
            zone,
            roles: everything(),
            speaks,
            is_ephemeral: false,
        };
        let state = match nodes::register(records, *id, facts).await {
            Err(NodeError::Taken { state, .. }) => state,
            registered => registered?.state,
        };
        if state == NodeState::Joining || (*id == restore.origin && state == NodeState::Banned) {
            nodes::enable(records, *id).await?;
        }
    }
    restore.trust.correct_records(records).await?;
    // A token of the backup may have been used, revoked or stolen since.
    tokens::revoke_unused(records).await?;
    let mut departed = nodes::list(records).await?;
    departed.retain(|node| !members.contains_key(&node.id));
    for node in departed.iter().filter(|node| node.state.is_trusted()) {
        tracing::warn!(node = %node.id, "a machine has left the cluster since the backup, and is banned");
        if let Err(NodeError::LastActive(_)) = nodes::ban_departed(records, node.id).await {
            nodes::enable(records, restore.origin).await?;
        }
        nodes::ban_departed(records, node.id).await?;
    }
    Ok(departed.into_iter().map(|node| node.id).collect())
}

async fn changes(
    kv: &dyn Kv,
    restore: Option<&ClusterRestore>,
    has_left: &(dyn Fn(&Drive) -> bool + Sync),
    in_use: &[DriveId],
) -> anyhow::Result<Batch> {
    let mut batch = Batch::default();
    let found = control::read::<Switch>(kv, &switch_key()).await?;
    let (mut switch, revision) = found.context("the record of the restore is gone")?;
    if let Some(adoption) = switch.adoption.as_mut().filter(|adoption| adoption.is_first_start) {
        adoption.is_first_start = false;
        adoption.awaited.retain(|id| *id == STILL_TO_JOIN);
        adoption.awaited.extend(restore.iter().flat_map(|it| it.members().into_keys()));
        // A schedule makes its first backup while the cluster still forms. The restored cluster must not wait again.
        if let Some((record, revision)) = read_record(kv).await?
            && !record.forming.is_empty()
        {
            let formed = ClusterRecord { forming: Vec::new(), ..record };
            control::put(&mut batch, control::CLUSTER.key(&[])?, Some(revision), &formed)?;
        }
    }
    control::put(&mut batch, switch_key(), Some(revision), &switch)?;
    let key = control::AUTHORITY.key(&[])?;
    if let Some(authority) = restore.and_then(|restore| restore.authority.clone())
        && kv.get(&key).await?.is_none()
    {
        batch.unchanged(key.clone(), None).put(key, authority.into_bytes());
    }
    if let Some((mut layout, revision)) = read_layout(kv).await? {
        // The drives that leave here do not count as removed: the operator may only have forgotten to name them.
        let mut removed = layout.removed.clone();
        removed.retain(|drive| !in_use.contains(&drive.id));
        for Drive { id, path_hint, .. } in layout.drives.clone().into_iter().filter(has_left) {
            tracing::warn!(
                "drive {id} ({path_hint}) is not where the backup has it. It joins again where --data names it"
            );
            layout = layout.without_drive(id)?;
        }
        layout.removed = removed;
        control::put(&mut batch, control::LAYOUT.key(&[])?, Some(revision), &layout)?;
    }
    Ok(batch)
}
