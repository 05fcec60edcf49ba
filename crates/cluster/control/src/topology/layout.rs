//! Changes of drive roles in the layout, and the checks that protect data from them. The operations on nodes and on drives share both.

use std::path::PathBuf;

use host::records::{RecordError, change_layout};
use kv::{KvStatus, MemberState};
use net::DriveState;
use objects::Failure;
use placement::{DriveRole, Layout, LayoutError};
use types::{DriveId, ErrorKind};

use crate::handles::Control;
use crate::operation::OperationError;
use crate::topology::losses;

/// The layout was not changed.
#[derive(Debug, thiserror::Error)]
pub enum LayoutChangeError {
    /// The drive still takes writes.
    #[error("drive {0} is in use: drain it first")]
    InUse(DriveId),
    /// The drive still holds shards.
    #[error(
        "drive {drive} still has {shards} shards ({bytes} bytes): drain it first and wait until it is empty, or remove it \
         with --forced and have them made again from the others"
    )]
    NotEmpty {
        /// The drive.
        drive: DriveId,
        /// Shards on it.
        shards: u64,
        /// Their size.
        bytes: u64,
    },
    /// A metadata replica on the drive still votes.
    #[error(
        "drive {0} still has a replica of the metadata: drain it first and wait until `undercroft status` says that \
         nothing is left"
    )]
    HasReplica(DriveId),
    /// The metadata's single store is in a directory of the drive.
    #[error(
        "drive {drive} holds the only copy of the metadata, in {dir}: stop the server, move that directory to a disk that \
         stays, start with --meta and its new path, and remove the drive then",
        dir = .dir.display()
    )]
    HasStore {
        /// The drive.
        drive: DriveId,
        /// The metadata directory.
        dir: PathBuf,
    },
    /// This many objects have reduced redundancy and depend on the drive.
    #[error(
        "objects would be lost that can still be saved ({0}), because they wait for repair or for another drive. \
         Nothing was changed: drain this one, or wait until `undercroft status` says that the cluster tolerates its failure"
    )]
    Needed(u64),
    /// The drive's contents could not be counted.
    #[error("what it has is not known")]
    Uncounted(#[from] Failure),
    /// The layout's record could not be changed.
    #[error(transparent)]
    Record(#[from] RecordError),
}

impl OperationError for LayoutChangeError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::InUse(_)
            | Self::NotEmpty { .. }
            | Self::HasReplica(_)
            | Self::HasStore { .. }
            | Self::Needed(_) => ErrorKind::Conflict,
            Self::Uncounted(error) => error.kind(),
            Self::Record(error) => error.kind(),
        }
    }
}

/// The role of an enabled or disabled drive: on a node without the data role it only holds metadata replicas.
pub(crate) fn role_on_node(role: DriveRole, holds_data: bool) -> DriveRole {
    match role {
        DriveRole::Active | DriveRole::Disabled if !holds_data => DriveRole::Metadata,
        role => role,
    }
}

/// `layout` with the drive in `role`, or without the drive for `None`. No role gives shards to a dedicated drive.
pub(crate) fn with_role(
    layout: &Layout,
    id: DriveId,
    role: Option<DriveRole>,
) -> Result<Layout, LayoutError> {
    let holds_data = !layout.dedicated.contains(&id);
    match role {
        Some(role) => layout.with_change(id, |drive| drive.state = role_on_node(role, holds_data)),
        None => layout.without_drive(id),
    }
}

/// Stores the changed layout and applies it to this process. Other nodes follow the record.
pub(crate) async fn publish(
    control: &Control,
    change: impl Fn(&Layout) -> Result<Layout, LayoutError> + Send + Sync,
) -> Result<(), LayoutChangeError> {
    let (kv, runtime) = (control.kv.clone(), control.runtime.clone());
    let published = change_layout(kv, runtime, control.owner, change).await?;
    if control.membership.is_none() {
        control.drives.follow(&published.layout);
    }
    control.engine.set_layout(published.layout, published.geometry);
    Ok(())
}

/// Refuses to remove drives that hold data or metadata, unless `forced`. Even then it refuses while waiting for repair would save objects.
pub(crate) async fn check_removal(
    control: &Control,
    drives: &[DriveId],
    forced: bool,
) -> Result<(), LayoutChangeError> {
    if !forced {
        for drive in drives {
            check_empty(control, *drive).await?;
        }
        return Ok(());
    }
    let mut is_present = false;
    for drive in drives {
        is_present |= control.engine.look_at_drive(*drive).await.state != DriveState::Away;
    }
    if !is_present {
        return Ok(());
    }
    match losses::count(control, drives).await?.savable_objects {
        0 => Ok(()),
        objects => Err(LayoutChangeError::Needed(objects)),
    }
}

/// A warning if the cluster cannot do without these disabled drives.
pub(crate) async fn shutdown_warning(control: &Control, drives: &[DriveId]) -> Option<String> {
    let report = losses::counted_report(control).await;
    let reasons = report.reasons_to_keep(&drives.iter().copied().collect());
    (!reasons.is_empty()).then(|| format!("Do not switch it off yet: {}.", reasons.join("; ")))
}

async fn check_empty(control: &Control, drive: DriveId) -> Result<(), LayoutChangeError> {
    let engine = &control.engine;
    // Requests in flight may still write to an active drive.
    if engine.layout().drive(drive).is_some_and(|drive| drive.state == DriveRole::Active) {
        return Err(LayoutChangeError::InUse(drive));
    }
    if engine.is_needed(drive).await? {
        let left = engine.remaining(drive).await?;
        return Err(LayoutChangeError::NotEmpty { drive, shards: left.copies, bytes: left.bytes });
    }
    check_no_metadata(control, drive).await
}

async fn check_no_metadata(control: &Control, drive: DriveId) -> Result<(), LayoutChangeError> {
    let KvStatus { engine, members, .. } = control.kv.status().await.map_err(Failure::from)?;
    let (layout, dir) = (control.engine.layout(), &control.store.dir);
    if engine == "lsm" && layout.drive(drive).is_some_and(|drive| dir.starts_with(&drive.path_hint))
    {
        return Err(LayoutChangeError::HasStore { drive, dir: dir.clone() });
    }
    let mut here = members.iter().filter(|member| member.drive == drive);
    // A learner counts too: while the membership changes, the status shows voters as learners.
    if here.any(|member| member.state != MemberState::Down) {
        return Err(LayoutChangeError::HasReplica(drive));
    }
    Ok(())
}
