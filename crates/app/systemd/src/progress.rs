//! Decides whether a start makes progress.
//!
//! Every long step of a start (replaying logs, reading segments, moving metadata) reads or writes files. The kernel counts those bytes, so the
//! steps need not report. A start that only waits, for a disk or for other machines, transfers next to nothing.

use std::time::Duration;

/// Retries and log lines stay below this rate, and random reads of a slow disk exceed it.
const MIN_BYTES_PER_SECOND: f64 = 32.0 * 1024.0;

#[derive(Default)]
pub(crate) struct StartProgress {
    last_bytes: u64,
}

impl StartProgress {
    /// Compares `bytes` with its value `elapsed` ago. Without a figure the start counts as advancing: a killed long start never finishes.
    pub(crate) fn has_advanced(&mut self, bytes: Option<u64>, elapsed: Duration) -> bool {
        let Some(bytes) = bytes else { return true };
        let more = bytes.saturating_sub(std::mem::replace(&mut self.last_bytes, bytes));
        more as f64 >= MIN_BYTES_PER_SECOND * elapsed.as_secs_f64()
    }
}

/// The bytes that this process has read and written. Reading the figure touches no disk.
pub(crate) fn transferred_bytes() -> Option<u64> {
    sum(&std::fs::read_to_string("/proc/self/io").ok()?)
}

/// Only `read_bytes` covers the reading of directories.
fn sum(counters: &str) -> Option<u64> {
    let counter =
        |name| counters.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok());
    ["rchar: ", "wchar: ", "read_bytes: "].into_iter().map(counter).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_advances_while_it_transfers_data() {
        let mut start = StartProgress::default();
        let figures = [Some(1 << 20), Some((1 << 20) + 500), Some(2 << 20), Some(2 << 20), None];
        let verdicts = figures.map(|bytes| start.has_advanced(bytes, Duration::from_secs(2)));
        assert_eq!(verdicts, [true, false, true, false, true]);
    }

    #[test]
    fn the_kernels_counters_are_summed() {
        assert_eq!(
            sum("rchar: 1\nwchar: 20\nsyscr: 7\nread_bytes: 300\nwrite_bytes: 9\n"),
            Some(321)
        );
        assert_eq!(sum(""), None);
    }
}
