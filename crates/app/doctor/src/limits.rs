//! The limits of open files and of memory.

use host::limits::MachineLimits;
use host::memory::{MIN_BYTES, USUAL_BYTES};
use runtime::disk::RealDisk;
use rustix::process::{Resource, getrlimit};
use types::units::ByteSize;

use crate::probe::TimeLimit;
use crate::report::DoctorFinding;
use crate::report::FindingTopic::{Limits, Memory};

/// With fewer open files the server lowers its number of connections, which is a quarter of the limit.
const OPEN_FILES_WANTED: u64 = 8192;

pub(crate) struct LimitFacts {
    /// The limit of the running server, or else the one to which a server could raise its own; `None` for no limit.
    open_files: Option<u64>,
    machine: MachineLimits,
}

pub(crate) async fn gather(server: Option<u32>, limit: TimeLimit) -> Option<LimitFacts> {
    let read = move || {
        let table =
            server.and_then(|id| std::fs::read_to_string(format!("/proc/{id}/limits")).ok());
        let open_files =
            table.as_deref().and_then(soft_open_files).or(getrlimit(Resource::Nofile).maximum);
        LimitFacts { open_files, machine: MachineLimits::read(&RealDisk) }
    };
    limit.blocking(read).await
}

fn soft_open_files(table: &str) -> Option<u64> {
    let row = table.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    row.split_whitespace().next()?.parse().ok()
}

pub(crate) fn judge(facts: &LimitFacts, budget_bytes: u64) -> [DoctorFinding; 2] {
    let open_files = match facts.open_files {
        None => Limits.ok("the number of open files has no limit"),
        Some(files @ OPEN_FILES_WANTED..) => Limits.ok(format!("{files} files may be open")),
        Some(files) => Limits.warning(
            format!("only {files} files may be open, which leaves {} connections to each listener", files / 4),
            "raise the limit to 16384: LimitNOFILE in a systemd unit, --ulimit nofile for a container, or ulimit -n",
        ),
    };
    [open_files, judge_memory(&facts.machine, budget_bytes)]
}

fn judge_memory(machine: &MachineLimits, budget_bytes: u64) -> DoctorFinding {
    let Some(limit) = machine.memory_bytes() else {
        return Memory.note(
            "the system does not report its memory size",
            "make sure that the server gets 512 MB",
        );
    };
    let origin =
        if machine.cgroup_bytes.is_some() { "the cgroup allows" } else { "the machine has" };
    let fact = format!("{origin} {} of memory", ByteSize(limit));
    if limit < MIN_BYTES {
        Memory.error(
            fact,
            "with less than 256 MB the kernel may kill the server; 512 MB is enough for most loads",
        )
    } else if limit < budget_bytes {
        Memory.warning(
            format!("{fact}, and --memory is {}", ByteSize(budget_bytes)),
            "lower --memory, or the kernel may kill the server under load",
        )
    } else if limit < USUAL_BYTES {
        Memory.warning(fact, "give the server 512 MB, which is enough for most loads")
    } else {
        Memory.ok(fact)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FindingLevel as Level;

    fn facts(open_files: Option<u64>, cgroup_mib: Option<u64>) -> LimitFacts {
        let cgroup_bytes = cgroup_mib.map(|mib| mib << 20);
        LimitFacts {
            open_files,
            machine: MachineLimits { machine_bytes: Some(8 << 30), cgroup_bytes, cores: 1 },
        }
    }

    #[test]
    fn few_open_files_cost_connections() {
        let table = "Max processes  9  9  processes\nMax open files   1024   4096   files\n";
        judge(&facts(soft_open_files(table), None), 0)[0]
            .assert_is(Level::Warning, "256 connections");
        judge(&facts(Some(8192), None), 0)[0].assert_is(Level::Ok, "8192");
        judge(&facts(None, None), 0)[0].assert_is(Level::Ok, "no limit");
    }

    #[test]
    fn little_memory_gets_a_warning() {
        for (cgroup_mib, level, words) in [
            (None, Level::Ok, "the machine has 8.0 GiB"),
            (Some(512), Level::Ok, "the cgroup allows 512.0 MiB"),
            (Some(300), Level::Warning, "512 MB"),
            (Some(128), Level::Error, "256 MB"),
        ] {
            judge(&facts(None, cgroup_mib), MIN_BYTES)[1].assert_is(level, words);
        }
        judge(&facts(None, Some(1024)), 2 << 30)[1].assert_is(Level::Warning, "lower --memory");
    }
}
