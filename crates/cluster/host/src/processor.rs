//! The processor time of this process.

use std::path::Path;

use runtime::disk::Disk;

/// Linux reports times in hundredths of a second, whatever the kernel's own tick.
const TICK_MS: u64 = 10;

/// User and system time in milliseconds; `None` without `/proc`. Blocks briefly.
pub fn used_ms(disk: &dyn Disk) -> Option<u64> {
    let stat = crate::system_files::read(disk, Path::new("/proc/self/stat")).ok()?;
    // The second field is the program's name in parentheses, which may contain spaces. The times are fields 14 and 15.
    let ticks = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    ticks.map(|ticks| ticks.parse::<u64>().ok()?.checked_mul(TICK_MS)).sum()
}
