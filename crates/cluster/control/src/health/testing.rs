//! Reports for tests. Machines and drives are numbered from 1, and each machine is a zone.

use std::collections::{BTreeMap, BTreeSet};

use host::node::Connectivity;
use placement::{Drive, DriveDomains, DriveRole, DriveTier, Layout};
use types::{DriveId, NodeId};

use super::*;

pub(super) fn drives(numbers: impl IntoIterator<Item = u64>) -> BTreeSet<DriveId> {
    numbers.into_iter().map(DriveId::new).collect()
}

pub(super) fn layout(machines: u64, each: u64) -> Layout {
    let drive = |index| Drive {
        id: DriveId::new(index + 1),
        node: NodeId::new(index / each + 1),
        zone: format!("zone-{}", index / each),
        tier: DriveTier::Hot,
        capacity_bytes: 100,
        state: DriveRole::Active,
        path_hint: String::new(),
    };
    Layout { drives: (0..machines * each).map(drive).collect(), ..Layout::empty() }
}

/// A healthy, empty cluster whose metadata is in an outside store.
pub(super) fn cluster(machines: u64, each: u64) -> Report {
    let layout = layout(machines, each);
    let drive = |drive: &Drive| DriveReport {
        id: drive.id,
        path: format!("node-{}", drive.node.get()),
        state: DriveState::Up,
        is_refilling: false,
        is_silent: false,
        trouble: None,
        capacity_bytes: 100,
        available_bytes: 50,
        room_bytes: 45,
        missing_bytes: 0,
        used_bytes: 10,
        shards: 3,
        quarantine_bytes: 0,
        scrubbed_at_ms: None,
    };
    let node = |id: NodeId| NodeReport {
        id,
        name: format!("node-{}", id.get()),
        drives: layout.drives.iter().filter(|it| it.node == id).map(drive).collect(),
    };
    let connectivity = Connectivity {
        is_stopping: false,
        reached: layout.nodes().into_iter().collect(),
        reads_metadata: true,
        ..Connectivity::default()
    };
    Report {
        nodes: layout.nodes().into_iter().map(node).collect(),
        metadata: MetadataReport { available: true, is_outside: true, ..MetadataReport::default() },
        redundancy: RedundancyReport {
            domains: DriveDomains::of(&layout),
            active_domains: [machines as usize; 2],
            ..RedundancyReport::default()
        },
        machines: Some(MachinesReport {
            this: None,
            urls: BTreeMap::new(),
            forming: None,
            with_keyring: layout.nodes().into_iter().collect(),
            answering: layout
                .nodes()
                .into_iter()
                .map(|id| (id, Some(connectivity.clone())))
                .collect(),
        }),
        ..Report::default()
    }
}

pub(super) fn set_state(report: &mut Report, number: u64, state: DriveState) {
    let (id, all) = (DriveId::new(number), report.nodes.iter_mut().flat_map(|it| &mut it.drives));
    all.filter(|drive| drive.id == id).for_each(|drive| drive.state = state);
    report.redundancy.lost.extend((state == DriveState::Away).then_some(id));
}

pub(super) fn voters(numbers: impl IntoIterator<Item = u64>) -> Vec<MemberReport> {
    let voter = |drive: DriveId| MemberReport {
        drive: drive.to_string(),
        is_voter: true,
        is_up: true,
        ..MemberReport::default()
    };
    drives(numbers).into_iter().map(voter).collect()
}
