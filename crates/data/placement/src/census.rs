//! A bounded summary of where shards lie, and the losses that it tolerates.
//!
//! Blobs that need the same number of shards and lie on the same drives fail together, so one [`ShardGroup`] stands for
//! all of them. When there are too many such sets, one group stands for all blobs of a [`ShardSpread`] and names every
//! drive that any of them uses. Its answers assume the worst choice among those drives: they may be too low, never too
//! high. Metadata voters and keyring copies are groups, too.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use types::DriveId;

use crate::Layout;

/// Sets of drives that a census keeps apart.
const EXACT_GROUPS_MAX: usize = 1024;

/// How many more drives, or machines, or zones may fail, whichever they are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tolerance {
    /// Drives.
    pub drives: u32,
    /// Machines, each with all its drives.
    pub machines: u32,
    /// Zones, each with all its drives.
    pub zones: u32,
}

impl Tolerance {
    /// The tolerance of something that depends on no drive.
    pub const UNLIMITED: Self = Self { drives: u32::MAX, machines: u32::MAX, zones: u32::MAX };

    /// The losses that both tolerate.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            drives: self.drives.min(other.drives),
            machines: self.machines.min(other.machines),
            zones: self.zones.min(other.zones),
        }
    }
}

/// The machine and the zone of each drive. All drives without a zone share one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DriveDomains(BTreeMap<DriveId, [u64; 2]>);

#[derive(Clone, Copy)]
enum Level {
    Machine,
    Zone,
}

impl DriveDomains {
    /// Those of `layout`.
    pub fn of(layout: &Layout) -> Self {
        let mut zones = BTreeMap::new();
        let domains = layout.drives.iter().map(|drive| {
            let next = zones.len() as u64;
            (drive.id, [drive.node.get(), *zones.entry(drive.zone.as_str()).or_insert(next)])
        });
        Self(domains.collect())
    }

    /// Whether the layout has this drive.
    pub fn has(&self, drive: DriveId) -> bool {
        self.0.contains_key(&drive)
    }

    /// One shard on each of `drives`, of which `needed` must remain. Drives outside the layout count for nothing.
    pub fn group(&self, needed: usize, drives: impl IntoIterator<Item = DriveId>) -> ShardGroup {
        let drives: BTreeSet<_> = drives.into_iter().filter(|drive| self.has(*drive)).collect();
        let most = |level| self.loads(level, &drives, usize::MAX).first().copied().unwrap_or(0);
        let (per_machine, per_zone) = (most(Level::Machine), most(Level::Zone));
        let spread = ShardSpread { needed, shards: drives.len(), per_machine, per_zone };
        ShardGroup { spread, drives }
    }

    /// Blobs of which only the number of `spare` shards is known.
    pub fn anywhere(&self, spare: usize) -> ShardGroup {
        let shards = spare + 1;
        let spread = ShardSpread { needed: 1, shards, per_machine: shards, per_zone: shards };
        ShardGroup { spread, drives: self.0.keys().copied().collect() }
    }

    /// The shards that the weakest blob of `group` can spare without the `lost` drives; `None` if it may be unreadable.
    pub fn spare(&self, group: &ShardGroup, lost: &BTreeSet<DriveId>) -> Option<usize> {
        let ShardSpread { needed, shards, per_machine, per_zone } = group.spread;
        let removed = group.drives.iter().filter(|drive| !self.has(**drive)).count();
        let worst = |level, most| -> usize {
            self.loads(level, group.drives.intersection(lost), most).into_iter().sum()
        };
        let gone = worst(Level::Machine, per_machine).min(worst(Level::Zone, per_zone));
        shards.checked_sub(needed.saturating_add(removed + gone))
    }

    /// The further losses that all `groups` tolerate without the `lost` drives.
    pub fn tolerance<'a>(
        &self,
        groups: impl IntoIterator<Item = &'a ShardGroup>,
        lost: &BTreeSet<DriveId>,
    ) -> Tolerance {
        let of_group = |group: &ShardGroup| {
            let Some(spare) = self.spare(group, lost) else { return Tolerance::default() };
            let domains = |level, most| {
                let loads = self.loads(level, group.drives.difference(lost), most);
                let left = loads.into_iter().scan(spare, |left, load| {
                    *left = left.checked_sub(load)?;
                    Some(())
                });
                left.count() as u32
            };
            Tolerance {
                drives: spare as u32,
                machines: domains(Level::Machine, group.spread.per_machine),
                zones: domains(Level::Zone, group.spread.per_zone),
            }
        };
        groups.into_iter().map(of_group).fold(Tolerance::UNLIMITED, Tolerance::and)
    }

    /// How many of `drives` each domain has, up to `most`, in descending order.
    fn loads<'a>(
        &self,
        level: Level,
        drives: impl IntoIterator<Item = &'a DriveId>,
        most: usize,
    ) -> Vec<usize> {
        let known = drives.into_iter().filter_map(|drive| self.0.get(drive));
        let mut domains: Vec<u64> = known.map(|domains| domains[level as usize]).collect();
        domains.sort_unstable();
        let mut loads: Vec<_> = domains.chunk_by(u64::eq).map(|run| run.len().min(most)).collect();
        loads.sort_unstable_by(|a, b| b.cmp(a));
        loads
    }
}

/// How the shards of a blob are spread, whatever the drives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ShardSpread {
    /// Shards that a read needs.
    pub needed: usize,
    /// Shards that exist, each on another drive.
    pub shards: usize,
    /// The most on one machine.
    pub per_machine: usize,
    /// The most in one zone.
    pub per_zone: usize,
}

impl ShardSpread {
    /// Whether the blob survives the loss of any one machine, and of any one zone.
    pub fn survives_machine_and_zone(self) -> [bool; 2] {
        [self.per_machine, self.per_zone].map(|most| self.needed + most <= self.shards)
    }
}

/// Blobs of one spread whose shards lie on some of these drives.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShardGroup {
    /// The spread of each blob.
    pub spread: ShardSpread,
    /// The group is exact if these are as many as the shards.
    pub drives: BTreeSet<DriveId>,
}

/// Collects groups in memory that does not grow with the number of blobs.
#[derive(Debug, Default)]
pub struct ShardCensus {
    exact: BTreeSet<ShardGroup>,
    merged: BTreeMap<ShardSpread, BTreeSet<DriveId>>,
}

impl ShardCensus {
    /// Adds the group of a blob.
    pub fn add(&mut self, group: ShardGroup) {
        if self.exact.len() < EXACT_GROUPS_MAX {
            self.exact.insert(group);
        } else if !self.exact.contains(&group) {
            self.merged.entry(group.spread).or_default().extend(group.drives);
        }
    }

    /// Groups that cover every blob that was added.
    pub fn into_groups(self) -> Vec<ShardGroup> {
        let merged = self.merged.into_iter().map(|(spread, drives)| ShardGroup { spread, drives });
        self.exact.into_iter().chain(merged).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use super::*;

    /// Drive `n` is on machine `n / 2`, in zone `n / 4`.
    fn domains(drives: u64) -> DriveDomains {
        DriveDomains((0..drives).map(|n| (DriveId::new(n), [n / 2, n / 4])).collect())
    }

    fn ids(numbers: &BTreeSet<u64>) -> BTreeSet<DriveId> {
        numbers.iter().copied().map(DriveId::new).collect()
    }

    /// Tries every set of the domains that have `size` of the 12 drives each.
    fn by_trial(needed: usize, alive: &BTreeSet<u64>, size: u64) -> u32 {
        let left = |set: u32| alive.iter().filter(|n| (set >> (**n / size)) & 1 == 0).count();
        let fatal = (0..1_u32 << (12 / size)).filter(|set| left(*set) < needed);
        fatal.map(u32::count_ones).min().unwrap_or(0).saturating_sub(1)
    }

    proptest! {
        #[test]
        fn an_exact_group_tolerates_what_trying_every_loss_finds(
            needed in 1..6_usize,
            drives in btree_set(0..14_u64, 0..11),
            lost in btree_set(0..14_u64, 0..4),
        ) {
            // Drives 12 and 13 leave the layout after the census.
            let group = domains(14).group(needed, ids(&drives));
            let alive: BTreeSet<u64> = drives.difference(&lost).copied().filter(|n| *n < 12).collect();
            let [drives, machines, zones] = [1, 2, 4].map(|size| by_trial(needed, &alive, size));
            prop_assert_eq!(domains(12).tolerance([&group], &ids(&lost)), Tolerance { drives, machines, zones });
            prop_assert_eq!(domains(12).spare(&group, &ids(&lost)), alive.len().checked_sub(needed));
        }

        #[test]
        fn a_merged_group_never_overstates(
            needed in 1..4_usize,
            drives in btree_set(0..12_u64, 3..9),
            others in vec(0..12_u64, 0..12),
            lost in btree_set(0..12_u64, 0..5),
        ) {
            let (domains, lost) = (domains(12), ids(&lost));
            let exact = domains.group(needed, ids(&drives));
            let mut merged = exact.clone();
            merged.drives.extend(others.into_iter().map(DriveId::new));
            for vague in [merged, domains.anywhere(drives.len() - needed)] {
                let told = domains.tolerance([&vague], &lost);
                prop_assert_eq!(told.and(domains.tolerance([&exact], &lost)), told);
                prop_assert!(domains.spare(&vague, &lost) <= domains.spare(&exact, &lost));
            }
        }
    }

    #[test]
    fn a_census_of_many_sets_is_bounded_and_keeps_its_weakest_blob() {
        let (domains, mut census) = (domains(120), ShardCensus::default());
        for n in 0..8000 {
            let drives = [n % 40, 40 + n / 40 % 40, 80 + n / 1600];
            census.add(domains.group(1, drives.map(DriveId::new)));
        }
        census.add(domains.group(1, [0, 1, 2].map(DriveId::new)));
        let groups = census.into_groups();
        assert_eq!(groups.len(), EXACT_GROUPS_MAX + 2);
        let tolerance = domains.tolerance(&groups, &BTreeSet::new());
        assert_eq!(tolerance, Tolerance { drives: 2, machines: 1, zones: 0 });
    }
}
