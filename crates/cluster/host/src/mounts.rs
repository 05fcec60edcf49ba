//! Where file systems are mounted, and where they should be: an empty directory that `/etc/fstab` lists and where nothing is
//! mounted is no place for a new drive or a backup, for that would land on the file system above it.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use runtime::disk::Disk;

use crate::system_files::{read, unescaped};

/// What administrators list.
const TABLE: &str = "/etc/fstab";
/// What this process sees mounted.
const MOUNTED: &str = "/proc/self/mountinfo";
/// Longest chain of dangling symbolic links that is followed.
const LINKS_MAX: u8 = 8;

/// A mounted file system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountEntry {
    /// The directory at which it is mounted.
    pub point: PathBuf,
    /// Its type, such as `ext4` or `fuse.sshfs`.
    pub kind: String,
    /// What is mounted, such as a device or a ZFS dataset.
    pub source: String,
    /// The options of the mount and of the file system.
    pub options: Vec<String>,
}

/// The file system that holds the absolute `path`, or would hold it; `None` where the system does not say.
pub fn mount_of(disk: &dyn Disk, path: &Path) -> Option<MountEntry> {
    innermost_mount(&read(disk, Path::new(MOUNTED)).ok()?, &resolved(path, LINKS_MAX))
}

/// Names the disk or pool under a file system. The `device` number alone does not: each partition, logical volume,
/// Btrfs subvolume and ZFS dataset has its own.
pub fn disk_of(disk: &dyn Disk, mount: Option<&MountEntry>, device: u64) -> String {
    let number = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
    match mount.map(|mount| (mount.kind.as_str(), mount.source.as_str())) {
        Some(("zfs", dataset)) => format!("pool {}", dataset.split('/').next().unwrap_or(dataset)),
        Some(("btrfs" | "bcachefs", source)) => {
            let node = resolved(Path::new(source), LINKS_MAX);
            let entry = node.file_name().map(|name| Path::new("/sys/class/block").join(name));
            entry.and_then(|entry| whole_device(disk, &entry)).unwrap_or_else(|| source.to_owned())
        }
        _ => whole_device(disk, &Path::new("/sys/dev/block").join(&number)).unwrap_or(number),
    }
}

/// Follows an `entry` of sysfs from a partition to its disk, and from a mapped device to the only one below it.
fn whole_device(disk: &dyn Disk, entry: &Path) -> Option<String> {
    let mut device = entry.canonicalize().ok()?;
    if device.join("partition").exists() {
        device.pop();
    }
    let below = device.join("slaves");
    match disk.list(&below).as_deref() {
        Ok([only]) => whole_device(disk, &below.join(&only.name)),
        _ => Some(device.file_name()?.to_string_lossy().into_owned()),
    }
}

impl MountEntry {
    /// Whether a reboot or the removal of a container loses its files.
    pub fn is_volatile(&self) -> bool {
        ["tmpfs", "ramfs", "devtmpfs", "overlay"].contains(&self.kind.as_str())
    }
}

/// Of two mounts at one point, the later one hides the earlier one.
fn innermost_mount(mounted: &str, path: &Path) -> Option<MountEntry> {
    let parse = |line: &str| {
        let (mount, file_system) = line.split_once(" - ")?;
        let (mut mount, mut file_system) = (mount.split(' '), file_system.split(' '));
        let (point, kind) = (unescaped(mount.nth(4)?), file_system.next()?.to_owned());
        let source = file_system.next()?.to_owned();
        let options = mount.next()?.split(',').chain(file_system.next()?.split(','));
        Some(MountEntry { point, kind, source, options: options.map(str::to_owned).collect() })
    };
    let above = mounted.lines().filter_map(parse).filter(|mount| path.starts_with(&mount.point));
    above.max_by_key(|mount| mount.point.as_os_str().len())
}

/// The mount point at or above `path` that is listed and where nothing is mounted; `None` also where the system does not
/// say.
fn unmounted(disk: &dyn Disk, path: &Path) -> Option<PathBuf> {
    let path = std::path::absolute(path).ok()?;
    let listed = read(disk, Path::new(TABLE)).ok()?;
    let mounted = read(disk, Path::new(MOUNTED)).ok()?;
    missing_mount(&listed, &mounted, &path)
}

/// Refuses a `path` whose disk is not mounted, because a file there would land on the file system above it. Blocks.
///
/// # Errors
/// With the mount point.
pub fn require_mounted(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let Some(point) = unmounted(disk, path) else { return Ok(()) };
    let point = point.display();
    Err(io::Error::other(format!("nothing is mounted at {point}, though /etc/fstab lists it")))
}

/// [`disk_of`] the file system of `path`; `None` where the system does not say.
pub(crate) fn device_name(disk: &dyn Disk, path: &Path) -> Option<String> {
    let device = disk.device(path).ok()??;
    Some(disk_of(disk, mount_of(disk, path).as_ref(), device))
}

/// Drives of which several are on one disk or pool, which is lost as a whole.
pub(crate) fn shared<'a>(
    disk: &dyn Disk,
    drives: impl Iterator<Item = &'a Path>,
) -> Vec<Vec<&'a Path>> {
    let mut by_device: BTreeMap<String, Vec<&Path>> = BTreeMap::new();
    for path in drives {
        if let Some(name) = device_name(disk, path) {
            by_device.entry(name).or_default().push(path);
        }
    }
    by_device.into_values().filter(|drives| drives.len() > 1).collect()
}

fn missing_mount(listed: &str, mounted: &str, path: &Path) -> Option<PathBuf> {
    let points = |text: &str, column: usize| -> Vec<PathBuf> {
        let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
        let points = lines.filter_map(|line| line.split_whitespace().nth(column));
        points.filter(|point| point.starts_with('/')).map(unescaped).collect()
    };
    let real: Vec<_> = mounted.lines().filter(|line| !is_self_bind(line, mounted)).collect();
    let mounted = points(&real.join("\n"), 4);
    let path = resolved(path, LINKS_MAX);
    // Mounted entries are not resolved: an unrelated file system may hang.
    let others = points(listed, 1).into_iter().filter(|point| !mounted.contains(point));
    let mut others = others.map(|point| resolved(&point, LINKS_MAX));
    others.find(|point| path.starts_with(point) && !mounted.contains(point))
}

/// Whether a line of `mounted` binds a directory of the root file system onto itself, as systemd's `ReadWritePaths` does with a bare
/// mount point. A Btrfs subvolume looks the same, but names itself in its options.
fn is_self_bind(line: &str, mounted: &str) -> bool {
    fn fields(line: &str) -> Option<(&str, &str, &str)> {
        let mut fields = line.split(' ').skip(2);
        Some((fields.next()?, fields.next()?, fields.next()?))
    }
    let top = mounted.lines().filter_map(fields).rfind(|(_, _, point)| *point == "/");
    let (Some((device, source, point)), Some((top_device, top_source, _))) = (fields(line), top)
    else {
        return false;
    };
    let is_subvolume =
        line.split([' ', ',']).any(|word| word.strip_prefix("subvol=") == Some(source));
    let is_same_directory = source.strip_prefix(top_source.trim_end_matches('/')) == Some(point);
    point != "/" && device == top_device && is_same_directory && !is_subvolume
}

/// `path` without symbolic links, as the kernel names mount points. Neither it nor a link's target needs to exist.
fn resolved(path: &Path, links: u8) -> PathBuf {
    if let Ok(real) = path.canonicalize() {
        return real;
    }
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
        return path.to_owned();
    };
    let parent = resolved(parent, links);
    match parent.join(name).read_link() {
        Ok(target) if links > 0 => resolved(&parent.join(target), links - 1),
        _ => parent.join(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTED: &str = "# a comment /mnt/d none\nUUID=1 / ext4 defaults 0 1\nUUID=2 /mnt/a ext4 defaults 0 2\n\
         UUID=3 /mnt/my\\040disk xfs noauto 0 2\nUUID=4 none swap sw 0 0\n";
    const MOUNTED: &str =
        "21 1 8:1 / / rw - ext4 /dev/sda1 rw\n40 21 8:17 / /mnt/a rw - ext4 /dev/sdb1 rw\n";

    #[test]
    fn a_place_that_is_listed_has_to_be_mounted() {
        let missing = |path: &str| missing_mount(LISTED, MOUNTED, Path::new(path));
        for fine in ["/mnt/a", "/mnt/a/drive", "/mnt/typo", "/mnt/d", "/srv"] {
            assert_eq!(missing(fine), None, "{fine}");
        }
        let disk = Some(PathBuf::from("/mnt/my disk"));
        assert_eq!(missing("/mnt/my disk"), disk);
        assert_eq!(missing("/mnt/my disk/drive"), disk);
    }

    #[test]
    fn a_mount_point_that_is_bound_onto_itself_is_not_mounted() {
        let is_missing = |line: &str| {
            let mounted = format!("21 1 8:1 / / rw - ext4 /dev/sda1 rw\n{line}\n");
            missing_mount(LISTED, &mounted, Path::new("/mnt/a/drive")).is_some()
        };
        assert!(is_missing("40 21 8:1 /mnt/a /mnt/a rw - ext4 /dev/sda1 rw"));
        assert!(!is_missing("40 21 8:1 /srv/b /mnt/a rw - ext4 /dev/sda1 rw"));
        assert!(!is_missing("40 21 8:1 /mnt/a /mnt/a rw - btrfs /dev/sda1 rw,subvol=/mnt/a"));
    }

    #[test]
    fn a_path_is_on_the_innermost_and_latest_mount() {
        let mounted = format!("{MOUNTED}41 40 0:5 / /mnt/a ro,noatime shared:1 - nfs4 b:/c hard\n");
        let mount = |path: &str| innermost_mount(&mounted, Path::new(path)).expect("a mount");
        assert_eq!(mount("/mnt/ab").point, Path::new("/"));
        let MountEntry { kind, options, .. } = mount("/mnt/a/drive");
        assert_eq!((&*kind, &*options.join(",")), ("nfs4", "ro,noatime,hard"));
    }

    #[test]
    fn subvolumes_and_datasets_name_their_disk_or_pool() {
        let name = |file_system: &str, device| {
            let mount =
                innermost_mount(&format!("1 1 0:1 / / rw - {file_system} rw"), Path::new("/a"));
            disk_of(&runtime::disk::RealDisk, mount.as_ref(), device)
        };
        assert_eq!(name("btrfs /dev/one", 41), name("btrfs /dev/one", 42));
        assert_ne!(name("btrfs /dev/one", 41), name("btrfs /dev/two", 42));
        assert_eq!([name("zfs tank/a/b", 41), name("zfs tank", 42)], ["pool tank"; 2]);
        assert_ne!(name("tmpfs tmpfs", 41), name("tmpfs tmpfs", 42));
    }

    #[test]
    fn a_logical_volume_on_a_partition_names_its_disk() {
        let (disk, sys) = (runtime::disk::RealDisk, tempfile::tempdir().expect("a directory"));
        for dir in ["sda/sda2/partition", "dm-0/slaves"] {
            disk.create_dir_all(&sys.path().join(dir)).expect("made");
        }
        std::os::unix::fs::symlink("../../sda/sda2", sys.path().join("dm-0/slaves/sda2"))
            .expect("a link");
        assert_eq!(whole_device(&disk, &sys.path().join("dm-0")).as_deref(), Some("sda"));
    }

    #[test]
    fn this_machine_says_what_is_mounted() {
        let disk = runtime::disk::RealDisk;
        assert!(read(&disk, Path::new(super::MOUNTED)).expect("it says so").contains(" / "));
        let dir = tempfile::tempdir().expect("a directory");
        let (a, b) = (dir.path().join("a"), dir.path().join("b"));
        for path in [&a, &b] {
            disk.create_dir_all(path).expect("made");
        }
        let proc = Path::new("/proc");
        let found = shared(&disk, [a.as_path(), proc, b.as_path()].into_iter());
        assert_eq!(found, [[a.as_path(), b.as_path()]]);
    }

    #[test]
    fn symbolic_links_are_resolved_on_both_sides() {
        let dir = tempfile::tempdir().expect("a directory");
        let root = dir.path().canonicalize().expect("it exists");
        let [disk, link, dangling] = ["disk", "link", "dangling"].map(|name| root.join(name));
        runtime::disk::RealDisk.create_dir_all(&disk).expect("made");
        std::os::unix::fs::symlink("disk", &link).expect("a link");
        std::os::unix::fs::symlink("disk/drive", &dangling).expect("a link");
        let mounted = format!("40 21 8:17 / {} rw", disk.display());
        for point in [&disk, &link] {
            let listed = format!("UUID=1 {} ext4", point.display());
            for path in [&disk, &link.join("drive"), &dangling] {
                assert_eq!(missing_mount(&listed, &mounted, path), None);
                assert_eq!(missing_mount(&listed, "", path).as_ref(), Some(&disk));
            }
        }
    }
}
