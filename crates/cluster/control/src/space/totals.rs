//! Sums the figures of the drives, counting each file system once.

use std::collections::BTreeMap;

use net::{DriveState, DriveStatus};
use placement::{Drive, DriveRole};

/// Bytes on the drives that are present.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DriveTotals {
    pub(super) shards: u64,
    pub(super) other: u64,
    pub(super) reserved: u64,
    pub(super) free: u64,
    pub(super) absent_drives: u32,
}

impl DriveTotals {
    /// Without peers all drives are on one machine, although `dev` gives each its own node.
    pub(crate) fn new<'a>(
        drives: impl Iterator<Item = (&'a Drive, &'a DriveStatus)>,
        has_peers: bool,
    ) -> Self {
        let (mut totals, mut file_systems) = (Self::default(), BTreeMap::new());
        for (drive, status) in drives.filter(|(drive, _)| drive.state != DriveRole::Out) {
            if status.state == DriveState::Away || status.capacity_bytes == 0 {
                totals.absent_drives += 1;
                continue;
            }
            let id = (has_peers.then_some(drive.node), status.file_system.ok_or(drive.id));
            let (_, shards, free) = file_systems.entry(id).or_insert((status, 0_u64, 0_u64));
            *shards += status.used_bytes;
            if drive.state == DriveRole::Active && status.state == DriveState::Up {
                *free = status.room_bytes;
            }
        }
        // Some network file systems claim exbibytes.
        let add = |sum: &mut u64, bytes: u64| *sum = sum.saturating_add(bytes);
        for (status, shards, free) in file_systems.into_values() {
            let DriveStatus { capacity_bytes, available_bytes, .. } = *status;
            let occupied = capacity_bytes.saturating_sub(available_bytes);
            add(&mut totals.shards, shards);
            add(&mut totals.other, occupied.saturating_sub(shards));
            add(&mut totals.reserved, available_bytes.saturating_sub(free));
            add(&mut totals.free, free.min(available_bytes));
        }
        totals
    }

    pub(super) fn occupied(&self) -> u64 {
        self.shards.saturating_add(self.other)
    }
}

#[cfg(test)]
mod tests {
    use placement::DriveTier;
    use types::{DriveId, NodeId};

    use super::*;

    fn drive(id: u64, node: u64, file_system: Option<u64>) -> (Drive, DriveStatus) {
        let drive = Drive {
            id: DriveId::new(id),
            node: NodeId::new(node),
            zone: String::new(),
            tier: DriveTier::Hot,
            capacity_bytes: 100,
            state: DriveRole::Active,
            path_hint: String::new(),
        };
        let status = DriveStatus {
            state: DriveState::Up,
            file_system,
            capacity_bytes: 100,
            available_bytes: 60,
            room_bytes: 55,
            used_bytes: 10,
            ..DriveStatus::AWAY
        };
        (drive, status)
    }

    fn sum(drives: &[(Drive, DriveStatus)], has_peers: bool) -> ([u64; 4], u32) {
        let it = DriveTotals::new(drives.iter().map(|it| (&it.0, &it.1)), has_peers);
        ([it.shards, it.other, it.reserved, it.free], it.absent_drives)
    }

    #[test]
    fn a_shared_file_system_counts_once() {
        let drives = [drive(1, 1, Some(7)), drive(2, 1, Some(7)), drive(3, 2, Some(7))];
        assert_eq!(sum(&drives, false), ([30, 10, 5, 55], 0));
        assert_eq!(sum(&drives, true), ([30, 50, 10, 110], 0));
    }

    #[test]
    fn only_drives_that_take_writes_have_free_space() {
        let mut drives = [1, 2, 3].map(|id| drive(id, 1, None));
        drives[0].0.state = DriveRole::Draining;
        drives[1].1 = DriveStatus::AWAY;
        assert_eq!(sum(&drives, true), ([20, 60, 65, 55], 1));
    }
}
