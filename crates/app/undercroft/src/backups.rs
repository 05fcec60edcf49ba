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
    /// Directory for scheduled metadata backups.
    ///
    /// Use a disk other than the drives. [default: no backups]
    #[arg(long, value_name = "DIR", env = "UNDERCROFT_BACKUP_DIR")]
    backup_dir: Option<PathBuf>,
    /// Time between scheduled backups, at least 1s. [default: 1d]
    #[arg(long, value_name = "TIME", env = "UNDERCROFT_BACKUP_EVERY", value_parser = interval)]
    backup_every: Option<Duration>,
    /// Number of scheduled backups to keep.
    ///
    /// A deleted object takes space while a backup contains it. [default: 7]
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
