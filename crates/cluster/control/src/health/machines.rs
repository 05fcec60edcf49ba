//! The machines of a cluster, and the lines between them that are cut.

use std::collections::{BTreeMap, BTreeSet};

use host::node::Connectivity;
use net::DriveState;
use types::NodeId;

use super::report::{DriveReport, NodeCondition, NodeReport, Report};

/// The facts that only a cluster of machines has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MachinesReport {
    /// The machine that reports.
    pub this: Option<NodeId>,
    /// The machines that answer and have the keyring.
    pub with_keyring: BTreeSet<NodeId>,
    /// The machines that answer, this one included, and what each reaches; `None` for one of release 0.4.
    pub answering: BTreeMap<NodeId, Option<Connectivity>>,
    /// The node URL of each machine that is neither banned nor removed.
    pub urls: BTreeMap<NodeId, String>,
    /// See [`host::node::Node::forming`].
    pub forming: Option<String>,
}

impl Report {
    /// What a cluster that has never been ready still waits for, as a sentence.
    pub fn forming(&self) -> Option<&str> {
        self.machines.as_ref()?.forming.as_deref()
    }

    /// For each machine that answers, the running machines that it cannot call.
    pub(super) fn cut_lines(&self) -> BTreeMap<NodeId, BTreeSet<NodeId>> {
        let Some(MachinesReport { answering, .. }) = &self.machines else { return BTreeMap::new() };
        let stores = self.nodes.iter().map(|node| node.id).filter(|id| answering.contains_key(id));
        let stores: BTreeSet<NodeId> = stores.collect();
        let cut_from = |from: &NodeId, own: &Option<Connectivity>| match own {
            // Between machines with drives, a line counts only once it has carried a call.
            Some(own) if stores.contains(from) => {
                let unproven = stores.difference(&own.reached).filter(|to| *to != from);
                unproven.chain(&own.missed).copied().collect()
            }
            // Gateways come and go too often for that.
            Some(own) => own.missed.clone(),
            // If unknown lines counted as cut, no machine could stop for an upgrade. So the opposite direction stands in.
            None => {
                let misses = |it: &Connectivity| it.missed.contains(from);
                let callers = answering.iter().filter(|(_, it)| it.as_ref().is_some_and(misses));
                callers.map(|(id, _)| *id).collect()
            }
        };
        answering.iter().map(|(from, own)| (*from, cut_from(from, own))).collect()
    }

    /// The machines that answer, and cannot read the metadata.
    pub(super) fn machines_without_metadata(&self) -> impl Iterator<Item = NodeId> {
        let answering = self.machines.iter().flat_map(|machines| &machines.answering);
        let failing = answering.filter(|(_, it)| it.as_ref().is_some_and(|it| !it.reads_metadata));
        failing.map(|(id, _)| *id)
    }

    /// The machines that still answer, but are about to end.
    pub(super) fn stopping_machines(&self) -> BTreeSet<NodeId> {
        let answering = self.machines.iter().flat_map(|machines| &machines.answering);
        let stopping = answering.filter(|(_, it)| it.as_ref().is_some_and(|it| it.is_stopping));
        stopping.map(|(id, _)| *id).collect()
    }

    /// The machines that did not answer, although one of their drives did. The other drives are problems by themselves.
    fn late_machines(&self) -> impl Iterator<Item = NodeId> {
        let is_late = |id| self.machines.as_ref().is_some_and(|it| !it.answering.contains_key(&id));
        let answers = |drive: &DriveReport| drive.state != DriveState::Away && !drive.is_silent;
        let running = self.nodes.iter().filter(move |node| node.drives.iter().any(answers));
        running.map(|node| node.id).filter(move |id| is_late(*id))
    }

    /// The problem of a machine with drives that is down, while another one answers at its address. A machine that has
    /// lost all its disks joins like that if it has the join secret, and nothing else says that its old drives stay away.
    fn displacement(&self, node: &NodeReport) -> Option<String> {
        let MachinesReport { answering, urls, .. } = self.machines.as_ref()?;
        let former = node.id;
        if answering.contains_key(&former) || node.condition() != NodeCondition::Down {
            return None;
        }
        let url = urls.get(&former)?;
        // A gateway may simply have got an address that was free.
        let mut with_drives = self.nodes.iter().map(|other| other.id);
        let successor =
            with_drives.find(|id| answering.contains_key(id) && urls.get(id) == Some(url))?;
        Some(format!(
            "machine {successor} has taken the address of machine {former}, {url}. A server that starts without its \
             disks joins as a new machine. Mount the former disks; if they are lost, run `undercroft node remove \
             {former} --forced`. It can lose data, so check first with docs/operate/replace.md"
        ))
    }

    /// One sentence for each machine that lacks a line, its address or the metadata, is late or is stopping.
    pub(super) fn line_problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        let has_drives = |id: &NodeId| self.nodes.iter().any(|node| node.id == *id);
        for machine in self.stopping_machines().into_iter().filter(has_drives) {
            problems.push(format!("machine {machine} is stopping, and counts as lost"));
        }
        for machine in self.late_machines() {
            problems.push(format!("machine {machine} did not answer in time and counts as lost"));
        }
        problems.extend(self.nodes.iter().filter_map(|node| self.displacement(node)));
        for (from, cut) in self.cut_lines().into_iter().filter(|(_, cut)| !cut.is_empty()) {
            let names: Vec<String> = cut.iter().map(|to| format!("machine {to}")).collect();
            problems.push(format!(
                "machine {from} cannot reach {}: check the network and the firewalls between them",
                names.join(" or ")
            ));
        }
        // Otherwise an outage of the whole store would be repeated for each machine.
        if self.metadata.available {
            let failing = self.machines_without_metadata();
            problems.extend(failing.map(|id| format!("machine {id} cannot read the metadata")));
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::{cluster, set_state};
    use crate::health::{Readiness, Status, assess, readiness};

    fn machines(report: &mut Report) -> &mut MachinesReport {
        report.machines.as_mut().expect("a cluster")
    }

    #[test]
    fn a_cluster_that_still_forms_is_neither_ready_nor_healthy() {
        let mut report = cluster(4, 1);
        assert!(readiness(&report).serves);
        machines(&mut report).forming = Some("it waits".to_owned());
        assert_eq!(readiness(&report), Readiness { serves: false, takes_writes: false });
        let assessment = assess(&report);
        assert_eq!(assessment.status, Status::Degraded);
        assert_eq!(assessment.problems, ["it waits"]);
    }

    #[test]
    fn a_machine_that_is_down_is_named_while_another_answers_at_its_address() {
        let former = NodeId::new(3);
        let successor = NodeId::new(4);
        let url = "grpc://10.0.0.3:7400".to_owned();
        let mut report = cluster(4, 1);
        machines(&mut report).urls = [(former, url.clone()), (successor, url.clone())].into();
        assert_eq!(report.line_problems(), [""; 0], "both answer");

        set_state(&mut report, 3, DriveState::Away);
        machines(&mut report).answering.remove(&former);
        let [problem] = &report.line_problems()[..] else { panic!("one problem") };
        assert!(problem.starts_with(&format!("machine {successor} has taken")), "{problem}");
        assert!(problem.contains(&format!("the address of machine {former}")), "{problem}");
        assert!(
            problem.contains(&format!("`undercroft node remove {former} --forced`")),
            "{problem}"
        );

        machines(&mut report).urls.insert(successor, "grpc://10.0.0.4:7400".to_owned());
        assert_eq!(report.line_problems(), [""; 0], "it is only down");

        let gateway = NodeId::new(5);
        machines(&mut report).answering.insert(gateway, None);
        machines(&mut report).urls.insert(gateway, url);
        assert_eq!(report.line_problems(), [""; 0], "a gateway has its address");
    }
}
