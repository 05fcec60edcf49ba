//! The physical devices under this machine's drives. Health counts drives on one device as lost together.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use runtime::disk::Disk;
use serde::{Deserialize, Serialize};
use types::DriveId;

use super::mounts::{disk_of, mount_of};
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

/// The device on which each drive was when it was last opened. Cheap to clone.
#[derive(Clone, Default)]
pub struct OpenedDevices(Arc<Mutex<MachineDevices>>);

impl OpenedDevices {
    /// Reads no disk.
    pub fn current(&self) -> MachineDevices {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Looks up the device of a drive that has just opened at `path`. Blocks.
    pub(super) fn record(&self, disk: &dyn Disk, drive: DriveId, path: &Path) {
        let Ok(Some(number)) = disk.device(path) else {
            self.0.lock().unwrap_or_else(PoisonError::into_inner).drives.remove(&drive);
            return;
        };
        let name = disk_of(disk, mount_of(disk, path).as_ref(), number);
        let boot_id = read(disk, Path::new(BOOT_ID)).unwrap_or_default();
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.host = Some(boot_id.trim().to_owned()).filter(|id| !id.is_empty());
        known.drives.insert(drive, DriveDevice { is_physical: is_physical(&name), name });
    }
}

/// [`disk_of`] gives a number or a path if it finds no block device, as for NFS, tmpfs and overlays. It stops at a loop
/// device, and at a volume that spans several disks.
fn is_physical(name: &str) -> bool {
    let is_virtual = name.starts_with("loop") || name.starts_with("dm-");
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
        for name in ["0:53", "/dev/mapper/a", "loop3", "dm-2"] {
            assert!(!is_physical(name), "{name}");
        }
    }

    #[test]
    fn two_directories_of_one_file_system_have_one_device() {
        let home = tempfile::tempdir().expect("a directory");
        let devices = OpenedDevices::default();
        let ids = [DriveId::new(1), DriveId::new(2)];
        for id in ids {
            let path = home.path().join(id.to_string());
            RealDisk.create_dir_all(&path).expect("made");
            devices.record(&RealDisk, id, &path);
        }
        let MachineDevices { host, drives } = devices.current();
        assert_eq!(drives[&ids[0]], drives[&ids[1]]);
        assert!(host.is_some());
        devices.record(&RealDisk, ids[0], &home.path().join("absent"));
        assert!(!devices.current().drives.contains_key(&ids[0]));
    }
}
