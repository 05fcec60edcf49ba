//! Machines that joined while another was down.
//!
//! The default geometry and the number of metadata replicas follow the layout, so an outage does not narrow them. But a
//! machine that joins during an outage often replaces the one that is down, and counting both would widen them onto drives
//! that never return. So the two count as one, until the machine that was down returns or leaves.

use std::collections::BTreeSet;

use types::NodeId;

use crate::{Drive, Layout};

impl Layout {
    /// The layout of the next epoch, in which `newcomer` may stand in for each of the `offline` machines that has drives.
    /// It is offline no more itself. `None` if that changes nothing.
    pub fn with_stand_in(&self, newcomer: NodeId, offline: &BTreeSet<NodeId>) -> Option<Self> {
        let mut next = self.next();
        next.stand_ins.remove(&newcomer);
        for node in self.nodes().into_iter().filter(|it| *it != newcomer && offline.contains(it)) {
            next.stand_ins.entry(node).or_default().insert(newcomer);
        }
        (next.stand_ins != self.stand_ins).then_some(next)
    }

    /// The machines whose `drives` do not count for the size of the cluster. Of an offline machine and one stand-in, that
    /// is the one with fewer of them, or else the stand-in. So the count never falls below that before the join.
    pub fn uncounted<'a>(&self, drives: impl Iterator<Item = &'a Drive>) -> BTreeSet<NodeId> {
        let owners: Vec<NodeId> = drives.map(|drive| drive.node).collect();
        let size = |node: &NodeId| owners.iter().filter(|owner| *owner == node).count();
        let mut paired = BTreeSet::new();
        let mut uncounted = BTreeSet::new();
        for (offline, newcomers) in self.stand_ins.iter().filter(|(node, _)| size(node) > 0) {
            let is_free = |node: &&NodeId| size(node) > 0 && !paired.contains(*node);
            // A stand-in that is offline itself comes first, because the later ones may be needed for it.
            let free = newcomers.iter().filter(is_free);
            let Some(stand_in) = free.min_by_key(|it| !self.stand_ins.contains_key(it)) else {
                continue;
            };
            paired.insert(*stand_in);
            let mut pair = [stand_in, offline];
            pair.sort_by_key(|node| size(node));
            uncounted.extend(pair.into_iter().find(|node| !uncounted.contains(*node)).copied());
        }
        uncounted
    }
}

#[cfg(test)]
mod tests {
    use types::DriveId;

    use super::*;
    use crate::{DriveRole, DriveTier};

    /// Machine `node` joins with this many `drives`, while the `offline` ones are down.
    fn join(layout: Layout, node: u64, drives: u64, offline: &[u64]) -> Layout {
        let offline = offline.iter().copied().map(NodeId::new).collect();
        let mut layout = layout.with_stand_in(NodeId::new(node), &offline).unwrap_or(layout);
        layout.drives.extend((0..drives).map(|number| Drive {
            id: DriveId::new(10 * node + number),
            node: NodeId::new(node),
            zone: String::new(),
            tier: DriveTier::Hot,
            capacity_bytes: 1,
            state: DriveRole::Active,
            path_hint: String::new(),
        }));
        layout
    }

    fn four_machines() -> Layout {
        (1..=4).fold(Layout::empty(), |layout, node| join(layout, node, 2, &[]))
    }

    fn counted_drives(layout: &Layout) -> usize {
        let uncounted = layout.uncounted(layout.staying());
        layout.staying().filter(|drive| !uncounted.contains(&drive.node)).count()
    }

    #[test]
    fn an_offline_machine_and_its_stand_in_count_as_the_larger_one() {
        for (drives, counted) in [(0, 8), (1, 8), (2, 8), (3, 9)] {
            assert_eq!(counted_drives(&join(four_machines(), 5, drives, &[1])), counted);
        }
        assert_eq!(counted_drives(&join(four_machines(), 5, 2, &[])), 10);
    }

    #[test]
    fn a_machine_stands_in_for_one_other_at_most_and_further_ones_count() {
        let two_down = join(four_machines(), 5, 2, &[1, 2]);
        assert_eq!(counted_drives(&two_down), 8);
        let both_replaced = join(two_down, 6, 2, &[1, 2]);
        assert_eq!(counted_drives(&both_replaced), 8);
        assert_eq!(counted_drives(&join(both_replaced, 7, 2, &[1, 2])), 10);
    }

    #[test]
    fn a_volume_that_is_lost_twice_still_counts_once() {
        for (second, third) in [(5, 6), (6, 5)] {
            let once = join(four_machines(), second, 2, &[1]);
            assert_eq!(counted_drives(&join(once, third, 2, &[1, second])), 8);
        }
    }

    #[test]
    fn both_count_once_the_machine_returns_and_its_removal_leaves_no_trace() {
        let replaced = join(four_machines(), 5, 2, &[1, 99]);
        let stored = serde_json::to_vec(&replaced).expect("JSON");
        assert_eq!(serde_json::from_slice::<Layout>(&stored).expect("a layout"), replaced);

        let returned = replaced.with_stand_in(NodeId::new(1), &BTreeSet::new()).expect("a change");
        assert_eq!(counted_drives(&returned), 10);
        assert_eq!(returned.epoch, replaced.epoch + 1);
        assert_eq!(returned.with_stand_in(NodeId::new(1), &BTreeSet::new()), None);

        let half = replaced.without_drive(DriveId::new(10)).expect("a drive");
        assert_eq!(counted_drives(&half), 8);
        let removed = half.without_drive(DriveId::new(11)).expect("a drive");
        assert!(removed.stand_ins.is_empty());
    }
}
