//! The memory and the cores that this process may use: the machine's, or less under a control group (cgroup).
//!
//! A cgroup's limit binds all groups below it, so the smallest limit between the process's group and the top of the mounted
//! hierarchy counts. Versions 1 and 2 are read alike, because a system may mount both. A file that is absent or unreadable
//! sets no limit.

use std::num::NonZeroUsize;
use std::path::{Component, Path, PathBuf};

use runtime::disk::Disk;

use crate::system_files::{read, unescaped};

/// The limits of this process at the time of reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MachineLimits {
    /// The machine's memory; `None` on a system without `/proc/meminfo`.
    pub machine_bytes: Option<u64>,
    /// The memory limit of the cgroup; `None` unless it is below the machine's memory.
    pub cgroup_bytes: Option<u64>,
    /// Cores that the process can keep busy under its affinity and its cgroup's quota; at least 1.
    pub cores: usize,
}

impl MachineLimits {
    /// Reads the limits from `/proc` and the cgroup file systems. Blocks briefly.
    pub fn read(disk: &dyn Disk) -> Self {
        Self::read_under(disk, Path::new("/"))
    }

    /// The memory that the process may use, if the system tells.
    pub fn memory_bytes(&self) -> Option<u64> {
        self.cgroup_bytes.or(self.machine_bytes)
    }

    fn read_under(disk: &dyn Disk, root: &Path) -> Self {
        let text = |path: &Path| {
            read(disk, &root.join(path.strip_prefix("/").unwrap_or(path))).unwrap_or_default()
        };
        let machine_kib = field(&text(Path::new("/proc/meminfo")), "MemTotal:");
        let machine_bytes = machine_kib.map(|kib| kib.saturating_mul(1024));
        let groups = text(Path::new("/proc/self/cgroup"));
        let mounts = text(Path::new("/proc/self/mountinfo"));
        let cgroup_bytes = (mounts.lines().filter_map(CgroupMount::parse))
            .flat_map(|mount| mount.levels(&groups))
            .flat_map(|dir| limits_in(&dir, &text))
            .filter(|limit| *limit < machine_bytes.unwrap_or(V1_UNLIMITED_BYTES))
            .min();
        // The standard library reads the affinity and the quotas of both cgroup versions.
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        Self { machine_bytes, cgroup_bytes, cores }
    }
}

/// Version 1 writes "no limit" as a number above this one.
const V1_UNLIMITED_BYTES: u64 = 1 << 62;

/// A mounted hierarchy that can limit memory.
struct CgroupMount {
    is_v2: bool,
    /// The group that appears at the mount point. A container without a cgroup namespace mounts only its own.
    top: PathBuf,
    point: PathBuf,
}

impl CgroupMount {
    /// Parses a line of `/proc/self/mountinfo`; `None` for any other file system.
    fn parse(line: &str) -> Option<Self> {
        let (mount, file_system) = line.split_once(" - ")?;
        let mut file_system = file_system.split(' ');
        let is_v2 = match (file_system.next()?, file_system.next_back()?) {
            ("cgroup2", _) => true,
            ("cgroup", options) if has_memory(options) => false,
            _ => return None,
        };
        let mut paths = mount.split(' ').skip(3).map(unescaped);
        Some(Self { is_v2, top: paths.next()?, point: paths.next()? })
    }

    /// The directories of the process's group and of its ancestors in this mount. `groups` is `/proc/self/cgroup`.
    fn levels(&self, groups: &str) -> Vec<PathBuf> {
        let own = groups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            let is_here = if self.is_v2 { controllers.is_empty() } else { has_memory(controllers) };
            is_here.then_some(Path::new(path))
        });
        let below = own.and_then(|own| own.strip_prefix(&self.top).ok());
        // A group outside the cgroup namespace begins with `..`; the mounted limits do not bind it.
        let below = below.filter(|below| !below.starts_with(Component::ParentDir));
        below.into_iter().flat_map(Path::ancestors).map(|level| self.point.join(level)).collect()
    }
}

fn has_memory(controllers: &str) -> bool {
    controllers.split(',').any(|controller| controller == "memory")
}

/// The limits that the files of one group state, in bytes.
fn limits_in(dir: &Path, text: &impl Fn(&Path) -> String) -> Vec<u64> {
    // Above `memory.high` the kernel stalls the process. Version 2 writes "no limit" as `max`.
    let own = ["memory.max", "memory.high", "memory.limit_in_bytes"]
        .map(|name| text(&dir.join(name)).trim().parse().ok());
    // Version 1 also states the smallest limit of the ancestors, which a container cannot see.
    let inherited = field(&text(&dir.join("memory.stat")), "hierarchical_memory_limit");
    own.into_iter().chain([inherited]).flatten().collect()
}

/// The number that follows `name` on a line.
fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        words.next().filter(|word| *word == name).and_then(|_| words.next()?.parse().ok())
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "tests prepare directories")]

    use runtime::disk::RealDisk;

    use super::*;

    const MIB: u64 = 1 << 20;
    const V2: &str = "21 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
        30 21 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
    const V1_UNLIMITED: &str = "9223372036854771712\n";

    /// Reads a machine of 8 GiB with these mounts, groups and files.
    fn read_tree(mounts: &str, groups: &str, files: &[(&str, &str)]) -> MachineLimits {
        let root = tempfile::tempdir().expect("a directory");
        let proc = [
            ("proc/meminfo", "MemTotal:        8388608 kB\nMemFree:  1024 kB\n"),
            ("proc/self/mountinfo", mounts),
            ("proc/self/cgroup", groups),
        ];
        for (path, text) in proc.iter().chain(files) {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().expect("a parent")).expect("made");
            std::fs::write(path, text).expect("written");
        }
        MachineLimits::read_under(&RealDisk, root.path())
    }

    #[test]
    fn version_2_takes_the_smallest_limit_on_the_path() {
        let limit = |files| read_tree(V2, "0::/pods/a:b/app\n", files).cgroup_bytes;
        let nested = [
            ("cg/pods/memory.max", "1073741824\n"),
            ("cg/pods/a:b/memory.max", "536870912\n"),
            ("cg/pods/a:b/app/memory.max", "max\n"),
            ("cg/pods/other/memory.max", "1048576\n"),
        ];
        assert_eq!(limit(&nested), Some(512 * MIB));
        let high = [nested[1], ("cg/pods/a:b/app/memory.high", "419430400\n")];
        assert_eq!(limit(&high), Some(400 * MIB));
    }

    #[test]
    fn a_cgroup_namespace_has_its_limit_at_the_top() {
        let files = [("cg/memory.max", "536870912\n")];
        assert_eq!(read_tree(V2, "0::/\n", &files).memory_bytes(), Some(512 * MIB));
        assert_eq!(read_tree(V2, "0::/../outside\n", &files).cgroup_bytes, None);
    }

    #[test]
    fn version_1_is_read_in_a_hybrid_system() {
        let mounts = "37 36 0:33 / /cg/cpu rw - cgroup cgroup rw,cpu\n\
            40 36 0:36 / /cg/my\\040memory rw - cgroup cgroup rw,blkio,memory\n\
            46 36 0:42 / /cg/unified rw - cgroup2 cgroup2 rw\n";
        let files = [
            ("cg/cpu/a/memory.limit_in_bytes", "1048576\n"),
            ("cg/my memory/memory.limit_in_bytes", V1_UNLIMITED),
            ("cg/my memory/a/memory.limit_in_bytes", "314572800\n"),
            ("cg/my memory/a/b/memory.limit_in_bytes", V1_UNLIMITED),
        ];
        let limits = read_tree(mounts, "4:blkio,memory:/a/b\n1:cpu:/a\n0::/\n", &files);
        assert_eq!(limits.cgroup_bytes, Some(300 * MIB));
    }

    #[test]
    fn a_version_1_container_mounts_only_its_own_group() {
        let mounts = "40 36 0:36 /docker/1f /cg ro master:9 - cgroup cgroup rw,memory\n";
        let limit = |groups, files| read_tree(mounts, groups, files).cgroup_bytes;
        let own = [("cg/memory.limit_in_bytes", "536870912\n")];
        assert_eq!(limit("4:memory:/docker/1f\n", &own), Some(512 * MIB));
        assert_eq!(limit("4:memory:/docker/2e\n", &own), None);
        let inherited = [
            ("cg/memory.limit_in_bytes", V1_UNLIMITED),
            ("cg/memory.stat", "cache 4096\nhierarchical_memory_limit 268435456\n"),
        ];
        assert_eq!(limit("4:memory:/docker/1f\n", &inherited), Some(256 * MIB));
    }

    #[test]
    fn without_a_lower_limit_the_machine_counts() {
        for text in ["max\n", "", "-1\n", "17179869184\n", V1_UNLIMITED] {
            let limits = read_tree(V2, "0::/\n", &[("cg/memory.max", text)]);
            assert_eq!((limits.cgroup_bytes, limits.memory_bytes()), (None, Some(8192 * MIB)));
        }
        assert_eq!(read_tree("damaged - \n", "::\n", &[]).memory_bytes(), Some(8192 * MIB));
    }

    #[test]
    fn a_system_without_proc_has_no_known_memory() {
        let root = tempfile::tempdir().expect("a directory");
        assert_eq!(MachineLimits::read_under(&RealDisk, root.path()).memory_bytes(), None);
    }

    #[test]
    fn this_machine_has_memory() {
        let limits = MachineLimits::read(&RealDisk);
        assert!(limits.memory_bytes().is_some_and(|bytes| bytes > 16 * MIB), "{limits:?}");
    }
}
