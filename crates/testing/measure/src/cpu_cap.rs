//! Caps the processor time of a process with a cgroup of version 1 or 2.

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::Context as _;

/// Short, because a process that has used its quota answers no peer for the rest of the period.
const PERIOD_US: u32 = 20_000;

/// Waits until its input closes, which also happens when a signal ends this program. Then it moves
/// a process that still runs out of the group, and removes the group.
const JANITOR: &str = r#"read -r _; for _ in $(seq 50); do
for pid in $(cat "$1/cgroup.procs"); do echo "$pid" > "$1/../cgroup.procs"; done
rmdir -- "$1" && break; sleep 0.1; done"#;

/// A cap on one process and its children; dropping it lifts the cap.
pub struct CpuCap {
    janitor: Child,
}

impl CpuCap {
    /// Limits the process `pid` to `cores` processor cores. Needs root.
    pub fn apply(pid: u32, cores: f64) -> anyhow::Result<Self> {
        let mounts = std::fs::read_to_string("/proc/self/mounts")?;
        let (top, limits) = hierarchy(&mounts, cores).context("no cgroup hierarchy is mounted")?;
        let group = top.join(format!("undercroft-measure-{pid}"));
        let cannot = || format!("cannot use the cgroup {}", group.display());
        std::fs::create_dir(&group).with_context(cannot)?;
        let mut janitor = Command::new("sh");
        janitor.args(["-c", JANITOR, "sh"]).arg(&group).process_group(0);
        janitor.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let janitor = janitor.spawn().inspect_err(|_| drop(std::fs::remove_dir(&group)))?;
        let cap = Self { janitor };
        let children =
            std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
        let members = format!("{pid} {children}");
        for (file, value) in limits
            .into_iter()
            .chain(members.split_whitespace().map(|pid| ("cgroup.procs", pid.to_owned())))
        {
            let written = std::fs::write(group.join(file), value);
            written.with_context(|| format!("{}: {file} needs the controller cpu", cannot()))?;
        }
        Ok(cap)
    }
}

impl Drop for CpuCap {
    fn drop(&mut self) {
        // `wait` closes the janitor's input first.
        let _ = self.janitor.wait();
    }
}

/// Finds the hierarchy with the controller `cpu`, and the files and values that set the cap there.
fn hierarchy(mounts: &str, cores: f64) -> Option<(PathBuf, Vec<(&'static str, String)>)> {
    let find = |kind: &str, option: &str| {
        mounts.lines().find_map(|line| match line.split(' ').collect::<Vec<_>>()[..] {
            [_, path, found, options, ..] if found == kind => {
                options.split(',').any(|one| one == option).then(|| Path::new(path).to_owned())
            }
            _ => None,
        })
    };
    let quota_us = format!("{:.0}", cores * f64::from(PERIOD_US));
    // Where both versions are mounted, a controller of version 1 is missing in version 2.
    Some(match find("cgroup", "cpu") {
        Some(top) => (
            top,
            vec![("cpu.cfs_period_us", PERIOD_US.to_string()), ("cpu.cfs_quota_us", quota_us)],
        ),
        None => (find("cgroup2", "rw")?, vec![("cpu.max", format!("{quota_us} {PERIOD_US}"))]),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_one_wins_only_with_the_controller() {
        let two = "cgroup /c/cpuset cgroup rw,cpuset 0 0\ncgroup2 /c/all cgroup2 rw,relatime 0 0\n";
        let limits = vec![("cpu.max", "3000 20000".to_owned())];
        assert_eq!(hierarchy(two, 0.15), Some(("/c/all".into(), limits)));
        let both = format!("{two}cgroup /c/cpu cgroup rw,cpu,cpuacct 0 0\n");
        let (top, limits) = hierarchy(&both, 0.5).expect("a hierarchy");
        assert_eq!(top, Path::new("/c/cpu"));
        assert_eq!(limits[1], ("cpu.cfs_quota_us", "10000".to_owned()));
        assert_eq!(hierarchy("/dev/vda / ext4 rw 0 0\n", 1.0), None);
    }
}
