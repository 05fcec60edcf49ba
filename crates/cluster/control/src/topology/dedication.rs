//! Dedicates a drive to metadata.
//!
//! The drive gets a mark and the role `metadata`. The role keeps shards away, also under release 0.3. The mark makes
//! the replicas prefer the drive, and brings the role back after a drain or the maintenance of its machine.

use kv::KvError;
use membership::nodes::{self, NodeState, Role};
use placement::{DriveRole, Layout, LayoutError};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{DriveId, ErrorKind, NodeId};

use super::drives::{self, ChangedDrive, DrivesError};
use super::layout;
use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress};

/// Dedicates a fast drive to metadata. Its shards move to the other drives, and the metadata's replicas prefer it.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DedicateDrive {
    /// The drive's id.
    #[schemars(with = "String")]
    pub id: DriveId,
    /// Lets the drive hold shards again.
    #[serde(default)]
    pub undo: bool,
}

/// The dedication of a drive was not changed.
#[derive(Debug, thiserror::Error)]
pub enum DedicationError {
    /// The metadata is in a single store or in a database.
    #[error(
        "the metadata has no replicas on drives, so a dedicated drive would stay empty. A single store lies in the \
         directory of --meta, and moves to replicas at a start with three drives"
    )]
    NoReplicas,
    /// The drive's node lacks the role `metadata`.
    #[error("node {0} holds no replicas: give it the role `metadata` first")]
    NoRole(NodeId),
    /// The metadata store failed.
    #[error(transparent)]
    Store(#[from] KvError),
    /// The drive is unknown, or its node or the layout could not be read or changed.
    #[error(transparent)]
    Drives(#[from] DrivesError),
}

impl OperationError for DedicationError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::NoReplicas | Self::NoRole(_) => ErrorKind::Conflict,
            Self::Store(error) => error.kind(),
            Self::Drives(error) => error.kind(),
        }
    }
}

impl Operation for DedicateDrive {
    const NAME: &'static str = "dedicate_drive";
    type Reply = ChangedDrive;
    type Error = DedicationError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let id = self.id;
        let node = drives::find(control, id).await?.node;
        let before = control.engine.standard_geometry();
        if self.undo {
            release(control, id, node).await?;
        } else {
            check(control, node).await?;
            let published = layout::publish(control, |stored| with_dedication(stored, id)).await;
            published.map_err(DrivesError::from)?;
        }
        let after = control.engine.standard_geometry();
        let note = (after != before).then(|| {
            let mut note = format!("New objects get the geometry {after} instead of {before}.");
            if after.total() < before.total() {
                note.push_str(" Existing objects with more shards than drives are re-encoded.");
            }
            if after.parity() < before.parity() {
                note.push_str(" They then survive the loss of fewer drives.");
            }
            note
        });
        Ok(ChangedDrive { id, wanted: Some(drives::find(control, id).await?.state), note })
    }
}

async fn check(control: &Control, node: NodeId) -> Result<(), DedicationError> {
    if control.kv.status().await?.members.is_empty() {
        return Err(DedicationError::NoReplicas);
    }
    if !drives::has_role(control, node, Role::Metadata).await.map_err(DrivesError::from)? {
        return Err(DedicationError::NoRole(node));
    }
    Ok(())
}

async fn release(control: &Control, id: DriveId, node: NodeId) -> Result<(), DrivesError> {
    let holds_data = drives::has_role(control, node, Role::Data).await?;
    let is_disabled = match &control.membership {
        Some(member) => nodes::get(&member.records, node).await?.state == NodeState::Disabled,
        None => false,
    };
    let role = if is_disabled { DriveRole::Disabled } else { DriveRole::Active };
    let role = layout::role_on_node(role, holds_data);
    Ok(layout::publish(control, |stored| without_dedication(stored, id, role)).await?)
}

/// A drive that is draining or banned keeps that role until it is enabled.
fn with_dedication(layout: &Layout, id: DriveId) -> Result<Layout, LayoutError> {
    let role = layout.drive(id).ok_or(LayoutError::NoSuchDrive(id))?.state;
    // This sees the stored layout, so that commands at the same time cannot each leave the last drives to the other.
    if layout.room(|other| other != id) < 2 {
        return Err(LayoutError::NoParity);
    }
    let mut marked = layout.clone();
    marked.dedicated.insert(id);
    layout::with_role(&marked, id, role)
}

/// A drive in the role `metadata` gets `role`.
fn without_dedication(
    layout: &Layout,
    id: DriveId,
    role: DriveRole,
) -> Result<Layout, LayoutError> {
    let mut next = layout.with_change(id, |drive| {
        if drive.state == DriveRole::Metadata {
            drive.state = role;
        }
    })?;
    next.dedicated.remove(&id);
    Ok(next)
}

#[cfg(test)]
mod tests {
    use placement::{Drive, DriveTier};

    use super::*;

    const FAST: DriveId = DriveId::new(1);

    fn machine(drives: u64) -> Layout {
        let drive = |number| Drive {
            id: DriveId::new(number),
            node: NodeId::new(1),
            zone: String::new(),
            tier: DriveTier::Hot,
            capacity_bytes: 100,
            state: DriveRole::Active,
            path_hint: String::new(),
        };
        Layout { drives: (1..=drives).map(drive).collect(), ..Layout::empty() }
    }

    fn role(layout: &Layout) -> DriveRole {
        layout.drive(FAST).expect("a drive").state
    }

    #[test]
    fn a_dedication_outlasts_maintenance_and_a_cancelled_drain() {
        let mut layout = with_dedication(&machine(4), FAST).expect("a drive");
        for (order, expected) in [
            (DriveRole::Disabled, DriveRole::Metadata),
            (DriveRole::Active, DriveRole::Metadata),
            (DriveRole::Draining, DriveRole::Draining),
            (DriveRole::Active, DriveRole::Metadata),
        ] {
            layout = layout::with_role(&layout, FAST, order).expect("a drive");
            assert_eq!(role(&layout), expected);
        }
        let released = without_dedication(&layout, FAST, DriveRole::Active).expect("a drive");
        assert_eq!(released, Layout { epoch: released.epoch, ..machine(4) });
        assert!(layout.without_drive(FAST).expect("a drive").dedicated.is_empty());
    }

    #[test]
    fn neither_direction_cancels_a_drain() {
        let draining = layout::with_role(&machine(4), FAST, DriveRole::Draining);
        let dedicated = with_dedication(&draining.expect("a drive"), FAST).expect("a drive");
        let released = without_dedication(&dedicated, FAST, DriveRole::Active).expect("a drive");
        assert_eq!([role(&dedicated), role(&released)], [DriveRole::Draining; 2]);
    }

    #[test]
    fn two_drives_must_be_left_for_objects() {
        let layout = with_dedication(&machine(3), FAST).expect("a drive");
        assert!(with_dedication(&layout, FAST).is_ok(), "the request may be repeated");
        assert_eq!(with_dedication(&layout, DriveId::new(2)), Err(LayoutError::NoParity));
    }

    #[test]
    fn the_mark_is_an_optional_field_and_the_role_holds_without_it() {
        let stored = |layout: &Layout| serde_json::to_value(layout).expect("JSON");
        assert_eq!(stored(&machine(3)).get("dedicated"), None);
        let layout = with_dedication(&machine(3), FAST).expect("a drive");
        let mut json = stored(&layout);
        assert_eq!(serde_json::from_value::<Layout>(json.clone()).expect("a layout"), layout);
        let mark = json.as_object_mut().expect("an object").remove("dedicated");
        assert_eq!(mark, Some(serde_json::json!(["0000000000000001"])));
        assert_eq!(role(&serde_json::from_value(json).expect("a layout")), DriveRole::Metadata);
    }
}
