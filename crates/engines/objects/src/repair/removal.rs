//! Takes drives out of the stored layout. [`crate::metadata::layout_guard`] explains how this excludes concurrent writes.

use kv::{Batch, control};
use object_records::Record as _;
use object_records::hold::{self, Hold};
use placement::{Drive, DriveRole, Layout, LayoutError};
use types::{DriveId, NodeId, Revision, UnixMillis};

use super::leftovers::Leftovers;
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::commit::Verdict;
use crate::metadata::layout_guard::{LayoutView, StoredLayout, layout_key};

/// The drives that a removal takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leaving {
    /// One drive.
    Drive(DriveId),
    /// All drives that the stored layout gives this node.
    Node(NodeId),
}

/// No drive was removed.
#[derive(Debug, thiserror::Error)]
pub enum RemovalError {
    /// The drive is active.
    #[error("drive {0} takes new shards")]
    InUse(DriveId),
    /// A blob needs its copy on the drive.
    #[error("drive {0} has shards")]
    NotEmpty(DriveId),
    /// The stored layout lacks the drive.
    #[error(transparent)]
    Layout(#[from] LayoutError),
    /// Shared conditions.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// A removal that is ready to commit. Dropping it leaves the layout as it is.
#[must_use]
pub struct DriveRemoval {
    engine: Engine,
    drives: Vec<Drive>,
    /// The stored layout without `drives`.
    next: Layout,
    layout_revision: Revision,
    /// The revision of the claim, unless the removal abandons the data.
    claim: Option<Revision>,
    leftovers: Leftovers,
    /// Set if there are leftovers, which have lost their owners up to this revision.
    retired_by: Option<Revision>,
}

impl Engine {
    /// Prepares the removal of drives that are not active and that no blob needs. Goes over all blob records.
    ///
    /// # Errors
    /// [`RemovalError`].
    #[runtime::boxed]
    pub async fn judge_removal(&self, leaving: Leaving) -> Result<DriveRemoval, RemovalError> {
        let mut removal = kv::transact(&self.inner.runtime, || self.claim_removal(leaving)).await?;
        for drive in &removal.drives {
            let leftovers = self.leftovers_on(drive.id).await?;
            removal.leftovers.add(leftovers.ok_or(RemovalError::NotEmpty(drive.id))?);
        }
        if removal.leftovers.has_retired {
            // The settled revision of a sliced store may lie before the deletion.
            removal.retired_by = Some(self.inner.kv.revision().await.map_err(Failure::from)?);
        } else if !removal.leftovers.lost.is_empty() {
            // These stay from one attempt to the next. With the present revision, new downloads would refuse each attempt.
            removal.retired_by = Some(self.inner.upkeep.held_losses.lock().retired_by);
        }
        Ok(removal)
    }

    /// Prepares the removal of drives in any role, and with any shards. Repair rebuilds those on the other drives.
    ///
    /// # Errors
    /// [`RemovalError`].
    #[runtime::boxed]
    pub async fn force_removal(&self, leaving: Leaving) -> Result<DriveRemoval, RemovalError> {
        self.prepare_drive_removal(&LayoutView::read(&*self.inner.kv).await?, leaving)
    }

    fn prepare_drive_removal(
        &self,
        view: &LayoutView,
        leaving: Leaving,
    ) -> Result<DriveRemoval, RemovalError> {
        let StoredLayout { layout, revision, .. } =
            view.stored.as_ref().ok_or(Failure::Damaged("layout"))?;
        let drives: Vec<Drive> = match leaving {
            Leaving::Drive(id) => {
                vec![layout.drive(id).ok_or(LayoutError::NoSuchDrive(id))?.clone()]
            }
            Leaving::Node(id) => layout.drives.iter().filter(|it| it.node == id).cloned().collect(),
        };
        let next = drives.iter().try_fold(layout.clone(), |next, it| next.without_drive(it.id))?;
        Ok(DriveRemoval {
            engine: self.clone(),
            drives,
            next,
            layout_revision: *revision,
            claim: None,
            leftovers: Leftovers::default(),
            retired_by: None,
        })
    }

    /// Makes the claim and rewrites the fence. `None` after a conflict.
    async fn claim_removal(&self, leaving: Leaving) -> Result<Option<DriveRemoval>, RemovalError> {
        let view = LayoutView::read(&*self.inner.kv).await?;
        let removal = self.prepare_drive_removal(&view, leaving)?;
        if let Some(drive) = removal.drives.iter().find(|it| it.state == DriveRole::Active) {
            return Err(RemovalError::InUse(drive.id));
        }
        if removal.drives.is_empty() {
            return Ok(Some(removal));
        }
        let key = hold::removal_claim_key();
        let found = self.inner.kv.get(&key).await.map_err(Failure::from)?;
        let standing = found.map(|found| found.revision);
        let mut batch = Batch::default();
        batch.unchanged(layout_key(), Some(removal.layout_revision));
        batch.unchanged(key.clone(), standing);
        // Concurrent removals share one claim. If each replaced it, they could undo each other without end.
        if standing.is_none() {
            let claim = Hold {
                v: control::FORMAT_VERSION,
                revision: removal.layout_revision,
                reason: "a removal of drives".to_owned(),
                created_at_ms: self.now(),
                until_ms: UnixMillis(0),
                session: None,
            };
            batch.put(key, claim.encode());
        }
        view.rewrite_fence(&mut batch, self.now());
        let Verdict::Committed(revision) = self.commit_once(batch).await? else { return Ok(None) };
        Ok(Some(DriveRemoval { claim: Some(standing.unwrap_or(revision)), ..removal }))
    }
}

impl DriveRemoval {
    /// The drives that leave, as the stored layout has them.
    pub fn drives(&self) -> &[Drive] {
        &self.drives
    }

    /// Whether an open read on any machine may need a deleted or re-encoded blob on the drives. Machines report their reads
    /// every few seconds, so the answer may be yes for that long without one.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn may_be_read(&self) -> Result<bool, Failure> {
        let Some(retired_by) = self.retired_by else { return Ok(false) };
        self.engine.report_oldest_read().await?;
        let engine = &self.engine;
        if self.leftovers.has_retired {
            // Collection soon takes the blobs that no read has pinned, so those need not be told apart.
            return Ok(engine.horizon().await? < retired_by || !engine.pinned().await?.is_empty());
        }
        // Lost blobs stay as long as their hold, so neither that hold nor the pins of other blobs may delay the removal.
        Ok(engine.read_horizon().await? < retired_by
            || !engine.pinned().await?.is_disjoint(&self.leftovers.lost))
    }

    /// Stores the layout without the drives, and returns it. `None` if the layout has changed, or a drive that is not
    /// active has got a shard: prepare the removal again.
    ///
    /// # Errors
    /// [`Failure`]; after [`Failure::Unknown`] the drives may be removed.
    #[runtime::boxed]
    pub async fn commit(self) -> Result<Option<Layout>, Failure> {
        let Self { engine, drives, next, layout_revision, claim, .. } = self;
        if drives.is_empty() {
            return Ok(Some(next));
        }
        // The fence is read again for each attempt, so that another removal's first step does not cost a new scan.
        let attempt = || async {
            let view = LayoutView::read(&*engine.inner.kv).await?;
            let mut batch = Batch::default();
            control::put(&mut batch, layout_key(), Some(layout_revision), &next)?;
            if claim.is_some() {
                batch.unchanged(hold::removal_claim_key(), claim);
                batch.write(kv::Write::Delete(hold::removal_claim_key()));
            }
            let fence = Verdict::Conflict(batch.guards.len());
            view.rewrite_fence(&mut batch, engine.now());
            let verdict = engine.commit_once(batch).await?;
            Ok::<_, Failure>((verdict != fence).then_some(verdict))
        };
        let verdict = kv::transact(&engine.inner.runtime, attempt).await?;
        Ok(verdict.is_committed().then_some(next))
    }
}

impl From<kv::Contended> for RemovalError {
    fn from(_: kv::Contended) -> Self {
        Failure::Contended.into()
    }
}
