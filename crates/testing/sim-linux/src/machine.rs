//! A machine: its address, its clock, its program and its mounted disks.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use crate::DiskId;

/// The path under which guests see the program of their machine.
pub const PROGRAM_PATH: &str = "/usr/bin/program";

/// Names a machine of a [`World`](crate::World).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MachineId(pub(crate) usize);

pub(crate) struct Machine {
    pub(crate) address: Ipv4Addr,
    pub(crate) cores: usize,
    pub(crate) is_on: bool,
    /// The error of its wall clock.
    pub(crate) ahead_ns: i64,
    /// The real file behind [`PROGRAM_PATH`].
    pub(crate) program: PathBuf,
    /// By mount point; that of the root is empty.
    pub(crate) mounts: BTreeMap<String, DiskId>,
    pub(crate) last_port: u16,
}

/// A path within one disk; that of its root is empty.
pub(crate) struct DiskPath {
    pub(crate) disk: DiskId,
    pub(crate) path: String,
}

impl Machine {
    /// `path` is absolute, and has neither dots nor a slash at its end.
    pub(crate) fn locate(&self, path: &str) -> DiskPath {
        let below = |(point, disk): (&String, &DiskId)| {
            let rest = path.strip_prefix(point.as_str())?;
            (rest.is_empty() || rest.starts_with('/'))
                .then(|| DiskPath { disk: *disk, path: rest.to_owned() })
        };
        self.mounts.iter().rev().find_map(below).expect("a machine has a root")
    }
}

/// Joins `path` to the directory `base`, and resolves its dots. There are no symbolic links.
pub(crate) fn normalize(base: &str, path: &str) -> String {
    let mut normal = if path.starts_with('/') { String::new() } else { base.to_owned() };
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => normal.truncate(normal.rfind('/').unwrap_or(0)),
            _ => normal.extend(["/", part]),
        }
    }
    normal
}
