//! The losses that a whole cluster tolerates: the minimum over data, new writes, metadata voters and keyring copies.

use std::collections::BTreeSet;

use net::DriveState;
use placement::{ShardGroup, Tolerance};
use types::{DriveId, NodeId};

use super::redundancy::COUNTING;
use super::report::Report;

/// A write with parity needs this many drives.
const WRITE_DRIVES_MIN: usize = 2;

/// The facts that only a cluster of machines has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MachinesReport {
    /// The machine that reports.
    pub this: Option<NodeId>,
    /// The machines that answer and have the keyring.
    pub with_keyring: BTreeSet<NodeId>,
    /// The drives whose role is to take new data.
    pub active_drives: BTreeSet<DriveId>,
}

impl Report {
    /// The further losses that the cluster tolerates.
    pub(super) fn tolerance(&self) -> Tolerance {
        let of_keyring = self.keyring.drives_may_be_lost(&self.nodes).unwrap_or(u32::MAX);
        let of_machines = self.machines.as_ref().map_or_else(Tolerance::default, |machines| {
            // Any drive stands for its machine, which has the keyring whatever the state of that drive.
            let holders = self.nodes.iter().filter(|node| machines.with_keyring.contains(&node.id));
            let holders = holders.filter_map(|node| Some(node.drives.first()?.id));
            let domains = &self.redundancy.domains;
            let groups = [domains.group(1, holders), self.writable(machines)];
            domains.tolerance(&groups, &BTreeSet::new())
        });
        self.records_tolerance().and(Tolerance { drives: of_keyring, ..of_machines })
    }

    /// The further losses that data and metadata tolerate.
    pub(super) fn records_tolerance(&self) -> Tolerance {
        match self.metadata.is_readable() {
            true => self.redundancy.tolerance().and(self.metadata_tolerance()),
            false => Tolerance::default(),
        }
    }

    /// The further losses that the metadata tolerates.
    pub(super) fn metadata_tolerance(&self) -> Tolerance {
        let alone = |drives| Tolerance { drives, machines: 0, zones: 0 };
        match self.voters() {
            Some(voters) => {
                let all = self.redundancy.domains.tolerance([&voters], &BTreeSet::new());
                if self.machines.is_some() { all } else { alone(all.drives) }
            }
            None if self.metadata.is_outside => Tolerance::UNLIMITED,
            None if self.metadata.is_in_a_drive => alone(0),
            None => alone(u32::MAX),
        }
    }

    /// The reasons not to stop `node`, or the machine that reports; empty if the others would serve everything.
    pub fn reasons_not_to_stop(&self, node: Option<NodeId>) -> Vec<String> {
        let Some(machines) = &self.machines else {
            return vec!["this server is the only machine".to_owned()];
        };
        let node = node.or(machines.this);
        let own = self.nodes.iter().filter(|it| Some(it.id) == node).flat_map(|it| &it.drives);
        let mut reasons = self.reasons_to_keep(&own.map(|drive| drive.id).collect());
        if machines.with_keyring.iter().map(|holder| Some(*holder)).eq([node]) {
            reasons.push("no other running machine has the keyring".to_owned());
        }
        reasons
    }

    /// The reasons not to switch off `drives`.
    pub(crate) fn reasons_to_keep(&self, drives: &BTreeSet<DriveId>) -> Vec<String> {
        let data = &self.redundancy;
        let present = self.drives().filter(|drive| drive.state != DriveState::Away);
        let going = &present.map(|drive| drive.id).collect::<BTreeSet<_>>() & drives;
        let fails = |group: &ShardGroup, lost| {
            !group.drives.is_disjoint(&going) && data.domains.spare(group, lost).is_none()
        };
        let lost = &data.lost | &going;
        let of_data = if data.is_uncounted {
            (!going.is_empty(), COUNTING)
        } else if data.groups.iter().any(|group| fails(group, &lost)) {
            (true, "some objects would have too few shards to be read")
        } else {
            let is_short = data.new_groups().any(|group| fails(group, &lost));
            (is_short, "objects that are written now would have too few shards to be read")
        };
        let writable = self.machines.as_ref().map(|machines| self.writable(machines));
        let reasons = [
            of_data,
            (!self.metadata.available, "the metadata store does not answer"),
            (
                self.voters().is_some_and(|voters| fails(&voters, &going)),
                "the metadata would lose its quorum, the majority of its replicas",
            ),
            (
                writable.is_some_and(|drives| fails(&drives, &going)),
                "too few drives would be left to write objects",
            ),
        ];
        reasons.into_iter().filter(|(holds, _)| *holds).map(|(_, why)| why.to_owned()).collect()
    }

    /// The voters that answer, of which a majority of all voters must remain; `None` without replicas.
    fn voters(&self) -> Option<ShardGroup> {
        let voters = || self.metadata.members.iter().filter(|member| member.is_voter);
        let up: BTreeSet<DriveId> =
            voters().filter(|it| it.is_up).filter_map(|it| it.drive.parse().ok()).collect();
        let count = voters().count();
        (count > 0).then(|| self.redundancy.domains.group(count / 2 + 1, self.answering(&up)))
    }

    fn writable(&self, machines: &MachinesReport) -> ShardGroup {
        self.redundancy.domains.group(WRITE_DRIVES_MIN, self.answering(&machines.active_drives))
    }

    fn answering(&self, among: &BTreeSet<DriveId>) -> Vec<DriveId> {
        let drives = self.drives().filter(|it| it.state != DriveState::Away && !it.is_silent);
        drives.map(|drive| drive.id).filter(|id| among.contains(id)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{cluster, drives, set_state, voters};
    use super::super::{Status, assess};
    use super::*;

    fn told(report: &Report) -> [u32; 3] {
        let Tolerance { drives, machines, zones } = assess(report).may_be_lost;
        [drives, machines, zones]
    }

    fn reasons(report: &Report, node: u64) -> String {
        report.reasons_not_to_stop(Some(NodeId::new(node))).join("; ")
    }

    #[test]
    fn a_machine_may_be_lost_only_if_the_parity_covers_its_shards() {
        let mut report = cluster(3, 4);
        let domains = report.redundancy.domains.clone();
        report.redundancy.groups = vec![domains.group(8, drives([1, 2, 3, 4, 5, 6, 7, 9, 10, 11]))];
        assert_eq!(told(&report), [2, 0, 0]);
        assert!(reasons(&report, 2).contains("some objects"));
        report.redundancy.groups = vec![domains.group(6, drives([1, 2, 3, 5, 6, 7, 9, 10, 11]))];
        assert_eq!((told(&report), reasons(&report, 2)), ([3, 1, 1], String::new()));
        set_state(&mut report, 1, DriveState::Away);
        assert_eq!((told(&report), reasons(&report, 1)), ([2, 0, 0], String::new()));
        assert!(reasons(&report, 2).contains("some objects"));
    }

    #[test]
    fn voters_the_keyring_and_writes_limit_the_machines() {
        let mut report = cluster(3, 2);
        report.metadata.members = voters([1, 2, 3]);
        assert_eq!((told(&report), reasons(&report, 2)), ([1, 0, 0], String::new()));
        assert!(reasons(&report, 1).contains("majority"));
        report.metadata.members = voters([1, 3, 5]);
        assert_eq!(told(&report), [1, 1, 1]);
        report.machines.as_mut().expect("a cluster").with_keyring = [NodeId::new(3)].into();
        assert_eq!(told(&report), [1, 0, 0]);
        assert!(reasons(&report, 3).contains("keyring"));
        assert!(reasons(&cluster(2, 1), 1).contains("to write objects"));
    }

    #[test]
    fn exposed_data_is_a_problem_from_three_machines_on_unless_an_operator_chose_it() {
        for (machines, status) in [(2, Status::Healthy), (3, Status::Degraded)] {
            let mut report = cluster(machines, 2);
            report.redundancy.exposure[0].chosen = 4;
            let judged = assess(&report);
            assert_eq!(
                (judged.status, judged.warnings.is_empty()),
                (Status::Healthy, machines < 3)
            );
            report.redundancy.exposure[0].by_default = 9;
            assert_eq!(assess(&report).status, status);
        }
    }
}
