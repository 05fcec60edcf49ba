//! The flags of scheduled backups.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use commands::places::absolute;
use control::backups::BackupSchedule;

use crate::values::long_time;

const EVERY: Duration = Duration::from_secs(24 * 3600);
const KEEP: u16 = 7;

/// Options of scheduled backups.
#[derive(Clone, Debug, Args)]
pub(crate) struct BackupArgs {
    /// The directory for scheduled backups of the metadata, on another disk than the drives. [default: no schedule]
    #[arg(long, value_name = "DIR", env = "UNDERCROFT_BACKUP_DIR")]
    backup_dir: Option<PathBuf>,
    /// The time between two scheduled backups, at least 1s. [default: 1d]
    #[arg(long, value_name = "TIME", env = "UNDERCROFT_BACKUP_EVERY", value_parser = interval)]
    backup_every: Option<Duration>,
    /// The number of scheduled backups to keep. Deleted objects take space until the last backup with them is gone.
    /// [default: 7]
    #[arg(long, value_name = "N", env = "UNDERCROFT_BACKUP_KEEP", value_parser = clap::value_parser!(u16).range(1..=1000))]
    backup_keep: Option<u16>,
}

impl BackupArgs {
    pub(crate) fn schedule(self) -> anyhow::Result<Option<BackupSchedule>> {
        let Some(dir) = self.backup_dir else {
            anyhow::ensure!(
                self.backup_every.is_none() && self.backup_keep.is_none(),
                "--backup-every and --backup-keep need --backup-dir: without it no backup is made"
            );
            return Ok(None);
        };
        let (every, keep) = (self.backup_every.unwrap_or(EVERY), self.backup_keep.unwrap_or(KEEP));
        Ok(Some(BackupSchedule { dir: absolute(&dir)?, every, keep: keep.into() }))
    }
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = Some(long_time(text)?).filter(|interval| interval.as_secs() > 0);
    interval.ok_or_else(|| "give a time of at least 1s".to_owned())
}
