//! The physical devices under this machine's drives. Health counts drives on one device as lost together.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use runtime::disk::Disk;
use serde::{Deserialize, Serialize};
use types::DriveId;

use crate::system_files::read;

/// A random id of the running kernel, which all its containers share.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The device under a drive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DriveDevice {
    /// Its name on its host, such as `sda` or `pool tank`. Drives with the same name fail together.
    pub name: String,
    /// Whether `name` is a disk, an array or a pool. Otherwise the drive may also share a disk with drives of other names.
    pub is_physical: bool,
}

/// The devices under the drives of one machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineDevices {
    /// The boot id of its kernel. Machines with the same one run on one host, and name the same devices.
    pub host: Option<String>,
    /// It lacks the drives whose device is unknown.
    pub drives: BTreeMap<DriveId, DriveDevice>,
}

impl MachineDevices {
    /// The device that has the most drives, if it has several.
    pub fn most_shared(&self) -> Option<SharedDevice> {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for device in self.drives.values() {
            *counts.entry(&device.name).or_default() += 1;
        }
        let shared = counts.into_iter().filter(|(_, drives)| *drives > 1);
        let (name, drives) = shared.max_by_key(|(_, drives)| *drives)?;
        Some(SharedDevice { name: name.to_owned(), drives })
    }
}

/// A device that several drives lie on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedDevice {
    /// See [`DriveDevice::name`].
    pub name: String,
    /// The number of its drives; at least 2.
    pub drives: usize,
}

/// The device on which each drive was when it was last opened. Cheap to clone.
#[derive(Clone, Default)]
pub struct OpenedDevices(Arc<Mutex<MachineDevices>>);

impl OpenedDevices {
    /// Reads no disk.
    pub fn current(&self) -> MachineDevices {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records the `name` of the device under a drive that has just opened; `None` if it is unknown. Blocks.
    pub(crate) fn record(&self, disk: &dyn Disk, drive: DriveId, name: Option<String>) {
        let boot_id = read(disk, Path::new(BOOT_ID)).unwrap_or_default();
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.host = Some(boot_id.trim().to_owned()).filter(|id| !id.is_empty());
        match name {
            Some(name) => {
                known.drives.insert(drive, DriveDevice { is_physical: is_physical(&name), name })
            }
            None => known.drives.remove(&drive),
        };
    }
}

/// `disk_of` gives a number or a path if it finds no block device, as for NFS, tmpfs and overlays. It stops at a loop
/// device, and at a volume that spans several disks.
fn is_physical(name: &str) -> bool {
    let is_virtual = ["loop", "dm-", "ram", "zram"].iter().any(|kind| name.starts_with(kind));
    name.starts_with("pool ") || !(is_virtual || name.contains([':', '/']))
}

#[cfg(test)]
mod tests {
    use runtime::disk::RealDisk;

    use super::*;

    #[test]
    fn only_disks_arrays_and_pools_are_physical() {
        for name in ["sda", "nvme0n1", "md0", "pool tank"] {
            assert!(is_physical(name), "{name}");
        }
        for name in ["0:53", "/dev/mapper/a", "loop3", "dm-2", "zram0"] {
            assert!(!is_physical(name), "{name}");
        }
    }

    #[test]
    fn the_most_shared_device_has_several_drives() {
        let most_shared = |names: &[&str]| {
            let devices = OpenedDevices::default();
            for (drive, name) in (1..).zip(names) {
                devices.record(&RealDisk, DriveId::new(drive), Some((*name).to_owned()));
            }
            devices.current().most_shared()
        };
        assert_eq!(most_shared(&["sda", "sdb"]), None);
        let sdb = SharedDevice { name: "sdb".to_owned(), drives: 3 };
        assert_eq!(most_shared(&["sda", "sdb", "sda", "sdb", "sdb", "sdc"]), Some(sdb));
    }

    #[test]
    fn a_drive_has_the_device_of_its_last_opening() {
        let devices = OpenedDevices::default();
        let drive = DriveId::new(1);
        devices.record(&RealDisk, drive, Some("sda".to_owned()));
        devices.record(&RealDisk, drive, Some("0:7".to_owned()));
        let MachineDevices { host, drives } = devices.current();
        assert_eq!(drives[&drive], DriveDevice { name: "0:7".to_owned(), is_physical: false });
        assert!(host.is_some());
        devices.record(&RealDisk, drive, None);
        assert!(devices.current().drives.is_empty());
    }
}
