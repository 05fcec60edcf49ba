//! Tells health why repair or rebalancing waits.
//!
//! Each node counts the blobs that wait in its share. A report sums them, and names the obstacles from its own view of
//! the drives.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use host::node::Node;
use net::{DriveState, DriveStatus};
use objects::{Engine, RepairWaits};
use placement::{Drive, DriveRole};
use types::{NodeId, UnixMillis};

use crate::health::{Findings, HealthCheck};
use crate::words::counted;

/// Shorter than a report waits, so that a silent peer does not make the findings late. Longer than a round trip of
/// 500 ms.
const PEER_PATIENCE: Duration = Duration::from_millis(600);
/// Drives that one sentence names.
const NAMED_MAX: usize = 6;

/// The health check of repair and rebalancing.
pub struct RepairCheck {
    engine: Engine,
    /// Weak, because the node's listener holds the health source.
    node: Weak<Node>,
}

impl RepairCheck {
    /// `node` is absent on a machine without peers.
    pub fn new(engine: Engine, node: Option<&Arc<Node>>) -> Self {
        Self { engine, node: node.map(Arc::downgrade).unwrap_or_default() }
    }

    async fn waits(&self) -> RepairWaits {
        let own = self.engine.repair_waits();
        let Some(node) = self.node.upgrade() else { return own };
        let peers = node.peer_statuses(PEER_PATIENCE).await.into_values();
        peers.fold(own, |sum, status| match status.does_upkeep() {
            true => sum.plus(status.waits),
            // Any machine can find a loss while it judges a removal.
            false => {
                let held_loss_at = status.waits.held_loss_at;
                sum.plus(RepairWaits { held_loss_at, ..RepairWaits::default() })
            }
        })
    }

    async fn backup_note(&self, waits: RepairWaits) -> Option<String> {
        if waits.held.is_none() && waits.held_loss_at.is_none() {
            return None;
        }
        let holds = self.engine.backup_holds().await.ok()?;
        backup_note(waits, holds.iter().map(|(_, hold)| hold.created_at_ms).min()?)
    }
}

/// What the backups have suffered. A finding concerns only the backups whose holds were placed before it.
fn backup_note(waits: RepairWaits, oldest_hold: UnixMillis) -> Option<String> {
    const ADVICE: &str = "make a new backup with `undercroft meta backup FILE`";
    if waits.held_loss_at.is_some_and(|found_at| oldest_hold <= found_at) {
        return Some(format!(
            "some data of deleted, overwritten or re-encoded objects is lost, so a restore of an older backup may leave \
             objects unreadable. No current object uses that data: {ADVICE}"
        ));
    }
    let (blobs, _) = waits.held.filter(|(_, counted_at)| oldest_hold <= *counted_at)?;
    Some(format!(
        "the data that only older backups need ({}) was encoded for an earlier set of drives, and survives fewer \
         failures than current objects: {ADVICE}",
        counted(blobs, "blob", "blobs")
    ))
}

#[async_trait::async_trait]
impl HealthCheck for RepairCheck {
    async fn findings(&self) -> Option<Findings> {
        let engine = &self.engine;
        let waits = self.waits().await;
        let RepairWaits { repairs, postponed, moves, exposed, .. } = waits;
        let mut found = Findings::default();
        if repairs + moves > 0 {
            let urls = self.node.upgrade().map(|node| node.machines()).unwrap_or_default();
            let why = obstacles(&engine.drive_statuses().await, &urls);
            let kinds = [(repairs, "repair"), (moves, "move or re-encoding")];
            for (count, what) in kinds.into_iter().filter(|(count, _)| *count > 0) {
                let blobs = counted(count, "blob", "blobs");
                found.problems.push(format!("the {what} of {blobs} waits: {why}"));
            }
        }
        if postponed > 0 {
            found.problems.push(format!(
                "the repair of {} waits: the geometry has more shards than there are drives. Add a drive to keep the \
                 parity; otherwise the data is re-encoded after --repair-after",
                counted(postponed, "blob", "blobs")
            ));
        }
        if exposed > 0 && moves == 0 {
            found.notes.push(format!(
                "up to {} being moved or re-encoded to survive the loss of a machine or zone",
                counted(exposed, "blob is", "blobs are")
            ));
        }
        found.notes.extend(self.backup_note(waits).await);
        found.gauges.push(("undercroft_repair_waiting_blobs", repairs + postponed + moves));
        Some(found)
    }
}

/// The drives that take no shards, and the remedy for each kind. `urls` has the node URL of each machine.
fn obstacles(drives: &[(Drive, DriveStatus)], urls: &BTreeMap<NodeId, String>) -> String {
    // Another problem names both machines, and the one command that mends this.
    const DISPLACED: &str = "on a machine whose address another has taken";
    const OFFLINE: &str = "offline or failing. Bring each back online, replace it (`undercroft drive replace ID`), \
                           add a drive, or remove it without its data (`undercroft drive remove ID --forced`)";
    const FULL: &str = "short of space. Add a drive to each such machine, or free space";
    const DISABLED: &str = "disabled. Enable each (`undercroft drive enable ID`)";
    let is_displaced = |node: NodeId| {
        let mut present = drives.iter().filter(|(_, status)| status.state != DriveState::Away);
        let has_url =
            |other: NodeId| urls.get(&other).is_some_and(|it| urls.get(&node) == Some(it));
        present.any(|(other, _)| other.node != node && has_url(other.node))
    };
    let obstacle = |drive: &Drive, status: &DriveStatus| match (drive.state, status.state) {
        (DriveRole::Metadata | DriveRole::Out, _) => None,
        (DriveRole::Disabled, _) => Some(DISABLED),
        (_, DriveState::Away) if is_displaced(drive.node) => Some(DISPLACED),
        (_, DriveState::Away | DriveState::Suspect) => Some(OFFLINE),
        (DriveRole::Draining, _) => None,
        _ => (!objects::has_spare_room(status, 0) || status.missing_bytes > 0).then_some(FULL),
    };
    let sentence = |kind| {
        let found = drives.iter().filter(|(drive, status)| obstacle(drive, status) == Some(kind));
        let ids: Vec<String> = found.map(|(drive, _)| drive.id.to_string()).collect();
        let more = if ids.len() > NAMED_MAX { " and others" } else { "" };
        let named = ids.chunks(NAMED_MAX).next()?.join(", ");
        Some(match ids.len() {
            1 => format!("drive {named} is {kind}"),
            _ => format!("drives {named}{more} are {kind}"),
        })
    };
    let sentences: Vec<_> =
        [DISPLACED, OFFLINE, FULL, DISABLED].into_iter().filter_map(sentence).collect();
    if !sentences.is_empty() {
        return sentences.join("; ");
    }
    // Blobs are counted when a round ends, so the count from before a replacement stays during the refill.
    if drives.iter().any(|(_, status)| status.refill.is_some()) {
        return "the refill of the replaced drive includes this work. If the wait outlasts the refill, see the log"
            .to_owned();
    }
    "the last attempt failed, or found too few drives with enough space. It is repeated; if this lasts, see the log \
     or add a drive"
        .to_owned()
}

#[cfg(test)]
mod tests {
    use placement::DriveTier;
    use types::{DriveId, RefillId};

    use super::*;

    #[test]
    fn a_loss_is_told_until_the_holds_from_before_it_have_ended() {
        let waits = RepairWaits {
            held: Some((3, UnixMillis(20))),
            held_loss_at: Some(UnixMillis(10)),
            ..RepairWaits::default()
        };
        let note = |oldest_hold| backup_note(waits, UnixMillis(oldest_hold));
        assert!(note(10).expect("a note").contains("is lost"));
        assert!(note(11).expect("a note").contains("(3 blobs) was encoded"));
        assert_eq!(note(21), None);
    }

    #[test]
    fn a_refill_is_no_failed_repair_and_a_displaced_drive_gets_no_advice_of_its_own() {
        const ROOM: u64 = 1 << 40;
        let drive = Drive {
            id: DriveId::new(1),
            node: NodeId::new(1),
            zone: String::new(),
            tier: DriveTier::Hot,
            capacity_bytes: ROOM,
            state: DriveRole::Active,
            path_hint: String::new(),
        };
        let up = DriveStatus {
            state: DriveState::Up,
            capacity_bytes: ROOM,
            available_bytes: ROOM,
            room_bytes: ROOM,
            ..DriveStatus::AWAY
        };
        let refilling = DriveStatus { refill: Some(RefillId::new(1)), ..up };
        let why = |all: [DriveStatus; 2]| {
            obstacles(&all.map(|status| (drive.clone(), status)), &BTreeMap::new())
        };
        assert!(why([up, up]).starts_with("the last attempt failed"));
        assert!(why([up, refilling]).starts_with("the refill of"));
        assert!(why([DriveStatus::AWAY, refilling]).contains("offline"));

        let successor = Drive { id: DriveId::new(2), node: NodeId::new(2), ..drive.clone() };
        let mut urls = BTreeMap::from([1, 2].map(|id| (NodeId::new(id), "grpc://a:1".to_owned())));
        let drives = [(drive.clone(), DriveStatus::AWAY), (successor, up)];
        let displaced =
            format!("drive {} is on a machine whose address another has taken", drive.id);
        assert_eq!(obstacles(&drives, &urls), displaced);
        urls.insert(NodeId::new(2), "grpc://b:1".to_owned());
        assert!(obstacles(&drives, &urls).contains("undercroft drive replace"));
    }
}
