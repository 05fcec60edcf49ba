//! The file system under a directory: its kind, its mount options, and its free bytes and inodes.

use std::io;
use std::path::Path;

use host::cluster::{MountEntry, disk_of, mount_of};
use runtime::disk::{Disk as _, RealDisk, Space};
use shards::StoreOptions;
use types::units::ByteSize;

use crate::report::DoctorFinding;
use crate::report::FindingTopic::{Mounts, Room};

const IN_MEMORY: [&str; 3] = ["tmpfs", "ramfs", "devtmpfs"];
const REMOTE: [&str; 9] =
    ["nfs", "nfs4", "cifs", "smb3", "9p", "ceph", "virtiofs", "fuse", "fuseblk"];
const WITHOUT_PERMISSIONS: [&str; 3] = ["vfat", "exfat", "msdos"];
/// Mount options under which a sync does not reach stable storage.
const UNSAFE_OPTIONS: [&str; 4] = ["nobarrier", "barrier=0", "volatile", "fsync=volatile"];

pub(crate) struct FileSystemFacts {
    /// The name of the whole device, or the device number of a file system without one.
    pub(crate) disk: String,
    pub(crate) mount: Option<MountEntry>,
    space: Space,
    /// 0 on a file system that allocates inodes on demand.
    inodes: u64,
    free_inodes: u64,
}

pub(crate) fn gather(path: &Path, device: u64) -> io::Result<FileSystemFacts> {
    let figures = rustix::fs::statvfs(path)?;
    let mount = mount_of(&RealDisk, path);
    Ok(FileSystemFacts {
        disk: disk_of(&RealDisk, mount.as_ref(), device),
        mount,
        space: RealDisk.space(path)?,
        inodes: figures.f_files,
        free_inodes: figures.f_favail,
    })
}

pub(crate) fn judge(
    facts: &FileSystemFacts,
    is_dev: bool,
    stores: &StoreOptions,
) -> Vec<DoctorFinding> {
    let place = match &facts.mount {
        Some(mount) => format!("the file system at {}", mount.point.display()),
        None => format!("the file system on device {}", facts.disk),
    };
    let mount = facts.mount.as_ref().map(|mount| judge_mount(&place, mount, is_dev));
    let room = judge_room(&place, facts.space, stores);
    [mount, Some(room), judge_inodes(&place, facts)].into_iter().flatten().collect()
}

fn judge_mount(place: &str, mount: &MountEntry, is_dev: bool) -> DoctorFinding {
    let kind = mount.kind.as_str();
    let has = |option: &str| mount.options.iter().any(|set| set == option);
    if has("ro") {
        let advice = "mount it for writing; if the kernel made it read-only after an error, check the disk first (dmesg)";
        return Mounts.error(format!("{place} is read-only"), advice);
    }
    let local = "use a local disk with ext4 or XFS";
    let (risk, advice) = if let Some(option) = UNSAFE_OPTIONS.into_iter().find(|option| has(option))
    {
        (
            format!("has the option {option}: a power cut may lose acknowledged writes"),
            "mount it without that option",
        )
    } else if IN_MEMORY.contains(&kind) {
        (format!("is {kind}: it takes memory, and a reboot loses all data"), local)
    } else if kind == "overlay" {
        (
            "is an overlay: removing the container loses all data".to_owned(),
            "mount a volume for the data",
        )
    } else if REMOTE.contains(&kind) || kind.starts_with("fuse.") {
        (format!("is {kind}: its syncs and locks may be unreliable, and it may hang"), local)
    } else if WITHOUT_PERMISSIONS.contains(&kind) {
        (format!("is {kind}: it has no journal and cannot keep files private"), local)
    } else {
        return Mounts.ok(format!("{place} is {kind}"));
    };
    match is_dev {
        true => Mounts.note(format!("{place} {risk}"), format!("if the data matters, {advice}")),
        false => Mounts.warning(format!("{place} {risk}"), advice),
    }
}

fn judge_room(place: &str, space: Space, stores: &StoreOptions) -> DoctorFinding {
    let share = (space.total as f64 * (1.0 - stores.high_watermark).max(0.0)) as u64;
    let reserve = share.max(stores.min_free_bytes);
    let free =
        format!("{place} has {} of {} free", ByteSize(space.available), ByteSize(space.total));
    let advice = "use a larger disk or another drive, lower --keep-free, or delete data; deleting frees nothing while \
        `undercroft meta holds` lists a backup hold";
    // The threshold at which the server reports itself degraded.
    let low = (1_u64 << 30).clamp(space.total / 50, space.total / 20);
    match space.available.saturating_sub(reserve) {
        0 => Room.error(
            format!("{free}, and {} must stay free: it takes no new data", ByteSize(reserve)),
            advice,
        ),
        room if room < low => {
            Room.warning(format!("{free}, and takes only {} more", ByteSize(room)), advice)
        }
        _ => Room.ok(free),
    }
}

fn judge_inodes(place: &str, facts: &FileSystemFacts) -> Option<DoctorFinding> {
    let FileSystemFacts { inodes, free_inodes, .. } = *facts;
    let message = format!("{place} has {free_inodes} of {inodes} inodes free");
    let advice = "delete other programs' files, or make the file system with more inodes";
    match free_inodes {
        _ if inodes == 0 => None,
        0 => Some(Room.error(message, advice)),
        free => (free < inodes / 20).then(|| Room.warning(message, advice)),
    }
}

#[cfg(test)]
impl FileSystemFacts {
    pub(crate) fn sound() -> Self {
        let space = Space { total: 100 << 30, available: 50 << 30 };
        Self { disk: "sda".into(), mount: None, space, inodes: 1000, free_inodes: 900 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FindingLevel as Level;

    #[test]
    fn file_systems_that_may_lose_data_are_named() {
        for (kind, option, is_dev, level, words) in [
            ("ext4", "errors=remount-ro", false, Level::Ok, "is ext4"),
            ("xfs", "ro", true, Level::Error, "read-only"),
            ("ext4", "nobarrier", false, Level::Warning, "power cut"),
            ("tmpfs", "rw", false, Level::Warning, "reboot"),
            ("tmpfs", "rw", true, Level::Note, "if the data matters"),
            ("overlay", "rw", false, Level::Warning, "volume"),
            ("nfs4", "rw", false, Level::Warning, "locks"),
            ("fuse.sshfs", "rw", false, Level::Warning, "locks"),
            ("exfat", "rw", false, Level::Warning, "private"),
        ] {
            let mount = MountEntry {
                point: "/m".into(),
                kind: kind.into(),
                source: String::new(),
                options: vec![option.into()],
            };
            judge_mount("/m", &mount, is_dev).assert_is(level, words);
        }
    }

    #[test]
    fn room_counts_from_the_reserve() {
        for (total_mib, free_mib, level, words) in [
            (102_400, 51_200, Level::Ok, "50.0 GiB of 100.0 GiB"),
            (102_400, 6_000, Level::Warning, "takes only"),
            (102_400, 5_000, Level::Error, "5.0 GiB must stay free"),
            (1_000, 250, Level::Error, "256.0 MiB must stay free"),
            (1_000, 900, Level::Ok, "900.0 MiB"),
        ] {
            let space = Space { total: total_mib << 20, available: free_mib << 20 };
            judge_room("/m", space, &StoreOptions::default()).assert_is(level, words);
        }
    }

    #[test]
    fn inodes_matter_where_their_number_is_fixed() {
        let level = |(inodes, free_inodes)| {
            let facts = FileSystemFacts { inodes, free_inodes, ..FileSystemFacts::sound() };
            judge_inodes("/m", &facts).map(|finding| finding.level)
        };
        let levels = [(0, 0), (1000, 50), (1000, 49), (1000, 0)].map(level);
        assert_eq!(levels, [None, None, Some(Level::Warning), Some(Level::Error)]);
    }
}
