//! Operations on drives.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use host::watch::{NewDriveError, REFILL_ORDER_LIFETIME};
use membership::nodes::{self, NodeError, Role};
use objects::{Failure, Leaving};
use placement::{Drive, Layout};
pub use placement::{DriveRole, DriveTier};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::units::TimeSpan;
use types::{DriveId, ErrorKind, NodeId};

use crate::handles::Control;
use crate::health::{DriveCondition, DriveReport, Report};
use crate::operation::{Operation, OperationError, Progress};
use crate::topology::layout::{self, LayoutChangeError};

const BEFORE_FINALIZE: &str = "The upgrade is not finalized. After a rollback, the older release adds this drive \
    again if --data still names it. If the drive has the metadata directory, it keeps the machine's secrets until \
    you finalize.";

/// How long a replacement waits for a disk that may hang.
const LOOK_PATIENCE: Duration = Duration::from_secs(5);

/// Lists all drives of the cluster.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListDrives;

/// Makes an empty directory a drive of the machine that receives the request, without a restart. A removed drive returns
/// with its shards.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct AddDrive {
    /// The directory's absolute path.
    pub path: PathBuf,
    /// Its tier: `hot` (the default), `warm` or `cold`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub tier: Option<DriveTier>,
}

/// Assigns a drive to a tier. Rebalancing then moves each object's shards to the tier of its storage class, and the
/// metadata's replicas prefer the fastest tier.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetDriveTier {
    /// The drive's id.
    #[schemars(with = "String")]
    pub id: DriveId,
    /// `hot`, `warm` or `cold`.
    #[schemars(with = "String")]
    pub tier: DriveTier,
}

/// Lets a drive take new data.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct EnableDrive {
    /// The drive's id.
    #[schemars(with = "String")]
    pub id: DriveId,
}

/// Moves all data of a drive to the others.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DrainDrive {
    /// The drive's id.
    #[schemars(with = "String")]
    pub id: DriveId,
}

/// Stops sending new data to a drive during maintenance, and leaves its data in place.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DisableDrive {
    /// The drive's id.
    #[schemars(with = "String")]
    pub id: DriveId,
}

/// Removes a drive from the cluster. Refused while it holds data.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemoveDrive {
    /// The drive's id.
    #[schemars(with = "String")]
    pub id: DriveId,
    /// Abandons the data on the drive. Objects with too few shards elsewhere are lost.
    #[serde(default)]
    pub forced: bool,
}

/// Recreates a lost drive of the machine that receives the request, in the drive's empty directory. Repair refills it.
/// If the directory is not empty yet, the request stays pending for 15 minutes.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ReplaceDrive {
    /// The drive's id.
    #[schemars(with = "String")]
    pub id: DriveId,
}

/// A drive of the cluster.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DriveInfo {
    /// 16 hexadecimal digits.
    #[schemars(with = "String")]
    pub id: DriveId,
    /// The id of its node.
    #[schemars(with = "String")]
    pub node: NodeId,
    /// The failure domain; may be empty.
    pub zone: String,
    /// `hot`, `warm` or `cold`.
    #[serde(default)]
    #[schemars(with = "String")]
    pub tier: DriveTier,
    /// Its role in the layout: `active`, `draining`, `disabled`, `metadata` or `out`.
    #[schemars(with = "String")]
    pub wanted: DriveRole,
    /// Whether an operator has dedicated it to metadata.
    #[serde(default)]
    pub is_dedicated: bool,
    /// Its current condition.
    pub state: DriveCondition,
    /// Its size in the layout.
    pub capacity_bytes: u64,
    /// Bytes of live shards.
    pub used_bytes: u64,
    /// Free bytes of its file system beyond the reserve; `null` while it is away.
    pub free_bytes: Option<u64>,
    /// The end of its last complete scrub, in milliseconds since 1970; `null` before the first.
    pub scrubbed_at_ms: Option<u64>,
    /// Its directory on its node.
    pub path: String,
    /// Seconds until its pending replacement expires; `null` without one, and for the drives of other machines.
    pub replacement_expires_in_s: Option<u64>,
}

impl DriveInfo {
    /// The warning about a pending replacement, without a full stop.
    pub fn replacement_warning(&self) -> Option<String> {
        let left = TimeSpan::from_secs(self.replacement_expires_in_s?);
        Some(format!(
            "the replacement of drive {} is pending for another {left}: if {} becomes empty in that time, the server \
             rebuilds the drive there, even if its disk is only unmounted",
            self.id, self.path
        ))
    }
}

/// A drive after a change of its role.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ChangedDrive {
    /// The drive's id.
    #[schemars(with = "String")]
    pub id: DriveId,
    /// Its new role in the layout; `null` after its removal.
    #[schemars(with = "Option<String>")]
    pub wanted: Option<DriveRole>,
    /// A warning for the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// A drive after a change of its tier.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct TieredDrive {
    /// The drive's id.
    #[schemars(with = "String")]
    pub id: DriveId,
    /// Its new tier.
    #[schemars(with = "String")]
    pub tier: DriveTier,
    /// A warning for the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// A drive that comes into service within seconds.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct NewDrive {
    /// The drive's id.
    #[schemars(with = "String")]
    pub id: DriveId,
    /// The id of its node.
    #[schemars(with = "String")]
    pub node: NodeId,
    /// Its role in the layout.
    #[schemars(with = "String")]
    pub wanted: DriveRole,
    /// Its directory.
    pub path: String,
    /// What the operator does next.
    pub note: String,
}

/// An operation on drives failed.
#[derive(Debug, thiserror::Error)]
pub enum DrivesError {
    /// The layout has no such drive.
    #[error("there is no drive {0}: `undercroft drive list` shows the ids")]
    Unknown(DriveId),
    /// Only the drive's own node can replace it.
    #[error("drive {0} is not one of this machine: ask on node {1}")]
    OnOtherNode(DriveId, NodeId),
    /// The server runs on a single store that a new disk would not have.
    #[error(
        "drive {0} holds the only copy of the metadata. Nothing was changed: keep its disk, run `undercroft meta backup FILE` \
         while the server still runs, and restore that backup onto the new disk, which must hold nothing else"
    )]
    HasStore(DriveId),
    /// The machine has neither a membership nor a drive to take its id from.
    #[error("this machine has no id yet")]
    NoNodeId,
    /// The directory cannot become a drive.
    #[error(transparent)]
    Directory(#[from] NewDriveError),
    /// The record of the drive's node could not be read.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The layout was not changed.
    #[error(transparent)]
    Layout(#[from] LayoutChangeError),
    /// The drive would belong to a node that ends with this process.
    #[error("an ephemeral gateway takes no drives: add the drive to another machine")]
    Ephemeral,
    /// The cluster's format has no tiers yet, or could not be read.
    #[error(transparent)]
    Format(#[from] Failure),
}

impl OperationError for DrivesError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Unknown(_) => ErrorKind::NotFound,
            Self::OnOtherNode(..) | Self::NoNodeId | Self::Ephemeral => ErrorKind::Invalid,
            Self::HasStore(_) => ErrorKind::Conflict,
            Self::Directory(error) => error.kind(),
            Self::Node(error) => error.kind(),
            Self::Layout(error) => error.kind(),
            Self::Format(error) => error.kind(),
        }
    }
}

impl Operation for ListDrives {
    const NAME: &'static str = "drives";
    type Reply = Vec<DriveInfo>;
    type Error = Infallible;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        Ok(listed(control, &control.health.report().await))
    }
}

impl Operation for AddDrive {
    const NAME: &'static str = "add_drive";
    type Reply = NewDrive;
    type Error = DrivesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let member = control.membership.as_ref();
        if member.is_some_and(|member| member.node.reach().is_ephemeral) {
            return Err(DrivesError::Ephemeral);
        }
        let known = control.engine.layout();
        let of_drives = known.drives.first().map(|drive| drive.node);
        let of_drives = of_drives.or(known.removed.last().map(|drive| drive.node));
        let node = member.map(|member| member.id).or(of_drives).ok_or(DrivesError::NoNodeId)?;
        let tier = allowed_tier(control, self.tier.unwrap_or_default()).await?;
        let mut drive =
            Drive { tier, ..control.drives.make(&self.path, node, control.engine.layout()).await? };
        control.store.note_new_drive(drive.id, self.path.clone()).await;
        if let Some(member) = member {
            member.node.zone().clone_into(&mut drive.zone);
        }
        drive.state = layout::role_on_node(drive.state, has_role(control, node, Role::Data).await?);
        layout::publish(control, |stored| match stored.drive(drive.id) {
            Some(_) => Ok(stored.clone()),
            None => stored.with_drive(drive.clone()),
        })
        .await?;
        let path = self.path.display().to_string();
        let note = format!(
            "Give --data {path} with each start from now on: without it the drive counts as missing."
        );
        Ok(NewDrive { id: drive.id, node, wanted: drive.state, path, note })
    }
}

impl Operation for SetDriveTier {
    const NAME: &'static str = "set_drive_tier";
    type Reply = TieredDrive;
    type Error = DrivesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let (id, tier) =
            (find(control, self.id).await?.id, allowed_tier(control, self.tier).await?);
        layout::publish(control, |stored| stored.with_change(id, |drive| drive.tier = tier))
            .await?;
        Ok(TieredDrive { id, tier, note: small_tiers_warning(control) })
    }
}

impl Operation for EnableDrive {
    const NAME: &'static str = "enable_drive";
    type Reply = ChangedDrive;
    type Error = DrivesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        assign_role(control, self.id, DriveRole::Active).await
    }
}

impl Operation for DrainDrive {
    const NAME: &'static str = "drain_drive";
    type Reply = ChangedDrive;
    type Error = DrivesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        assign_role(control, self.id, DriveRole::Draining).await
    }
}

impl Operation for DisableDrive {
    const NAME: &'static str = "disable_drive";
    type Reply = ChangedDrive;
    type Error = DrivesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let changed = assign_role(control, self.id, DriveRole::Disabled).await?;
        Ok(ChangedDrive { note: layout::shutdown_warning(control, &[self.id]).await, ..changed })
    }
}

impl Operation for RemoveDrive {
    const NAME: &'static str = "remove_drive";
    type Reply = ChangedDrive;
    type Error = DrivesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let id = find(control, self.id).await?.id;
        let is_final = tenancy::formats::is_format_3(&*control.kv).await.map_err(Failure::from)?;
        if self.forced {
            layout::check_forced_removal(control, &[id]).await?;
            layout::remove_forced(control, Leaving::Drive(id)).await?;
        } else {
            layout::remove_empty(control, Leaving::Drive(id)).await?;
        }
        // The operator may pull the disk at once. The worker repeats and reports a failure.
        let _ = control.drives.files().refresh().await;
        Ok(ChangedDrive { id, wanted: None, note: (!is_final).then(|| BEFORE_FINALIZE.to_owned()) })
    }
}

impl Operation for ReplaceDrive {
    const NAME: &'static str = "replace_drive";
    type Reply = NewDrive;
    type Error = DrivesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let Drive { id, node, state, path_hint, .. } = find(control, self.id).await?;
        let is_needed = control.store.needs_former_disk(id, PathBuf::from(&path_hint));
        if runtime::timeout(&*control.runtime.clock, LOOK_PATIENCE, is_needed).await != Some(false)
        {
            return Err(DrivesError::HasStore(id));
        }
        if !control.drives.refill(id) {
            return Err(DrivesError::OnOtherNode(id, node));
        }
        let note = match control.drives.await_refill(id).await {
            true => "It was recreated, and repair refills it: see status.".to_owned(),
            false => format!(
                "Nothing was recreated yet, because the drive's directory is not empty or does not answer. The request \
                 stays pending for {}, or until the server restarts. In that time the server rebuilds the drive as soon \
                 as its directory is empty, even if its disk is only unmounted. `undercroft drive list` shows the time \
                 left. If you mount the new disk later, repeat this command.",
                TimeSpan(REFILL_ORDER_LIFETIME)
            ),
        };
        Ok(NewDrive { id, node, wanted: state, path: path_hint, note })
    }
}

/// The drives of the layout, with their condition in `report`.
pub(crate) fn listed(control: &Control, report: &Report) -> Vec<DriveInfo> {
    let Layout { drives, dedicated, .. } = control.engine.layout();
    let info = |drive: Drive| {
        let mut reports = report.nodes.iter().flat_map(|node| &node.drives);
        let report = reports.find(|report| report.id == drive.id);
        let time_left = control.drives.refill_time_left(drive.id);
        DriveInfo {
            id: drive.id,
            node: drive.node,
            zone: drive.zone,
            tier: drive.tier,
            wanted: drive.state,
            is_dedicated: dedicated.contains(&drive.id),
            state: report.map_or(DriveCondition::Away, DriveReport::condition),
            capacity_bytes: drive.capacity_bytes,
            used_bytes: report.map_or(0, |report| report.used_bytes),
            free_bytes: report.filter(|it| it.capacity_bytes > 0).map(|it| it.room_bytes),
            scrubbed_at_ms: report.and_then(|report| report.scrubbed_at_ms),
            path: drive.path_hint,
            replacement_expires_in_s: time_left.map(|left| left.as_secs()),
        }
    };
    drives.into_iter().map(info).collect()
}

/// This machine's copy of the layout can be a second old, so only the stored one proves that a drive does not exist.
pub(crate) async fn find(control: &Control, id: DriveId) -> Result<Drive, DrivesError> {
    if let Some(drive) = control.engine.layout().drive(id) {
        return Ok(drive.clone());
    }
    layout::stored(control).await?.drive(id).cloned().ok_or(DrivesError::Unknown(id))
}

/// Refuses a tier that older releases would ignore while the cluster may still run them.
async fn allowed_tier(control: &Control, tier: DriveTier) -> Result<DriveTier, Failure> {
    if tier != DriveTier::Hot {
        control.engine.require_format_2("the tier of a drive").await?;
    }
    Ok(tier)
}

/// Names the tiers that cannot hold a whole object of the standard geometry.
fn small_tiers_warning(control: &Control) -> Option<String> {
    let (layout, geometry) = (control.engine.layout(), control.engine.standard_geometry());
    let small = DriveTier::ALL.into_iter().filter_map(|tier| {
        let drives = layout.active().filter(|drive| drive.tier == tier).count();
        (1..geometry.total()).contains(&drives).then(|| format!("{tier} has {drives}"))
    });
    let small = small.collect::<Vec<_>>().join(", ");
    (!small.is_empty()).then(|| {
        format!(
            "An object of {geometry} takes {} drives, and {small}: other tiers fill in. Add drives, or choose a narrower \
             geometry with `undercroft class set NAME DATA+PARITY`.",
            geometry.total()
        )
    })
}

async fn assign_role(
    control: &Control,
    id: DriveId,
    role: DriveRole,
) -> Result<ChangedDrive, DrivesError> {
    let node = find(control, id).await?.node;
    let wanted = layout::role_on_node(role, has_role(control, node, Role::Data).await?);
    layout::publish(control, |stored| layout::with_role(stored, id, wanted)).await?;
    Ok(ChangedDrive { id, wanted: Some(find(control, id).await?.state), note: None })
}

/// Whether `node` has `role`. A server without peers has all roles.
pub(super) async fn has_role(
    control: &Control,
    node: NodeId,
    role: Role,
) -> Result<bool, NodeError> {
    let Some(member) = &control.membership else { return Ok(true) };
    Ok(nodes::get(&member.records, node).await?.facts.roles.contains(&role))
}
