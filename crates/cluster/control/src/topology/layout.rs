//! Changes of drive roles in the layout, and the checks that protect data from them. The operations on nodes and on drives share both.

use std::path::PathBuf;
use std::time::Duration;

use host::records::{RecordError, change_layout, read_layout};
use kv::MemberState;
use net::DriveState;
use objects::{DriveRemoval, Failure, Leaving, RemovalError};
use placement::{Drive, DriveRole, Layout, LayoutError};
use types::{DriveId, ErrorKind, NodeId};

use crate::handles::Control;
use crate::operation::OperationError;
use crate::topology::{losses, quorum};

/// How long a removal waits for the machines to report their open reads, or to copy their files to a new drive.
const REPORT_PATIENCE: Duration = Duration::from_secs(5);
const REPORT_POLL: Duration = Duration::from_millis(250);

/// The layout was not changed.
#[derive(Debug, thiserror::Error)]
pub enum LayoutChangeError {
    /// The drive still takes writes.
    #[error("drive {0} is in use: drain it first")]
    InUse(DriveId),
    /// The drive still holds shards.
    #[error(
        "drive {drive} still has {shards} shards ({bytes} bytes): drain it first and wait until it is empty, or remove it \
         with --forced and have them made again from the others. The shards of an unreadable object cannot move: if \
         `undercroft status` counts such objects, bring their drives back or delete them first"
    )]
    NotEmpty {
        /// The drive.
        drive: DriveId,
        /// Shards on it.
        shards: u64,
        /// Their size.
        bytes: u64,
    },
    /// An open read may need shards on the drives.
    #[error(
        "a download may still read shards there, or a machine that is offline has not reported its downloads. Nothing was \
         changed: try again later, or use --forced, which breaks such a download"
    )]
    StillRead,
    /// A metadata replica on the drive still votes.
    #[error(
        "drive {0} still has a replica of the metadata: drain it first and wait until `undercroft status` says that \
         nothing is left"
    )]
    HasReplica(DriveId),
    /// Too few voters are known to run on the other drives.
    #[error(
        "the metadata could lose its quorum, because too few of its replicas are known to run on the drives that stay. \
         Nothing was changed: drain first, and wait until `undercroft meta status` shows that the replicas have moved"
    )]
    HasQuorum,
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
    /// The drive's machine has not shown that it could start without it.
    #[error(
        "drive {0} may hold the only copy of its machine's identity or keyring, because that machine is offline, lacks \
         the keyring, or cannot write them to another drive. Nothing was changed: mend what `undercroft status` says \
         and try again, or use --forced"
    )]
    HasMachineFiles(DriveId),
    /// No other machine has shown that it has the keyring.
    #[error(
        "machine {0} may have the only copy of the keyring, because no other running machine has it. Nothing was \
         changed: mend what `undercroft status` says, and try again"
    )]
    HasKeyring(NodeId),
    /// Too few other holders have shown their shares.
    #[error(
        "fewer than two shares of the keyring would be left, so a restart would lock the cluster. Nothing was changed: \
         add a drive or a machine, bring back the holders that `undercroft key shares status` names, or run \
         `undercroft key shares off`"
    )]
    HasShares,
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
            | Self::StillRead
            | Self::HasReplica(_)
            | Self::HasQuorum
            | Self::HasStore { .. }
            | Self::HasMachineFiles(_)
            | Self::HasKeyring(_)
            | Self::HasShares
            | Self::Needed(_) => ErrorKind::Conflict,
            Self::Uncounted(error) => error.kind(),
            Self::Record(error) => error.kind(),
        }
    }
}

impl From<kv::Contended> for LayoutChangeError {
    fn from(error: kv::Contended) -> Self {
        Self::Record(error.into())
    }
}

/// The role of an enabled or disabled drive: on a node without the data role it only holds metadata replicas.
pub(crate) fn role_on_node(role: DriveRole, holds_data: bool) -> DriveRole {
    match role {
        DriveRole::Active | DriveRole::Disabled if !holds_data => DriveRole::Metadata,
        role => role,
    }
}

/// `layout` with the drive in `role`. No role gives shards to a dedicated drive.
pub(crate) fn with_role(
    layout: &Layout,
    id: DriveId,
    role: DriveRole,
) -> Result<Layout, LayoutError> {
    let holds_data = !layout.dedicated.contains(&id);
    layout.with_change(id, |drive| drive.state = role_on_node(role, holds_data))
}

/// The layout in the records, with the changes that other machines have just made.
pub(crate) async fn stored(control: &Control) -> Result<Layout, LayoutChangeError> {
    Ok(read_layout(&*control.kv).await?.map_or_else(Layout::empty, |(layout, _)| layout))
}

/// Stores the changed layout and applies it to this process. Other nodes follow the record. Drives leave only through
/// [`remove_empty`] and [`remove_forced`], which exclude concurrent writes.
pub(crate) async fn publish(
    control: &Control,
    change: impl Fn(&Layout) -> Result<Layout, LayoutError> + Send + Sync,
) -> Result<(), LayoutChangeError> {
    let (kv, runtime) = (control.kv.clone(), control.runtime.clone());
    let published = change_layout(kv, runtime, control.writer.clone(), change).await?;
    if control.membership.is_none() {
        control.drives.follow(&published.layout);
    }
    let has_lost_drives = published.layout.drives.iter().any(|it| it.state == DriveRole::Out);
    control.engine.set_layout(published.layout.clone(), published.geometry);
    control.drives.admit(&published.layout);
    if has_lost_drives {
        // An upload that began earlier must not count its shards on those.
        control.engine.fence_older_layouts().await.map_err(unstored)?;
    }
    Ok(())
}

/// Removes drives, unless they hold data or metadata.
pub(crate) async fn remove_empty(
    control: &Control,
    leaving: Leaving,
) -> Result<(), LayoutChangeError> {
    kv::transact(&control.runtime, || async {
        let removal = match control.engine.judge_removal(leaving).await {
            Ok(removal) => removal,
            Err(error) => return Err(explain(control, error).await),
        };
        check_no_metadata(control, removal.drives()).await?;
        match leaving {
            Leaving::Drive(id) => {
                await_report(control, || check_machine_files(control, id)).await?
            }
            Leaving::Node(id) => check_keyring(control, id).await?,
        }
        await_report(control, || check_shares(control, leaving, removal.drives())).await?;
        await_report(control, || check_reads(&removal)).await?;
        // During those waits, a leader that had not heard of the drain may have placed a replica.
        check_no_metadata(control, removal.drives()).await?;
        removal.commit().await.map_err(unstored)
    })
    .await?;
    follow_removal(control).await
}

/// Repeats a check whose refusal may end with a machine's next report.
async fn await_report<F: Future<Output = Result<(), LayoutChangeError>>>(
    control: &Control,
    check: impl Fn() -> F,
) -> Result<(), LayoutChangeError> {
    let clock = &control.runtime.clock;
    let deadline = clock.monotonic() + REPORT_PATIENCE;
    loop {
        match check().await {
            Err(error) if error.kind() == ErrorKind::Conflict && clock.monotonic() < deadline => {
                clock.sleep(REPORT_POLL).await;
            }
            checked => return checked,
        }
    }
}

async fn check_reads(removal: &DriveRemoval) -> Result<(), LayoutChangeError> {
    if removal.may_be_read().await? { Err(LayoutChangeError::StillRead) } else { Ok(()) }
}

/// The operator may erase a removed drive, and a drive that was just added has no copy of its machine's files yet.
async fn check_machine_files(control: &Control, leaving: DriveId) -> Result<(), LayoutChangeError> {
    let layout = stored(control).await?;
    let Some(node) = layout.drive(leaving).map(|drive| drive.node) else { return Ok(()) };
    // All drives of a server without peers are its own, also those of the folders that `dev` calls nodes.
    let is_own = |drive: &&Drive| control.membership.is_none() || drive.node == node;
    let own = layout.drives.iter().filter(is_own).map(|drive| drive.id);
    let staying: Vec<DriveId> = own.filter(|id| *id != leaving).collect();
    // A machine that gives up its last drive has nowhere to copy them.
    if staying.is_empty() {
        return Ok(());
    }
    let status = match control.membership {
        Some(_) => control.node_statuses().await.remove(&node),
        None => Some(control.node_status.status()),
    };
    let has_keyring = control.keyring.keychain.has_keyring().await.map_err(Failure::from)?;
    let keeps_all = status.is_some_and(|status| {
        status.keeps_files_with(&staying) && (!has_keyring || status.keeps_keyring_with(&staying))
    });
    if keeps_all { Ok(()) } else { Err(LayoutChangeError::HasMachineFiles(leaving)) }
}

async fn check_shares(
    control: &Control,
    leaving: Leaving,
    drives: &[Drive],
) -> Result<(), LayoutChangeError> {
    if !control.keyring.files.shares().is_sealed() {
        return Ok(());
    }
    let machine = match leaving {
        Leaving::Drive(_) => None,
        Leaving::Node(id) => Some(id),
    };
    let report = control.health.report().await;
    match report.keeps_shares_without(machine, drives.iter().map(|drive| drive.id).collect()) {
        true => Ok(()),
        false => Err(LayoutChangeError::HasShares),
    }
}

/// A machine that has just joined serves even if it could not fetch the keyring.
async fn check_keyring(control: &Control, leaving: NodeId) -> Result<(), LayoutChangeError> {
    if control.keyring.files.shares().is_sealed() {
        return Ok(());
    }
    let Some(machines) = control.health.report().await.machines else { return Ok(()) };
    let has_other_holder = machines.with_keyring.iter().any(|id| *id != leaving);
    let may_hold =
        machines.with_keyring.contains(&leaving) || !machines.answering.contains_key(&leaving);
    if may_hold && !has_other_holder { Err(LayoutChangeError::HasKeyring(leaving)) } else { Ok(()) }
}

/// Removes drives with all that they hold. [`check_forced_removal`] comes first.
pub(crate) async fn remove_forced(
    control: &Control,
    leaving: Leaving,
) -> Result<(), LayoutChangeError> {
    kv::transact(&control.runtime, || async {
        match control.engine.force_removal(leaving).await {
            Ok(removal) => removal.commit().await.map_err(unstored),
            Err(error) => Err(explain(control, error).await),
        }
    })
    .await?;
    follow_removal(control).await
}

/// Records the default geometry of the smaller layout, and applies both to this process.
async fn follow_removal(control: &Control) -> Result<(), LayoutChangeError> {
    publish(control, |stored| Ok(stored.clone())).await
}

async fn explain(control: &Control, error: RemovalError) -> LayoutChangeError {
    match error {
        RemovalError::InUse(drive) => LayoutChangeError::InUse(drive),
        RemovalError::NotEmpty(drive) => match control.engine.remaining(drive).await {
            Ok(left) => {
                LayoutChangeError::NotEmpty { drive, shards: left.copies, bytes: left.bytes }
            }
            Err(failure) => failure.into(),
        },
        RemovalError::Layout(error) => RecordError::Layout(error).into(),
        RemovalError::Failure(failure) => failure.into(),
    }
}

/// The error for a removal whose commit has failed.
fn unstored(failure: Failure) -> LayoutChangeError {
    match failure {
        Failure::Kv(error) => RecordError::Store("writing the control records", error).into(),
        Failure::Unknown => RecordError::OutcomeUnknown.into(),
        Failure::Contended => RecordError::Contended.into(),
        failure => failure.into(),
    }
}

/// Refuses a forced removal of the only copy of the metadata, and of drives that are present while waiting would save
/// objects or the quorum of the metadata.
pub(crate) async fn check_forced_removal(
    control: &Control,
    drives: &[DriveId],
) -> Result<(), LayoutChangeError> {
    check_no_store(control, drives)?;
    let mut is_present = false;
    for drive in drives {
        is_present |= control.engine.look_at_drive(*drive).await.state != DriveState::Away;
    }
    if !is_present {
        return Ok(());
    }
    let loss = losses::count(control, drives).await?;
    match loss.savable_objects {
        0 if loss.endangers_quorum => Err(LayoutChangeError::HasQuorum),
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

/// The server would go on writing to a removed drive that holds its single store, and the operator may erase that drive.
fn check_no_store(control: &Control, going: &[DriveId]) -> Result<(), LayoutChangeError> {
    match control.store.drive_among(going) {
        Some(drive) => Err(LayoutChangeError::HasStore { drive, dir: control.store.dir.clone() }),
        None => Ok(()),
    }
}

async fn check_no_metadata(control: &Control, drives: &[Drive]) -> Result<(), LayoutChangeError> {
    let going: Vec<DriveId> = drives.iter().map(|drive| drive.id).collect();
    check_no_store(control, &going)?;
    let layout = stored(control).await?;
    let status = control.kv.status().await.map_err(Failure::from)?;
    for drive in drives {
        let mut here = status.members.iter().filter(|member| member.drive == drive.id);
        // A learner counts too: while the membership changes, the status shows voters as learners.
        if here.any(|member| member.state != MemberState::Down) {
            return Err(LayoutChangeError::HasReplica(drive.id));
        }
    }
    // The voter of a dead drive stays a member until the drive has left, if no other drive can take its place.
    if quorum::depends_on(&status, &layout, &going) {
        return Err(LayoutChangeError::HasQuorum);
    }
    Ok(())
}
