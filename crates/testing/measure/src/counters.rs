//! The kernel's counters of processes, from `/proc`.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::Context as _;

/// The unit of times in `/proc/PID/stat`.
const TICKS_PER_SECOND: f64 = 100.0;
const SAMPLE_EVERY: Duration = Duration::from_millis(50);

fn read(pid: u32, name: &str) -> Option<String> {
    std::fs::read_to_string(format!("/proc/{pid}/{name}")).ok()
}

/// Processor time in seconds; `None` once the process has ended.
pub(super) fn cpu_seconds(pid: u32) -> Option<f64> {
    stat_seconds(&read(pid, "stat")?, 14)
}

/// Processor time in seconds of this program's children that have ended.
pub(super) fn children_cpu_seconds() -> f64 {
    read(std::process::id(), "stat").and_then(|stat| stat_seconds(&stat, 16)).unwrap_or(0.0)
}

/// Adds the user time in field `user_field`, counted from 1, and the system time after it.
fn stat_seconds(stat: &str, user_field: usize) -> Option<f64> {
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    fields.next().filter(|&state| state != "Z")?;
    let ticks = fields.skip(user_field - 4).take(2).map(|field| field.parse::<f64>().ok());
    Some(ticks.sum::<Option<f64>>()? / TICKS_PER_SECOND)
}

/// Bytes that a process has sent to the disk, without those deleted before their writeback. The
/// file system's journal is not in it.
pub(super) fn written_bytes(pid: u32) -> anyhow::Result<f64> {
    let net = read(pid, "io").as_deref().and_then(net_written);
    net.with_context(|| format!("cannot read /proc/{pid}/io"))
}

fn net_written(io: &str) -> Option<f64> {
    Some(field(io, "write_bytes")? as f64 - field(io, "cancelled_write_bytes")? as f64)
}

/// A figure of `/proc/PID/status`, such as `VmHWM`, in bytes.
pub(super) fn memory_bytes(pid: u32, name: &str) -> Option<u64> {
    Some(field(&read(pid, "status")?, name)? * 1024)
}

/// Lowers `VmHWM` to the present resident memory.
pub(super) fn reset_peak_memory(pid: u32) -> anyhow::Result<()> {
    std::fs::write(format!("/proc/{pid}/clear_refs"), "5").context("cannot reset the peak memory")
}

fn field(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// Runs `work`, and returns its result with the greatest `sample` taken meanwhile.
pub(super) fn peak_during<T>(
    sample: impl Fn() -> u64 + Send,
    work: impl FnOnce() -> T,
) -> (T, u64) {
    let (running, ended) = mpsc::channel::<()>();
    let mut peak = 0;
    let highest = &mut peak;
    let result = std::thread::scope(move |scope| {
        scope.spawn(move || {
            loop {
                *highest = sample().max(*highest);
                if ended.recv_timeout(SAMPLE_EVERY) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        });
        let _running = running;
        work()
    });
    (result, peak)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_formats_of_the_kernel() {
        let stat = "12 (a) b (c)) S 1 2 3 4 5 6 7 8 9 10 150 25 300 50 20 0 1 0 99 1000 200 1";
        assert_eq!([stat_seconds(stat, 14), stat_seconds(stat, 16)], [Some(1.75), Some(3.5)]);
        assert_eq!(stat_seconds(&stat.replace(" S ", " Z "), 14), None);
        let io = "wchar: 9\ncancelled_write_bytes: 4096\nwrite_bytes: 12288\n";
        assert_eq!([net_written(io), net_written("wchar: 9\n")], [Some(8192.0), None]);
        assert_eq!(field("VmHWMx: 1\nVmHWM:\t   1234 kB\n", "VmHWM"), Some(1234));
    }

    #[test]
    fn even_instant_work_is_sampled() {
        assert_eq!(peak_during(|| 7, || "done"), ("done", 7));
    }
}
