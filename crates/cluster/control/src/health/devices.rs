//! Whether the data survives the failure of one physical device. Pure.
//!
//! The status and the counts of tolerated failures take each drive as independent. Several drives may lie on one device,
//! also those of several machines, if these are containers of one host.

use std::collections::{BTreeMap, BTreeSet};

use host::devices::{DriveDevice, MachineDevices};
use net::DriveState;
use placement::Tolerance;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::DriveId;

use super::outlook::{Loss, Need, Outlook};
use super::report::Report;

/// The needs without which acknowledged data can be lost.
const DATA_NEEDS: [Need; 4] =
    [Need::StoredObjects, Need::RunningUploads, Need::NewObjects, Need::Quorum];

/// Whether the cluster tolerates the failure of any one physical device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DeviceFailure {
    /// It does.
    Tolerated,
    /// It does not.
    NotTolerated,
    /// That depends on whether drives with an unknown device share one.
    Unknown,
}

/// The judgement of the devices.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceAssessment {
    /// The judgement.
    pub failure: DeviceFailure,
    /// Set if drives that share a device, or may share one, are the reason.
    pub warning: Option<String>,
}

/// The kernel that a machine runs on.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum HostId<'a> {
    Boot(&'a str),
    /// The machines that name no kernel, such as those of release 0.4. Each may run on any host.
    Unknown,
}

/// The drives of one host that are present.
#[derive(Default)]
struct HostDrives<'a> {
    by_device: BTreeMap<&'a str, BTreeSet<DriveId>>,
    /// Those whose physical device is unknown. Each may share it with any drive of the host.
    untraced: BTreeSet<DriveId>,
}

impl HostDrives<'_> {
    fn all(&self) -> BTreeSet<DriveId> {
        self.by_device.values().flatten().chain(&self.untraced).copied().collect()
    }

    /// The largest sets of drives that one device could take with it.
    fn worst_cases(&self) -> BTreeSet<BTreeSet<DriveId>> {
        let with_device = self.by_device.values().map(|drives| drives | &self.untraced);
        with_device.chain([self.untraced.clone()]).collect()
    }
}

impl Report {
    /// `present` is the outlook without a loss.
    pub(super) fn assess_devices(&self, present: &Outlook) -> DeviceAssessment {
        let hosts = self.drives_by_host();
        let tolerance = present.tolerance(|_| true);
        let is_fatal = |drives: &BTreeSet<DriveId>| {
            drives.len() > 1
                && !self.is_within(tolerance, drives)
                && self.loses_data(present, drives)
        };
        let mut devices = hosts.iter().flat_map(|host| &host.by_device);
        if let Some((name, drives)) = devices.find(|(_, drives)| is_fatal(drives)) {
            let warning = format!(
                "{} drives share the device {name}, so its failure would lose data: put each drive on a disk of its own",
                drives.len()
            );
            return DeviceAssessment {
                failure: DeviceFailure::NotTolerated,
                warning: Some(warning),
            };
        }
        // A single store is one copy on one device, even if that is no drive. It has a warning of its own.
        let is_single_store = self.metadata.members.is_empty() && !self.metadata.is_outside;
        if tolerance.drives == 0 || is_single_store {
            return DeviceAssessment { failure: DeviceFailure::NotTolerated, warning: None };
        }
        let mut doubtful = hosts.iter().filter(|host| !host.untraced.is_empty());
        match doubtful.find(|host| host.worst_cases().iter().any(is_fatal)) {
            None => DeviceAssessment { failure: DeviceFailure::Tolerated, warning: None },
            Some(host) => {
                let first = self.drives().find(|drive| host.untraced.contains(&drive.id));
                let warning = format!(
                    "the disk under {} is unknown, and the failure of a disk that several drives share would lose data: \
                     check that each drive has a disk of its own",
                    first.map_or("a drive", |drive| &drive.path)
                );
                DeviceAssessment { failure: DeviceFailure::Unknown, warning: Some(warning) }
            }
        }
    }

    fn drives_by_host(&self) -> Vec<HostDrives<'_>> {
        let mut hosts: BTreeMap<HostId<'_>, HostDrives<'_>> = BTreeMap::new();
        for node in &self.nodes {
            let known: Option<&MachineDevices> = self.devices.get(&node.id);
            let boot_id = known.and_then(|known| known.host.as_deref());
            let host = hosts.entry(boot_id.map_or(HostId::Unknown, HostId::Boot));
            let host = host.or_default();
            for drive in node.drives.iter().filter(|drive| drive.state != DriveState::Away) {
                let device = known.and_then(|known| known.drives.get(&drive.id));
                if let Some(DriveDevice { name, .. }) = device {
                    host.by_device.entry(name).or_default().insert(drive.id);
                }
                if !device.is_some_and(|device| device.is_physical) {
                    host.untraced.insert(drive.id);
                }
            }
        }
        let homeless = hosts.get(&HostId::Unknown).map(HostDrives::all).unwrap_or_default();
        for (id, host) in &mut hosts {
            if *id != HostId::Unknown {
                host.untraced.extend(&homeless);
            }
        }
        hosts.into_values().collect()
    }

    /// Whether the counts already cover the loss of `drives`. That spares a large cluster an outlook for each machine.
    fn is_within(&self, tolerance: Tolerance, drives: &BTreeSet<DriveId>) -> bool {
        let nodes = self.nodes.iter();
        let hit = nodes.filter(|node| node.drives.iter().any(|drive| drives.contains(&drive.id)));
        drives.len() <= tolerance.drives as usize || hit.count() <= tolerance.machines as usize
    }

    fn loses_data(&self, present: &Outlook, drives: &BTreeSet<DriveId>) -> bool {
        let after = self.outlook(&Loss::of_drives(drives.clone()));
        let breaks = |need: &Need| present.meets(&[*need]) && !after.meets(&[*need]);
        let holders = self.keyring.drives.as_deref().unwrap_or_default();
        let has_keyring = !holders.is_empty() && holders.iter().all(|id| drives.contains(id));
        has_keyring || breaks(&Need::KeyringShares) || DATA_NEEDS.iter().any(breaks)
    }
}

#[cfg(test)]
mod tests {
    use super::DeviceFailure::{NotTolerated, Tolerated, Unknown};
    use super::*;
    use crate::health::testing::{cluster, drives, voters};
    use crate::health::{MetadataReport, Status, assess, readiness};

    /// A cluster with blobs that have a shard on each drive. Each machine is its host's name and those of its drives'
    /// devices. `?` is a device that the machine does not report, and a number is a file system without a block device.
    fn report(machines: &[(&str, &[&str])], parity: usize) -> Report {
        let each = machines[0].1.len();
        let count = machines.len() * each;
        let mut report = cluster(machines.len() as u64, each as u64);
        for (node, (host, names)) in report.nodes.iter().zip(machines) {
            let named = node.drives.iter().zip(*names).filter(|(_, name)| **name != "?");
            let device = |name: &str| DriveDevice {
                name: name.to_owned(),
                is_physical: !name.contains(':'),
            };
            let devices = MachineDevices {
                host: Some((*host).to_owned()).filter(|host| host != "?"),
                drives: named.map(|(drive, name)| (drive.id, device(name))).collect(),
            };
            report.devices.insert(node.id, devices);
        }
        let group = report.redundancy.domains.group(count - parity, drives(1..=count as u64));
        report.redundancy.groups.push(group);
        report
    }

    fn failure(report: &Report) -> DeviceFailure {
        assess(report).devices.failure
    }

    #[test]
    fn a_device_may_hold_no_more_shards_than_the_parity() {
        for (names, parity, expected) in [
            (["a", "b", "c", "d"], 1, Tolerated),
            (["a", "a", "b", "c"], 1, NotTolerated),
            (["a", "a", "b", "b"], 2, Tolerated),
            (["a", "a", "a", "b"], 2, NotTolerated),
            (["0:1", "0:1", "0:1", "0:1"], 2, NotTolerated),
            (["a", "b", "c", "d"], 0, NotTolerated),
        ] {
            assert_eq!(failure(&report(&[("host", &names)], parity)), expected, "{names:?}");
        }
    }

    #[test]
    fn an_unknown_device_may_be_any_of_its_host() {
        for (names, parity, expected) in [
            (["?", "?", "?", "?"], 2, Unknown),
            (["0:1", "0:2", "0:3", "0:4"], 2, Unknown),
            (["a", "b", "c", "?"], 1, Unknown),
            (["a", "b", "c", "?"], 2, Tolerated),
        ] {
            assert_eq!(failure(&report(&[("host", &names)], parity)), expected, "{names:?}");
        }
    }

    #[test]
    fn machines_share_devices_only_on_one_host() {
        let of = |hosts: [&str; 3], names: &[&str]| {
            failure(&report(&hosts.map(|host| (host, names)), 2))
        };
        assert_eq!(of(["one", "two", "three"], &["sda", "sda"]), Tolerated);
        assert_eq!(of(["one", "two", "three"], &["0:1", "0:2"]), Tolerated);
        assert_eq!(of(["?", "?", "?"], &["?", "?"]), Unknown, "machines of release 0.4");
        assert_eq!(of(["one", "two", "?"], &["sda", "sda"]), Unknown);
        assert_eq!(of(["one", "one", "three"], &["sda", "sda"]), NotTolerated);
    }

    #[test]
    fn the_metadata_and_the_keyring_count_too() {
        let sound = report(&[("host", &["a", "a", "b", "c", "d"])], 2);
        let with_voters = |numbers: [u64; 3]| {
            let members = voters(numbers);
            let metadata =
                MetadataReport { available: true, replicas: 3, members, ..Default::default() };
            Report { metadata, ..sound.clone() }
        };
        assert_eq!(failure(&with_voters([1, 3, 4])), Tolerated);
        assert_eq!(failure(&with_voters([1, 2, 3])), NotTolerated);

        let mut single = sound.clone();
        single.metadata = MetadataReport { available: true, replicas: 1, ..Default::default() };
        assert_eq!(assess(&single).may_be_lost.drives, 2);
        assert_eq!(failure(&single), NotTolerated);

        let mut keyring = sound;
        keyring.keyring.drives = Some(vec![DriveId::new(1), DriveId::new(2)]);
        assert_eq!(failure(&keyring), NotTolerated);
    }

    #[test]
    fn a_shared_device_changes_no_released_answer() {
        let shared = report(&[("host", &["sda"; 5])], 2);
        let judged = assess(&shared);
        assert_eq!((judged.status, judged.may_be_lost.drives), (Status::Healthy, 2));
        assert!(judged.warnings.is_empty() && readiness(&shared).takes_writes);
        let warning = judged.devices.warning.expect("a warning");
        assert!(warning.starts_with("5 drives share the device sda,"), "{warning}");
    }
}
