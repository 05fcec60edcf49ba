//! The flags of scheduled backups.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use commands::backup_source::bucket_key;
use commands::places::absolute;
use control::backups::{
    BackupDestination, BackupSchedule, BackupUrl, BucketKeyFinder, DriveBackups,
};
use host::records::ClusterRecord;
use shards::StoreOptions;

use crate::values::long_time;

const EVERY: Duration = Duration::from_secs(24 * 3600);
const KEEP: u16 = 7;
/// Backups on the drives have no holds, so older ones would restore few objects, and they take the clients' space.
const KEEP_ON_DRIVES: usize = 2;

/// Options of scheduled backups.
#[derive(Clone, Debug, Args)]
pub(crate) struct BackupArgs {
    /// Keep two metadata backups on this machine's drives.
    ///
    /// They are encrypted, and keep no deleted objects. [default: true with `serve` for a store that release 0.4 or later
    /// created, unless --backup-dir is set]
    #[arg(
        long,
        value_name = "BOOL",
        env = "UNDERCROFT_BACKUP_ON_DRIVES",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    backup_on_drives: Option<bool>,
    /// Directory for scheduled metadata backups.
    ///
    /// Use a disk other than the drives. It replaces the backups on the drives.
    #[arg(long, value_name = "DIR", env = "UNDERCROFT_BACKUP_DIR")]
    backup_dir: Option<PathBuf>,
    /// S3 bucket for scheduled metadata backups.
    ///
    /// Use `https://HOST[:PORT]/BUCKET[/PREFIX]`. The backups are encrypted under the keyring.
    #[arg(long, value_name = "URL", env = "UNDERCROFT_BACKUP_TO")]
    backup_to: Option<String>,
    /// File with the key for --backup-to, as ID:SECRET. [default: the key of the AWS CLI]
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_BACKUP_KEY_FILE")]
    backup_key_file: Option<PathBuf>,
    /// Time between scheduled backups, at least 1s. [default: 1d]
    #[arg(long, value_name = "TIME", env = "UNDERCROFT_BACKUP_EVERY", value_parser = interval)]
    backup_every: Option<Duration>,
    /// Number of backups to keep in --backup-dir and --backup-to.
    ///
    /// A deleted object takes space while a backup contains it. [default: 7]
    #[arg(long, value_name = "N", env = "UNDERCROFT_BACKUP_KEEP", value_parser = clap::value_parser!(u16).range(1..=1000))]
    backup_keep: Option<u16>,
}

/// The schedules of a machine, before its store is open.
#[derive(Clone, Debug)]
pub(crate) struct BackupPlan {
    requested: Vec<BackupSchedule>,
    /// Applies if the cluster backs up by default.
    by_default: Option<BackupSchedule>,
}

impl BackupArgs {
    /// `stores` says what stays free on each drive.
    pub(crate) fn plan(self, stores: &StoreOptions) -> anyhow::Result<BackupPlan> {
        let is_requested = self.backup_on_drives == Some(true);
        let has_destination = self.backup_dir.is_some() || self.backup_to.is_some();
        ensure!(
            has_destination
                || (self.backup_keep.is_none() && (is_requested || self.backup_every.is_none())),
            "--backup-every and --backup-keep need --backup-dir or --backup-to. With --backup-on-drives, only \
             --backup-every applies"
        );
        ensure!(
            !(is_requested && self.backup_dir.is_some()),
            "--backup-dir replaces the backups on the drives: leave out --backup-on-drives"
        );
        let every = self.backup_every.unwrap_or(EVERY);
        let keep = usize::from(self.backup_keep.unwrap_or(KEEP));
        let drives = DriveBackups {
            is_requested,
            free_share: 1.0 - stores.high_watermark,
            free_bytes: stores.min_free_bytes,
        };
        let destination = BackupDestination::Drives(drives);
        let on_drives = BackupSchedule { destination, every, keep: KEEP_ON_DRIVES };
        let mut plan = BackupPlan { requested: Vec::new(), by_default: None };
        match (&self.backup_dir, self.backup_on_drives) {
            (Some(dir), _) => {
                let destination = BackupDestination::Directory(absolute(dir)?);
                plan.requested.push(BackupSchedule { destination, every, keep });
            }
            (None, Some(true)) => plan.requested.push(on_drives),
            (None, Some(false)) => {}
            (None, None) => plan.by_default = Some(on_drives),
        }
        if let Some(url) = &self.backup_to {
            let destination = bucket(url, self.backup_key_file.as_deref())?;
            plan.requested.push(BackupSchedule { destination, every, keep });
        }
        Ok(plan)
    }
}

impl BackupPlan {
    /// Leaves out the default, as for `dev` and for a machine without drives.
    pub(crate) fn without_default(self) -> Self {
        Self { by_default: None, ..self }
    }

    /// The schedules in this cluster, the local one first.
    pub(crate) fn schedules(&self, cluster: &ClusterRecord) -> Vec<BackupSchedule> {
        let by_default = self.by_default.iter().filter(|_| cluster.backs_up_on_drives);
        by_default.chain(&self.requested).cloned().collect()
    }
}

/// Clap would quote a malformed URL, which may hold a secret, so it is parsed here.
fn bucket(url: &str, key_file: Option<&Path>) -> anyhow::Result<BackupDestination> {
    let url: BackupUrl =
        url.parse().map_err(|error| anyhow::anyhow!("--backup-to cannot be used: {error}"))?;
    ensure!(
        key_file != Some(Path::new("-")),
        "--backup-key-file must be a file, because the server reads it for each backup"
    );
    // A missing key shows in health, and does not keep the store from serving.
    let finder = match key_file.map(absolute).transpose()? {
        Some(file) => BucketKeyFinder::File(Arc::new(move || bucket_key(&file))),
        None => BucketKeyFinder::Aws,
    };
    Ok(BackupDestination::Bucket(url, finder))
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = Some(long_time(text)?).filter(|interval| interval.as_secs() > 0);
    interval.ok_or_else(|| "give a time of at least 1s".to_owned())
}
